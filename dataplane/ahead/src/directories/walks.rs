//! Decides which listings of one process may be answered by an earlier request, and what to list ahead of it.
//!
//! A process **walks** a directory that it has listed once it enters a second subdirectory. From that call on, any listing of
//! the store serves it below that directory, for [`MAX_AGE`] at most. The walk ends when the process pauses, returns to a
//! directory, or opens a file of a table.

use forebay_types::{Ino, strict::Walker};
use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

/// The oldest listing that serves a walk.
const MAX_AGE: Duration = Duration::from_secs(5);
/// A longer pause between two listings ends a walk.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// Directories that are remembered of a process.
const REMEMBERED: usize = 16_384;
/// Subdirectories that a process enters before their parent is listed recursively.
const ENTERED_BEFORE_TREE: usize = 3;
/// Subdirectories that it enters before the next ones are listed ahead, which is for parents with too many keys.
const ENTERED_BEFORE_SIBLINGS: usize = 8;
/// Subdirectories that are listed ahead at most.
const MAX_SIBLINGS: usize = 32;
/// Pages of the first recursive listing of a walk. Each further one may have twice as many.
pub const FIRST_PAGES: usize = 4;
/// Pages of any recursive listing.
pub const MAX_PAGES: usize = 32;

/// The listings of one process.
#[derive(Default)]
pub struct History {
    /// When its last listing started or ended.
    last: Option<Instant>,
    /// The directory of that listing, after those above it.
    path: Vec<Ino>,
    /// How often that directory was listed again.
    repeats: u32,
    /// The directory before was listed twice in a row, as a glob does for files and for subdirectories.
    lists_twice: bool,
    listed: HashSet<Ino>,
    walk: Walk,
}

#[derive(Default)]
struct Walk {
    entered: HashMap<Ino, Entered>,
    /// Listings that it has waited for.
    waits: u32,
}

#[derive(Clone, Copy, Default)]
struct Entered {
    subdirectories: usize,
    /// When the process started to walk it.
    walked_since: Option<Instant>,
    /// When it was last considered for a recursive listing, and with how many pages.
    tried: Option<(Instant, usize)>,
}

/// What to request for a walk that lacks a listing.
#[derive(Debug, PartialEq, Eq)]
pub struct Ahead {
    /// The first of these directories that fits in `pages` is listed recursively.
    pub trees: Vec<Ino>,
    pub pages: usize,
    /// A directory on the path, and the number of those after it in its parent that are listed, too.
    pub siblings: Option<(Ino, usize)>,
}

impl History {
    /// Counts the listing of the last directory of `path`. Returns the moment after which a request to the store must have
    /// started to answer it. `None`: it is no part of a walk.
    pub fn visit(&mut self, path: &[Ino], walker: Walker, now: Instant) -> Option<Instant> {
        let dir = *path.last()?;
        let is_repeated = self.path.last() == Some(&dir);
        if is_repeated {
            self.repeats += 1;
        } else {
            self.lists_twice = std::mem::take(&mut self.repeats) == 1;
        }
        // `find` opens `..` to leave a deep directory.
        let is_ascent = walker.is_traversing && !is_repeated && self.path.contains(&dir);
        let has_returned = self.listed.contains(&dir) && self.repeats != 1 && !is_ascent;
        let forgets = has_returned || self.listed.len() >= REMEMBERED;
        if forgets {
            self.listed.retain(|listed| path.contains(listed));
        }
        let has_paused = self.last.is_some_and(|last| now - last > MAX_PAUSE);
        if forgets || has_paused || walker.has_opened {
            self.walk = Walk::default();
        }
        self.last = Some(now);
        self.path = path.to_vec();
        self.listed.insert(dir);
        self.enter(path, now);
        if is_repeated && !self.lists_twice {
            return None;
        }
        let starts = path.iter().filter_map(|it| self.entered(*it).walked_since);
        let since = starts.min()?;
        Some(now.checked_sub(MAX_AGE).unwrap_or(since).max(since))
    }

    fn enter(&mut self, path: &[Ino], now: Instant) {
        for (parent, child) in path.iter().zip(&path[1..]) {
            if self.walk.entered.contains_key(child) {
                continue;
            }
            self.walk.entered.insert(*child, Entered::default());
            let entered = self.walk.entered.entry(*parent).or_default();
            entered.subdirectories += 1;
            if entered.subdirectories > 1 && self.listed.contains(parent) {
                entered.walked_since.get_or_insert(now);
            }
        }
    }

    fn entered(&self, dir: Ino) -> Entered {
        self.walk.entered.get(&dir).copied().unwrap_or_default()
    }

    /// Counts a wait for the last directory of `path`, which nobody has listed after `since`.
    pub fn wait(&mut self, path: &[Ino], since: Instant) -> Ahead {
        let pages = (FIRST_PAGES << self.walk.waits.min(8)).min(MAX_PAGES);
        self.walk.waits += 1;
        let has_entered = |dir: &Ino, least: usize| {
            let entered = self.entered(*dir);
            entered.walked_since.is_some() && entered.subdirectories >= least
        };
        let is_untried = |dir: &Ino| {
            let tried = self.entered(*dir).tried;
            tried.is_none_or(|(at, tried_pages)| at < since || tried_pages < pages)
        };
        let trees = path.iter().copied();
        let trees =
            trees.filter(|it| path.last() == Some(it) || has_entered(it, ENTERED_BEFORE_TREE));
        let siblings = path
            .iter()
            .zip(&path[1..])
            .rfind(|(parent, _)| has_entered(parent, ENTERED_BEFORE_SIBLINGS))
            .map(|(parent, child)| {
                let count = self.entered(*parent).subdirectories;
                (*child, count.min(MAX_SIBLINGS))
            });
        Ahead {
            trees: trees.filter(is_untried).collect(),
            pages,
            siblings,
        }
    }

    /// Records that a directory was listed recursively, or has more than `pages`.
    pub fn tried(&mut self, dir: Ino, pages: usize, at: Instant) {
        self.walk.entered.entry(dir).or_default().tried = Some((at, pages));
    }

    /// The time that the store takes is no pause of the process.
    pub fn answered(&mut self, now: Instant) {
        self.last = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::{super::origin, *};

    const STEP: Duration = Duration::from_millis(100);

    /// Each digit is a level: directory 123 lies in 12, and that in 1.
    fn path(dir: &str) -> Vec<Ino> {
        let levels = (1..=dir.len()).map(|length| dir[..length].parse().unwrap());
        levels.map(Ino).collect()
    }

    /// Lists a directory at each step; `^` traverses, `+` follows an open, and `.` only lets time pass. Returns for each listing
    /// by how many steps its answer may precede it.
    fn ages(history: &mut History, start: Instant, program: &str) -> String {
        let mut ages = Vec::new();
        for (word, step) in program.split(' ').zip(0..).filter(|(word, _)| *word != ".") {
            let walker = Walker {
                process: 1,
                has_opened: word.starts_with('+'),
                is_traversing: word.starts_with('^'),
            };
            let now = start + STEP * step;
            let since = history.visit(&path(word.trim_matches(['+', '^'])), walker, now);
            let age = now - since.unwrap_or(now);
            ages.push(age.div_duration_f32(STEP).round().to_string());
        }
        ages.join(" ")
    }

    #[test]
    fn only_a_walk_gets_answers_from_before_its_call() {
        for (what, program, expected) in [
            ("a path to one partition", "1 11 111 1111", "0 0 0 0"),
            ("a walk", "1 11 12 121 13", "0 0 0 1 2"),
            ("a parent that was not listed", "11 12 13 14", "0 0 0 0"),
            ("a level that was not listed", "1 111 121 131", "0 0 0 1"),
            ("two globs", "1 11 111 112 113 12 121", "0 0 0 0 1 0 1"),
            ("a return to the top", "1 11 12 13 1 14", "0 0 0 1 0 0"),
            ("a return to a sibling", "1 11 12 13 11 14", "0 0 0 1 0 0"),
            ("an ascent", "1 11 12 121 ^12 ^1 13", "0 0 0 1 2 3 4"),
            ("an open", "1 11 12 13 +14 15 16", "0 0 0 1 0 0 1"),
            ("a pause", "1 11 12 . . . . . . . . . . 13", "0 0 0 0"),
            ("a poll", "1 11 12 13 13 13", "0 0 0 1 0 0"),
            ("a glob", "1 1 11 11 12 12 13 13 13", "0 0 0 0 0 1 2 3 0"),
        ] {
            let found = ages(&mut History::default(), origin(), program);
            assert_eq!(found, expected, "{what}");
        }
    }

    #[test]
    fn no_answer_is_older_than_five_seconds() {
        let program = ["1", "11", "12", "13", "14"].map(str::to_owned);
        let below = (21..=29).map(|name| format!("1{name} . . . . . . . ."));
        let program: Vec<_> = program.into_iter().chain(below).collect();
        let found = ages(&mut History::default(), origin(), &program.join(" "));
        assert!(found.ends_with(" 39 48 50 50 50"), "{found}");
    }

    #[test]
    fn a_walk_earns_larger_listings() {
        let start = origin();
        let after = |program: &str| {
            let mut history = History::default();
            ages(&mut history, start, program);
            history
        };
        assert_eq!(after("1 11 12").wait(&path("12"), start).trees, [Ino(12)]);
        let mut history = after("1 11 12 13");
        for pages in [4, 8, 16, 32] {
            let ahead = history.wait(&path("13"), start);
            assert_eq!((ahead.trees, ahead.pages), (vec![Ino(1), Ino(13)], pages));
            history.tried(Ino(1), pages, start);
        }
        let ahead = history.wait(&path("13"), start);
        assert_eq!((ahead.trees, ahead.siblings), (vec![Ino(13)], None));
        let mut history = after("1 11 12 13 14 15 16 17 18");
        let ahead = history.wait(&path("18"), start);
        assert_eq!(ahead.siblings, Some((Ino(18), 8)));
    }
}
