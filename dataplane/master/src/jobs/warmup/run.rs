//! One run of a warm-up. At its end all files are verified to be still cached.

use super::{Subject, cutoff, selection};
use crate::{
    jobs::{context::JobContext, free::in_batches, load::Load, pin::release_gone},
    raft::proposer::now_ns,
    workers::fleet::Client,
};
use forebay_meta::{Command, WarmupEnd};
use forebay_namespace::{
    error::{Error, Result},
    jobs::{
        table::{Job, Work},
        walk::{File, Filter},
    },
};
use forebay_proto::v1;
use forebay_types::FileId;
use parking_lot::Mutex;
use std::{collections::HashMap, time::Duration};
use tokio::time::sleep;

/// Attempts to load what has failed.
const ATTEMPTS: u32 = 3;
/// The pause before another attempt.
const PAUSE: Duration = Duration::from_secs(2);
/// Evicted files that are reported one by one.
const MAX_FAILURES: usize = 20;

pub(super) struct Run(pub(super) Subject);

impl Work for Run {
    async fn run(&self, job: &Job) -> Result<()> {
        let Subject { name, row, .. } = &self.0;
        self.0.context().fleet.staffed().await;
        // The next run tries again.
        if let Err(error) = self.release_pins().await {
            tracing::warn!(warmup = name, %error, "cannot release some pins of the warm-up");
        }
        let end = self.load(job).await;
        job.update(|progress| *progress = super::ended(end.clone()));
        self.record(end).await?;
        tracing::info!(warmup = name, run = row.run, "warm-up ended");
        Ok(())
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
    async fn record(&self, end: WarmupEnd) -> Result<()> {
        let Subject { warmups, name, row } = &self.0;
        let end = WarmupEnd {
            at_ns: now_ns(),
            ..end
        };
        let (name, run) = (name.clone(), row.run.clone());
        warmups
            .record([Command::EndWarmup { name, run, end }])
            .await
    }

    /// Unpins the files of former settings, and those that are too old by now.
    async fn release_pins(&self) -> Result<()> {
        let row = &self.0.row;
        self.0.unpin_former().await?;
        if row.spec.pin {
            release_gone(self.0.context()).await;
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
            let (end, failed) = self.attempt(job).await.unwrap_or_else(|error| {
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

    /// Loads what is missing, then verifies. Also returns whether anything could not be loaded.
    async fn attempt(&self, job: &Job) -> Result<(WarmupEnd, bool)> {
        let row = &self.0.row;
        let load = self.0.load(selection(&row.spec, row.started_ns)?).await?;
        job.restart();
        load.work(|progress| job.report(progress)).await?;
        let mut end = self.end(job.progress());
        let failed = end.files_failed > 0;
        if !failed {
            verify(load, &mut end).await?;
        }
        Ok((end, failed))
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

/// Corrects `end` for files that are no longer cached where they should be.
async fn verify(load: Load, end: &mut WarmupEnd) -> Result<()> {
    let Load {
        context: JobContext {
            namespace, fleet, ..
        },
        start,
        filter,
        copies,
        ..
    } = load;
    let missing = Mutex::new((0, 0, Vec::new()));
    in_batches(&namespace, start, filter, async |files| {
        let files: Vec<File> = files.into_iter().filter(|file| file.size > 0).collect();
        let ids: Vec<FileId> = files.iter().map(|file| file.id).collect();
        let stat = async |mut client: Client, request| client.stat(request).await;
        let answers = fleet.ask_all("stat", &ids, stat).await?;
        let wanted = copies.of(answers.len());
        let mut there = HashMap::<FileId, (u64, usize)>::new();
        there.extend(files.iter().map(|file| (file.id, (file.size, 0))));
        for found in answers.into_iter().flat_map(|(_, answer)| answer.files) {
            if let Some(file) = found.file
                && let Some((size, copies)) = there.get_mut(&FileId::from(file))
                && found.cached_bytes >= *size
            {
                *copies += 1;
            }
        }
        let gone = files.into_iter().filter(|file| there[&file.id].1 < wanted);
        let mut missing = missing.lock();
        for file in gone {
            missing.0 += 1;
            missing.1 = file.size.saturating_add(missing.1);
            if missing.2.len() < MAX_FAILURES {
                missing.2.push(file.id.ino);
            }
        }
        Ok(())
    })
    .await?;
    let (files, bytes, first) = missing.into_inner();
    end.files_done = end.files_done.saturating_sub(files);
    end.bytes_done = end.bytes_done.saturating_sub(bytes);
    end.files_failed += files;
    for ino in first {
        let path = namespace.meta().path(ino)?.unwrap_or_default();
        let reason = "NoSpace: evicted after it was loaded: give the workers larger tiers, or choose fewer files";
        end.failures.push((path.into(), reason.to_owned()));
    }
    Ok(())
}
