//! Reads files of other nodes: pages streamed from their home workers, with read-ahead.

mod budget;
mod hinted;
mod home;
mod keep;
mod put;

pub use budget::ReadAhead;
pub use hinted::Hinted;
pub use home::HomeReader;
pub use keep::Kept;

use crate::{
    Error, Homes, Result, Topology, TopologyCache, WorkerPool, call::error_of, local::LocalReader,
    master::Master, placement::EXTENT_SIZE,
};
use budget::{MountUsage, Reservation};
use bytes::{Bytes, BytesMut};
use forebay_ahead::bytes::Planner;
use forebay_concurrency::Backoff;
use forebay_proto::v1;
use forebay_rpc::{Dialer, STREAM_WINDOW};
use forebay_types::{
    Address, Addresses, Code, FileId, FileRef, MountId,
    page::{PAGE_SIZE, PageIndex, bytes_of, page_len, pages_of},
};
use futures::TryStreamExt as _;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};
use tokio::{sync::watch, time::timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Most pages asked for in one request of read-ahead.
const RUN: u32 = 4;
/// The most files with read-ahead; beyond, the least recently read one is dropped.
const FILES: usize = 1_024;
/// How long the homes are retried, with a fresh topology each time: long enough for a restart of the only worker.
const RETRY_LIMIT: Duration = Duration::from_secs(15);
/// After this time without data the next home is tried, although the worker may answer pings: it hangs, or waits for an
/// under store that does.
const SILENCE: Duration = Duration::from_secs(10);
/// Replaces [`SILENCE`] where the worker of this node takes over, which waits by itself.
const HOME_SILENCE: Duration = Duration::from_secs(2);
/// Between two rounds.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(1));
/// A page that is being fetched; `None` until it has arrived.
type PendingPage = watch::Receiver<Option<Bytes>>;

/// Reads files of other nodes: pages streamed from their home workers, with read-ahead.
pub struct RemoteReader {
    inner: Arc<Inner>,
    /// Ends the read-ahead under way.
    _alive: DropGuard,
    ended: CancellationToken,
}

struct Inner {
    /// A worker in this process, which is asked in place of the homes.
    own: OnceLock<Arc<dyn LocalReader>>,
    topology: TopologyCache,
    workers: WorkerPool,
    budget: ReadAhead,
    files: Mutex<Files>,
}

#[derive(Default)]
struct Files {
    open: HashMap<FileId, FileReadAhead>,
    /// How much of the budget the files of each mount use.
    usage: HashMap<MountId, MountUsage>,
    clock: u64,
}

/// The read-ahead of one file.
struct FileReadAhead {
    planner: Planner,
    pages: BTreeMap<PageIndex, (PendingPage, Reservation)>,
    used: u64,
}

#[derive(Clone, Copy)]
struct Wanted<'a> {
    file: &'a FileRef,
    homes: Option<&'a Homes>,
    /// It is no further use of the file.
    is_continued: bool,
}

/// Pages to fetch in one request, and where to put them.
struct Run {
    pages: Range<PageIndex>,
    slots: Vec<watch::Sender<Option<Bytes>>>,
}

impl RemoteReader {
    /// A reader that reads ahead as far as the `budget` goes. Must be called within a tokio runtime.
    pub fn new(dialer: &Dialer, masters: impl Into<Addresses>, budget: &ReadAhead) -> RemoteReader {
        let ended = CancellationToken::new();
        let dialer = dialer.for_one_cluster();
        RemoteReader {
            inner: Arc::new(Inner {
                own: OnceLock::new(),
                topology: TopologyCache::new(Master::new(&dialer, masters)),
                workers: WorkerPool::new(&dialer),
                budget: budget.clone(),
                files: Mutex::default(),
            }),
            _alive: ended.clone().drop_guard(),
            ended,
        }
    }

    /// Reads through a worker in this process from now on.
    pub fn use_own(&self, worker: Arc<dyn LocalReader>) {
        self.inner.own.get_or_init(|| worker);
    }

    pub async fn topology(&self) -> Result<Arc<Topology>> {
        self.inner.topology.get().await
    }

    pub fn has_own(&self) -> bool {
        self.inner.own.get().is_some()
    }

    /// The bytes of a range (cut at the end of the file), from the best home that answers.
    pub async fn read(&self, file: &FileRef, range: Range<u64>) -> Result<Bytes> {
        self.read_from(file, None, range).await
    }

    /// With `homes`, only those are asked, and once.
    async fn read_from(
        &self,
        file: &FileRef,
        homes: Option<&Arc<Homes>>,
        range: Range<u64>,
    ) -> Result<Bytes> {
        let range = range.start..range.end.min(file.size());
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        // Workers count the first request after an open as a use.
        let mut is_continued = self.inner.files.lock().open.contains_key(&file.id);
        let (pending, runs) = self.inner.plan(file, &range);
        for run in runs {
            let is_continued = std::mem::replace(&mut is_continued, true);
            let inner = self.inner.clone();
            let file = file.clone();
            let ended = self.ended.clone();
            let homes = homes.cloned();
            tokio::spawn(async move {
                tokio::select! {
                    () = ended.cancelled() => {}
                    () = inner.fill(Wanted { file: &file, homes: homes.as_deref(), is_continued }, run) => {}
                }
            });
        }
        if let Some(pending) = pending {
            match assemble(pending, &range).await {
                Some(bytes) => return Ok(bytes),
                None if homes.is_some() => {
                    return Err(Error::new(Code::Unavailable, "read-ahead failed"));
                }
                None => {}
            }
        }
        self.inner
            .collect(
                Wanted {
                    file,
                    homes: homes.map(Arc::as_ref),
                    is_continued,
                },
                range,
            )
            .await
    }

    /// Drops the read-ahead of a file that is no longer open.
    pub fn forget(&self, file: &FileRef) {
        self.inner.files.lock().open.remove(&file.id);
    }
}

impl Inner {
    /// The pages of the range, if all are being fetched, and what else to fetch.
    fn plan(&self, file: &FileRef, range: &Range<u64>) -> (Option<Vec<PendingPage>>, Vec<Run>) {
        let mut files = self.files.lock();
        let usage = files.usage(file.mount);
        let FileReadAhead { planner, pages, .. } = files.entry(file);
        let wanted = planner.read_uncached(range);
        pages.retain(|page, _| planner.expects(&bytes_of(*page..page + 1, file.size())));
        let wanted = wanted.map_or_default(|wanted| pages_of(wanted, file.size()));
        let mut runs = self.start(file, &usage, pages, wanted.clone());
        // When the budget is used up, each read would otherwise free one page, and send a request for one.
        let needed = pages_of(range.clone(), file.size());
        let can_wait = |Run { pages, .. }: &mut Run| {
            pages.start >= needed.end && pages.end < wanted.end && pages.end - pages.start < RUN
        };
        for page in runs.pop_if(can_wait).into_iter().flat_map(|run| run.pages) {
            pages.remove(&page);
        }
        let pending = needed
            .map(|page| pages.get(&page).map(|(pending, _)| pending.clone()))
            .collect();
        (pending, runs)
    }

    /// Makes slots for the pages of `wanted` that are not being fetched yet, as far as the budget goes.
    fn start(
        &self,
        file: &FileRef,
        usage: &MountUsage,
        pages: &mut BTreeMap<PageIndex, (PendingPage, Reservation)>,
        wanted: Range<PageIndex>,
    ) -> Vec<Run> {
        let mut runs: Vec<Run> = Vec::new();
        for page in wanted {
            if pages.contains_key(&page) {
                continue;
            }
            let Some(reservation) = self.budget.reserve(usage, page_len(file.size(), page)) else {
                break;
            };
            let (slot, pending) = watch::channel(None);
            pages.insert(page, (pending, reservation));
            match runs.last_mut() {
                Some(run) if run.pages.end == page && run.pages.len() < RUN as usize => {
                    run.pages.end += 1;
                    run.slots.push(slot);
                }
                _ => runs.push(Run {
                    pages: page..page + 1,
                    slots: vec![slot],
                }),
            }
        }
        runs
    }

    /// Fetches a run. Slots that stay empty when it fails make their readers fetch for themselves.
    async fn fill(&self, wanted: Wanted<'_>, run: Run) {
        let file = wanted.file;
        let size = file.size();
        let mut numbers = run.pages.clone();
        let mut slots = run.slots.into_iter();
        let mut page = BytesMut::new();
        let take = |mut chunk: Bytes| {
            while !chunk.is_empty() {
                let whole = page_len(size, numbers.start) as usize;
                if page.is_empty() && chunk.len() >= whole {
                    // The usual case: a chunk is a page, and is not copied.
                    deliver(&mut slots, &mut numbers, chunk.split_to(whole));
                    continue;
                }
                let part = chunk.split_to(chunk.len().min(whole - page.len()));
                page.reserve(whole - page.len());
                page.extend_from_slice(&part);
                if page.len() == whole {
                    deliver(&mut slots, &mut numbers, page.split().freeze());
                }
            }
        };
        if let Err(error) = self
            .fetch(wanted, bytes_of(run.pages.clone(), size), take)
            .await
        {
            tracing::debug!(file = %file.id, %error, "read-ahead failed");
            let mut files = self.files.lock();
            if let Some(ahead) = files.open.get_mut(&file.id) {
                ahead
                    .pages
                    .retain(|n, (c, _)| !run.pages.contains(n) || c.borrow().is_some());
            }
        }
    }

    async fn collect(&self, wanted: Wanted<'_>, range: Range<u64>) -> Result<Bytes> {
        let mut chunks = Vec::new();
        self.fetch(wanted, range, |chunk| chunks.push(chunk))
            .await?;
        Ok(joined(chunks))
    }

    /// Passes the bytes of `range` to `take`, in order, from the best home that answers. If one breaks off, another
    /// continues from there.
    async fn fetch(
        &self,
        wanted: Wanted<'_>,
        range: Range<u64>,
        mut take: impl FnMut(Bytes),
    ) -> Result<()> {
        let file = wanted.file;
        if let Some(own) = self.own.get() {
            return own.read(file, range).await.map(take);
        }
        let mut at = range.start;
        if let Some(homes) = wanted.homes {
            while at < range.end {
                let home = homes
                    .addresses
                    .get((at / EXTENT_SIZE) as usize)
                    .ok_or_else(|| Error::new(Code::Internal, "an extent has no home"))?;
                self.stream(wanted, &homes.zone, home, &mut at, range.end, &mut take)
                    .await?;
            }
            return Ok(());
        }
        let end = Instant::now() + RETRY_LIMIT;
        let mut rounds = 0;
        let mut topology = self.topology.get().await?;
        loop {
            let mut failure = None;
            let zone = &topology.zone().name;
            let mut homes = topology.sources(file, at).into_iter();
            while at < range.end {
                let Some(home) = homes.next() else { break };
                match self
                    .stream(wanted, zone, &home.address, &mut at, range.end, &mut take)
                    .await
                {
                    // The next extent has homes of its own.
                    Ok(()) => homes = topology.sources(file, at).into_iter(),
                    Err(error) if error.code == Code::Stale => return Err(error),
                    Err(error) => failure = Some(error),
                }
            }
            if at >= range.end {
                return Ok(());
            }
            let failure = failure.unwrap_or_else(|| {
                let why = if file.is_isolated {
                    "an isolated Dataset needs a worker on this node"
                } else {
                    "the cluster has no live worker"
                };
                let text = format!("read of {}: {why}", file.id);
                Error::new(Code::Unavailable, text)
            });
            if !failure.code.is_transient() || Instant::now() >= end {
                return Err(failure);
            }
            rounds += 1;
            tokio::time::sleep(BACKOFF.after(rounds)).await;
            topology = self.topology.refresh().await?;
        }
    }

    /// Advances `at` up to `end`, or to the end of its extent. `zone`: that of this node.
    async fn stream(
        &self,
        Wanted {
            file,
            homes,
            is_continued,
        }: Wanted<'_>,
        zone: &str,
        home: &Address,
        at: &mut u64,
        end: u64,
        take: &mut impl FnMut(Bytes),
    ) -> Result<()> {
        let failed = |status| error_of(home, "read", &status);
        let end = end.min((*at / EXTENT_SIZE + 1) * EXTENT_SIZE);
        let request = v1::ReadRequest {
            file: Some(file.clone().into()),
            offset: *at,
            length: end - *at,
            is_continued,
            from_peer: homes.is_some(),
            worker: homes.map_or(0, |homes| homes.worker.0),
            zone: zone.to_owned(),
            ..v1::ReadRequest::default()
        };
        let limit = if homes.is_some() {
            HOME_SILENCE
        } else {
            SILENCE
        };
        let mut pieces = in_time(home, limit, self.workers.read(home, request))
            .await?
            .map_err(failed)?;
        while let Some(mut data) = in_time(home, limit, pieces.try_next())
            .await?
            .map_err(failed)?
        {
            data.truncate(usize::try_from(end - *at).unwrap_or(usize::MAX));
            *at += data.len() as u64;
            take(data);
        }
        if *at == end {
            return Ok(());
        }
        Err(Error::new(
            Code::Unavailable,
            format!("read at {home}: the stream ended early"),
        ))
    }
}

/// The answer of a worker, or a timeout.
async fn in_time<T>(
    address: &Address,
    limit: Duration,
    answer: impl Future<Output = T>,
) -> Result<T> {
    timeout(limit, answer).await.map_err(|_| {
        let seconds = limit.as_secs();
        let text = format!("read at {address}: the worker has sent nothing for {seconds} s");
        Error::new(Code::Timeout, text)
    })
}

impl Files {
    fn usage(&mut self, mount: MountId) -> MountUsage {
        if let Some(usage) = self.usage.get(&mount) {
            return usage.clone();
        }
        self.usage.retain(|_, usage| !usage.is_idle());
        self.usage.entry(mount).or_default().clone()
    }

    fn entry(&mut self, file: &FileRef) -> &mut FileReadAhead {
        self.clock += 1;
        if self.open.len() >= FILES
            && !self.open.contains_key(&file.id)
            && let Some(oldest) = self
                .open
                .iter()
                .min_by_key(|(_, a)| a.used)
                .map(|(id, _)| *id)
        {
            self.open.remove(&oldest);
        }
        let ahead = self.open.entry(file.id).or_insert_with(|| FileReadAhead {
            // The smallest window keeps all connections to a worker busy.
            planner: Planner::new(file, 0),
            pages: BTreeMap::new(),
            used: 0,
        });
        ahead.used = self.clock;
        ahead
    }
}

fn deliver(
    slots: &mut impl Iterator<Item = watch::Sender<Option<Bytes>>>,
    numbers: &mut Range<PageIndex>,
    page: Bytes,
) {
    if let (Some(slot), Some(_)) = (slots.next(), numbers.next()) {
        // The reader may have moved on.
        let _ = slot.send(Some(page));
    }
}

/// The bytes of `range` out of its pages; `None` if one of them failed.
async fn assemble(pending: Vec<PendingPage>, range: &Range<u64>) -> Option<Bytes> {
    let first = range.start / PAGE_SIZE;
    let mut parts = Vec::with_capacity(pending.len());
    for (mut pending, number) in pending.into_iter().zip(first..) {
        let page = pending.wait_for(Option::is_some).await.ok()?.clone()?;
        let start = number * PAGE_SIZE;
        let from = range.start.saturating_sub(start) as usize;
        let to = (range.end - start).min(page.len() as u64) as usize;
        parts.push(page.slice(from..to));
    }
    Some(joined(parts))
}

fn joined(mut parts: Vec<Bytes>) -> Bytes {
    if parts.len() == 1 {
        parts.remove(0)
    } else {
        parts.concat().into()
    }
}

const _: () = assert!(
    STREAM_WINDOW as u64 >= PAGE_SIZE,
    "a page fits the window of its stream"
);
