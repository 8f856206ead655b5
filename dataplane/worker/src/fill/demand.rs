//! The reader's side of a fill: starts the page fills that a range needs, and waits for them.

use super::{
    Access, FillHandle, Pattern, RunningFill,
    page_fill::{FillOutcome, PageFill, plan_fills},
    prefetch::{Advice, MAX_PIECE, max_window},
};
use forebay_cache::CachedFile;
use forebay_client::{Ensured, Error, Result};
use forebay_types::{
    Code, PAGE_SIZE,
    page::{bytes_of, pages_of},
};
use futures::FutureExt as _;
use std::{ops::Range, sync::Arc, time::Instant};

/// Page fills per file, queued ones included, beyond which there is no read-ahead.
const MAX_FILLS: usize = 64;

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

    /// The same before a reader needs it. The fetch gets no task of its own, and ends with this future.
    pub(crate) async fn fetch_ahead(&self) {
        let access = Access {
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
        let (store, file) = (self.filler.store.clone(), self.file_fill().file.clone());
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
            let mut running = Box::pin(fill.run(access.reach));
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
        let size = file_fill.file.size();
        let wanted = pages_of(range.clone(), size);
        let mut state = file_fill.state.lock();
        let advice = match access.pattern {
            Pattern::Observed => state.streams.access(range.clone(), size),
            Pattern::Until(end) => in_order(
                range.end,
                end.min(size),
                max_window(self.filler.sources.memory),
            ),
        };
        let missing = file_fill.file.missing(wanted.clone());
        if missing.is_empty() && advice.ahead.is_empty() {
            return Ok(Plan::default());
        }
        if state
            .stale_until
            .is_some_and(|until| Instant::now() < until)
        {
            if missing.is_empty() {
                return Ok(Plan::default());
            }
            return Err(Error::new(
                Code::Stale,
                format!(
                    "file {} has changed in the under store",
                    file_fill.file.id()
                ),
            ));
        }
        let mut absent = missing;
        let ahead = pages_of(advice.ahead, size);
        let ahead = ahead.start.max(wanted.end)..ahead.end;
        if !ahead.is_empty() && state.fills.len() < MAX_FILLS {
            join(&mut absent, file_fill.file.missing(ahead));
        }
        let busy: Vec<_> = state.fills.iter().map(|f| f.pages.clone()).collect();
        let started: Vec<Arc<PageFill>> = plan_fills(&absent, &busy, advice.piece)
            .into_iter()
            .map(|pages| {
                let urgent = access.urgent && pages.start < wanted.end;
                let bytes = bytes_of(pages.clone(), size);
                Arc::new(PageFill::new(pages, bytes, urgent))
            })
            .collect();
        state.fills.extend(started.iter().cloned());
        // A fill that has just completed may still be listed; waiting for it costs nothing.
        let overlaps = |f: &PageFill| f.pages.start < wanted.end && wanted.start < f.pages.end;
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

/// Read-ahead for a caller who reads everything up to `end` in order.
fn in_order(from: u64, end: u64, window: u64) -> Advice {
    let from = from.next_multiple_of(PAGE_SIZE);
    let reach = from + window;
    let reach = if reach >= end {
        end
    } else {
        reach - reach % MAX_PIECE
    };
    Advice {
        ahead: from.min(reach)..reach,
        piece: MAX_PIECE,
    }
}

/// Appends ranges of pages, merging adjacent ones.
fn join(runs: &mut Vec<Range<u32>>, more: Vec<Range<u32>>) {
    for run in more {
        match runs.last_mut() {
            Some(last) if last.end == run.start => last.end = run.end,
            _ => runs.push(run),
        }
    }
}
