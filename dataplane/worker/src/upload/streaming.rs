//! Streaming uploads: the parts of a large file are uploaded while the rest is still being written.
//!
//! The FUSE host announces bytes that it expects to stay as they are, and says at the end whether they
//! did. This only saves time: after any failure, the file is uploaded as a whole when it is closed.

use super::{Multipart, writer_of};
use crate::upload::Uploads;
use bytes::Bytes;
use forebay_client::{Error, Result, StreamEvent, Upload};
use forebay_types::{Code, ContentId, MountId, Side};
use forebay_ufs::PART_SIZE;
use futures::{Stream, TryStreamExt as _, stream};
use parking_lot::Mutex;
use std::{collections::HashMap, fs::File, sync::Arc, time::Duration};
use tokio::{
    sync::{oneshot, watch},
    time::timeout,
};
use tokio_util::sync::CancellationToken;

/// Most streaming uploads at a time. Further files are uploaded when they are closed.
const MAX_STREAMS: usize = 256;
/// An upload is aborted if its file does not grow by a part within this time.
const IDLE_TIMEOUT: Duration = Duration::from_mins(5);
/// How long the under store may take to abort one: it can delay the shutdown.
const ABORT_TIMEOUT: Duration = Duration::from_secs(5);

/// The streaming uploads, by their content.
#[derive(Default)]
pub(crate) struct Streams(Mutex<HashMap<ContentId, StreamHandle>>);

/// Dropping it aborts the upload.
struct StreamHandle {
    to: (MountId, Bytes),
    /// Bytes that may be uploaded.
    written: watch::Sender<u64>,
    result: oneshot::Receiver<Multipart>,
}

impl Streams {
    /// Ends the stream of a file. Returns its parts if the upload `to` can use them, and aborts it otherwise.
    pub(super) async fn finish(&self, content: &File, to: &Upload) -> Option<Multipart> {
        let stream = self.0.lock().remove(&ContentId::of(content).ok()?)?;
        if !to.is_streamed || stream.to != (to.mount, to.key.clone()) {
            return None;
        }
        drop(stream.written);
        stream.result.await.ok()
    }
}

impl Uploads {
    /// Starts, continues or aborts the streaming upload of a file. Returns whether it has one now. Never blocks.
    pub(crate) fn stream(self: &Arc<Self>, content: Arc<File>, event: StreamEvent) -> bool {
        let Ok(id) = ContentId::of(&content) else {
            return false;
        };
        let mut streams = self.streams.0.lock();
        let StreamEvent::Written { mount, key, range } = event else {
            streams.remove(&id);
            return false;
        };
        if let Some(stream) = streams.get(&id) {
            stream
                .written
                .send_modify(|bytes| *bytes = range.end.max(*bytes));
        } else if range.start == 0 && streams.len() < MAX_STREAMS {
            let ((written, progress), (done, result)) =
                (watch::channel(range.end), oneshot::channel());
            let (uploads, to) = (self.clone(), (mount, key.clone()));
            streams.insert(
                id,
                StreamHandle {
                    to,
                    written,
                    result,
                },
            );
            let _runtime = self.disk.enter();
            self.shutdown.spawn_graceful(|stop| async move {
                let streamed = uploads.run_stream(&content, (mount, &key), progress, done, stop);
                if let Err(error) = streamed.await {
                    tracing::info!(%error, key = %key.escape_ascii(), "a streaming upload failed; the file is uploaded when it is closed");
                }
                // While `content` is open, no other file has its id.
                uploads.streams.0.lock().remove(&id);
            });
        }
        streams.contains_key(&id)
    }

    async fn run_stream(
        &self,
        content: &Arc<File>,
        (mount, key): (MountId, &[u8]),
        written: watch::Receiver<u64>,
        mut done: oneshot::Sender<Multipart>,
        stop: CancellationToken,
    ) -> Result<()> {
        let start = async {
            let mut mounted = self.drafts.written(mount).await?;
            // Nobody waits for those uploads, and temporary files must not reach the store.
            if mounted.spec().writes_back() {
                return Ok(None);
            }
            let store = self.sources.open(&mut mounted).await?;
            // A file can stay open for days, and must not keep a removed secondary store in use.
            let store = store.side(Side::Primary).unwrap_or(&store).clone();
            let started = self.start_upload(writer_of(&*store)?, mount, key).await;
            started.map(|started| Some((store, started)))
        };
        let Some((store, started)) = stop.run_until_cancelled(start).await.unwrap_or(Ok(None))?
        else {
            return Ok(());
        };
        let writer = writer_of(&*store)?;
        let parts = complete_parts(written).map_ok(|start| {
            let number = start / PART_SIZE + 1;
            let upload = &started.upload;
            async move {
                if number > writer.capabilities().limits.parts {
                    return Err(Error::new(Code::TooLarge, "the file needs larger parts"));
                }
                self.upload_part(
                    writer,
                    upload,
                    content,
                    (number as u32, start..start + PART_SIZE),
                )
                .await
            }
        });
        let parts = tokio::select! {
            biased;
            () = done.closed() => Ok(None),
            () = stop.cancelled() => Ok(None),
            parts = parts.try_buffered(self.parts_for(writer)).try_collect() => parts.map(Some),
        };
        let (unwanted, result) = match parts {
            Ok(Some(parts)) => match done.send(Multipart { started, parts }) {
                Ok(()) => return Ok(()),
                Err(unwanted) => (unwanted.started, Ok(())),
            },
            ended => {
                // The file need not wait for the abort.
                drop(done);
                (started, ended.map(drop))
            }
        };
        let _late = timeout(ABORT_TIMEOUT, self.abort_upload(writer, unwanted)).await;
        result
    }
}

/// The offset of each part, once it is written. Ends when the sender is dropped.
fn complete_parts(written: watch::Receiver<u64>) -> impl Stream<Item = Result<u64>> {
    stream::try_unfold((written, 0), |(mut written, start)| async move {
        let end = start + PART_SIZE;
        let idle = |_| Error::new(Code::Timeout, "the file has stopped growing");
        let grown = timeout(IDLE_TIMEOUT, written.wait_for(|bytes| *bytes >= end));
        let is_complete = grown.await.map_err(idle)?.is_ok();
        Ok(is_complete.then_some((start, (written, end))))
    })
}
