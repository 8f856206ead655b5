//! Single flight: work on a key runs once at a time, and all who ask for it meanwhile share the result. The work
//! continues when they give up.

use crate::error::{Error, Result};
use forebay_service::Shutdown;
use forebay_types::Code;
use futures::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, hash_map::Entry},
    future::Future,
    hash::Hash,
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

/// How often progress is recorded while other work is waited for.
const TICK: Duration = Duration::from_millis(100);

/// Which work may be joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Join {
    /// Any that is running.
    Any,
    /// Only work that starts after this moment.
    Since(Instant),
}

impl Join {
    /// Only work that starts after the call.
    pub(crate) fn fresh() -> Join {
        Join::Since(Instant::now())
    }

    fn accepts(self, started: Instant) -> bool {
        match self {
            Join::Any => true,
            Join::Since(moment) => started > moment,
        }
    }
}

/// When work last made progress; clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Progress(Arc<Mutex<Instant>>);

impl Progress {
    pub(crate) fn new() -> Progress {
        Progress(Arc::new(Mutex::new(Instant::now())))
    }

    pub(crate) fn record(&self) {
        *self.0.lock() = Instant::now();
    }

    /// Waits for other work, which counts as progress.
    pub(crate) async fn while_waiting_for<F: Future>(&self, other: F) -> F::Output {
        let mut other = pin!(other);
        loop {
            self.record();
            if let Ok(output) = timeout(TICK, &mut other).await {
                self.record();
                return output;
            }
        }
    }

    fn age(&self) -> Duration {
        self.0.lock().elapsed()
    }
}

/// The running work by key.
pub(crate) struct SingleFlight<K, T> {
    running: Mutex<HashMap<K, Slot<T>>>,
    shutdown: Shutdown,
}

type Outcome<T> = Shared<oneshot::Receiver<Result<T>>>;

struct Task<T> {
    work: BoxFuture<'static, Result<T>>,
    outcome: oneshot::Sender<Result<T>>,
}

impl<T: Clone> Task<T> {
    fn new(work: BoxFuture<'static, Result<T>>) -> (Outcome<T>, Task<T>) {
        let (outcome, receiver) = oneshot::channel();
        (receiver.shared(), Task { work, outcome })
    }
}

struct Slot<T> {
    current: Outcome<T>,
    started: Instant,
    progress: Progress,
    /// Starts after the current work, for all who may not join that.
    next: Option<(Outcome<T>, Task<T>)>,
}

impl<T> Slot<T> {
    fn flight(&self, outcome: &Outcome<T>) -> Flight<T> {
        Flight {
            outcome: outcome.clone(),
            progress: self.progress.clone(),
        }
    }
}

/// Work that the caller may wait for.
pub(crate) struct Flight<T> {
    outcome: Outcome<T>,
    progress: Progress,
}

impl<T: Clone> Flight<T> {
    /// The result, however long it takes.
    pub(crate) async fn result(self) -> Result<T> {
        let stopping = |_| Err(Error::new(Code::Unavailable, "the master is stopping"));
        self.outcome.await.unwrap_or_else(stopping)
    }

    /// The result, or [`Code::Timeout`] once the work has made no progress for `patience`.
    pub(crate) async fn result_within(self, patience: Duration) -> Result<T> {
        let progress = self.progress.clone();
        let mut result = pin!(self.result());
        loop {
            let left = patience.saturating_sub(progress.age());
            if left.is_zero() {
                let text = format!("no answer for {} s", patience.as_secs_f32());
                let silent = || Err(Error::new(Code::Timeout, text));
                return result.now_or_never().unwrap_or_else(silent);
            }
            if let Ok(result) = timeout(left, &mut result).await {
                return result;
            }
        }
    }
}

impl<K, T> SingleFlight<K, T>
where
    K: Clone + Eq + Hash + Send + Sync + 'static,
    T: Clone + Send + Sync + 'static,
{
    /// `shutdown` owns the work.
    pub(crate) fn new(shutdown: Shutdown) -> Arc<SingleFlight<K, T>> {
        Arc::new(SingleFlight {
            running: Mutex::new(HashMap::new()),
            shutdown,
        })
    }

    /// Joins the work on `key`. Starts it if need be, at once and not at the first poll.
    pub(crate) fn join(
        self: &Arc<Self>,
        key: K,
        join: Join,
        work: impl FnOnce(Progress) -> BoxFuture<'static, Result<T>>,
    ) -> Flight<T> {
        match self.running.lock().entry(key.clone()) {
            Entry::Vacant(place) => {
                let progress = Progress::new();
                let (outcome, task) = Task::new(work(progress.clone()));
                let slot = place.insert(Slot {
                    current: outcome.clone(),
                    started: Instant::now(),
                    progress,
                    next: None,
                });
                self.start(key, task);
                slot.flight(&outcome)
            }
            Entry::Occupied(slot) if join.accepts(slot.get().started) => {
                let slot = slot.get();
                slot.flight(&slot.current)
            }
            Entry::Occupied(mut slot) => {
                let slot = slot.get_mut();
                let progress = slot.progress.clone();
                let next = slot.next.get_or_insert_with(|| Task::new(work(progress)));
                let next = next.0.clone();
                slot.flight(&next)
            }
        }
    }

    /// The work on `key`, if it is running.
    pub(crate) fn current(&self, key: &K) -> Option<Flight<T>> {
        self.running
            .lock()
            .get(key)
            .map(|slot| slot.flight(&slot.current))
    }

    fn start(self: &Arc<Self>, key: K, first: Task<T>) {
        let mut guard = CancelGuard {
            flights: Some(self.clone()),
            key: key.clone(),
        };
        let flights = self.clone();
        self.shutdown.spawn(async move {
            let mut task = Some(first);
            while let Some(Task { work, outcome }) = task {
                let result = work.await;
                task = flights.next(&key);
                // Nobody may be waiting.
                let _ = outcome.send(result);
            }
            guard.disarm();
        });
    }

    /// The current work on `key` has ended: what runs next.
    fn next(&self, key: &K) -> Option<Task<T>> {
        let mut running = self.running.lock();
        if let Some(slot) = running.get_mut(key)
            && let Some((outcome, task)) = slot.next.take()
        {
            slot.current = outcome;
            slot.started = Instant::now();
            slot.progress.record();
            return Some(task);
        }
        running.remove(key);
        None
    }
}

/// Shutdown cancels running work: those who wait for the next one must be woken, too.
struct CancelGuard<K: Eq + Hash, T> {
    flights: Option<Arc<SingleFlight<K, T>>>,
    key: K,
}

impl<K: Eq + Hash, T> CancelGuard<K, T> {
    /// Everything has ended: the slot is removed, or belongs to another task by now.
    fn disarm(&mut self) {
        self.flights = None;
    }
}

impl<K: Eq + Hash, T> Drop for CancelGuard<K, T> {
    fn drop(&mut self) {
        if let Some(flights) = &self.flights {
            flights.running.lock().remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};
    use tokio::sync::Semaphore;

    /// Work that waits for a permit and then counts itself.
    fn work(gate: &Arc<Semaphore>, runs: &Arc<AtomicU32>) -> BoxFuture<'static, Result<u32>> {
        let (gate, runs) = (gate.clone(), runs.clone());
        async move {
            gate.acquire().await.unwrap().forget();
            Ok(runs.fetch_add(1, Ordering::SeqCst) + 1)
        }
        .boxed()
    }

    #[tokio::test]
    async fn callers_share_the_running_work_and_fresh_ones_the_next() {
        let flights = SingleFlight::new(Shutdown::new());
        let (gate, runs) = (Arc::new(Semaphore::new(0)), Arc::new(AtomicU32::new(0)));
        let before = Instant::now();
        let ask = |join| flights.join(7, join, |_| work(&gate, &runs));
        let (a, b) = (ask(Join::Any), ask(Join::Since(before)));
        let (c, d) = (ask(Join::fresh()), ask(Join::fresh()));
        gate.add_permits(2);
        assert_eq!((a.result().await, b.result().await), (Ok(1), Ok(1)));
        assert_eq!((c.result().await, d.result().await), (Ok(2), Ok(2)));
        assert!(flights.running.lock().is_empty());
    }

    #[tokio::test]
    async fn work_continues_without_its_caller_and_ends_with_the_process() {
        let shutdown = Shutdown::new();
        let flights = SingleFlight::new(shutdown.clone());
        let (gate, runs) = (Arc::new(Semaphore::new(1)), Arc::new(AtomicU32::new(0)));
        drop(flights.join(1, Join::Any, |_| work(&gate, &runs)));
        let again = flights.join(1, Join::Any, |_| unreachable!());
        assert_eq!(again.result().await, Ok(1));
        let running = flights.join(1, Join::Any, |_| work(&gate, &runs));
        let next = flights.join(1, Join::fresh(), |_| work(&gate, &runs));
        shutdown.finish().await;
        for ended in [running, next] {
            assert_eq!(ended.result().await.unwrap_err().code, Code::Unavailable);
        }
    }

    #[tokio::test]
    async fn waiting_ends_when_there_is_no_progress() {
        let patience = Duration::from_millis(20);
        let flights = SingleFlight::new(Shutdown::new());
        let (gate, progress) = (Arc::new(Semaphore::new(0)), Arc::new(Mutex::new(None)));
        let (waits, shared) = (gate.clone(), progress.clone());
        let flight = || {
            let (gate, progress) = (waits.clone(), shared.clone());
            flights.join(1, Join::Any, move |made| {
                *progress.lock() = Some(made);
                async move {
                    gate.acquire().await.unwrap().forget();
                    Ok(1)
                }
                .boxed()
            })
        };
        let silent = flight().result_within(patience).await;
        assert_eq!(silent.unwrap_err().code, Code::Timeout);
        let known = flight().result_within(patience).now_or_never();
        assert_eq!(known.unwrap().unwrap_err().code, Code::Timeout, "at once");
        progress.lock().as_ref().unwrap().record();
        gate.add_permits(1);
        assert_eq!(flight().result_within(patience).await, Ok(1));
    }
}
