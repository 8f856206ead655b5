//! Common to all calls: errors that name the server, and retry intervals.

use crate::Error;
use backon::ExponentialBuilder;
use forebay_concurrency::Backoff;
use forebay_proto::convert::code_of;
use forebay_types::{Address, Code, error::chain};
use std::{
    hash::{BuildHasher, RandomState},
    time::Duration,
};
use tokio::time::sleep;
use tonic::Status;

/// Backoff from 20 ms to 1 s with jitter, 12 times: a call is retried for 10 to 15 seconds, which
/// is enough for a restart of the server.
pub fn backoff() -> ExponentialBuilder {
    Backoff::new(Duration::from_millis(20), Duration::from_secs(1))
        .builder()
        .with_max_times(12)
        .with_jitter()
        .with_jitter_seed(RandomState::new().hash_one(0))
}

/// A random number between 0 and 1, evenly distributed.
pub fn share() -> f64 {
    RandomState::new().hash_one(0) as f64 / u64::MAX as f64
}

/// Varies an interval by up to a quarter in either direction, so that clients do not synchronise.
/// `share` is between 0 and 1.
pub fn jittered(interval: Duration, share: f64) -> Duration {
    interval.mul_f64(0.75 + share / 2.0)
}

/// The error of a failed call `what` to the server at `to`.
pub fn error_of(to: &Address, what: &str, status: &Status) -> Error {
    let mut reason = status.message().to_owned();
    if let Some(source) = std::error::Error::source(status) {
        let cause = chain(source);
        // A transport error only repeats its outermost source.
        reason = if cause.starts_with(&reason) {
            cause
        } else {
            format!("{reason}: {cause}")
        };
    }
    if reason.is_empty() && status.code() == tonic::Code::Unimplemented {
        reason.push_str("it does not know this call: check its address and its version");
    }
    Error::new(code_of(status), format!("{what} at {to}: {reason}"))
}

/// Repeats a request for as long as a background rename blocks it. A failing rename ends the wait with `Busy`.
pub async fn after_renames<T, F: Future<Output = crate::Result<T>>>(
    request: impl Fn() -> F,
) -> crate::Result<T> {
    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(250));
    let mut refusals = 0;
    loop {
        match request().await {
            Err(error) if error.code == Code::Renaming => refusals += 1,
            answer => return answer,
        }
        sleep(BACKOFF.after(refusals)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jitter_keeps_the_interval_on_average() {
        let interval = Duration::from_secs(4);
        let seconds = [0.0, 0.5, 1.0].map(|share| jittered(interval, share).as_secs());
        assert_eq!(seconds, [3, 4, 5]);
        let mean = (0..1_000).map(|_| share()).sum::<f64>() / 1e3;
        assert!((0.4..0.6).contains(&mean), "{mean}");
    }
}
