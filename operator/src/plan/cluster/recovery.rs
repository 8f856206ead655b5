//! Plans what follows when masters have lost their metadata (`docs/internals/metadata.md`).

use crate::plan::{
    cluster::{
        backup,
        observed::Observed,
        task::{Plan, Request, Task},
    },
    dataset::mount::{Table, Wanted},
    name::{Key, MASTER_PORTS, Names, root, uid},
    reason::Reason,
    view::Disk,
};
use forebay_crds::{Backup, CacheCluster, Dataset, RestoreFrom};
use forebay_proto::v1::HealRequest;
use std::{sync::Arc, time::Duration};

/// The pause after a recovery has failed.
const RETRY: Duration = Duration::from_secs(10);

/// Whether the cluster has never run, and its masters wait for a backup of another one. They still wait if `restoreFrom` was
/// removed meanwhile.
pub(super) fn is_restoring(cluster: &CacheCluster) -> bool {
    match cluster
        .status
        .as_ref()
        .and_then(|status| status.masters.as_ref())
    {
        Some(masters) if masters.cluster_id.is_some() => masters.restoring,
        _ => cluster.spec.masters.restore_from.is_some(),
    }
}

/// The identity and the feature level to remember. Masters that have founded another cluster do not replace them, unless workers
/// accept these masters.
pub(super) fn identity(observed: &Observed<'_>) -> Option<(String, u32)> {
    let masters = observed
        .cluster
        .status
        .as_ref()
        .and_then(|status| status.masters.as_ref());
    let known =
        masters.and_then(|it| Some((it.cluster_id.clone()?, it.feature_level.unwrap_or(0))));
    let is_ours = |(id, _): &(String, u32)| {
        known.as_ref().is_none_or(|(known, _)| known == id) || !observed.view.workers.is_empty()
    };
    // A restored cluster is another one than its source, which may still run (decision 84).
    let restored = || is_restoring(observed.cluster).then(|| (uid(observed.cluster), 0));
    observed
        .view
        .cluster
        .clone()
        .filter(is_ours)
        .or(known)
        .or_else(restored)
}

/// A command for people that runs in a master.
fn command(observed: &Observed<'_>, master: u64, words: &str) -> String {
    let (names, [port, _]) = (Names::of(observed.cluster), MASTER_PORTS);
    format!(
        "kubectl exec -n {} {} -- forebay {words} --master localhost:{port}",
        names.key.namespace,
        names.master_pod(master)
    )
}

/// Reason and message of a loss that no person has released.
pub(super) fn loss(observed: &Observed<'_>) -> Option<(Reason, String)> {
    let loss = observed.view.loss.as_ref()?;
    let leader = observed.view.quorum.as_ref()?.leader;
    let release = command(observed, leader, "release-lost");
    Some((
        Reason::MetadataLost,
        format!("{loss}; when you need nothing from before, run: {release}"),
    ))
}

/// Its fault is why the cluster is not ready. `masters`: how many there are.
pub(super) fn plan(observed: &Observed<'_>, masters: u32) -> Plan {
    let view = observed.view;
    let waiting = |reason, message| Plan {
        fault: Some((reason, message)),
        ..Plan::default()
    };
    if view.disks.values().any(|disk| *disk == Disk::Restored)
        && view.disks.len() == masters as usize
    {
        let text = "the disks of the masters were written for another CacheCluster: starting from the newest";
        return waiting(Reason::Recovering, text.to_owned());
    }
    let Some((id, level)) = identity(observed) else {
        return Plan::default();
    };
    if view
        .cluster
        .as_ref()
        .is_some_and(|(reported, _)| *reported != id)
    {
        let text = "masters of a version before 0.4 have lost their metadata, and founded a cluster that the workers refuse: upgrade them, and then delete their pods and PersistentVolumeClaims";
        return waiting(Reason::RecoveryFailed, text.to_owned());
    }
    let with = |disk: Option<Disk>| -> Vec<u64> {
        (1..=u64::from(masters))
            .filter(|id| view.disks.get(id).copied() == disk)
            .collect()
    };
    let [silent, kept, empty] = [None, Some(Disk::Kept), Some(Disk::Empty)].map(with);
    let is_starting = is_restoring(observed.cluster) && !(silent.is_empty() && kept.is_empty());
    if is_starting || 2 * (silent.len() + kept.len()) > masters as usize {
        return Plan::default();
    }
    let pod = |id: &u64| Names::of(observed.cluster).master_pod(*id);
    match (&silent[..], &kept[..], &empty[..]) {
        ([silent, ..], ..) => waiting(
            Reason::QuorumLost,
            format!(
                "most masters have lost their metadata, and {} does not answer: start it; if its disk is lost, delete its pod and PersistentVolumeClaim",
                pod(silent)
            ),
        ),
        // The master that was healed has no followers yet.
        (_, [_], _) if observed.tasks.has_just_healed(observed.now) => Plan {
            requeue_after: Some(RETRY),
            ..Plan::default()
        },
        (_, [survivor], _) => waiting(
            Reason::QuorumLost,
            format!(
                "only {} has kept its metadata, and it may lack the last changes; to go on from it, run: {}",
                pod(survivor),
                command(observed, *survivor, "quorum force")
            ),
        ),
        (_, [one, other, ..], _) => waiting(
            Reason::QuorumLost,
            format!(
                "only {} and {} have kept their metadata: delete the pod and PersistentVolumeClaim of the one with the lower forebay_master_raft_applied",
                pod(one),
                pod(other)
            ),
        ),
        (_, _, [first, ..]) => heal(observed, *first, level),
        _ => Plan::default(),
    }
}

fn heal(observed: &Observed<'_>, master: u64, level: u32) -> Plan {
    let spec = &observed.cluster.spec.masters;
    let is_restoring = is_restoring(observed.cluster);
    let source = spec.restore_from.as_ref().filter(|_| is_restoring);
    let (store, field, what) = if is_restoring {
        (
            source.map(RestoreFrom::store),
            "restoreFrom",
            "the new cluster has no metadata yet",
        )
    } else {
        (
            spec.backup.as_ref().map(Backup::store),
            "backup",
            "all masters have lost their metadata",
        )
    };
    let mut plan = Plan::default();
    let sealed = store.map(|store| backup::store(store, observed.cluster, &observed.sources));
    let error = match sealed.transpose() {
        Ok(store) => {
            let request = Request::Heal(HealRequest {
                store,
                needs_backup: is_restoring || backup::last(observed).is_some(),
                level,
                from_cluster: source.map_or_default(|it| it.cluster.clone()),
            });
            plan.attempt(
                &observed.tasks,
                observed.now,
                Task { master, request },
                RETRY,
            )
        }
        Err(why) => why,
    };
    plan.fault = Some(match (error, store) {
        (Some(why), Some(_)) => (
            Reason::RecoveryFailed,
            format!("{what}: {why}; correct that, or remove spec.masters.{field} to start empty"),
        ),
        (Some(why), None) => (Reason::RecoveryFailed, format!("{what}: {why}")),
        (None, Some(store)) => (
            Reason::Recovering,
            format!("{what}: restoring it from {}", store.uri),
        ),
        (None, None) => (Reason::Recovering, format!("{what}: starting empty")),
    });
    plan
}

/// The paths at which the table lacks the store of a Dataset that has been served before.
pub fn missing_mounts(datasets: &[Arc<Dataset>], table: &Table) -> Vec<String> {
    let served = datasets.iter().filter(|it| {
        it.status
            .as_ref()
            .is_some_and(|status| status.under_store.is_some())
    });
    let wanted = served.flat_map(|dataset| {
        let root = root(&Key::of(&**dataset));
        dataset
            .spec
            .mounts
            .iter()
            .map(move |mount| Wanted::new(&root, mount, None))
    });
    let missing = wanted.filter(|wanted| {
        table
            .get(&wanted.path)
            .is_none_or(|row| row.uri != wanted.uri)
    });
    missing.map(|wanted| wanted.path).collect()
}
