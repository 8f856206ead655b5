//! Deletes the volumes of deleted claims, and before that their files if the reclaim policy says so.

use super::{
    Observed, Plan, UserVolume,
    claim::{self, VolumeAndClaim},
    mount::STORE_OPTIONS,
    volume,
};
use crate::plan::name::hash;
use forebay_crds::{CacheCluster, Dataset};
use forebay_proto::v1::volume_job::Kind;
use forebay_types::policy::is_within;
use k8s_openapi::api::core::v1::PersistentVolume;
use kube::{ResourceExt as _, api::ObjectMeta};
use std::collections::BTreeSet;

/// The annotation of a volume with a hash of the stores in which its directory was found empty.
const STORES: &str = "forebay.io/stores";

/// Identifies the stores that show files in a directory of a Dataset.
fn stores_at(dataset: &Dataset, directory: &str) -> String {
    let directory = format!("/{directory}");
    let mut stores = BTreeSet::new();
    for mount in &dataset.spec.mounts {
        let path = mount.path.as_bytes();
        let directory = directory.as_bytes();
        if is_within(directory, path) || is_within(path, directory) {
            let options = mount.store_options();
            let options = STORE_OPTIONS.map(|name| options.get(name).map_or("", String::as_str));
            stores.insert(
                [&mount.path, &mount.uri, &options.join("\n")]
                    .map(String::as_str)
                    .join("\n"),
            );
        }
    }
    hash(&Vec::from_iter(stores).join("\n"))
}

/// Records on a new volume in which stores its directory is. Others may have files there that its claim has not written.
pub(super) fn note_stores(volume: &mut PersistentVolume, dataset: &Dataset) {
    if let Some(stores) = volume::provisioned_directory(volume).map(|it| stores_at(dataset, it)) {
        volume.annotations_mut().insert(STORES.to_owned(), stores);
    }
}

pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    for UserVolume { volume, .. } in observed
        .user_volumes
        .iter()
        .filter(|other| other.claim.is_none())
    {
        let delete = claim::delete(&VolumeAndClaim {
            volume: Some(volume),
            claim: None,
        });
        let phase = volume
            .status
            .as_ref()
            .and_then(|status| status.phase.as_deref());
        if !deletes_files(observed, volume) {
            plan.volume.extend(delete);
        } else if phase == Some("Released") {
            // Kubernetes has confirmed that the claim is gone, and not only missing from our cache.
            plan.reclaim.extend(
                delete
                    .into_iter()
                    .map(|then| (volume::job(volume, Kind::Delete), then)),
            );
        }
    }
}

/// Files stay if the deletion of the Dataset or its CacheCluster began before that of the claim, because each waits for its
/// claims. They also stay if another volume was provisioned with the same directory, or unless that was found empty in its
/// present stores.
fn deletes_files(observed: &Observed<'_>, volume: &PersistentVolume) -> bool {
    let policy = volume
        .spec
        .as_ref()
        .and_then(|spec| spec.persistent_volume_reclaim_policy.as_deref());
    let Some(directory) =
        volume::provisioned_directory(volume).filter(|_| policy == Some(volume::DELETE))
    else {
        return false;
    };
    let is_shared = observed
        .user_volumes
        .iter()
        .filter(|other| other.claim.is_some())
        .any(|other| {
            volume::provisioned_directory(&other.volume)
                .is_some_and(|other| is_within(other.as_bytes(), directory.as_bytes()))
        });
    let status = volume.status.as_ref();
    let released = status.and_then(|status| status.last_phase_transition_time.as_ref());
    let outlasts_claim = |owner: &ObjectMeta| {
        let deleted = owner.deletion_timestamp.as_ref();
        deleted.is_none_or(|deleted| released.is_some_and(|released| released < deleted))
    };
    let is_served = |cluster: &CacheCluster| {
        cluster.metadata.uid.as_deref() == volume::cluster(volume)
            && outlasts_claim(&cluster.metadata)
    };
    !is_shared
        && volume.annotations().get(STORES) == Some(&stores_at(observed.dataset, directory))
        && outlasts_claim(&observed.dataset.metadata)
        && observed.cluster.is_some_and(is_served)
}
