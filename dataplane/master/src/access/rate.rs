//! Limits rates of requests by delaying them: the generic cell rate algorithm (ITU-T I.371, annex A).

use parking_lot::Mutex;
use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

/// After a pause, the requests of this long may come at once.
const BURST: Duration = Duration::from_secs(1);
/// A request that would wait longer is refused.
const MAX_WAIT: Duration = Duration::from_secs(10);
/// How long a delay is reported, and an idle caller is remembered.
const MEMORY: Duration = Duration::from_mins(1);

#[derive(Default)]
pub(super) struct RateLimiter(Mutex<HashMap<String, Schedule>>);

struct Schedule {
    /// When all admitted requests would have been made at the permitted rate.
    due: Instant,
    last_delay: Option<Instant>,
}

impl RateLimiter {
    /// How long the next request of a caller must wait at `rate` requests per second. `None`: too long.
    pub(super) fn reserve(&self, caller: &str, rate: u64, now: Instant) -> Option<Duration> {
        let mut callers = self.0.lock();
        if !callers.contains_key(caller) {
            callers.retain(|_, schedule| schedule.due + MEMORY > now);
            callers.insert(
                caller.to_owned(),
                Schedule {
                    due: now,
                    last_delay: None,
                },
            );
        }
        let schedule = callers.get_mut(caller)?;
        let due = schedule.due.max(now) + Duration::from_nanos(1_000_000_000 / rate.max(1));
        let wait = due.saturating_duration_since(now + BURST);
        if wait > MAX_WAIT {
            return None;
        }
        schedule.due = due;
        if !wait.is_zero() {
            schedule.last_delay = Some(now);
        }
        Some(wait)
    }

    /// Whether a request of the caller had to wait recently.
    pub(super) fn has_delayed(&self, caller: &str, now: Instant) -> bool {
        let last = self
            .0
            .lock()
            .get(caller)
            .and_then(|schedule| schedule.last_delay);
        last.is_some_and(|at| at + MEMORY > now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_delayed_then_refused_and_others_do_not_wait() {
        let (limiter, now) = (RateLimiter::default(), Instant::now());
        let waits: Vec<_> = (0..200).map(|_| limiter.reserve("a", 10, now)).collect();
        assert_eq!(waits[9], Some(Duration::ZERO));
        assert_eq!(waits[10], Some(Duration::from_millis(100)));
        assert_eq!(waits[109..111], [Some(MAX_WAIT), None]);
        assert_eq!(limiter.reserve("b", 10, now), Some(Duration::ZERO));
        assert!(limiter.has_delayed("a", now) && !limiter.has_delayed("b", now));
        assert_eq!(limiter.reserve("a", 10, now + MEMORY), Some(Duration::ZERO));
        assert!(!limiter.has_delayed("a", now + MEMORY));
    }
}
