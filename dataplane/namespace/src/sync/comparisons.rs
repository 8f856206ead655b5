//! Which names were compared with their under stores one by one, when, and when a listing of the directory becomes
//! cheaper.

use forebay_types::{Ino, Name};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::Instant,
};

/// Comparisons that are remembered.
const REMEMBERED: usize = 65_536;

/// Directories in which comparisons are counted.
const COUNTED: usize = 10_000;

/// Comparisons in a directory after which a listing of it is considered.
const FEW: u32 = 4;

/// Concurrent comparisons in a directory: a listing may answer the rest.
const AT_ONCE: usize = 32;

/// Names in a page of a listing.
pub(super) const PAGE: usize = 1_000;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Key {
    /// A name that is in the metadata.
    Inode(Ino),
    /// A name that is not.
    Absent(Ino, Name),
}

pub(crate) struct Comparisons {
    compared: Cache<Key, Instant>,
    directories: Mutex<HashMap<Ino, Counted>>,
    /// Directories that were never listed because they have many names.
    long: Cache<Ino, ()>,
    /// Directories whose listings take more than one request.
    large: Cache<Ino, Large>,
    /// When comparisons have last found changes in directories, nanoseconds since the Unix epoch.
    changed: Cache<Ino, i64>,
    /// When the newest whole listing of each directory was requested. The journal does not have those that found no change.
    listed: Cache<Ino, Instant>,
}

/// A directory whose listing takes more than one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Large {
    /// Requests of the last listing.
    pub(crate) pages: u32,
    /// Start of the first listing that this master has made, nanoseconds since the Unix epoch.
    pub(crate) first_ns: i64,
}

struct Counted {
    since: Instant,
    count: u32,
    turns: Arc<Semaphore>,
}

/// That of one name among the comparisons of its directory.
pub(crate) struct Place {
    count: u32,
    turns: Arc<Semaphore>,
}

impl Place {
    /// Whether no other name of the directory was compared within the window.
    pub(crate) fn is_first(&self) -> bool {
        self.count == 1
    }

    /// The number of names up to which a listing is now cheaper: as many pages as names were compared. Only now and then,
    /// because the names must be counted.
    pub(crate) fn worth_listing(&self) -> Option<usize> {
        let look = self.count >= FEW && self.count.is_power_of_two();
        look.then(|| PAGE.saturating_mul(self.count as usize))
    }

    /// Waits for the permit to compare. `None`: the directory was listed meanwhile, so there is nothing to compare.
    pub(crate) async fn permit(&self) -> Option<OwnedSemaphorePermit> {
        self.turns.clone().acquire_owned().await.ok()
    }
}

impl Default for Comparisons {
    fn default() -> Comparisons {
        Comparisons {
            compared: Cache::new(REMEMBERED),
            directories: Mutex::default(),
            long: Cache::new(COUNTED),
            large: Cache::new(REMEMBERED),
            changed: Cache::new(REMEMBERED),
            listed: Cache::new(REMEMBERED),
        }
    }
}

impl Comparisons {
    /// When the last comparison started.
    pub(crate) fn compared(&self, key: &Key) -> Option<Instant> {
        self.compared.get(key)
    }

    /// Records a successful comparison that started at `begun`.
    pub(crate) fn put(&self, key: Key, begun: Instant) {
        self.compared.insert(key, begun);
    }

    /// Counts a comparison in a directory; those longer ago than `window` do not count.
    pub(crate) fn enqueue(&self, dir: Ino, window: Duration, now: Instant) -> Place {
        let mut directories = self.directories.lock();
        if directories.len() >= COUNTED && !directories.contains_key(&dir) {
            directories.clear();
        }
        let counted = directories.entry(dir).or_insert_with(|| Counted {
            since: now,
            count: 0,
            turns: Arc::new(Semaphore::new(AT_ONCE)),
        });
        if now.duration_since(counted.since) >= window {
            (counted.since, counted.count) = (now, 0);
        }
        counted.count = counted.count.saturating_add(1);
        Place {
            count: counted.count,
            turns: counted.turns.clone(),
        }
    }

    /// Whether a first listing was given up because the directory has many names.
    pub(crate) fn is_long(&self, dir: Ino) -> bool {
        self.long.get(&dir).is_some()
    }

    pub(crate) fn set_long(&self, dir: Ino) {
        self.long.insert(dir, ());
    }

    /// What is known of a directory whose listing takes more than one request.
    pub(crate) fn large(&self, dir: Ino) -> Option<Large> {
        self.large.get(&dir)
    }

    /// Records the number of names in a complete listing that started at `started_ns`.
    pub(crate) fn listed_names(&self, dir: Ino, names: usize, started_ns: i64) {
        let pages = u32::try_from(names.div_ceil(PAGE)).unwrap_or(u32::MAX);
        if pages <= 1 {
            self.large.remove(&dir);
            return;
        }
        let known = self.large.get(&dir);
        let first_ns = known.map_or(started_ns, |known| known.first_ns);
        self.large.insert(dir, Large { pages, first_ns });
    }

    pub(crate) fn changed_ns(&self, dir: Ino) -> Option<i64> {
        self.changed.get(&dir)
    }

    pub(crate) fn set_changed(&self, dir: Ino, at_ns: i64) {
        self.changed.insert(dir, at_ns);
    }

    /// When this master has last requested a whole listing of the directory that was then applied.
    pub(crate) fn listed_at(&self, dir: Ino) -> Option<Instant> {
        self.listed.get(&dir)
    }

    pub(crate) fn is_listed_since(&self, dir: Ino, moment: Instant) -> bool {
        self.listed_at(dir) > Some(moment)
    }

    pub(crate) fn set_listed(&self, dir: Ino, requested: Instant) {
        if !self.is_listed_since(dir, requested) {
            self.listed.insert(dir, requested);
        }
    }

    /// The directory was listed: wakes all that wait, and starts to count anew.
    pub(crate) fn listed(&self, dir: Ino) {
        if let Some(counted) = self.directories.lock().remove(&dir) {
            counted.turns.close();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    #[test]
    fn a_listing_pays_once_it_has_no_more_pages_than_compared_names() {
        let (comparisons, start) = (Comparisons::default(), Instant::now());
        let minute = Duration::from_mins(1);
        let worth = |now| comparisons.enqueue(Ino(1), minute, now).worth_listing();
        let first: Vec<_> = (0..8).map(|_| worth(start)).collect();
        let (four, eight) = (Some(4_000), Some(8_000));
        let want = [None, None, None, four, None, None, None, eight];
        assert_eq!(first, want);
        assert_eq!(worth(start + minute), None, "another interval");
        comparisons.enqueue(Ino(1), minute, start + minute);
        comparisons.listed(Ino(1));
        let after: Vec<_> = (0..4).map(|_| worth(start + minute)).collect();
        assert_eq!(after, [None, None, None, four]);
    }

    #[tokio::test]
    async fn a_listing_ends_the_waiting() {
        let comparisons = Comparisons::default();
        let turn = || comparisons.enqueue(Ino(1), Duration::MAX, Instant::now());
        let turns: Vec<Place> = (0..=AT_ONCE).map(|_| turn()).collect();
        let mut held = Vec::new();
        for turn in &turns[1..] {
            held.push(
                turn.permit()
                    .now_or_never()
                    .expect("there is room")
                    .unwrap(),
            );
        }
        let waiting = turns[0].permit();
        comparisons.listed(Ino(1));
        assert!(waiting.await.is_none());
        assert!(turn().permit().await.is_some());
    }

    #[test]
    fn counts_are_bounded() {
        let comparisons = Comparisons::default();
        for ino in 0..3 * COUNTED as u64 {
            comparisons.enqueue(Ino(ino), Duration::MAX, Instant::now());
        }
        assert!(comparisons.directories.lock().len() <= COUNTED);
    }
}
