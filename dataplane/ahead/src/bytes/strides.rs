//! Recognizes small reads at a fixed distance, such as those of one point in each grid of an array.
//!
//! Three equal steps prove a stride. Its reader would need a new page for each read, so it gets pieces instead, and the next
//! steps are requested together. Formats keep indexes between their data, so steps may differ a little, and other reads come
//! in between.

use forebay_types::{PAGE_SIZE, page::PIECE_SIZE};
use std::{collections::VecDeque, ops::Range};

/// Closer reads are a stream.
const MIN_STEP: u64 = 2 * PAGE_SIZE;
/// How many bytes a read may be from its expected offset.
const JITTER: u64 = PIECE_SIZE;
/// Reads among which a stride is looked for. It ends after as many others.
const REMEMBERED: usize = 16;
/// Strides that are followed in one file.
const STRIDES: usize = 4;
/// Most steps that are requested ahead.
const MAX_AHEAD: u64 = 32;

/// The strides of one file.
#[derive(Debug, Default)]
pub(super) struct Strides {
    proven: Vec<Stride>,
    /// The offsets of the latest reads that belong to no stride.
    others: VecDeque<u64>,
}

#[derive(Debug)]
struct Stride {
    first: u64,
    last: u64,
    /// Steps from `first` to `last`.
    steps: u64,
    /// The number of the last step that was requested.
    requested: u64,
    /// Other reads since `last`.
    idle: usize,
}

impl Strides {
    /// Records a read that belongs to no stream. Returns the steps to request; `None` while the file has no stride.
    pub(super) fn observe(&mut self, read: &Range<u64>) -> Option<Vec<Range<u64>>> {
        self.proven.retain_mut(|stride| {
            stride.idle += 1;
            stride.idle <= REMEMBERED
        });
        let is_next = |stride: &&mut Stride| stride.offset(1).abs_diff(read.start) <= JITTER;
        if let Some(stride) = self.proven.iter_mut().find(is_next) {
            return Some(stride.advance(read));
        }
        if self.proven.len() < STRIDES
            && let Some(mut stride) = self.leading_to(read.start)
        {
            let steps = stride.advance(read);
            self.proven.push(stride);
            return Some(steps);
        }
        self.others.push_front(read.start);
        self.others.truncate(REMEMBERED);
        (!self.proven.is_empty()).then(Vec::new)
    }

    /// The two steps among earlier reads that a read at `offset` repeats.
    fn leading_to(&self, offset: u64) -> Option<Stride> {
        let before = |later: u64, step: u64| {
            let expected = later.checked_sub(step)?;
            let mut earlier = self.others.iter().copied();
            earlier.find(|it| it.abs_diff(expected) <= JITTER)
        };
        self.others.iter().find_map(|&last| {
            let step = offset.checked_sub(last).filter(|step| *step >= MIN_STEP)?;
            Some(Stride {
                first: before(before(last, step)?, step)?,
                last,
                steps: 2,
                requested: 0,
                idle: 0,
            })
        })
    }
}

impl Stride {
    /// Where the read is expected that comes `steps` after the last one.
    fn offset(&self, steps: u64) -> u64 {
        self.last + (self.last - self.first) / self.steps * steps
    }

    /// Takes a step, and returns those to request: as many as were taken.
    fn advance(&mut self, read: &Range<u64>) -> Vec<Range<u64>> {
        self.last = read.start;
        self.steps += 1;
        self.idle = 0;
        let new = self.requested.saturating_sub(self.steps) + 1..=self.steps.min(MAX_AHEAD);
        self.requested = self.steps + new.end();
        let length = read.end - read.start;
        let around = |offset: u64| offset - JITTER / 2..offset + length + JITTER / 2;
        new.map(|steps| around(self.offset(steps))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_is_requested_once_and_before_its_read() {
        let mut strides = Strides::default();
        let mut requested = Vec::new();
        for step in 0..100 {
            let at = step * 5 * PAGE_SIZE + step % 2 * 3_000;
            let has_it = |it: &&Range<u64>| it.start <= at && at + 100 <= it.end;
            assert_eq!(
                requested.iter().filter(has_it).count(),
                usize::from(step > 3)
            );
            requested.extend(strides.observe(&(at..at + 100)).unwrap_or_default());
        }
        assert_eq!(requested.len() as u64, 96 + MAX_AHEAD);
        for other in 0..REMEMBERED as u64 {
            assert_eq!(strides.observe(&(other..other + 1)), Some(Vec::new()));
        }
        assert_eq!(strides.observe(&(0..1)), None);
    }
}
