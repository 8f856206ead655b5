//! Uploads a large body of the gateway while it arrives. Its end is held back until the gateway has verified all of it, and a
//! request that is cut off stores nothing. This only saves time: after any failure, the spool is uploaded as usual.

use super::{Uploads, object::put};
use crate::draft::{Drafts, size};
use bytes::Bytes;
use forebay_client::Result;
use forebay_proto::v1::{LocalPut, LocalPutAhead, local_put::What};
use forebay_types::{Code, ContentId, PAGE_SIZE, object::Receipt};
use forebay_ufs::{Content, Error, LargePart, PART_SIZE};
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use std::{collections::HashMap, fs::File, sync::Arc, time::Duration};
use tokio::{sync::watch, time::timeout};
use tokio_util::task::AbortOnDropHandle;

/// A client that takes longer for a page must not occupy a connection to the store.
const STALL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct EarlyPuts(Mutex<HashMap<ContentId, EarlyPut>>);

struct EarlyPut {
    to: LocalPut,
    size: u64,
    /// Bytes that may be sent.
    released: watch::Sender<u64>,
    stored: AbortOnDropHandle<Result<Receipt>>,
}

impl EarlyPuts {
    pub(super) async fn finish(&self, content: &File, to: &LocalPut) -> Option<Receipt> {
        let early = self
            .0
            .lock()
            .remove(&ContentId::of(content).ok()?)
            .filter(|it| it.to == *to && size(content).ok() == Some(it.size))?;
        early.released.send_replace(early.size);
        early.stored.await.ok()?.ok()
    }
}

impl Uploads {
    /// See [`forebay_client::LocalWriter::put_ahead`].
    pub(crate) fn put_ahead(
        self: &Arc<Self>,
        content: Arc<File>,
        LocalPutAhead { to, size, written }: LocalPutAhead,
    ) -> bool {
        let Ok(id) = ContentId::of(&content) else {
            return false;
        };
        let mut all = self.early.0.lock();
        // Some stores need a condition compared beforehand, which must not be any earlier.
        let has_condition = |to: &LocalPut| matches!(&to.what, Some(What::Object(object)) if object.is_new || object.replaces.is_some());
        if let Some(to) =
            to.filter(|to| size > PART_SIZE && all.len() < self.parts && !has_condition(to))
        {
            let ((released, progress), uploads, target) =
                (watch::channel(0), self.clone(), to.clone());
            let stored = self.disk.spawn(async move {
                let body = Arriving {
                    drafts: &uploads.drafts,
                    content: &content,
                    size,
                    progress,
                };
                let stored = async {
                    put(
                        &*uploads.writable_store(&target).await?,
                        target.clone(),
                        Content::Large(&body),
                        None,
                    )
                    .await
                }
                .await;
                // While `content` is open, no other file has its id.
                uploads.early.0.lock().remove(&id);
                stored
            });
            all.insert(
                id,
                EarlyPut {
                    to,
                    size,
                    released,
                    stored: AbortOnDropHandle::new(stored),
                },
            );
        }
        all.get(&id)
            .map(|early| early.released.send_replace(written.min(early.size - 1)))
            .is_some()
    }
}

struct Arriving<'a> {
    drafts: &'a Drafts,
    content: &'a Arc<File>,
    size: u64,
    progress: watch::Receiver<u64>,
}

impl LargePart for Arriving<'_> {
    fn length(&self) -> u64 {
        self.size
    }

    fn pieces(&self) -> BoxStream<'_, forebay_ufs::Result<Bytes>> {
        stream::iter((0..self.size).step_by(PAGE_SIZE as usize))
            .then(move |start| async move {
                let end = self.size.min(start + PAGE_SIZE);
                let mut progress = self.progress.clone();
                if !matches!(
                    timeout(STALL, progress.wait_for(|released| *released >= end)).await,
                    Ok(Ok(_))
                ) {
                    return Err(Error::new(Code::Timeout, "the body has stopped arriving"));
                }
                self.drafts
                    .part(self.content, start..end)
                    .await
                    .map_err(|error| Error::new(error.code, error.message))
            })
            .boxed()
    }
}
