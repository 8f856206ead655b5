//! The metrics of comparisons with under stores.

mod ahead;
pub(crate) mod events;

use crate::{
    metrics::{ahead::ListedAhead, events::EventMetrics},
    pipeline::EntryChanges,
};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};
use std::time::Duration;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct AtPath {
    pub path: String,
}

pub struct Metrics {
    pub(crate) events: EventMetrics,
    pub(crate) ahead: ListedAhead,
    listings: Counter,
    listing_seconds: Histogram,
    pub(crate) listing_failures: Counter,
    /// Answers that could not be compared with the under store although that was due.
    pub(crate) stale_answers: Counter,
    pub(crate) sync_waits: Counter,
    /// Mounts whose under store is unreachable.
    pub(crate) stores_unreachable: Gauge,
    entries_added: Counter,
    entries_changed: Counter,
    entries_removed: Counter,
    pub(crate) problem_keys: Counter,
    pub(crate) conflict_copies: Counter,
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics {
            events: EventMetrics::default(),
            ahead: ListedAhead::default(),
            listings: Counter::default(),
            listing_seconds: Histogram::new([0.001, 0.005, 0.02, 0.1, 0.5, 2.0, 10.0, 60.0]),
            listing_failures: Counter::default(),
            stale_answers: Counter::default(),
            sync_waits: Counter::default(),
            stores_unreachable: Gauge::default(),
            entries_added: Counter::default(),
            entries_changed: Counter::default(),
            entries_removed: Counter::default(),
            problem_keys: Counter::default(),
            conflict_copies: Counter::default(),
        }
    }
}

impl Metrics {
    pub fn register(&self, registry: &mut Registry) {
        self.events.register(registry);
        let r = registry.sub_registry_with_prefix("forebay_master");
        self.ahead.register(r);
        r.register(
            "listings",
            "Directories listed from under stores",
            self.listings.clone(),
        );
        let help = "Time to list a directory and apply what was found, in seconds";
        r.register("listing_seconds", help, self.listing_seconds.clone());
        let help = "Listings of directories that failed";
        r.register("listing_failures", help, self.listing_failures.clone());
        let help = "Answers that may be outdated, because the under store could not be reached";
        r.register("stale_answers", help, self.stale_answers.clone());
        r.register(
            "sync_waits",
            "Calls that waited for a comparison with an under store",
            self.sync_waits.clone(),
        );
        let help = "Mounts whose under store is unreachable: their metadata may be outdated";
        r.register("stores_unreachable", help, self.stores_unreachable.clone());
        r.register(
            "entries_added",
            "Names added from under stores",
            self.entries_added.clone(),
        );
        let help = "Names whose content changed in under stores";
        r.register("entries_changed", help, self.entries_changed.clone());
        r.register(
            "entries_removed",
            "Names removed after they disappeared from under stores",
            self.entries_removed.clone(),
        );
        let help = "Keys found that cannot be represented as files";
        r.register("problem_keys", help, self.problem_keys.clone());
        let help = "Files that were kept under another name, because two writers changed them at the same time";
        r.register("conflict_copies", help, self.conflict_copies.clone());
    }

    pub(crate) fn listed(&self, changes: &EntryChanges, took: Duration) {
        self.listings.inc();
        self.listing_seconds.observe(took.as_secs_f64());
        self.changed(changes);
    }

    pub(crate) fn changed(&self, changes: &EntryChanges) {
        self.entries_added.inc_by(changes.added);
        self.entries_changed.inc_by(changes.changed);
        self.entries_removed.inc_by(changes.removed);
    }
}
