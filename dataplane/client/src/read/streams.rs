//! Detects sequential streams in the reads of one file, by offset and not by handle, and decides how far ahead of each to
//! fetch. Pure.

use std::ops::Range;

/// Streams followed in one file; several processes may read it at distant offsets.
const STREAMS: usize = 4;
/// A read this close to the end of a stream belongs to it: the kernel sends reads out of order.
const SLACK: u64 = 2 << 20;
/// The first window of a stream that has proved sequential.
const FIRST: u64 = 1 << 20;
/// After so many reads of others, a stream has ended. Its pages would keep their memory from those.
const IDLE: u64 = 256;
/// The largest window: two requests for each connection to a worker, so that none idles while the reader waits for another.
const LARGEST: u64 = 64 << 20;

#[derive(Debug, PartialEq, Eq)]
struct Stream {
    next: u64,
    window: u64,
    used: u64,
}

/// The streams of one file.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    streams: Vec<Stream>,
    clock: u64,
}

impl Streams {
    /// Records a read of `range`; returns how many bytes after it should be fetched: 0 while the read looks random.
    pub(crate) fn observe(&mut self, range: &Range<u64>) -> u64 {
        self.clock += 1;
        self.streams.retain(|s| self.clock - s.used <= IDLE);
        let near = |s: &Stream| {
            s.next.abs_diff(range.start)
                <= if s.window == 0 {
                    SLACK.min(2 * (range.end - range.start))
                } else {
                    SLACK
                }
        };
        // It has found the bytes in between in the cache.
        let skips = |s: &Stream| (s.next..s.next + s.window).contains(&range.start);
        let found = self
            .streams
            .iter()
            .position(near)
            .or_else(|| self.streams.iter().position(skips));
        if let Some(stream) = found.map(|at| &mut self.streams[at]) {
            stream.used = self.clock;
            if range.end > stream.next {
                stream.next = range.end;
                stream.window = (stream.window * 2).clamp(FIRST, LARGEST);
            }
            return stream.window;
        }
        let stream = Stream {
            next: range.end,
            window: 0,
            used: self.clock,
        };
        if self.streams.len() < STREAMS {
            self.streams.push(stream);
        } else if let Some(oldest) = self.streams.iter_mut().min_by_key(|s| s.used) {
            *oldest = stream;
        }
        0
    }

    /// Whether a stream will reach the bytes of `range`, or has just passed them.
    pub(crate) fn wants(&self, range: &Range<u64>) -> bool {
        self.streams.iter().any(|s| {
            range.end + SLACK > s.next && range.start < s.next.saturating_add(s.window + SLACK)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_that_skips_or_ends_leaves_no_pages_behind() {
        let page = |number: u64| number << 20..(number + 1) << 20;
        let mut streams = Streams::default();
        for number in 0..10 {
            streams.observe(&page(number));
        }
        assert_eq!(streams.observe(&page(18)), LARGEST);
        assert!(!streams.wants(&page(12)) && streams.wants(&page(30)));
        for number in 0..=IDLE {
            streams.observe(&page(1_000 + number));
        }
        assert!(!streams.wants(&page(30)));
    }

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_sequential_stream_is_fetched_ever_further_ahead() {
        let mut streams = Streams::default();
        let ahead: Vec<u64> = (0..9)
            .map(|i| streams.observe(&(i * MIB..(i + 1) * MIB)) / MIB)
            .collect();
        assert_eq!(ahead, [0, 1, 2, 4, 8, 16, 32, 64, 64]);
        assert!(streams.wants(&(20 * MIB..21 * MIB)));
        assert!(!streams.wants(&(0..MIB)));
    }

    #[test]
    fn small_reads_near_each_other_are_no_stream() {
        let mut streams = Streams::default();
        for at in (0..100).map(|i| (i * 37 % 101) << 16) {
            assert_eq!(streams.observe(&(at..at + 4096)), 0);
        }
    }

    #[test]
    fn random_reads_fetch_nothing_ahead() {
        let mut streams = Streams::default();
        for i in 0..100 {
            let at = (i * 7919 % 101) * 64 * MIB;
            assert_eq!(streams.observe(&(at..at + 4096)), 0);
        }
    }

    #[test]
    fn distant_streams_of_one_file_do_not_disturb_each_other() {
        let mut streams = Streams::default();
        let mut last = [0; 3];
        for i in 0..6 {
            for (n, ahead) in last.iter_mut().enumerate() {
                let at = n as u64 * (1 << 30) + i * MIB;
                *ahead = streams.observe(&(at..at + MIB));
            }
        }
        assert_eq!(last, [16 * MIB; 3]);
    }
}
