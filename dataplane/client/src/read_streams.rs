//! The streams on which a worker answers reads. They stay open, so a read costs no call (`docs/internals/reading.md`).
//!
//! A stream has one reader at a time. So a read that waits for a store or a disk delays no other.

use bytes::Bytes;
use forebay_proto::{
    convert::status,
    v1::{ReadRequest, ReadsResponse},
};
use forebay_rpc::frames::{self, Part};
use forebay_types::Code;
use futures::{FutureExt as _, StreamExt as _, channel::mpsc, stream, stream::BoxStream};
use parking_lot::Mutex;
use prost::Message as _;
use std::{fmt, sync::Arc};
use tonic::{Request, Status, transport::Channel};

/// The path of `WorkerData.Reads`.
pub const READS: &str = "/forebay.v1.WorkerData/Reads";

pub(crate) type Pieces = BoxStream<'static, Result<Bytes, Status>>;

/// A connection with its idle streams, which are as many as it has had reads at one time. Clones are the same connection.
#[derive(Clone)]
pub(crate) struct ReadStreams {
    pub(crate) channel: Channel,
    idle: Arc<Mutex<Vec<ReadStream>>>,
}

struct ReadStream {
    /// Holds one request at most.
    requests: mpsc::UnboundedSender<Vec<u8>>,
    answers: BoxStream<'static, Result<Part, Status>>,
}

/// The rest of the answer to one request. If it is dropped before its end, so is its stream.
struct Answer {
    stream: Option<ReadStream>,
    left: u64,
    idle: Arc<Mutex<Vec<ReadStream>>>,
}

/// The bytes in the answer to a request.
pub fn length_of(request: &ReadRequest) -> u64 {
    let content = request.file.as_ref().and_then(|it| it.fingerprint.as_ref());
    let size = content.map_or(0, |content| content.size);
    request.length.min(size.saturating_sub(request.offset))
}

impl ReadStreams {
    pub(crate) fn new(channel: Channel) -> ReadStreams {
        ReadStreams {
            channel,
            idle: Arc::default(),
        }
    }

    /// The bytes of a range, as they arrive. It fails itself only if no stream can be opened.
    pub(crate) async fn read(&self, request: &ReadRequest) -> Result<Pieces, Status> {
        let left = length_of(request);
        if left == 0 {
            return Ok(stream::empty().boxed());
        }
        let stream = match self.take_idle() {
            Some(stream) => {
                // If the stream has just ended, its answers say why.
                let _ = stream.requests.unbounded_send(request.encode_to_vec());
                stream
            }
            None => Box::pin(self.open(request)).await?,
        };
        let answer = Answer {
            stream: Some(stream),
            left,
            idle: self.idle.clone(),
        };
        let next = async |mut answer: Answer| Some((answer.next().await?, answer));
        Ok(stream::unfold(answer, next).boxed())
    }

    fn take_idle(&self) -> Option<ReadStream> {
        loop {
            let mut stream = self.idle.lock().pop()?;
            // Only its end arrives without a request.
            if stream.answers.next().now_or_never().is_none() {
                return Some(stream);
            }
        }
    }

    async fn open(&self, first: &ReadRequest) -> Result<ReadStream, Status> {
        let (requests, later) = mpsc::unbounded();
        let body = frames::with_messages(stream::iter([first.encode_to_vec()]).chain(later));
        let response = frames::call(self.channel.clone(), READS, Request::new(body)).await?;
        Ok(ReadStream {
            requests,
            answers: frames::parts(response).boxed(),
        })
    }
}

impl fmt::Debug for ReadStreams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.channel.fmt(f)
    }
}

impl Answer {
    async fn next(&mut self) -> Option<Result<Bytes, Status>> {
        let mut stream = self.stream.take()?;
        let broken = |why| Some(Err(status(Code::Unavailable, why)));
        match stream.answers.next().await {
            Some(Ok(Part::Bytes(piece))) => {
                let Some(left) = self.left.checked_sub(piece.len() as u64) else {
                    return broken("it has sent more bytes than were requested");
                };
                self.left = left;
                if left == 0 {
                    self.idle.lock().push(stream);
                } else {
                    self.stream = Some(stream);
                }
                Some(Ok(piece))
            }
            Some(Ok(Part::Other(message))) => {
                let Ok(ReadsResponse { code, reason, .. }) = ReadsResponse::decode(message) else {
                    return broken("its answer is malformed");
                };
                self.idle.lock().push(stream);
                let code = Code::from_number(u8::try_from(code).unwrap_or(u8::MAX));
                Some(Err(status(code, reason)))
            }
            Some(Err(status)) => Some(Err(status)),
            None => broken("the stream ended early"),
        }
    }
}
