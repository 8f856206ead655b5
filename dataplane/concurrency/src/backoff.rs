//! Exponential backoff as a function of the number of failures, so that plans and tables can hold a plain count. Pure.

use backon::{BackoffBuilder as _, ExponentialBuilder};
use std::time::Duration;

/// More doublings than any backoff needs to reach its longest pause.
const MAX_DOUBLINGS: u32 = 32;

/// Pauses that double with each failure in a row, up to a limit. They are whole milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    pub first: Duration,
    pub longest: Duration,
}

impl Backoff {
    pub const fn new(first: Duration, longest: Duration) -> Backoff {
        Backoff { first, longest }
    }

    /// The pauses as an endless sequence, to which a caller can add jitter and an end.
    pub const fn builder(self) -> ExponentialBuilder {
        ExponentialBuilder::new()
            .with_min_delay(self.first)
            .with_max_delay(self.longest)
            .without_max_times()
    }

    /// The pause after this number of failures in a row. The first failure gives the first pause.
    pub fn after(self, failures: u32) -> Duration {
        let doublings = failures.saturating_sub(1).min(MAX_DOUBLINGS);
        let pause = self.builder().build().nth(doublings as usize);
        // The library multiplies as `f32`.
        let milliseconds = pause.unwrap_or(self.longest).as_secs_f64() * 1e3;
        Duration::from_millis(milliseconds.round() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_exactly_up_to_the_limit() {
        let backoff = Backoff::new(Duration::from_millis(50), Duration::from_hours(1));
        let pauses = [0, 1, 2, 3, 12, 18, u32::MAX].map(|n| backoff.after(n).as_millis());
        assert_eq!(pauses, [50, 50, 100, 200, 102_400, 3_600_000, 3_600_000]);
    }
}
