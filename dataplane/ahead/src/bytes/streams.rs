//! Recognizes reads that follow each other closely.
//!
//! Sequential streams are recognised by offset, not by file handle, because a model loader maps one
//! file from several processes and reads it in several places at once. A new stream has no
//! read-ahead, so a random read costs only its own pages. The window opens after some sequential
//! reading, doubles as it is used, and is bounded. A jump starts a new stream. (The doubling window
//! follows the kernel's read-ahead: Fengguang Wu et al., "On the design of a new Linux readahead
//! framework", ACM SIGOPS Operating Systems Review 42(5), 2008.)

use super::MAX_REQUEST;
use forebay_types::PAGE_SIZE;
use std::ops::Range;

/// Streams tracked per file; the least recently used one is replaced.
const STREAMS: usize = 16;
/// How far a read may be from the expected offset and still belong to the stream: the kernel
/// spreads its own read-ahead over several threads, which arrive in any order.
const SLACK: u64 = 2 << 20;
/// Bytes to be read sequentially before the window opens.
const PROOF: u64 = 128 << 10;

/// A stream has ended after this many reads of others. Its pages would keep their memory from those.
const IDLE: u64 = 256;

/// The read-ahead of a stream.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Window {
    /// The bytes that no earlier read has requested; may be empty. The window ends with them.
    pub(super) new: Range<u64>,
    /// Requests are split at multiples of this many bytes.
    pub(super) split: u64,
}

/// The streams of one file.
#[derive(Debug, Default)]
pub(super) struct Streams {
    tracked: Vec<Stream>,
    clock: u64,
}

#[derive(Debug, Default)]
struct Stream {
    /// The offset where the next read is expected.
    next: u64,
    /// The read-ahead issued so far ends here.
    requested: u64,
    /// Size of the window, in bytes after `next`.
    window: u64,
    /// Bytes read sequentially since the window grew.
    credit: u64,
    used: u64,
}

impl Streams {
    /// Records a read in a file of `size` bytes. `None`: it looks random.
    pub(super) fn observe(
        &mut self,
        read: &Range<u64>,
        size: u64,
        max_window: u64,
    ) -> Option<Window> {
        self.clock += 1;
        self.tracked.retain(|it| self.clock - it.used <= IDLE);
        let index = self.find(read.start).unwrap_or_else(|| self.start(read));
        let stream = &mut self.tracked[index];
        stream.used = self.clock;
        stream.follow(read, max_window);
        if read.start == 0 && size <= MAX_REQUEST {
            // One request brings all of it.
            stream.window = MAX_REQUEST;
            stream.requested = size;
            return Some(Window {
                new: read.end..size,
                split: MAX_REQUEST,
            });
        }
        (stream.window > 0).then(|| stream.advance(size))
    }

    pub(super) fn expects(&self, bytes: &Range<u64>) -> bool {
        self.tracked
            .iter()
            .any(|it| bytes.end + SLACK > it.next && bytes.start < it.next + it.window + SLACK)
    }

    /// The stream with the nearest expected offset, if that is near enough. A reader also skips what the page cache has.
    fn find(&self, offset: u64) -> Option<usize> {
        let reaches = |it: &Stream| {
            it.next.abs_diff(offset) <= SLACK || (it.next..it.next + it.window).contains(&offset)
        };
        let near = self
            .tracked
            .iter()
            .enumerate()
            .filter(|(_, it)| reaches(it));
        Some(near.min_by_key(|(_, it)| it.next.abs_diff(offset))?.0)
    }

    fn start(&mut self, read: &Range<u64>) -> usize {
        if self.tracked.len() == STREAMS {
            self.tracked.sort_by_key(|it| it.used);
            self.tracked.remove(0);
        }
        self.tracked.push(Stream {
            next: read.start,
            ..Stream::default()
        });
        self.tracked.len() - 1
    }
}

impl Stream {
    fn follow(&mut self, read: &Range<u64>, max_window: u64) {
        // The first read says nothing about a stream, unless it starts at the beginning of the file.
        let is_first = self.requested == 0;
        if read.end > self.next {
            if !is_first || read.start == 0 {
                self.credit += read.end - read.start.max(self.next);
            }
            self.next = read.end;
        }
        self.requested = self.requested.max(self.next.next_multiple_of(PAGE_SIZE));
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

    fn advance(&mut self, size: u64) -> Window {
        let split = (self.window / 4).clamp(PAGE_SIZE, MAX_REQUEST);
        // It advances by whole requests, so that not each read is one.
        let end = match self.next + self.window {
            end if end >= size => size,
            end => end - end % split,
        };
        let new = self.requested.min(end)..end;
        self.requested = self.requested.max(end);
        Window { new, split }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_WINDOW: u64 = 64 << 20;

    const MIB: u64 = 1 << 20;
    const GIB: u64 = 1 << 30;

    impl Streams {
        fn access(&mut self, read: Range<u64>, size: u64) -> Window {
            let closed = Window {
                new: 0..0,
                split: 0,
            };
            self.observe(&read, size, MAX_WINDOW).unwrap_or(closed)
        }
    }

    #[test]
    fn a_stream_that_skips_or_ends_leaves_no_pages_behind() {
        let page = |number: u64| number * MIB..(number + 1) * MIB;
        let mut streams = Streams::default();
        for number in (0..30).chain([38]) {
            streams.access(page(number), 2 * GIB);
        }
        assert!(!streams.expects(&page(32)) && streams.expects(&page(50)));
        for number in 0..=IDLE {
            streams.access(page(1_000 + number), 2 * GIB);
        }
        assert!(!streams.expects(&page(50)));
    }

    #[test]
    fn small_reads_near_each_other_are_no_stream() {
        let mut streams = Streams::default();
        for at in (0..100).map(|i| (i * 37 % 101) << 16) {
            assert_eq!(streams.observe(&(at..at + 4096), GIB, MAX_WINDOW), None);
        }
    }

    #[test]
    fn random_small_reads_fetch_nothing_ahead() {
        let mut streams = Streams::default();
        let mut offset = 12345u64;
        let mut ahead = 0;
        for _ in 0..10_000 {
            offset = offset
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            let at = (offset >> 20) % (GIB / 4096) * 4096;
            let advice = streams.access(at..at + 4096, GIB);
            ahead += advice.new.end - advice.new.start;
        }
        assert!(ahead < 10_000 * 4096 / 8, "{ahead} bytes ahead");
        assert!(streams.tracked.len() <= STREAMS);
    }

    #[test]
    fn a_sequential_reader_has_its_window_ahead_and_every_byte_is_advised_once() {
        let mut streams = Streams::default();
        let mut advised = Vec::new();
        for at in (0..GIB).step_by(MIB as usize) {
            let advice = streams.access(at..at + MIB, GIB);
            if !advice.new.is_empty() {
                advised.push(advice.new.clone());
            }
            if at > 32 * MIB && at < GIB - 2 * MAX_WINDOW {
                let end = advised.last().unwrap().end;
                assert!(
                    end >= at + MAX_WINDOW - MAX_REQUEST,
                    "at {at}: only up to {end}"
                );
                assert!(end <= at + MIB + MAX_WINDOW, "at {at}: up to {end}");
                assert_eq!(advice.split, MAX_REQUEST);
            }
        }
        for pair in advised.windows(2) {
            assert!(pair[0].end <= pair[1].start);
        }
        assert_eq!(advised.last().unwrap().end, GIB);
    }

    #[test]
    fn a_jump_begins_small_again_and_the_old_stream_goes_on() {
        let mut streams = Streams::default();
        for at in (0..64 * MIB).step_by(MIB as usize) {
            streams.access(at..at + MIB, GIB);
        }
        let jump = streams.access(700 * MIB..700 * MIB + 4096, GIB);
        assert!(jump.new.is_empty());
        assert_eq!(streams.tracked[0].window, MAX_WINDOW);
        streams.access(64 * MIB..72 * MIB, GIB);
        assert_eq!(streams.tracked.len(), 2);
        assert_eq!(streams.tracked[0].next, 72 * MIB);
    }

    #[test]
    fn two_interleaved_streams_of_one_file_both_grow() {
        let mut streams = Streams::default();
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
        let mut streams = Streams::default();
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
        let mut streams = Streams::default();
        let advice = streams.access(0..4096, 5 * MIB);
        assert_eq!(
            advice,
            Window {
                new: 4096..5 * MIB,
                split: MAX_REQUEST
            }
        );
        let mut streams = Streams::default();
        assert!(
            streams
                .access(3 * MIB..3 * MIB + 4096, 5 * MIB)
                .new
                .is_empty()
        );
    }
}
