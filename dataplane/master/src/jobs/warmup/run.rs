//! One run of a warm-up. At its end all files are verified to be still cached.

use super::{Subject, cutoff, proof::verify, selection};
use crate::{jobs::pin::release_gone, raft::proposer::now_ns};
use forebay_meta::{Command, WarmupEnd};
use forebay_namespace::{
    error::{Error, Result},
    jobs::{
        table::{Job, Work},
        trail::Trail,
        walk::{Filter, Unlisted},
    },
    ports::Journal as _,
    sync::Call,
};
use forebay_proto::v1;
use std::{convert::Infallible, sync::Arc, time::Duration};
use tokio::time::sleep;

/// Attempts to load what has failed.
const ATTEMPTS: u32 = 3;
/// The pause before another attempt.
const PAUSE: Duration = Duration::from_secs(2);
/// How often the position is recorded.
const POSITION_INTERVAL: Duration = Duration::from_mins(1);

pub(super) struct Run(pub(super) Subject);

impl Work for Run {
    async fn run(&self, job: &Job) -> Result<()> {
        self.complete(job).await.map(drop)
    }

    async fn cancel(&self, job: &Job) -> Result<()> {
        self.0.stop_following().await?;
        let mut end = self.end(job.progress());
        end.files_failed += 1;
        end.failures.insert(0, self.failure(&job.cancellation()));
        self.record(end).await
    }
}

impl Run {
    /// Releases pins, loads, and records the result.
    pub(super) async fn complete(&self, job: &Job) -> Result<WarmupEnd> {
        let Subject { name, row, .. } = &self.0;
        self.0.context().fleet.staffed().await;
        // The next run tries again.
        if let Err(error) = self.release_pins().await {
            tracing::warn!(warmup = name, %error, "cannot release some pins of the warm-up");
        }
        let end = self.load(job).await;
        job.update(|progress| *progress = super::ended(end.clone()));
        self.record(end.clone()).await?;
        tracing::info!(warmup = name, run = row.run, "warm-up ended");
        Ok(end)
    }

    async fn record(&self, end: WarmupEnd) -> Result<()> {
        let Subject { warmups, name, row } = &self.0;
        let end = WarmupEnd {
            at_ns: now_ns(),
            ..end
        };
        let name = name.clone();
        let run = row.run.clone();
        warmups
            .record([Command::EndWarmup { name, run, end }])
            .await
    }

    /// Unpins the files of former settings, and those that are too old or have left its list by now.
    async fn release_pins(&self) -> Result<()> {
        let row = &self.0.row;
        self.0.unpin_former().await?;
        if row.spec.pin {
            release_gone(self.0.context()).await;
            self.0.unpin_unlisted().await?;
        }
        if let Some(cutoff) = cutoff(&row.spec, row.started_ns).filter(|_| row.spec.pin) {
            let aged = Filter::new(&row.spec.include)?.before(cutoff);
            self.0.unpin(&row.spec.path, aged).await?;
        }
        Ok(())
    }

    /// Loads until everything is cached, or another attempt would not help.
    async fn load(&self, job: &Job) -> WarmupEnd {
        let fleet = &self.0.context().fleet;
        let mut attempt = 1;
        loop {
            let before = fleet.ids();
            let counts = &self.0.warmups.workers;
            counts
                .lock()
                .insert(self.0.name.clone(), before.len() as u32);
            let (end, failed) = self
                .attempt(job, attempt == 1)
                .await
                .unwrap_or_else(|error| {
                    let end = WarmupEnd {
                        files_failed: 1,
                        failures: vec![self.failure(&error)],
                        ..WarmupEnd::default()
                    };
                    (end, true)
                });
            // After a change of the leader, workers may register late: files loaded without them are not on their home workers.
            let moved = fleet.ids() != before;
            // If many files were evicted after they were loaded, loading them again would evict others. A few may be new.
            let few = end.files_failed * 10 <= end.files_total;
            let complete = end.files_failed == 0;
            let may_help = moved || (!complete && (failed || few));
            if !may_help || attempt == ATTEMPTS {
                return end;
            }
            attempt += 1;
            sleep(PAUSE).await;
        }
    }

    /// Loads what is missing, then verifies. Also returns whether anything was not loaded by this attempt.
    async fn attempt(&self, job: &Job, is_first: bool) -> Result<(WarmupEnd, bool)> {
        let row = &self.0.row;
        let mut load = self.0.load(selection(&row.spec, row.started_ns)?).await?;
        job.restart();
        load.unlisted = Unlisted::Relist(Call::now().required_by("a warm-up"));
        load.filter.list = self.0.list().await?;
        let start = self
            .0
            .context()
            .namespace
            .meta()
            .warmup_position(&self.0.name)?
            .filter(|_| is_first);
        let is_resumed = start.is_some();
        let trail = Arc::new(Trail::after(start.unwrap_or_default()));
        load.filter.trail = Some(trail.clone());
        tokio::select! { loaded = load.work(|progress| job.report(progress)) => loaded?, never = self.record_positions(&trail) => match never {} }
        load.filter.trail = None;
        let mut end = self.end(job.progress());
        let failed = end.files_failed > 0;
        let verified = verify(&load, &mut end).await;
        // The failures of the load say more.
        if !failed {
            verified?;
        }
        Ok((end, failed || is_resumed))
    }

    /// Lets the next leader go on from there. Below feature level 2, it starts again.
    async fn record_positions(&self, trail: &Trail) -> Infallible {
        let mut pause = PAUSE;
        loop {
            sleep(pause).await;
            let Some(position) = trail.take_done().map(Box::new) else {
                continue;
            };
            let name = self.0.name.clone();
            let run = self.0.row.run.clone();
            if let Err(error) = self
                .0
                .context()
                .proposer
                .propose(Command::AdvanceWarmup {
                    name,
                    run,
                    position,
                })
                .await
            {
                tracing::debug!(%error, "cannot record the position of a warm-up");
            }
            pause = POSITION_INTERVAL;
        }
    }

    fn end(&self, progress: v1::JobProgress) -> WarmupEnd {
        let workers = self.0.warmups.workers.lock().get(&self.0.name).copied();
        let failures = progress.failures.into_iter();
        WarmupEnd {
            at_ns: 0,
            files_total: progress.files_total,
            bytes_total: progress.bytes_total,
            files_done: progress.files_done,
            bytes_done: progress.bytes_done,
            files_failed: progress.files_failed,
            workers: workers.unwrap_or(0),
            failures: failures
                .map(|failure| (failure.path, failure.reason))
                .collect(),
        }
    }

    /// A failure of the whole run.
    fn failure(&self, error: &Error) -> (bytes::Bytes, String) {
        (self.0.row.spec.path.clone(), error.to_string())
    }
}
