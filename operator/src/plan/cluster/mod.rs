//! Plans of CacheClusters: the objects that they need, changes of the number of masters, and their
//! deletion.

pub mod backup;
mod claims;
pub mod config;
pub mod drain;
pub mod erase;
pub mod footprint;
pub mod layout;
pub mod master;
pub mod master_volumes;
pub mod membership;
pub mod network;
pub mod observed;
pub mod observed_pod;
pub mod pod;
pub mod recovery;
mod rollout;
pub mod scheduling;
pub mod status;
pub mod task;
#[cfg(test)]
mod tests;
pub mod user;
pub mod worker;

use crate::plan::{
    cluster::{
        footprint::Footprint,
        membership::{Membership, Step},
        observed::Observed,
        status::Facts,
        user::User,
    },
    condition::{DEGRADED, DELETION_BLOCKED, Finding, PROGRESSING, READY},
    dataset::{self, claim::VolumeAction, mount::Row},
    gateway::{self, keys},
    name::{FINALIZER, Key, Names, dataset_of, uid},
    object::{Kind, Object},
    reason::Reason,
    unreadable::{self, Unreadable},
    view,
};
use forebay_crds::{CacheCluster, CacheClusterStatus, Quantity, WorkerGroup};
use forebay_types::MountSpec;
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{ConfigMap, PersistentVolumeClaim},
};
use kube::ResourceExt;
use std::{collections::BTreeSet, time::Duration};

/// What all pods of a cluster are made with.
#[derive(Clone, Copy, Debug)]
pub struct Setup<'a> {
    pub image: &'a str,
    /// For containers that run as root.
    pub operator_image: &'a str,
    /// For pods whose settings name none.
    pub priority_class: Option<&'a str>,
    pub master_user: User,
    /// Uid of the Secret with the key for credentials.
    pub seal: &'a str,
    /// Certificate of the authority, in PEM.
    pub authority: &'a str,
    /// The operator's namespace.
    pub system: &'a str,
    /// The first address of each pod is one of IPv6.
    pub is_ipv6: bool,
}

#[derive(Debug, Default)]
pub struct Plan {
    /// Whether the CacheCluster must have our finalizer.
    pub finalizer: bool,
    /// Objects to apply, in this order. Other objects of the cluster are deleted, unless they are
    /// in `keep`. `None`: not known yet.
    pub apply: Option<Vec<Object>>,
    /// Objects that are neither changed nor deleted.
    pub keep: BTreeSet<(Kind, String)>,
    /// The record of used nodes and directories to apply.
    pub footprint: Option<ConfigMap>,
    /// That record with its uid, to delete once the erasers exist.
    pub spent_footprint: Option<(Key, String)>,
    /// Changes of the Secrets with the keys of the gateway.
    pub keys: keys::Plan,
    /// Restored claims of masters, which get the label of this cluster.
    pub adopt: Vec<Key>,
    /// Volumes of masters to delete.
    pub volumes: Vec<VolumeAction>,
    /// Claims to expand, with their new size.
    pub grow: Vec<(Key, String)>,
    /// A change of the quorum.
    pub step: Option<Step>,
    /// A backup or recovery to start.
    pub task: Option<task::Task>,
    /// The time of the first scheduled backup that has not succeeded.
    pub backup_due: Option<k8s_openapi::jiff::Timestamp>,
    /// Paths of mounts whose Dataset no longer exists.
    pub unmount: Vec<String>,
    pub findings: Vec<Finding>,
    /// Whether masters or pods are being replaced, other than those that wait for a person to delete them.
    pub is_rolling: bool,
    /// The status without conditions.
    pub status: CacheClusterStatus,
    pub requeue_after: Option<Duration>,
    /// Reason and message of an event.
    pub note: Option<(Reason, String)>,
}

pub fn plan(observed: &Observed<'_>) -> Plan {
    let cluster = observed.cluster;
    let deleting = cluster.metadata.deletion_timestamp.is_some();
    let ours = cluster.finalizers().iter().any(|f| f == FINALIZER);
    if deleting && !ours {
        return Plan::default();
    }
    // A Dataset cannot stop a deletion that has started, and nothing can be kept in a namespace
    // that is being deleted.
    let blocked = blocked(observed)
        .or_else(|| unsent(observed))
        .filter(|_| !observed.erasing && !observed.namespace_ends);
    if deleting && blocked.is_none() {
        return plan_deletion(observed);
    }
    let wanted = cluster.spec.masters.replicas;
    let have = master_volumes::masters(observed);
    let former = master_volumes::former(observed);
    let membership = match (have, former.first()) {
        (Some(have), Some(claim)) if wanted > have => Membership {
            replicas: have,
            step: None,
            waits: Some(format!(
                "waiting for the deletion of PersistentVolumeClaim {}, whose master has left the quorum",
                claim.name_any()
            )),
        },
        _ => membership::plan(wanted, have, observed.view.quorum.as_ref()),
    };
    let keys = keys::plan(cluster, &observed.gateway, false);
    let backup = backup::plan(observed);
    let recovery = recovery::plan(observed, membership.replicas);
    let task = recovery
        .start
        .or(backup.start.filter(|_| recovery.fault.is_none()));
    let (mut findings, status) = status::status(&Facts {
        backup: backup.fault,
        recovery: recovery.fault,
        observed,
        membership: &membership,
        gateway: gateway::status::state(observed, &keys),
    });
    let look = (deleting && observed.users.is_empty()).then_some(unreadable::LOOK);
    findings.extend(blocked.filter(|_| deleting));
    let apply = observed
        .seal
        .filter(|_| !awaits_floor(observed))
        .map(|seal| objects(observed, &membership, seal));
    let mut keep: BTreeSet<_> = refused(observed).flat_map(worker::names).collect();
    if cluster.spec.gateway.is_some() {
        keep.extend(refused(observed).flat_map(gateway::objects::names));
    }
    Plan {
        finalizer: true,
        apply,
        keep,
        footprint: Footprint::of(observed).config_map(&Names::of(cluster), observed.system),
        keys,
        volumes: master_volumes::delete(&former),
        adopt: master_volumes::restored(observed),
        grow: grow(observed),
        step: membership.step,
        unmount: orphans(observed),
        findings,
        is_rolling: membership.waits.is_some()
            || rollout::waits_for(observed, rollout::is_automatic).is_some(),
        status,
        task,
        backup_due: backup.backup_due,
        note: backup::others(observed),
        requeue_after: [look, backup.requeue_after, recovery.requeue_after]
            .into_iter()
            .flatten()
            .min(),
        ..Plan::default()
    }
}

/// Whether pods must keep their image, because the feature level is below the floor, or is about to be known. Without a
/// leader there is nothing to interrupt: the first new one raises the level.
fn awaits_floor(observed: &Observed<'_>) -> bool {
    let view = observed.view;
    // Another image may be that of the previous release, through which the cluster passes.
    let pinned = observed.cluster.spec.image.as_deref();
    let is_ours = pinned.is_none_or(|image| image == observed.image);
    let template = observed
        .masters
        .and_then(|set| set.spec.as_ref()?.template.spec.as_ref());
    let image = template.and_then(|pod| pod.containers.first()?.image.as_deref());
    is_ours
        && image.is_some_and(|image| image != observed.image)
        && (view.below_floor.is_some() || view.is_unknown(observed.now))
}

/// Masters and workers are deleted at once, with all other objects that the cluster owns.
/// DaemonSets that outlive it erase the cache directories on the nodes.
fn plan_deletion(observed: &Observed<'_>) -> Plan {
    let cluster = observed.cluster;
    let left = refused(observed).filter_map(|(_, group)| observed.host_paths.refused(group));
    let footprint = Footprint::of(observed);
    let used = footprint.0.values().flatten().copied();
    let left = left.chain(used.filter(|path| !observed.host_paths.allows(path)));
    let left: Vec<&str> = left.collect::<BTreeSet<_>>().into_iter().collect();
    let note = (!left.is_empty()).then(|| {
        let text = format!(
            "directories {} in {} are not erased, because --host-paths of the operator does not allow them: delete them on each node",
            uid(cluster),
            left.join(", ")
        );
        (Reason::NotErased, text)
    });
    // Reported only if the deletion takes a while.
    let what = match &observed.not_applied {
        Some((_, why)) => why.as_str(),
        None => "masters and workers are being deleted",
    };
    let erasers = erase::objects(
        cluster,
        &footprint,
        observed.host_paths,
        observed.image,
        observed.pull_secrets,
        observed.system,
    );
    Plan {
        apply: Some(erasers.into_iter().map(Object::from).collect()),
        spent_footprint: observed.footprint.map(|map| (Key::of(map), uid(map))),
        keys: keys::plan(cluster, &observed.gateway, true),
        // A new CacheCluster of the same name must not reuse them.
        volumes: master_volumes::delete(&observed.claims),
        findings: vec![
            Finding::no(READY, Reason::Deleting, what),
            Finding::yes(PROGRESSING, Reason::Deleting, what),
            Finding::no(DEGRADED, Reason::NotReady, ""),
        ],
        status: cluster.status.clone().unwrap_or_default(),
        note,
        ..Plan::default()
    }
}

/// Worker groups whose tiers use directories that are not allowed. Their running pods are kept;
/// nothing is created or changed.
fn refused<'a>(observed: &Observed<'a>) -> impl Iterator<Item = (Names, &'a WorkerGroup)> {
    let cluster = observed.cluster;
    let allowed = observed.host_paths;
    let groups = cluster.spec.workers.iter();
    let groups = groups.filter(move |group| allowed.refused(group).is_some());
    groups.map(move |group| (Names::of(cluster), group))
}

fn objects(observed: &Observed<'_>, membership: &Membership, seal: &str) -> Vec<Object> {
    let cluster = observed.cluster;
    let image = cluster.spec.image.as_deref().unwrap_or(observed.image);
    let size = template_size(observed.masters);
    let size = size.unwrap_or_else(|| cluster.spec.masters.storage.size.to_string());
    let names = Names::of(cluster);
    let gateway = cluster.spec.gateway.as_ref();
    let network = network::policy(&names, observed.system, gateway.is_some());
    let setup = Setup {
        image,
        operator_image: observed.image,
        priority_class: observed.priority_class,
        master_user: observed.master_user,
        seal,
        authority: observed.authority,
        system: observed.system,
        is_ipv6: observed.is_ipv6,
    };
    let id = recovery::identity(observed).map(|(id, _)| id);
    let masters = master::objects(cluster, &setup, membership.replicas, &size, id);
    let groups = cluster.spec.workers.iter();
    let groups = groups.filter(|group| observed.host_paths.refused(group).is_none());
    let workers = (groups.clone()).flat_map(|group| worker::objects(cluster, group, &setup));
    let mut objects = vec![Object::from(network)];
    objects.extend(masters.into_iter().chain(workers));
    // Last, so that masters and workers do not wait for an object of the gateway that is refused.
    if let Some(gateway) = gateway {
        let seen = &observed.gateway;
        objects.push(network::gateway_policy(&names, &seen.tenants).into());
        objects.push(gateway::objects::service(&names, gateway, seen.lacks_same_node).into());
        objects.extend(
            groups.flat_map(|group| gateway::objects::of_group(cluster, gateway, group, &setup)),
        );
    }
    objects
}

/// The size in the claim template of the StatefulSet, which is immutable.
fn template_size(masters: Option<&StatefulSet>) -> Option<String> {
    let templates = masters?.spec.as_ref()?.volume_claim_templates.as_ref()?;
    let requests = templates.first()?.spec.as_ref()?.resources.as_ref()?;
    let size = requests.requests.as_ref()?.get("storage")?;
    Some(size.0.clone())
}

/// Claims of masters that are smaller than specified.
fn grow(observed: &Observed<'_>) -> Vec<(Key, String)> {
    let size = &observed.cluster.spec.masters.storage.size;
    let smaller = |claim: &&&PersistentVolumeClaim| {
        let requests = claim
            .spec
            .as_ref()
            .and_then(|s| s.resources.as_ref()?.requests.as_ref());
        let has = requests.and_then(|r| r.get("storage")?.0.parse::<Quantity>().ok());
        has.is_some_and(|has| has.bytes() < size.bytes())
            && claim.metadata.deletion_timestamp.is_none()
    };
    let small = observed.claims.iter().filter(smaller);
    small
        .map(|claim| (Key::of(*claim), size.to_string()))
        .collect()
}

/// Mounts of Datasets that were deleted while no master was reachable. Mounts elsewhere belong to
/// somebody else, and scratch mounts have the only copy of their files. None while a Dataset cannot
/// be read: it may own them. None after a loss either, until that is released: Datasets may be restored later than their cluster.
fn orphans(observed: &Observed<'_>) -> Vec<String> {
    if !observed.unreadable.is_empty() || observed.view.loss.is_some() {
        return Vec::new();
    }
    let table = &observed.view.table;
    let orphan = |(path, row): &(&String, &Row)| {
        let dataset = dataset_of(path);
        row.uri != MountSpec::SCRATCH && dataset.is_some_and(|d| !observed.datasets.contains(&d))
    };
    let orphans = table.iter().filter(orphan);
    orphans.map(|(path, _)| path.clone()).rev().collect()
}

/// Why it cannot be deleted yet.
fn blocked(observed: &Observed<'_>) -> Option<Finding> {
    let users = &observed.users;
    if users.is_empty() {
        let may_use = |unreadable: &&Unreadable| {
            dataset::may_use(observed.cluster, &unreadable.key.namespace)
        };
        let unreadable = observed.unreadable.iter().find(may_use)?;
        let message = format!(
            "a Dataset may use this CacheCluster: {}",
            unreadable.message()
        );
        return Some(Finding::yes(DELETION_BLOCKED, Reason::Unreadable, message));
    }
    let names: Vec<String> = users
        .iter()
        .take(20)
        .map(|user| format!("{}/{}", user.namespace, user.name))
        .collect();
    let more = users.len().saturating_sub(names.len());
    let more = if more > 0 {
        format!(" and {more} more")
    } else {
        String::new()
    };
    let message = format!(
        "delete the Datasets that use this CacheCluster first: {}{more}",
        names.join(", ")
    );
    Some(Finding::yes(DELETION_BLOCKED, Reason::InUse, message))
}

/// Whether workers have, or may have, the only copy of a file.
fn unsent(observed: &Observed<'_>) -> Option<Finding> {
    let view = observed.view;
    if observed.masters.is_some() && view.is_unknown(observed.now) {
        let message = "waiting for the masters to report whether workers have unsent files";
        return Some(Finding::yes(DELETION_BLOCKED, Reason::NoLeader, message));
    }
    let unsent = view.workers.iter().map(|worker| worker.unsent_files);
    // The masters also know the dirty files of a worker that is down.
    let dirty = view.usage.values().filter_map(|usage| usage.dirty.as_ref());
    let files = view::sum(unsent).max(view::sum(dirty.map(|dirty| dirty.files)));
    let message = format!(
        "workers have the only copy of files that were not uploaded ({files}): list them with 'forebay fs problems', and retry or discard them"
    );
    (files > 0).then(|| Finding::yes(DELETION_BLOCKED, Reason::UnsentFiles, message))
}

/// Kinds and names of objects.
pub fn names(objects: &[Object]) -> BTreeSet<(Kind, String)> {
    let names = objects.iter();
    names
        .map(|object| (object.kind(), object.key().name))
        .collect()
}

/// The Secret with the key for credentials.
pub fn seal_key(cluster: &CacheCluster) -> Key {
    let names = Names::of(cluster);
    Key::new(names.key.namespace.clone(), names.seal())
}
