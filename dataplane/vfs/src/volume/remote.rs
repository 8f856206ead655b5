//! Writes a new content through a worker of another node, where this one has none. It is written once, from start to end.

use super::shared::Volume;
use crate::draft::{now_ns, publication};
use bytes::Bytes;
use forebay_client::{DraftRecord, Error, Result, session::Author};
use forebay_proto::v1::{LocalUpload, PutRequest};
use forebay_types::{Code, FileId, Fingerprint};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

/// Bytes of a message …
const PIECE: usize = 256 << 10;
/// … and how many may wait.
const PIECES: usize = 4;

/// The worker uploads nothing if this is dropped before its commit.
pub(super) struct RemoteDraft {
    /// Its size is what was sent so far.
    record: DraftRecord,
    pieces: mpsc::Sender<PutRequest>,
    /// An index that the journal had reached at its start.
    since: u64,
    /// `None` once it has ended.
    call: Option<AbortOnDropHandle<Result<Fingerprint>>>,
}

impl RemoteDraft {
    /// `near`: the file whose home worker gets the content.
    pub(super) async fn start(
        volume: &Volume,
        mut record: DraftRecord,
        near: FileId,
    ) -> Result<RemoteDraft> {
        let (pieces, mut received) = mpsc::channel(PIECES);
        let received = futures::stream::poll_fn(move |context| received.poll_recv(context));
        let vfs = volume.vfs().clone();
        let call = tokio::spawn(async move { vfs.remote().put(near, received).await });
        let to = Some(LocalUpload {
            mount: record.mount.0,
            key: record.key.clone(),
            replaces: record.stored.clone().map(Into::into),
            is_streamed: false,
        });
        record.attr.size = 0;
        let call = Some(AbortOnDropHandle::new(call));
        let mut draft = RemoteDraft {
            record,
            pieces,
            since: volume.namespace().index(),
            call,
        };
        let first = PutRequest {
            to,
            ..PutRequest::default()
        };
        draft.send(first).await?;
        Ok(draft)
    }

    pub(super) async fn write(&mut self, volume: &Volume, offset: u64, bytes: &[u8]) -> Result<()> {
        let record = &self.record;
        if offset != record.attr.size {
            return Err(in_order());
        }
        let size = offset + bytes.len() as u64;
        let growth = size.saturating_sub(record.stored.as_ref().map_or(0, |stored| stored.size));
        let at = (record.mount, &record.key);
        volume.quotas.admit(at, size, growth).await?;
        for piece in bytes.chunks(PIECE) {
            let piece = PutRequest {
                data: Bytes::copy_from_slice(piece),
                ..PutRequest::default()
            };
            self.send(piece).await?;
        }
        self.record.attr.size = size;
        Ok(())
    }

    pub(super) async fn commit(&mut self, volume: &Volume) -> Result<()> {
        let last = PutRequest {
            is_last: true,
            ..PutRequest::default()
        };
        self.send(last).await?;
        let content = self.answer().await?;
        let (attr, now) = (&mut self.record.attr, now_ns());
        (attr.mtime_ns, attr.ctime_ns, attr.atime_ns) = (now, now, now);
        let publish = publication(&self.record, content, self.record.stored.clone())?;
        volume
            .namespace()
            .apply_as(
                publish,
                Author {
                    since: self.since,
                    ..Author::default()
                },
            )
            .await
            .map(drop)
    }

    /// Whether it was committed, or has failed.
    pub(super) fn has_ended(&self) -> bool {
        self.call.is_none()
    }

    pub(super) fn abort(&mut self) {
        self.call = None;
    }

    async fn send(&mut self, piece: PutRequest) -> Result<()> {
        let call = self.call.as_mut().ok_or_else(in_order)?;
        let ended = tokio::select! {
            Ok(()) = self.pieces.send(piece) => return Ok(()),
            ended = call => ended,
        };
        self.call = None;
        let early = || Error::new(Code::Internal, "the worker has ended the upload early");
        Err(ended.ok().and_then(Result::err).unwrap_or_else(early))
    }

    async fn answer(&mut self) -> Result<Fingerprint> {
        let answer = self.call.take().ok_or_else(in_order)?.await;
        answer.map_err(|error| Error::new(Code::Internal, error.to_string()))?
    }
}

pub(super) fn in_order() -> Error {
    let text = "without a worker on this node, a file is written once, from start to end";
    Error::new(Code::Unsupported, text)
}
