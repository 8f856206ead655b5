//! Whose an existing object is, when the operator needs its name (decision 85).

use crate::plan::{
    cluster::observed_pod::ObservedPod,
    name::{CLUSTER, DATASET, Labels, MANAGED_BY, MANAGER, Names, instance_of, label},
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Ours,
    /// It has our labels for another uid, and no owner: it was restored, or outlived a former owner of the same name. Anybody
    /// can write such an object, so nothing in it is trusted.
    Leftover,
    Foreign,
}

/// Compares an object with the wanted one of the same name.
pub fn standing(there: &ObjectMeta, wanted: &ObjectMeta) -> Standing {
    let owners = |meta: &ObjectMeta| -> Vec<String> {
        meta.owner_references
            .iter()
            .flatten()
            .map(|owner| owner.uid.clone())
            .collect()
    };
    let is_same = |name| label(there, name) == label(wanted, name);
    if !is_same(MANAGED_BY) {
        Standing::Foreign
    } else if is_same(CLUSTER) && is_same(DATASET) {
        Standing::Ours
    } else if owners(there).is_empty() && there.namespace.is_some() {
        Standing::Leftover
    } else if !owners(there).is_empty() && owners(there) == owners(wanted) {
        Standing::Ours
    } else {
        Standing::Foreign
    }
}

/// Whether these labels say that the operator has made their object for another CacheCluster.
pub fn is_of_another(labels: &Labels, cluster: &Names) -> bool {
    labels.get(MANAGED_BY).is_some_and(|it| it == MANAGER)
        && labels.get(CLUSTER).is_some_and(|uid| *uid != cluster.uid)
}

/// Whether an object without an owner was made for a former CacheCluster of the same name.
pub fn is_left_by_predecessor(meta: &ObjectMeta, cluster: &Names) -> bool {
    instance_of(meta).as_ref() == Some(&cluster.key)
        && meta
            .labels
            .as_ref()
            .is_some_and(|labels| is_of_another(labels, cluster))
        && meta.owner_references.as_ref().is_none_or(Vec::is_empty)
        && meta.deletion_timestamp.is_none()
}

/// Whether it is such a pod, with a name that one of the cluster's own may get. It would keep that of a master from starting.
pub fn is_leftover_pod(pod: &ObservedPod, cluster: &Names) -> bool {
    let sets = [
        cluster.master(),
        cluster.worker(pod.group()),
        cluster.gateway(pod.group()),
    ];
    let name = pod.metadata.name.as_deref().unwrap_or_default();
    // Kubernetes shortens the start of a generated name to 58 characters.
    let is_named = |set: &String| name.starts_with(&format!("{:.58}", format!("{set}-")));
    is_left_by_predecessor(&pod.metadata, cluster) && sets.iter().any(is_named)
}
