//! Sends the leader's changes to the stores of mounts. No other module has a [`StoreWriter`](forebay_ufs::StoreWriter).

mod backups;
mod directories;
mod files;
mod follow;
mod marks;
mod parts;
mod proof;
mod records;
mod relay;
mod turns;

pub use backups::BackupWriter;
pub(super) use files::Removal;
use forebay_ufs::writer_of;
pub(crate) use parts::ClientUploads;
pub(crate) use proof::Anchor;
pub(super) use proof::Directory;
pub(super) use turns::Activity;

use super::fence::{Fence, Scope};
use crate::{
    error::{Error, Result},
    mounts::Mounts,
    ports::{Journal, Workers},
    start::Start,
};
use forebay_meta::Meta;
use forebay_proto::v1::{CopyEvent, CopyTask, copy_event::Kind, copy_task::Store};
use forebay_service::Shutdown;
use forebay_types::{Code, FileRef, Fingerprint, MountId, MountSpec, Side};
use forebay_ufs::generation;
use futures::{TryStreamExt as _, stream::BoxStream};
use quick_cache::sync::Cache;
use std::sync::Arc;
use tokio::sync::{Mutex, Semaphore, mpsc};

/// Mounts with two stores whose marks are remembered.
const PAIRS: usize = 4_096;

pub(super) struct Runner {
    meta: Arc<Meta>,
    mounts: Arc<Mounts>,
    journal: Arc<dyn Journal>,
    workers: Arc<dyn Workers>,
    pub(super) fence: Arc<Fence>,
    /// By mount and generation.
    pairs: Cache<(MountId, u64), Arc<Mutex<marks::Pair>>>,
    /// What is left of [`relay::ROOM`].
    room: Semaphore,
    shutdown: Shutdown,
}

/// A request that takes an object away.
#[derive(Clone, Copy)]
enum Request {
    Delete,
    Rename,
}

impl Runner {
    pub(super) fn new(start: &Start) -> Result<Runner> {
        Ok(Runner {
            meta: start.meta.clone(),
            mounts: start.mounts.clone(),
            journal: start.journal.clone(),
            workers: start.workers.clone(),
            fence: Fence::take_over(start)?,
            pairs: Cache::new(PAIRS),
            room: Semaphore::new(relay::ROOM),
            shutdown: start.shutdown.clone(),
        })
    }

    fn spec(&self, mount: MountId) -> Result<Arc<MountSpec>> {
        let gone = || Error::new(Code::NotFound, format!("mount {mount} was unmounted"));
        Ok(self.meta.mount(mount).ok_or_else(gone)?.spec)
    }

    pub(super) fn has_two_stores(&self, mount: MountId) -> bool {
        self.spec(mount)
            .is_ok_and(|spec| spec.secondary().is_some())
    }

    /// A scope for requests that take away what was copied. Later leaders continue it unless the store protects other versions.
    async fn scope(&self, mount: MountId, key: &[u8], request: Request) -> Result<Scope> {
        let scope = self.fence.open(mount, key);
        let store = writer_of(&*self.mounts.store(mount)?)?.capabilities();
        let is_safe = match request {
            Request::Delete => store.has_safe_deletes,
            Request::Rename => store.has_safe_renames,
        };
        if is_safe {
            return Ok(scope);
        }
        scope.recorded().await
    }

    /// Gives a worker a task, for the stores that its mounts have now.
    pub(super) fn start(
        &self,
        mut task: CopyTask,
        permits: mpsc::Receiver<CopyTask>,
    ) -> Result<BoxStream<'_, Result<CopyEvent>>> {
        for mount in [
            task.source.as_ref().map_or(0, |file| file.mount),
            task.mount,
        ] {
            task.generations
                .push(generation(&*self.spec(MountId(mount))?));
        }
        Ok(self.workers.copy(task, permits))
    }

    /// Has a worker copy an object that its store cannot copy with one request. `side`: within that one of two stores.
    async fn transfer(
        &self,
        source: FileRef,
        (mount, key): (MountId, &[u8]),
        replaces: Option<Fingerprint>,
        side: Option<Side>,
    ) -> Result<Fingerprint> {
        let store = match side {
            None => Store::Both,
            Some(Side::Primary) => Store::Primary,
            Some(Side::Secondary) => Store::Secondary,
        };
        let task = CopyTask {
            source_store: store.into(),
            store: store.into(),
            source: Some(source.into()),
            mount: mount.0,
            key: key.to_vec().into(),
            replaces: replaces.map(Into::into),
            ..CopyTask::default()
        };
        let (permits, permitted) = mpsc::channel(1);
        let mut events = self.start(task, permitted)?;
        let mut permits = Some(permits);
        let mut copy = None;
        let mut joining = None;
        while let Some(event) = events.try_next().await? {
            if event.kind() == Kind::Ready {
                // Parts can be joined when their source is gone.
                joining
                    .insert(self.fence.open(mount, key).recorded().await?)
                    .sent();
            } else if let Some(scope) = joining.take() {
                scope.answered();
            }

            if event.kind() == Kind::Ended {
                (copy, permits) = (event.copy, None);
            } else if let Some(permits) = &permits {
                // If the call has failed, the next event says why.
                let _ = permits.send(CopyTask::default()).await;
            }
        }
        copy.map(Into::into)
            .ok_or_else(|| Error::new(Code::Unavailable, "the worker has ended the copy early"))
    }
}
