//! The metrics of the master.

use crate::insight::metrics::DatasetMetrics;
use forebay_health::Problem;
use forebay_namespace::metrics::AtPath;
use parking_lot::Mutex;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};
use std::{collections::HashSet, sync::Arc};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct Call {
    pub(crate) method: &'static str,
}

/// Most objects with a series for one reason.
const OBJECTS_PER_REASON: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OfProblem {
    reason: String,
    object: String,
}

#[derive(Clone)]
pub(crate) struct Metrics {
    problems: Family<OfProblem, Gauge>,
    exported_problems: Arc<Mutex<HashSet<OfProblem>>>,
    calls: Family<Call, Counter>,
    pub(crate) namespace: Arc<forebay_namespace::metrics::Metrics>,
    pub(crate) datasets: DatasetMetrics,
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
            problems: Family::default(),
            exported_problems: Arc::default(),
            calls: Family::default(),
            namespace: Arc::default(),
            datasets: DatasetMetrics::default(),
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
        self.namespace.register(registry);
        self.datasets.register(registry);
        let r = registry.sub_registry_with_prefix("forebay_master");
        r.register("calls", "gRPC calls by method", self.calls.clone());
        let help = "1 for each problem of the cluster, as the console shows it; only on the leader";
        r.register("problems", help, self.problems.clone());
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

    /// `problems` are ordered by reason.
    pub(crate) fn record_problems(&self, problems: &[Problem]) {
        let named = problems.chunk_by(|a, b| a.reason == b.reason);
        let named = named.flat_map(|same| same.iter().take(OBJECTS_PER_REASON));
        let series = named.map(|it| OfProblem {
            reason: it.reason.to_string(),
            object: it.object.to_string(),
        });
        let (series, mut exported): (HashSet<_>, _) =
            (series.collect(), self.exported_problems.lock());
        // A series that a scrape misses would restart the time of its alert.
        for ended in exported.difference(&series) {
            self.problems.remove(ended);
        }
        for labels in &series {
            self.problems.get_or_create(labels).set(1);
        }
        *exported = series;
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
}
