//! What writers ask of the worker of their node.

use crate::{DraftRecord, Error, Result};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_proto::v1::{LocalPut, LocalPutAhead};
use forebay_types::{
    AccessChange, Code, FileRef, Fingerprint, MountId, Ranges, ScratchContent, object::Receipt,
};
use rustix::fs::{FsWord, fstatfs};
use std::{fs::File, ops::Range, path::PathBuf, sync::Arc};

/// Where content goes that was written on this node.
#[derive(Clone, Debug)]
pub struct Upload {
    pub mount: MountId,
    /// The key within the under store of the mount.
    pub key: Bytes,
    /// What the under store must have there; `None`: nothing.
    pub replaces: Option<Fingerprint>,
    /// The bytes announced with [`LocalWriter::stream`] have not changed since.
    pub is_streamed: bool,
    /// No earlier attempt can have stored it, so an object with the same bytes is that of another writer.
    pub is_exclusive: bool,
    /// If known: the content differs from `replaces` only there, and in its size.
    pub edits: Option<Ranges>,
    pub access: AccessChange,
}

/// What was written to a draft since the worker was last told.
#[derive(Clone, Debug)]
pub struct Changes {
    /// Random for each draft.
    pub series: u64,
    /// Counts these reports, so that the worker notices a missing one.
    pub number: u64,
    pub ranges: Ranges,
}

impl Changes {
    /// Files up to this size need none, because they are replicated as a whole.
    pub const SMALL_FILE: u64 = 64 << 10;
}

/// A request for space for content that is being written.
#[derive(Clone, Debug)]
pub struct Reservation {
    /// The bytes that are about to be written.
    pub range: Range<u64>,
    /// So many more will probably follow.
    pub ahead: u64,
}

/// Whether a file is on a tmpfs.
pub fn is_in_memory(content: &File) -> bool {
    const TMPFS: FsWord = 0x0102_1994;
    fstatfs(content).is_ok_and(|system| system.f_type == TMPFS)
}

/// A request to keep a file until its under store has it.
#[derive(Clone, Debug)]
pub struct Keep {
    pub record: DraftRecord,
    /// It must survive a power cut.
    pub is_durable: bool,
    /// The content has changed since it was last kept, not only the record.
    pub is_modified: bool,
    /// Its upload has failed, so it is held in any mode.
    pub is_refused: bool,
    /// Where it has changed; `None`: anywhere.
    pub changes: Option<Changes>,
    /// As in [`Upload`], for the version that the record continues.
    pub edits: Option<Ranges>,
    /// Since when the under store has lacked something that was acknowledged, nanoseconds since the Unix epoch.
    pub since_ns: i64,
}

/// What a worker holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    /// The name under which the masters may get these bytes. They must not change after that.
    pub content: ScratchContent,
    /// Otherwise only the under store can make it as safe as its mount promises: its mount wants that, too much is held
    /// already, or too few workers are reachable.
    pub is_safe: bool,
}

impl Hold {
    /// A larger content may be [reclaimed](LocalWriter::reclaim_draft) for the next edit, …
    pub const REUSED_ABOVE: u64 = 1 << 20;
    /// … for this long.
    pub const REUSED_WITHIN: std::time::Duration = std::time::Duration::from_secs(3);
}

/// The progress of a file that is uploaded while it is being written.
#[derive(Clone, Debug)]
pub enum StreamEvent {
    /// The next bytes are written, and are not expected to change. The first range starts at 0.
    Written {
        mount: MountId,
        key: Bytes,
        range: Range<u64>,
    },
    /// Some of them have changed, or the file was removed.
    Aborted,
}

/// A file that an earlier process has kept until its under store has it.
#[derive(Debug)]
pub struct KeptDraft {
    pub record: DraftRecord,
    pub content: File,
    /// As in [`Keep`].
    pub since_ns: i64,
    pub is_durable: bool,
    /// Where it is in the tree, unless its directory has an odd key.
    pub path: Bytes,
}

/// Gives written content a place on this node, and holds or uploads it.
#[async_trait]
pub trait LocalWriter: Send + Sync + 'static {
    /// Creates a file without a name for a listing of a mount that does not fit into memory. [`LocalWriter::reserve`] must
    /// precede writes.
    async fn create_spill(&self, _mount: MountId) -> Result<File> {
        Err(cannot_write())
    }

    /// Creates a file without a name on a disk of this node, for content that is being written. `ReadOnly`: clients
    /// cannot change the mount.
    async fn create_draft(&self, _mount: MountId) -> Result<File> {
        Err(cannot_write())
    }

    /// Lets the worker upload parts of a file before [`LocalWriter::upload`]. Does not wait for the under store.
    /// `false`: the worker wants no further events for this content.
    async fn stream(&self, _content: Arc<File>, _event: StreamEvent) -> Result<bool> {
        Err(cannot_write())
    }

    /// Stores content in an under store, and returns what that has then. `Stale`: it has something else there.
    async fn upload(&self, _content: Arc<File>, _to: Upload) -> Result<Fingerprint> {
        Err(cannot_write())
    }

    /// Stores content as an object or a part, as the client of an object store asks for it.
    async fn put(&self, _content: Arc<File>, _to: LocalPut) -> Result<Receipt> {
        Err(cannot_write())
    }

    /// Holds what was written until the under store has it, on as many workers as its mount demands. If the caller closes
    /// `content` without publishing it, the worker stores it. `None`: the caller has to upload it.
    async fn keep_draft(&self, _content: Arc<File>, _keep: Keep) -> Result<Option<Hold>> {
        Ok(None)
    }

    /// Lets the caller write into a content again that a later one has replaced. `false`: others may be reading it.
    async fn reclaim_draft(&self, _content: Arc<File>) -> Result<bool> {
        Ok(false)
    }

    /// Makes a held content survive a power cut. `false`: only the under store can.
    async fn sync_draft(&self, _content: Arc<File>) -> Result<bool> {
        Ok(true)
    }

    /// Lets the worker send changes to other workers before [`LocalWriter::keep_draft`]. Waits for the previous ones. `false`: it
    /// wants no more of this content.
    async fn send_ahead(&self, _content: Arc<File>, _mount: MountId, _changes: Changes) -> bool {
        false
    }

    /// No further [`Changes`] of a series will come. Never blocks.
    fn end_series(&self, _series: u64) {}

    /// Lets the worker start a [`LocalWriter::put`] whose content is still arriving. `false`: it wants no more of these calls.
    async fn put_ahead(&self, _content: Arc<File>, _progress: LocalPutAhead) -> bool {
        false
    }

    /// Ends what was kept and never offered to the masters.
    async fn forget_draft(&self, _content: Arc<File>) -> Result<()> {
        Ok(())
    }

    /// Fails unless the mount `present` has the path and the store of one that the masters have `lost`.
    async fn check_successor(&self, _lost: MountId, _present: MountId) -> Result<()> {
        Err(cannot_write())
    }

    /// What a former process has kept, in the order in which it was written.
    async fn kept_drafts(&self) -> Result<Vec<KeptDraft>> {
        Ok(Vec::new())
    }

    /// Keeps content in the cache that was uploaded as `file` and does not change any more. Otherwise it would be fetched
    /// for the next reader.
    async fn adopt(&self, _content: Arc<File>, _file: &FileRef) -> Result<()> {
        Err(cannot_write())
    }

    /// Evicts cached files until the disk of written content has `bytes` free. `NoSpace`: that is not possible.
    async fn make_room(&self, _content: Arc<File>, _bytes: u64) -> Result<()> {
        Err(cannot_write())
    }

    /// Evicts cached files until a write leaves the minimum of its disk free; in memory, also allocates its pages. Returns
    /// for how many of the bytes ahead the same holds. `NoSpace`: that is not possible.
    async fn reserve(&self, _content: Arc<File>, _wanted: Reservation) -> Result<u64> {
        Err(cannot_write())
    }

    /// Keeps content that the under store would not take on this node, and returns its path.
    async fn rescue(
        &self,
        _content: Arc<File>,
        _record: DraftRecord,
        _reason: String,
    ) -> Result<PathBuf> {
        Err(cannot_write())
    }
}

fn cannot_write() -> Error {
    Error::new(
        Code::ReadOnly,
        "files cannot be written through this worker",
    )
}
