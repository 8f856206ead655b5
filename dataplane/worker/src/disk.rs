//! Decides which thread runs a short disk call.
//!
//! Writing a few hundred KiB into the page cache takes less time than waking another thread, so the
//! current thread should do it. But a stalled disk would then block the runtime's threads and
//! freeze the process. So disk calls run inline on all runtime threads but one, and only while the
//! disk responds quickly; all others go to the pool for blocking calls. The threads outside of the
//! runtime are those that read the requests of the kernel: one of the two may run a disk call.

use std::{
    future::pending,
    panic::resume_unwind,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{
    runtime::{EnterGuard, Handle, RuntimeFlavor},
    task::{JoinHandle, yield_now},
};

/// A call that takes longer than this marks the disk as slow …
const SLOW: Duration = Duration::from_millis(50);
/// … and for this long, no call runs inline.
const PENALTY: Duration = Duration::from_secs(5);
/// Attempts to run a call inline, with other tasks in between: the call in its way takes microseconds.
const ATTEMPTS: u32 = 4;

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
    /// Milliseconds after `epoch` until which the disk counts as slow.
    slow_until: AtomicU64,
}

impl Disk {
    pub fn new(handle: Handle) -> Disk {
        let seats = match handle.runtime_flavor() {
            RuntimeFlavor::MultiThread => [handle.metrics().num_workers() - 1, 1],
            _ => [0, 0],
        };
        let inline = InlineCalls {
            epoch: Instant::now(),
            seats: seats.map(AtomicUsize::new),
            slow_until: AtomicU64::new(0),
        };
        Disk {
            handle,
            inline: Arc::new(inline),
        }
    }

    /// Runs `call` inline if that is safe.
    pub async fn run<T: Send + 'static>(&self, call: impl FnOnce() -> T + Send + 'static) -> T {
        for attempt in 0..ATTEMPTS {
            if attempt > 0 {
                yield_now().await;
            }
            if let Some(_seat) = self.seat() {
                return self.inline.time(call);
            }
        }
        let inline = self.inline.clone();
        self.blocking(move || inline.time(call)).await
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

    fn seat(&self) -> Option<Seat<'_>> {
        let inline = &*self.inline;
        if inline.now() < inline.slow_until.load(Ordering::Relaxed) {
            return None;
        }
        let take = |seats: usize| seats.checked_sub(1);
        let seats = &inline.seats[usize::from(tokio::task::try_id().is_none())];
        seats
            .fetch_update(Ordering::AcqRel, Ordering::Relaxed, take)
            .ok()?;
        Some(Seat(seats))
    }
}

impl InlineCalls {
    fn now(&self) -> u64 {
        self.epoch.elapsed().as_millis() as u64
    }

    fn time<T>(&self, call: impl FnOnce() -> T) -> T {
        let begun = Instant::now();
        let value = call();
        if begun.elapsed() > SLOW {
            let until = self.now() + PENALTY.as_millis() as u64;
            self.slow_until.fetch_max(until, Ordering::Relaxed);
        }
        value
    }
}

struct Seat<'a>(&'a AtomicUsize);

impl Drop for Seat<'_> {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{sync::mpsc, thread};

    #[test]
    fn stalled_calls_never_hold_all_threads_of_the_runtime() {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .build()
            .unwrap();
        let disk = Disk::new(runtime.handle().clone());
        let mut stalled = Vec::new();
        for _ in 0..8 {
            let (free, wait) = mpsc::channel::<()>();
            let disk = disk.clone();
            runtime.spawn(async move { disk.run(move || wait.recv().is_ok()).await });
            stalled.push(free);
        }
        // The runtime still runs other things while all eight calls stall.
        runtime.block_on(async { tokio::spawn(async {}).await.unwrap() });
        drop(stalled);
    }

    #[test]
    fn a_thread_outside_of_the_runtime_does_not_wait_for_those_within() {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .build()
            .unwrap();
        let disk = Disk::new(runtime.handle().clone());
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
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .build()
            .unwrap();
        let disk = Disk::new(runtime.handle().clone());
        runtime.block_on(async {
            let here = thread::current().id();
            assert_eq!(disk.run(move || thread::current().id()).await, here);
            disk.run(|| thread::sleep(2 * SLOW)).await;
            assert_ne!(disk.run(move || thread::current().id()).await, here);
        });
    }
}
