//! The Kubernetes objects that belong to a CacheCluster.

use crate::{
    informers::Informers,
    plan::{
        adoption::{is_left_by_predecessor, is_leftover_pod},
        cluster::{master::DATA, observed_pod::ObservedPod, worker::WORKER},
        gateway::GATEWAY,
        name::{CLUSTER, COMPONENT, GROUP, Key, Names},
    },
};
use k8s_openapi::{
    api::{
        apps::v1::{DaemonSet, StatefulSet},
        core::v1::PersistentVolumeClaim,
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{Resource as _, ResourceExt as _, runtime::reflector::ObjectRef as Ref};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The objects of a cluster.
pub(super) struct Related {
    pub(super) datasets: BTreeSet<Key>,
    pub(super) masters: Option<Arc<StatefulSet>>,
    pub(super) workers: BTreeMap<String, Arc<DaemonSet>>,
    pub(super) gateways: BTreeMap<String, Arc<DaemonSet>>,
    pub(super) pods: Vec<Arc<ObservedPod>>,
    pub(super) claims: Vec<Arc<PersistentVolumeClaim>>,
    /// Restored pods of a former cluster of the same name.
    pub(super) leftover_pods: Vec<Arc<ObservedPod>>,
}

impl Related {
    pub(super) fn new(informers: &Informers, cluster: &Names) -> Related {
        let set = Ref::new(&cluster.master()).within(&cluster.key.namespace);
        let masters = informers
            .stateful_sets
            .get(&set)
            .filter(|set| cluster.owns(set.meta()));
        let sets = (informers.daemon_sets).state_filter(|set| cluster.owns(set.meta()));
        let of = |component: &str| {
            let label = |set: &DaemonSet, name| set.labels().get(name).cloned().unwrap_or_default();
            let sets = sets.iter().filter(|set| label(set, COMPONENT) == component);
            sets.map(|set| (label(set, GROUP), Arc::clone(set)))
                .collect()
        };
        // By the name that the StatefulSet gives them: it does not own all of them.
        let prefix = format!("{DATA}-{}-", cluster.master());
        // Only those that the cluster is founded with: it must not delete a disk that comes later.
        let is_restored = |claim: &PersistentVolumeClaim| {
            masters.is_none() && is_left_by_predecessor(claim.meta(), cluster)
        };
        let claims = informers.claims.state_filter(|claim| {
            claim.metadata.namespace.as_ref() == Some(&cluster.key.namespace)
                && (claim.labels().get(CLUSTER) == Some(&cluster.uid) || is_restored(claim))
                && claim.name_any().starts_with(&prefix)
        });
        Related {
            datasets: informers.dataset_keys(),
            masters,
            workers: of(WORKER),
            gateways: of(GATEWAY),
            pods: informers.pods_of(cluster),
            claims,
            leftover_pods: informers
                .pods
                .state_filter(|pod| is_leftover_pod(pod, cluster)),
        }
    }

    /// The StatefulSets and DaemonSets that have fewer pods than they should.
    pub(super) fn short_of_pods(&self) -> Vec<&ObjectMeta> {
        let masters = self.masters.iter().filter(|set| {
            let status = set.status.as_ref();
            let wanted = set.spec.as_ref().and_then(|spec| spec.replicas);
            status.is_some_and(|status| status.replicas < wanted.unwrap_or(0))
        });
        let daemons = self.workers.values().chain(self.gateways.values());
        let daemons = daemons.filter(|set| {
            let status = set.status.as_ref();
            status.is_some_and(|s| s.current_number_scheduled < s.desired_number_scheduled)
        });
        let masters = masters.map(|set| set.meta());
        masters.chain(daemons.map(|set| set.meta())).collect()
    }
}

pub(super) fn by_group(sets: &BTreeMap<String, Arc<DaemonSet>>) -> BTreeMap<String, &DaemonSet> {
    let sets = sets.iter();
    sets.map(|(name, set)| (name.clone(), &**set)).collect()
}
