//! Keeps files open with their leases, so that the next read of a cached one asks nobody.

use crate::vfs::{OpenFile, Vfs};
use bytes::Bytes;
use forebay_client::{LeaseEvent, Result};
use forebay_types::FileId;
use quick_cache::sync::Cache;
use std::{
    fs::File,
    ops::Range,
    sync::{Arc, Weak},
};
use tokio::sync::mpsc::Receiver;

/// Files that stay open after their last read.
const KEPT: usize = 4_096;

/// One version of a file. Cheap to clone.
#[derive(Clone)]
pub struct OpenObject(Arc<OpenFile>);

pub(super) struct OpenObjects {
    vfs: Arc<Vfs>,
    kept: Cache<FileId, OpenObject>,
}

impl OpenObject {
    /// Reads; cut at the end of the file. `Stale`: the version is neither cached nor in the under store any more.
    pub async fn read(&self, range: Range<u64>) -> Result<Bytes> {
        self.0.read(range).await.map(Bytes::from)
    }

    /// The file in the cache of this node, once it has these bytes, for `sendfile` or `mmap`. They stay while the descriptor
    /// is open. `None`: use [`OpenObject::read`].
    pub async fn cached(&self, range: Range<u64>) -> Result<Option<Arc<File>>> {
        Ok(self.0.fill(range).await?.cloned())
    }
}

impl OpenObjects {
    pub(super) fn start(vfs: Arc<Vfs>) -> Arc<OpenObjects> {
        let events = vfs.local_worker().and_then(|worker| worker.take_events());
        let kept = Cache::new(KEPT);
        let open = Arc::new(OpenObjects { vfs, kept });
        if let Some(events) = events {
            tokio::spawn(follow(Arc::downgrade(&open), events));
        }
        open
    }

    pub(super) async fn open(&self, id: FileId) -> Result<OpenObject> {
        if let Some(kept) = self
            .kept
            .get(&id)
            .filter(|kept| !kept.0.handle().is_stale())
        {
            let file = kept.0.handle().file();
            self.vfs.namespace().require_readable(file).await?;
            if let (Some(worker), Some(lease)) = (self.vfs.local_worker(), kept.0.handle().lease())
            {
                worker.reuse(lease);
            }
            return Ok(kept);
        }
        let opened = OpenObject(Arc::new(self.vfs.open_file(id.ino, false).await?));
        if opened.0.handle().file().id != id {
            return Err(self.vfs.stale(opened.0.handle().file().id.ino));
        }
        // The next reader gets another chance to use the cache.
        if opened.0.handle().lease().is_some() {
            self.kept.insert(id, opened.clone());
        }
        Ok(opened)
    }
}

/// Closes the files whose leases have ended or are wanted back. Ends with the worker's session.
async fn follow(open: Weak<OpenObjects>, mut events: Receiver<LeaseEvent>) {
    let mut batch = Vec::new();
    while events.recv_many(&mut batch, 64).await > 0
        && let Some(open) = open.upgrade()
    {
        open.kept.retain(|_, kept| {
            let handle = kept.0.handle();
            let Some(lease) = handle.lease() else {
                return false;
            };
            if batch.contains(&LeaseEvent::Revoked(lease))
                || batch.contains(&LeaseEvent::Lost(lease))
            {
                handle.distrust();
                return false;
            }
            !batch.contains(&LeaseEvent::Recalled(lease))
        });
        batch.clear();
    }
}
