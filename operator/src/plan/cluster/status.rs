//! The status of a CacheCluster.

use crate::plan::{
    access,
    cluster::{
        backup, drain,
        master::MASTER,
        membership::Membership,
        observed::Observed,
        observed_pod::{ObservedPod, trouble},
        recovery, rollout,
        worker::WORKER,
    },
    condition::{DEGRADED, Finding, PROGRESSING, READY},
    gateway,
    name::Names,
    reason::Reason,
    view::{self, Worker},
};
use forebay_crds::{
    CacheClusterStatus, CacheClusterSummary, DrainStatus, MastersStatus, Medium, TierStatus,
    UsedBy, WorkerGroupStatus,
};
use forebay_types::{Level, Limits};
use kube::ResourceExt;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of pods that a message names.
const NAMED: usize = 5;

pub struct Facts<'a> {
    pub observed: &'a Observed<'a>,
    pub membership: &'a Membership,
    pub gateway: gateway::status::State,
    /// Why backups fail.
    pub backup: Option<(Reason, String)>,
    /// Why the masters have no metadata to serve.
    pub recovery: Option<(Reason, String)>,
}

/// A group of workers.
struct Group<'a> {
    name: &'a str,
    wanted: u32,
    /// Kubernetes has counted its nodes.
    is_counted: bool,
    serving: u32,
    /// Pods that are not ready.
    silent: Vec<&'a ObservedPod>,
}

/// The findings, and the status without conditions.
pub fn status(facts: &Facts<'_>) -> (Vec<Finding>, CacheClusterStatus) {
    let observed = facts.observed;
    let cluster = observed.cluster;
    let names = Names::of(cluster);
    let view = observed.view;
    let alive = view.live_workers();
    let groups: Vec<Group<'_>> = cluster
        .spec
        .workers
        .iter()
        .map(|group| group_of(facts, &group.name, &alive))
        .collect();
    let quorum = view.quorum.as_ref();
    let counting = |id: &&u64| {
        let members = quorum.map_or_default(|q| q.members.as_slice());
        members.iter().any(|m| m.id == **id && m.voter)
    };
    let (cluster_id, level) = recovery::identity(observed).unzip();
    let masters = MastersStatus {
        replicas: cluster.spec.masters.replicas,
        ready: view.following.iter().filter(counting).count() as u32,
        leader: quorum.map(|quorum| names.master_pod(quorum.leader)),
        term: quorum.map(|quorum| quorum.term),
        cluster_id,
        feature_level: level.filter(|level| *level > 0),
        last_backup: backup::last(observed).cloned(),
        restoring: recovery::is_restoring(cluster) && view.cluster.is_none(),
    };
    let workers = groups.iter().map(|group| WorkerGroupStatus {
        name: group.name.to_owned(),
        replicas: group.wanted,
        ready: group.serving,
    });
    let mut status = CacheClusterStatus {
        observed_generation: cluster.metadata.generation,
        masters: Some(masters),
        workers: workers.collect(),
        gateway: facts.gateway.status.clone(),
        tiers: tiers(alive.values().copied()),
        drains: view
            .drains
            .iter()
            .take(DrainStatus::MOST)
            .cloned()
            .collect(),
        used_by: Some(UsedBy::new(observed.users.clone())),
        ..CacheClusterStatus::default()
    };
    status.summary = Some(CacheClusterSummary::of(&status));
    let ready = ready(facts, &groups);
    let degraded = degraded(facts, &groups, &status, &ready);
    let mut findings = vec![ready, progressing(facts), degraded];
    findings.extend(facts.gateway.ready.clone());
    (findings, status)
}

fn group_of<'a>(facts: &Facts<'a>, name: &'a str, alive: &BTreeMap<&str, &Worker>) -> Group<'a> {
    let observed = facts.observed;
    let set = observed.workers.get(name);
    let status = set.and_then(|set| set.status.as_ref());
    let wanted = status.map_or(0, |s| s.desired_number_scheduled);
    let pods = observed.pods.iter().copied();
    let pods = pods.filter(|p| p.component() == WORKER && p.group() == name);
    // By heartbeats at the masters, because the kubelet of a failed node reports late.
    let (serving, silent): (Vec<_>, Vec<_>) = pods.partition(|pod| {
        pod.worker_address()
            .is_some_and(|address| alive.contains_key(address.as_str()))
    });
    Group {
        name,
        wanted: wanted.max(0) as u32,
        is_counted: status.is_some_and(|it| it.observed_generation.is_some()),
        serving: serving.len() as u32,
        silent,
    }
}

fn tiers<'a>(workers: impl Iterator<Item = &'a Worker>) -> Vec<TierStatus> {
    let mut sums = BTreeMap::<Medium, TierStatus>::new();
    for tier in workers.flat_map(|worker| &worker.tiers) {
        let medium = match tier.medium.as_str() {
            "MEM" => Medium::Mem,
            "SSD" => Medium::Ssd,
            "HDD" => Medium::Hdd,
            _ => continue,
        };
        let sum = sums.entry(medium).or_insert(TierStatus {
            medium,
            capacity_bytes: 0,
            used_bytes: 0,
        });
        // A failed tier has no capacity.
        if !tier.has_failed {
            sum.capacity_bytes = view::sum([sum.capacity_bytes, tier.quota]);
            sum.used_bytes = view::sum([sum.used_bytes, tier.used]);
        }
    }
    sums.into_values().collect()
}

fn ready(facts: &Facts<'_>, groups: &[Group<'_>]) -> Finding {
    let observed = facts.observed;
    let names = Names::of(observed.cluster);
    let namespace = &names.key.namespace;
    if let Some(fault) = observed.host_paths.fault(observed.cluster)
        && observed.workers.is_empty()
    {
        return Finding::no(READY, Reason::HostPathNotAllowed, fault);
    }
    if let Some((reason, message)) = &facts.recovery {
        return Finding::no(READY, *reason, message);
    }
    if observed.view.quorum.is_none() {
        let pods = observed.pods.iter().copied();
        let masters: Vec<&ObservedPod> = pods.filter(|pod| pod.component() == MASTER).collect();
        if let Some((reason, message)) =
            trouble(&masters).or_else(|| refused(facts, &names.master()))
        {
            return Finding::no(READY, reason, message);
        }
        if let Some((reason, message)) = &observed.not_applied {
            return Finding::no(READY, *reason, message.clone());
        }
        let wanted = facts.membership.replicas;
        let before = observed.cluster.status.as_ref();
        let led = before.is_some_and(|s| s.masters.as_ref().is_some_and(|m| m.term.is_some()));
        return if led || was(observed, &[Reason::NoLeader]) {
            let message = format!(
                "the masters have no leader: more than half of {wanted} must be running: kubectl get pods -n {namespace} -l forebay.io/cluster={}",
                names.uid
            );
            Finding::no(READY, Reason::NoLeader, message)
        } else {
            Finding::no(READY, Reason::MastersStarting, "the masters are starting")
        };
    }
    if groups.iter().all(|group| group.wanted == 0) {
        if groups.iter().any(|group| !group.is_counted) {
            return Finding::no(
                READY,
                Reason::WorkersStarting,
                "the workers are being created",
            );
        }
        let message = "no group of workers selects a node: compare nodeSelector and tolerations with the labels and taints of the nodes";
        return Finding::no(READY, Reason::NoNodes, message);
    }
    let dead = groups
        .iter()
        .find(|group| group.wanted > 0 && group.serving == 0);
    if let Some(group) = dead {
        let overlap = overlap(observed).filter(|overlap| overlap.groups.contains(group.name));
        if let Some(overlap) = overlap {
            return Finding::no(READY, Reason::GroupsOverlap, overlap.message());
        }
        let trouble = trouble(&group.silent);
        let trouble = trouble.or_else(|| refused(facts, &names.worker(group.name)));
        let (reason, message) = trouble.unwrap_or_else(|| {
            let served = was(observed, &[Reason::NoWorkers, Reason::NoLeader]);
            let (reason, yet) = if served {
                (Reason::NoWorkers, "")
            } else {
                (Reason::WorkersStarting, " yet")
            };
            (
                reason,
                format!("no worker of group {} is ready{yet}", group.name),
            )
        });
        return Finding::no(READY, reason, message);
    }
    Finding::yes(READY, Reason::Serving, "masters and workers are available")
}

/// A node that several worker groups select. It runs one worker of a cluster: two would share its
/// socket.
struct Overlap<'a> {
    node: &'a str,
    groups: BTreeSet<&'a str>,
    /// Number of further such nodes.
    more: usize,
}

impl Overlap<'_> {
    fn message(&self) -> String {
        let groups: Vec<&str> = self.groups.iter().copied().collect();
        let more = match self.more {
            0 => String::new(),
            more => format!(" and {more} more nodes"),
        };
        format!(
            "worker groups {} select the same node {}{more}, but a node can run only one worker of a cluster: give the groups different nodeSelectors",
            groups.join(" and "),
            self.node
        )
    }
}

fn overlap<'a>(observed: &Observed<'a>) -> Option<Overlap<'a>> {
    let mut nodes = BTreeMap::<&str, BTreeSet<&str>>::new();
    for pod in observed.pods.iter().copied() {
        let deleting = pod.metadata.deletion_timestamp.is_some();
        if let Some(node) = pod
            .node()
            .filter(|_| pod.component() == WORKER && !deleting)
        {
            nodes.entry(node).or_default().insert(pod.group());
        }
    }
    nodes.retain(|_, groups| groups.len() > 1);
    let more = nodes.len().saturating_sub(1);
    let (node, groups) = nodes.into_iter().next()?;
    Some(Overlap { node, groups, more })
}

/// Whether the cluster was ready before, by its conditions: it is, or is not for one of these
/// reasons.
fn was(observed: &Observed<'_>, reasons: &[Reason]) -> bool {
    let status = observed.cluster.status.as_ref();
    let conditions = status.map_or_default(|s| s.conditions.as_slice());
    let ready = conditions.iter().find(|c| c.type_ == READY);
    ready.is_some_and(|c| c.status == "True" || reasons.iter().any(|reason| c.reason == *reason))
}

fn degraded(
    facts: &Facts<'_>,
    groups: &[Group<'_>],
    status: &CacheClusterStatus,
    ready: &Finding,
) -> Finding {
    if !ready.holds {
        return Finding::no(DEGRADED, Reason::NotReady, "");
    }
    let observed = facts.observed;
    let names = Names::of(observed.cluster);
    let mut found: Vec<(Reason, String)> = Vec::new();
    if let Some(why) = &observed.view.below_floor {
        let message = format!(
            "the upgrade waits for feature level {}: {why}",
            Level::FLOOR
        );
        found.push((Reason::UpgradePending, message));
    }
    let masters = status.masters.clone().unwrap_or_default();
    let wanted = facts.membership.replicas;
    if masters.ready < wanted {
        let pods = observed.pods.iter().copied();
        let pods: Vec<&ObservedPod> = pods.filter(|p| p.component() == MASTER).collect();
        let why = trouble(&pods).map_or(String::new(), |(_, why)| format!(": {why}"));
        let message = format!("{} of {wanted} masters are ready{why}", masters.ready);
        found.push((Reason::MastersDown, message));
    }
    if let Some(overlap) = overlap(observed) {
        found.push((Reason::GroupsOverlap, overlap.message()));
    }
    for group in groups.iter().filter(|g| g.serving < g.wanted) {
        let named = group.silent.iter().take(NAMED).map(|pod| {
            let node = pod.spec.node_name.as_deref().unwrap_or("no node");
            format!("{} on {node}", pod.name_any())
        });
        let named: Vec<String> = named.collect();
        let trouble = trouble(&group.silent);
        let trouble = trouble.or_else(|| refused(facts, &names.worker(group.name)));
        let (reason, why) = trouble
            .map_or((Reason::WorkersDown, String::new()), |(reason, why)| {
                (reason, format!(": {why}"))
            });
        let except = if named.is_empty() {
            String::new()
        } else {
            format!(", except {}", named.join(", "))
        };
        let message = format!(
            "{} of {} workers of group {} are ready{except}{why}",
            group.serving, group.wanted, group.name
        );
        found.push((reason, message));
    }
    let mut listed = crate::plan::problems::of_cluster(&observed.view.problems);
    // The pods say more of those that are down, the recovery of a loss, and a failed backup of a late one.
    listed.retain(|(reason, _)| match reason {
        Reason::MetadataLost => false,
        Reason::BackupLate => facts.backup.is_none(),
        _ => found.iter().all(|(said, _)| said != reason),
    });
    let notice = listed.pop_if(|(reason, _)| *reason == Reason::FilesLimited);
    found.extend(listed);
    if let Some(why) = observed.not_grown {
        found.push((
            Reason::VolumeExpansionFailed,
            format!("cannot expand the volumes of the masters: {why}"),
        ));
    }
    if let Some(fault) = observed.host_paths.fault(observed.cluster) {
        found.push((Reason::HostPathNotAllowed, fault));
    }
    if let Some((reason, message)) = &observed.not_applied {
        found.push((*reason, message.clone()));
    }
    found.extend(facts.gateway.faults.iter().cloned());
    found.extend(
        facts
            .backup
            .clone()
            .into_iter()
            .chain(recovery::loss(observed)),
    );
    match found.first() {
        None => match notice {
            Some((reason, message)) => Finding::no(DEGRADED, reason, message),
            None => Finding::no(
                DEGRADED,
                Reason::Healthy,
                unlimited(observed).unwrap_or_default(),
            ),
        },
        Some((reason, _)) => {
            let messages: Vec<&str> = found.iter().map(|(_, m)| m.as_str()).collect();
            Finding::yes(DEGRADED, *reason, messages.join("; "))
        }
    }
}

/// A message if other namespaces may use a cluster without any limit.
fn unlimited(observed: &Observed<'_>) -> Option<String> {
    let cluster = observed.cluster;
    let limits = access::limits(cluster);
    let allowed = cluster.spec.access.iter().flat_map(|it| &it.namespaces);
    let names: BTreeSet<&String> = allowed.chain(&observed.claimants).collect();
    let names: Vec<&str> = names
        .into_iter()
        .filter(|name| cluster.metadata.namespace.as_ref() != Some(name))
        .map(String::as_str)
        .filter(|name| limits.of(name) == Limits::default())
        .take(NAMED)
        .collect();
    (!names.is_empty()).then(|| {
        format!(
            "nothing has failed, but a tenant can use up this cluster: add an entry for {} to spec.limits",
            names.join(", ")
        )
    })
}

/// Why the pods of a StatefulSet or DaemonSet are not created.
fn refused(facts: &Facts<'_>, set: &str) -> Option<(Reason, String)> {
    let why = facts.observed.refused.get(set)?;
    Some((Reason::PodsRefused, why.clone()))
}

fn progressing(facts: &Facts<'_>) -> Finding {
    if let Some(waits) = &facts.membership.waits {
        return Finding::yes(PROGRESSING, Reason::ChangingMasters, waits.clone());
    }
    let observed = facts.observed;
    if let Some(waits) = rollout::waits_for(observed, |_| true) {
        Finding::yes(PROGRESSING, Reason::RollingOut, waits)
    } else if let Some(progress) = drain::progress(&observed.view.drains) {
        Finding::yes(PROGRESSING, Reason::Draining, progress)
    } else {
        Finding::no(PROGRESSING, Reason::Settled, "")
    }
}
