//! The deletion of a Dataset.

use super::{
    Masters, Observed, Plan, USERS_INTERVAL, UserVolume,
    claim::{self, VolumeAndClaim},
    earliest, has_finalizer, mount, status, unmount_next, volume, was_served,
};
use crate::plan::{
    condition::{DEGRADED, DELETION_BLOCKED, Finding, PROGRESSING, READY},
    name::{Key, cluster_of},
    reason::Reason,
};
use forebay_crds::{Dataset, WriteMode};
use k8s_openapi::jiff::SignedDuration;
use kube::ResourceExt;
use std::time::Duration;

/// A Dataset is deleted without being unmounted when its masters have had no leader for this time …
pub const RELEASE_AFTER: SignedDuration = SignedDuration::from_secs(60);
/// … or have failed to unmount it this many times.
const REFUSALS: u32 = 5;

/// Whether workers may have files that the under store lacks. No timeout deletes such a Dataset.
fn may_be_dirty(dataset: &Dataset) -> bool {
    dataset
        .spec
        .write
        .as_ref()
        .is_some_and(|write| write.mode == WriteMode::Back || !write.live.is_empty())
        || dataset
            .status
            .as_ref()
            .is_some_and(|status| status.dirty.is_some())
}

pub(super) fn plan(observed: &Observed<'_>) -> Plan {
    let mut plan = next_step(observed);
    let Masters::Leading {
        table,
        usage,
        problems,
        ..
    } = observed.masters
    else {
        return plan;
    };
    let dirty = status::dirty(observed.dataset, usage);
    let is_needed = |user: &UserVolume| {
        user.claim.is_some() || volume::provisioned_directory(&user.volume).is_some()
    };
    if let Some(cluster) = observed.cluster
        && plan.finalizer
        && (dirty.is_some() || observed.is_used || observed.user_volumes.iter().any(is_needed))
    {
        // Pods, uploads, and deleting the files of claims, may need renewed credentials.
        let mut serving = Plan::default();
        super::mounts(
            observed,
            cluster,
            &mut serving,
            table,
            problems,
            claim::Fit::Bound,
        );
        plan.calls = serving.calls;
        plan.requeue_after = earliest(plan.requeue_after, serving.requeue_after);
        if let Some(dirty) = dirty {
            plan.findings.retain(|it| it.kind != DELETION_BLOCKED);
            plan.findings.push(Finding::yes(
                DELETION_BLOCKED,
                Reason::DirtyFiles,
                dirty.to_string(),
            ));
        }
    }
    plan
}

/// Deletes the claim and the volume, then the mounts, then the finalizer.
fn next_step(observed: &Observed<'_>) -> Plan {
    let dataset = observed.dataset;
    if !has_finalizer(dataset) {
        return Plan::default();
    }
    let stays = |what: String| Plan {
        finalizer: true,
        findings: vec![
            Finding::no(READY, Reason::Deleting, what.clone()),
            Finding::yes(PROGRESSING, Reason::Deleting, what),
            Finding::no(DEGRADED, Reason::NotReady, ""),
        ],
        ..Plan::default()
    };
    let blocked = |what: String| {
        let mut plan = stays(what.clone());
        plan.findings
            .push(Finding::yes(DELETION_BLOCKED, Reason::InUse, what));
        plan
    };
    let seen = VolumeAndClaim {
        volume: observed.volume,
        claim: observed.claim,
    };
    let acts = claim::delete(&seen);
    if observed.claim.is_some() || observed.volume.is_some() {
        let what = format!(
            "waiting until no pod uses PersistentVolumeClaim {}",
            dataset.name_any()
        );
        // A claim that is being deleted would keep restarted pods from starting.
        return if observed.is_used {
            Plan {
                requeue_after: Some(USERS_INTERVAL),
                ..blocked(what)
            }
        } else {
            Plan {
                volume: acts,
                ..stays(what)
            }
        };
    }
    if !observed.user_volumes.is_empty() {
        let claims = observed
            .user_volumes
            .iter()
            .filter_map(|o| o.claim.as_ref());
        let mut claims: Vec<String> = claims.map(Key::to_string).collect();
        claims.sort();
        return match claims.as_slice() {
            [] => stays("deleting the volumes of deleted PersistentVolumeClaims".to_owned()),
            claims => blocked(format!(
                "delete the PersistentVolumeClaims that use this Dataset first, whose files stay: {}",
                claims.join(", ")
            )),
        };
    }
    let gone = |note| Plan {
        finalizer: false,
        note,
        ..Plan::default()
    };
    let wants = cluster_of(dataset);
    let Some(cluster) = observed.cluster else {
        return gone(None);
    };
    match observed.masters {
        // The mounts are deleted with the cluster, or by the operator if it stays.
        Masters::NoLeader { .. }
            if cluster.metadata.deletion_timestamp.is_some() || !was_served(dataset) =>
        {
            gone(None)
        }
        Masters::NoLeader { since } => {
            let deleted = dataset.metadata.deletion_timestamp.as_ref();
            let since = deleted.map_or(since, |time| time.0.max(since));
            let end = since + RELEASE_AFTER;
            if observed.now >= end && !may_be_dirty(dataset) {
                let text = format!(
                    "no master of CacheCluster {wants} was reachable for {} s: the Dataset is deleted now and unmounted once they are reachable",
                    RELEASE_AFTER.as_secs()
                );
                return gone(Some((Reason::CleanupDeferred, text)));
            }
            let wait = Duration::try_from(end.duration_since(observed.now));
            Plan {
                requeue_after: wait.ok(),
                ..stays(format!(
                    "waiting for the masters of CacheCluster {wants} to elect a leader, which unmounts the Dataset"
                ))
            }
        }
        Masters::Leading { table, .. } => {
            let mut plan = stays("unmounting".to_owned());
            match unmount_next(observed, &mut plan, table, &[]) {
                Some(failures) if failures >= REFUSALS && !may_be_dirty(dataset) => {
                    let text = format!(
                        "the masters of CacheCluster {wants} cannot unmount the Dataset: it is deleted now and unmounted later"
                    );
                    gone(Some((Reason::CleanupDeferred, text)))
                }
                Some(_) => plan,
                // The Dataset is requeued when the call ends.
                None if observed
                    .attempts
                    .values()
                    .any(|a| mount::is_running(Some(a))) =>
                {
                    plan
                }
                None => gone(None),
            }
        }
    }
}
