//! Decides what is fetched before a reader asks for it. Nothing else in Forebay guesses.
//!
//! A request to a store takes some 20 ms, whether it brings 4 KiB or 1 MiB. A reader that waits for one after the other
//! is slow on any network. So three planners watch what readers do, and say what to request now:
//!
//! | Planner | Watches | Runs in |
//! |---|---|---|
//! | [`bytes`] | the reads of one open file | a worker, for its cache; a reader without a cached copy, for its memory |
//! | [`files`] | the opens of a volume or gateway | the FUSE host or the gateway |
//! | [`directories`] | listings and lookups | the leader, for the store; its clients, for the leader |
//!
//! Each rule of a planner is a [`Guess`] or a [`directories::Rule`]. All rules work in the same way:
//!
//! 1. **The reader proves the pattern first.** A random reader pays for little more than its own bytes.
//! 2. **The window grows with its use.** So a reader that stops leaves about as much unread as it has read.
//! 3. **Everything has a bound**: the window, and the memory of the planner.
//!
//! The planners are pure. They get events and the time, and return what to fetch. Their callers send the requests, leave
//! out what is cached or under way, and let waiting readers go first. A guess changes only when bytes arrive, never which.
//!
//! A guess must pay. A [`Ledger`] counts what each has fetched and how much of that was used, for the metrics
//! `forebay_worker_ahead_*`, and the leader counts listings in `forebay_master_ahead_*`. The tests replay real programs, with
//! and without each guess. To add a guess, record a program that needs it (`docs/internals/reading.md`).

pub mod bytes;
pub mod directories;
pub mod files;
mod ledger;

pub use ledger::Ledger;

/// Why bytes are fetched that no reader has asked for. The numbers are sent to workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Guess {
    /// Files are opened in the order of their names.
    InOrder,
    /// Several files are opened in each small directory.
    Neighbours,
    /// A program has named its next files.
    Hint,
    /// A file is read from start to end.
    Stream,
    /// A query reads the footer of a columnar file, and whole chunks of its columns.
    Columns,
    /// Small reads follow each other at a fixed distance.
    Stride,
    /// A part of a file is read all over.
    Block,
    /// A model, or a file with the rule `prefetch=whole`, is read completely.
    Whole,
}

impl Guess {
    /// In the order of their numbers.
    pub const ALL: [Guess; 8] = [
        Guess::InOrder,
        Guess::Neighbours,
        Guess::Hint,
        Guess::Stream,
        Guess::Columns,
        Guess::Stride,
        Guess::Block,
        Guess::Whole,
    ];

    /// Its label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Guess::InOrder => "in_order",
            Guess::Neighbours => "neighbours",
            Guess::Hint => "hint",
            Guess::Stream => "stream",
            Guess::Columns => "columns",
            Guess::Stride => "stride",
            Guess::Block => "block",
            Guess::Whole => "whole",
        }
    }
}
