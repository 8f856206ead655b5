//! Metrics of the operator.

use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};

/// Metrics of the operator.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    plans: Family<Kind, Counter>,
    failures: Family<Failure, Counter>,
    requests: Family<Verb, Counter>,
    watch_failures: Counter,
    calls: Family<Failure, Counter>,
    pods_reviewed: Counter,
    pods_patched: Counter,
    leading: Gauge,
    unreadable: Family<Objects, Gauge>,
    backups_due: Family<Cluster, Gauge>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Cluster {
    cache_cluster: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Objects {
    kind: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Kind {
    kind: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Failure {
    kind: &'static str,
    reason: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Verb {
    verb: &'static str,
}

impl Metrics {
    /// Registers them.
    pub(crate) fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("forebay_operator");
        registry.register("plans", "Reconciled objects, by kind.", self.plans.clone());
        registry.register(
            "failures",
            "Failed reconciliations, by kind and reason.",
            self.failures.clone(),
        );
        registry.register(
            "writes",
            "Write requests to the Kubernetes API, by verb.",
            self.requests.clone(),
        );
        registry.register(
            "watch_failures",
            "Watches of the Kubernetes API that failed and were restarted.",
            self.watch_failures.clone(),
        );
        registry.register(
            "calls",
            "Calls to masters, by kind and result.",
            self.calls.clone(),
        );
        registry.register(
            "pods_reviewed",
            "Pods that the webhook reviewed.",
            self.pods_reviewed.clone(),
        );
        registry.register(
            "pods_patched",
            "Reviewed pods that received node preferences.",
            self.pods_patched.clone(),
        );
        registry.register(
            "leading",
            "1 if this replica is the leader.",
            self.leading.clone(),
        );
        registry.register(
            "unreadable_objects",
            "Objects that this version of the operator cannot read. Nothing that may belong to them is deleted.",
            self.unreadable.clone(),
        );
        registry.register(
            "backup_due",
            "1 from the time of a scheduled backup until one succeeds.",
            self.backups_due.clone(),
        );
    }

    pub(crate) fn plan(&self, kind: &'static str) {
        self.plans.get_or_create(&Kind { kind }).inc();
    }

    pub(crate) fn failure(&self, kind: &'static str, reason: &'static str) {
        let labels = Failure { kind, reason };
        self.failures.get_or_create(&labels).inc();
    }

    pub(crate) fn write(&self, verb: &'static str) {
        self.requests.get_or_create(&Verb { verb }).inc();
    }

    pub(crate) fn watch_failed(&self) {
        self.watch_failures.inc();
    }

    pub(crate) fn call(&self, kind: &'static str, reason: &'static str) {
        self.calls.get_or_create(&Failure { kind, reason }).inc();
    }

    pub(crate) fn reviewed(&self, patched: bool) {
        self.pods_reviewed.inc();
        self.pods_patched.inc_by(u64::from(patched));
    }

    pub(crate) fn unreadable(&self, kind: &str, count: usize) {
        let kind = kind.to_owned();
        let gauge = self.unreadable.get_or_create_owned(&Objects { kind });
        gauge.set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    pub(crate) fn backup_due(&self, cache_cluster: String, is_due: bool) {
        let labels = Cluster { cache_cluster };
        if is_due {
            self.backups_due.get_or_create(&labels).set(1);
        } else {
            self.backups_due.remove(&labels);
        }
    }

    pub(crate) fn leads(&self, leads: bool) {
        self.leading.set(i64::from(leads));
    }
}
