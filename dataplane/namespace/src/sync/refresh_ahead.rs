//! Compares directories with their under store before a client asks, once many of them are due.
//!
//! The next epoch over a tree of small directories would wait for several requests in each. But one page of a recursive
//! listing covers all directories with the next thousand keys. So each directory that a client waits for pays for the page
//! that starts there. A wrong guess costs that request, and a command of the journal for each directory in it.

use super::{context::Context, freshness::tolerance, listings::Listings};
use forebay_meta::DirState;
use forebay_service::Shutdown;
use forebay_types::{Ino, MountId};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;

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

#[derive(Clone)]
pub(super) struct RefreshAhead {
    context: Context,
    listings: Listings,
    demands: Arc<Mutex<HashMap<MountId, Demand>>>,
    shutdown: Shutdown,
}

/// The recent waits for due directories of a mount. Pure.
struct Demand {
    last: Instant,
    waits: u32,
    recent: VecDeque<Ino>,
    /// Pages under way.
    running: u32,
}

impl Demand {
    fn new(now: Instant) -> Demand {
        Demand {
            last: now,
            waits: 0,
            recent: VecDeque::new(),
            running: 0,
        }
    }

    fn is_over(&self, now: Instant) -> bool {
        self.running == 0 && now.duration_since(self.last) >= OVER
    }

    /// Counts a wait. Returns `false` if that directory has just counted.
    fn count(&mut self, dir: Ino, now: Instant) -> bool {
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
    fn waited(&mut self, dir: Ino, now: Instant) -> bool {
        let pays = self.count(dir, now) && self.waits >= RECOGNIZED && self.running < AT_ONCE;
        self.running += u32::from(pays);
        pays
    }

    /// A page has covered this number of known directories.
    fn answered(&mut self, directories: usize) {
        self.running -= 1;
        if directories < USEFUL {
            self.waits = self.waits.saturating_sub(RECOGNIZED);
        }
    }
}

impl RefreshAhead {
    pub(super) fn new(context: Context, listings: Listings, shutdown: &Shutdown) -> RefreshAhead {
        RefreshAhead {
            context,
            listings,
            demands: Arc::default(),
            shutdown: shutdown.clone(),
        }
    }

    /// A client is about to wait for a directory that is due, and that may fill a page by itself. Returns whether it is one of many.
    pub(super) fn waited(&self, dir: Ino, state: &DirState, is_large: bool) -> bool {
        let interval = self.context.mounts.policy(state.mount).map(tolerance);
        let Some((mount, interval)) = state.mount.zip(interval.filter(|i| !i.is_zero())) else {
            return false;
        };
        {
            let (mut demands, now) = (self.demands.lock(), Instant::now());
            demands.retain(|_, demand| !demand.is_over(now));
            let demand = demands.entry(mount).or_insert_with(|| Demand::new(now));
            if is_large {
                demand.count(dir, now);
                return demand.waits >= RECOGNIZED;
            }
            if !demand.waited(dir, now) {
                return demand.waits >= RECOGNIZED;
            }
        }
        let (listings, demands) = (self.listings.clone(), self.demands.clone());
        self.shutdown.spawn(async move {
            // Those that are nearly due would cost another page soon.
            let covered = listings.refresh_from(dir, interval / 2).await;
            let covered = covered.inspect_err(
                |error| tracing::debug!(%dir, %error, "cannot compare directories ahead of a client"),
            );
            if let Some(demand) = demands.lock().get_mut(&mount) {
                demand.answered(covered.unwrap_or(0));
            }
        });
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let mut demand = Demand::new(Instant::now());
        assert_eq!(pages(&mut demand, RECOGNIZED - 1, 100), 0);
        assert_eq!(pages(&mut demand, 100, 100), 100);
        assert_eq!(pages(&mut demand, 1, 0) + pages(&mut demand, 10, 100), 11);
        assert!(pages(&mut demand, 100 * RECOGNIZED, 1) <= 102);
    }

    #[test]
    fn directories_that_are_polled_pay_for_nothing() {
        let mut demand = Demand::new(Instant::now());
        assert!(!(0..100).any(|n| demand.waited(Ino(n % 5), demand.last)));
    }

    #[test]
    fn pages_under_way_are_limited_and_remembered() {
        let now = Instant::now();
        let mut demand = Demand::new(now);
        assert!(!demand.is_over(now) && demand.is_over(now + OVER));
        let started = (0..100).filter(|dir| demand.waited(Ino(*dir), now)).count();
        assert_eq!(started, AT_ONCE as usize);
        assert!(!demand.is_over(now + OVER));
    }
}
