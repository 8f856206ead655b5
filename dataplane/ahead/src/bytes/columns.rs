//! Limits the read-ahead in a columnar file.
//!
//! A query reads some columns and skips the others, so reads that lie close together prove no scan. Only reads without a
//! gap form a run, and nobody fetches further ahead than the run is long. So read-ahead at most doubles the bytes.

use forebay_types::page::PIECE_SIZE;
use std::{collections::VecDeque, ops::Range};

/// Runs that are followed in one file; the least recently read one is replaced.
const RUNS: usize = 16;
/// Reads that a column chunk of one page may take: its header, its data, and what the kernel has split off that.
const READS_OF_A_CHUNK: u32 = 3;
/// A reader of the format takes at most the magic number from the start of a file. This much is read by a copy.
const COPY_PROOF: u64 = 4096;
/// How far a read of a copy may be from the expected offset, because the kernel sends reads in any order.
const COPY_SLACK: u64 = 2 << 20;

/// The runs of one file.
#[derive(Debug, Default)]
pub(super) struct Runs(VecDeque<Run>);

#[derive(Debug)]
struct Run {
    bytes: Range<u64>,
    reads: u32,
    is_copy: bool,
}

impl Runs {
    /// Records a read. Returns how many bytes may be fetched after it; `None` if the file is read like any other.
    pub(super) fn observe(&mut self, read: &Range<u64>) -> Option<u64> {
        let found = self.0.iter().position(|run| run.goes_on_with(read));
        let mut run = found.and_then(|at| self.0.remove(at)).unwrap_or(Run {
            bytes: read.start..read.start,
            reads: 0,
            is_copy: false,
        });
        run.is_copy |= read.start == 0 && read.end >= COPY_PROOF;
        let mut ahead = 0;
        if read.end > run.bytes.end {
            if run.reads >= READS_OF_A_CHUNK {
                ahead = run.bytes.end - run.bytes.start;
            }
            run.bytes.end = read.end;
            run.reads = run.reads.saturating_add(1);
        }
        let limit = (!run.is_copy).then_some(ahead);
        self.0.push_front(run);
        self.0.truncate(RUNS);
        limit
    }
}

impl Run {
    fn goes_on_with(&self, read: &Range<u64>) -> bool {
        if self.is_copy {
            return self.bytes.end.abs_diff(read.start) <= COPY_SLACK;
        }
        (self.bytes.start..self.bytes.end + PIECE_SIZE).contains(&read.start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK: u64 = 64 << 10;

    /// The limit after a reader has taken the header and the data of these chunks.
    fn limit_after(runs: &mut Runs, chunks: impl IntoIterator<Item = u64>) -> Option<u64> {
        let starts = chunks.into_iter().map(|chunk| 4 + chunk * CHUNK);
        let reads = starts.flat_map(|at| [at..at + 100, at + 100..at + CHUNK]);
        reads.map(|read| runs.observe(&read)).max().flatten()
    }

    #[test]
    fn a_query_that_skips_columns_gets_nothing_ahead_however_often_it_runs() {
        let mut runs = Runs::default();
        assert_eq!(runs.observe(&(0..4)), Some(0));
        for _ in 0..3 {
            assert_eq!(limit_after(&mut runs, (2..20).step_by(2)), Some(0));
        }
    }

    #[test]
    fn a_scan_gets_as_much_as_it_has_read() {
        assert_eq!(
            limit_after(&mut Runs::default(), 0..100),
            Some(99 * CHUNK + 100)
        );
    }

    #[test]
    fn a_copy_has_no_limit_and_a_query_beside_it_has() {
        let mut runs = Runs::default();
        for chunk in [0, 2, 1, 3] {
            assert_eq!(runs.observe(&(chunk * CHUNK..(chunk + 1) * CHUNK)), None);
        }
        assert_eq!(limit_after(&mut runs, [500]), Some(0));
    }
}
