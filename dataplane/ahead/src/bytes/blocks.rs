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
        if !is_read_all_over(block, cached) || !cached.has_room() {
            return false;
        }
        if (self.completed.start..=self.completed.end).contains(&block.start) {
            self.completed.end = self.completed.end.max(block.end);
        } else {
            self.completed = block.clone();
            self.credit = 0;
        }
        true
    }
}

/// Whether enough of a block is cached, in at least two places. One place may be a single large column.
fn is_read_all_over(block: &Range<u64>, cached: &impl Cached) -> bool {
    let gaps = cached.absent(block.clone());
    let missing: u64 = gaps.iter().map(|gap| gap.end - gap.start).sum();
    let after_cached = gaps.iter().filter(|gap| gap.start > block.start).count();
    let ends_cached = gaps.last().is_some_and(|gap| gap.end < block.end);
    let length = block.end - block.start;
    after_cached + usize::from(ends_cached) >= 2 && (length - missing) * SHARE >= length
}
