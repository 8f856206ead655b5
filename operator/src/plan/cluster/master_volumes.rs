//! The volumes of the masters. Only the operator deletes one: after its master has left the quorum,
//! or with the CacheCluster. People may stop the masters by scaling or deleting their StatefulSet.

use crate::plan::{
    adoption::is_of_another,
    cluster::{master::MEMBERS, observed::Observed},
    dataset::claim::VolumeAction,
    name::{Key, Names, uid},
};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt as _;

/// The number of masters, whether or not they run. `None`: there are none yet.
pub fn masters(observed: &Observed<'_>) -> Option<u32> {
    let applied = observed.masters.and_then(|set| {
        let recorded = set
            .annotations()
            .get(MEMBERS)
            .and_then(|it| it.parse().ok());
        // An operator before version 0.4 records nothing.
        recorded.or_else(|| u32::try_from(set.spec.as_ref()?.replicas?).ok())
    });
    let with_volume = observed.claims.iter().filter(|claim| !is_deleted(claim));
    let with_volume = with_volume.filter_map(|claim| master_of(claim)).max();
    applied.filter(|masters| *masters > 0).or(with_volume)
}

/// The claims of masters that have left the quorum, and that get no pod any more. Such a master must
/// not return with its disk.
pub fn former<'a>(observed: &Observed<'a>) -> Vec<&'a PersistentVolumeClaim> {
    let (Some(have), Some(quorum)) = (masters(observed), &observed.view.quorum) else {
        return Vec::new();
    };
    let has_left = |id: u32| id > have && quorum.members.iter().all(|it| it.id != u64::from(id));
    let claims = observed.claims.iter().copied();
    claims
        .filter(|claim| master_of(claim).is_some_and(has_left))
        .collect()
}

/// The claims that a former cluster of the same name has left. The masters take their disks for backups.
pub fn restored(observed: &Observed<'_>) -> Vec<Key> {
    let names = Names::of(observed.cluster);
    let restored = observed
        .claims
        .iter()
        .filter(|claim| is_of_another(claim.labels(), &names));
    restored.map(|claim| Key::of(*claim)).collect()
}

pub fn delete(claims: &[&PersistentVolumeClaim]) -> Vec<VolumeAction> {
    let claims = claims.iter().filter(|claim| !is_deleted(claim));
    claims
        .map(|claim| VolumeAction::DeleteClaim(Key::of(*claim), uid(*claim)))
        .collect()
}

fn is_deleted(claim: &PersistentVolumeClaim) -> bool {
    claim.metadata.deletion_timestamp.is_some()
}

fn master_of(claim: &PersistentVolumeClaim) -> Option<u32> {
    claim
        .metadata
        .name
        .as_ref()?
        .rsplit('-')
        .next()?
        .parse()
        .ok()
}
