//! Fetches bytes that the cache lacks: from the file's home workers, then from the under store. A scratch file has
//! one source, the worker that holds it.
//!
//! One [`Fetch`] serves fills and uncached reads alike. When a source fails, it continues with the
//! next one at the same offset. Permits are separate for each kind of source: a request to another
//! worker may wait there for a request to the under store, but never the other way round, so two
//! workers cannot deadlock.

use crate::{metrics::Metrics, upload};
use bytes::Bytes;
use forebay_client::{Error, Result, Topology, WorkerPool};
use forebay_proto::{convert::code_of, v1};
use forebay_rpc::Dialer;
use forebay_types::{Address, Code, FileRef, MountId, WorkerId};
use forebay_ufs::UnderStore;
use futures::{Stream, StreamExt};
use limiter::{Permit, RequestLimiter, Unanswered};
use mounted_store::MountedStore;
use parking_lot::Mutex;
use schedule::{Limits, Urgency};
use std::{
    collections::{HashMap, VecDeque},
    fmt,
    future::Future,
    ops::Range,
    pin::Pin,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::{Notify, Semaphore, watch},
    time::{sleep, timeout},
};

pub mod limiter;
pub mod mounted_store;
pub mod schedule;

/// Home workers tried before the under store.
const MAX_HOMES: usize = 2;
/// A worker that sends nothing for this long has failed for this request …
const PEER_SILENCE: Duration = Duration::from_secs(5);
/// … and is avoided for this long.
const PEER_PENALTY: Duration = Duration::from_secs(5);
/// How long the holder of a scratch file is retried, which is enough for its restart, …
const HOLDER_WAIT: Duration = Duration::from_secs(10);
/// … and how often.
const HOLDER_RETRY: Duration = Duration::from_millis(250);
/// How long to wait for the mount of a file to appear in the topology.
const MOUNT_WAIT: Duration = Duration::from_secs(3);
/// Each kind of source gets one part in this many of the memory budget.
const LIMITER_SHARE: u64 = 4;
/// Concurrent requests to each kind of source, of which one mount gets at most 64.
pub const MAX_REQUESTS: usize = 80;
/// Memory that one request may hold: bytes received and not yet written.
pub const REQUEST_MEMORY: u64 = 1 << 20;

#[derive(Clone, Default)]
pub struct View {
    pub topology: Arc<Topology>,
    pub mounts: HashMap<MountId, Arc<MountedStore>>,
}

/// Which sources a request may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Home workers, then the under store.
    Peers,
    /// Only the under store, because another worker asks this one as the file's home.
    Origin,
}

pub struct Sources {
    pub(crate) own: WorkerId,
    view: watch::Sender<Arc<View>>,
    pub(crate) workers: WorkerPool,
    /// Workers to avoid, per mount: one that waits for the under store of a mount still serves the
    /// others.
    avoid: Mutex<HashMap<(WorkerId, MountId), Instant>>,
    peers: RequestLimiter,
    origin: RequestLimiter,
    metrics: Metrics,
    outdated: Notify,
    /// Parts of uploads that may be in memory.
    pub(crate) upload_room: Semaphore,
}

impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sources")
            .field("own", &self.own)
            .finish_non_exhaustive()
    }
}

impl Sources {
    /// The sources of worker `own`. Their requests hold at most half of `memory` bytes.
    pub fn new(dialer: &Dialer, own: WorkerId, memory: u64, metrics: Metrics) -> Sources {
        let limits = Limits {
            requests: MAX_REQUESTS,
            bytes: memory / LIMITER_SHARE,
        };
        Sources {
            own,
            view: watch::Sender::default(),
            workers: WorkerPool::new(dialer),
            avoid: Mutex::default(),
            peers: RequestLimiter::new(limits),
            origin: RequestLimiter::new(limits),
            metrics,
            outdated: Notify::new(),
            upload_room: upload::room(memory),
        }
    }

    pub fn view(&self) -> Arc<View> {
        self.view.borrow().clone()
    }

    pub fn set_view(&self, view: View) {
        for limiter in [&self.peers, &self.origin] {
            limiter.retain_mounts(|mount| view.mounts.contains_key(&mount));
        }
        self.view.send_replace(Arc::new(view));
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
        let steps = self.steps(&file, range.start, reach);
        Fetch {
            sources: self.clone(),
            file,
            range,
            urgency,
            steps,
            permit: None,
            current: None,
            failed: None,
            deadline: None,
        }
    }

    /// To be called when a waiting request has become urgent.
    pub fn reprioritize(&self) {
        self.peers.reprioritize();
        self.origin.reprioritize();
    }

    /// Better home workers than this one, except those to avoid, then the under store.
    fn steps(&self, file: &FileRef, offset: u64, reach: Reach) -> VecDeque<Step> {
        let mut steps = VecDeque::new();
        let view = self.view();
        if let Some(content) = file.scratch_content() {
            let holder = view
                .topology
                .workers
                .iter()
                .find(|w| w.id == content.worker);
            steps.extend(holder.map(|w| Step::Peer(w.id, w.address.clone())));
            return steps;
        }
        if reach == Reach::Peers && !file.is_isolated && view.topology.workers.len() > 1 {
            let homes = view.topology.homes(file.id, offset);
            let now = Instant::now();
            let mut avoid = self.avoid.lock();
            avoid.retain(|_, until| *until > now);
            let homes = homes
                .into_iter()
                .take(MAX_HOMES)
                .take_while(|w| w.id != self.own);
            steps.extend(
                homes
                    .filter(|w| !avoid.contains_key(&(w.id, file.mount)))
                    .map(|w| Step::Peer(w.id, w.address.clone())),
            );
        }
        steps.push_back(Step::Origin);
        steps
    }

    /// The workers for the replicas of a dirty file: the successors of this one on the ring of ids, so that one holder
    /// has all its files and can store them in order. `None`: there are fewer than `count`.
    pub(crate) fn holders(&self, mount: MountId, count: usize) -> Option<Vec<u64>> {
        let (view, avoid, now) = (self.view(), self.avoid.lock(), Instant::now());
        let is_usable = |id: &WorkerId| {
            *id != self.own && avoid.get(&(*id, mount)).is_none_or(|until| *until <= now)
        };
        let mut ids: Vec<_> = view
            .topology
            .workers
            .iter()
            .map(|worker| worker.id)
            .filter(is_usable)
            .map(|id| id.0)
            .collect();
        ids.sort_by_key(|id| id.wrapping_sub(self.own.0));
        ids.get(..count).map(<[u64]>::to_vec)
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
            None => Box::pin(self.wait_for(mount)).await,
        }
    }

    pub(crate) async fn store_of(&self, mount: MountId) -> Result<Arc<dyn UnderStore>> {
        let opened = self.mounted(mount).await?.store().await;
        if opened.is_err() {
            // Its settings may have changed.
            self.suspect();
        }
        opened
    }

    async fn wait_for(&self, mount: MountId) -> Result<Arc<MountedStore>> {
        self.suspect();
        let mut views = self.view.subscribe();
        let known = timeout(
            MOUNT_WAIT,
            views.wait_for(|v| v.mounts.contains_key(&mount)),
        )
        .await;
        match known {
            Ok(Ok(view)) => Ok(view.mounts[&mount].clone()),
            _ => Err(Error::new(
                Code::NotFound,
                format!(
                    "mount {mount} is not in the mount table: it was unmounted, or the master is unreachable"
                ),
            )),
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Peer(WorkerId, Address),
    Origin,
}

type Pieces = Pin<Box<dyn Stream<Item = Result<Bytes>> + Send>>;

/// A range of a file, being fetched.
pub struct Fetch {
    sources: Arc<Sources>,
    file: Arc<FileRef>,
    /// The bytes not received yet.
    range: Range<u64>,
    urgency: Arc<Urgency>,
    /// The remaining sources.
    steps: VecDeque<Step>,
    /// For the current source; before there is one, for the first of `steps`.
    permit: Option<Permit>,
    current: Option<(Step, Pieces)>,
    failed: Option<Error>,
    /// Until when the holder of a scratch file is retried.
    deadline: Option<Instant>,
}

impl Fetch {
    /// Waits for the permit to ask the first source, but does not ask it yet.
    pub async fn admit(&mut self) -> Result<()> {
        while self.permit.is_none()
            && let Some(step) = self.steps.front()
        {
            let limiter = match step {
                Step::Peer(..) => &self.sources.peers,
                Step::Origin => &self.sources.origin,
            };
            let memory = (self.range.end - self.range.start).min(REQUEST_MEMORY);
            match limiter
                .acquire(self.file.mount, &self.urgency, memory)
                .await
            {
                Ok(permit) => self.permit = Some(permit),
                Err(Unanswered) if matches!(step, Step::Peer(..)) => {
                    self.steps.retain(|step| matches!(step, Step::Origin));
                }
                Err(Unanswered) => {
                    let text = format!(
                        "the under store of mount {} is not responding",
                        self.file.mount
                    );
                    return Err(Error::new(Code::Timeout, text));
                }
            }
        }
        Ok(())
    }

    /// The next bytes; `None` at the end of the range.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        while !self.range.is_empty() {
            let Some((step, pieces)) = &mut self.current else {
                self.open().await?;
                continue;
            };
            if let Some(permit) = &mut self.permit {
                permit.ask();
            }
            let piece = match step {
                Step::Peer(..) => in_time(pieces.next()).await,
                Step::Origin => Ok(pieces.next().await),
            };
            let failure = match piece {
                Ok(Some(Ok(mut bytes))) => {
                    if let Some(permit) = &mut self.permit {
                        permit.answered();
                    }
                    let left = self.range.end - self.range.start;
                    bytes.truncate(left.min(bytes.len() as u64) as usize);
                    self.range.start += bytes.len() as u64;
                    self.deadline = None;
                    match step {
                        Step::Peer(..) => &self.sources.metrics.bytes_from_peers,
                        Step::Origin => &self.sources.metrics.bytes_from_ufs,
                    }
                    .inc_by(bytes.len() as u64);
                    if self.range.is_empty() && matches!(step, Step::Peer(..)) {
                        // Dropping an answer before its end resets the stream, and `h2` closes a connection, with all
                        // requests on it, when it has counted 1,024 resets.
                        let _end = in_time(pieces.next()).await;
                    }
                    return Ok(Some(bytes));
                }
                Ok(Some(Err(error))) | Err(error) => error,
                Ok(None) => Error::new(
                    Code::Unavailable,
                    "the source sent fewer bytes than requested",
                ),
            };
            let step = step.clone();
            self.failed(&step, failure)?;
        }
        self.current = None;
        self.permit = None;
        Ok(None)
    }

    /// Asks the next source, and waits for the head of its answer. [`Fetch::next`] does so when it has to.
    pub(crate) async fn open(&mut self) -> Result<()> {
        if self.steps.is_empty() {
            let none = || Error::new(Code::Unavailable, "no reachable source has the file");
            let error = self.failed.take().unwrap_or_else(none);
            let now = Instant::now();
            let is_late = now >= *self.deadline.get_or_insert(now + HOLDER_WAIT);
            if self.file.scratch_content().is_none() || !error.code.is_transient() || is_late {
                return Err(error);
            }
            self.permit = None;
            self.sources.suspect();
            sleep(HOLDER_RETRY).await;
            self.steps = self
                .sources
                .steps(&self.file, self.range.start, Reach::Peers);
            return Ok(());
        }
        self.admit().await?;
        let Some(step) = self.steps.pop_front() else {
            return Ok(());
        };
        if let Some(permit) = &mut self.permit {
            permit.ask();
        }
        let opened = match &step {
            Step::Peer(_, address) => Box::pin(self.ask_peer(address)).await,
            Step::Origin => self.ask_origin().await,
        };
        match opened {
            Ok(pieces) => self.current = Some((step, pieces)),
            Err(error) => self.failed(&step, error)?,
        }
        Ok(())
    }

    /// Handles the failure of a source. Returns the error if there is no other source to try.
    fn failed(&mut self, step: &Step, error: Error) -> Result<()> {
        self.current = None;
        if let Some(permit) = &mut self.permit {
            if error.code.is_transient() {
                permit.failed();
            } else {
                permit.answered();
            }
        }
        if let Step::Peer(worker, _) = step
            && error.code != Code::Stale
        {
            self.sources.avoid(*worker, self.file.mount, &error);
            self.failed = Some(error);
            if self
                .steps
                .front()
                .is_some_and(|next| matches!(next, Step::Origin))
            {
                self.permit = None;
            }
            return Ok(());
        }
        self.permit = None;
        Err(error)
    }

    async fn ask_peer(&mut self, address: &Address) -> Result<Pieces> {
        let request = v1::ReadRequest {
            file: Some(v1::FileRef::from((*self.file).clone())),
            offset: self.range.start,
            length: self.range.end - self.range.start,
            from_peer: true,
        };
        let mut worker = self.sources.workers.get(address);
        let address = address.clone();
        let wrong = move |status: tonic::Status| {
            let text = format!("worker {address}: {}", status.message());
            Error::new(code_of(&status), text)
        };
        let answer = in_time(worker.read(request)).await?.map_err(&wrong)?;
        Ok(answer
            .into_inner()
            .map(move |r| r.map(|r| r.data).map_err(&wrong))
            .boxed())
    }

    async fn ask_origin(&mut self) -> Result<Pieces> {
        let store = self.sources.store_of(self.file.mount).await?;
        self.sources.metrics.ufs_requests.inc();
        let body = store
            .read(&self.file.key, self.range.clone(), &self.file.fingerprint)
            .await;
        Ok(body
            .map_err(|error| from_ufs(&error))?
            .bytes
            .map(|piece| piece.map_err(|error| from_ufs(&error)))
            .boxed())
    }
}

pub(crate) fn from_ufs(error: &forebay_ufs::Error) -> Error {
    Error::new(error.code, forebay_types::error::chain(error))
}

async fn in_time<T>(answer: impl Future<Output = T>) -> Result<T> {
    let late = |_| Error::new(Code::Timeout, "the worker sent nothing for some seconds");
    timeout(PEER_SILENCE, answer).await.map_err(late)
}
