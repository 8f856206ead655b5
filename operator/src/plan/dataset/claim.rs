//! The binding of a PersistentVolume and its claim.

use crate::plan::{
    dataset::{rewrite::Rewrite, volume},
    name::{Key, uid},
    reason::Reason,
};
use k8s_openapi::api::core::v1::{PersistentVolume, PersistentVolumeClaim};
use kube::ResourceExt;

pub struct VolumeAndClaim<'a> {
    pub volume: Option<&'a PersistentVolume>,
    pub claim: Option<&'a PersistentVolumeClaim>,
}

/// How far the binding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    Bound,
    /// They are bound with the former access mode, until no pod uses them.
    Outdated,
    /// They will be bound.
    Binding,
    /// The claim must wait until the volume is available: created earlier, it would be retried only
    /// after a while.
    Preparing,
    /// The volume is being rewritten.
    Rewriting,
    /// They must be deleted before new ones are created.
    Replacing,
}

impl Fit {
    /// Whether volume and claim may be applied.
    pub fn may_apply(self) -> [bool; 2] {
        match self {
            Fit::Bound | Fit::Outdated | Fit::Binding => [true, true],
            Fit::Preparing => [true, false],
            Fit::Rewriting | Fit::Replacing => [false, false],
        }
    }

    /// Reason and message if pods cannot use the claim yet.
    pub fn fault(self) -> Option<(Reason, String)> {
        match self {
            Fit::Bound | Fit::Outdated => None,
            Fit::Binding | Fit::Preparing | Fit::Rewriting => Some((
                Reason::VolumePending,
                "the PersistentVolumeClaim is not bound yet".to_owned(),
            )),
            Fit::Replacing => Some((
                Reason::VolumeReplaced,
                "the PersistentVolumeClaim will be recreated once no pod uses the old one"
                    .to_owned(),
            )),
        }
    }
}

/// A change of a volume or a claim besides applying it.
#[derive(Clone, Debug, PartialEq)]
pub enum VolumeAction {
    /// Make a volume serve another claim, Dataset, cluster or set of nodes.
    Rewrite(Box<Rewrite>),
    /// Delete the claim with that uid.
    DeleteClaim(Key, String),
    /// Delete the volume with that name and uid.
    DeleteVolume(String, String),
    /// Remove a deleted claim from the volume with that name, so that a new claim can be bound to
    /// it.
    Release(String),
    /// Set an annotation of the volume with that name, or remove it.
    Annotate(String, &'static str, Option<String>),
    /// Set the capacity of the volume with that name.
    ExpandVolume(String, String),
    /// Set the capacity in the status of a claim.
    ExpandClaim(Key, String),
}

/// Compares them with the desired volume.
pub fn plan(seen: &VolumeAndClaim<'_>, desired: &PersistentVolume) -> (Fit, Vec<VolumeAction>) {
    let phase = |claim: &PersistentVolumeClaim| claim.status.as_ref().and_then(|s| s.phase.clone());
    let stale = seen
        .volume
        .is_some_and(|volume| !volume::is_same(volume, desired));
    // Kubernetes binds it again once it notices that its volume was only rewritten.
    let lost = seen.claim.is_some_and(|claim| {
        phase(claim).as_deref() == Some("Lost") && seen.volume.and_then(held_by) != Some(uid(claim))
    });
    let astray = seen.claim.is_some_and(|claim| {
        let volume = claim.spec.as_ref().and_then(|s| s.volume_name.as_deref());
        volume.is_some_and(|volume| desired.metadata.name.as_deref() != Some(volume))
    });
    let leaving = seen
        .claim
        .is_some_and(|claim| claim.metadata.deletion_timestamp.is_some())
        || seen
            .volume
            .is_some_and(|volume| volume.metadata.deletion_timestamp.is_some());
    if stale || lost || astray || leaving {
        let acts = if stale {
            delete(seen)
        } else {
            seen.claim.into_iter().filter_map(delete_claim).collect()
        };
        return (Fit::Replacing, acts);
    }
    let held = seen.volume.and_then(held_by);
    let former = seen
        .volume
        .filter(|_| held.is_some() && held != seen.claim.map(uid));
    if let Some(volume) = former {
        return (
            Fit::Preparing,
            vec![VolumeAction::Release(volume.name_any())],
        );
    }
    let free = seen.volume.is_some_and(|volume| {
        let status = volume.status.as_ref();
        status.and_then(|s| s.phase.as_deref()) == Some("Available")
    });
    let fit = match (seen.volume, seen.claim.map(phase)) {
        (None, _) => Fit::Preparing,
        (Some(_), None) if !free => Fit::Preparing,
        (Some(_), Some(Some(phase))) if phase == "Bound" => Fit::Bound,
        (Some(_), _) => Fit::Binding,
    };
    (fit, Vec::new())
}

/// Deletes first the claim, which pods may still use, then the volume.
pub fn delete(seen: &VolumeAndClaim<'_>) -> Vec<VolumeAction> {
    let going = |deleted: bool, act: VolumeAction| (!deleted).then_some(act);
    match (seen.claim, seen.volume) {
        (Some(claim), _) => delete_claim(claim).into_iter().collect(),
        (None, Some(volume)) => going(
            volume.metadata.deletion_timestamp.is_some(),
            VolumeAction::DeleteVolume(volume.name_any(), uid(volume)),
        )
        .into_iter()
        .collect(),
        (None, None) => Vec::new(),
    }
}

fn delete_claim(claim: &PersistentVolumeClaim) -> Option<VolumeAction> {
    let act = VolumeAction::DeleteClaim(Key::of(claim), uid(claim));
    claim.metadata.deletion_timestamp.is_none().then_some(act)
}

fn held_by(volume: &PersistentVolume) -> Option<String> {
    volume::holder_uid(volume).map(str::to_owned)
}
