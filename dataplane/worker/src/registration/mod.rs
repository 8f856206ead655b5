//! Worker registration and heartbeats. The worker registers with the master, reports its state, and
//! receives mounts and other workers. This module knows nothing about caches: a [`Registrant`]
//! provides the report.
//!
//! A master may have thousands of workers. So it sets the interval of the heartbeats, unchanged
//! parts of the report are omitted, the topology is requested only when a heartbeat announced a
//! change or the worker found it outdated, and all intervals are jittered.

use anyhow::bail;
use forebay_client::{
    Error, Master, Topology, TopologyCache,
    call::{jittered, share},
};
use forebay_proto::v1::{
    HeartbeatRequest, HeartbeatResponse, MountCounters, RegisterRequest, Tier, Worker,
    WorkerCounters,
};
use forebay_service::Shutdown;
use forebay_types::{Ino, Level};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

pub(crate) mod homes;
pub(crate) mod reporter;

/// Shortest interval between requests for the topology …
const TOPOLOGY_INTERVAL: Duration = Duration::from_millis(250);
/// … and with many workers, this part of the heartbeat interval.
const TOPOLOGY_SHARE: u32 = 4;
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(5);
/// Limits of the heartbeat interval that a master may set, in milliseconds.
const HEARTBEAT_LIMITS_MS: std::ops::RangeInclusive<u64> = 100..=60_000;
/// Interval between attempts to reach the master at start.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// A worker to be registered.
#[async_trait::async_trait]
pub trait Registrant: Send + Sync + 'static {
    fn worker(&self) -> Worker;
    /// The cluster it belongs to, if it was ever registered.
    fn cluster(&self) -> Option<String>;
    /// Binds it to a cluster. Fails if it belongs to another.
    fn bind(&self, cluster: &str) -> anyhow::Result<()>;

    /// Takes what the masters answer to its first registration, for [`Registrant::worker`].
    fn set_joined_s(&self, _joined_s: u64) {}
    /// The connection to the leader was interrupted, so the masters may have another state by now.
    fn doubt_ids(&self) {}
    /// Records the feature level of the cluster.
    fn set_level(&self, _level: Level) {}

    /// Takes the first inode since the cluster was last restored, and that of the leader's term.
    fn set_first_inos(&self, _era: Ino, _term: Ino) {}

    fn tiers(&self) -> Vec<Tier>;
    fn counters(&self) -> WorkerCounters;
    /// Counters per mount, ordered by ID.
    fn mounts(&self) -> Vec<MountCounters>;
    async fn apply_topology(&self, topology: &Arc<Topology>);
    /// Waits until the topology seems outdated.
    async fn topology_outdated(&self);
}

/// The state last reported to the master.
#[derive(Clone, Debug, Default, PartialEq)]
struct Report {
    tiers: Vec<Tier>,
    counters: WorkerCounters,
    mounts: Vec<MountCounters>,
}

impl Report {
    fn of(worker: &impl Registrant) -> Report {
        Report {
            tiers: worker.tiers(),
            counters: worker.counters(),
            mounts: worker.mounts(),
        }
    }

    /// The parts that differ from `before`; the rest of the request is empty.
    fn changes_since(&self, before: &Report) -> HeartbeatRequest {
        HeartbeatRequest {
            tiers: changed(&self.tiers, &before.tiers),
            counters: (self.counters != before.counters).then_some(self.counters),
            mounts: changed(&self.mounts, &before.mounts),
            ..HeartbeatRequest::default()
        }
    }
}

/// The whole list if it has changed, else nothing.
fn changed<T: Clone + PartialEq>(now: &[T], before: &[T]) -> Vec<T> {
    if now == before {
        Vec::new()
    } else {
        now.to_vec()
    }
}

/// A worker and its masters.
pub struct Registration<N> {
    master: Master,
    topology: TopologyCache,
    worker: N,
    /// The heartbeat interval in milliseconds; 0 before the master has set it.
    interval: AtomicU64,
    /// Notified when the master has a newer topology.
    changed: Notify,
}

impl<N: Registrant> Registration<N> {
    pub fn new(master: Master, worker: N) -> Registration<N> {
        let topology = TopologyCache::new(master.clone());
        Registration {
            master,
            topology,
            worker,
            interval: AtomicU64::new(0),
            changed: Notify::new(),
        }
    }

    /// Registers and applies the topology, waiting for the master as long as necessary. Then keeps
    /// both up to date in the background.
    pub async fn start(self, shutdown: &Shutdown) -> anyhow::Result<()> {
        let mut complained = false;
        let (reported, first) = loop {
            match self.register_first().await {
                Ok(registered) => break registered,
                Err(error) if is_transient(&error) => {
                    if !std::mem::replace(&mut complained, true) {
                        tracing::warn!(%error, "waiting for the master");
                    }
                }
                Err(error) => return Err(error),
            }
            tokio::select! {
                () = shutdown.begun() => bail!("stopped before the master answered"),
                () = sleep(RETRY_INTERVAL) => {}
            }
        };
        self.worker.apply_topology(&first).await;
        let registration = Arc::new(self);
        shutdown.spawn(registration.clone().send_heartbeats(reported));
        shutdown.spawn(registration.follow(first));
        Ok(())
    }

    async fn register_first(&self) -> anyhow::Result<(Report, Arc<Topology>)> {
        Ok((self.register().await?, self.topology.get().await?))
    }

    /// Keeps the topology up to date.
    async fn follow(self: Arc<Self>, mut last: Arc<Topology>) {
        loop {
            tokio::select! {
                () = self.changed.notified() => {}
                () = self.worker.topology_outdated() => {}
            }
            let changed = self.refresh_topology(&mut last).await;
            let pause = TOPOLOGY_INTERVAL.max(self.interval() / TOPOLOGY_SHARE);
            sleep(jittered(pause, share())).await;
            if !changed {
                // The master may not have had the new one yet.
                self.refresh_topology(&mut last).await;
            }
        }
    }

    /// Fetches the topology and applies it. Returns whether it has changed.
    async fn refresh_topology(&self, last: &mut Arc<Topology>) -> bool {
        let Ok(topology) = self.topology.refresh().await else {
            return false;
        };
        let changed = !Arc::ptr_eq(&topology, last);
        if changed {
            self.worker.apply_topology(&topology).await;
            *last = topology;
        }
        changed
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(self.interval.load(Ordering::Relaxed))
    }

    fn set_interval(&self, heartbeat_ms: u64) {
        let interval = heartbeat_ms.clamp(*HEARTBEAT_LIMITS_MS.start(), *HEARTBEAT_LIMITS_MS.end());
        self.interval.store(interval, Ordering::Relaxed);
    }

    /// Registers the worker; returns what was reported.
    async fn register(&self) -> anyhow::Result<Report> {
        self.worker.doubt_ids();
        let worker = self.worker.worker();
        let reported = Report::of(&self.worker);
        let request = RegisterRequest {
            worker: Some(worker.clone()),
            cluster: self.worker.cluster().unwrap_or_default(),
            tiers: reported.tiers.clone(),
            counters: Some(reported.counters),
            heartbeat_ms: self.interval.load(Ordering::Relaxed),
            mounts: reported.mounts.clone(),
            level: Level::HIGHEST.0,
            host_name: rustix::system::uname()
                .nodename()
                .to_string_lossy()
                .into_owned(),
        };
        let register = || {
            let mut registry = self.master.registry();
            let request = request.clone();
            async move { registry.register(request).await }
        };
        let answer = self
            .master
            .retrying_in_background("register", register)
            .await?
            .into_inner();
        if let Some(why) = Level(answer.cluster_level).refuse_cluster() {
            anyhow::bail!(why);
        }
        self.worker.set_level(Level(answer.cluster_level));
        if answer.joined_s != worker.joined_s {
            self.worker.set_joined_s(answer.joined_s);
        }
        self.worker.bind(&answer.cluster)?;
        self.worker
            .set_first_inos(Ino(answer.first_ino), Ino(answer.term_first_ino));
        tracing::info!(worker = %format_args!("{:016x}", worker.id), cluster = answer.cluster, "registered");
        self.set_interval(answer.heartbeat_ms);
        Ok(reported)
    }

    async fn send_heartbeats(self: Arc<Self>, mut reported: Report) {
        // Spreads the heartbeats of workers that registered at the same time.
        sleep(self.interval().mul_f64(share())).await;
        loop {
            let now = Report::of(&self.worker);
            match timeout(HEARTBEAT_TIMEOUT, self.heartbeat(&now, &reported)).await {
                Ok(Ok(answer)) if answer.known => {
                    reported = now;
                    self.worker.set_level(Level(answer.cluster_level));
                    self.set_interval(answer.heartbeat_ms);
                    if answer.topology.is_some() && answer.topology != self.topology.version() {
                        // Workers with different topologies may both fetch the same page from the
                        // under store.
                        self.changed.notify_one();
                    }
                }
                Ok(Ok(_)) => match self.register().await {
                    Ok(all) => reported = all,
                    Err(error) => {
                        tracing::warn!(error = %format!("{error:#}"), "cannot register again");
                    }
                },
                Ok(Err(error)) => tracing::debug!(%error, "heartbeat failed"),
                Err(_) => {
                    self.worker.doubt_ids();
                    tracing::debug!("heartbeat timed out");
                }
            }
            sleep(jittered(self.interval(), share())).await;
        }
    }

    /// Sends a heartbeat with the changes. The response says whether the master knows the worker,
    /// and its topology version.
    async fn heartbeat(
        &self,
        now: &Report,
        before: &Report,
    ) -> forebay_client::Result<HeartbeatResponse> {
        let request = HeartbeatRequest {
            worker: self.worker.worker().id,
            heartbeat_ms: self.interval.load(Ordering::Relaxed),
            ..now.changes_since(before)
        };
        let beat = || {
            let mut registry = self.master.registry();
            let request = request.clone();
            async move {
                registry
                    .heartbeat(request)
                    .await
                    .inspect_err(|_| self.worker.doubt_ids())
            }
        };
        Ok(self
            .master
            .retrying_in_background("heartbeat", beat)
            .await?
            .into_inner())
    }
}

fn is_transient(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<Error>()
        .is_some_and(|e| e.code.is_transient())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_are_reported() {
        let tier = |used| Tier {
            used,
            ..Tier::default()
        };
        let reported = |used, ufs_requests, opens| Report {
            mounts: vec![MountCounters {
                mount: 3,
                opens,
                ..MountCounters::default()
            }],
            tiers: vec![tier(used)],
            counters: WorkerCounters {
                ufs_requests,
                ..WorkerCounters::default()
            },
        };
        let before = reported(1, 1, 1);
        assert_eq!(before.changes_since(&before), HeartbeatRequest::default());
        let changed = reported(2, 1, 1).changes_since(&before);
        assert_eq!((changed.tiers, changed.counters), (vec![tier(2)], None));
        let changed = reported(1, 2, 1).changes_since(&before);
        assert!(changed.tiers.is_empty() && changed.mounts.is_empty());
        assert!(changed.counters.is_some_and(|c| c.ufs_requests == 2));
        let changed = reported(1, 1, 2).changes_since(&before);
        assert!(changed.tiers.is_empty() && changed.counters.is_none());
        assert_eq!((changed.mounts[0].mount, changed.mounts[0].opens), (3, 2));
    }
}
