//! Notices when many workers read one extent from its home, so that they use the broadcast tree instead.

use forebay_types::{FileId, WorkerId};
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc};

/// Workers that may read an extent at the same time without the tree.
const MAX_READERS: usize = 8;

/// A file, and the number of an extent.
type Extent = (FileId, u64);

#[derive(Clone, Debug, Default)]
pub(crate) struct Crowds(Arc<Mutex<HashMap<Extent, Crowd>>>);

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
        let crowds = self.0.lock();
        crowds
            .get(&extent)
            .is_some_and(|crowd| crowd.streams.contains_key(&None))
    }

    /// Counts a stream to a worker that reads without the tree, or else to one in the tree. `None`: it must use the tree.
    /// So must all others from then on, also those that came in time.
    pub(crate) fn join(&self, extent: Extent, worker: Option<WorkerId>) -> Option<Member> {
        let mut crowds = self.0.lock();
        let crowd = crowds.entry(extent).or_default();
        crowd.is_too_large |= worker.is_none()
            || crowd.streams.len() >= MAX_READERS && !crowd.streams.contains_key(&worker);
        if crowd.is_too_large && worker.is_some() {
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
        let mut crowds = self.crowds.0.lock();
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
        let join = |extent, worker| crowds.join((file, extent), Some(WorkerId(worker)));
        let streams: Vec<_> = (0..24).map(|n| join(0, n % 8).unwrap()).collect();
        assert!(join(1, 8).is_some(), "another extent");
        assert!(join(0, 8).is_none() && join(0, 0).is_none());
        let relay = crowds.join((file, 0), None).unwrap();
        drop(streams);
        assert!(join(0, 0).is_none());
        drop(relay);
        assert!(join(0, 0).is_some());
        assert!(crowds.0.lock().is_empty());
    }
}
