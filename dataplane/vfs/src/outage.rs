//! Lets the calls of writers wait through a short outage of the under store, as long as the masters let a removal wait.

use crate::vfs::Vfs;
use backon::BackoffBuilder as _;
use forebay_client::{Result, call::backoff, master::LONG_LIMIT};
use forebay_types::Ino;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Between two attempts, each of which has the retries of a worker.
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

impl Vfs {
    /// Repeats an attempt that fails for a passing reason, unless the mount of the inode `within` has the option `retries`.
    pub(crate) async fn outlast<T, F: Future<Output = Result<T>>>(
        &self,
        within: Ino,
        attempt: impl Fn() -> F,
    ) -> Result<T> {
        let begun = Instant::now();
        let pauses = backoff().with_max_delay(LONGEST_PAUSE).without_max_times();
        let mut pauses = pauses.build();
        loop {
            let last = Instant::now();
            // An attempt may wait for a worker or the masters by itself, and the next one would take as long.
            let has_time = || begun.elapsed() + last.elapsed() < LONG_LIMIT;
            let error = match attempt().await {
                Err(error) if error.code.is_transient() && has_time() => error,
                ended => return ended,
            };
            let mount = Box::pin(self.namespace().behavior(within)).await;
            if mount.unwrap_or_default().limits_retries {
                return Err(error);
            }
            tracing::debug!(%error, "a call waits for the under store");
            sleep(pauses.next().unwrap_or(LONGEST_PAUSE)).await;
        }
    }
}
