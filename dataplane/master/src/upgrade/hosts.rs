//! The FUSE hosts of a cluster. They do not register, but each watches the leader for changes.

use super::survey::{Process, Role};
use forebay_types::Level;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

/// The processes with an open watch, and how many each has.
#[derive(Clone, Default)]
pub(crate) struct Hosts(Arc<Mutex<BTreeMap<Process, usize>>>);

/// Its FUSE host counts as long as this exists.
pub(crate) struct Presence(Hosts, Process);

impl Hosts {
    pub(crate) fn enter(&self, name: String, level: Level) -> Presence {
        let process = Process {
            role: Role::FuseHost,
            name,
            level: Some(level),
        };
        *self.0.lock().entry(process.clone()).or_default() += 1;
        Presence(self.clone(), process)
    }

    pub(super) fn processes(&self) -> Vec<Process> {
        self.0.lock().keys().cloned().collect()
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        let Presence(Hosts(hosts), process) = self;
        if let Entry::Occupied(mut watches) = hosts.lock().entry(process.clone()) {
            *watches.get_mut() -= 1;
            if *watches.get() == 0 {
                watches.remove();
            }
        }
    }
}
