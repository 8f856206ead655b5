//! Plans of Datasets: their mounts, their volumes, and their deletion.

pub mod auth;
mod cache;
pub mod claim;
pub mod clone;
pub mod default_cluster;
mod deletion;
pub mod events;
mod findings;
pub mod mount;
mod moving;
mod notice;
pub mod own_claim;
pub mod placement;
mod quota;
mod reach;
mod reclaim;
mod revision;
mod revocation;
pub mod rewrite;
mod scratch;
pub mod status;
pub mod storage_class;
#[cfg(test)]
mod tests;
pub mod user_claim;
pub mod volume;

pub use deletion::RELEASE_AFTER;

use crate::plan::{
    condition::{DEGRADED, Finding, PROGRESSING, READY},
    dataset::{
        findings::{Found, findings},
        mount::{Attempt, Call, Effect, Outcome, Standing, Table, Verdict, Wanted},
        placement::Placement,
    },
    name::{FINALIZER, Key, Names, cluster_of, root, uid},
    object::Object,
    problems,
    reason::Reason,
    unreadable::{self, Unreadable},
};
use forebay_crds::{CacheCluster, Dataset, DatasetStatus, Mount, Write};
use forebay_health::Problem;
use forebay_proto::v1::{MountUsage, VolumeJob};
use forebay_seal::SealKey;
use forebay_types::{
    Credentials,
    mount_option::{ISOLATED, QUOTA},
};
use k8s_openapi::{
    api::core::v1::{PersistentVolume, PersistentVolumeClaim},
    jiff::{SignedDuration, Timestamp},
};
use kube::ResourceExt;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// How often a Dataset that waits for the pods of its claim counts them.
const USERS_INTERVAL: Duration = Duration::from_secs(1);

pub struct Observed<'a> {
    pub dataset: &'a Dataset,
    pub cluster: Option<&'a CacheCluster>,
    pub masters: Masters<'a>,
    /// The key that encrypts credentials for the masters.
    pub key: Option<&'a SealKey>,
    /// By name.
    pub secrets: &'a BTreeMap<String, Secret>,
    pub tokens: &'a auth::Tokens,
    /// Absent: this operator receives no events of under stores.
    pub webhook: Option<&'a events::Endpoint>,
    /// The last call for each path.
    pub attempts: &'a BTreeMap<String, Attempt>,
    /// The volume that was created or adopted for the claim with its name.
    pub volume: Option<&'a PersistentVolume>,
    /// That claim, or a restored one.
    pub claim: Option<&'a PersistentVolumeClaim>,
    /// The volume that the claim names, whoever that belongs to.
    pub named_volume: Option<&'a PersistentVolume>,
    /// Whether pods use the claim. Known only while that must be deleted or replaced.
    pub is_used: bool,
    /// The minimum sizes of claims in its namespace. Known only while it has no claim.
    pub least_sizes: &'a [String],
    /// The volumes of claims that users created from the Dataset.
    pub user_volumes: &'a [UserVolume],
    pub now: Timestamp,
}

/// The volume of a claim that a user created from the Dataset.
#[derive(Clone, Debug)]
pub struct UserVolume {
    pub volume: Arc<PersistentVolume>,
    /// Its claim, unless that was deleted.
    pub claim: Option<Key>,
}

/// The state of the masters.
#[derive(Clone, Copy)]
pub enum Masters<'a> {
    NoLeader {
        since: Timestamp,
    },
    Leading {
        table: &'a Table,
        /// Number of workers that send heartbeats.
        workers: usize,
        /// Of the whole cluster, the most serious first.
        problems: &'a [Problem],
        /// Figures of mounts, by path.
        usage: &'a BTreeMap<String, MountUsage>,
        /// The nodes of workers that cache files of the Dataset.
        nodes: &'a BTreeMap<u64, String>,
        /// Whether they have lost metadata, and no person has acknowledged that.
        has_loss: bool,
    },
}

/// The state of a Secret.
#[derive(Clone, Debug)]
pub enum Secret {
    /// The API server has not responded yet.
    Loading,
    Absent,
    /// The operator may not read it.
    Unreadable(String),
    Present(Credentials),
}

#[derive(Debug, Default)]
pub struct Plan {
    /// Whether the Dataset must have our finalizer.
    pub finalizer: bool,
    pub apply: Vec<Object>,
    /// The nodes that cache its data, if known.
    pub placement: Option<Placement>,
    /// Other changes of volumes.
    pub volume: Vec<claim::VolumeAction>,
    /// Directories to delete, each with the change that follows.
    pub reclaim: Vec<(VolumeJob, claim::VolumeAction)>,
    pub calls: Vec<Call>,
    pub findings: Vec<Finding>,
    /// The status without conditions.
    pub figures: DatasetStatus,
    pub requeue_after: Option<Duration>,
    /// Reason and message of an event.
    pub note: Option<(Reason, String)>,
}

pub fn plan(observed: &Observed<'_>) -> Plan {
    let figures = match observed.masters {
        Masters::Leading { usage, table, .. } => {
            let events = events::figures(observed, usage);
            let webhook = observed
                .webhook
                .filter(|_| events.iter().any(|it| it.url.is_some()));
            let figures = if may_serve(observed.dataset, table, usage) {
                status::figures(observed.dataset, usage, observed.now)
            } else {
                DatasetStatus::default()
            };
            DatasetStatus {
                events,
                webhook_ca: webhook.map(|it| it.authority.clone()),
                moving: moving::figures(observed.dataset, usage),
                revisions: revision::figures(observed.dataset, table, usage),
                ..figures
            }
        }
        Masters::NoLeader { .. } => status::unchanged(observed.dataset),
    };
    let mut plan = Plan {
        figures,
        ..decide(observed)
    };
    reclaim::plan(observed, &mut plan);
    plan.volume.extend(notice::plan(observed, &plan.findings));
    plan
}

/// Whether the masters have reported figures for a Dataset, so that existing mounts are its own.
fn was_served(dataset: &Dataset) -> bool {
    dataset
        .status
        .as_ref()
        .is_some_and(|status| status.under_store.is_some())
}

/// Whether pods may see what the masters have at the path of a Dataset. A new Dataset may find the mounts of a former one of
/// its name there, or another list than it names.
pub fn may_serve(dataset: &Dataset, table: &Table, usage: &BTreeMap<String, MountUsage>) -> bool {
    let is_own = || {
        let root = root(&Key::of(dataset));
        let wanted = dataset
            .spec
            .mounts
            .iter()
            .map(|mount| Wanted::new(&root, mount, None));
        let mut wanted: Vec<Wanted> = wanted.collect();
        wanted.retain(|it| {
            table
                .get(&it.path)
                .is_some_and(|row| it.shows_files_of(row))
        });
        mount::unwanted(&root, table, &wanted).is_empty()
    };
    was_served(dataset) || is_own() && revision::have_their_digests(dataset, table, usage)
}

/// The claims whose pods prefer nodes that cache the data.
fn claims(observed: &Observed<'_>) -> Vec<placement::Target> {
    let user_volumes = observed.user_volumes.iter().filter_map(|other| {
        let uid = volume::owner(&other.volume)?.to_owned();
        Some(placement::Target::of(other.claim.clone()?, uid))
    });
    let own = observed
        .claim
        .map(|claim| placement::Target::of(Key::of(claim), uid(claim)));
    own.into_iter().chain(user_volumes).collect()
}

fn decide(observed: &Observed<'_>) -> Plan {
    if observed.dataset.metadata.deletion_timestamp.is_some() {
        return deletion::plan(observed);
    }
    let refused = |reason, message: String| Plan {
        finalizer: has_finalizer(observed.dataset),
        findings: not_ready(reason, message),
        ..Plan::default()
    };
    let wants = cluster_of(observed.dataset);
    let Some(cluster) = observed.cluster else {
        return refused(
            Reason::ClusterNotFound,
            format!(
                "CacheCluster {wants} does not exist: create it, or create a Dataset with another clusterRef"
            ),
        );
    };
    let Some(message) = revocation::of_dataset(observed.dataset, cluster) else {
        return serve(observed, cluster);
    };
    if !is_granted(observed.dataset, cluster, observed.volume) {
        return refused(Reason::NotGranted, message);
    }
    Plan {
        findings: not_ready(Reason::NotGranted, message),
        ..serve(observed, cluster)
    }
}

/// Changes nothing while an object on which the Dataset depends cannot be read.
pub fn wait_for(dataset: &Dataset, unreadable: &Unreadable) -> Plan {
    Plan {
        finalizer: has_finalizer(dataset),
        findings: not_ready(Reason::Unreadable, unreadable.message()),
        requeue_after: Some(unreadable::LOOK),
        figures: status::unchanged(dataset),
        ..Plan::default()
    }
}

fn has_finalizer(dataset: &Dataset) -> bool {
    dataset.finalizers().iter().any(|f| f == FINALIZER)
}

fn not_ready(reason: Reason, message: String) -> Vec<Finding> {
    vec![
        Finding::no(READY, reason, message),
        Finding::no(
            PROGRESSING,
            Reason::Waiting,
            "waiting for the cause of Ready=False to be resolved",
        ),
        Finding::no(DEGRADED, Reason::NotReady, ""),
    ]
}

/// Whether Datasets of a namespace may use a cluster.
pub fn may_use(cluster: &CacheCluster, namespace: &str) -> bool {
    let access = cluster.spec.access.as_ref();
    cluster.namespace().as_deref() == Some(namespace)
        || access.is_some_and(|access| access.grants(namespace))
}

/// Whether a Dataset may use a cluster, or did when its volume was created: running pods keep
/// their mounts. The volume is the only proof, because only the operator and
/// administrators create PersistentVolumes. The author of a Dataset can also create a claim with
/// any labels.
pub fn is_granted(
    dataset: &Dataset,
    cluster: &CacheCluster,
    volume: Option<&PersistentVolume>,
) -> bool {
    may_use(cluster, &dataset.namespace().unwrap_or_default())
        || volume.is_some_and(|volume| volume::cluster(volume) == cluster.metadata.uid.as_deref())
}

fn serve(observed: &Observed<'_>, cluster: &CacheCluster) -> Plan {
    let dataset = observed.dataset;
    let names = Names::of(cluster);
    let mut plan = Plan {
        finalizer: true,
        volume: revocation::plan(observed, cluster),
        ..Plan::default()
    };
    let fit = own_claim::plan(observed, cluster, &mut plan);
    match observed.masters {
        Masters::NoLeader { .. } => {
            let message = format!("the masters of CacheCluster {} have no leader", names.key);
            let started = cluster_reason(cluster).is_some_and(|r| *r != Reason::MastersStarting);
            let reason = if started {
                Reason::MastersUnavailable
            } else {
                Reason::MastersStarting
            };
            plan.findings = not_ready(reason, describe_cluster(&names, &message));
        }
        Masters::Leading {
            table,
            workers,
            problems,
            usage,
            nodes,
            has_loss,
        } => {
            mounts(observed, cluster, &mut plan, table, problems, fit);
            revision::amend(&mut plan.findings, dataset, table, usage);
            let healthy = plan
                .findings
                .iter_mut()
                .find(|f| f.reason == Reason::Healthy);
            let trouble = problems::of_dataset(&root(&Key::of(dataset)), problems)
                .or_else(|| events::trouble(observed))
                .or_else(|| cache::trouble(dataset, cluster))
                .or_else(|| Some((Reason::InvalidMount, status::stray_blank(dataset, usage)?)))
                .or_else(|| lost_modes(dataset).filter(|_| has_loss));
            let finding = trouble
                .map(|(reason, message)| Finding::yes(DEGRADED, reason, message))
                .or_else(|| {
                    Some(Finding::no(
                        DEGRADED,
                        Reason::SyncCostly,
                        status::costly_sync(dataset, cluster, usage)?,
                    ))
                });
            if let Some((healthy, finding)) = healthy.zip(finding) {
                *healthy = finding;
            }
            // Without workers the placement is unknown, and stays as it was.
            if let Some(held) = placement::held(dataset, usage).filter(|_| workers > 0) {
                let nodes = placement::weights(&held, nodes, workers);
                let targets = claims(observed);
                plan.placement = Some(Placement { targets, nodes });
            }
            if let Some(ready) = plan.findings.first_mut().filter(|f| f.holds)
                && workers == 0
            {
                *ready = no_workers(cluster, &names);
                let degraded = plan.findings.iter_mut().find(|f| f.kind == DEGRADED);
                if let Some(degraded) = degraded {
                    *degraded = Finding::no(DEGRADED, Reason::NotReady, "");
                }
            }
        }
    }
    plan
}

/// What a loss of metadata means to the users of a Dataset, who may be unable to see its cluster.
fn lost_modes(dataset: &Dataset) -> Option<(Reason, String)> {
    dataset.spec.write.as_ref()?;
    let message = format!(
        "CacheCluster {} has lost metadata, so private files may now be open to all users of their volume: set their modes and owners again",
        cluster_of(dataset)
    );
    Some((Reason::MetadataLost, message))
}

/// The reason of the cluster's condition Ready, if it has one.
fn cluster_reason(cluster: &CacheCluster) -> Option<&String> {
    let conditions = cluster.status.as_ref().map(|s| s.conditions.as_slice());
    let mut conditions = conditions.unwrap_or_default().iter();
    let ready = conditions.find(|c| c.type_ == READY)?;
    Some(&ready.reason)
}

fn describe_cluster(names: &Names, what: &str) -> String {
    let Key { namespace, name } = &names.key;
    format!("{what}: kubectl describe cachecluster -n {namespace} {name}")
}

fn no_workers(cluster: &CacheCluster, names: &Names) -> Finding {
    let is_shown =
        |reason: &Reason| cluster_reason(cluster).is_some_and(|it| it == reason.as_str());
    let reason = [Reason::WorkersStarting, Reason::NoNodes]
        .into_iter()
        .find(is_shown);
    let reason = reason.unwrap_or(Reason::NoWorkers);
    let message = format!("CacheCluster {} has no ready worker", names.key);
    Finding::no(READY, reason, describe_cluster(names, &message))
}

fn mounts(
    observed: &Observed<'_>,
    cluster: &CacheCluster,
    plan: &mut Plan,
    table: &Table,
    problems: &[Problem],
    fit: claim::Fit,
) {
    let dataset = observed.dataset;
    let root = root(&Key::of(dataset));
    let in_use = was_served(dataset);
    let mut found = Vec::new();
    let mut all = Vec::new();
    for mount in &dataset.spec.mounts {
        let mut wanted = Wanted::new(&root, mount, None);
        wanted.before = revision::before(dataset, mount);
        for (name, value) in implied_options(observed, cluster, mount) {
            wanted.options.entry(name).or_insert(value);
        }
        let trouble = if mount.is_scratch() {
            scratch::check(dataset, cluster).err()
        } else {
            reach::check(dataset, cluster, mount)
                .and_then(|()| auth::add(observed, mount, &mut wanted))
                .err()
        };
        let verdict = match trouble {
            None => {
                let attempt = observed.attempts.get(&wanted.path);
                let mut verdict = mount::judge(&wanted, table, attempt, in_use, observed.now);
                if let Some((reason, message)) = problems::of_store(&wanted.path, problems)
                    && verdict.standing == Standing::Mounted
                {
                    verdict.standing = Standing::Failed { reason, message };
                }
                verdict
            }
            // An existing mount is kept: old credentials are better than none.
            Some(standing) => {
                let mut verdict = Verdict::of(standing, &wanted, table, in_use);
                if is_edited(dataset) {
                    verdict.effect = Effect::None;
                }
                verdict
            }
        };
        found.push(Found {
            path: mount.path.clone(),
            verdict,
        });
        all.push(wanted);
    }
    unmount_next(observed, plan, table, &all);
    for (n, found) in found.iter().enumerate() {
        // An outer mount must exist before those inside it.
        let inside = |outer: &Wanted| all[n].path.starts_with(&format!("{}/", outer.path));
        let mut outer = all.iter().filter(|outer| inside(outer));
        let ready = outer.all(|outer| table.contains_key(&outer.path));
        if let Some(call) = found.verdict.call.clone().filter(|_| ready) {
            plan.calls.push(call);
        }
        plan.requeue_after = earliest(plan.requeue_after, found.verdict.requeue_after);
    }
    plan.findings = findings(&found, fit, !plan.calls.is_empty());
}

/// Whether the condition Ready has not caught up with an edit.
fn is_edited(dataset: &Dataset) -> bool {
    let mut conditions = dataset.status.iter().flat_map(|status| &status.conditions);
    conditions.any(|c| c.type_ == READY && c.observed_generation < dataset.metadata.generation)
}

/// The options of a mount that follow from other fields of the Dataset and of its cluster.
fn implied_options(
    observed: &Observed<'_>,
    cluster: &CacheCluster,
    mount: &Mount,
) -> BTreeMap<String, String> {
    let dataset = observed.dataset;
    let mut options: BTreeMap<_, _> = dataset.spec.write.iter().flat_map(Write::options).collect();
    if dataset.spec.isolated {
        options.insert(ISOLATED.to_owned(), true.to_string());
    }
    let quotas = quota::of_mount(dataset, mount, observed.user_volumes);
    if !quotas.is_empty() {
        options.insert(QUOTA.to_owned(), quotas.to_string());
    }
    options.extend(cache::options(dataset, cluster));
    options.extend(reach::options(dataset, cluster, mount));
    options.retain(|name, _| !mount.is_scratch() || name == QUOTA);
    options
}

/// Unmounts paths that the Dataset no longer has, one by one, the deepest first. Returns the number
/// of failures, or `None` if nothing is left to unmount.
fn unmount_next(
    observed: &Observed<'_>,
    plan: &mut Plan,
    table: &Table,
    wanted: &[Wanted],
) -> Option<u32> {
    let root = root(&Key::of(observed.dataset));
    let next = mount::unwanted(&root, table, wanted).into_iter().next()?;
    let attempt = observed.attempts.get(&next);
    match attempt.map(|a| (a.wanted.is_none(), &a.outcome)) {
        Some((_, Outcome::Running { .. })) => return Some(0),
        Some((true, Outcome::Failed { at, failures, .. })) => {
            let wait = mount::BACKOFF.after(*failures);
            let retry = *at + SignedDuration::try_from(wait).unwrap_or_default();
            if observed.now < retry {
                plan.requeue_after = earliest(plan.requeue_after, Some(wait));
                return Some(*failures);
            }
            plan.calls.push(Call::Unmount(next));
            return Some(*failures);
        }
        _ => {}
    }
    plan.calls.push(Call::Unmount(next));
    Some(0)
}

fn earliest(a: Option<Duration>, b: Option<Duration>) -> Option<Duration> {
    a.into_iter().chain(b).min()
}
