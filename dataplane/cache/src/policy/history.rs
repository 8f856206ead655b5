//! The last uses of files that are not cached.

use crate::file::map::{self, IdHasher};
use forebay_types::FileId;
use std::{collections::HashMap, hash::BuildHasherDefault};

/// Files that a generation has at least, so that a tier with few large files remembers enough.
const MIN_GENERATION: usize = 1024;

/// Files that it has at most: a table of 12.5 MiB.
const MAX_GENERATION: usize = 400_000;

/// When a file was last used, and how long before that the two previous uses were; 0: never, or very long ago. Bytes,
/// so that it needs no padding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Uses {
    last: [u8; 6],
    earlier: [[u8; 4]; 2],
}

impl Uses {
    pub(super) fn add(&mut self, now: u64) {
        let ([first, second, _], [last @ .., _, _]) = (self.times(), now.to_le_bytes());
        let distance = |time| u32::try_from(now - time).unwrap_or(0).to_le_bytes();
        *self = Uses {
            last,
            earlier: [first, second].map(distance),
        };
    }

    pub(super) fn last(self) -> u64 {
        let mut bytes = [0; 8];
        bytes[..6].copy_from_slice(&self.last);
        u64::from_le_bytes(bytes)
    }

    fn times(self) -> [u64; 3] {
        let [second, third] = self
            .earlier
            .map(|distance| match u32::from_le_bytes(distance) {
                0 => 0,
                distance => self.last().saturating_sub(distance.into()),
            });
        [self.last(), second, third]
    }

    pub(super) fn since(self, time: u64) -> usize {
        self.times().iter().filter(|used| **used > time).count()
    }
}

/// By the hash of the key: a collision costs a place in a queue.
type Generation = HashMap<u64, Uses, BuildHasherDefault<IdHasher>>;

/// Two generations, of which the older one is forgotten at once when the other is full.
#[derive(Default)]
pub(super) struct History {
    recent: Generation,
    older: Generation,
    /// Uses that `recent` had no room for.
    missed: usize,
}

impl History {
    pub(super) fn get(&self, id: FileId) -> Uses {
        let hash = map::hash(id);
        self.recent
            .get(&hash)
            .or_else(|| self.older.get(&hash))
            .copied()
            .unwrap_or_default()
    }

    pub(super) fn take(&mut self, id: FileId) -> Uses {
        let hash = map::hash(id);
        let uses = self.recent.remove(&hash);
        uses.or_else(|| self.older.remove(&hash))
            .unwrap_or_default()
    }

    /// Looks back over up to three times as many files as are `cached`. Of millions it remembers a part, but as long, so that
    /// a new dataset proves itself part by part.
    pub(super) fn put(&mut self, id: FileId, uses: Uses, cached: usize) {
        if uses == Uses::default() {
            return;
        }
        if self.recent.len() + self.missed >= MIN_GENERATION.max(cached * 3 / 2) {
            (self.older, self.missed) = (std::mem::take(&mut self.recent), 0);
        }
        // The rest is for files that have come back. Their places would be taken while they are on trial.
        let most = if uses.since(0) > 1 {
            MAX_GENERATION
        } else {
            MAX_GENERATION / 2
        };
        if self.recent.len() < most {
            self.recent.insert(map::hash(id), uses);
        } else {
            self.missed += 1;
        }
    }

    pub(super) fn memory(&self) -> u64 {
        ((self.recent.capacity() + self.older.capacity()) * (size_of::<(u64, Uses)>() + 1) / 7 * 8)
            as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::tests::id;

    #[test]
    fn uses_keep_their_order_beyond_32_bits() {
        let mut uses = Uses::default();
        for now in [7, 1 << 40, (1 << 40) + 5] {
            uses.add(now);
        }
        assert_eq!(uses.times(), [(1 << 40) + 5, 1 << 40, 0]);
    }

    #[test]
    fn a_part_of_a_long_epoch_is_remembered_in_bounded_memory() {
        let (mut history, mut proven) = (History::default(), 0);
        for now in 1..=3_000_000 {
            let file = id(now % 1_000_000);
            let mut uses = history.take(file);
            uses.add(now);
            proven += usize::from(uses.since(0) == 3);
            history.put(file, uses, 5_000_000);
        }
        assert!(
            proven >= 200_000 && history.memory() <= 25 << 20,
            "{proven} {}",
            history.memory()
        );
    }
}
