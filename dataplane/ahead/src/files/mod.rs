//! Plans which files to load. Its input is the opens of a mount.
//!
//! [`in_order`] follows readers that go by the order of names. A miss of any other reader may load its [`neighbours`].

mod in_order;
mod neighbours;

pub use in_order::{Question, Scope};
pub use neighbours::{Directory, MAX_NAMES};

use forebay_types::{FileRef, Ino, page::PIECE_SIZE};
use in_order::InOrder;
use neighbours::Neighbours;
use std::{
    ops::Range,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// What follows from an open or an answer.
#[derive(Debug, Default, PartialEq)]
pub struct Advice {
    /// The next files in order, to be loaded now.
    pub load: Vec<FileRef>,
    /// Other files to load now.
    pub neighbours: Vec<Ino>,
    pub questions: Vec<Question>,
}

/// The planner of a volume or a gateway.
#[derive(Debug, Default)]
pub struct Planner {
    in_order: InOrder,
    neighbours: Neighbours,
}

impl Planner {
    /// Records the open of a file. `is_miss`: it was not whole in the cache. `directory` returns that of the file, if it is
    /// known and has at most [`MAX_NAMES`].
    pub fn opened(
        &mut self,
        ino: Ino,
        is_miss: bool,
        directory: impl FnOnce() -> Option<Directory>,
    ) -> Advice {
        let is_in_order = self.in_order.expects(ino);
        let mut advice = self.in_order.opened(ino, is_miss);
        if !self.neighbours.take(ino) && is_miss && !is_in_order {
            advice.neighbours = self.neighbours.missed(ino, directory());
        }
        advice
    }

    /// Takes in the answer to a question.
    pub fn learn(&mut self, question: Question, files: Vec<FileRef>) -> Advice {
        self.in_order.learn(question, files)
    }
}

/// Up to where a columnar file was read without a gap. A query that skips columns wants no whole files ahead, so such a file
/// counts as opened only once it is scanned.
#[derive(Debug, Default)]
pub struct Scan(AtomicU64);

impl Scan {
    /// Records a read in a file of `size` bytes. Returns `true` once, when the first half has been read.
    pub fn is_proven_by(&self, read: &Range<u64>, size: u64) -> bool {
        let extend = |end: u64| (read.start < end + PIECE_SIZE).then_some(end.max(read.end));
        let before = self.0.try_update(Relaxed, Relaxed, extend);
        before.is_ok_and(|before| (before..read.end).contains(&(size / 2)))
    }
}
