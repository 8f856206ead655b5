//! What the masters of a cluster report.

use crate::plan::{
    cluster::membership::{Member, Quorum},
    dataset::mount::{Row, Table},
    name::{Key, dataset_of, hash},
};
use forebay_crds::DrainStatus;
use forebay_health::{Object, Problem};
use forebay_proto::{convert::mount_from_wire, v1};
use forebay_types::claims::owner_of;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// Masters without a leader for a shorter time are electing one, or a response was lost: conditions
/// do not change.
const GRACE: SignedDuration = SignedDuration::from_secs(10);

/// Adds untrusted numbers without overflow, up to the largest integer that the API server accepts.
pub(super) fn sum(figures: impl IntoIterator<Item = u64>) -> u64 {
    let sum = figures.into_iter().fold(0, u64::saturating_add);
    sum.min(i64::MAX as u64)
}

/// The state of a cluster as its masters reported it at one time.
#[derive(Clone, Debug, Default)]
pub struct View {
    pub seen: Timestamp,
    /// Masters that have responded and follow the leader.
    pub following: BTreeSet<u64>,
    /// Absent: there is no leader.
    pub quorum: Option<Quorum>,
    /// Absent: there is a leader.
    pub leaderless_since: Option<Timestamp>,
    /// Of the leader; the last known one while there is none.
    pub table: Arc<Table>,
    /// Empty while there is no leader.
    pub workers: Vec<Worker>,
    /// Since when [`View::caches`] has had its value.
    pub caches_since: Timestamp,
    /// The identity and the feature level that the leader reports.
    pub cluster: Option<(String, u32)>,
    /// Why the feature level is still below [`Level::FLOOR`](forebay_types::Level::FLOOR).
    pub below_floor: Option<String>,
    /// What the masters have lost, until a person releases it.
    pub loss: Option<String>,
    /// What is wrong, the most serious first. Empty while there is no leader.
    pub problems: Vec<Problem>,
    /// After a loss, nodes wait for the next access policy.
    pub awaits_policy: bool,
    /// While there is no leader: the disks of the masters that answer.
    pub disks: BTreeMap<u64, Disk>,
    /// Whether the leader has got the keys of gateways since it leads.
    pub has_gateway_access: bool,
    /// Whether the leader has got the pods of volumes since it leads.
    pub has_volume_pods: bool,
    /// What it was told of the next backup.
    pub backup_due: Option<Timestamp>,
    pub warmups: Warmups,
    /// By node.
    pub drains: Vec<DrainStatus>,
    /// Figures of mounts by path; updated less often, see [`View::keep_usage`].
    pub usage: Arc<BTreeMap<String, v1::MountUsage>>,
    /// When they were updated.
    pub usage_seen: Timestamp,
}

/// What a master has of the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disk {
    /// Nothing, and it can be healed.
    Empty,
    /// Nothing, and it asks the others to add it.
    Joining,
    /// That of another CacheCluster, which it compares with the disks of the others.
    Restored,
    Kept,
}

impl From<v1::HelloResponse> for Disk {
    fn from(hello: v1::HelloResponse) -> Disk {
        match (hello.node, hello.cluster.is_empty()) {
            _ if hello.restored_index > 0 => Disk::Restored,
            (0, _) => Disk::Empty,
            (_, true) => Disk::Joining,
            (_, false) => Disk::Kept,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub enum Warmups {
    /// Not requested, or no response.
    #[default]
    Unknown,
    /// By name.
    Known(BTreeMap<String, Warmup>),
}

/// The last run of a warm-up.
#[derive(Clone, Debug, PartialEq)]
pub struct Warmup {
    pub run: String,
    pub started: Timestamp,
    pub ended: Option<Timestamp>,
    pub progress: v1::JobProgress,
    /// Estimated time until it completes.
    pub eta: Option<Duration>,
    /// Number of workers to which it loads files.
    pub workers: u32,
    /// Whether it goes on to load new files.
    pub follow: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Worker {
    pub id: u64,
    pub address: String,
    /// Whether it sends heartbeats.
    pub alive: bool,
    pub unsent_files: u64,
    pub tiers: Vec<Tier>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tier {
    /// `MEM`, `SSD` or `HDD`.
    pub medium: String,
    /// In bytes.
    pub quota: u64,
    /// In bytes.
    pub used: u64,
    /// It cannot be used, or holds next to nothing.
    pub has_failed: bool,
}

/// A change of the mount table by a call.
#[derive(Clone, Debug)]
pub struct Change {
    pub at: Timestamp,
    /// Absent: unmounted.
    pub row: Option<Row>,
}

impl View {
    /// Whether there is no leader's report, but one may be about to arrive.
    pub fn is_unknown(&self, now: Timestamp) -> bool {
        self.quorum.is_none() && (self.leaderless_since.is_none() || self.grace(now).is_some())
    }

    /// Sets the leader and the members of the quorum.
    pub fn set_quorum(&mut self, answers: &[v1::QuorumResponse]) {
        let leading = answers.iter().filter_map(|answer| {
            let leader = answer.members.iter().find(|m| m.node == answer.leader)?;
            Some((answer, leader.id))
        });
        let leading: Vec<_> = leading.collect();
        self.following = leading.iter().map(|(answer, _)| answer.id).collect();
        // A disconnected master may still name the leader of an earlier term, and a removed one the
        // former members.
        let newest = leading
            .iter()
            .max_by_key(|(answer, leader)| (answer.term, answer.id == *leader, answer.applied));
        self.quorum = newest.map(|(answer, leader)| Quorum {
            leader: *leader,
            term: answer.term,
            members: answer
                .members
                .iter()
                .map(|member| Member {
                    id: member.id,
                    voter: member.voter,
                })
                .collect(),
        });
    }

    pub fn set_report(&mut self, report: v1::ReportResponse) {
        self.problems = forebay_health::problems(&report);
        let path = |id: u32| {
            report
                .mounts
                .iter()
                .find(|m| m.id == id)
                .map(|m| m.path.clone())
        };
        let usage = report
            .usage
            .iter()
            .map(|usage| (path(usage.mount), usage.clone()));
        let usage = usage.filter_map(|(path, usage)| Some((path?, usage)));
        self.usage = Arc::new(usage.collect());
        self.cluster = Some((report.cluster, report.level));
        self.loss = Some(report.loss).filter(|loss| !loss.is_empty());
        self.awaits_policy = report.awaits_policy;
        self.has_gateway_access = report.has_gateway_access;
        self.has_volume_pods = report.has_volume_pods;
        let due = Timestamp::from_second(report.backup_due_s).ok();
        self.backup_due = due.filter(|_| report.backup_due_s != 0);
        self.usage_seen = self.seen;
        let rows = report
            .mounts
            .into_iter()
            .filter_map(|mount| row(mount, &self.usage));
        self.table = Arc::new(rows.collect());
        self.workers = report.workers.into_iter().map(worker).collect();
    }

    pub fn set_warmups(&mut self, answer: v1::WarmupsResponse) {
        let at = |ns: i64| Timestamp::from_nanosecond(i128::from(ns)).unwrap_or_default();
        let warmups = answer.warmups.into_iter().map(|warmup| {
            let warmup_state = Warmup {
                run: warmup.run,
                started: at(warmup.started_ns),
                ended: (warmup.ended_ns != 0).then(|| at(warmup.ended_ns)),
                progress: warmup.progress.unwrap_or_default(),
                eta: (warmup.eta_s != 0).then(|| Duration::from_secs(warmup.eta_s)),
                workers: warmup.workers,
                follow: warmup.follow,
            };
            (warmup.name, warmup_state)
        });
        self.warmups = Warmups::Known(warmups.collect());
    }

    /// Keeps the figures of mounts of the view before, unless they are older than `least` or the
    /// mounts or their lists have changed: each change of them is a write to the API server.
    pub fn keep_usage(&mut self, before: &View, least: SignedDuration) {
        let list = |usage: &v1::MountUsage| usage.frozen.as_ref().map(|it| (it.since_ns, it.state));
        let same = self.usage.keys().eq(before.usage.keys())
            && self
                .usage
                .values()
                .map(list)
                .eq(before.usage.values().map(list));
        let early = self.seen.duration_since(before.usage_seen) < least;
        if self.quorum.is_none() || (same && early) {
            self.usage = Arc::clone(&before.usage);
            self.usage_seen = before.usage_seen;
        }
    }

    /// Names of warm-ups that differ from those in `other`.
    pub fn changed_warmups(&self, other: &View) -> BTreeSet<String> {
        let Warmups::Known(now) = &self.warmups else {
            return BTreeSet::new();
        };
        let nothing = BTreeMap::new();
        let before = match &other.warmups {
            Warmups::Known(before) => before,
            Warmups::Unknown => &nothing,
        };
        // An estimate alone is no reason to write.
        let same = |a: &Warmup, b: &Warmup| {
            Warmup {
                eta: b.eta,
                ..a.clone()
            } == *b
        };
        let changed = now
            .iter()
            .filter(|(name, warmup)| before.get(*name).is_none_or(|b| !same(b, warmup)));
        let gone = before.keys().filter(|name| !now.contains_key(*name));
        changed.map(|(name, _)| name).chain(gone).cloned().collect()
    }

    /// Whether leader, metadata, workers or warm-ups have become available or unavailable since `other`.
    pub fn availability_changed(&self, other: &View) -> bool {
        let state = |view: &View| {
            (
                view.quorum.is_some(),
                view.loss.is_some(),
                view.caches(),
                std::mem::discriminant(&view.warmups),
            )
        };
        state(self) != state(other)
    }

    /// Applies changes that calls have made since the request.
    pub fn apply_changes<'a>(
        &mut self,
        changes: impl IntoIterator<Item = (&'a String, &'a Change)>,
    ) {
        for (path, change) in changes {
            let table = Arc::make_mut(&mut self.table);
            // The list of another store may have the same name.
            if table.get(path).map(|row| &row.uri) != change.row.as_ref().map(|row| &row.uri)
                && self.usage.get(path).is_some_and(|it| it.frozen.is_some())
            {
                Arc::make_mut(&mut self.usage).remove(path);
            }
            match &change.row {
                Some(row) => table.insert(path.clone(), row.after(table.get(path))),
                None => table.remove(path),
            };
        }
    }

    /// Whether anything but the usage of tiers and mounts differs from `other`.
    pub fn differs(&self, other: &View) -> bool {
        let state = |view: &View| {
            let workers = view.workers.clone().into_iter();
            let workers = workers.map(|mut worker| {
                worker.tiers.iter_mut().for_each(|tier| tier.used = 0);
                worker
            });
            (
                view.following.clone(),
                view.quorum.clone(),
                view.leaderless_since,
                view.drains.clone(),
                (view.lasting_problems(), view.below_floor.clone()),
                (view.cluster.clone(), view.loss.clone(), view.disks.clone()),
                workers.collect::<Vec<_>>(),
            )
        };
        state(self) != state(other)
    }

    /// The problems without their causes, whose words may differ from report to report.
    fn lasting_problems(&self) -> BTreeSet<(forebay_health::Reason, Object)> {
        self.problems
            .iter()
            .map(|it| (it.reason, it.object.clone()))
            .collect()
    }

    /// What has got or lost a problem since `other`.
    fn changed_objects(&self, other: &View) -> impl Iterator<Item = Object> {
        let changed = &self.lasting_problems() ^ &other.lasting_problems();
        changed.into_iter().map(|(_, object)| object)
    }

    /// Claims whose problems differ from those in `other`.
    pub fn changed_claims(&self, other: &View) -> BTreeSet<Key> {
        let claims = self
            .changed_objects(other)
            .filter_map(|object| match object {
                Object::Claim(path) => Some(Key::new(owner_of(&path).0, owner_of(&path).1)),
                _ => None,
            });
        claims.collect()
    }

    /// Datasets whose mounts, problems or figures differ from those in `other`.
    pub fn changed_datasets(&self, other: &View) -> BTreeSet<Key> {
        let mut moved: BTreeSet<_> = self
            .changed_objects(other)
            .filter_map(|it| dataset_of(it.path()?))
            .collect();
        if !Arc::ptr_eq(&self.usage, &other.usage) {
            let paths = self.usage.keys().chain(other.usage.keys());
            let paths = paths.filter(|path| self.usage.get(*path) != other.usage.get(*path));
            moved.extend(paths.filter_map(|path| dataset_of(path)));
        }
        if Arc::ptr_eq(&self.table, &other.table) {
            return moved;
        }
        let changed = |a: &Table, b: &Table| -> Vec<Key> {
            let rows = a.iter().filter(|(path, row)| b.get(*path) != Some(*row));
            rows.filter_map(|(path, _)| dataset_of(path)).collect()
        };
        moved.extend(changed(&self.table, &other.table));
        moved.extend(changed(&other.table, &self.table));
        moved
    }

    /// Time until conditions report that there is no leader, if that is recent.
    pub fn grace(&self, now: Timestamp) -> Option<Duration> {
        let silent = now.duration_since(self.leaderless_since?);
        let left = Duration::try_from(GRACE - silent.max(SignedDuration::ZERO)).ok()?;
        (!left.is_zero()).then_some(left)
    }

    /// Bytes in all tiers.
    pub fn used(&self) -> u64 {
        let tiers = self.workers.iter().flat_map(|worker| &worker.tiers);
        sum(tiers.map(|tier| tier.used))
    }

    /// A hash that changes when cached data may have been lost: a worker has come, gone or got another pod, or a tier has failed.
    pub fn caches(&self) -> String {
        let live = self.live_workers();
        let caches = live.iter().map(|(address, worker)| {
            let working = worker.tiers.iter().filter(|tier| !tier.has_failed);
            format!("{address} {} {};", worker.id, working.count())
        });
        hash(&caches.collect::<Vec<_>>().concat())
    }

    /// Workers that send heartbeats, by address.
    pub fn live_workers(&self) -> BTreeMap<&str, &Worker> {
        let alive = self.workers.iter().filter(|worker| worker.alive);
        alive.map(|w| (w.address.as_str(), w)).collect()
    }
}

fn row(mount: v1::Mount, usage: &BTreeMap<String, v1::MountUsage>) -> Option<(String, Row)> {
    let (_, spec) = mount_from_wire(mount).ok()?;
    let row = Row {
        uri: spec.uri,
        options: spec.options,
        sync: spec.sync,
        credentials: spec.credentials,
        uses_former_secondary: usage
            .get(&spec.path)
            .is_some_and(|it| it.uses_former_secondary),
        is_spreading: usage.get(&spec.path).is_some_and(|it| it.is_spreading),
    };
    Some((spec.path, row))
}

fn worker(report: v1::report_response::WorkerReport) -> Worker {
    let v1::Worker { id, address, .. } = report.worker.unwrap_or_default();
    Worker {
        id,
        address,
        alive: !report.is_dead,
        unsent_files: report.counters.map_or(0, |it| it.unsent_files),
        tiers: report
            .tiers
            .into_iter()
            .map(|tier| Tier {
                medium: tier.medium,
                quota: tier.quota,
                used: tier.used,
                has_failed: !tier.fault.is_empty(),
            })
            .collect(),
    }
}

#[cfg(test)]
mod tests;
