//! What names the bytes of a file, here and in the under store.

use crate::{ContentVersion, Ino, MountId, SCRATCH_PREFIX, ScratchContent};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::fmt;

/// Names bytes that never change: the key of the cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FileId {
    /// The inode.
    pub ino: Ino,
    /// The version of its content.
    pub version: ContentVersion,
}

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.ino, self.version)
    }
}

/// What an under store says to tell two contents of one key apart. Two contents are taken to be
/// the same if and only if their fingerprints are equal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Fingerprint {
    /// Bytes of content.
    pub size: u64,
    /// Last change, nanoseconds since the Unix epoch, as the store reports it. Left 0 where an
    /// etag says more: some stores list and answer with different precisions.
    pub mtime_ns: i64,
    /// The store's entity tag, exactly as it sent it, quotes included; empty if it has none.
    pub etag: String,
}

impl Fingerprint {
    /// Longest etag that is accepted, in bytes. Real ones have less than a hundred.
    pub const MAX_ETAG: usize = 1_024;
}

/// All that a worker needs to fetch a file's bytes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FileRef {
    /// Names the bytes.
    pub id: FileId,
    /// The under store that has them.
    pub mount: MountId,
    /// The key within that under store: relative to the mount's URI, without a leading `/`. In a scratch mount,
    /// [`SCRATCH_PREFIX`].
    pub key: Bytes,
    /// What the under store must still say of the key (`fingerprint.size` is the file's size).
    pub fingerprint: Fingerprint,
    /// The bytes must neither come from another node nor go to one.
    pub is_isolated: bool,
    /// The masters' signature of all other fields; empty in a cluster without an access policy.
    pub signature: Bytes,
    /// Set for a live file. Of two versions with the same value, the longer one starts with the other. It is not signed.
    pub live: Option<Ino>,
    /// The path in its mount, with a leading `/`, while workers hold it for the store. It is not signed.
    pub path: Bytes,
}

impl FileRef {
    /// A reference that is not signed yet.
    pub fn new(id: FileId, mount: MountId, key: Bytes, fingerprint: Fingerprint) -> FileRef {
        FileRef {
            id,
            mount,
            key,
            fingerprint,
            is_isolated: false,
            live: None,
            path: Bytes::new(),
            signature: Bytes::new(),
        }
    }

    /// A file of which only its attributes are known. Such a reference opens what is whole on a node, and
    /// nothing else.
    pub fn unlocated(id: FileId, size: u64) -> FileRef {
        let fingerprint = Fingerprint {
            size,
            ..Fingerprint::default()
        };
        FileRef::new(id, MountId(0), Bytes::new(), fingerprint)
    }

    /// For keeping: slices of a message would keep all of it in memory.
    #[must_use]
    pub fn compact(self) -> FileRef {
        FileRef {
            key: Bytes::copy_from_slice(&self.key),
            signature: Bytes::copy_from_slice(&self.signature),
            path: Bytes::copy_from_slice(&self.path),
            ..self
        }
    }

    /// Whether it says where the bytes can be fetched from.
    pub fn is_located(&self) -> bool {
        !self.key.is_empty()
    }

    /// The key or path by which claims and cache rules find it.
    pub fn place(&self) -> &Bytes {
        if self.path.is_empty() {
            &self.key
        } else {
            &self.path
        }
    }

    /// Where a file of a scratch mount is, unless it is empty.
    pub fn scratch_content(&self) -> Option<ScratchContent> {
        let is_scratch = self.key.starts_with(SCRATCH_PREFIX);
        is_scratch.then(|| ScratchContent::of(&self.fingerprint))?
    }

    /// Whether it is a Parquet or ORC file of several pages, of which queries read only some columns.
    pub fn is_columnar(&self) -> bool {
        self.size() > crate::PAGE_SIZE && crate::caching::is_columnar(&self.key)
    }

    /// Bytes of content.
    pub fn size(&self) -> u64 {
        self.fingerprint.size
    }
}
