//! The claim with the name of a Dataset, and its volume.

use super::{
    Observed, Plan, USERS_INTERVAL,
    claim::{self, Fit, VolumeAction, VolumeAndClaim},
    quota,
    rewrite::{self, Target, name_each_other},
    volume::{self, Claimant},
};
use crate::plan::{
    name::{DATASET, Key, Names, label, uid},
    object::Object,
    reason::Reason,
};
use forebay_crds::{CacheCluster, Dataset};
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::ResourceExt as _;

/// Whether a claim with our labels, and the name of a Dataset, may be adopted or replaced. Labels alone must not have the
/// operator delete a claim of another driver.
pub fn is_leftover(claim: &PersistentVolumeClaim) -> bool {
    let volume = claim
        .spec
        .as_ref()
        .and_then(|spec| spec.volume_name.as_ref());
    label(&claim.metadata, DATASET).is_some()
        && claim.owner_references().is_empty()
        && volume.is_none_or(|name| name.starts_with(volume::PREFIX))
}

/// Whether `write` was added to or removed from a Dataset since its volume was made.
pub fn is_outdated(dataset: &Dataset, volume: &PersistentVolume) -> bool {
    volume::is_writable(volume) != dataset.spec.write.is_some()
}

/// Adds what claim and volume need to a plan.
pub(super) fn plan(observed: &Observed<'_>, cluster: &CacheCluster, plan: &mut Plan) -> Fit {
    let dataset = observed.dataset;
    let key = Key::of(dataset);
    let id = uid(dataset);
    // A claim that is being deleted keeps new pods from starting, and Kubernetes cannot undo that.
    let outdated = observed
        .volume
        .filter(|volume| observed.is_used && is_outdated(dataset, volume));
    let mode = volume::own_mode(outdated.map_or(dataset.spec.write.is_some(), volume::is_writable));
    let requested = observed.claim.and_then(quota::requested);
    let allowed = observed
        .least_sizes
        .iter()
        .map(String::as_str)
        .chain([volume::SIZE]);
    let size = requested
        .or(allowed.max_by_key(|size| quota::bytes(size)))
        .unwrap_or(volume::SIZE);
    let handle = observed.volume.and_then(volume::handle).unwrap_or(&id);
    let claimant = Claimant {
        is_isolated: dataset.spec.isolated,
        size: size.to_owned(),
        ..Claimant::own(&key, handle, mode, cluster)
    };
    let desired = volume::volume(&key, &id, &Names::of(cluster), &claimant);
    let restored = observed
        .named_volume
        .zip(observed.claim)
        .filter(|_| observed.volume.is_none());
    let adopted = restored.filter(|(volume, claim)| {
        name_each_other(volume, claim) && volume::is_same(volume, &desired)
    });
    if let Some((volume, _)) = restored
        .filter(|(_, claim)| adopted.is_none() && claim.metadata.deletion_timestamp.is_none())
    {
        let text = format!(
            "PersistentVolume {} belongs to another claim, or has another access mode: it stays as it is, and the Dataset gets a new one",
            volume.name_any()
        );
        plan.note = Some((Reason::VolumeNotAdopted, text));
    }
    let seen = VolumeAndClaim {
        volume: observed.volume,
        claim: observed.claim,
    };
    let target = Target {
        dataset,
        cluster,
        owner: &id,
        claim: adopted.map(|(_, claim)| uid(claim)),
        topologies: Some(&[]),
    };
    let (fit, acts) = claim::plan(&seen, &desired);
    let kept = observed
        .volume
        .filter(|_| fit != Fit::Replacing)
        .or(adopted.map(|(volume, _)| volume));
    if let Some(rewrite) = kept.and_then(|volume| rewrite::plan(volume, &target)) {
        plan.volume.push(VolumeAction::Rewrite(Box::new(rewrite)));
        return Fit::Rewriting;
    }
    plan.volume.extend(acts);
    let objects: [Object; 2] = [
        volume::settled(desired, observed.volume).into(),
        volume::claim(&key, &id, mode, size).into(),
    ];
    let objects = objects.into_iter().zip(fit.may_apply());
    plan.apply
        .extend(objects.filter_map(|(object, may)| may.then_some(object)));
    if fit == Fit::Bound && outdated.is_some() {
        plan.requeue_after = Some(USERS_INTERVAL);
        return Fit::Outdated;
    }
    fit
}
