//! Plans the requests for the reads of one file.
//!
//! A read in a columnar file belongs to a run of [`columns`]. Any other belongs to one of the [`streams`], or else may be a
//! step of one of the [`strides`]. A reader that misses all over gets whole [`blocks`]. [`whole`] says what
//! is loaded before any read, and [`Pace`] when a request is sent again.

mod blocks;
mod columns;
mod pace;
mod streams;
mod strides;
pub mod whole;

pub use pace::Pace;

use crate::Guess;
use blocks::Blocks;
use columns::Runs;
use forebay_types::{
    FileRef, PAGE_SIZE,
    page::{EXTENT_SIZE, PIECE_SIZE, aligned},
};
use std::ops::Range;
use streams::Streams;
use strides::Strides;

/// Bytes of the largest request to a source. A *block* is an aligned range of this size.
pub const MAX_REQUEST: u64 = 8 << 20;
/// Bytes at the end of a columnar file that are fetched together, because readers ask for the length of the footer first.
const FOOTER: u64 = 64 << 10;
/// Bytes that a miss in a columnar file fetches at least. A shorter read is that of a header, and its data follows.
const LEAST_MISS: u64 = 64 << 10;
/// The largest window of a stream in bytes, with little and with much memory.
const MAX_WINDOWS: [u64; 2] = [64 << 20, 512 << 20];

/// What a cache has of a file.
pub trait Cached {
    /// The parts of a range that are not cached, in order.
    fn absent(&self, bytes: Range<u64>) -> Vec<Range<u64>>;

    /// Whether the rest of the file would displace nothing.
    fn has_room(&self) -> bool;
}

/// What to fetch for a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The read, widened to what a cache stores.
    pub wanted: Range<u64>,
    /// Further bytes, in order.
    pub ahead: Vec<Range<u64>>,
    /// The reason for `ahead`. `None`: the reader has asked for these bytes, too.
    pub guess: Option<Guess>,
    /// Requests are split at multiples of this many bytes.
    pub split: u64,
}

/// The planner of one open file.
#[derive(Debug)]
pub struct Planner {
    size: u64,
    is_columnar: bool,
    max_window: u64,
    runs: Runs,
    streams: Streams,
    strides: Strides,
    blocks: Blocks,
}

impl Planner {
    /// For a process with a budget of `memory` bytes.
    pub fn new(file: &FileRef, memory: u64) -> Planner {
        Planner {
            size: file.size(),
            is_columnar: file.is_columnar(),
            max_window: 1 << (memory / 4).clamp(MAX_WINDOWS[0], MAX_WINDOWS[1]).ilog2(),
            runs: Runs::default(),
            streams: Streams::default(),
            strides: Strides::default(),
            blocks: Blocks::default(),
        }
    }

    /// Plans a read through a cache. The range must be within the file, and not empty.
    pub fn read(&mut self, read: &Range<u64>, cached: &impl Cached) -> Plan {
        let is_miss = || !cached.absent(read.clone()).is_empty();
        let plan = if let Some(limit) = self.limit_in_columns(read) {
            self.in_columns(read, limit, is_miss())
        } else if let Some(window) = self.streams.observe(read, self.size, self.max_window) {
            let ahead = [window.new];
            return self.plan(read, PAGE_SIZE, ahead, Some(Guess::Stream), window.split);
        } else if let Some(steps) = self.strides.observe(read) {
            return self.plan(read, PIECE_SIZE, steps, Some(Guess::Stride), MAX_REQUEST);
        } else {
            self.plan(read, PAGE_SIZE, [], None, MAX_REQUEST)
        };
        let block = aligned(read.clone(), MAX_REQUEST, self.size);
        let limit = self.size.min(read.end + self.max_window);
        let ahead = if is_miss() && self.blocks.missed(&block, cached) {
            vec![block.start..plan.wanted.start, plan.wanted.end..block.end]
        } else if let Some(next) = self.blocks.observe(read, limit)
            && cached.has_room()
        {
            vec![next]
        } else {
            return plan;
        };
        let guess = Some(Guess::Block);
        self.plan(&plan.wanted, PIECE_SIZE, ahead, guess, MAX_REQUEST)
    }

    /// Plans a read through a cache for a caller that reads on up to `end`.
    pub fn read_until(&self, read: &Range<u64>, end: u64) -> Plan {
        let reach = read.end.next_multiple_of(PAGE_SIZE) + self.max_window;
        let end = if reach >= end.min(self.size) {
            end.max(read.end)
        } else {
            reach - reach % MAX_REQUEST
        };
        let ahead = std::iter::once(read.end..end);
        if self.is_columnar {
            self.plan(read, PIECE_SIZE, ahead, None, split_of(read.start..end))
        } else {
            self.plan(read, PAGE_SIZE, ahead, None, MAX_REQUEST)
        }
    }

    /// Plans a read without a cache. Returns the bytes whose pages to hold in memory; `None`: fetch only the read itself.
    pub fn read_uncached(&mut self, read: &Range<u64>) -> Option<Range<u64>> {
        let limit = self.limit_in_columns(read);
        let window = self.streams.observe(read, self.size, self.max_window)?;
        // Whole pages are fetched, which adds up to one at each end.
        let end = match limit.map(|limit| limit.saturating_sub(2 * PAGE_SIZE)) {
            Some(limit) => window.new.end.min(end_of_run(read, limit)),
            None => window.new.end,
        };
        (end > read.end).then_some(read.start..end)
    }

    /// Whether a stream will reach these bytes, or has just passed them.
    pub fn expects(&self, bytes: &Range<u64>) -> bool {
        self.streams.expects(bytes)
    }

    fn limit_in_columns(&mut self, read: &Range<u64>) -> Option<u64> {
        let limit = self.is_columnar.then(|| self.runs.observe(read))??;
        Some(limit.min(self.max_window))
    }

    fn in_columns(&self, read: &Range<u64>, limit: u64, is_miss: bool) -> Plan {
        let footer = whole::footer(self.size);
        if read.start >= footer.start {
            return self.plan(&footer, PIECE_SIZE, [], None, EXTENT_SIZE);
        }
        let least = if is_miss { LEAST_MISS } else { 0 };
        let end = end_of_run(read, limit).max(read.start + least);
        let ahead = std::iter::once(read.end..end);
        self.plan(
            read,
            PIECE_SIZE,
            ahead,
            Some(Guess::Columns),
            split_of(read.start..end),
        )
    }

    /// Widens all ranges to multiples of `unit`.
    fn plan(
        &self,
        read: &Range<u64>,
        unit: u64,
        ahead: impl IntoIterator<Item = Range<u64>>,
        guess: Option<Guess>,
        split: u64,
    ) -> Plan {
        let wanted = aligned(read.clone(), unit, self.size);
        let beside = |bytes| match aligned(bytes, unit, self.size) {
            bytes if wanted.contains(&bytes.start) => wanted.end..bytes.end,
            bytes => bytes,
        };
        let ahead = ahead.into_iter().map(beside);
        Plan {
            ahead: ahead.filter(|bytes| !bytes.is_empty()).collect(),
            wanted,
            guess,
            split,
        }
    }
}

/// Where read-ahead ends that may go `limit` bytes beyond a read. It advances in steps, so that not each read is a request.
fn end_of_run(read: &Range<u64>, limit: u64) -> u64 {
    let step = 1 << limit.clamp(PIECE_SIZE, MAX_REQUEST).ilog2();
    let target = read.end + limit;
    read.end.max(target - target % step)
}

/// What fits into one request is not split, unless it has two homes.
fn split_of(bytes: Range<u64>) -> u64 {
    if bytes.end - bytes.start <= MAX_REQUEST {
        EXTENT_SIZE
    } else {
        MAX_REQUEST
    }
}
