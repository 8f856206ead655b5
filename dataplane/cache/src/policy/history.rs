//! The last uses of files that are not cached.

use crate::file::map::{self, IdHasher};
use forebay_types::FileId;
use std::{collections::HashMap, hash::BuildHasherDefault};

/// Files that a generation has at least, so that a tier with few large files remembers enough.
const MIN_GENERATION: usize = 1024;

/// When a file was last used, the latest first; 0: never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Uses([u64; 3]);

impl Uses {
    pub(super) fn add(&mut self, now: u64) {
        self.0 = [now, self.0[0], self.0[1]];
    }

    pub(super) fn last(self) -> u64 {
        self.0[0]
    }

    pub(super) fn since(self, time: u64) -> usize {
        self.0.iter().filter(|used| **used > time).count()
    }
}

/// By the hash of the key: a collision costs a place in a queue.
type Generation = HashMap<u64, Uses, BuildHasherDefault<IdHasher>>;

/// Two generations, of which the older one is forgotten at once when the other is full.
#[derive(Default)]
pub(super) struct History {
    recent: Generation,
    older: Generation,
}

impl History {
    pub(super) fn take(&mut self, id: FileId) -> Uses {
        let hash = map::hash(id);
        let uses = self.recent.remove(&hash);
        uses.or_else(|| self.older.remove(&hash))
            .unwrap_or_default()
    }

    /// Remembers up to three times as many files as are `cached`.
    pub(super) fn put(&mut self, id: FileId, uses: Uses, cached: usize) {
        if uses == Uses::default() {
            return;
        }
        if self.recent.len() >= MIN_GENERATION.max(cached * 3 / 2) {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(map::hash(id), uses);
    }
}
