//! Fetches bytes that the cache lacks: from other workers, then from the under store. A scratch file has one source, the
//! worker that holds it.
//!
//! [`route`] chooses the sources, and one [`Fetch`] serves fills and uncached reads alike. A request that waits at
//! another worker holds a permit here, so each [`Lane`] has its own, and a worker answers a request only with permits of
//! a lower lane. Otherwise two workers could deadlock.

use crate::{
    activity::{Activity, Use},
    clock,
    metrics::Metrics,
};
use forebay_ahead::bytes::Pace;
use forebay_cache::Share;
use forebay_client::{Error, Homes, Result, Topology, WorkerPool, placement::EXTENT_SIZE};
use forebay_proto::v1::Traffic;
use forebay_rpc::Dialer;
use forebay_types::{Code, FileId, FileRef, MountId, WorkerId, caching::CacheSettings};
use forebay_ufs::UnderStore;
use limiter::RequestLimiter;
use mounted_store::MountedStore;
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use route::{Ask, Lane, RELAY_LANES, Step};
use schedule::{Limits, Urgency};
use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    fmt,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::{Notify, watch},
    time::timeout,
};

mod fetch;
pub mod limiter;
pub mod mounted_store;
mod route;
pub mod schedule;

pub use fetch::Fetch;
pub use route::Reach;

/// Files are fetched through the broadcast tree for this long after their home was busy, …
const CROWDED_FOR: Duration = Duration::from_mins(1);
/// … and this many are remembered.
const CROWDED_FILES: usize = 1024;
/// Mounts of which the speed of requests is remembered.
const PACED_MOUNTS: usize = 1024;
/// A store counts as throttled for this long after a read has failed for that reason.
const THROTTLED_FOR: Duration = Duration::from_secs(30);
/// A worker that has failed is avoided for this long.
const PEER_PENALTY: Duration = Duration::from_secs(5);
/// How long to wait for the mount of a file to appear in the topology.
const MOUNT_WAIT: Duration = Duration::from_secs(3);
/// Requests to homes get one part in this many of the memory budget, as do those to under stores, …
const LIMITER_SHARE: u64 = 4;
/// … and each other lane gets this. Hardly ever are more than a few of them in use.
const SMALL_SHARE: u64 = 32;
/// Concurrent requests to each kind of source, at least and at most; memory decides. One mount gets four fifths.
const REQUESTS: [u64; 2] = [80, 320];
/// The addresses of this many homes fit into a packet of the local socket.
const MAX_REFERRED_EXTENTS: u64 = 128;
/// Memory that one request may hold: bytes received and not yet written.
pub const REQUEST_MEMORY: u64 = 1 << 20;

#[derive(Clone, Default)]
pub struct View {
    pub topology: Arc<Topology>,
    pub mounts: HashMap<MountId, Arc<MountedStore>>,
    pub settings: BTreeMap<MountId, Arc<CacheSettings>>,
}

pub struct Sources {
    pub(crate) own: WorkerId,
    view: watch::Sender<Arc<View>>,
    /// The feature level of the cluster, as of the last heartbeat.
    pub(crate) level: Mutex<forebay_types::Level>,
    pub(crate) workers: WorkerPool,
    /// Workers to avoid, per mount: one that waits for the under store of a mount still serves the
    /// others.
    avoid: Mutex<HashMap<(WorkerId, MountId), Instant>>,
    throttled: Mutex<HashMap<MountId, Instant>>,
    failed_reads: Mutex<HashMap<MountId, u64>>,
    /// By [`Lane::index`].
    limiters: Vec<RequestLimiter>,
    /// When the homes of files were busy.
    crowded: Cache<FileId, Instant>,
    paces: Cache<MountId, Pace>,
    metrics: Metrics,
    pub(crate) activity: Arc<Activity>,
    outdated: Notify,
    /// The budget of the worker, in bytes.
    pub(crate) memory: u64,
}

impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sources")
            .field("own", &self.own)
            .finish_non_exhaustive()
    }
}

impl Sources {
    /// The sources of worker `own`. Their requests share `memory` bytes with the rest of the worker.
    pub fn new(dialer: &Dialer, own: WorkerId, memory: u64, metrics: Metrics) -> Sources {
        let lanes = [Lane::Origin, Lane::Cached, Lane::Home].into_iter();
        let limiter = |lane| {
            let share = match lane {
                Lane::Origin | Lane::Home => LIMITER_SHARE,
                Lane::Cached | Lane::Relay(_) => SMALL_SHARE,
            };
            RequestLimiter::new(Limits {
                requests: (memory / share / REQUEST_MEMORY).clamp(REQUESTS[0], REQUESTS[1])
                    as usize,
                bytes: memory / share,
            })
        };
        Sources {
            own,
            view: watch::Sender::default(),
            level: Mutex::new(forebay_types::Level::FLOOR),
            workers: WorkerPool::new(dialer),
            avoid: Mutex::default(),
            throttled: Mutex::default(),
            failed_reads: Mutex::default(),
            limiters: lanes
                .chain((1..=RELAY_LANES).map(Lane::Relay))
                .map(limiter)
                .collect(),
            crowded: Cache::new(CROWDED_FILES),
            paces: Cache::new(PACED_MOUNTS),
            metrics,
            activity: Arc::default(),
            outdated: Notify::new(),
            memory,
        }
    }

    pub fn view(&self) -> Arc<View> {
        self.view.borrow().clone()
    }

    pub fn set_view(&self, view: View) {
        for limiter in &self.limiters {
            limiter.retain_mounts(|mount| view.mounts.contains_key(&mount));
        }
        for (id, mounted) in &view.mounts {
            let user = Arc::downgrade(mounted);
            self.activity
                .secondaries
                .watch(*id, mounted.spec().secondary(), user);
        }
        self.view.send_replace(Arc::new(view));
    }

    /// Counts that a program, a load or another worker wants a file.
    pub(crate) fn count_use(&self, file: &FileRef, by: Use) {
        if by == (Use::Open { is_whole: true }) {
            self.metrics.opens_whole.inc();
            self.metrics.bytes_opened_whole.inc_by(file.size());
            // The kernel may read it without anybody's knowledge.
            self.metrics.bytes_read.inc_by(file.size());
        }
        self.activity
            .used(file, self.share(file.mount, file.place()), by, || {
                let topology = &self.view().topology;
                file.is_isolated
                    || topology.workers.len() <= 1
                    || topology
                        .homes(file.id, 0)
                        .first()
                        .is_some_and(|home| home.id == self.own)
            });
    }

    /// Requests a newer topology.
    pub fn suspect(&self) {
        self.outdated.notify_one();
    }

    /// Waits until the topology seems outdated: a worker failed or a mount is missing.
    pub async fn outdated(&self) {
        self.outdated.notified().await;
    }

    /// Fetches `range` of `file` (not empty, within the file). Sends no request before it is
    /// polled.
    pub fn fetch(
        self: &Arc<Self>,
        file: Arc<FileRef>,
        range: Range<u64>,
        reach: Reach,
        urgency: Arc<Urgency>,
    ) -> Fetch {
        Fetch::new(self.clone(), file, range, reach, urgency)
    }

    /// To be called when a waiting request has become urgent.
    pub fn reprioritize(&self) {
        self.limiters.iter().for_each(RequestLimiter::reprioritize);
    }

    /// The sources of the bytes at an offset, in the order in which they are asked.
    fn steps(&self, file: &FileRef, offset: u64, reach: Reach) -> VecDeque<Step> {
        let view = self.view();
        let topology = &view.topology;
        let only = |id: WorkerId, ask| {
            let worker = topology.workers.iter().find(|worker| worker.id == id);
            worker
                .map(|worker| Step::peer(worker, ask))
                .into_iter()
                .collect()
        };
        if let Some(content) = file.scratch_content() {
            return only(content.worker, Ask::Scratch);
        }
        let is_refused = || {
            let settings = view.settings.get(&file.mount);
            settings.is_some_and(|it| !it.treatment(file.place(), file.size()).is_admitted)
        };
        let is_crowded = || {
            self.crowded
                .get(&file.id)
                .is_some_and(|at| at.elapsed() < CROWDED_FOR)
        };
        let reach = match reach {
            Reach::Holder(holder) => return only(holder, Ask::Cached),
            _ if file.is_isolated || topology.workers.len() <= 1 => Reach::Store,
            Reach::Peers if is_refused() => Reach::Store,
            Reach::Peers if is_crowded() => Reach::Tree { hops: 0 },
            reach => reach,
        };
        let now_s = u64::from(clock::now_s());
        let is_new = |worker: &Arc<_>| route::is_new(worker, now_s) && worker.id == self.own;
        if reach == Reach::Store || reach == Reach::Origin && !topology.workers.iter().any(is_new) {
            return [Step::Origin].into();
        }
        route::route(&topology.homes(file.id, offset), self.own, reach, now_s)
    }

    /// The homes from which a reader on this node may fetch a file by itself. `None` if there is more to do than to ask them.
    pub(crate) fn homes_for_reader(&self, file: &FileRef) -> Option<Homes> {
        let home = |extent| match self
            .steps(file, extent * EXTENT_SIZE, Reach::Peers)
            .pop_front()?
        {
            Step::Peer(worker, address, Ask::Home) if !self.is_avoided(worker, file.mount) => {
                Some(address)
            }
            _ => None,
        };
        let extents = Some(file.size().div_ceil(EXTENT_SIZE))
            .filter(|count| file.is_located() && (1..=MAX_REFERRED_EXTENTS).contains(count))?;
        Some(Homes {
            worker: self.own,
            zone: self.view().topology.zone().name.clone(),
            addresses: (0..extents).map(home).collect::<Option<_>>()?,
        })
    }

    /// Counts what a program reads of a file that was not completely cached when it was opened.
    pub(crate) fn count_read(&self, share: Share, bytes: u64) {
        let read = Traffic {
            bytes_read: bytes,
            ..Traffic::default()
        };
        self.activity.count(share, read);
        self.metrics.bytes_read.inc_by(bytes);
    }

    fn count_from_store(&self, file: &FileRef, bytes: u64) {
        self.metrics.bytes_from_ufs.inc_by(bytes);
        let share = self.share(file.mount, file.place());
        if self.activity.received_from_store(file.id, share, bytes) {
            self.metrics.bytes_missed.inc_by(bytes);
        }
    }

    pub(crate) fn count_from_peers(&self, share: Share, bytes: u64) {
        let received = Traffic {
            bytes_from_peers: bytes,
            ..Traffic::default()
        };
        self.activity.count(share, received);
        self.metrics.bytes_from_peers.inc_by(bytes);
    }

    /// The share for which the traffic of a file is counted.
    pub(crate) fn share(&self, mount: MountId, key: &[u8]) -> Share {
        let view = self.view();
        let claim = view
            .settings
            .get(&mount)
            .and_then(|it| it.claims.around(key));
        Share {
            mount,
            claim: claim.cloned(),
        }
    }

    /// The reads that the store of each mount has failed.
    pub(crate) fn failed_reads(&self) -> HashMap<MountId, u64> {
        let mut failed = self.failed_reads.lock();
        let view = self.view();
        failed.retain(|mount, _| view.mounts.contains_key(mount));
        failed.clone()
    }

    fn note_throttled(&self, mount: MountId, error: &Error) {
        if self
            .throttled
            .lock()
            .insert(mount, Instant::now())
            .is_none()
        {
            tracing::warn!(%mount, %error, "the store asks to slow down");
        }
    }

    /// The mounts whose stores ask to slow down.
    pub(crate) fn throttled(&self) -> Vec<MountId> {
        let mut throttled = self.throttled.lock();
        throttled.retain(|_, at| at.elapsed() < THROTTLED_FOR);
        throttled.keys().copied().collect()
    }

    fn is_avoided(&self, worker: WorkerId, mount: MountId) -> bool {
        let mut avoid = self.avoid.lock();
        let now = Instant::now();
        avoid.retain(|_, until| *until > now);
        avoid.contains_key(&(worker, mount))
    }

    /// The workers for the replicas of a dirty file: the successors of this one on the ring of ids, so that one holder
    /// has all its files and can store them in order. With separate zones, those of other zones come first. `None`: there are fewer than `count`.
    pub(crate) fn holders(&self, mount: MountId, count: usize) -> Option<Vec<u64>> {
        let view = self.view();
        let avoid = self.avoid.lock();
        let now = Instant::now();
        let is_usable = |id: &WorkerId| {
            *id != self.own && avoid.get(&(*id, mount)).is_none_or(|until| *until <= now)
        };
        let zone = view.topology.zone();
        let usable = view.topology.workers.iter().filter(|it| is_usable(&it.id));
        let mut workers: Vec<_> = usable.collect();
        workers.sort_by_key(|worker| {
            let fails_together = zone.is_separate && worker.zone.name == zone.name;
            (fails_together, worker.id.0.wrapping_sub(self.own.0))
        });
        Some(workers.get(..count)?.iter().map(|it| it.id.0).collect())
    }

    pub(crate) fn avoid(&self, worker: WorkerId, mount: MountId, error: &Error) {
        tracing::debug!(%worker, %error, "worker failed; trying the next source");
        self.metrics.peer_failures.inc();
        self.avoid
            .lock()
            .insert((worker, mount), Instant::now() + PEER_PENALTY);
        self.suspect();
    }

    pub(crate) async fn mounted(&self, mount: MountId) -> Result<Arc<MountedStore>> {
        let known = self.view.borrow().mounts.get(&mount).cloned();
        match known {
            Some(mounted) => Ok(mounted),
            None => Box::pin(self.wait_for(mount, None)).await.ok_or_else(|| {
                let text = format!(
                    "mount {mount} is not in the mount table: it was unmounted, or the master is unreachable"
                );
                Error::new(Code::NotFound, text)
            }),
        }
    }

    /// The generation of a mount as this worker knows it; 0: not at all.
    pub(crate) fn generation(&self, mount: MountId) -> u64 {
        self.view
            .borrow()
            .mounts
            .get(&mount)
            .map_or(0, |mounted| mounted.generation)
    }

    pub(crate) async fn store_of(&self, mount: MountId) -> Result<Arc<dyn UnderStore>> {
        self.open(&mut self.mounted(mount).await?).await
    }

    /// The store of a mount. If the masters no longer have its credentials, `mounted` gets the new settings first.
    pub(crate) async fn open(
        &self,
        mounted: &mut Arc<MountedStore>,
    ) -> Result<Arc<dyn UnderStore>> {
        let mut opened = mounted.store().await;
        if opened
            .as_ref()
            .is_err_and(|error| error.code == Code::Stale)
            && let Some(newer) = Box::pin(self.wait_for(mounted.id, Some(mounted))).await
        {
            *mounted = newer;
            opened = mounted.store().await;
        }
        opened.map_err(|error| {
            // Its settings may have changed.
            self.suspect();
            match error.code {
                // Callers would take it for the change of a file.
                Code::Stale => Error::new(Code::Unavailable, error.message),
                _ => error,
            }
        })
    }

    /// Asks for the topology, and waits until it has the mount, with other settings than `outdated`.
    async fn wait_for(
        &self,
        mount: MountId,
        outdated: Option<&Arc<MountedStore>>,
    ) -> Option<Arc<MountedStore>> {
        let is_new = |found: &Arc<_>| outdated.is_none_or(|old| !Arc::ptr_eq(old, found));
        let find = || {
            self.view
                .borrow()
                .mounts
                .get(&mount)
                .cloned()
                .filter(is_new)
        };
        self.await_mount(find).await
    }

    /// Gives the news of a mount time to arrive, until `find` has found it.
    pub(crate) async fn await_mount<T>(&self, find: impl Fn() -> Option<T>) -> Option<T> {
        self.suspect();
        let mut views = self.view.subscribe();
        let found = async {
            loop {
                if let Some(found) = find() {
                    return Some(found);
                }
                views.changed().await.ok()?;
            }
        };
        timeout(MOUNT_WAIT, found).await.ok()?
    }
}

pub(crate) fn from_ufs(error: &forebay_ufs::Error) -> Error {
    Error::new(error.code, forebay_types::error::chain(error))
}
