//! Completes the blocks of a file that is read all over.
//!
//! Once a share of a block is cached, several requests were sent for it, and the rest takes about as long as they did. Each
//! further share that is read in completed blocks pays for the next block. So a query of many columns waits only at its start.

use super::{Cached, MAX_REQUEST};
use std::ops::Range;

/// A block is worth fetching if one part in this many is read.
const SHARE: u64 = 8;

/// The latest run of completed blocks of one file.
#[derive(Debug, Default)]
pub(super) struct Blocks {
    completed: Range<u64>,
    /// Bytes that were read in there, and have paid for no block yet.
    credit: u64,
}

impl Blocks {
    /// Records a read. Returns the block that it has paid for, if that starts before `limit`.
    pub(super) fn observe(&mut self, read: &Range<u64>, limit: u64) -> Option<Range<u64>> {
        if !self.completed.contains(&read.start) || self.completed.end >= limit {
            return None;
        }
        self.credit += read.end - read.start;
        self.credit = self.credit.checked_sub(MAX_REQUEST / SHARE)?;
        let start = self.completed.end;
        self.completed.end += MAX_REQUEST;
        Some(start..self.completed.end)
    }

    /// Records a miss in a block. Returns whether to fetch the rest of it.
    pub(super) fn missed(&mut self, block: &Range<u64>, cached: &impl Cached) -> bool {
        let Some(surplus) = surplus(block, cached).filter(|_| cached.has_room()) else {
            return false;
        };
        if (self.completed.start..=self.completed.end).contains(&block.start) {
            self.completed.end = self.completed.end.max(block.end);
        } else {
            self.completed = block.clone();
            self.credit = 0;
        }
        self.credit += surplus;
        true
    }
}

/// The cached bytes of a block beyond its share. `None`: it has fewer, or all in one place, which may be a single large column.
fn surplus(block: &Range<u64>, cached: &impl Cached) -> Option<u64> {
    let gaps = cached.absent(block.clone());
    let missing: u64 = gaps.iter().map(|gap| gap.end - gap.start).sum();
    let after_cached = gaps.iter().filter(|gap| gap.start > block.start).count();
    let ends_cached = gaps.last().is_some_and(|gap| gap.end < block.end);
    let length = block.end - block.start;
    let surplus = length.checked_sub(missing + length.div_ceil(SHARE));
    surplus.filter(|_| after_cached + usize::from(ends_cached) >= 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// Has this many bytes at the start of each half of the first block.
    struct Halves(u64);

    impl Cached for Halves {
        fn absent(&self, _: Range<u64>) -> Vec<Range<u64>> {
            vec![self.0..4 * MIB, 4 * MIB + self.0..8 * MIB]
        }

        fn has_room(&self) -> bool {
            true
        }
    }

    #[test]
    fn each_mib_beyond_the_first_pays_for_a_block() {
        for (cached, further) in [(MIB / 2, 0), (MIB, 1), (3 * MIB / 2, 2)] {
            let mut blocks = Blocks::default();
            assert!(blocks.missed(&(0..8 * MIB), &Halves(cached)));
            let paid = (0..9).filter_map(|at| blocks.observe(&(at..at + 1), u64::MAX));
            assert_eq!(paid.count(), further);
        }
        assert!(!Blocks::default().missed(&(0..8 * MIB), &Halves(MIB / 4)));
    }
}
