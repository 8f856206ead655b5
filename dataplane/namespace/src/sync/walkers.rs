//! Decides when a process that lists many table directories gets pages of a recursive listing instead (decision 82). Pure.
//!
//! A page that is listed ahead answers only the process that it was listed for, and only during the same walk. So no answer is
//! older than the first call of that walk.

use bytes::Bytes;
use forebay_types::Ino;
use std::{collections::HashSet, time::Duration};
use tokio::time::Instant;

/// A longer pause between two listings ends a walk.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// Visits to further subdirectories of a parent that make a walk evident. A query for one partition has none.
const BRANCHES: u32 = 2;
/// Directories that a walk remembers.
const REMEMBERED: usize = 16_384;
/// Fewest directories for which a page pays.
const USEFUL: usize = 2;

/// The listings of one process.
#[derive(Default)]
pub(super) struct Walk {
    last: Option<Instant>,
    visited: HashSet<Ino>,
    /// The directory of the last listing, unless that was its second in a row.
    repeatable: Option<Ino>,
    /// The directory before the current one was listed twice in a row, as a glob does for files and for subdirectories.
    lists_twice: bool,
    /// Visited directories with a visited subdirectory.
    parents: HashSet<Ino>,
    branches: u32,
    /// Directories that were listed for this walk.
    listed: HashSet<Ino>,
    cursor: Option<Cursor>,
}

/// How far the recursive listing of a directory has come.
struct Cursor {
    top: Ino,
    /// `None` at the end.
    after: Option<Bytes>,
    /// Useless pages in a row, and the listings that are left before the next attempt.
    useless: u32,
    pause: u32,
}

impl Walk {
    /// Counts the listing of a directory, which may start another walk.
    pub(super) fn visit(&mut self, dir: Ino, parent: Ino, now: Instant) {
        let has_paused = self.last.is_some_and(|last| now - last > MAX_PAUSE);
        let is_repeated = self.repeatable == Some(dir);
        if has_paused || self.has_visited(dir) && !is_repeated {
            *self = Walk::default();
        }
        self.last = Some(now);
        if self.repeatable == Some(dir) {
            self.repeatable = None;
            return;
        }
        self.lists_twice = self.repeatable.replace(dir).is_none() && !self.visited.is_empty();
        if self.visited.len() >= REMEMBERED {
            return;
        }
        if self.has_visited_parent(dir, parent) && !self.parents.insert(parent) {
            self.branches += 1;
        }
        self.visited.insert(dir);
    }

    fn has_visited_parent(&self, dir: Ino, parent: Ino) -> bool {
        parent != dir && self.has_visited(parent)
    }

    pub(super) fn has_visited(&self, dir: Ino) -> bool {
        self.visited.contains(&dir)
    }

    /// The time that the store takes is no pause of the process.
    pub(super) fn answered(&mut self, now: Instant) {
        self.last = Some(now);
    }

    /// Whether the directory that was just visited needs no request.
    pub(super) fn take_listing(&mut self, dir: Ino) -> bool {
        if self.lists_twice && self.repeatable == Some(dir) {
            self.listed.contains(&dir)
        } else {
            self.listed.remove(&dir)
        }
    }

    /// The key after which the next page below `top` starts, if one should be requested now.
    pub(super) fn next_page(&mut self, top: Ino) -> Option<Bytes> {
        if self.branches < BRANCHES || self.listed.len() >= 2 * REMEMBERED {
            return None;
        }
        self.cursor.take_if(|cursor| cursor.top != top);
        let cursor = self.cursor.get_or_insert(Cursor {
            top,
            after: Some(Bytes::new()),
            useless: 0,
            pause: 0,
        });
        if cursor.pause > 0 {
            cursor.pause -= 1;
            return None;
        }
        cursor.after.clone()
    }

    /// That page has all of these directories, and ends with `last`; `None`: there is no further one.
    pub(super) fn add_page(&mut self, directories: Vec<Ino>, last: Option<Bytes>) {
        let Some(cursor) = &mut self.cursor else {
            return;
        };
        cursor.after = last;
        if directories.len() < USEFUL {
            cursor.useless += 1;
            cursor.pause = 1 << cursor.useless.min(16);
        } else {
            cursor.useless = 0;
        }
        self.listed.extend(directories);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOP: Ino = Ino(10);

    /// Has visited the top and three of its subdirectories, and has a page with five.
    fn with_page(now: Instant) -> Walk {
        let mut walk = Walk::default();
        walk.visit(TOP, Ino::ROOT, now);
        for dir in 11..=13 {
            assert_eq!(walk.next_page(TOP), None, "before {dir}");
            walk.visit(Ino(dir), TOP, now);
        }
        assert_eq!(walk.next_page(TOP), Some(Bytes::new()));
        walk.add_page((11..=15).map(Ino).collect(), None);
        walk
    }

    fn is_served(walk: &mut Walk, dir: u64, now: Instant) -> bool {
        walk.visit(Ino(dir), TOP, now);
        walk.take_listing(Ino(dir))
    }

    #[test]
    fn a_path_to_one_partition_is_no_walk() {
        let mut walk = Walk::default();
        for dir in 10..20 {
            walk.visit(Ino(dir), Ino(dir - 1), Instant::now());
        }
        assert_eq!(walk.next_page(TOP), None);
    }

    #[test]
    fn a_page_serves_a_directory_twice_only_for_a_glob() {
        let now = Instant::now();
        let served = |dirs: &[u64]| {
            let mut walk = with_page(now);
            dirs.iter()
                .map(|dir| is_served(&mut walk, *dir, now))
                .collect::<Vec<_>>()
        };
        assert_eq!(served(&[14, 15, 15]), [true, true, false]);
        assert_eq!(served(&[14, 15, 14]), [true, true, false]);
        assert_eq!(
            served(&[14, 14, 15, 15, 15]),
            [true, false, true, true, false]
        );
    }

    #[test]
    fn a_pause_or_a_return_to_the_top_ends_the_walk() {
        let now = Instant::now();
        assert!(!is_served(&mut with_page(now), 14, now + 2 * MAX_PAUSE));
        let mut walk = with_page(now);
        walk.visit(TOP, Ino::ROOT, now);
        assert!(!is_served(&mut walk, 14, now));
    }

    #[test]
    fn useless_pages_become_rare() {
        let mut walk = with_page(Instant::now());
        walk.add_page(Vec::new(), Some("key".into()));
        let pages = (0..1_000).filter(|_| {
            let next = walk.next_page(TOP);
            next.map(|after| walk.add_page(Vec::new(), Some(after)))
                .is_some()
        });
        assert_eq!(pages.count(), 8);
    }
}
