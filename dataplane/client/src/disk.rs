//! Decides which thread runs a short disk call.
//!
//! Writing a few hundred KiB into the page cache takes less time than waking another thread, so the
//! current thread should do it. But a stalled disk would then block the runtime's threads and
//! freeze the process. So disk calls run inline on all runtime threads but one, and only while the
//! disk responds quickly; all others go to the pool for blocking calls. The threads outside of the
//! runtime are those that read the requests of the kernel: one of them stays free, too.
//!
//! A call that finds no seat waits for one. On two busy cores that is common, and to hand such calls
//! to the pool took a tenth of the time for loading small files. Only large writes do not wait,
//! because they would leave a core idle.

use parking_lot::Mutex;
use std::{
    future::pending,
    panic::resume_unwind,
    pin::pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{
    runtime::{EnterGuard, Handle, Id, RuntimeFlavor},
    sync::Notify,
    task::JoinHandle,
    time::timeout,
};

/// An inline call that takes longer than this marks the disk as slow …
const SLOW: Duration = Duration::from_millis(50);
/// … and no call runs inline for this many times as long, …
const PENALTY: u32 = 4;
/// … but not longer than this.
const MAX_PENALTY: Duration = Duration::from_secs(5);
/// A write of this many bytes takes longer than waking another thread.
const LARGE_WRITE: usize = 64 << 10;

/// A mount gets a thread for each core, but not more than 32.
const MOST_OUTSIDE: usize = 31;

/// Those of each runtime. A worker and the mounts of its process must not take the seats twice.
static SHARED: Mutex<Vec<(Id, Weak<InlineCalls>)>> = Mutex::new(Vec::new());

/// Runs disk calls. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Disk {
    handle: Handle,
    inline: Arc<InlineCalls>,
}

#[derive(Debug)]
struct InlineCalls {
    epoch: Instant,
    /// Inline calls that may still start on threads of the runtime, and on others.
    seats: [AtomicUsize; 2],
    /// Whether the runtime has any. A call that waits continues there.
    can_wait: bool,
    seat_freed: Notify,
    /// Inline calls that have ended.
    ended: AtomicU64,
    /// Milliseconds after `epoch` until which the disk counts as slow.
    slow_until: AtomicU64,
}

impl Disk {
    pub fn new(handle: Handle) -> Disk {
        let mut all = SHARED.lock();
        all.retain(|(_, inline)| inline.strong_count() > 0);
        let known = all.iter().find(|(id, _)| *id == handle.id());
        let inline = known.and_then(|(_, it)| it.upgrade()).unwrap_or_else(|| {
            let inline = Arc::new(InlineCalls::new(&handle));
            all.push((handle.id(), Arc::downgrade(&inline)));
            inline
        });
        Disk { handle, inline }
    }

    /// The right to make a call on this thread, if that is safe now. It is timed until it is dropped.
    pub fn try_seat(&self) -> Option<Seat<'_>> {
        let inline = &*self.inline;
        (!inline.is_slow()).then(|| inline.try_seat())?
    }

    /// Runs `call` inline if that is safe.
    pub async fn run<T: Send + 'static>(&self, call: impl FnOnce() -> T + Send + 'static) -> T {
        self.write(0, call).await
    }

    /// Runs a call that writes `bytes`, inline if that is safe.
    pub async fn write<T: Send + 'static>(
        &self,
        bytes: usize,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if let Some(_seat) = self.seat(bytes < LARGE_WRITE).await {
            return call();
        }
        // Not timed: many threads on few cores make each other slow, and would never let the disk count as quick again.
        self.blocking(call).await
    }

    /// Runs a call that reads or writes `bytes` in the page cache: inline only if they are few.
    pub async fn sized<T: Send + 'static>(
        &self,
        bytes: u64,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if bytes < LARGE_WRITE as u64 {
            self.run(call).await
        } else {
            self.blocking(call).await
        }
    }

    /// Runs `call`, which may take long, on the pool for blocking calls.
    pub async fn blocking<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        match self.handle.spawn_blocking(call).await {
            Ok(value) => value,
            Err(error) => match error.try_into_panic() {
                Ok(panic) => resume_unwind(panic),
                // The runtime is shutting down, and this future with it.
                Err(_) => pending().await,
            },
        }
    }

    /// Starts `call` on the pool for blocking calls, without waiting for it.
    pub fn start(&self, call: impl FnOnce() + Send + 'static) {
        self.handle.spawn_blocking(call);
    }

    pub fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.handle.spawn(task)
    }

    /// Enters the runtime, for callers on threads outside of it.
    pub fn enter(&self) -> EnterGuard<'_> {
        self.handle.enter()
    }

    /// `None`: the call has to go to the pool.
    async fn seat(&self, may_wait: bool) -> Option<Seat<'_>> {
        let inline = &*self.inline;
        if inline.is_slow() {
            return None;
        }
        let seat = inline.try_seat();
        if seat.is_some() || !may_wait || !inline.can_wait {
            return seat;
        }
        let ended = inline.ended.load(Ordering::Relaxed);
        let waiting = {
            let _runtime = self.enter();
            // Boxed, because it would enlarge the future of every call.
            Box::pin(timeout(SLOW, inline.next_seat()))
        };
        let seat = waiting.await.ok().or_else(|| inline.try_seat());
        if seat.is_none() && inline.ended.load(Ordering::Relaxed) == ended {
            inline.mark_slow(SLOW);
        }
        seat
    }
}

impl InlineCalls {
    fn new(handle: &Handle) -> InlineCalls {
        let spare = handle.metrics().num_workers() - 1;
        let seats = match handle.runtime_flavor() {
            RuntimeFlavor::MultiThread => [spare, spare.clamp(1, MOST_OUTSIDE)],
            _ => [0, 0],
        };
        InlineCalls {
            epoch: Instant::now(),
            seats: seats.map(AtomicUsize::new),
            can_wait: seats[0] > 0,
            seat_freed: Notify::new(),
            ended: AtomicU64::new(0),
            slow_until: AtomicU64::new(0),
        }
    }

    fn is_slow(&self) -> bool {
        self.now() < self.slow_until.load(Ordering::Relaxed)
    }

    fn now(&self) -> u64 {
        self.epoch.elapsed().as_millis() as u64
    }

    fn try_seat(&self) -> Option<Seat<'_>> {
        let take = |seats: usize| seats.checked_sub(1);
        let seats = &self.seats[usize::from(tokio::task::try_id().is_none())];
        seats
            .try_update(Ordering::AcqRel, Ordering::Acquire, take)
            .ok()?;
        Some(Seat {
            of: self,
            seats,
            taken: Instant::now(),
        })
    }

    /// Not a semaphore, which would keep a seat for a caller that is not being polled.
    async fn next_seat(&self) -> Seat<'_> {
        loop {
            let mut freed = pin!(self.seat_freed.notified());
            freed.as_mut().enable();
            if let Some(seat) = self.try_seat() {
                return seat;
            }
            freed.await;
        }
    }

    fn mark_slow(&self, took: Duration) {
        let penalty = (took * PENALTY).min(MAX_PENALTY);
        let until = self.now() + penalty.as_millis() as u64;
        self.slow_until.fetch_max(until, Ordering::Relaxed);
    }
}

/// See [`Disk::try_seat`].
pub struct Seat<'a> {
    of: &'a InlineCalls,
    seats: &'a AtomicUsize,
    taken: Instant,
}

impl Drop for Seat<'_> {
    fn drop(&mut self) {
        let took = self.taken.elapsed();
        self.of.ended.fetch_add(1, Ordering::Relaxed);
        if took > SLOW {
            self.of.mark_slow(took);
        }
        self.seats.fetch_add(1, Ordering::AcqRel);
        self.of.seat_freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use std::{sync::mpsc, thread};
    use tokio::runtime::{Builder, Runtime};

    fn two_threads() -> (Runtime, Disk) {
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(2).enable_time().build().unwrap();
        let disk = Disk::new(runtime.handle().clone());
        (runtime, disk)
    }

    #[test]
    fn a_call_waits_for_a_seat_but_not_for_a_stalled_one() {
        let (runtime, disk) = two_threads();
        let here = thread::current().id();
        let call = || Box::pin(disk.run(|| thread::current().id()));
        let seat = disk.inline.try_seat().unwrap();
        let mut waiting = call();
        let early = (0..10).find_map(|_| (&mut waiting).now_or_never());
        drop(seat);
        let there = early.unwrap_or_else(|| runtime.block_on(waiting));
        // A busy machine may have paused this test.
        assert!(there == here || disk.inline.epoch.elapsed() >= SLOW);
        let _stalled = disk.inline.try_seat().unwrap();
        assert_ne!(runtime.block_on(call()), here);
    }

    #[test]
    fn a_large_write_does_not_wait_for_a_seat() {
        let (runtime, disk) = two_threads();
        let _taken = disk.inline.try_seat().unwrap();
        let there = runtime.block_on(disk.write(LARGE_WRITE, || thread::current().id()));
        assert_ne!(there, thread::current().id());
        assert_eq!(disk.inline.slow_until.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn stalled_calls_never_hold_all_threads_of_the_runtime() {
        let (runtime, disk) = two_threads();
        let mut stalled = Vec::new();
        let (begin, begun) = mpsc::channel();
        for _ in 0..8 {
            let (free, wait) = mpsc::channel::<()>();
            // As the worker and the mounts of one process have them.
            let disk = Disk::new(disk.handle.clone());
            let begin = begin.clone();
            let call = move || begin.send(()).is_ok() && wait.recv().is_ok();
            runtime.spawn(async move { disk.run(call).await });
            stalled.push(free);
            begun.recv().unwrap();
        }
        // The runtime still runs other things while all eight calls stall.
        runtime.block_on(async { tokio::spawn(async {}).await.unwrap() });
        drop(stalled);
    }

    #[test]
    fn a_thread_outside_of_the_runtime_does_not_wait_for_those_within() {
        let (runtime, disk) = two_threads();
        let (free, wait) = mpsc::channel::<()>();
        let (begin, begun) = mpsc::channel();
        let within = disk.clone();
        runtime.spawn(async move {
            let call = move || begin.send(()).is_ok() && wait.recv().is_ok();
            within.run(call).await
        });
        begun.recv().unwrap();
        let here = thread::current().id();
        let there = runtime.block_on(disk.run(move || thread::current().id()));
        assert_eq!(there, here);
        drop(free);
    }

    #[test]
    fn a_slow_call_sends_the_next_ones_elsewhere() {
        let (runtime, disk) = two_threads();
        runtime.block_on(async {
            let here = thread::current().id();
            assert_eq!(disk.run(move || thread::current().id()).await, here);
            disk.run(|| thread::sleep(2 * SLOW)).await;
            assert_ne!(disk.run(move || thread::current().id()).await, here);
        });
    }
}
