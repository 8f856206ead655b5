//! The secondary stores that a process may still ask. Work that began before a mount lost one ends with both stores.

use crate::under_store::UnderStore;
use forebay_types::{MountId, Side};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};
use xxhash_rust::xxh3::xxh3_64;

/// Stands for a secondary store in the reports of workers.
pub fn secondary_id(uri: &str) -> u64 {
    xxh3_64(uri.as_bytes())
}

/// A [`secondary_id`], and something that can reach that store.
type Use = (u64, Weak<dyn Send + Sync>);

#[derive(Default)]
pub struct SecondariesInUse(Mutex<BTreeMap<MountId, Vec<Use>>>);

impl SecondariesInUse {
    /// The store at `uri` is in use until `user` is dropped.
    pub fn watch(&self, mount: MountId, uri: Option<&str>, user: Weak<dyn Send + Sync>) {
        if let Some(uri) = uri {
            let mut mounts = self.0.lock();
            let uses = mounts.entry(mount).or_default();
            uses.retain(|(_, other)| other.strong_count() > 0 && !other.ptr_eq(&user));
            uses.push((secondary_id(uri), user));
        }
    }

    /// Keeps the open store of a mount in use, also for reads and listings that outlive it.
    pub fn watch_store(&self, mount: MountId, uri: Option<&str>, store: &dyn UnderStore) {
        if let Some(secondary) = store.side(Side::Secondary).map(Arc::downgrade) {
            self.watch(mount, uri, secondary);
        }
    }

    /// The ids in use, for each mount that has ever had a secondary store. Forgets the mounts that are gone.
    pub fn by_mount(&self, exists: impl Fn(MountId) -> bool) -> BTreeMap<MountId, BTreeSet<u64>> {
        let mut mounts = self.0.lock();
        mounts.retain(|mount, _| exists(*mount));
        let ids = |uses: &[Use]| {
            let alive = uses.iter().filter(|(_, user)| user.strong_count() > 0);
            alive.map(|(id, _)| *id).collect()
        };
        mounts
            .iter()
            .map(|(mount, uses)| (*mount, ids(uses)))
            .collect()
    }
}
