//! What a caller gets if a comparison with the under store fails: the last known answer, or the error.

use super::{STALE_LEASE, Sync};
use crate::{
    error::{Error, Result},
    pipeline::EntryChanges,
};
use forebay_meta::DirState;
use forebay_types::{Code, Ino, SyncPolicy};
use std::time::Duration;

impl Sync {
    /// Why a comparison in the directory would fail, if that is known.
    pub(super) fn known_failure(&self, dir: Ino, state: &DirState) -> Option<Error> {
        let outage = state.mount.and_then(|mount| self.outages.get(mount));
        // With sync=always the store is asked each time, and explains its refusal itself.
        let always = self.context.mounts.policy(state.mount) == Some(SyncPolicy::Always);
        outage.or_else(|| self.failures.recent(dir).filter(|_| !always))
    }

    /// Waits for a comparison in the directory, unless it is `known` to fail. After a failure the metadata answers as it
    /// is, and this returns how long the answer may be cached; with sync=always it returns the error instead.
    pub(super) async fn settle(
        &self,
        dir: Ino,
        state: &DirState,
        known: Option<Error>,
        comparison: impl Future<Output = Result<EntryChanges>>,
    ) -> Result<Option<Duration>> {
        self.settle_for(dir, state, known, false, comparison).await
    }

    /// The same, but a caller that would act on the answer by writing gets the error, too.
    pub(super) async fn settle_for(
        &self,
        dir: Ino,
        state: &DirState,
        known: Option<Error>,
        is_for_writer: bool,
        comparison: impl Future<Output = Result<EntryChanges>>,
    ) -> Result<Option<Duration>> {
        let Some(mount) = state.mount else {
            return Ok(None);
        };
        let always = self.context.mounts.policy(state.mount) == Some(SyncPolicy::Always);
        self.context
            .metrics
            .sync_waits
            .inc_by(known.is_none().into());
        let error = match known {
            Some(error) => error,
            None => match comparison.await {
                Ok(_) => return Ok(None),
                Err(error) if error.code == Code::NotLeader || self.shutdown.has_begun() => {
                    return Err(error);
                }
                Err(error) => {
                    self.failures.record(dir, &error);
                    if error.code.is_transient() {
                        self.begin_outage(mount, &error);
                    }
                    error
                }
            },
        };
        if self.context.meta.path(dir)?.is_none() {
            return Err(Error::new(
                Code::NotFound,
                format!("directory with inode {dir} was removed"),
            ));
        }
        if always || is_for_writer {
            let code = match error.code {
                code if code.is_transient() => Code::Unconfirmed,
                code => code,
            };
            let who = if always {
                "sync=always"
            } else {
                "a key that can write"
            };
            let text = format!("cannot ask the under store, as {who} demands: {error}");
            return Err(Error::new(code, text));
        }
        self.context.metrics.stale_answers.inc();
        Ok(Some(STALE_LEASE))
    }
}
