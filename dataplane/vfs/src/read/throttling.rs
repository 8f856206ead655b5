//! Lets reads wait while a store asks to slow down: a program that maps a file dies of any error.

use super::{Data, ReadHandle};
use crate::vfs::Vfs;
use forebay_client::{
    Error, Result,
    call::{jittered, share},
};
use forebay_types::{Code, Ino};
use parking_lot::Mutex;
use std::{ops::Range, time::Duration};
use tokio::time::{Instant, sleep};

const PATIENCE: Duration = Duration::from_mins(10);
/// Between two attempts, each of which has the retries of a worker.
const PAUSE: Duration = Duration::from_secs(2);
/// A failure continues the wait of an open file if it follows another this soon: the kernel repeats a read that has failed.
const GAP: Duration = Duration::from_mins(1);

/// The first and the last of the failures in a row.
#[derive(Debug, Default)]
pub(crate) struct Wait(Option<(Instant, Instant)>);

impl Wait {
    /// Records a failure, and returns whether to go on.
    fn goes_on(&mut self, now: Instant) -> bool {
        let first = self
            .0
            .filter(|(_, last)| now - *last < GAP)
            .map_or(now, |(first, _)| first);
        self.0 = Some((first, now));
        now - first < PATIENCE
    }
}

impl Vfs {
    /// As [`Vfs::read`]. It holds nothing while it waits.
    pub async fn read_patiently(&self, handle: &ReadHandle, range: Range<u64>) -> Result<Data> {
        self.repeat(handle.file().id.ino, &handle.wait, || {
            self.read(handle, range.clone())
        })
        .await
    }

    /// Waits in the same way for the lookup of a name in `dir`, or its listing.
    pub async fn patiently<T, F: Future<Output = Result<T>>>(
        &self,
        dir: Ino,
        ask: impl Fn() -> F,
    ) -> Result<T> {
        self.repeat(dir, &Mutex::default(), ask).await
    }

    async fn repeat<T, F: Future<Output = Result<T>>>(
        &self,
        ino: Ino,
        wait: &Mutex<Wait>,
        ask: impl Fn() -> F,
    ) -> Result<T> {
        let mut since = None;
        loop {
            let error = match ask().await {
                Ok(answer) => {
                    if since.is_some() {
                        *wait.lock() = Wait::default();
                    }
                    return Ok(answer);
                }
                Err(error) => error,
            };
            if since.get_or_insert_with(Instant::now).elapsed() >= PATIENCE {
                return Err(error);
            }
            Box::pin(self.wait_out(ino, wait, error)).await?;
        }
    }

    async fn wait_out(&self, ino: Ino, wait: &Mutex<Wait>, error: Error) -> Result<()> {
        if !error.code.is_transient() {
            return Err(error);
        }
        let mount = self.namespace().behavior(ino).await.unwrap_or_default();
        // A worker on another node is silent during its retries.
        let is_throttled = error.code == Code::Busy || mount.is_throttled;
        if !is_throttled || mount.limits_retries || !wait.lock().goes_on(Instant::now()) {
            return Err(error);
        }
        sleep(jittered(PAUSE, share())).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_ends_after_ten_minutes_and_a_later_one_starts_anew() {
        let mut wait = Wait::default();
        let start = Instant::now();
        let mut goes_on = |seconds| wait.goes_on(start + Duration::from_secs(seconds));
        assert!((0..600).step_by(30).all(&mut goes_on));
        assert_eq!([600, 630, 1_000].map(goes_on), [false, false, true]);
    }
}
