//! Limits the rate at which files are loaded or copied.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// A limit in bytes per second, shared by all users of this value. A request may start once the
/// time slots of its predecessors have passed (virtual scheduling, ITU-T I.371, without burst
/// tolerance).
#[derive(Debug, Default)]
pub struct BandwidthLimiter {
    free_at: Mutex<Option<Instant>>,
}

impl BandwidthLimiter {
    /// Waits until another `bytes` may be fetched at `rate` bytes per second (0: no limit).
    pub async fn acquire(&self, bytes: u64, rate: u64) {
        if rate > 0 {
            sleep_until(self.turn(bytes, rate, Instant::now())).await;
        }
    }

    fn turn(&self, bytes: u64, rate: u64, now: Instant) -> Instant {
        let mut free_at = self.free_at.lock();
        let at = free_at.map_or(now, |free_at| free_at.max(now));
        *free_at = Some(at + Duration::from_secs_f64(bytes as f64 / rate as f64));
        at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_have_their_time() {
        let (limiter, begun) = (BandwidthLimiter::default(), Instant::now());
        let after = |ms| begun + Duration::from_millis(ms);
        assert_eq!(limiter.turn(100, 1000, begun), begun);
        assert_eq!(limiter.turn(1, 1000, begun), after(100));
        assert_eq!(limiter.turn(1, 1000, after(50)), after(101));
        assert_eq!(limiter.turn(1, 1000, after(900)), after(900));
        assert_eq!(
            limiter.turn(1, 1000, after(900)),
            after(901),
            "unused time slots expire"
        );
    }
}
