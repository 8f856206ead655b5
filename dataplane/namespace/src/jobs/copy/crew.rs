//! The workers of one job that copies objects: which of them gets a task, and when.

use crate::{
    change::CopyPermit,
    error::{Error, Result},
    jobs::{Context, table::Job},
};
use bytes::Bytes;
use forebay_concurrency::Backoff;
use forebay_proto::v1::{CopyTask, copy_event::Kind};
use forebay_service::bandwidth::BandwidthLimiter;
use forebay_types::{Code, Fingerprint, Ino};
use forebay_ufs::PART_SIZE;
use futures::{TryStreamExt as _, future::BoxFuture};
use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};
use tokio::{sync::mpsc, time::sleep};

/// Files that a job has under way for each worker, …
const PER_WORKER: usize = 32;
/// … and at most.
const MAX_PARALLEL: usize = 512;
/// Attempts for a file. The pauses between them outlast the restart of a worker.
const ATTEMPTS: u32 = 8;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(125), Duration::from_secs(8));
/// A job ends after this many files in a row could not reach a store or a worker.
const MAX_UNREACHABLE: usize = 100;

pub(crate) struct Crew<'a> {
    context: &'a Context,
    job: &'a Job,
    /// Bytes per second; 0: no limit.
    bandwidth: u64,
    limiter: BandwidthLimiter,

    unreachable: AtomicUsize,
}

/// Bytes that count as progress while their file is under way.
struct Counted<'a>(&'a Job, u64);

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        let bytes = self.1;
        self.0
            .update(|progress| progress.bytes_done = progress.bytes_done.saturating_sub(bytes));
    }
}

impl<'a> Crew<'a> {
    pub(crate) fn new(context: &'a Context, job: &'a Job, bandwidth: u64) -> Crew<'a> {
        Crew {
            context,
            job,
            bandwidth,
            limiter: BandwidthLimiter::default(),

            unreachable: AtomicUsize::new(0),
        }
    }

    /// How many files to handle at the same time.
    pub(crate) fn parallel(&self) -> usize {
        (self.context.workers.count() * PER_WORKER).clamp(PER_WORKER, MAX_PARALLEL)
    }

    /// Repeats the work on a file while that changes, or a worker or store is unreachable, and counts the result.
    /// `attempt` learns whether it is the first one. Fails if the whole job has to end.
    pub(crate) async fn handle<'f>(
        &self,
        (path, size): (Bytes, u64),
        attempt: impl Fn(bool) -> BoxFuture<'f, Result<()>>,
    ) -> Result<()> {
        let mut attempts = 0;
        let error = loop {
            let Err(error) = attempt(attempts == 0).await else {
                self.unreachable.store(0, Relaxed);
                self.job.done(size);
                return Ok(());
            };
            attempts += 1;
            let has_changed = matches!(
                error.code,
                Code::Stale | Code::NotFound | Code::Renaming | Code::Unconfirmed
            );
            if attempts == ATTEMPTS || !(has_changed || error.code.is_transient()) {
                break error;
            }
            sleep(BACKOFF.after(attempts)).await;
        };
        self.job.fail(path, error.to_string());
        let is_down =
            error.code.is_transient() && self.unreachable.fetch_add(1, Relaxed) >= MAX_UNREACHABLE;
        if is_down { Err(error) } else { Ok(()) }
    }

    /// Has a worker run a task. `gate` permits the request that makes the copy visible. Returns the version with the bytes of the
    /// source, if there is one; for a small object also the permit, which is then not given up for reading it back.
    pub(crate) async fn run<'p>(
        &self,
        mut task: CopyTask,
        mut gate: Option<BoxFuture<'_, Result<CopyPermit<'p>>>>,
    ) -> Result<(Option<Fingerprint>, Option<CopyPermit<'p>>)> {
        let source = task.source.clone().unwrap_or_default();
        let mode = self
            .context
            .namespace
            .meta()
            .private_mode(Ino(source.ino))?;
        task.mode = mode.map(Into::into);
        let size = source.fingerprint.unwrap_or_default().size;
        let mut permit = None;
        if size <= PART_SIZE {
            self.limiter.acquire(size, self.bandwidth).await;
            if let Some(gate) = gate.take() {
                permit = Some(gate.await?);
            }
        }

        let (permits, permitted) = mpsc::channel(1);
        let mut permits = (size > PART_SIZE).then_some(permits);
        let mut events = self.context.through.assign(task, permitted)?;
        let answered =
            |permit: &Option<CopyPermit<'_>>| permit.iter().for_each(CopyPermit::answered);
        let mut counted = Counted(self.job, 0);
        let mut ended = None;
        // To its end: `h2` closes a connection on which too many streams were dropped.
        while let Some(event) = events.try_next().await.inspect_err(|error| {
            if !error.code.is_transient() {
                answered(&permit);
            }
        })? {
            match event.kind() {
                Kind::Ended => {
                    answered(&permit);
                    self.job.dropped(event.dropped);
                    (ended, permits) = (Some(event.copy.map(Into::into)), None);
                }
                Kind::Part => {
                    let bytes = event.bytes.min(size);
                    self.limiter.acquire(bytes, self.bandwidth).await;
                    counted.1 += bytes;
                    self.job.update(|progress| progress.bytes_done += bytes);
                }
                Kind::Ready => {
                    if let Some(gate) = gate.take() {
                        permit = Some(gate.await?);
                    }
                }
                Kind::Stored => answered(&permit.take()),
            }
            if let Some(permits) = &permits {
                // If the call has failed, the next event says why.
                let _ = permits.send(CopyTask::default()).await;
            }
        }
        let early = || Error::new(Code::Unavailable, "the worker has ended the copy early");
        Ok((ended.ok_or_else(early)?, permit))
    }

    /// Has a worker make a copy that needs no permit. Returns the version with the bytes of the source.
    pub(crate) async fn copy(&self, task: CopyTask) -> Result<Fingerprint> {
        stored(self.run(task, None).await?.0)
    }

    /// Whether the version that a task would replace has the bytes of its source.
    pub(crate) async fn compare(&self, task: CopyTask) -> Result<bool> {
        let source = task
            .source
            .as_ref()
            .and_then(|file| file.fingerprint.as_ref());
        if source.map(|it| it.size) != task.replaces.as_ref().map(|it| it.size) {
            return Ok(false);
        }
        let task = CopyTask {
            only_compare: true,
            ..task
        };
        Ok(self.run(task, None).await?.0.is_some())
    }
}

/// The result of a task that is no comparison.
pub(crate) fn stored(copy: Option<Fingerprint>) -> Result<Fingerprint> {
    copy.ok_or_else(|| Error::new(Code::Internal, "the worker has reported no copy"))
}
