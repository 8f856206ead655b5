//! The reader's side of a fill: starts the page fills that a range needs, and waits for them.

use super::{
    Access, FillHandle, Pattern, RunningFill,
    page_fill::{FillOutcome, PageFill, plan_fills},
};
use forebay_ahead::{Guess, bytes::Cached};
use forebay_cache::CachedFile;
use forebay_client::{Ensured, Error, Result};
use forebay_types::{Code, PAGE_SIZE, page::pages_of};
use futures::FutureExt as _;
use std::{
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;
use tracing::Instrument as _;

/// Page fills per file, queued ones included, beyond which there is no read-ahead.
const MAX_FILLS: usize = 64;
/// How often [`FillHandle::ensure_whole`] asks again for room, and after what pause.
const WHOLE_RETRIES: u32 = 20;
const WHOLE_PAUSE: Duration = Duration::from_millis(100);

enum WaitOutcome {
    There,
    NotCached,
    Failed(Error),
    /// A fill failed that had started before this reader came.
    OthersFailed,
}

/// The page fills of a read.
#[derive(Default)]
struct Plan {
    /// Those to wait for, and whether this reader has caused them.
    awaited: Vec<(Arc<PageFill>, bool)>,
    /// Those that have yet to be run.
    new: Vec<RunningFill>,
}

impl FillHandle {
    pub fn file(&self) -> &Arc<CachedFile> {
        &self.file_fill().file
    }

    /// Starts to fetch a file of one page, unless it is there or on its way.
    pub(crate) fn request(&mut self) {
        // An error shows when the bytes are needed.
        let fills = self
            .start(&(0..self.file().size()), Access::LOCAL)
            .unwrap_or_default();
        self.requested = fills
            .into_iter()
            .find_map(|(fill, own)| own.then_some(fill));
    }

    /// Fetches a file of one page before a reader needs it. The fetch gets no task of its own, and ends with this
    /// future.
    pub(crate) async fn fetch_ahead(&self, guess: Guess) {
        let access = Access {
            pattern: Pattern::Guessed(self.file().size(), guess),
            urgent: false,
            ..Access::LOCAL
        };
        let plan = self.plan(&(0..self.file().size()), access);
        if let Some(fill) = plan.unwrap_or_default().new.pop() {
            fill.run(access.reach).await;
        }
    }

    /// Waits until the bytes of `range` are in the file. Ready at the first poll if they are.
    pub async fn ensure(&self, range: Range<u64>, access: Access) -> Result<Ensured> {
        let file_fill = self.file_fill();
        let range = range.start..range.end.min(file_fill.file.size());
        if range.is_empty() {
            return Ok(Ensured::Present);
        }
        if !file_fill.file.is_verified() && !self.verify(&range).await {
            return Ok(Ensured::NotCached);
        }
        let waited = match self.wait(&range, access).await {
            // A fill that another reader started has failed, perhaps because of trouble that is
            // over by now. Try once more with a fill of our own.
            WaitOutcome::OthersFailed => self.wait(&range, access).await,
            waited => waited,
        };
        match waited {
            WaitOutcome::There => Ok(Ensured::Present),
            WaitOutcome::NotCached => Ok(Ensured::NotCached),
            WaitOutcome::Failed(error) => Err(error),
            WaitOutcome::OthersFailed => {
                let text = "fills of these bytes by other readers keep failing";
                Err(Error::new(Code::Unavailable, text))
            }
        }
    }

    /// Waits until all of the file is cached, for a caller who may be unable to read past the cache later. So the first
    /// refusal is not final: it may be that of earlier read-ahead, or eviction may need longer than a read waits.
    pub(crate) async fn ensure_whole(&self) -> Result<Ensured> {
        let attempt = || self.ensure(0..self.file().size(), Access::LOCAL);
        for _ in 0..WHOLE_RETRIES {
            if attempt().await? == Ensured::Present {
                return Ok(Ensured::Present);
            }
            sleep(WHOLE_PAUSE).await;
        }
        attempt().await
    }

    async fn wait(&self, range: &Range<u64>, access: Access) -> WaitOutcome {
        let fills = match self.start(range, access) {
            Ok(fills) => fills,
            Err(error) => return WaitOutcome::Failed(error),
        };
        if fills.is_empty() {
            let metrics = &self.filler.metrics;
            let pages = pages_of(range.clone(), self.file_fill().file.size());
            metrics.bytes_from_cache.inc_by(range.end - range.start);
            metrics
                .pages_from_cache
                .inc_by(u64::from(pages.end - pages.start));
        }
        for (fill, own) in fills {
            match fill.reached(range.end).await {
                FillOutcome::Done => {}
                FillOutcome::NotCached => return WaitOutcome::NotCached,
                FillOutcome::Failed(error) if own || error.code == Code::Stale => {
                    return WaitOutcome::Failed(error);
                }
                FillOutcome::Failed(_) => return WaitOutcome::OthersFailed,
            }
        }
        WaitOutcome::There
    }

    /// Verifies the checksums of pages in `range` that were cached by a previous process.
    async fn verify(&self, range: &Range<u64>) -> bool {
        let store = self.filler.store.clone();
        let file = self.file_fill().file.clone();
        let pages = pages_of(range.clone(), file.size());
        let verified = self
            .filler
            .disk
            .blocking(move || store.verify(&file, pages))
            .await;
        verified
            .inspect_err(|error| tracing::debug!(%error, "cannot verify a cached file"))
            .is_ok()
    }

    /// Starts the page fills that a read needs. Returns [`Plan::awaited`].
    fn start(&self, range: &Range<u64>, access: Access) -> Result<Vec<(Arc<PageFill>, bool)>> {
        let plan = self.plan(range, access)?;
        for fill in plan.new {
            // The caller may poll outside of the runtime.
            let _runtime = self.filler.disk.enter();
            let mut running = Box::pin(fill.run(access.reach).in_current_span());
            // The first poll sends the request: a reader of a small file need not wait for another thread.
            let is_hurried = access.urgent && self.file().size() <= PAGE_SIZE;
            if !is_hurried || (&mut running).now_or_never().is_none() {
                self.filler.shutdown.spawn(running);
            }
        }
        Ok(plan.awaited)
    }

    fn plan(&self, range: &Range<u64>, access: Access) -> Result<Plan> {
        let file_fill = self.file_fill();
        let mut state = file_fill.state.lock();
        let mut plan = match access.pattern {
            Pattern::Observed => state.planner.read(range, self),
            Pattern::Until(end) | Pattern::Guessed(end, _) => state.planner.read_until(range, end),
        };
        let id = file_fill.file.id();
        let wanted = &plan.wanted;
        if let Pattern::Guessed(_, guess) = access.pattern {
            plan.guess = Some(guess);
        } else if access.urgent {
            self.filler.payoff.read(id, wanted);
        }
        let missing = self.absent(wanted.clone());
        if missing.is_empty() && plan.ahead.is_empty() {
            return Ok(Plan::default());
        }
        if state
            .stale_until
            .is_some_and(|until| Instant::now() < until)
        {
            if missing.is_empty() {
                return Ok(Plan::default());
            }
            let text = format!("file {id} has changed in the under store");
            return Err(Error::new(Code::Stale, text));
        }
        let ahead = plan
            .ahead
            .into_iter()
            .filter(|_| state.fills.len() < MAX_FILLS);
        let absent = missing
            .iter()
            .cloned()
            .chain(ahead.flat_map(|it| self.absent(it)));
        // A reader does not wait for the bytes before its own.
        let (after, before): (Vec<_>, Vec<_>) = absent.partition(|it| it.start >= wanted.start);
        let busy: Vec<_> = state.fills.iter().map(|f| f.bytes.clone()).collect();
        let requests = [after, before].map(|absent| plan_fills(&absent, &busy, plan.split));
        let start = |bytes: Range<u64>| {
            let is_read = access.urgent && wanted.contains(&bytes.start);
            let unasked = if is_read { wanted.end } else { bytes.start }..bytes.end;
            if let Some(guess) = plan.guess.filter(|_| !unasked.is_empty()) {
                self.filler.payoff.fetched(id, unasked, guess);
            }
            Arc::new(PageFill::new(bytes, is_read))
        };
        let started: Vec<_> = requests.into_iter().flatten().map(start).collect();
        state.fills.extend(started.iter().cloned());
        // A fill that has just completed may still be listed; waiting for it costs nothing.
        let overlaps = |f: &PageFill| {
            let meets = |it: &Range<u64>| f.bytes.start < it.end && it.start < f.bytes.end;
            meets(range) && missing.iter().any(meets)
        };
        let others = state.fills.len() - started.len();
        let fills = state.fills.iter().enumerate().filter(|(_, f)| overlaps(f));
        let is_requested = |fill| {
            self.requested
                .as_ref()
                .is_some_and(|own| Arc::ptr_eq(own, fill))
        };
        let awaited: Vec<_> = fills
            .map(|(n, f)| (f.clone(), n >= others || is_requested(f)))
            .collect();
        drop(state);
        if access.urgent && awaited.iter().filter(|(f, _)| f.urgency.raise()).count() > 0 {
            self.filler.sources.reprioritize();
        }
        let running = |fill| RunningFill {
            handle: self.clone(),
            fill,
            outcome: None,
        };
        let new = started.into_iter().map(running).collect();
        Ok(Plan { awaited, new })
    }
}

impl Cached for FillHandle {
    fn absent(&self, bytes: Range<u64>) -> Vec<Range<u64>> {
        self.file().absent(bytes)
    }

    fn has_room(&self) -> bool {
        self.file().treatment().is_admitted && self.filler.store.has_room_to_complete(self.file())
    }
}
