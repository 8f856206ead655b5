//! Limits the requests to other workers and under stores, in number and in bytes.
//! [`super::schedule`] decides which request is next.

use super::schedule::{Grant, Limits, Schedule, Urgency};
use forebay_types::MountId;
use parking_lot::Mutex;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{sync::oneshot, time::timeout};

/// How often waiting requests check whether unresponsive mounts have freed capacity.
const RECHECK: Duration = Duration::from_secs(1);

/// Issues permits for requests. Cheap to clone.
#[derive(Clone, Debug)]
pub struct RequestLimiter {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    queue: Mutex<Queue>,
}

#[derive(Debug)]
struct Queue {
    schedule: Schedule<oneshot::Sender<Permit>>,
    checked: Instant,
}

/// The source of the mount does not respond, so the request was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unanswered;

/// A permit for one request, returned on drop. The request counts as unanswered until
/// [`Permit::answered`] or [`Permit::failed`].
#[derive(Debug)]
pub struct Permit {
    limiter: Arc<Inner>,
    mount: MountId,
    bytes: u64,
    /// When the source was asked; `None` once it has answered.
    asked: Option<Instant>,
}

impl RequestLimiter {
    pub fn new(limits: Limits) -> RequestLimiter {
        let queue = Queue {
            schedule: Schedule::new(limits),
            checked: Instant::now(),
        };
        RequestLimiter {
            inner: Arc::new(Inner {
                queue: Mutex::new(queue),
            }),
        }
    }

    /// Waits until `mount` may send a request that holds `bytes` of memory.
    pub async fn acquire(
        &self,
        mount: MountId,
        urgency: &Arc<Urgency>,
        bytes: u64,
    ) -> Result<Permit, Unanswered> {
        let (waiter, mut granted) = oneshot::channel();
        let now = Instant::now();
        self.inner
            .queue
            .lock()
            .schedule
            .enqueue(mount, urgency.clone(), bytes, waiter, now);
        self.inner.admit();
        // The common case needs no timer.
        if let Ok(permit) = granted.try_recv() {
            return Ok(permit);
        }
        loop {
            match timeout(RECHECK, &mut granted).await {
                Ok(granted) => return granted.map_err(|_| Unanswered),
                Err(_) => self.inner.recheck(),
            }
        }
    }

    /// To be called when a waiting request has become urgent.
    pub fn reprioritize(&self) {
        self.inner.admit();
    }

    /// Drops the state of mounts that no longer exist.
    pub fn retain_mounts(&self, is_mounted: impl Fn(MountId) -> bool) {
        self.inner.queue.lock().schedule.retain_mounts(is_mounted);
    }

    /// The number of requests in progress and waiting.
    pub fn load(&self) -> (usize, usize) {
        self.inner.queue.lock().schedule.load()
    }
}

impl Inner {
    /// Issues permits as far as the limits allow.
    fn admit(self: &Arc<Inner>) {
        let mut queue = self.queue.lock();
        if !queue.schedule.has_waiting() {
            return;
        }
        queue.schedule.forget(oneshot::Sender::is_closed);
        let now = Instant::now();
        let mut unclaimed = Vec::new();
        while let Some(Grant {
            mount,
            bytes,
            waiter,
        }) = queue.schedule.next(now)
        {
            let permit = Permit {
                limiter: self.clone(),
                mount,
                bytes,
                asked: Some(now),
            };
            unclaimed.extend(waiter.send(permit).err());
        }
        // Dropping a permit takes the lock.
        drop(queue);
        drop(unclaimed);
    }

    /// Issues permits that have become possible because time has passed. Called by every waiting
    /// request.
    fn recheck(self: &Arc<Inner>) {
        {
            let mut queue = self.queue.lock();
            if queue.checked.elapsed() < RECHECK {
                return;
            }
            queue.checked = Instant::now();
        }
        self.admit();
    }
}

impl Permit {
    /// The source is asked for more bytes.
    pub fn ask(&mut self) {
        if self.asked.is_none() {
            let now = Instant::now();
            self.asked = Some(now);
            self.limiter.queue.lock().schedule.ask(self.mount, now);
        }
    }

    /// The source has answered, possibly with an error.
    pub fn answered(&mut self) {
        if self.asked.take().is_some() {
            let now = Instant::now();
            let mut queue = self.limiter.queue.lock();
            queue.schedule.answered(self.mount, now);
        }
    }

    /// For how long the source has not answered.
    pub fn silence(&self) -> Duration {
        self.asked.map_or(Duration::ZERO, |asked| asked.elapsed())
    }

    /// The source timed out or is unreachable.
    pub fn failed(&mut self) {
        if let Some(asked) = self.asked.take() {
            let waiting = self.limiter.queue.lock().schedule.failed(self.mount, asked);
            // Dropping their channels notifies them.
            drop(waiting);
        }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let unanswered = self.asked.is_some();
        self.limiter
            .queue
            .lock()
            .schedule
            .release(self.mount, self.bytes, unanswered);
        self.limiter.admit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;
    use std::pin::pin;

    const MOUNT: MountId = MountId(1);

    fn limiter(requests: usize, bytes: u64) -> RequestLimiter {
        RequestLimiter::new(Limits { requests, bytes })
    }

    #[tokio::test]
    async fn read_ahead_leaves_room_for_demand_and_demand_goes_first() {
        let limiter = limiter(4, 1000);
        let (later, now) = (Urgency::new(false), Urgency::new(true));
        let held: Vec<Permit> = (0..3)
            .map(|_| limiter.acquire(MOUNT, &later, 1).now_or_never().unwrap())
            .map(Result::unwrap)
            .collect();
        let mut ahead = pin!(limiter.acquire(MOUNT, &later, 1));
        assert!(ahead.as_mut().now_or_never().is_none());
        let demand = limiter
            .acquire(MOUNT, &now, 1)
            .now_or_never()
            .expect("a seat is kept for demand");
        let mut second = pin!(limiter.acquire(MOUNT, &now, 1));
        assert!(second.as_mut().now_or_never().is_none());
        drop(held);
        assert!(second.as_mut().now_or_never().is_some());
        assert!(ahead.as_mut().now_or_never().is_some());
        drop(demand);
    }

    #[tokio::test]
    async fn a_read_ahead_that_became_urgent_passes_the_others() {
        let limiter = limiter(1, 1000);
        let urgent = Urgency::new(true);
        let first = limiter.acquire(MOUNT, &urgent, 1).now_or_never().unwrap();
        let (a, b) = (Urgency::new(false), Urgency::new(false));
        let mut wait_a = pin!(limiter.acquire(MOUNT, &a, 1));
        let mut wait_b = pin!(limiter.acquire(MOUNT, &b, 1));
        assert!(wait_a.as_mut().now_or_never().is_none());
        assert!(wait_b.as_mut().now_or_never().is_none());
        assert!(b.raise() && !b.raise());
        limiter.reprioritize();
        drop(first);
        let granted = wait_b.as_mut().now_or_never();
        assert!(granted.is_some() && wait_a.as_mut().now_or_never().is_none());
    }

    #[tokio::test]
    async fn bytes_are_bounded_and_returned_by_waiters_that_gave_up() {
        let limiter = limiter(10, 100);
        let urgent = Urgency::new(true);
        let big = limiter.acquire(MOUNT, &urgent, 75).now_or_never().unwrap();
        {
            let mut gone = pin!(limiter.acquire(MOUNT, &urgent, 60));
            assert!(gone.as_mut().now_or_never().is_none());
            drop(big);
            // Granted, but never received.
            assert_eq!(limiter.load(), (1, 0));
        }
        assert_eq!(limiter.load(), (0, 0));
        // More than the limit: reduced to it, or it would wait forever.
        let all = limiter.acquire(MOUNT, &urgent, 10_000).now_or_never();
        assert!(all.is_some());
    }

    #[tokio::test]
    async fn those_who_wait_for_a_mount_that_fails_learn_it() {
        let limiter = limiter(1, 1000);
        let urgent = Urgency::new(true);
        let mut first = limiter.acquire(MOUNT, &urgent, 1).await.unwrap();
        let waits = limiter.acquire(MOUNT, &urgent, 1);
        let fails = async {
            first.failed();
            drop(first);
        };
        let (waited, ()) = futures::join!(waits, fails);
        assert_eq!(waited.unwrap_err(), Unanswered);
        let mut probe = limiter.acquire(MOUNT, &urgent, 1).await.unwrap();
        probe.answered();
    }
}
