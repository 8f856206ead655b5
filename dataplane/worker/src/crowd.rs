//! Notices when many workers read one extent from its home, so that they use the broadcast tree instead.

use forebay_types::{FileId, PAGE_SIZE, WorkerId};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// Workers that may read an extent at the same time without the tree.
const MAX_READERS: usize = 8;

/// A stream ends when the buffers of its connection have its bytes, which may be this much earlier than they arrive.
const IN_TRANSIT: Duration = Duration::from_secs(5);
/// How long a crowd counts as too large. Its streams may all end for a moment, while relays serve those that were refused.
const CROWDED: Duration = Duration::from_mins(1);
/// Extents whose recent readers are remembered.
const REMEMBERED: usize = 1024;

/// A file, and the number of an extent.
type Extent = (FileId, u64);

#[derive(Clone, Debug)]
pub(crate) struct Crowds {
    present: Arc<Mutex<HashMap<Extent, Crowd>>>,
    recent: Arc<Cache<Extent, Recent>>,
}

/// What outlasts the streams of an extent. It concerns only requests that read ahead.
#[derive(Clone, Debug, Default)]
struct Recent {
    /// Their workers, with the time of the last one.
    readers: HashMap<WorkerId, Instant>,
    crowded_until: Option<Instant>,
}

impl Recent {
    fn crowded(now: Instant) -> Recent {
        Recent {
            readers: HashMap::new(),
            crowded_until: Some(now + CROWDED),
        }
    }

    fn admit(&mut self, worker: WorkerId, now: Instant) -> bool {
        if self.crowded_until.is_some_and(|until| now < until) {
            return false;
        }
        self.readers.retain(|_, asked| now < *asked + IN_TRANSIT);
        self.readers.insert(worker, now);
        let is_admitted = self.readers.len() <= MAX_READERS;
        if !is_admitted {
            *self = Recent::crowded(now);
        }
        is_admitted
    }
}

impl Default for Crowds {
    fn default() -> Crowds {
        Crowds {
            present: Arc::default(),
            recent: Arc::new(Cache::new(REMEMBERED)),
        }
    }
}

/// Lasts as long as any of its streams.
#[derive(Debug, Default)]
struct Crowd {
    /// By worker; `None` for those in the tree.
    streams: HashMap<Option<WorkerId>, usize>,
    is_too_large: bool,
}

/// Counts a stream until it is dropped.
pub(crate) struct Member {
    crowds: Crowds,
    extent: Extent,
    worker: Option<WorkerId>,
}

impl Crowds {
    /// Whether children in the tree are reading an extent.
    pub(crate) fn has_relays(&self, extent: Extent) -> bool {
        let crowds = self.present.lock();
        crowds
            .get(&extent)
            .is_some_and(|crowd| crowd.streams.contains_key(&None))
    }

    /// Counts a stream to a worker that reads without the tree, or else to one in the tree. `None`: it must use the tree.
    /// So must all others from then on, also those that came in time.
    pub(crate) fn join(
        &self,
        extent: Extent,
        worker: Option<WorkerId>,
        bytes: u64,
        now: Instant,
    ) -> Option<Member> {
        let mut crowds = self.present.lock();
        if let Some(worker) = worker.filter(|_| bytes > PAGE_SIZE) {
            let mut recent = self.recent.get(&extent).unwrap_or_default();
            let is_admitted = recent.admit(worker, now);
            self.recent.insert(extent, recent);
            if !is_admitted {
                return None;
            }
        }
        let crowd = crowds.entry(extent).or_default();
        crowd.is_too_large |= worker.is_none()
            || crowd.streams.len() >= MAX_READERS && !crowd.streams.contains_key(&worker);
        if crowd.is_too_large && worker.is_some() {
            self.recent.insert(extent, Recent::crowded(now));
            return None;
        }
        *crowd.streams.entry(worker).or_default() += 1;
        Some(Member {
            crowds: self.clone(),
            extent,
            worker,
        })
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let mut crowds = self.crowds.present.lock();
        let crowd = crowds.entry(self.extent).or_default();
        *crowd.streams.entry(self.worker).or_insert(1) -= 1;
        crowd.streams.retain(|_, streams| *streams > 0);
        if crowd.streams.is_empty() {
            crowds.remove(&self.extent);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::{ContentVersion, Ino};

    #[test]
    fn the_ninth_worker_sends_all_to_the_tree_until_the_last_stream_ends() {
        let file = FileId {
            ino: Ino(2),
            version: ContentVersion(1),
        };
        let crowds = Crowds::default();
        let join =
            |extent, worker| crowds.join((file, extent), Some(WorkerId(worker)), 1, Instant::now());
        let streams: Vec<_> = (0..24).map(|n| join(0, n % 8).unwrap()).collect();
        assert!(join(1, 8).is_some(), "another extent");
        assert!(join(0, 8).is_none() && join(0, 0).is_none());
        let relay = crowds.join((file, 0), None, 1, Instant::now()).unwrap();
        drop(streams);
        assert!(join(0, 0).is_none());
        drop(relay);
        assert!(join(0, 0).is_some());
        let ahead = crowds.join((file, 0), Some(WorkerId(0)), 8 * PAGE_SIZE, Instant::now());
        assert!(
            ahead.is_none(),
            "the first eight would read on from the home"
        );
        assert!(crowds.present.lock().is_empty());
    }

    #[test]
    fn large_streams_count_while_their_bytes_may_be_in_transit() {
        let file = FileId {
            ino: Ino(2),
            version: ContentVersion(1),
        };
        let (crowds, start) = (Crowds::default(), Instant::now());
        let is_served = |worker, bytes, now| {
            crowds
                .join((file, 0), Some(WorkerId(worker)), bytes, now)
                .is_some()
        };
        assert!(
            (0..20).all(|worker| is_served(worker, PAGE_SIZE, start)),
            "random reads"
        );
        assert!((0..8).all(|worker| is_served(worker, 8 * PAGE_SIZE, start)));
        assert!(!is_served(8, 8 * PAGE_SIZE, start) && !is_served(0, 8 * PAGE_SIZE, start));
        assert!(is_served(8, 8 * PAGE_SIZE, start + CROWDED));
    }
}
