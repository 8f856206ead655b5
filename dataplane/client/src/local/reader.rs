//! What readers ask of the worker of their node.

use crate::{Error, Result};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_ahead::Guess;
use forebay_types::{Address, Code, FileId, FileRef, MountId, Tag, WorkerId};
use std::{fs::File, ops::Range, sync::Arc};
use tokio::sync::mpsc;

/// A lease on a cached file, issued by the worker of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LeaseId(pub u64);

#[derive(Clone, Debug)]
pub struct LocalFile {
    /// Protects the file from eviction until [`LocalReader::release`].
    pub lease: LeaseId,
    /// The sparse file; offsets are those of the original file.
    pub file: Arc<File>,
    /// All pages are cached and verified: the descriptor may be passed to the kernel.
    pub whole: bool,
    pub mount: MountId,
}

/// How a reader gets a file.
#[derive(Debug)]
pub enum Opened {
    Here(LocalFile),
    /// The cache of this node would not keep it.
    Elsewhere(Homes),
}

/// The workers from which a file is read past the cache of this node.
#[derive(Debug)]
pub struct Homes {
    /// That of this node, on whose behalf they are asked.
    pub worker: WorkerId,
    /// The name of its zone.
    pub zone: String,
    /// One for each extent.
    pub addresses: Vec<Address>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ensured {
    /// In the file.
    Present,
    /// The cache cannot take them at the moment: use [`LocalReader::read`].
    NotCached,
}

/// Events about leases, sent by the worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseEvent {
    /// The worker needs the space: release the lease unless the file is open.
    Recalled(LeaseId),
    /// The cached file can no longer be used. Release the lease, and open the file again for the
    /// next reader, even while others still have it open.
    Revoked(LeaseId),
    /// The worker that issued the lease is gone. Only the kernel protects the file now, as long as
    /// it has it open.
    Lost(LeaseId),
    /// A worker is reachable: lost leases can be replaced.
    Connected,
}

/// Opens and fills the cached files of this node.
#[async_trait]
pub trait LocalReader: Send + Sync + 'static {
    /// Returns a lease and a descriptor; the file is created without pages if it is not cached.
    /// `NoSpace` or `Unavailable`: the cache cannot take the file; use [`LocalReader::read`].
    /// `NotFound`: the reference has no location, and the file is not completely cached here.
    async fn open(&self, file: &FileRef) -> Result<LocalFile>;

    /// As [`LocalReader::open`], for a caller that can read from other workers.
    async fn open_or_refer(&self, file: &FileRef) -> Result<Opened> {
        self.open(file).await.map(Opened::Here)
    }

    /// Counts bytes that were read from [`Homes`]. Never blocks.
    fn count_streamed(&self, _file: &FileRef, _bytes: u64) {}

    /// Opens a file that is whole here under this tag. After any error, use its reference.
    async fn open_tagged(&self, _id: FileId, _tag: Tag) -> Result<LocalFile> {
        Err(Error::new(Code::Unsupported, "the worker knows no tags"))
    }

    /// Waits until the bytes of `range` are in the file. `Stale`: the file has changed in the under
    /// store, and the master knows.
    async fn ensure(&self, lease: LeaseId, range: Range<u64>) -> Result<Ensured>;

    /// As [`LocalReader::ensure`], but cached pages are first compared with their checksums, and replaced if they are damaged.
    async fn ensure_intact(&self, lease: LeaseId, range: Range<u64>) -> Result<Ensured> {
        self.ensure(lease, range).await
    }

    /// Reads bytes from another worker or the under store, bypassing the cache.
    async fn read(&self, file: &FileRef, range: Range<u64>) -> Result<Bytes>;

    /// Caches files that will probably be read soon, as far as readers leave room for it. Never blocks.
    fn load_ahead(&self, _files: Vec<FileRef>, _guess: Guess) {}

    /// Loads files ahead for a caller that can read from other workers. Returns the files of one page that the cache
    /// would not keep. For the worker, they count as opened.
    async fn load_or_refer(&self, files: Vec<FileRef>) -> Vec<(FileRef, Homes)> {
        self.load_ahead(files, Guess::Hint);
        Vec::new()
    }

    /// Notes that the file of a lease was opened again after its last close, which eviction must know. Never blocks.
    fn reuse(&self, _lease: LeaseId) {}

    /// Releases a lease. Never blocks.
    fn release(&self, lease: LeaseId);

    /// The events of all leases. Can be taken once.
    fn take_events(&self) -> Option<mpsc::Receiver<LeaseEvent>>;
}
