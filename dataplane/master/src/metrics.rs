//! The metrics of the master.

use crate::{
    event_metrics::EventMetrics, insight::metrics::DatasetMetrics, raft::proposer::EntryChanges,
};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge, histogram::Histogram},
    registry::Registry,
};
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct Call {
    pub(crate) method: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct AtPath {
    pub(crate) path: String,
}

#[derive(Clone)]
pub(crate) struct Metrics {
    calls: Family<Call, Counter>,
    pub(crate) events: EventMetrics,
    pub(crate) datasets: DatasetMetrics,
    listings: Counter,
    listing_seconds: Histogram,
    pub(crate) listing_failures: Counter,
    /// Answers that could not be compared with the under store although that was due.
    pub(crate) stale_answers: Counter,
    /// Mounts whose under store is unreachable.
    pub(crate) stores_unreachable: Gauge,
    entries_added: Counter,
    entries_changed: Counter,
    entries_removed: Counter,
    pub(crate) problem_keys: Counter,
    pub(crate) workers_live: Gauge,
    mount_opens: Family<AtPath, Gauge>,
    mount_hits: Family<AtPath, Gauge>,
    pub(crate) raft_term: Gauge,
    /// Node of the leader; 0: none is known.
    pub(crate) raft_leader: Gauge,
    pub(crate) raft_is_leader: Gauge,
    pub(crate) raft_committed: Gauge,
    pub(crate) raft_applied: Gauge,
    pub(crate) raft_disk_full: Gauge,
    pub(crate) feature_level: Gauge,
    pub(crate) raft_syncs: Counter,
    pub(crate) load_files: Counter,
    pub(crate) load_bytes: Counter,
    pub(crate) load_failures: Counter,
}

impl Metrics {
    pub(crate) fn new() -> Metrics {
        Metrics {
            calls: Family::default(),
            events: EventMetrics::default(),
            datasets: DatasetMetrics::default(),
            listings: Counter::default(),
            listing_seconds: Histogram::new([0.001, 0.005, 0.02, 0.1, 0.5, 2.0, 10.0, 60.0]),
            listing_failures: Counter::default(),
            stale_answers: Counter::default(),
            stores_unreachable: Gauge::default(),
            entries_added: Counter::default(),
            entries_changed: Counter::default(),
            entries_removed: Counter::default(),
            problem_keys: Counter::default(),
            workers_live: Gauge::default(),
            mount_opens: Family::default(),
            mount_hits: Family::default(),
            raft_term: Gauge::default(),
            raft_leader: Gauge::default(),
            raft_is_leader: Gauge::default(),
            raft_committed: Gauge::default(),
            raft_applied: Gauge::default(),
            raft_disk_full: Gauge::default(),
            feature_level: Gauge::default(),
            raft_syncs: Counter::default(),
            load_files: Counter::default(),
            load_bytes: Counter::default(),
            load_failures: Counter::default(),
        }
    }

    /// With the prefix `forebay_master_`.
    pub(crate) fn register(&self, registry: &mut Registry) {
        self.events.register(registry);
        self.datasets.register(registry);
        let r = registry.sub_registry_with_prefix("forebay_master");
        r.register("calls", "gRPC calls by method", self.calls.clone());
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
        r.register("workers_live", "Live workers", self.workers_live.clone());
        let help = "Files opened in a mount, since the workers started; only on the leader";
        r.register("mount_opens", help, self.mount_opens.clone());
        let help = "Opened files of a mount that were completely cached on the node of the reader";
        r.register("mount_hits", help, self.mount_hits.clone());
        r.register("raft_term", "Raft term", self.raft_term.clone());
        let help = "Node ID of the leader, or 0 if none is known";
        r.register("raft_leader", help, self.raft_leader.clone());
        let help = "1 on the leader, 0 on the others";
        r.register("raft_is_leader", help, self.raft_is_leader.clone());
        let help = "Last committed index of the journal";
        r.register("raft_committed", help, self.raft_committed.clone());
        let help = "Last index of the journal applied on this master";
        r.register("raft_applied", help, self.raft_applied.clone());
        let help =
            "1 if the disk of the journal or of the metadata is full: all changes are refused";
        r.register("raft_disk_full", help, self.raft_disk_full.clone());
        let help = "Feature level of the cluster; a rollback works only to versions that know it";
        r.register("feature_level", help, self.feature_level.clone());
        let help = "Fsyncs of the journal";
        r.register("raft_syncs", help, self.raft_syncs.clone());
        let help = "Files that load jobs have completed, cached before or not";
        r.register("load_files", help, self.load_files.clone());
        r.register(
            "load_bytes",
            "Bytes of files that load jobs have completed",
            self.load_bytes.clone(),
        );
        let help = "Files that load jobs could not load";
        r.register("load_failures", help, self.load_failures.clone());
    }

    /// Records the opened files per mount path, and how many of them were completely cached.
    pub(crate) fn record_opens(&self, mounts: impl Iterator<Item = (String, u64, u64)>) {
        // Of mounts that no longer exist, too.
        self.mount_opens.clear();
        self.mount_hits.clear();
        for (path, opens, hits) in mounts {
            let path = AtPath { path };
            self.mount_opens.get_or_create(&path).set(opens as i64);
            self.mount_hits.get_or_create(&path).set(hits as i64);
        }
    }

    pub(crate) fn record_raft(&self, status: &forebay_consensus::Status) {
        self.raft_term.set(status.term as i64);
        self.raft_leader.set(status.leader as i64);
        self.raft_is_leader.set(i64::from(status.is_leader));
        self.raft_committed.set(status.committed as i64);
        self.raft_applied.set(status.applied as i64);
        self.raft_disk_full.set(i64::from(status.disk_full));
        let more = status.syncs.saturating_sub(self.raft_syncs.get());
        self.raft_syncs.inc_by(more);
    }

    pub(crate) fn call(&self, method: &'static str) {
        self.calls.get_or_create(&Call { method }).inc();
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
