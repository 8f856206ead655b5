//! Marks the volumes of namespaces that have lost their access. The CSI driver gives those to no new pod, and gateways drop them.

use super::{Observed, claim::VolumeAction, may_use, volume};
use crate::plan::name::Key;
use forebay_crds::{CacheCluster, Dataset};
use forebay_types::policy::ACCESS_ENDED;
use k8s_openapi::api::core::v1::PersistentVolume;
use kube::ResourceExt as _;

/// Why a Dataset may not use a cluster.
pub(super) fn of_dataset(dataset: &Dataset, cluster: &CacheCluster) -> Option<String> {
    let namespace = dataset.namespace().unwrap_or_default();
    let cluster_key = Key::of(cluster);
    (!may_use(cluster, &namespace)).then(|| format!(
        "CacheCluster {cluster_key} does not allow Datasets of namespace {namespace}: add the namespace to its spec.access.namespaces"
    ))
}

/// Why the claim of a volume may not use a Dataset.
fn of_claim(dataset: &Dataset, volume: &PersistentVolume) -> Option<String> {
    let key = Key::of(dataset);
    let namespace = volume::holder(volume)?.namespace;
    let (field, access) = match volume::provisioned_directory(volume) {
        Some(_) => ("provision", &dataset.spec.provision),
        None => ("access", &dataset.spec.access),
    };
    let is_granted =
        namespace == key.namespace || access.as_ref().is_some_and(|it| it.grants(&namespace));
    (!is_granted).then(|| format!(
        "Dataset {key} does not allow PersistentVolumeClaims of namespace {namespace}: add the namespace to its spec.{field}.namespaces"
    ))
}

pub(super) fn plan(observed: &Observed<'_>, cluster: &CacheCluster) -> Vec<VolumeAction> {
    let of_users = observed.user_volumes.iter().map(|it| &*it.volume);
    let mark = |volume: &PersistentVolume| {
        let why =
            of_dataset(observed.dataset, cluster).or_else(|| of_claim(observed.dataset, volume));
        let is_marked = why.as_deref() == volume::access_ended(volume);
        (!is_marked).then(|| VolumeAction::Annotate(volume.name_any(), ACCESS_ENDED, why))
    };
    observed
        .volume
        .into_iter()
        .chain(of_users)
        .filter_map(mark)
        .collect()
}
