//! Keeps clients from waiting for an under store that is unreachable.

use super::Sync;
use crate::error::{Error, Result};
use forebay_types::{Code, MountId};
use std::{convert::Infallible, time::Duration};
use tokio::time::{sleep, timeout};

/// How often an unreachable under store is probed.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A strict call waits for this multiple of `sync_timeout`.
const STRICT_PATIENCE: u32 = 6;

impl Sync {
    /// How long the request of a strict call may make no progress.
    pub(super) fn patience(&self, mount: Option<MountId>) -> Duration {
        let usual = self.context.mounts.sync_timeout(mount);
        usual.saturating_mul(STRICT_PATIENCE)
    }

    /// Waits for a request to the store of a mount. `None`: that is unreachable.
    pub(crate) async fn ask<T>(
        &self,
        mount: MountId,
        request: impl Future<Output = Result<T>>,
    ) -> Result<Option<T>> {
        if self.outages.get(mount).is_some() {
            return Ok(None);
        }
        let error = match timeout(self.context.mounts.sync_timeout(Some(mount)), request).await {
            Ok(Err(error)) if error.code.is_transient() && error.code != Code::Busy => error,
            Ok(answer) => return answer.map(Some),
            Err(_) => Error::new(Code::Timeout, "no answer"),
        };
        self.begin_outage(mount, &error, error.code != Code::Timeout);
        Ok(None)
    }

    /// Starts an outage if a store that has refused a request refuses all of them, as it does after its key was revoked.
    pub(super) async fn check_refusal(&self, mount: MountId) {
        if self.outages.get(mount).is_none()
            && let Err(error) = self.probe(mount, self.patience(Some(mount))).await
        {
            self.begin_outage(mount, &error, false);
        }
    }

    /// Records that the under store of a mount is unreachable. Until a probe succeeds, only strict calls wait for it, and not
    /// even those while it `is_silent`.
    pub(super) fn begin_outage(&self, mount: MountId, error: &Error, is_silent: bool) {
        self.context.mounts.suspect(mount);
        let now_ns = self.context.journal.now_ns();
        let is_new = self.outages.begin(mount, error, now_ns);
        if is_silent {
            self.outages.set_silent(mount, true);
        }
        if !is_new {
            return;
        }
        let path = self.context.mounts.path(mount).unwrap_or_default();
        tracing::warn!(mount = %path, %error, "the under store is unreachable; its metadata may be outdated");
        let sync = self.clone();
        let is_refusal = !error.code.is_transient();
        self.shutdown.spawn(async move {
            tokio::select! {
                () = sync.await_recovery(mount, is_refusal) => {}
                never = sync.follow_silence(mount) => match never {},
            }
            sync.outages.end(mount);
            tracing::info!(mount = %path, "the under store is reachable again");
        });
    }

    /// A refusal is an answer, too, unless the outage `is_refusal`.
    async fn await_recovery(&self, mount: MountId, is_refusal: bool) {
        loop {
            sleep(PROBE_INTERVAL).await;
            let limit = self.context.mounts.sync_timeout(Some(mount));
            match self.probe(mount, limit).await {
                Err(error) if is_refusal || error.code.is_transient() => {}
                _ => return,
            }
        }
    }

    /// Tells a slow store from a silent one.
    async fn follow_silence(&self, mount: MountId) -> Infallible {
        loop {
            sleep(PROBE_INTERVAL * STRICT_PATIENCE).await;
            let answer = self.probe(mount, self.patience(Some(mount))).await;
            let is_silent = answer.is_err_and(|error| error.code.is_transient());
            self.outages.set_silent(mount, is_silent);
        }
    }

    async fn probe(&self, mount: MountId, limit: Duration) -> Result<()> {
        let Ok(store) = self.context.mounts.store(mount) else {
            return Ok(());
        };
        let answer = timeout(limit, store.alive()).await;
        Ok(answer.map_err(|_| Error::new(Code::Timeout, "no answer"))??)
    }
}
