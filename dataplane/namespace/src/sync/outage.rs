//! Keeps clients from waiting for an under store that is unreachable.

use super::Sync;
use crate::error::{Error, Result};
use forebay_types::{Code, MountId};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How often an unreachable under store is probed.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

impl Sync {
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
        self.begin_outage(mount, &error);
        Ok(None)
    }

    /// Records that the under store of a mount is unreachable: until a probe succeeds, nobody waits for it.
    pub(super) fn begin_outage(&self, mount: MountId, error: &Error) {
        self.context.mounts.doubt(mount);
        if !self
            .outages
            .begin(mount, error, self.context.journal.now_ns())
        {
            return;
        }
        let path = self.context.mounts.path(mount).unwrap_or_default();
        tracing::warn!(mount = %path, %error, "the under store is unreachable; its metadata may be outdated");
        let sync = self.clone();
        self.shutdown.spawn(async move {
            while !sync.probe(mount).await {}
            sync.outages.end(mount);
            tracing::info!(mount = %path, "the under store is reachable again");
        });
    }

    /// Whether an unreachable store answers again, after a pause.
    async fn probe(&self, mount: MountId) -> bool {
        sleep(PROBE_INTERVAL).await;
        let Ok(store) = self.context.mounts.store(mount) else {
            return true;
        };
        let limit = self.context.mounts.sync_timeout(Some(mount));
        match timeout(limit, store.alive()).await {
            // A refusal is an answer, too.
            Ok(answer) => answer.err().is_none_or(|error| !error.code.is_transient()),
            Err(_) => false,
        }
    }
}
