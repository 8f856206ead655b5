//! Retries of requests.
//!
//! Exponential backoff with jitter, a limit per request, and a budget per store like the retry quota
//! of the AWS SDKs: while many requests fail, the store receives fewer, not more.

use crate::error::Error;
use forebay_concurrency::Backoff;
use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

/// Whether and when to repeat a failed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retry {
    /// The response would be the same.
    Never,
    /// The server closed an idle connection at the moment it was used: nothing is wrong.
    Immediately,
    /// The failure may be transient.
    Backoff,
    /// The store asks for fewer requests.
    SlowDown,
}

/// A failed request.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) error: Error,
    pub(crate) retry: Retry,
}

impl Failure {
    /// A failure that no retry would change.
    pub(crate) fn permanent(error: Error) -> Failure {
        Failure {
            error,
            retry: Retry::Never,
        }
    }
}

const AFTER_FAILURE: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));
const AFTER_SLOW_DOWN: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(10));

/// Tokens that a retry costs; a successful request earns one.
const COST: u64 = 10;

/// The limits of one store.
#[derive(Debug)]
pub(crate) struct RetryPolicy {
    retries: u32,
    /// What is left of the budget.
    tokens: AtomicU64,
    max_tokens: u64,
}

impl RetryPolicy {
    /// At most `retries` of one request, and `budget` retries of all requests in a row.
    pub(crate) fn new(retries: u32, budget: u32) -> RetryPolicy {
        let max_tokens = u64::from(budget) * COST;
        RetryPolicy {
            retries,
            tokens: AtomicU64::new(max_tokens),
            max_tokens,
        }
    }

    /// A request succeeded.
    pub(crate) fn succeeded(&self) {
        // Full nearly always: one load on the fast path.
        if self.tokens.load(Relaxed) < self.max_tokens {
            let _ = self
                .tokens
                .try_update(Relaxed, Relaxed, |t| (t < self.max_tokens).then_some(t + 1));
        }
    }

    fn spend(&self) -> bool {
        self.tokens
            .try_update(Relaxed, Relaxed, |t| t.checked_sub(COST))
            .is_ok()
    }

    /// How long to wait before the retry number `tried` (from 0); `None`: give up.
    /// `dice` is a random number below 1.
    fn wait(&self, retry: Retry, tried: u32, dice: f64) -> Option<Duration> {
        let backoff = match retry {
            Retry::Never => return None,
            // Once; a second time in a row it is a failure like any other.
            Retry::Immediately if tried == 0 => return Some(Duration::ZERO),
            Retry::Immediately | Retry::Backoff => AFTER_FAILURE,
            Retry::SlowDown => AFTER_SLOW_DOWN,
        };
        if tried >= self.retries || !self.spend() {
            return None;
        }
        let ceiling = backoff.after(tried + 1);
        // Never nothing: at least a tenth of the ceiling.
        Some(ceiling.mul_f64(0.1 + 0.9 * dice))
    }
}

/// The attempts of one request.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    tried: u32,
}

impl Attempts {
    /// Waits until the next attempt, or returns the final error.
    pub(crate) async fn next(
        &mut self,
        policy: &RetryPolicy,
        failure: Failure,
    ) -> Result<(), Error> {
        match policy.wait(failure.retry, self.tried, rand::random()) {
            Some(wait) => {
                self.tried += 1;
                tracing::debug!(error = %failure.error, ?wait, tried = self.tried, "retrying");
                if !wait.is_zero() {
                    tokio::time::sleep(wait).await;
                }
                Ok(())
            }
            None if self.tried == 0 => Err(failure.error),
            None => {
                let mut error = failure.error;
                let retries = if self.tried == 1 { "retry" } else { "retries" };
                error.message = format!("{} (after {} {retries})", error.message, self.tried);
                Err(error)
            }
        }
    }

    /// Number of retries so far.
    pub(crate) fn tried(&self) -> u32 {
        self.tried
    }

    /// Bytes have arrived: the retries of the request start over, the budget does not.
    pub(crate) fn progressed(&mut self) {
        self.tried = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_grow_are_jittered_and_end() {
        let policy = RetryPolicy::new(3, 100);
        let wait = |tried, dice| policy.wait(Retry::Backoff, tried, dice);
        assert_eq!(wait(0, 1.0), Some(Duration::from_millis(50)));
        assert_eq!(wait(2, 1.0), Some(Duration::from_millis(200)));
        assert_eq!(wait(2, 0.0), Some(Duration::from_millis(20)));
        assert_eq!(wait(3, 0.0), None);
        assert_eq!(policy.wait(Retry::Never, 0, 0.0), None);
        let long = RetryPolicy::new(100, 100).wait(Retry::SlowDown, 99, 1.0);
        assert_eq!(long, Some(Duration::from_secs(10)));
    }

    #[test]
    fn the_budget_is_shared_and_earned_back() {
        let policy = RetryPolicy::new(6, 2);
        assert!(policy.wait(Retry::Backoff, 0, 0.0).is_some());
        assert!(policy.wait(Retry::Backoff, 0, 0.0).is_some());
        assert!(policy.wait(Retry::Backoff, 0, 0.0).is_none());
        // A connection closed while idle costs nothing, once.
        assert_eq!(
            policy.wait(Retry::Immediately, 0, 0.0),
            Some(Duration::ZERO)
        );
        assert!(policy.wait(Retry::Immediately, 1, 0.0).is_none());
        for _ in 0..10 {
            policy.succeeded();
        }
        assert!(policy.wait(Retry::Backoff, 0, 0.0).is_some());
        assert!(policy.wait(Retry::Backoff, 0, 0.0).is_none());
    }
}
