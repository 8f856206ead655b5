//! Reads all cached pages regularly, and replaces those that their disk has damaged.
//!
//! The page index has the progress, so a pass goes on after a restart.

use crate::{clock::now_s, engine::Engine, load::Load, source::Reach};
use forebay_cache::{CachedFile, ScrubMark};
use forebay_config::ScrubConfig;
use forebay_service::bandwidth::BandwidthLimiter;
use forebay_types::{
    Code, FileRef, PageIndex,
    page::{bytes_of, page_count, pages_of},
};
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// Files that are taken from the index at a time.
const FILES: usize = 1024;
/// Pages that are read at a time.
const STEP: PageIndex = 4;
/// A read counts as at least this many bytes, because small files cost seeks.
const MIN_READ: u64 = 64 << 10;
/// How often the progress is recorded, and the clock is read between passes.
const MARK_INTERVAL: Duration = Duration::from_secs(30);

/// The pauses before the attempts of a repair.
const REPAIR_PAUSES_S: [u64; 4] = [0, 1, 4, 16];

pub(crate) struct Scrub {
    pub(crate) engine: Arc<Engine>,
    pub(crate) config: ScrubConfig,
}

impl Scrub {
    /// Ends only if the scrub is turned off.
    pub(crate) async fn run(self) {
        if self.config.interval_seconds == 0 {
            return;
        }
        let store = self.engine.store.clone();
        let known = self.engine.disk.blocking(move || store.scrub_mark()).await;
        let mut mark = known.unwrap_or(ScrubMark {
            started_s: now_s(),
            next: None,
        });
        if known.is_none() {
            self.record(mark).await;
        }
        loop {
            // A mark in the future is that of a clock that was wrong.
            let passed = u64::from(now_s().abs_diff(mark.started_s));
            if mark.next.is_none() && passed < self.config.interval_seconds {
                sleep(
                    Duration::from_secs(self.config.interval_seconds - passed).min(MARK_INTERVAL),
                )
                .await;
                continue;
            }
            if mark.next.is_none() {
                mark.started_s = now_s();
            }
            self.pass(mark).await;
            mark.next = None;
            self.record(mark).await;
            self.engine.metrics.scrub_passes.inc();
        }
    }

    async fn pass(&self, mark: ScrubMark) {
        let (limiter, mut marked, mut first) =
            (BandwidthLimiter::default(), Instant::now(), mark.next);
        self.engine.loaded().await;
        loop {
            let store = self.engine.store.clone();
            let ids = self
                .engine
                .disk
                .blocking(move || store.ids_from(first, FILES + 1))
                .await;
            let ids = ids
                .inspect_err(|error| tracing::warn!(%error, "the scrub ends early"))
                .unwrap_or_default();
            for id in ids.iter().copied().take(FILES) {
                if marked.elapsed() >= MARK_INTERVAL {
                    let next = Some(id);
                    self.record(ScrubMark { next, ..mark }).await;
                    marked = Instant::now();
                }
                if let Some(file) = self.engine.store.get(id) {
                    self.scrub(&file, &limiter).await;
                }
            }
            first = ids.get(FILES).copied();
            if first.is_none() {
                return;
            }
        }
    }

    async fn scrub(&self, file: &Arc<CachedFile>, limiter: &BandwidthLimiter) {
        let (store, own) = (self.engine.store.clone(), file.clone());
        // First, because a file that the disk cannot read is dropped with its rows.
        let origin = self.engine.disk.blocking(move || store.origin(&own)).await;
        let pieces = file.pieces().into_iter();
        let mut partial: Vec<_> = pieces.map(|bytes| pages_of(bytes, file.size())).collect();
        partial.dedup();
        for run in file.present().into_iter().chain(partial) {
            for first in run.clone().step_by(STEP as usize) {
                let pages = first..run.end.min(first.saturating_add(STEP));
                let bytes = bytes_of(pages.clone(), file.size());
                let absent = file.absent(bytes.clone()).into_iter();
                let bytes =
                    bytes.end - bytes.start - absent.map(|it| it.end - it.start).sum::<u64>();
                limiter
                    .acquire(bytes.max(MIN_READ), self.config.bandwidth.0)
                    .await;
                // Or maintenance may be freeing the blocks of a dropped page when its repair wants to write.
                let _lease = self.engine.store.lease(file);
                let (store, own) = (self.engine.store.clone(), file.clone());
                match self
                    .engine
                    .disk
                    .blocking(move || store.scrub(&own, pages))
                    .await
                {
                    Ok(damaged) if damaged.is_empty() => {}
                    Ok(damaged) => self.repair(file, origin.as_ref(), damaged).await,
                    // The disk cannot read it, so all of it was dropped.
                    Err(_) => {
                        return self
                            .repair(
                                file,
                                origin.as_ref(),
                                (0..page_count(file.size())).collect(),
                            )
                            .await;
                    }
                }
                self.engine.metrics.scrubbed_bytes.inc_by(bytes);
            }
        }
    }

    /// Fetches pages again if the file is pinned, or the kernel may be reading it for somebody.
    async fn repair(
        &self,
        file: &Arc<CachedFile>,
        origin: Option<&FileRef>,
        damaged: Vec<PageIndex>,
    ) {
        let (engine, own) = (self.engine.clone(), file.clone());
        let wanted = move || {
            let is_open = engine.leases.files().contains_key(&own.id());
            engine.recall(&[own.id()]);
            own.is_pinned() || is_open
        };
        if self.engine.disk.blocking(wanted).await
            && let Some(origin) = origin
        {
            let load = Load {
                bytes: damaged
                    .into_iter()
                    .map(|page| bytes_of(page..page + 1, file.size()))
                    .collect(),
                // Other workers accept only references that the masters have signed.
                reach: Reach::Store,
                pin: file.is_pinned(),
                ..Load::of(origin.clone())
            };
            for pause in REPAIR_PAUSES_S {
                sleep(Duration::from_secs(pause)).await;
                let Err(error) = self
                    .engine
                    .load(load.clone(), &BandwidthLimiter::default())
                    .await
                else {
                    return;
                };
                tracing::warn!(file = %file.id(), %error, "cannot replace a damaged page");
                if error.code == Code::Stale {
                    return;
                }
            }
        }
    }

    async fn record(&self, mark: ScrubMark) {
        let store = self.engine.store.clone();
        if let Err(error) = self
            .engine
            .disk
            .blocking(move || store.set_scrub_mark(mark))
            .await
        {
            tracing::debug!(%error, "cannot record the progress of the scrub");
        }
    }
}
