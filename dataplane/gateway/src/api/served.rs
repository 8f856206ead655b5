//! Remembers what clients have read, so that a move does not delete bytes or headers that it has not got (decision 68).

use forebay_proto::v1::ComparedKey;
use forebay_vfs::now_ns;
use quick_cache::sync::Cache;
use std::hash::{BuildHasher as _, RandomState};

const OBJECTS: usize = 32_768;
const SECOND_NS: i64 = 1_000_000_000;
/// A later deletion is not the end of a move.
const MOVE_NS: i64 = 3_600 * SECOND_NS;

/// The last read of each object, by the hash of its path.
pub(super) struct Served {
    reads: Cache<u64, Read>,
    /// Those that may have lacked headers.
    provisional: Cache<u64, ()>,
    hasher: RandomState,
}

#[derive(Clone, Copy)]
pub(super) struct Read {
    etag_hash: u64,
    at_ns: i64,
}

impl Default for Served {
    fn default() -> Served {
        Served {
            reads: Cache::new(OBJECTS),
            provisional: Cache::new(OBJECTS),
            hasher: RandomState::new(),
        }
    }
}

impl Served {
    pub(super) fn note(&self, path: &str, etag: &str) {
        self.reads.insert(
            self.hasher.hash_one(path),
            Read {
                etag_hash: self.hasher.hash_one(etag),
                at_ns: now_ns(),
            },
        );
    }

    /// Records whether headers may be missing in an answer, and returns that of the one before.
    pub(super) fn swap_provisional(&self, path: &str, is_provisional: bool) -> bool {
        let key = self.hasher.hash_one(path);
        let before = self.provisional.remove(&key).is_some();
        if is_provisional {
            self.provisional.insert(key, ());
        }
        before
    }

    pub(super) fn last(&self, path: &str) -> Option<Read> {
        self.reads
            .get(&self.hasher.hash_one(path))
            .filter(|read| now_ns() - read.at_ns < MOVE_NS)
    }

    pub(super) fn forget(&self, path: &str) {
        self.reads.remove(&self.hasher.hash_one(path));
    }

    /// Whether the store had its present version already when another one was read.
    pub(super) fn was_outdated(&self, read: Read, present: &ComparedKey) -> bool {
        present.entry.as_ref().is_some_and(|entry| {
            // Many stores name only the second.
            let latest_ns = entry.mtime_ns
                + if entry.mtime_ns % SECOND_NS == 0 {
                    SECOND_NS
                } else {
                    0
                };
            present.is_foreign
                && self.hasher.hash_one(entry.etag.as_str()) != read.etag_hash
                && latest_ns <= read.at_ns
        })
    }
}
