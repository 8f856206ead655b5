//! The names of a listing, as hashes of 95 bits: a collision among 10^8 names is less likely than 10^-12.

use crate::error::{Error, Result};
use forebay_types::{Code, FileKind, Name};
use std::{
    collections::HashMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};
use xxhash_rust::xxh3::xxh3_128;

/// Bytes of a name in a long listing, with spare room.
const NAME_BYTES: u64 = 12;
/// All comparisons together may take half of the budget beside it, and at least this.
const MIN_MEMORY: u64 = 256 << 20;
/// Listings up to this length go on when longer ones have taken that.
const SHORT: usize = 100_000;

/// The names of all comparisons in this process.
static NAMES: AtomicU64 = AtomicU64::new(0);

/// Fails if a comparison that has so many `names` may take no more of a master with a budget of `memory`.
pub(super) fn require_memory(names: usize, memory: u64) -> Result<()> {
    if names <= SHORT || NAMES.load(Relaxed) * NAME_BYTES <= MIN_MEMORY.max(memory / 2) {
        return Ok(());
    }
    Err(Error::new(
        Code::NoSpace,
        format!(
            "the master has no memory to list more than {names} names of a directory: give it more, or open the files by their paths"
        ),
    ))
}

/// Sorted buckets by the first 16 bits. The last bit is set for a directory.
#[derive(Default)]
pub(super) struct Seen {
    buckets: HashMap<u16, Vec<[u8; 10]>>,
    len: usize,
}

fn hash(name: &Name) -> (u16, [u8; 10]) {
    let [a, b, _, _, _, _, mut rest @ ..] = xxh3_128(name.as_bytes()).to_le_bytes();
    rest[9] &= !1;
    (u16::from_le_bytes([a, b]), rest)
}

fn search(bucket: &[[u8; 10]], rest: [u8; 10]) -> std::result::Result<usize, usize> {
    bucket.binary_search_by_key(&rest, |&(mut it)| {
        it[9] &= !1;
        it
    })
}

impl Seen {
    /// Returns what the name was before. A directory takes the place of a file.
    pub(super) fn insert(&mut self, name: &Name, kind: FileKind) -> Option<FileKind> {
        let (first, rest) = hash(name);
        let bucket = self.buckets.entry(first).or_default();
        let (at, before) = match search(bucket, rest) {
            Ok(at) => (
                at,
                Some(if bucket[at][9] & 1 == 1 {
                    FileKind::Directory
                } else {
                    FileKind::File
                }),
            ),
            Err(at) => {
                if bucket.len() == bucket.capacity() {
                    bucket.reserve_exact(1 + bucket.len() / 8);
                }
                bucket.insert(at, rest);
                self.len += 1;
                NAMES.fetch_add(1, Relaxed);
                (at, None)
            }
        };
        bucket[at][9] |= u8::from(kind == FileKind::Directory);
        before
    }

    pub(super) fn contains(&self, name: &Name) -> bool {
        let (first, rest) = hash(name);
        self.buckets
            .get(&first)
            .is_some_and(|bucket| search(bucket, rest).is_ok())
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }
}

impl Drop for Seen {
    fn drop(&mut self) {
        NAMES.fetch_sub(self.len as u64, Relaxed);
    }
}
