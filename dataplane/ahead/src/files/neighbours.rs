//! Recognizes programs that open many files of small directories in an order of their own, as interpreters and compilers do.
//!
//! Such a program misses several files of a directory in close succession, which a shuffling reader hardly ever does. While
//! that holds, a miss loads the other small files of its directory. They are paid from a credit, which only their use refills.

use forebay_types::{Ino, PAGE_SIZE};
use std::collections::{BTreeMap, VecDeque};

/// Most names of a directory whose files are loaded.
pub const MAX_NAMES: usize = 128;
/// A miss is *near* if one of this many before it was in the same directory.
const NEAR: usize = 4;
/// Near misses and used neighbours raise the trust by one, and other misses lower it. Neighbours are loaded from this value on, …
const TRUSTED: u32 = 3;
/// … and it ends here.
const MAX_TRUST: u32 = 16;
/// Bytes that a request costs as much as.
const REQUEST: u64 = 64 << 10;
/// Bytes of the credit, at first and at most.
const CREDIT: u64 = 32 << 20;
/// A used file pays for this many like it.
const REWARD: u64 = 4;
/// Bytes that each miss adds to the credit, so that a later program gets its chance.
const REFILL: u64 = REQUEST / 4;
/// Loaded files that are remembered. A later use earns nothing.
const REMEMBERED: usize = 2_048;

/// A small directory.
#[derive(Clone, Debug)]
pub struct Directory {
    pub ino: Ino,
    /// With their sizes.
    pub files: Vec<(Ino, u64)>,
}

#[derive(Debug, Default)]
pub(super) struct Neighbours {
    /// The directories of the latest misses; `None` for a large one.
    recent: VecDeque<Option<Ino>>,
    trust: u32,
    /// The part of [`CREDIT`] that is used up.
    spent: u64,
    /// The costs of loaded files; 0 once they were opened.
    loaded: BTreeMap<Ino, u64>,
    /// The keys of `loaded`, the oldest first.
    order: VecDeque<Ino>,
}

impl Neighbours {
    /// Records an open. Returns whether it is the first one of a file that was loaded as a neighbour.
    pub(super) fn take(&mut self, ino: Ino) -> bool {
        let cost = self.loaded.get_mut(&ino).map_or(0, std::mem::take);
        if cost > 0 {
            self.spent = self.spent.saturating_sub(REWARD * cost);
            self.trust = (self.trust + 1).min(MAX_TRUST);
        }
        cost > 0
    }

    /// Records a miss, and returns the files to load.
    pub(super) fn missed(&mut self, ino: Ino, directory: Option<Directory>) -> Vec<Ino> {
        let dir = directory.as_ref().map(|it| it.ino);
        self.trust = if dir.is_some() && self.recent.contains(&dir) {
            (self.trust + 1).min(MAX_TRUST)
        } else {
            self.trust.saturating_sub(1)
        };
        self.recent.push_front(dir);
        self.recent.truncate(NEAR);
        self.spent = self.spent.saturating_sub(REFILL);
        self.remember(ino, 0);
        let Some(mut files) = directory
            .filter(|_| self.trust >= TRUSTED)
            .map(|it| it.files)
        else {
            return Vec::new();
        };
        files
            .retain(|(ino, size)| (1..=PAGE_SIZE).contains(size) && !self.loaded.contains_key(ino));
        let cost: u64 = files.iter().map(|(_, size)| size + REQUEST).sum();
        if self.spent + cost > CREDIT {
            return Vec::new();
        }
        self.spent += cost;
        for (ino, size) in &files {
            self.remember(*ino, size + REQUEST);
        }
        files.into_iter().map(|(ino, _)| ino).collect()
    }

    fn remember(&mut self, ino: Ino, cost: u64) {
        if self.loaded.insert(ino, cost).is_none() {
            self.order.push_back(ino);
        }
        if self.order.len() > REMEMBERED
            && let Some(oldest) = self.order.pop_front()
        {
            self.loaded.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Opens files of 10 KB in directories of 100. Returns how many were loaded as neighbours.
    fn loaded(order: impl Iterator<Item = u64>) -> u64 {
        let mut neighbours = Neighbours::default();
        let mut open = |ino: u64| {
            if neighbours.take(Ino(ino)) {
                return 0;
            }
            let first = ino - ino % 100;
            let directory = Directory {
                ino: Ino(first),
                files: (first..first + 100).map(|it| (Ino(it), 10_000)).collect(),
            };
            neighbours.missed(Ino(ino), Some(directory)).len() as u64
        };
        order.map(&mut open).sum()
    }

    #[test]
    fn a_shuffling_reader_gets_nothing() {
        assert_eq!(loaded((0..10_000).map(|n| n * 7_919 % 100_000)), 0);
    }

    #[test]
    fn waste_is_bounded_by_the_credit_and_by_what_is_used() {
        let opens = 3_000;
        let loaded = loaded((0..opens).map(|n| n / 3 * 100 + n % 3 * 7));
        assert!((1..=CREDIT / REQUEST + opens).contains(&loaded), "{loaded}");
    }
}
