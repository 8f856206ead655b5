//! The metrics of mounts with events. Only the leader has them, and they start at 0 with its term.

use crate::metrics::AtPath;
use parking_lot::Mutex;
use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};
use std::{collections::HashMap, sync::Arc};

#[derive(Clone, Default)]
pub(crate) struct EventMetrics {
    received: Family<AtPath, Counter>,
    missed: Family<AtPath, Counter>,
    malformed: Family<AtPath, Counter>,
    failed: Family<AtPath, Counter>,
    backlog: Family<AtPath, Gauge>,
    healthy: Family<AtPath, Gauge>,
    /// How many [`MountMetrics`] a path has: one may outlive the start of its successor.
    users: Arc<Mutex<HashMap<AtPath, usize>>>,
}

/// Those of one mount, which are exported while this lives.
pub(crate) struct MountMetrics {
    pub(crate) received: Counter,
    pub(crate) missed: Counter,
    pub(crate) malformed: Counter,
    pub(crate) failed: Counter,
    pub(crate) backlog: Gauge,
    pub(crate) healthy: Gauge,
    path: AtPath,
    all: EventMetrics,
}

impl EventMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        let r = registry.sub_registry_with_prefix("forebay_master");
        let help = "Events received about the store of a mount; only on the leader";
        r.register("events_received", help, self.received.clone());
        let help = "Changes in the store of a mount for which no event came";
        r.register("events_missed", help, self.missed.clone());
        let help = "Messages of the source of events that could not be read";
        r.register("events_malformed", help, self.malformed.clone());
        let help = "Events that could not be compared with the store";
        r.register("events_failed", help, self.failed.clone());
        let help = "Events that wait to be compared with the store";
        r.register("events_backlog", help, self.backlog.clone());
        let help = "1 while a mount relies on its events, 0 while it falls back to listings";
        r.register("events_healthy", help, self.healthy.clone());
    }

    pub(crate) fn of(&self, path: &str) -> MountMetrics {
        let path = AtPath {
            path: path.to_owned(),
        };
        *self.users.lock().entry(path.clone()).or_default() += 1;
        self.remove(&path);
        MountMetrics {
            received: self.received.get_or_create_owned(&path),
            missed: self.missed.get_or_create_owned(&path),
            malformed: self.malformed.get_or_create_owned(&path),
            failed: self.failed.get_or_create_owned(&path),
            backlog: self.backlog.get_or_create_owned(&path),
            healthy: self.healthy.get_or_create_owned(&path),
            path,
            all: self.clone(),
        }
    }

    fn remove(&self, path: &AtPath) {
        for counters in [&self.received, &self.missed, &self.malformed, &self.failed] {
            counters.remove(path);
        }
        self.backlog.remove(path);
        self.healthy.remove(path);
    }
}

impl Drop for MountMetrics {
    fn drop(&mut self) {
        let mut users = self.all.users.lock();
        if let Some(count @ 2..) = users.get_mut(&self.path) {
            *count -= 1;
        } else {
            users.remove(&self.path);
            self.all.remove(&self.path);
        }
    }
}
