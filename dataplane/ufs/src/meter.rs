//! Counts the requests of each mount, across the stores that are opened for it as its settings change.

use crate::under_store::{Requests, UnderStore};
use forebay_types::MountId;
use parking_lot::Mutex;
use std::sync::Arc;

#[derive(Default)]
pub struct Meter(Mutex<Vec<Watched>>);

struct Watched {
    mount: MountId,
    store: Arc<dyn UnderStore>,
    taken: Requests,
}

impl Meter {
    /// Counts the requests of a store from now on.
    pub fn watch(&self, mount: MountId, store: &Arc<dyn UnderStore>) {
        let (store, taken) = (store.clone(), store.requests());
        self.0.lock().push(Watched {
            mount,
            store,
            taken,
        });
    }

    /// Those of the requests since the last call whose directories are known. To be called before [`Meter::take`], which then
    /// has all of them.
    pub fn take_by_directory(&self) -> Vec<(MountId, Vec<u8>, Requests)> {
        let of_store = |watched: &Watched| {
            let mount = watched.mount;
            let all = watched.store.take_requests_by_directory().into_iter();
            all.map(move |(prefix, requests)| (mount, prefix, requests))
        };
        self.0.lock().iter().flat_map(of_store).collect()
    }

    /// Reports the requests since the last call, and drops the stores that nobody else uses.
    pub fn take(&self, mut report: impl FnMut(MountId, Requests)) {
        self.0.lock().retain_mut(|watched| {
            let is_used = Arc::strong_count(&watched.store) > 1;
            let now = watched.store.requests();
            if now != watched.taken {
                report(
                    watched.mount,
                    now.combine(watched.taken, u64::saturating_sub),
                );
                watched.taken = now;
            }
            is_used
        });
    }
}
