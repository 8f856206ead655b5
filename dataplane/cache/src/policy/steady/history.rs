//! The last uses of files that are not cached.

use super::passes::Count;
use crate::file::map::{self, IdHasher};
use forebay_types::FileId;
use std::{collections::HashMap, hash::BuildHasherDefault};

/// Files that a generation has at least, so that a tier with few large files remembers enough.
const MIN_GENERATION: usize = 1024;

/// Files that it has at most: a table of 12.5 MiB.
const MAX_GENERATION: usize = 400_000;

/// When a file was used, and how often.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Uses {
    /// 0: never. Bytes, so that it needs no padding.
    last: [u8; 6],
    /// How long before that the two previous uses were, as the upper halves of an `f32`, rounded up; 0: never, or
    /// too long ago.
    earlier: [u16; 2],
    pub(super) count: Count,
}

impl Uses {
    pub(super) fn add(&mut self, now: u64) {
        let [first, second, _] = self.times();
        let distance = |time| match u32::try_from(now - time) {
            Ok(distance) if time > 0 => (distance as f32).to_bits().div_ceil(1 << 16) as u16,
            _ => 0,
        };
        self.earlier = [first, second].map(distance);
        self.last.copy_from_slice(&now.to_le_bytes()[..6]);
    }

    pub(super) fn last(self) -> u64 {
        let mut bytes = [0; 8];
        bytes[..6].copy_from_slice(&self.last);
        u64::from_le_bytes(bytes)
    }

    /// The last three uses, latest first; 0: never.
    fn times(self) -> [u64; 3] {
        let time = |distance: u16| match f32::from_bits(u32::from(distance) << 16) as u64 {
            0 => 0,
            distance => self.last().saturating_sub(distance).max(1),
        };
        let [second, third] = self.earlier.map(time);
        [self.last(), second, third]
    }

    pub(super) fn since(self, time: u64) -> usize {
        self.times().iter().filter(|used| **used > time).count()
    }

    /// The time between its last two uses, and between the two before the last.
    pub(super) fn intervals(self) -> [Option<u64>; 2] {
        let [last, second, third] = self.times();
        let interval = |later: u64, earlier| (earlier > 0).then(|| later.saturating_sub(earlier));
        [interval(last, second), interval(second, third)]
    }
}

/// What is known of a file that is not cached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Ghost {
    pub(super) uses: Uses,
    /// It was a resident when it was last cached, and has not been used since.
    pub(super) was_resident: bool,
    /// It was used since it was last cached.
    pub(super) is_missed: bool,
}

/// By the hash of the key: a collision costs a place in a queue.
type Generation = HashMap<u64, Ghost, BuildHasherDefault<IdHasher>>;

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
        let ghost = self.recent.get(&hash).or_else(|| self.older.get(&hash));
        ghost.copied().unwrap_or_default().uses
    }

    pub(super) fn take(&mut self, id: FileId) -> Ghost {
        let hash = map::hash(id);
        let ghost = self.recent.remove(&hash);
        ghost
            .or_else(|| self.older.remove(&hash))
            .unwrap_or_default()
    }

    /// Looks back over up to three times as many files as are `cached`. Of millions it remembers a part, but as long, so that
    /// a new dataset proves itself part by part.
    pub(super) fn put(&mut self, id: FileId, ghost: Ghost, cached: usize, oldest: u64) {
        if ghost.uses.last() == 0 {
            return;
        }
        if self.recent.len() + self.missed >= MIN_GENERATION.max(cached * 3 / 2) {
            self.start_generation(cached, oldest);
        }
        // The rest is for files that have come back. Their places would be taken while they are on trial.
        let most = if ghost.uses.since(0) > 1 {
            MAX_GENERATION
        } else {
            MAX_GENERATION / 2
        };
        if self.recent.len() < most {
            self.recent.insert(map::hash(id), ghost);
        } else {
            self.missed += 1;
        }
    }

    /// Keeps former residents that were used after the `oldest` present one, because a scan of any length may have
    /// displaced them.
    fn start_generation(&mut self, cached: usize, oldest: u64) {
        let forgotten = std::mem::replace(&mut self.older, std::mem::take(&mut self.recent));
        let displaced = forgotten
            .into_iter()
            .filter(|(_, ghost)| ghost.was_resident && ghost.uses.last() > oldest);
        self.recent = displaced
            .take((cached / 2).min(MAX_GENERATION / 4))
            .collect();
        self.missed = 0;
    }

    pub(super) fn memory(&self) -> u64 {
        ((self.recent.capacity() + self.older.capacity()) * (size_of::<(u64, Ghost)>() + 1) / 7 * 8)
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
        let mut history = History::default();
        let mut proven = 0;
        for now in 1..=3_000_000 {
            let file = id(now % 1_000_000);
            let mut ghost = history.take(file);
            ghost.uses.add(now);
            proven += usize::from(ghost.uses.since(0) == 3);
            history.put(file, ghost, 5_000_000, 0);
        }
        assert!(
            proven >= 200_000 && history.memory() <= 25 << 20,
            "{proven} {}",
            history.memory()
        );
    }
}
