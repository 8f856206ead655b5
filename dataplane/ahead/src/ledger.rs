//! Remembers which bytes of a file were fetched ahead, until they are read.

use crate::Guess;
use std::{collections::VecDeque, ops::Range};

/// Ranges that are remembered of a file. Older ones count as unused.
const RANGES: usize = 128;

/// The bytes of one file that were fetched ahead and not read yet.
#[derive(Debug, Default)]
pub struct Ledger(VecDeque<(Range<u64>, Guess)>);

impl Ledger {
    pub fn fetched(&mut self, bytes: Range<u64>, guess: Guess) {
        match self.0.back_mut() {
            Some((last, cause)) if last.end == bytes.start && *cause == guess => {
                last.end = bytes.end;
            }
            _ => self.0.push_back((bytes, guess)),
        }
        self.0.drain(..self.0.len().saturating_sub(RANGES));
    }

    /// Calls `count` for the bytes that a read is the first to use.
    pub fn read(&mut self, read: &Range<u64>, mut count: impl FnMut(Guess, u64)) {
        let overlaps = |bytes: &Range<u64>| bytes.start < read.end && read.start < bytes.end;
        while let Some(at) = self.0.iter().position(|(bytes, _)| overlaps(bytes))
            && let Some((bytes, guess)) = self.0.remove(at)
        {
            count(guess, bytes.end.min(read.end) - bytes.start.max(read.start));
            for rest in [bytes.start..read.start, read.end..bytes.end] {
                if !rest.is_empty() {
                    self.fetched(rest, guess);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_is_used_once_and_only_if_it_was_fetched_ahead() {
        let mut ledger = Ledger::default();
        ledger.fetched(10..20, Guess::Stream);
        ledger.fetched(20..40, Guess::Block);
        let mut used = Vec::new();
        for read in [0..10, 15..25, 15..25, 0..100] {
            ledger.read(&read, |guess, bytes| used.push((guess, bytes)));
        }
        let [stream, block] = [Guess::Stream, Guess::Block];
        assert_eq!(used, [(stream, 5), (block, 5), (stream, 5), (block, 15)]);
    }
}
