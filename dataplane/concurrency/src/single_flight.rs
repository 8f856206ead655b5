//! Single flight: work on a key runs once at a time, and all callers that ask for it meanwhile share the result.

use futures::{
    FutureExt,
    future::{BoxFuture, Either, Shared, WeakShared, select},
};
use parking_lot::Mutex;
use std::{collections::HashMap, future::Future, hash::Hash, pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

/// How often progress is recorded while other work is waited for.
const TICK: Duration = Duration::from_millis(100);

/// Which work may be joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Join {
    /// Any that is running.
    Any,
    /// Only work that starts after this moment.
    Since(Instant),
}

impl Join {
    /// Only work that starts after the call.
    pub fn fresh() -> Join {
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
pub struct Progress(Arc<Mutex<Instant>>);

impl Default for Progress {
    fn default() -> Progress {
        Progress(Arc::new(Mutex::new(Instant::now())))
    }
}

impl Progress {
    pub fn record(&self) {
        *self.0.lock() = Instant::now();
    }

    /// Waits for other work, which counts as progress.
    pub async fn while_waiting_for<F: Future>(&self, other: F) -> F::Output {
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

/// Why a caller has got no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoResult {
    /// The task that ran the work was cancelled.
    Cancelled,
    /// The work has made no progress for this long.
    Stalled(Duration),
}

type Slots<K, V> = Arc<Mutex<HashMap<K, Slot<V>>>>;
type Outcome<V> = Shared<oneshot::Receiver<V>>;
/// Runs the work on one key until none is queued.
type Driver = BoxFuture<'static, ()>;

/// The running work by key. Clones share it.
///
/// By default the callers run the work themselves, so it ends when the last of them gives up. With
/// [`SingleFlight::detached`] it continues.
pub struct SingleFlight<K, V> {
    running: Slots<K, V>,
    spawn: Option<Arc<dyn Fn(Driver) + Send + Sync>>,
}

struct Task<V> {
    work: BoxFuture<'static, V>,
    outcome: oneshot::Sender<V>,
}

impl<V: Clone> Task<V> {
    fn new(work: BoxFuture<'static, V>) -> (Outcome<V>, Task<V>) {
        let (outcome, receiver) = oneshot::channel();
        (receiver.shared(), Task { work, outcome })
    }
}

struct Slot<V> {
    current: Outcome<V>,
    started: Instant,
    /// Also identifies the slot.
    progress: Progress,
    /// `None`: a task of its own runs the work.
    driver: Option<WeakShared<Driver>>,
    /// Starts after the current work, for all callers that may not join that.
    next: Option<(Outcome<V>, Task<V>)>,
}

impl<V> Slot<V> {
    /// The current work. `None`: its last caller is just giving it up.
    fn flight(&self) -> Option<Flight<V>> {
        let driver = match &self.driver {
            Some(driver) => Some(driver.upgrade()?),
            None => None,
        };
        Some(Flight {
            outcome: self.current.clone(),
            progress: self.progress.clone(),
            driver,
        })
    }
}

/// Work that the caller may wait for.
pub struct Flight<V> {
    outcome: Outcome<V>,
    progress: Progress,
    driver: Option<Shared<Driver>>,
}

impl<V: Clone> Flight<V> {
    /// What the work returns, however long it takes. `None`: it was detached, and its task was cancelled.
    pub async fn outcome(self) -> Option<V> {
        let Some(driver) = self.driver else {
            return self.outcome.await.ok();
        };
        match select(driver, self.outcome).await {
            Either::Left(((), outcome)) => outcome.await.ok(),
            Either::Right((outcome, _)) => outcome.ok(),
        }
    }
}

impl<T: Clone, E: Clone + From<NoResult>> Flight<Result<T, E>> {
    /// The result, however long it takes.
    pub async fn result(self) -> Result<T, E> {
        self.outcome().await.ok_or(NoResult::Cancelled)?
    }

    /// The result, or [`NoResult::Stalled`] once the work has made no progress for `patience`.
    pub async fn result_within(self, patience: Duration) -> Result<T, E> {
        let progress = self.progress.clone();
        let mut result = pin!(self.result());
        loop {
            let left = patience.saturating_sub(progress.age());
            if left.is_zero() {
                return result.now_or_never().ok_or(NoResult::Stalled(patience))?;
            }
            if let Ok(result) = timeout(left, &mut result).await {
                return result;
            }
        }
    }
}

impl<K, V> Default for SingleFlight<K, V> {
    fn default() -> SingleFlight<K, V> {
        SingleFlight {
            running: Arc::default(),
            spawn: None,
        }
    }
}

impl<K, V> Clone for SingleFlight<K, V> {
    fn clone(&self) -> SingleFlight<K, V> {
        SingleFlight {
            running: self.running.clone(),
            spawn: self.spawn.clone(),
        }
    }
}

impl<K, V> SingleFlight<K, V>
where
    K: Clone + Eq + Hash + Send + Sync + 'static,
    V: Clone + Send + Sync + 'static,
{
    /// Work starts at once, in a task of `spawn`, and continues when its callers give up.
    pub fn detached(spawn: impl Fn(Driver) + Send + Sync + 'static) -> SingleFlight<K, V> {
        SingleFlight {
            running: Arc::default(),
            spawn: Some(Arc::new(spawn)),
        }
    }

    /// Joins the work on `key`, or starts it.
    pub fn join(
        &self,
        key: K,
        join: Join,
        work: impl FnOnce(Progress) -> BoxFuture<'static, V>,
    ) -> Flight<V> {
        let mut running = self.running.lock();
        if let Some(slot) = running.get_mut(&key)
            && let Some(mut flight) = slot.flight()
        {
            if !join.accepts(slot.started) {
                let progress = slot.progress.clone();
                let next = slot.next.get_or_insert_with(|| Task::new(work(progress)));
                flight.outcome = next.0.clone();
            }
            return flight;
        }
        let progress = Progress::default();
        let (outcome, task) = Task::new(work(progress.clone()));
        let occupant = Occupant {
            running: self.running.clone(),
            key: key.clone(),
            progress: progress.clone(),
        };
        let driver = occupant.run(task).boxed();
        let (shared, detached) = match &self.spawn {
            None => (Some(driver.shared()), None),
            Some(spawn) => (None, Some((spawn, driver))),
        };
        let slot = Slot {
            current: outcome.clone(),
            started: Instant::now(),
            progress: progress.clone(),
            driver: shared.as_ref().and_then(Shared::downgrade),
            next: None,
        };
        let _given_up = running.insert(key, slot);
        // A runtime that is stopping drops the task at once, which takes this lock.
        drop(running);
        if let Some((spawn, driver)) = detached {
            spawn(driver);
        }
        Flight {
            outcome,
            progress,
            driver: shared,
        }
    }

    /// What the running work on `key` returns, or else `work`. Not for detached work, which can be cancelled.
    pub async fn share<F>(&self, key: K, work: impl FnOnce() -> F) -> V
    where
        F: Future<Output = V> + Send + 'static,
    {
        let flight = self.join(key, Join::Any, |_| work().boxed());
        flight.outcome().await.expect("the caller runs the work")
    }

    /// The work on `key`, if it is running.
    pub fn current(&self, key: &K) -> Option<Flight<V>> {
        self.running.lock().get(key)?.flight()
    }
}

/// Frees the slot of a key when its work ends or is cancelled, which also wakes the callers of the queued work.
struct Occupant<K: Eq + Hash, V> {
    running: Slots<K, V>,
    key: K,
    progress: Progress,
}

impl<K: Eq + Hash, V> Occupant<K, V> {
    async fn run(self, first: Task<V>) {
        let mut task = Some(first);
        while let Some(Task { work, outcome }) = task {
            let result = work.await;
            task = self.next();
            // Nobody may be waiting.
            let _ = outcome.send(result);
        }
    }

    /// The current work has ended: what runs next.
    fn next(&self) -> Option<Task<V>> {
        let mut running = self.running.lock();
        if let Some(slot) = running.get_mut(&self.key)
            && let Some((outcome, task)) = slot.next.take()
        {
            slot.current = outcome;
            slot.started = Instant::now();
            slot.progress.record();
            return Some(task);
        }
        running.remove(&self.key);
        None
    }
}

impl<K: Eq + Hash, V> Drop for Occupant<K, V> {
    fn drop(&mut self) {
        let mut running = self.running.lock();
        let is_own = |slot: &Slot<V>| Arc::ptr_eq(&slot.progress.0, &self.progress.0);
        if running.get(&self.key).is_some_and(is_own) {
            let _queued = running.remove(&self.key);
            drop(running);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::poll;
    use std::sync::atomic::{AtomicU32, Ordering};
    use tokio::{sync::Semaphore, task::JoinSet};

    type Counted = Result<u32, NoResult>;

    /// Work that waits for a permit and then counts itself.
    #[derive(Clone)]
    struct Work {
        gate: Arc<Semaphore>,
        runs: Arc<AtomicU32>,
    }

    impl Work {
        fn new(permits: usize) -> Work {
            Work {
                gate: Arc::new(Semaphore::new(permits)),
                runs: Arc::default(),
            }
        }

        fn start(&self) -> BoxFuture<'static, Counted> {
            let work = self.clone();
            async move {
                work.gate.acquire().await.unwrap().forget();
                Ok(work.runs.fetch_add(1, Ordering::SeqCst) + 1)
            }
            .boxed()
        }
    }

    fn detached() -> SingleFlight<u8, Counted> {
        SingleFlight::detached(|task| drop(tokio::spawn(task)))
    }

    #[tokio::test]
    async fn callers_share_the_running_work_and_fresh_ones_the_next() {
        for flights in [detached(), SingleFlight::default()] {
            let work = Work::new(0);
            let before = Instant::now();
            let ask = |join| flights.join(7, join, |_| work.start());
            let [a, b] = [Join::Any, Join::Since(before)].map(ask);
            let [c, d] = [Join::fresh(), Join::fresh()].map(ask);
            work.gate.add_permits(2);
            assert_eq!((a.result().await, b.result().await), (Ok(1), Ok(1)));
            assert_eq!((c.result().await, d.result().await), (Ok(2), Ok(2)));
            assert!(flights.running.lock().is_empty());
        }
    }

    #[tokio::test]
    async fn detached_work_continues_without_its_caller_and_ends_with_its_task() {
        let tasks = Arc::new(Mutex::new(JoinSet::new()));
        let owner = tasks.clone();
        let flights = SingleFlight::detached(move |task| drop(owner.lock().spawn(task)));
        let work = Work::new(1);
        drop(flights.join(1, Join::Any, |_| work.start()));
        let again = flights.join(1, Join::Any, |_| unreachable!());
        assert_eq!(again.result().await, Ok(1));
        let running = flights.join(1, Join::Any, |_| work.start());
        let next = flights.join(1, Join::fresh(), |_| work.start());
        tasks.lock().abort_all();
        for ended in [running, next] {
            assert_eq!(ended.result().await, Err(NoResult::Cancelled));
        }
    }

    #[tokio::test]
    async fn shared_work_outlives_its_starter_and_ends_with_its_last_caller() {
        let flights = SingleFlight::default();
        let work = Work::new(0);
        let mut first = Box::pin(flights.share(1, || work.start()));
        assert!(poll!(&mut first).is_pending());
        let mut second = Box::pin(flights.share(1, || async { Ok(9) }));
        assert!(poll!(&mut second).is_pending());
        drop(first);
        work.gate.add_permits(1);
        assert_eq!(second.await, Ok(1));

        let mut alone = Box::pin(flights.share(1, || work.start()));
        assert!(poll!(&mut alone).is_pending());
        drop(alone);
        assert!(flights.running.lock().is_empty());
        assert_eq!(flights.share(1, || async { Ok(9) }).await, Ok(9));
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_ends_when_there_is_no_progress() {
        let patience = Duration::from_millis(20);
        let flights = detached();
        let work = Work::new(0);
        let flight = || flights.join(1, Join::Any, |_| work.start());
        let stalled = Err(NoResult::Stalled(patience));
        assert_eq!(flight().result_within(patience).await, stalled);
        let known = flight().result_within(patience).now_or_never();
        assert_eq!(known, Some(stalled), "at once");
        flight().progress.record();
        work.gate.add_permits(1);
        assert_eq!(flight().result_within(patience).await, Ok(1));
    }
}
