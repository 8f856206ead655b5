//! The registered workers with their last reports. Soft state: rebuilt from registrations after a change of the
//! leader.

use super::{
    heartbeat_interval,
    topology_log::{MountRow, TopologyLog, to_wire},
    usage::{Growth, Part, ReportedUsage, WorkerUsage, parts},
    zones::{Zones, check_name},
};
use crate::upgrade::survey::{Process, Role};
use forebay_client::{Topology, WorkerInfo};
use forebay_meta::KnownWorker;
use forebay_namespace::error::{Error, Result};
use forebay_proto::v1;
use forebay_types::{Address, Code, Level, MountId, WorkerId};
use parking_lot::{Mutex, RwLock};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, Instant},
};
use tokio::time::sleep_until;

/// A worker is forgotten after this time without a heartbeat.
pub(super) const FORGOTTEN_AFTER: Duration = Duration::from_hours(1);

/// How long a silent worker is assumed to go on using its stores.
const MAYBE_RUNNING: Duration = Duration::from_mins(1);
/// How long a heartbeat is assumed to travel.
const IN_FLIGHT: Duration = Duration::from_millis(200);

/// No node has this many bytes. Larger reports are refused, because they would distort all sums.
const BYTES_MAX: u64 = 1 << 60;

/// Bytes of the longest address. Every node gets it with the topology.
const ADDRESS_MAX: usize = 512;

pub(crate) struct Workers {
    known: Mutex<BTreeMap<WorkerId, Known>>,
    /// The approximate number of live workers, for the heartbeat interval.
    live: AtomicUsize,
    published: RwLock<Published>,
    settling: Mutex<Settling>,
    /// Locked after `known`.
    zones: RwLock<Zones>,
    growth: Mutex<Growth>,
}

struct Known {
    info: WorkerInfo,
    /// Its node, if a certificate names it.
    node: Option<String>,
    host_name: String,
    /// The highest feature level that it knows.
    level: Level,
    tiers: Vec<v1::Tier>,
    counters: v1::WorkerCounters,
    mounts: Vec<v1::MountCounters>,
    seen: Instant,
    interval: Duration,
}

struct Published {
    log: TopologyLog,
    at: Option<Instant>,
}

/// When all workers of the previous leader should have registered: later the longer their heartbeat intervals
/// are, and while more of them register.
struct Settling {
    begun: Instant,
    until: Instant,
    /// The longest interval that a worker has reported.
    interval: Duration,
}

impl Known {
    fn is_live(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.seen) < heartbeat_interval::dead_after(self.interval)
    }
}

impl Workers {
    /// `predecessor`: there was a leader before, whose workers will register soon.
    pub(crate) fn new(term: u64, predecessor: bool, now: Instant) -> Workers {
        let interval = heartbeat_interval::interval(0);
        let [least, ..] = heartbeat_interval::settling(interval);
        let patience = if predecessor { least } else { Duration::ZERO };
        Workers {
            known: Mutex::default(),
            live: AtomicUsize::new(0),
            published: RwLock::new(Published {
                log: TopologyLog::new(term),
                at: None,
            }),
            growth: Mutex::default(),
            zones: RwLock::default(),
            settling: Mutex::new(Settling {
                begun: now,
                until: now + patience,
                interval,
            }),
        }
    }

    /// Registers a worker that has started, or is new to this leader; returns its heartbeat interval. `node` is the
    /// node that its certificate names: it has one worker, and cannot register that of another node which is alive.
    pub(crate) fn register(
        &self,
        request: v1::RegisterRequest,
        node: Option<String>,
        now: Instant,
    ) -> Result<Duration> {
        let invalid = |text: String| Error::new(Code::InvalidArgument, text);
        let worker = request
            .worker
            .ok_or_else(|| invalid("the request names no worker".to_owned()))?;
        if worker.address.len().max(request.host_name.len()) > ADDRESS_MAX {
            return Err(invalid(format!(
                "an address has at most {ADDRESS_MAX} bytes"
            )));
        }
        let address: Address = worker.address.parse().map_err(invalid)?;
        if worker.capacity > BYTES_MAX || !is_plausible(&request.tiers, &request.mounts) {
            let text = format!(
                "worker {:016x} reports more bytes than a node can have",
                worker.id
            );
            return Err(invalid(text));
        }
        let zone = worker.zone.unwrap_or_default();
        check_name(&zone.name)?;
        self.extend_settling(request.heartbeat_ms, now);
        let mut known = self.known.lock();
        let info = WorkerInfo {
            id: WorkerId(worker.id),
            address,
            capacity: worker.capacity,
            joined_s: worker.joined_s,
            zone: self.zone_of(node.as_deref()).unwrap_or(zone),
        };
        let before = known.get(&info.id).filter(|old| old.is_live(now));
        if let Some(before) = before
            && before.node != node
        {
            let text = format!("worker {} is registered by another node", info.id);
            return Err(Error::new(Code::Busy, text));
        }
        if before.is_none() {
            self.live.fetch_add(1, Ordering::Relaxed);
        }
        let interval = self.interval(now);
        known.retain(|_, other| node.is_none() || other.node != node);
        let has_failed = request.mounts.iter().filter(|it| it.failed_reads > 0);
        self.growth
            .lock()
            .failing
            .extend(has_failed.map(|it| MountId(it.mount)));
        known.insert(
            info.id,
            Known {
                info,
                node,
                host_name: request.host_name,
                level: Level(request.level),
                tiers: request.tiers,
                counters: request.counters.unwrap_or_default(),
                mounts: request.mounts,
                seen: now,
                interval,
            },
        );
        Ok(interval)
    }

    /// Records a heartbeat from a worker of `node`; returns the next interval. `None`: the worker must register again.
    pub(crate) fn heartbeat(
        &self,
        beat: v1::HeartbeatRequest,
        node: Option<&str>,
        now: Instant,
    ) -> Option<Duration> {
        let mut known = self.known.lock();
        let worker = known.get_mut(&WorkerId(beat.worker));
        // An implausible report is refused here, and explained at the registration.
        let worker = worker
            .filter(|worker| worker.is_live(now) && worker.node.as_deref() == node)
            .filter(|_| is_plausible(&beat.tiers, &beat.mounts))?;
        if !beat.tiers.is_empty() {
            // Tiers can be resized.
            worker.info.capacity = beat.tiers.iter().map(|tier| tier.quota).sum();
            worker.tiers = beat.tiers;
        }
        if let Some(counters) = beat.counters {
            worker.counters = counters;
        }
        if !beat.mounts.is_empty() {
            self.growth.lock().add(&worker.mounts, &beat.mounts);
            worker.mounts = beat.mounts;
        }
        worker.seen = now;
        worker.interval = self.interval(now);
        Some(worker.interval)
    }

    /// The interval that returning workers report shows how many there were. New workers report none.
    fn extend_settling(&self, heartbeat_ms: u64, now: Instant) {
        let mut settling = self.settling.lock();
        if heartbeat_ms == 0 || now >= settling.until {
            return;
        }
        let heard = heartbeat_interval::bounded(Duration::from_millis(heartbeat_ms));
        settling.interval = settling.interval.max(heard);
        let [least, more, most] = heartbeat_interval::settling(settling.interval);
        let last = settling.begun + most;
        settling.until = (settling.begun + least).max(now + more).min(last);
    }

    fn interval(&self, now: Instant) -> Duration {
        let interval = heartbeat_interval::interval(self.live.load(Ordering::Relaxed));
        let settling = self.settling.lock();
        if now < settling.until {
            interval.max(settling.interval)
        } else {
            interval
        }
    }

    /// Resolves when the workers of the previous leader have had time to register.
    pub(crate) async fn settled(&self) {
        // Each registration may extend the time.
        while Instant::now() < self.settled_at() {
            sleep_until(self.settled_at().into()).await;
        }
    }

    /// Until when live workers may be missing here; may be extended.
    pub(crate) fn settled_at(&self) -> Instant {
        self.settling.lock().until
    }

    /// The version that everyone should have. `None` while live workers may be missing.
    pub(crate) fn version(&self, now: Instant) -> Option<v1::TopologyVersion> {
        (now >= self.settled_at()).then(|| self.published.read().log.version())
    }

    /// Publishes the topology, unless that happened a moment ago.
    pub(crate) fn publish(&self, mounts: impl FnOnce() -> Vec<MountRow>, now: Instant) {
        let early = |published: &Published| {
            let gathering = heartbeat_interval::gathering(published.log.workers());
            let last = published.at;
            last.is_some_and(|at| now.saturating_duration_since(at) < gathering)
        };
        if early(&self.published.read()) {
            return;
        }
        let mut published = self.published.write();
        if early(&published) {
            return;
        }
        let mounts = mounts();
        let live = {
            let mut known = self.known.lock();
            known.retain(|_, k| now.saturating_duration_since(k.seen) < FORGOTTEN_AFTER);
            let live = known.values().filter(|w| w.is_live(now));
            let live: Vec<WorkerInfo> = live.map(|w| w.info.clone()).collect();
            self.live.store(live.len(), Ordering::Relaxed);
            live
        };
        published.log.publish(mounts, live);
        published.at = Some(now);
    }

    pub(crate) fn answer(&self, asked: &v1::TopologyRequest, now: Instant) -> v1::TopologyResponse {
        let settling = now < self.settled_at();
        self.published.read().log.answer(asked, settling)
    }

    /// Publishes the part of the access policy that workers enforce.
    pub(crate) fn set_policy(&self, policy: Option<v1::WorkerPolicy>) {
        self.published.write().log.set_policy(policy);
    }

    /// Publishes the zones of the nodes.
    pub(crate) fn set_zones(&self, zones: v1::Zones) -> Result<()> {
        let zones = Zones::new(zones)?;
        let mut published = self.published.write();
        let mut known = self.known.lock();
        for worker in known.values_mut() {
            worker.info.zone = zones.of(worker.node.as_deref()).unwrap_or_default();
        }
        *self.zones.write() = zones;
        // Also nodes without a worker have to ask again. The next answer has the workers.
        published.log.touch();
        published.at = None;
        Ok(())
    }

    pub(crate) fn zones_revision(&self) -> u64 {
        self.zones.read().revision()
    }

    /// `None`: it is not known.
    pub(crate) fn zone_of(&self, node: Option<&str>) -> Option<v1::Zone> {
        self.zones.read().of(node)
    }

    /// The node that the certificate of a worker names.
    pub(crate) fn node_of(&self, id: WorkerId) -> Option<String> {
        self.known.lock().get(&id)?.node.clone()
    }

    /// The worker whose certificate names this node.
    pub(crate) fn of_node(&self, node: &str) -> Option<v1::Worker> {
        let known = self.known.lock();
        let worker = known.values().find(|w| w.node.as_deref() == Some(node))?;
        Some(to_wire(&worker.info))
    }

    pub(crate) fn is_live(&self, id: WorkerId, now: Instant) -> bool {
        self.known.lock().get(&id).is_some_and(|w| w.is_live(now))
    }

    /// The `joined_s` of a worker with an empty data directory: later than that of all which may have cached something, or
    /// 0 if it has nobody to ask.
    pub(crate) fn join_time(&self, now: Instant, now_s: u64) -> u64 {
        let has_files = |w: &&Known| w.is_live(now) && w.tiers.iter().any(|tier| tier.used > 0);
        let after = |w: &Known| w.info.joined_s.saturating_add(1);
        let after = self
            .known
            .lock()
            .values()
            .filter(has_files)
            .map(after)
            .max();
        // Others may have yet to find this leader.
        let after = after.or((now < self.settled_at()).then_some(0));
        after.map_or(0, |after| after.max(now_s))
    }

    /// As [`Workers::topology`], with only the workers of some nodes.
    pub(crate) fn topology_of(&self, is_wanted: impl Fn(&str) -> bool, now: Instant) -> Topology {
        let known = self.known.lock();
        let live = known.values().filter(|w| w.is_live(now));
        let wanted = live.filter(|w| w.node.as_deref().is_some_and(&is_wanted));
        Topology::new(
            String::new(),
            Vec::new(),
            wanted.map(|w| w.info.clone()).collect(),
        )
    }

    /// The number of live workers in the published topology.
    pub(crate) fn count(&self) -> usize {
        self.published.read().log.workers()
    }

    /// In the order of ids.
    pub(crate) fn live(&self, now: Instant) -> Vec<WorkerInfo> {
        self.known
            .lock()
            .values()
            .filter(|w| w.is_live(now))
            .map(|w| w.info.clone())
            .collect()
    }

    /// The live workers, each by its node or else its address.
    pub(crate) fn processes(&self, now: Instant) -> Vec<Process> {
        let known = self.known.lock();
        let live = known.values().filter(|w| w.is_live(now));
        let process = |w: &Known| Process {
            role: Role::Worker,
            name: w.node.clone().unwrap_or_else(|| w.info.address.to_string()),
            level: Some(w.level),
        };
        live.map(process).collect()
    }

    /// For the placement of files.
    pub(crate) fn topology(&self, now: Instant) -> Topology {
        Topology::new(String::new(), Vec::new(), self.live(now))
    }

    /// The traffic that workers have reported since the last call.
    pub(crate) fn take_traffic(&self) -> BTreeMap<Part, v1::Traffic> {
        std::mem::take(&mut self.growth.lock().traffic)
    }

    /// The mounts whose stores have failed a read of a worker since the last call.
    pub(crate) fn take_failing(&self) -> BTreeSet<MountId> {
        std::mem::take(&mut self.growth.lock().failing)
    }

    /// What each live worker has reported for some parts together, which must not overlap.
    pub(crate) fn usage_by_worker(
        &self,
        is_wanted: impl Fn(&Part) -> bool,
        now: Instant,
    ) -> Vec<WorkerUsage> {
        let known = self.known.lock();
        let usage = known.values().filter(|w| w.is_live(now)).map(|worker| {
            let mounts = || {
                let all = worker.mounts.iter().flat_map(parts);
                all.filter_map(|(part, counters)| is_wanted(&part).then_some(counters))
            };
            WorkerUsage {
                info: worker.info.clone(),
                tiers: worker.tiers.clone(),
                traffic: mounts().filter_map(|counters| counters.traffic).sum(),
                cached_bytes: mounts()
                    .map(|counters| counters.cached_bytes)
                    .fold(0, u64::saturating_add),
                at_cache_limit: mounts().any(|counters| counters.at_cache_limit),
            }
        });
        usage.collect()
    }

    /// What the live workers have reported for each mount and claim.
    pub(crate) fn usage(&self, now: Instant) -> BTreeMap<Part, ReportedUsage> {
        let mut usage = BTreeMap::<Part, ReportedUsage>::new();
        for worker in self.known.lock().values().filter(|w| w.is_live(now)) {
            for (part, counters) in worker.mounts.iter().flat_map(parts) {
                usage.entry(part).or_default().add(worker.info.id, counters);
            }
        }
        usage
    }

    /// The secondary stores that workers may still ask.
    pub(crate) fn secondaries(&self, now: Instant) -> BTreeSet<(MountId, u64)> {
        let known = self.known.lock();
        let recent = known.values().filter(|w| now < w.seen + MAYBE_RUNNING);
        recent
            .flat_map(|w| &w.mounts)
            .flat_map(|m| m.secondaries.iter().map(|id| (MountId(m.mount), *id)))
            .collect()
    }

    /// The different mount tables that live workers use, each with the digests of its settings.
    pub(crate) fn settings(&self, now: Instant) -> BTreeSet<BTreeMap<MountId, u64>> {
        let table = |worker: &Known| {
            let mounts = worker.mounts.iter().filter(|it| it.settings != 0);
            mounts.map(|it| (MountId(it.mount), it.settings)).collect()
        };
        self.known
            .lock()
            .values()
            .filter(|w| w.is_live(now))
            .map(table)
            .collect()
    }

    /// The dirty files of a mount on the live workers, by directory.
    pub(crate) fn dirty(&self, mount: MountId, now: Instant) -> Vec<v1::DirtyFiles> {
        let known = self.known.lock();
        let mounts = known
            .values()
            .filter(|w| w.is_live(now))
            .flat_map(|w| &w.mounts);
        mounts
            .filter(|m| m.mount == mount.0)
            .flat_map(|m| m.dirty.clone())
            .collect()
    }

    /// Whether the store of a mount asks a worker to slow down.
    pub(crate) fn is_throttled(&self, mount: MountId) -> bool {
        let known = self.known.lock();
        let now = Instant::now();
        known
            .values()
            .filter(|w| w.is_live(now))
            .flat_map(|w| &w.mounts)
            .any(|m| m.mount == mount.0 && m.is_throttled)
    }

    /// Resolves when each worker has sent a heartbeat since the call, or counts as dead.
    pub(crate) async fn reported(&self) {
        let start = Instant::now();
        self.settled().await;
        while self
            .known
            .lock()
            .values()
            .any(|w| w.seen < start + IN_FLIGHT && w.is_live(Instant::now()))
        {
            sleep_until((Instant::now() + IN_FLIGHT).into()).await;
        }
    }

    /// All known workers, also dead ones, in the order of ids. The [roster](super::roster) has their names.
    pub(crate) fn report(&self, now: Instant) -> Vec<v1::report_response::WorkerReport> {
        let known = self.known.lock();
        let report = |w: &Known| v1::report_response::WorkerReport {
            worker: Some(to_wire(&w.info)),
            tiers: w.tiers.clone(),
            counters: Some(w.counters),
            heartbeat_age_ms: now.saturating_duration_since(w.seen).as_millis() as u64,
            name: String::new(),
            is_dead: !w.is_live(now),
        };
        known.values().map(report).collect()
    }

    /// All known workers, each with whether it is live.
    pub(super) fn registered(&self, now: Instant) -> BTreeMap<WorkerId, (KnownWorker, bool)> {
        let row = |w: &Known| KnownWorker {
            address: w.info.address.to_string(),
            node: w.node.clone(),
            host_name: w.host_name.clone(),
        };
        let known = self.known.lock();
        known
            .iter()
            .map(|(id, w)| (*id, (row(w), w.is_live(now))))
            .collect()
    }

    /// How long this master has been leading.
    pub(super) fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.settling.lock().begun)
    }
}

fn is_plausible(tiers: &[v1::Tier], mounts: &[v1::MountCounters]) -> bool {
    let total = tiers
        .iter()
        .map(|tier| tier.quota.max(tier.used))
        .fold(0, u64::saturating_add);
    let mounts = mounts.iter().map(|m| m.cached_bytes.max(m.home_bytes));
    mounts.chain([total]).all(|bytes| bytes <= BYTES_MAX)
}

#[cfg(test)]
mod tests;
