//! Compares directories with their under store before a client asks, once many of them are due.
//!
//! The next epoch over a tree of small directories would wait for several requests in each. But one page of a recursive
//! listing covers all directories with the next thousand keys. So each directory that a client waits for pays for the page
//! that starts there. A wrong guess costs that request, and a command of the journal for each directory in it.

use forebay_types::Ino;
use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

/// Directories that clients must have waited for before a page is requested.
const RECOGNIZED: u32 = 8;
/// Without a further one for this long, the count starts again.
const OVER: Duration = Duration::from_secs(10);
/// The latest directories, which do not count again: many clients may wait for one, or poll it.
const REMEMBERED: usize = 64;
/// Pages of a mount at a time.
const AT_ONCE: u32 = 8;
/// Fewest known directories for which a page pays.
const USEFUL: usize = 2;

/// The recent waits for due directories of a mount.
pub struct Demand {
    last: Instant,
    waits: u32,
    recent: VecDeque<Ino>,
    /// Pages under way.
    running: u32,
}

impl Demand {
    pub fn new(now: Instant) -> Demand {
        Demand {
            last: now,
            waits: 0,
            recent: VecDeque::new(),
            running: 0,
        }
    }

    pub fn is_over(&self, now: Instant) -> bool {
        self.running == 0 && now.duration_since(self.last) >= OVER
    }

    /// Whether clients wait for many directories.
    pub fn is_recognized(&self) -> bool {
        self.waits >= RECOGNIZED
    }

    /// Counts a wait. Returns `false` if that directory has just counted.
    pub fn count(&mut self, dir: Ino, now: Instant) -> bool {
        if self.recent.contains(&dir) {
            return false;
        }
        self.recent.push_front(dir);
        self.recent.truncate(REMEMBERED);
        self.last = now;
        // With a reserve for one useless page.
        self.waits = (self.waits + 1).min(2 * RECOGNIZED);
        true
    }

    /// Counts a wait for a directory. Returns whether to request a page.
    pub fn waited(&mut self, dir: Ino, now: Instant) -> bool {
        let pays = self.count(dir, now) && self.is_recognized() && self.running < AT_ONCE;
        self.running += u32::from(pays);
        pays
    }

    /// A page has covered this number of known directories.
    pub fn answered(&mut self, directories: usize) {
        self.running -= 1;
        if directories < USEFUL {
            self.waits = self.waits.saturating_sub(RECOGNIZED);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::origin, *};

    /// The pages that `waits` cause, if each covers this number of directories.
    fn pages(demand: &mut Demand, waits: u32, covered: usize) -> usize {
        let paid = (0..waits).filter(|_| {
            let next = Ino(demand.recent.front().map_or(0, |dir| dir.0 + 1));
            let pays = demand.waited(next, demand.last);
            if pays {
                demand.answered(covered);
            }
            pays
        });
        paid.count()
    }

    #[test]
    fn each_wait_pays_for_a_page_while_pages_are_useful() {
        let mut demand = Demand::new(origin());
        assert_eq!(pages(&mut demand, RECOGNIZED - 1, 100), 0);
        assert_eq!(pages(&mut demand, 100, 100), 100);
        assert_eq!(pages(&mut demand, 1, 0) + pages(&mut demand, 10, 100), 11);
        assert!(pages(&mut demand, 100 * RECOGNIZED, 1) <= 102);
    }

    #[test]
    fn directories_that_are_polled_pay_for_nothing() {
        let mut demand = Demand::new(origin());
        assert!(!(0..100).any(|n| demand.waited(Ino(n % 5), demand.last)));
    }

    #[test]
    fn pages_under_way_are_limited_and_remembered() {
        let now = origin();
        let mut demand = Demand::new(now);
        assert!(!demand.is_over(now) && demand.is_over(now + OVER));
        let started = (0..100).filter(|dir| demand.waited(Ino(*dir), now)).count();
        assert_eq!(started, AT_ONCE as usize);
        assert!(!demand.is_over(now + OVER));
    }
}
