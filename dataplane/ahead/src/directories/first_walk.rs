//! Lists directories ahead of a walk, such as that of `find`, `du` or `ls -R`.
//!
//! A walk is recognized when several directories are read for the first time within a short while. From then
//! on, each first listing that a client waits for triggers the listings of the next known directories in
//! depth-first order, and each time of twice as many. So a wrong guess costs a limited number of listings.
//!
//! A directory with several subdirectories is first listed recursively, in parallel ranges. That is given up after
//! half as many pages as it has subdirectories, which are then tried one by one. Pages count like listings, so about
//! 64 are in memory at most, whatever the size of the bucket.

use forebay_types::Ino;
use std::time::{Duration, Instant};

/// Directories that are read for the first time before it is a walk.
const RECOGNIZED: u32 = 3;
/// Without a further one for so long, the walk is over.
const OVER: Duration = Duration::from_secs(10);
/// Listings that the first directory after that pays for, and the most that one pays for.
const AHEAD: [u32; 2] = [16, 1 << 12];
/// Listings at a time.
const AT_ONCE: u32 = 32;
/// Fewest unlisted subdirectories for which a recursive listing is tried.
const BRANCHES: usize = 4;
/// Directories that are remembered to be listed.
const REMEMBERED: usize = 10_000;

/// The latest walk.
pub struct Walk {
    last: Instant,
    /// Directories that clients had to wait for.
    waited: u32,
    /// Listings that the next one pays for.
    ahead: u32,
    /// Listings that are paid for.
    paid: u32,
    running: u32,
    /// The next step is the last.
    todo: Vec<Step>,
}

/// The listing of a directory: recursive if it may take more than one page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    pub dir: Ino,
    pub pages: u32,
}

impl Walk {
    pub fn new(now: Instant) -> Walk {
        Walk {
            last: now,
            waited: 0,
            ahead: AHEAD[0],
            paid: 0,
            running: 0,
            todo: Vec::new(),
        }
    }

    /// A client had to wait for the first listing of a directory.
    pub fn waited(&mut self, now: Instant) {
        if now.duration_since(self.last) >= OVER {
            let running = self.running;
            *self = Walk::new(now);
            self.running = running;
        }
        self.last = now;
        self.waited += 1;
        if self.waited >= RECOGNIZED {
            self.paid = self.ahead;
            self.ahead = (self.ahead * 2).min(AHEAD[1]);
        }
    }

    /// The next listing, if one may start now.
    pub fn start_next(&mut self) -> Option<Step> {
        if self.paid == 0 || self.running >= AT_ONCE {
            return None;
        }
        let step = self.todo.pop()?;
        self.paid = self.paid.saturating_sub(step.pages);
        self.running += step.pages;
        Some(step)
    }

    pub fn finished(&mut self, step: Step) {
        self.running -= step.pages;
    }

    /// Adds the recursive listing of a directory with this number of unlisted subdirectories. `false`: they are too few.
    pub fn add_tree(&mut self, dir: Ino, unlisted: usize) -> bool {
        if unlisted >= BRANCHES && self.todo.len() < REMEMBERED {
            let pages = AT_ONCE.min(unlisted as u32 / 2);
            self.todo.push(Step { dir, pages });
        }
        unlisted >= BRANCHES
    }

    /// Adds the subdirectories of the directory that was listed last, in their order.
    pub fn add(&mut self, subdirectories: &[Ino]) {
        let room = REMEMBERED.saturating_sub(self.todo.len());
        let nearest = subdirectories.iter().take(room);
        self.todo
            .extend(nearest.rev().map(|&dir| Step { dir, pages: 1 }));
    }
}

#[cfg(test)]
mod tests {
    use super::{super::origin, *};

    #[test]
    fn each_directory_that_somebody_waits_for_pays_for_more() {
        let start = origin();
        let mut walk = Walk::new(start);
        walk.add(&(1..=1000).map(Ino).collect::<Vec<_>>());
        let mut listed = |waited: u32, at: Instant| {
            (0..waited).for_each(|_| walk.waited(at));
            let mut found = Vec::new();
            while let Some(Step { dir, .. }) = walk.start_next() {
                walk.running -= 1;
                found.push(dir.0);
            }
            found
        };
        assert_eq!(listed(2, start), [] as [u64; 0], "two are no walk");
        assert_eq!(listed(1, start), (1..=16).collect::<Vec<_>>());
        assert_eq!(listed(1, start), (17..=48).collect::<Vec<_>>());
        assert_eq!(listed(1, start + OVER), [] as [u64; 0], "another walk");
    }

    #[test]
    fn recursive_listings_share_a_budget_of_pages() {
        let mut walk = Walk::new(origin());
        (0..20).for_each(|_| walk.waited(walk.last));
        for unlisted in [10_000, 10_000, 10] {
            walk.add_tree(Ino(1), unlisted);
        }
        let pages = std::iter::from_fn(|| Some(walk.start_next()?.pages));
        assert!(pages.eq([5, AT_ONCE]));
    }

    #[test]
    fn the_walk_goes_down_first_and_its_memory_is_bounded() {
        let mut walk = Walk::new(origin());
        (0..RECOGNIZED).for_each(|_| walk.waited(walk.last));
        walk.add(&[Ino(1), Ino(2)]);
        assert_eq!(walk.start_next().unwrap().dir, Ino(1));
        walk.add(&[Ino(10), Ino(11)]);
        let next: Vec<_> = std::iter::from_fn(|| Some(walk.start_next()?.dir)).collect();
        assert_eq!(next, [Ino(10), Ino(11), Ino(2)]);
        walk.add(&vec![Ino(3); 2 * REMEMBERED]);
        assert_eq!(walk.todo.len(), REMEMBERED);
    }
}
