//! Keeps files open with their leases, so that the next read of a cached one asks nobody.

use super::Data;
use crate::vfs::{OpenFile, Vfs};
use bytes::Bytes;
use forebay_client::{LeaseEvent, Result};
use forebay_types::{FileId, Ino};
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

/// The open files of a front end whose readers do not say when they are done.
pub struct KeptFiles {
    vfs: Arc<Vfs>,
    kept: Cache<Ino, OpenObject>,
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

impl KeptFiles {
    /// Takes the lease events of the node's worker. Must be called within a runtime.
    pub fn start(vfs: Arc<Vfs>) -> Arc<KeptFiles> {
        let events = vfs.local_worker().and_then(|worker| worker.take_events());
        let kept = Cache::new(KEPT);
        let open = Arc::new(KeptFiles { vfs, kept });
        if let Some(events) = events {
            tokio::spawn(follow(Arc::downgrade(&open), events));
        }
        open
    }

    fn get(&self, ino: Ino) -> Option<OpenObject> {
        self.kept.get(&ino).filter(|it| !it.0.handle().is_stale())
    }

    /// Reads a file that nobody has opened; cut at its end. `Stale`: it was replaced.
    pub async fn read(&self, ino: Ino, range: Range<u64>) -> Result<Data> {
        if let Some(kept) = self.get(ino) {
            return kept.0.read_patiently(range).await;
        }
        let file = self.vfs.open_file(ino, false).await?;
        if file.handle().file().id.ino != ino {
            return Err(self.vfs.stale(ino));
        }
        if range.start == 0 && range.end >= file.size() {
            return file.read_patiently(range).await;
        }
        let file = Arc::new(file);
        self.kept.insert(ino, OpenObject(file.clone()));
        file.read_patiently(range).await
    }

    pub(crate) async fn open(&self, id: FileId) -> Result<OpenObject> {
        if let Some(kept) = self.get(id.ino).filter(|it| it.0.handle().file().id == id) {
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
            self.kept.insert(id.ino, opened.clone());
        }
        Ok(opened)
    }
}

/// Closes the files whose leases have ended or are wanted back. Ends with the worker's session.
async fn follow(open: Weak<KeptFiles>, mut events: Receiver<LeaseEvent>) {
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
