//! Sends a content to a worker of another node, where this one has none.

use super::{shared::Volume, whole::in_order};
use bytes::Bytes;
use forebay_client::{Error, Result, Upload};
use forebay_proto::v1::PutRequest;
use forebay_types::{Code, FileId, Fingerprint};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

/// Bytes of a message …
const PIECE: usize = 256 << 10;
/// … and how many may wait.
const PIECES: usize = 4;

/// The worker uploads nothing if this is dropped before [`Remote::upload`].
pub(super) struct Remote {
    pieces: mpsc::Sender<PutRequest>,
    /// `None` once it has ended.
    call: Option<AbortOnDropHandle<Result<Fingerprint>>>,
}

impl Remote {
    /// `near`: the file whose home worker gets the content.
    pub(super) async fn start(volume: &Volume, to: Upload, near: FileId) -> Result<Remote> {
        let (pieces, mut received) = mpsc::channel(PIECES);
        let received = futures::stream::poll_fn(move |context| received.poll_recv(context));
        let vfs = volume.vfs().clone();
        let call = tokio::spawn(async move { vfs.sources.remote.put(near, received).await });
        let mut remote = Remote {
            pieces,
            call: Some(AbortOnDropHandle::new(call)),
        };
        remote
            .send(PutRequest {
                to: Some(to.into()),
                ..PutRequest::default()
            })
            .await?;
        Ok(remote)
    }

    pub(super) async fn append(&mut self, bytes: &[u8]) -> Result<()> {
        for piece in bytes.chunks(PIECE) {
            self.send(PutRequest {
                data: Bytes::copy_from_slice(piece),
                ..PutRequest::default()
            })
            .await?;
        }
        Ok(())
    }

    /// Works once, because the worker does not keep the content.
    pub(super) async fn upload(&mut self) -> Result<Fingerprint> {
        if self.call.is_none() {
            return Err(Error::new(
                Code::Unconfirmed,
                "the file was removed or replaced while it was uploaded: write it again",
            ));
        }
        self.send(PutRequest {
            is_last: true,
            ..PutRequest::default()
        })
        .await?;
        let answer = self.call.take().ok_or_else(in_order)?.await;
        answer.map_err(|error| Error::new(Code::Internal, error.to_string()))?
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
}
