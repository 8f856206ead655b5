//! The workers of one job that copies objects: which of them gets a task, and when.

use crate::{
    access::node::{Need, permits},
    error::{Error, Result},
    jobs::{context::JobContext, table::Job},
};
use bytes::Bytes;
use forebay_client::WorkerInfo;
use forebay_proto::v1::{CopyTask, copy_event::Kind};
use forebay_service::bandwidth::BandwidthLimiter;
use forebay_types::{Code, Fingerprint, MountId};
use forebay_ufs::PART_SIZE;
use futures::{StreamExt as _, future::BoxFuture, stream};
use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::{Duration, Instant},
};
use tokio::{sync::mpsc, time::sleep};
use tokio_stream::wrappers::ReceiverStream;

/// Files that a job has under way for each worker, …
const PER_WORKER: usize = 32;
/// … and at most.
const MAX_PARALLEL: usize = 512;
/// Attempts for a file. The pauses between them outlast the restart of a worker.
const ATTEMPTS: u32 = 8;
const FIRST_PAUSE: Duration = Duration::from_millis(125);
/// A job ends after this many files in a row could not reach a store or a worker.
const MAX_UNREACHABLE: usize = 100;

/// Held while a copy becomes visible in its store.
pub(crate) type Turn = Box<dyn Send + Sync>;

pub(crate) struct Crew<'a> {
    context: &'a JobContext,
    job: &'a Job,
    /// Bytes per second; 0: no limit.
    bandwidth: u64,
    limiter: BandwidthLimiter,
    next: AtomicUsize,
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
    pub(crate) fn new(context: &'a JobContext, job: &'a Job, bandwidth: u64) -> Crew<'a> {
        Crew {
            context,
            job,
            bandwidth,
            limiter: BandwidthLimiter::default(),
            next: AtomicUsize::new(0),
            unreachable: AtomicUsize::new(0),
        }
    }

    /// How many files to handle at the same time.
    pub(crate) fn parallel(&self) -> usize {
        (self.context.fleet.ids().len() * PER_WORKER).clamp(PER_WORKER, MAX_PARALLEL)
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
            let has_changed = matches!(error.code, Code::Stale | Code::NotFound | Code::Renaming);
            if attempts == ATTEMPTS || !(has_changed || error.code.is_transient()) {
                break error;
            }
            sleep(FIRST_PAUSE * (1 << (attempts - 1))).await;
        };
        self.job.fail(path, error.to_string());
        let is_down =
            error.code.is_transient() && self.unreachable.fetch_add(1, Relaxed) >= MAX_UNREACHABLE;
        if is_down { Err(error) } else { Ok(()) }
    }

    /// The next worker that may have the credentials of these mounts.
    fn choose(&self, mounts: [u32; 2]) -> Result<WorkerInfo> {
        let (meta, workers) = (self.context.namespace.meta(), self.context.fleet.workers());
        let rows = mounts.into_iter().filter_map(|id| meta.mount(MountId(id)));
        let isolated: Vec<_> = rows.filter(|mount| mount.spec.is_isolated()).collect();
        let (mut live, mut none) = (
            workers.live(Instant::now()),
            "no worker is registered: start one",
        );
        if let Some(policy) = meta.policy().filter(|_| !isolated.is_empty()) {
            none = "an isolated Dataset is copied only where pods use it: start a pod first";
            live.retain(|worker| {
                let node = workers
                    .node_of(worker.id)
                    .and_then(|node| policy.access.nodes.get(&node));
                let mut paths = isolated.iter().map(|mount| mount.spec.path.as_bytes());
                node.is_some_and(|node| paths.all(|path| permits(&node.tickets, Need::Read, path)))
            });
        }
        let at = self.next.fetch_add(1, Relaxed).checked_rem(live.len());
        at.map(|at| live.swap_remove(at))
            .ok_or_else(|| Error::new(Code::Unavailable, none))
    }

    /// Has a worker run a task. `gate` is awaited before the copy becomes visible. Returns the version with the bytes of the
    /// source, if there is one; for a small object also the turn, which is then not given up for reading it back.
    pub(crate) async fn run(
        &self,
        task: CopyTask,
        mut gate: Option<BoxFuture<'_, Result<Turn>>>,
    ) -> Result<(Option<Fingerprint>, Option<Turn>)> {
        let source = task.source.clone().unwrap_or_default();
        let (size, mut turn) = (source.fingerprint.unwrap_or_default().size, None);
        if size <= PART_SIZE {
            self.limiter.acquire(size, self.bandwidth).await;
            if let Some(gate) = gate.take() {
                turn = Some(gate.await?);
            }
        }
        let (fleet, worker) = (
            &self.context.fleet,
            self.choose([source.mount, task.mount])?,
        );
        let (permits, permitted) = mpsc::channel(1);
        let mut permits = Some(permits).filter(|_| size > PART_SIZE);
        let (mut client, messages) = (
            fleet.copies(&worker),
            stream::iter([task]).chain(ReceiverStream::new(permitted)),
        );
        let mut events = fleet
            .while_live("copy", &worker, client.copy(messages))
            .await?
            .into_inner();
        let (mut counted, mut ended) = (Counted(self.job, 0), None);
        // To its end: `h2` closes a connection on which too many streams were dropped.
        while let Some(event) = fleet.while_live("copy", &worker, events.message()).await? {
            match event.kind() {
                Kind::Ended => (ended, permits) = (Some(event.copy.map(Into::into)), None),
                Kind::Part => {
                    let bytes = event.bytes.min(size);
                    self.limiter.acquire(bytes, self.bandwidth).await;
                    counted.1 += bytes;
                    self.job.update(|progress| progress.bytes_done += bytes);
                }
                Kind::Ready => {
                    if let Some(gate) = gate.take() {
                        turn = Some(gate.await?);
                    }
                }
                Kind::Stored => turn = None,
            }
            if let Some(permits) = &permits {
                // If the call has failed, the next event says why.
                let _ = permits.send(CopyTask::default()).await;
            }
        }
        let early = || Error::new(Code::Unavailable, "the worker has ended the copy early");
        Ok((ended.ok_or_else(early)?, turn))
    }

    /// The same for a copy that needs no turn.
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
