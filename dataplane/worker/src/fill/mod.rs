//! Fills cached files: missing bytes are fetched once, however many readers wait for them.
//!
//! A file with readers has one [`FileFill`]: the page fills in progress and the read streams
//! observed. Missing pages that no page fill covers get new ones; contiguous pages are joined.
//! Bytes are written to the sparse file as they arrive, and a reader continues as soon as its own
//! range is there, before the page is complete or in the index. A page fill has no owner: it
//! continues when the reader that caused it is gone.

use crate::{
    metrics::Metrics,
    source::{Fetch, Reach, Sources},
};
use bytes::Bytes;
use forebay_ahead::{Guess, bytes::Planner};
use forebay_cache::{CachedFile, PageWriter, Store};
use forebay_client::{Error, Result, disk::Disk};
use forebay_service::Shutdown;
use forebay_types::{Code, FileId, FileRef, MountId, PAGE_SIZE, page::EXTENT_SIZE};
use futures::{
    TryFutureExt,
    future::{BoxFuture, try_join},
};
pub(crate) use page_fill::joined;
use page_fill::{FillOutcome, PageFill};
use parking_lot::Mutex;
use payoff::Payoff;
use quick_cache::sync::Cache;
use std::{
    collections::{BTreeSet, HashMap},
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{
    sync::{Notify, RwLock},
    task::yield_now,
    time::{sleep, timeout},
};
use touch::Touches;

mod demand;
mod page_fill;
mod payoff;
mod touch;

/// Largest write to the disk, in bytes.
const WRITE: usize = 256 << 10;
/// After the under store has reported that the file changed, reads of missing pages fail for this
/// long without another request.
const STALE_MEMORY: Duration = Duration::from_secs(3);
/// How long a read waits for the worker of a scratch file, which is enough for its restart.
const RESTART_WAIT: Duration = Duration::from_secs(10);
/// How long a read waits for the worker of a held file, which is enough for a holder to take over.
const TAKEOVER_WAIT: Duration = Duration::from_secs(45);
/// How often such a worker is tried.
const RETRY: Duration = Duration::from_millis(500);
/// How long a fill waits for space …
const ROOM_WAIT: Duration = Duration::from_millis(300);
/// … and after waiting in vain, for how long no other fill waits.
const ROOM_DESPAIR: Duration = Duration::from_secs(1);
/// New change times of its file that one page fill outlives. The kubelet sets two.
const TOUCHES: u32 = 4;
const SHARDS: usize = 64;
/// Files whose new keys are remembered.
const MOVED: usize = 4096;

/// Called when the file has changed in the under store, before any reader gets the error. Returns another reference
/// if the same bytes have moved to another key. It also gets the generation of the mount in which they were missed.
pub type OnStale =
    Arc<dyn Fn(Arc<FileRef>, u64) -> BoxFuture<'static, Option<FileRef>> + Send + Sync>;

/// How the caller of [`FillHandle::ensure`] reads the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Access {
    /// What to fetch ahead.
    pub pattern: Pattern,
    /// Which sources may be used.
    pub reach: Reach,
    /// Whether a reader waits for the bytes.
    pub urgent: bool,
}

/// What is known about the next reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pattern {
    /// Nothing: derive it from the reads so far.
    Observed,
    /// Everything up to this offset will be read in order.
    Until(u64),
    /// Nobody has asked for the bytes, which are fetched in order up to this offset.
    Guessed(u64, Guess),
}

impl Access {
    /// A read on this node.
    pub const LOCAL: Access = Access {
        pattern: Pattern::Observed,
        reach: Reach::Peers,
        urgent: true,
    };
}

/// One shard of the files with readers.
type Shard = Mutex<HashMap<FileId, Arc<FileFill>>>;

/// Fills the files of a store.
pub struct Filler {
    store: Arc<Store>,
    sources: Arc<Sources>,
    disk: Disk,
    metrics: Metrics,
    shutdown: Shutdown,
    on_stale: OnStale,
    /// Files of renamed directories. Their readers go on with the references that they have.
    moved: Cache<FileId, Arc<FileRef>>,
    touches: Touches,
    pub(crate) payoff: Payoff,
    room: Notify,
    /// Until then, no fill waits for space, because the last one did so in vain.
    /// Per mount, because the limit of one tenant says nothing about the room for others.
    no_room_until: Mutex<HashMap<MountId, Instant>>,
    files: Box<[Shard]>,
}

impl fmt::Debug for Filler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Filler")
    }
}

/// A file with readers.
struct FileFill {
    file_ref: Arc<FileRef>,
    file: Arc<CachedFile>,
    state: Mutex<FillState>,
    /// Read while pages are fetched, and written while they are compared with another version.
    fetching: RwLock<()>,
}

struct FillState {
    fills: Vec<Arc<PageFill>>,
    planner: Planner,
    stale_until: Option<Instant>,
    /// The extents from which something was fetched. Their homes count the first request as a use.
    extents: BTreeSet<u64>,
}

/// A reference to the fill of a file; the fill ends with the last one.
pub struct FillHandle {
    filler: Arc<Filler>,
    /// `None` only during drop.
    file_fill: Option<Arc<FileFill>>,
    /// The page fill that [`FillHandle::request`] has started.
    requested: Option<Arc<PageFill>>,
}

impl FillHandle {
    fn file_fill(&self) -> &Arc<FileFill> {
        self.file_fill.as_ref().expect("taken only by drop")
    }
}

impl Clone for FillHandle {
    fn clone(&self) -> FillHandle {
        FillHandle {
            filler: self.filler.clone(),
            file_fill: self.file_fill.clone(),
            requested: None,
        }
    }
}

impl Drop for FillHandle {
    fn drop(&mut self) {
        let Some(file_fill) = self.file_fill.take() else {
            return;
        };
        let id = file_fill.file.id();
        let mut files = self.filler.shard(id).lock();
        // The table and this handle hold one reference each, so this is the last handle.
        let own = files.get(&id).is_some_and(|f| Arc::ptr_eq(f, &file_fill));
        let last = own && Arc::strong_count(&file_fill) == 2;
        drop(file_fill);
        let entry = if last { files.remove(&id) } else { None };
        drop(files);
        drop(entry);
    }
}

impl Filler {
    /// Fills run on the current runtime.
    pub fn new(
        store: Arc<Store>,
        sources: Arc<Sources>,
        disk: Disk,
        metrics: Metrics,
        on_stale: OnStale,
        shutdown: Shutdown,
    ) -> Filler {
        let files = (0..SHARDS).map(|_| Mutex::default()).collect();
        Filler {
            store,
            sources,
            disk,
            payoff: Payoff::new(metrics.clone()),
            metrics,
            shutdown,
            on_stale,
            moved: Cache::new(MOVED),
            touches: Touches::new(),
            room: Notify::new(),
            no_room_until: Mutex::default(),
            files,
        }
    }

    /// Joins the fill of a file, on which the caller must hold a lease.
    pub fn join(self: &Arc<Self>, file: &Arc<CachedFile>, file_ref: &Arc<FileRef>) -> FillHandle {
        let mut files = self.shard(file.id()).lock();
        let file_fill = match files.get(&file.id()) {
            Some(file_fill) if Arc::ptr_eq(&file_fill.file, file) => file_fill.clone(),
            // None yet, or one for a file that was dropped meanwhile; its readers keep that one.
            _ => {
                let state = Mutex::new(FillState {
                    fills: Vec::new(),
                    planner: Planner::new(file_ref, self.sources.memory),
                    stale_until: None,
                    extents: BTreeSet::new(),
                });
                let file_fill = FileFill {
                    file_ref: file_ref.clone(),
                    file: file.clone(),
                    state,
                    fetching: RwLock::new(()),
                };
                let file_fill = Arc::new(file_fill);
                files.insert(file.id(), file_fill.clone());
                file_fill
            }
        };
        FillHandle {
            filler: self.clone(),
            file_fill: Some(file_fill),
            requested: None,
        }
    }

    /// Wakes fills that wait for space.
    pub fn made_room(&self) {
        self.room.notify_waiters();
    }

    fn shard(&self, id: FileId) -> &Shard {
        let hash = id.ino.0.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ id.version.0;
        &self.files[(hash >> 32) as usize % SHARDS]
    }

    /// Fetches and writes the bytes of a page fill.
    async fn run(&self, file_fill: &FileFill, fill: &PageFill, reach: Reach) -> FillOutcome {
        let _lease = self.store.lease(&file_fill.file);
        let mut file_ref = self.located(&file_fill.file_ref);
        let extent = fill.bytes.start / EXTENT_SIZE;
        let is_use = file_fill.state.lock().extents.insert(extent);
        let mut touches = 0;
        let mut failing = None;
        loop {
            let fetching = file_fill.fetching.read().await;
            // Other workers have the earlier version.
            let (source, reach) = match self.touches.continued(file_ref.id) {
                Some(later) => (later, Reach::Store),
                None => (file_ref.clone(), reach),
            };
            let range = fill.bytes.clone();
            let urgency = fill.urgency.clone();
            let fetch = self.sources.fetch(source.clone(), range, reach, urgency);
            let mut fetch = fetch.counted(is_use);
            let written = match self.begin(&mut fetch, file_fill, fill).await {
                Ok(writer) => self.transfer(&mut fetch, writer, fill).await,
                Err(error) => Err(error),
            };
            let generation = fetch.generation;
            drop((fetch, fetching));
            let error = match written {
                Ok(()) => return FillOutcome::Done,
                Err(FillError::Cache(error)) => {
                    tracing::debug!(file = %file_fill.file.id(), %error, "cannot cache a file");
                    return FillOutcome::NotCached;
                }
                Err(FillError::Source(error)) => error,
            };
            match self
                .source_failed(&file_ref, generation, error, &mut failing)
                .await
            {
                Ok(moved) => file_ref = moved,
                Err(error) => {
                    touches += 1;
                    let goes_on = error.code == Code::Stale
                        && touches <= TOUCHES
                        && Box::pin(self.outlive_touch(file_fill, &source)).await;
                    if !goes_on {
                        return FillOutcome::Failed(error);
                    }
                }
            }
        }
    }

    /// Space is reserved only once the request may be sent, and the request is sent only if there is space.
    /// A small file that a reader waits for is created while its request is under way; others when their bytes are there,
    /// which costs less.
    async fn begin(
        &self,
        fetch: &mut Fetch,
        file_fill: &FileFill,
        fill: &PageFill,
    ) -> std::result::Result<PageWriter, FillError> {
        fetch.admit().await.map_err(FillError::Source)?;
        let writer = self.writer(file_fill, fill).map_err(FillError::Cache);
        let size = file_fill.file.size();
        if size > PAGE_SIZE || !self.store.has_room(&file_fill.file.share(), size) {
            return writer.await;
        }
        if !fill.urgency.is_urgent()
            && let Ok(lazy) = self.store.lazy_writer(&file_fill.file)
        {
            return Ok(lazy);
        }
        let ((), writer) = try_join(fetch.open().map_err(FillError::Source), writer).await?;
        Ok(writer)
    }

    /// Where the bytes of a file were found last.
    pub(crate) fn located(&self, file: &Arc<FileRef>) -> Arc<FileRef> {
        self.moved.get(&file.id).unwrap_or_else(|| file.clone())
    }

    /// Passes on an error of a source. That a file has changed is reported to the master first. If it has only moved, or if
    /// its worker may return, this returns where to fetch it. `failing`: when this read first missed that worker.
    pub(crate) async fn source_failed(
        &self,
        file: &Arc<FileRef>,
        generation: u64,
        error: Error,
        failing: &mut Option<Instant>,
    ) -> Result<Arc<FileRef>> {
        // An upload, a drain or a holder may have moved the content.
        let is_out_of_reach = file.scratch_content().is_some() && error.code.is_transient();
        if error.code != Code::Stale && !is_out_of_reach {
            return Err(error);
        }
        if let Some(moved) = (self.on_stale)(file.clone(), generation).await {
            let moved = Arc::new(moved);
            self.moved.insert(file.id, moved.clone());
            return Ok(moved);
        }
        if !is_out_of_reach {
            self.metrics.stale_fills.inc();
            return Err(error);
        }
        if failing.get_or_insert_with(Instant::now).elapsed() >= self.patience(file.mount) {
            return Err(error);
        }
        self.sources.suspect();
        sleep(RETRY).await;
        Ok(file.clone())
    }

    /// How long a read waits for the only worker that has a content.
    fn patience(&self, mount: MountId) -> Duration {
        let view = self.sources.view();
        match view.mounts.get(&mount) {
            Some(mounted) if !mounted.spec().is_scratch() => TAKEOVER_WAIT,
            _ => RESTART_WAIT,
        }
    }

    /// A writer for the pages of a fill. If there is no space, it waits briefly for eviction, which
    /// costs less than reading without the cache.
    async fn writer(
        &self,
        file_fill: &FileFill,
        fill: &PageFill,
    ) -> std::result::Result<PageWriter, forebay_cache::Error> {
        let deadline = Instant::now() + ROOM_WAIT;
        let mount = file_fill.file.mount();
        loop {
            let room = self.room.notified();
            let store = self.store.clone();
            let file = file_fill.file.clone();
            let bytes = fill.bytes.clone();
            let error = match self.disk.run(move || store.writer(&file, bytes)).await {
                Err(error @ forebay_cache::Error::NoSpace(_)) => error,
                done => return done,
            };
            let now = Instant::now();
            if self
                .no_room_until
                .lock()
                .get(&mount)
                .is_some_and(|until| now < *until)
            {
                return Err(error);
            }
            if timeout(deadline - now, room).await.is_err() {
                let mut mounts = self.no_room_until.lock();
                mounts.retain(|_, until| now < *until);
                mounts.insert(mount, Instant::now() + ROOM_DESPAIR);
                return Err(error);
            }
        }
    }

    async fn transfer(
        &self,
        fetch: &mut Fetch,
        mut writer: PageWriter,
        fill: &PageFill,
    ) -> std::result::Result<(), FillError> {
        while let Some(mut bytes) = fetch.next().await.map_err(FillError::Source)? {
            while !bytes.is_empty() {
                let piece = bytes.split_to(bytes.len().min(WRITE));
                writer = self.write(writer, piece).await.map_err(FillError::Cache)?;
                if fill.advance(writer.position()) && writer.position() < fill.bytes.end {
                    // Let the reader run first: its task may be queued on this thread.
                    yield_now().await;
                }
            }
        }
        Ok(())
    }

    async fn write(
        &self,
        mut writer: PageWriter,
        piece: Bytes,
    ) -> std::result::Result<PageWriter, forebay_cache::Error> {
        self.disk
            .write(piece.len(), move || writer.write(&piece).map(|()| writer))
            .await
    }
}

enum FillError {
    Cache(forebay_cache::Error),
    Source(Error),
}

/// Finishes a page fill when dropped, even if its task is cancelled.
struct RunningFill {
    handle: FillHandle,
    fill: Arc<PageFill>,
    outcome: Option<FillOutcome>,
}

impl RunningFill {
    async fn run(mut self, reach: Reach) {
        let filler = &self.handle.filler;
        let outcome = filler.run(self.handle.file_fill(), &self.fill, reach).await;
        self.outcome = Some(outcome);
    }
}

impl Drop for RunningFill {
    fn drop(&mut self) {
        let stopped =
            || FillOutcome::Failed(Error::new(Code::Unavailable, "the worker is stopping"));
        let outcome = self.outcome.take().unwrap_or_else(stopped);
        {
            let mut state = self.handle.file_fill().state.lock();
            state.fills.retain(|f| !Arc::ptr_eq(f, &self.fill));
            if matches!(&outcome, FillOutcome::Failed(error) if error.code == Code::Stale) {
                state.stale_until = Some(Instant::now() + STALE_MEMORY);
            }
        }
        self.fill.finish(outcome);
    }
}
