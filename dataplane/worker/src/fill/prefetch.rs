//! Decides what to read ahead. Pure.
//!
//! Sequential streams are recognised by offset, not by file handle, because a model loader maps one
//! file from several processes and reads it in several places at once. A new stream has no
//! read-ahead, so a random read costs only its own pages. The window opens after some sequential
//! reading, doubles as it is used, and is bounded. A jump starts a new stream. (The doubling window
//! follows the kernel's read-ahead: Fengguang Wu et al., "On the design of a new Linux readahead
//! framework", ACM SIGOPS Operating Systems Review 42(5), 2008.)

use forebay_types::{
    PAGE_SIZE,
    page::{EXTENT_SIZE, PIECE_SIZE},
};
use std::ops::Range;

/// The largest window of a stream in bytes, on a small and on a large worker.
const MAX_WINDOWS: [u64; 2] = [64 << 20, 512 << 20];
/// Largest request to a source, in bytes.
pub const MAX_PIECE: u64 = 8 << 20;
/// Files up to this size are fetched completely, in one request, when they are read from the start.
pub const SMALL_FILE: u64 = MAX_PIECE;

/// Bytes at the end of a columnar file that are fetched together, because readers ask for the length of the footer first.
pub const FOOTER: u64 = 64 << 10;

/// Bytes that a miss in a columnar file fetches at least. A shorter read is that of a header, and its data follows.
pub const LEAST_MISS: u64 = 64 << 10;

/// Streams tracked per file; the least recently used one is replaced.
const STREAMS: usize = 16;
/// How far a read may be from the expected offset and still belong to the stream: the kernel
/// spreads its own read-ahead over several threads, which arrive in any order.
const SLACK: u64 = 2 << 20;
/// Bytes to be read sequentially before the window opens.
const PROOF: u64 = 128 << 10;

/// The largest window for a worker with a budget of `memory` bytes.
pub fn max_window(memory: u64) -> u64 {
    1 << (memory / 4).clamp(MAX_WINDOWS[0], MAX_WINDOWS[1]).ilog2()
}

/// What to fetch in addition to the bytes that are read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Advice {
    /// The range to fetch ahead; may be empty.
    pub ahead: Range<u64>,
    /// Requests are split at multiples of this many bytes.
    pub piece: u64,
}

impl Advice {
    /// For a read in a columnar file, after which `window` bytes may be fetched.
    pub fn in_columns(read: &Range<u64>, window: u64) -> Advice {
        // It advances in steps, so that there is one request per step and not one per read.
        let step = 1 << window.clamp(PIECE_SIZE, MAX_PIECE).ilog2();
        let target = read.end + window;
        Advice::until(read, read.end.max(target - target % step))
    }

    /// The same with a known end. What fits into one request is not split, unless it has two homes.
    pub fn until(read: &Range<u64>, end: u64) -> Advice {
        let is_short = end - read.start <= MAX_PIECE;
        Advice {
            ahead: read.end..end,
            piece: if is_short { EXTENT_SIZE } else { MAX_PIECE },
        }
    }
}

/// The streams of one file.
#[derive(Debug)]
pub struct Streams {
    max_window: u64,
    tracked: Vec<Stream>,
    clock: u64,
}

#[derive(Debug)]
struct Stream {
    /// The offset where the next read is expected.
    next: u64,
    /// The read-ahead issued so far ends here.
    advised: u64,
    /// Size of the window, in bytes after `next`.
    window: u64,
    /// Bytes read sequentially since the window grew.
    credit: u64,
    used: u64,
}

impl Streams {
    pub fn new(max_window: u64) -> Streams {
        Streams {
            max_window,
            tracked: Vec::new(),
            clock: 0,
        }
    }

    /// Records a read of `range` (not empty) in a file of `size` bytes.
    pub fn access(&mut self, range: Range<u64>, size: u64) -> Advice {
        if range.start == 0 && size <= SMALL_FILE {
            return Advice {
                ahead: range.end..size,
                piece: MAX_PIECE,
            };
        }
        self.clock += 1;
        let index = self.find(range.start).unwrap_or_else(|| self.begin(&range));
        let stream = &mut self.tracked[index];
        stream.used = self.clock;
        stream.follow(&range, self.max_window);
        stream.advise(size)
    }

    /// The stream with the nearest expected offset, if that is near enough.
    fn find(&self, offset: u64) -> Option<usize> {
        let distances = self
            .tracked
            .iter()
            .map(|s| s.next.abs_diff(offset))
            .enumerate();
        distances
            .min_by_key(|(_, d)| *d)
            .filter(|(_, d)| *d <= SLACK)
            .map(|(i, _)| i)
    }

    fn begin(&mut self, range: &Range<u64>) -> usize {
        let stream = Stream {
            next: range.start,
            advised: 0,
            window: 0,
            credit: 0,
            used: 0,
        };
        if self.tracked.len() < STREAMS {
            self.tracked.push(stream);
            return self.tracked.len() - 1;
        }
        let oldest = self.tracked.iter().enumerate().min_by_key(|(_, s)| s.used);
        let index = oldest.map_or(0, |(i, _)| i);
        self.tracked[index] = stream;
        index
    }
}

impl Stream {
    fn follow(&mut self, range: &Range<u64>, max_window: u64) {
        // The first read says nothing about a stream, unless it starts at the beginning of the
        // file.
        let first = self.advised == 0;
        if range.end > self.next {
            if !first || range.start == 0 {
                self.credit += range.end - range.start.max(self.next);
            }
            self.next = range.end;
        }
        self.advised = self.advised.max(self.next.next_multiple_of(PAGE_SIZE));
        while self.window < max_window {
            let price = if self.window == 0 {
                PROOF
            } else {
                (self.window / 4).max(PAGE_SIZE)
            };
            if self.credit < price {
                break;
            }
            self.credit -= price;
            self.window = (self.window * 2).max(PAGE_SIZE);
        }
    }

    fn advise(&mut self, size: u64) -> Advice {
        let piece = (self.window / 4).clamp(PAGE_SIZE, MAX_PIECE);
        let mut target = self.next + self.window;
        // Advance in whole pieces, so that there is one request per piece and not one per read.
        target = if target >= size {
            size
        } else {
            target - target % piece
        };
        let ahead = self.advised.min(target)..target;
        self.advised = self.advised.max(target);
        Advice { ahead, piece }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_WINDOW: u64 = MAX_WINDOWS[0];

    const MIB: u64 = 1 << 20;
    const GIB: u64 = 1 << 30;

    #[test]
    fn random_small_reads_fetch_nothing_ahead() {
        let mut streams = Streams::new(MAX_WINDOW);
        let mut offset = 12345u64;
        let mut ahead = 0;
        for _ in 0..10_000 {
            offset = offset
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            let at = (offset >> 20) % (GIB / 4096) * 4096;
            let advice = streams.access(at..at + 4096, GIB);
            ahead += advice.ahead.end - advice.ahead.start;
        }
        assert!(ahead < 10_000 * 4096 / 8, "{ahead} bytes ahead");
        assert!(streams.tracked.len() <= STREAMS);
    }

    #[test]
    fn a_sequential_reader_has_its_window_ahead_and_every_byte_is_advised_once() {
        let mut streams = Streams::new(MAX_WINDOW);
        let mut advised = Vec::new();
        for at in (0..GIB).step_by(MIB as usize) {
            let advice = streams.access(at..at + MIB, GIB);
            if !advice.ahead.is_empty() {
                advised.push(advice.ahead.clone());
            }
            if at > 32 * MIB && at < GIB - 2 * MAX_WINDOW {
                let end = advised.last().unwrap().end;
                assert!(
                    end >= at + MAX_WINDOW - MAX_PIECE,
                    "at {at}: only up to {end}"
                );
                assert!(end <= at + MIB + MAX_WINDOW, "at {at}: up to {end}");
                assert_eq!(advice.piece, MAX_PIECE);
            }
        }
        for pair in advised.windows(2) {
            assert!(pair[0].end <= pair[1].start);
        }
        assert_eq!(advised.last().unwrap().end, GIB);
    }

    #[test]
    fn a_jump_begins_small_again_and_the_old_stream_goes_on() {
        let mut streams = Streams::new(MAX_WINDOW);
        for at in (0..64 * MIB).step_by(MIB as usize) {
            streams.access(at..at + MIB, GIB);
        }
        let jump = streams.access(700 * MIB..700 * MIB + 4096, GIB);
        assert!(jump.ahead.is_empty());
        assert_eq!(streams.tracked[0].window, MAX_WINDOW);
        streams.access(64 * MIB..72 * MIB, GIB);
        assert_eq!(streams.tracked.len(), 2);
        assert_eq!(streams.tracked[0].next, 72 * MIB);
    }

    #[test]
    fn two_interleaved_streams_of_one_file_both_grow() {
        let mut streams = Streams::new(MAX_WINDOW);
        for step in 0..64 {
            for base in [0, 512 * MIB] {
                let at = base + step * MIB;
                streams.access(at..at + MIB, GIB);
            }
        }
        assert_eq!(streams.tracked.len(), 2);
        assert!(streams.tracked.iter().all(|s| s.window == MAX_WINDOW));
    }

    #[test]
    fn pieces_of_kernel_read_ahead_out_of_order_are_one_stream() {
        let mut streams = Streams::new(MAX_WINDOW);
        for base in (0..128 * MIB).step_by(MIB as usize) {
            for part in [1, 0, 3, 2] {
                let at = base + part * MIB / 4;
                streams.access(at..at + MIB / 4, GIB);
            }
        }
        assert_eq!(streams.tracked.len(), 1);
        assert_eq!(streams.tracked[0].window, MAX_WINDOW);
    }

    #[test]
    fn a_small_file_is_fetched_whole_only_from_its_beginning() {
        let mut streams = Streams::new(MAX_WINDOW);
        let advice = streams.access(0..4096, 5 * MIB);
        assert_eq!(
            advice,
            Advice {
                ahead: 4096..5 * MIB,
                piece: MAX_PIECE
            }
        );
        let mut streams = Streams::new(MAX_WINDOW);
        assert!(
            streams
                .access(3 * MIB..3 * MIB + 4096, 5 * MIB)
                .ahead
                .is_empty()
        );
    }
}
