//! One job: its attempts, its state and its progress.

use crate::error::{Error, Result};
use bytes::Bytes;
use forebay_proto::v1::{self, job::State};
use forebay_service::Shutdown;
use forebay_types::Code;
use parking_lot::Mutex;
use std::{
    future::{pending, ready},
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::{Semaphore, mpsc, oneshot, watch},
    time::{Instant, sleep, timeout},
};

/// A job that has made no progress for this long gives its turn to another one, because its under store may hang.
const STALLED: Duration = Duration::from_mins(1);
/// How long a caller that repeats its request cannot start a cancelled job again.
const HELD_BACK: Duration = Duration::from_mins(10);
/// Failures that are reported one by one.
const MAX_FAILURES: usize = 20;
/// A job that repeats its work rests this many times as long as the work took, …
const REST_FACTOR: u32 = 20;
/// … within these limits.
const REST_LIMITS: (Duration, Duration) = (Duration::from_secs(3), Duration::from_mins(1));

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Load,
    Warmup,
    /// Loads the new files of a warm-up.
    Follow,
    /// Releases the pins of a removed warm-up.
    Unpin,
    /// Checks, copies or deletes the directory of a volume.
    Volume,
    Rename,
    Drain,
    /// Keeps the minimum number of replicas of a mount.
    Replicate,
    /// Copies files from one path to another.
    Copy,
    /// Moves files between the two stores of a mount.
    Move,
    /// Finds out what a move has left to do.
    Survey,
    /// Lists all directories of a frozen mount.
    Freeze,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::Load => "load",
            Kind::Warmup => "warm-up",
            Kind::Follow => "follow",
            Kind::Unpin => "unpin",
            Kind::Volume => "volume",
            Kind::Rename => "rename",
            Kind::Drain => "drain",
            Kind::Replicate => "replicate",
            Kind::Copy => "copy",
            Kind::Move => "move",
            Kind::Survey => "survey",
            Kind::Freeze => "freeze",
        }
    }

    /// How many run at the same time.
    pub(super) fn at_once(self) -> usize {
        match self {
            Kind::Warmup | Kind::Rename | Kind::Freeze => 4,
            _ => Semaphore::MAX_PERMITS,
        }
    }

    /// The pause after a failure. `None`: there is no further attempt.
    fn retry_after(self) -> Option<Duration> {
        match self {
            Kind::Load | Kind::Copy | Kind::Survey => None,
            Kind::Volume => Some(Duration::from_secs(10)),
            _ => Some(Duration::from_secs(5)),
        }
    }
}

/// What identifies a job.
pub struct Spec {
    pub kind: Kind,
    /// There is one job of a kind with this name.
    pub name: String,
    /// A job with another revision replaces it.
    pub revision: String,
    /// What people know it by.
    pub subject: Bytes,
    /// The job, or its result, is dropped if nobody asks for it within this time. `None`: it runs to its end.
    pub lease: Option<Duration>,
}

/// What a job does.
pub trait Work: Send + Sync + 'static {
    /// One attempt. It skips what is done, and may be dropped at any time.
    fn run(&self, job: &Job) -> impl Future<Output = Result<()>> + Send;

    /// Records or undoes what a cancellation requires, while [`Work::run`] goes on. After an error, so does the job.
    fn cancel(&self, _job: &Job) -> impl Future<Output = Result<()>> + Send {
        ready(Ok(()))
    }
}

pub struct Job {
    pub(super) id: u32,
    pub spec: Spec,
    started_ns: i64,
    status: watch::Sender<Status>,
    /// When the lease ends.
    expires: Mutex<Option<Instant>>,
    cancellations: mpsc::Sender<oneshot::Sender<Result<()>>>,
    task: Shutdown,
}

struct Status {
    state: State,
    /// Of the last attempt.
    error: Option<Error>,
    progress: v1::JobProgress,
    /// When the progress started at zero, or the job ended.
    since: Instant,
}

/// How long to rest after a pass that began at `begun`.
pub fn rest_after(begun: Instant) -> Duration {
    (begun.elapsed() * REST_FACTOR).clamp(REST_LIMITS.0, REST_LIMITS.1)
}

fn has_ended(state: State) -> bool {
    matches!(state, State::Done | State::Failed | State::Cancelled)
}

impl Job {
    pub(super) fn start(
        id: u32,
        spec: Spec,
        started_ns: i64,
        work: impl Work,
        turns: Arc<Semaphore>,
        shutdown: &Shutdown,
    ) -> Arc<Job> {
        let (cancellations, requests) = mpsc::channel(1);
        let job = Arc::new(Job {
            id,
            started_ns,
            status: watch::Sender::new(Status {
                state: State::Waiting,
                error: None,
                progress: v1::JobProgress::default(),
                since: Instant::now(),
            }),
            expires: Mutex::new(spec.lease.map(|lease| Instant::now() + lease)),
            spec,
            cancellations,
            task: shutdown.part(),
        });
        let own = job.clone();
        job.task
            .spawn(async move { own.drive(&work, &turns, requests).await });
        job
    }

    async fn drive(
        &self,
        work: &impl Work,
        turns: &Semaphore,
        mut requests: mpsc::Receiver<oneshot::Sender<Result<()>>>,
    ) {
        let mut attempts = pin!(self.attempts(work, turns));
        let mut result = None;
        let result = loop {
            if let Some(result) = result {
                break result;
            }
            let answer = tokio::select! {
                biased;
                result = &mut attempts => break result,
                Some(answer) = requests.recv() => answer,
            };
            let mut cancelling = pin!(work.cancel(self));
            let cancelled = loop {
                tokio::select! {
                    biased;
                    cancelled = &mut cancelling => break cancelled,
                    ended = &mut attempts, if result.is_none() => result = Some(ended),
                }
            };
            let is_cancelled = cancelled.is_ok();
            if is_cancelled {
                self.end(State::Cancelled, Some(self.cancellation()));
            }
            // The caller may be gone.
            let _ = answer.send(cancelled);
            if is_cancelled {
                return;
            }
        };
        match result {
            Ok(()) => self.end(State::Done, None),
            Err(error) => self.end(State::Failed, Some(error)),
        }
    }

    async fn attempts(&self, work: &impl Work, turns: &Semaphore) -> Result<()> {
        loop {
            // The semaphore is never closed.
            let turn = turns.acquire().await;
            self.status.send_modify(|status| {
                if status.state == State::Waiting {
                    (status.state, status.since) = (State::Running, Instant::now());
                }
            });
            let give_way = async {
                self.stalled(STALLED).await;
                drop(turn);
                pending().await
            };
            let result = tokio::select! {
                biased;
                result = work.run(self) => result,
                never = give_way => never,
            };
            let (Err(error), Some(pause)) = (&result, self.spec.kind.retry_after()) else {
                return result;
            };
            self.status.send_modify(|status| {
                (status.state, status.error) = (State::Retrying, Some(error.clone()));
            });
            sleep(pause).await;
        }
    }

    /// Resolves when the job has neither found nor done anything for `period`.
    pub(super) async fn stalled(&self, period: Duration) {
        let reached = || {
            let progress = &self.status.borrow().progress;
            (
                progress.files_total,
                progress.files_done,
                progress.bytes_done,
            )
        };
        loop {
            let before = reached();
            sleep(period).await;
            if reached() == before {
                return;
            }
        }
    }

    fn end(&self, state: State, error: Option<Error>) {
        self.status.send_modify(|status| {
            if !has_ended(status.state) {
                status.progress.finished = state == State::Done;
                (status.state, status.error, status.since) = (state, error, Instant::now());
            }
        });
    }

    /// The error that the callers of a cancelled job get.
    pub fn cancellation(&self) -> Error {
        Error::new(Code::Cancelled, format!("job {} was cancelled", self.id))
    }

    /// Ends it without [`Work::cancel`], because its owner no longer wants it.
    pub(super) fn stop(&self) {
        self.task.begin();
        self.end(State::Cancelled, Some(self.cancellation()));
    }

    /// `None`: it has ended.
    pub(super) async fn cancel(&self) -> Option<Result<()>> {
        let (answer, answered) = oneshot::channel();
        self.cancellations.send(answer).await.ok()?;
        answered.await.ok()
    }

    pub(super) fn renew(&self, lease: Option<Duration>) {
        let mut expires = self.expires.lock();
        *expires = (*expires).max(lease.map(|lease| Instant::now() + lease));
    }

    /// Whether nobody needs the job or its result any more.
    pub(super) fn is_over(&self, now: Instant) -> bool {
        let status = self.status.borrow();
        match *self.expires.lock() {
            None => has_ended(status.state),
            Some(expires) => {
                expires <= now
                    || status.state == State::Cancelled && status.since + HELD_BACK <= now
            }
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        has_ended(self.state())
    }

    pub fn state(&self) -> State {
        self.status.borrow().state
    }

    /// Waits up to `patience` for the end or a failure. Returns whether the job is done, or the error of its last attempt.
    pub async fn outcome(&self, patience: Duration) -> Result<bool> {
        let mut status = self.status.subscribe();
        let is_known = |status: &Status| status.state == State::Done || status.error.is_some();
        drop(timeout(patience, status.wait_for(is_known)).await);
        let status = self.status.borrow();
        let is_done = status.state == State::Done;
        status.error.clone().map_or(Ok(is_done), Err)
    }

    /// Sets the progress back to zero, for another pass over the files.
    pub fn restart(&self) {
        self.resume();
        self.status.send_modify(|status| {
            (status.progress, status.since) = (v1::JobProgress::default(), Instant::now());
        });
    }

    /// Replaces the counters, and adds the new failures.
    pub fn report(&self, mut news: v1::JobProgress) {
        self.update(|progress| {
            let mut failures = std::mem::take(&mut progress.failures);
            failures.append(&mut news.failures);
            failures.truncate(MAX_FAILURES);
            *progress = v1::JobProgress {
                failures,
                finished: false,
                ..news
            };
        });
    }

    /// Counts a file that needs nothing more, with those of its bytes that were not counted before.
    pub fn done(&self, bytes: u64) {
        self.update(|progress| {
            progress.files_done += 1;
            progress.bytes_done += bytes;
        });
    }

    /// Counts a file whose copy lacks these properties.
    pub(crate) fn dropped(&self, properties: Vec<impl Into<String>>) {
        for property in properties {
            self.update(|progress| *progress.dropped.entry(property.into()).or_default() += 1);
        }
    }

    /// Counts a file that has failed.
    pub fn fail(&self, path: Bytes, reason: String) {
        self.update(|progress| {
            progress.files_failed += 1;
            progress.failures.push(v1::Failure { path, reason });
            progress.failures.truncate(MAX_FAILURES);
        });
    }

    pub fn update(&self, change: impl FnOnce(&mut v1::JobProgress)) {
        self.status
            .send_modify(|status| change(&mut status.progress));
    }

    pub fn progress(&self) -> v1::JobProgress {
        self.status.borrow().progress.clone()
    }

    /// Pauses a job that repeats its work, after a pass that began at `begun`.
    pub async fn rest(&self, begun: Instant) {
        self.pause(rest_after(begun)).await;
    }

    /// Pauses a job for a given time.
    pub async fn pause(&self, time: Duration) {
        self.status.send_modify(|status| {
            (status.state, status.error) = (State::Watching, None);
        });
        let mut status = self.status.subscribe();
        let resumed = status.wait_for(|status| status.state != State::Watching);
        drop(timeout(time, resumed).await);
    }

    /// Ends a pause. The job counts as running until it pauses again.
    pub fn resume(&self) {
        self.status.send_modify(|status| {
            if status.state == State::Watching {
                status.state = State::Running;
            }
        });
    }

    pub fn to_wire(&self) -> v1::Job {
        let status = self.status.borrow();
        let eta = eta(&status.progress, status.since.elapsed());
        let error = status.error.as_ref();
        let error = error.filter(|_| status.state != State::Cancelled);
        let loads = matches!(self.spec.kind, Kind::Load | Kind::Warmup);
        let state = match status.state {
            State::Done if loads && status.progress.files_failed > 0 => State::Failed,
            state => state,
        };
        v1::Job {
            id: self.id,
            kind: self.spec.kind.name().to_owned(),
            subject: self.spec.subject.clone(),
            state: state.into(),
            started_ns: self.started_ns,
            progress: Some(status.progress.clone()),
            eta_s: eta.filter(|_| status.state == State::Running).unwrap_or(0),
            error: error.map_or_default(Error::to_string),
        }
    }
}

/// Estimated seconds until the end, at the average rate so far.
fn eta(progress: &v1::JobProgress, passed: Duration) -> Option<u64> {
    let (done, total) = match progress.bytes_total {
        0 => (progress.files_done, progress.files_total),
        bytes => (progress.bytes_done, bytes),
    };
    if !progress.listed || done == 0 {
        return None;
    }
    let rest = total.saturating_sub(done) as f64 / done as f64;
    Some((passed.as_secs_f64() * rest).ceil() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rest_is_estimated_by_the_bytes() {
        let progress = |listed, done, total| v1::JobProgress {
            listed,
            bytes_done: done,
            bytes_total: total,
            files_done: 1,
            files_total: 2,
            ..v1::JobProgress::default()
        };
        let passed = Duration::from_secs(10);
        assert_eq!(eta(&progress(true, 25, 100), passed), Some(30));
        assert_eq!(eta(&progress(false, 25, 100), passed), None);
        assert_eq!(eta(&progress(true, 0, 100), passed), None);
        assert_eq!(eta(&progress(true, 0, 0), passed), Some(10), "empty files");
    }
}
