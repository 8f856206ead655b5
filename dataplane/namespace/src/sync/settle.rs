//! What a caller gets if a comparison with the under store fails: the last known answer, or the error.

use super::{Call, STALE_LEASE, Sync};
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
        self.settle_for(dir, state, known, None, comparison).await
    }

    /// Waits for the comparison of a strict call, unless the store is silent. The last known answer serves only in an outage.
    pub(super) async fn settle_call(
        &self,
        dir: Ino,
        call: Call,
        comparison: impl Future<Output = Result<EntryChanges>>,
    ) -> Result<Option<Duration>> {
        self.require_leader()?;
        let state = self.context.dir_state(dir)?;
        let silence = state.mount.and_then(|mount| self.outages.silence(mount));
        self.settle_for(dir, &state, silence, Some(call), comparison)
            .await
    }

    async fn settle_for(
        &self,
        dir: Ino,
        state: &DirState,
        known: Option<Error>,
        call: Option<Call>,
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
                        // A store that has exceeded `sync_timeout` may only be slow.
                        let is_silent = call.is_some() || error.code != Code::Timeout;
                        self.begin_outage(mount, &error, is_silent);
                    } else if call.is_some() {
                        self.check_refusal(mount).await;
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
        let required_by = call.and_then(|call| call.required_by);
        if let Some(who) = always.then_some("sync=always").or(required_by) {
            let code = match error.code {
                code if code.is_transient() => Code::Unconfirmed,
                code => code,
            };
            let text = format!("cannot ask the under store, as {who} demands: {error}");
            return Err(Error::new(code, text));
        }
        if call.is_some() && !error.code.is_transient() && self.outages.get(mount).is_none() {
            return Err(error);
        }
        self.context.metrics.stale_answers.inc();
        Ok(Some(STALE_LEASE))
    }
}
