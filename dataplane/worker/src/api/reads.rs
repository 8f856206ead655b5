//! Answers the reads of other nodes.

use super::{read_stream::ReadStream, verifier::Verifier};
use crate::{activity::Use, engine::Engine, source::Reach};
use bytes::Bytes;
use forebay_client::{
    placement::{BROADCAST_SIZE, EXTENT_SIZE},
    read_streams::length_of,
};
use forebay_proto::{
    convert::{code_of, status},
    v1::{self, ReadRequest, ReadsResponse},
};
use forebay_rpc::Transport;
use forebay_types::{Code, FileRef, Principal, WorkerId};
use futures::{
    Stream, StreamExt as _,
    stream::{self, BoxStream},
};
use std::{sync::Arc, time::Instant};
use tonic::{Status, Streaming};

/// Bytes of the reason of a failure that are sent.
const MAX_REASON: usize = 4 << 10;

type Pieces = BoxStream<'static, Result<Bytes, Status>>;

#[derive(Debug)]
pub(crate) struct Reads {
    engine: Arc<Engine>,
    verifier: Verifier,
}

/// A stream of requests, which are answered in turn.
struct Conversation {
    reads: Arc<Reads>,
    caller: Option<Principal>,
    requests: Streaming<ReadRequest>,
    /// The answer that is under way, and its bytes that were not sent yet.
    answer: Option<(Pieces, u64)>,
}

impl Reads {
    pub(super) fn new(engine: Arc<Engine>, transport: Transport) -> Reads {
        Reads {
            engine,
            verifier: Verifier::new(transport),
        }
    }

    /// The file of a request, if the caller may read it.
    pub(super) fn permitted(
        &self,
        caller: Option<&Principal>,
        file: Option<v1::FileRef>,
    ) -> Result<FileRef, Status> {
        let file = file_of(file)?;
        if let Some(caller) = caller {
            self.verifier
                .check(caller, &file, &self.engine.sources.view().topology)?;
        }
        Ok(file)
    }

    /// Ends with the requests, or between two of them when the worker stops.
    pub(super) fn answer_each(
        self: Arc<Self>,
        caller: Option<Principal>,
        requests: Streaming<ReadRequest>,
    ) -> impl Stream<Item = ReadsResponse> + Send {
        let conversation = Conversation {
            reads: self,
            caller,
            requests,
            answer: None,
        };
        stream::unfold(conversation, |mut conversation| async move {
            let message = match conversation.next().await? {
                Ok(data) => ReadsResponse {
                    data,
                    ..ReadsResponse::default()
                },
                Err(status) => failure(&status),
            };
            Some((message, conversation))
        })
    }

    /// The bytes of one request.
    pub(crate) async fn answer(
        &self,
        caller: Option<&Principal>,
        request: ReadRequest,
    ) -> Result<Pieces, Status> {
        let file = self.permitted(caller, request.file)?;
        let range = request.offset..request.offset.saturating_add(request.length);
        let reach = match request.hops {
            0 if request.from_peer => Reach::Origin,
            0 => Reach::Peers,
            hops => Reach::Tree { hops },
        };
        let worker = (request.worker != 0).then_some(WorkerId(request.worker));
        let member =
            if file.size() > BROADCAST_SIZE && (worker.is_some() || request.hops > 0) {
                let member = self.engine.crowds.join(
                    (file.id, range.start / EXTENT_SIZE),
                    worker,
                    request.length,
                    Instant::now(),
                );
                Some(member.ok_or_else(|| {
                    status(Code::Busy, "many workers read the file: use the tree")
                })?)
            } else {
                None
            };
        let engine = self.engine.clone();
        // Otherwise the node of the reader has a worker, which counts its opens and reads.
        let is_for_program = reach == Reach::Peers && !request.cached_only;
        let id = file.id;
        let share = engine.sources.share(file.mount, file.place());
        let stream = if request.cached_only {
            let stream = ReadStream::cached(engine, file, range).await;
            stream.map_err(|error| status(error.code, error.message))?
        } else {
            if range.start == 0 && !request.is_continued {
                let by = if is_for_program {
                    engine.metrics.opens_absent.inc();
                    Use::Open { is_whole: false }
                } else {
                    Use::Peer
                };
                engine.sources.count_use(&file, by);
            }
            ReadStream::new(engine, file, range, reach, !request.is_continued).await
        };
        let engine = self.engine.clone();
        let is_across_zones = differ(&request.zone, &engine.sources.view().topology.zone().name);
        let pieces = stream.pieces(request.verify).map(move |piece| {
            let _member = &member;
            let piece = piece.map_err(|error| status(error.code, error.message))?;
            if engine.filler.is_continued(id) {
                return Err(status(Code::Stale, "the file has a new change time"));
            }
            if is_for_program {
                engine.sources.count_read(share.clone(), piece.len() as u64);
            }
            if is_across_zones {
                engine.metrics.bytes_across_zones.inc_by(piece.len() as u64);
            }
            Ok(piece)
        });
        Ok(pieces.boxed())
    }
}

impl Conversation {
    /// The reader finds the end of an answer by counting. So an answer has exactly its bytes, or fewer and a failure.
    async fn next(&mut self) -> Option<Result<Bytes, Status>> {
        if self.answer.is_none() {
            let request = self.request().await?;
            let length = length_of(&request);
            match self.reads.answer(self.caller.as_ref(), request).await {
                Ok(pieces) => self.answer = Some((pieces, length)),
                Err(refusal) => return Some(Err(refusal)),
            }
        }
        let (mut pieces, left) = self.answer.take()?;
        Some(match pieces.next().await {
            Some(Ok(piece)) if piece.len() as u64 <= left => {
                let left = left - piece.len() as u64;
                self.answer = (left > 0).then_some((pieces, left));
                Ok(piece)
            }
            Some(Err(failure)) => Err(failure),
            _ if left == 0 => Err(status(Code::InvalidArgument, "the range is empty")),
            _ => Err(status(
                Code::Unavailable,
                "the source has sent another number of bytes than requested",
            )),
        })
    }

    async fn request(&mut self) -> Option<ReadRequest> {
        tokio::select! {
            biased;
            request = self.requests.message() => request.ok()?,
            () = self.reads.engine.shutdown.begun() => None,
        }
    }
}

/// Whether two zones are known, and not the same.
fn differ(one: &str, other: &str) -> bool {
    !one.is_empty() && !other.is_empty() && one != other
}

fn failure(status: &Status) -> ReadsResponse {
    let reason = status.message();
    ReadsResponse {
        data: Bytes::new(),
        code: u32::from(code_of(status) as u8),
        reason: reason[..reason.floor_char_boundary(MAX_REASON)].to_owned(),
    }
}

pub(super) fn file_of(file: Option<v1::FileRef>) -> Result<FileRef, Status> {
    file.ok_or_else(|| status(Code::InvalidArgument, "the request names no file"))?
        .try_into()
}
