//! Caches files, or parts of them, that no reader waits for.

use crate::{
    activity::Use,
    engine::Engine,
    fill::{Access, Pattern, joined},
    source::Reach,
};
use forebay_ahead::{
    Guess,
    bytes::{MAX_REQUEST, whole},
};
use forebay_cache::CachedFile;
use forebay_client::{Ensured, Error, Result};
use forebay_service::bandwidth::BandwidthLimiter;
use forebay_types::{Code, FileId, FileRef, page::EXTENT_SIZE};
use std::{ops::Range, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

/// How long the root of a broadcast waits for a child to ask, and how often it looks.
const CHILD_PATIENCE: Duration = Duration::from_secs(1);
const CHILD_POLL: Duration = Duration::from_millis(10);

/// What to load, and how.
#[derive(Clone, Debug)]
pub struct Load {
    pub file: FileRef,
    pub bytes: Vec<Range<u64>>,
    pub reach: Reach,
    /// Most bytes per second of all loads with the same limiter; 0: no limit.
    pub bandwidth: u64,
    /// Somebody wants it on this worker, so eviction keeps it without any use.
    pub is_requested: bool,
    pub pin: bool,
    /// When the copy that it is made from was cached; 0: unknown.
    pub cached_s: u32,
    /// Why a reader is expected.
    pub guess: Option<Guess>,
}

impl Load {
    /// All of a file, as a reader would get it.
    pub fn of(file: FileRef) -> Load {
        Load {
            bytes: std::iter::once(0..file.size()).collect(),
            file,
            reach: Reach::Peers,
            bandwidth: 0,
            is_requested: false,
            pin: false,
            cached_s: 0,
            guess: None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// Size of the file in bytes.
    pub bytes: u64,
    /// The pages were already there.
    pub cached_before: bool,
}

impl Engine {
    pub async fn load(&self, load: Load, limiter: &BandwidthLimiter) -> Result<Loaded> {
        let bytes = load.file.size();
        let file_ref = Arc::new(load.file);
        let mut loaded = Loaded {
            bytes,
            cached_before: true,
        };
        if self.drafts.own_scratch(&file_ref).is_some() {
            return Ok(loaded);
        }
        if load.is_requested || matches!(load.reach, Reach::Holder(_)) {
            self.loaded().await;
        }
        let lease = self.lease(&file_ref).await?;
        let file = lease.file();
        self.store.backdate(file, load.cached_s);
        if load.is_requested {
            self.store.request(file);
            self.sources.count_use(&file_ref, Use::Load);
        }
        let activity = &self.sources.activity;
        let _running = load.is_requested.then(|| activity.start_load(file_ref.id));
        let fill = self.filler.join(file, &file_ref);
        let mut has_children = matches!(load.reach, Reach::Tree { .. }) && !file_ref.is_isolated;
        for Range { mut start, end } in load
            .bytes
            .into_iter()
            .flat_map(|it| joined(file.absent(it)))
        {
            loaded.cached_before = false;
            while start < end {
                let next = (start + 1).next_multiple_of(MAX_REQUEST).min(end);
                if has_children && self.is_root(file.id(), start) {
                    has_children = self.await_children(file, start..next).await;
                    if has_children {
                        start = next;
                        continue;
                    }
                }
                limiter.acquire(next - start, load.bandwidth).await;
                let until = if load.bandwidth == 0 { end } else { next };
                let guessed = |guess| Pattern::Guessed(until, guess);
                let access = Access {
                    pattern: load.guess.map_or(Pattern::Until(until), guessed),
                    reach: load.reach,
                    urgent: false,
                };
                if fill.ensure(start..next, access).await? == Ensured::NotCached {
                    // Nobody has asked for more than the policy wants to keep.
                    if !self.store.may_grow(file, next - start) {
                        return Ok(loaded);
                    }
                    let text = format!(
                        "the cache has no room for the file ({bytes} bytes): check its quotas, and the free space that its disks must keep"
                    );
                    return Err(Error::new(Code::NoSpace, text));
                }
                start = next;
            }
        }
        if load.pin && !file.is_pinned() {
            let store = self.store.clone();
            let id = file.id();
            if let Err(error) = self.disk.blocking(move || store.set_pinned(id, true)).await {
                tracing::debug!(file = %id, %error, "a file is loaded but not pinned");
            }
        }
        Ok(loaded)
    }

    /// Whether this worker is the root of a broadcast tree with others in it.
    fn is_root(&self, file: FileId, offset: u64) -> bool {
        let view = self.sources.view();
        let homes = view.topology.homes(file, offset);
        homes.len() > 1 && homes[0].id == self.sources.own
    }

    /// Lets the requests of children fetch a range. Whatever the root has fetched ahead of them would be lost with it, and
    /// come from the under store twice. Returns `false` if they do not ask for it.
    async fn await_children(&self, file: &CachedFile, range: Range<u64>) -> bool {
        let extent = (file.id(), range.start / EXTENT_SIZE);
        let mut seen = Instant::now();
        while !file.absent(range.clone()).is_empty() {
            if self.crowds.has_relays(extent) {
                seen = Instant::now();
            } else if seen.elapsed() >= CHILD_PATIENCE {
                return false;
            }
            sleep(CHILD_POLL).await;
        }
        true
    }

    /// Loads a file where a failure only costs time later.
    pub(crate) async fn try_load(self: Arc<Self>, load: Load) {
        let id = load.file.id;
        if let Err(error) = self.load(load, &BandwidthLimiter::default()).await {
            tracing::debug!(file = %id, %error, "cannot load a file ahead");
        }
    }

    /// Starts to fetch what the format or a rule says that the reader of a file will need.
    pub(crate) fn prefetch(
        self: &Arc<Self>,
        file: &CachedFile,
        file_ref: &FileRef,
        is_model_read: bool,
    ) -> Option<AbortOnDropHandle<()>> {
        let (guess, bytes) = whole::load(
            file.treatment(),
            file.size(),
            file.tier_size(),
            is_model_read,
        )?;
        let load = Load {
            bytes,
            guess: Some(guess),
            ..Load::of(file_ref.clone())
        };
        let task = self.disk.spawn(self.clone().try_load(load));
        Some(AbortOnDropHandle::new(task))
    }
}
