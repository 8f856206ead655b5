//! The interface for a FUSE host in the same process. The Unix socket uses it, too.

use crate::engine::Engine;
use async_trait::async_trait;
use bytes::Bytes;
use forebay_ahead::Guess;
use forebay_client::{
    Changes, DraftRecord, Ensured, Hold, Keep, KeptDraft, LeaseEvent, LeaseId, LocalFile,
    LocalReader, LocalWorker, LocalWriter, Reservation, Result, StreamEvent, Upload,
};
use forebay_proto::v1::{LocalPut, LocalPutAhead};
use forebay_types::{FileId, FileRef, Fingerprint, MountId, Tag, WorkerId, object::Receipt};
use parking_lot::Mutex;
use std::{fs::File, ops::Range, path::PathBuf, sync::Arc};
use tokio::sync::mpsc;

/// A holder of leases: a FUSE host in this process, or a connection to the Unix socket. Dropping it
/// releases all its leases.
#[derive(Debug)]
pub struct LocalSession {
    pub(super) engine: Arc<Engine>,
    owner: u64,
    events: Mutex<Option<mpsc::Receiver<LeaseEvent>>>,
}

impl LocalSession {
    pub fn new(engine: Arc<Engine>) -> LocalSession {
        let (owner, events) = engine.leases.add_owner();
        LocalSession {
            engine,
            owner,
            events: Mutex::new(Some(events)),
        }
    }
}

impl Drop for LocalSession {
    fn drop(&mut self) {
        self.engine.leases.remove_owner(self.owner);
    }
}

#[async_trait]
impl LocalWorker for LocalSession {
    async fn id(&self) -> Result<WorkerId> {
        Ok(self.engine.sources.own)
    }

    fn is_embedded(&self) -> bool {
        true
    }
}

#[async_trait]
impl LocalReader for LocalSession {
    async fn open(&self, file: &FileRef) -> Result<LocalFile> {
        self.engine.open(self.owner, file).await
    }

    async fn open_tagged(&self, id: FileId, tag: Tag) -> Result<LocalFile> {
        self.engine.open_tagged(self.owner, id, tag).await
    }

    async fn ensure(&self, lease: LeaseId, range: Range<u64>) -> Result<Ensured> {
        self.engine.ensure(self.owner, lease, range).await
    }

    async fn ensure_intact(&self, lease: LeaseId, range: Range<u64>) -> Result<Ensured> {
        let leased = self.engine.leases.get(self.owner, lease);
        if let Some(file) = leased.as_ref().and_then(|leased| leased.file())
            && !self.engine.drop_damaged(file, range.clone()).await
        {
            return Ok(Ensured::NotCached);
        }
        self.ensure(lease, range).await
    }

    async fn read(&self, file: &FileRef, range: Range<u64>) -> Result<Bytes> {
        self.engine.read(file, range).await
    }

    fn load_ahead(&self, files: Vec<FileRef>, guess: Guess) {
        self.engine.load_ahead(files, guess);
    }

    fn reuse(&self, lease: LeaseId) {
        self.engine.reuse(self.owner, lease);
    }

    fn release(&self, lease: LeaseId) {
        drop(self.engine.leases.remove(self.owner, lease));
    }

    fn take_events(&self) -> Option<mpsc::Receiver<LeaseEvent>> {
        self.events.lock().take()
    }
}

#[async_trait]
impl LocalWriter for LocalSession {
    async fn create_spill(&self, mount: MountId) -> Result<File> {
        self.engine.create_spill(mount).await
    }

    async fn create_draft(&self, mount: MountId) -> Result<File> {
        self.engine.drafts.create_draft(mount).await
    }

    async fn stream(&self, content: Arc<File>, event: StreamEvent) -> Result<bool> {
        Ok(self.engine.uploads.stream(content, event))
    }

    async fn upload(&self, content: Arc<File>, to: Upload) -> Result<Fingerprint> {
        self.engine.uploads.upload(content, to).await
    }

    async fn put(&self, content: Arc<File>, to: LocalPut) -> Result<Receipt> {
        self.engine.uploads.put(content, to).await
    }

    async fn keep_draft(&self, content: Arc<File>, keep: Keep) -> Result<Option<Hold>> {
        self.engine.dirty.keep_draft(content, keep).await
    }

    async fn reclaim_draft(&self, content: Arc<File>) -> Result<bool> {
        self.engine.dirty.reclaim(content).await
    }

    async fn sync_draft(&self, content: Arc<File>) -> Result<bool> {
        self.engine.dirty.sync(content).await
    }

    async fn send_ahead(&self, content: Arc<File>, mount: MountId, changes: Changes) -> bool {
        self.engine.dirty.send_ahead(content, mount, changes).await
    }

    fn end_series(&self, series: u64) {
        self.engine.dirty.holders.end_series(series);
    }

    async fn put_ahead(&self, content: Arc<File>, progress: LocalPutAhead) -> bool {
        self.engine.uploads.put_ahead(content, progress)
    }

    async fn forget_draft(&self, content: Arc<File>) -> Result<()> {
        self.engine.dirty.forget_draft(content).await
    }

    async fn check_successor(&self, lost: MountId, present: MountId) -> Result<()> {
        self.engine.dirty.check_successor(lost, present).await
    }

    async fn kept_drafts(&self) -> Result<Vec<KeptDraft>> {
        self.engine.dirty.kept_drafts().await
    }

    async fn make_room(&self, content: Arc<File>, bytes: u64) -> Result<()> {
        self.engine.drafts.make_room(content, bytes).await
    }

    async fn reserve(&self, content: Arc<File>, wanted: Reservation) -> Result<u64> {
        self.engine.drafts.reserve(content, wanted).await
    }

    async fn adopt(&self, content: Arc<File>, file: &FileRef) -> Result<()> {
        self.engine.drafts.adopt(content, file, Vec::new()).await
    }

    async fn rescue(
        &self,
        content: Arc<File>,
        record: DraftRecord,
        reason: String,
    ) -> Result<PathBuf> {
        self.engine
            .dirty
            .rescue(content, record.into(), reason, false)
            .await
    }
}
