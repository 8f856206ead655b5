//! How long a directory goes without a comparison.

use super::{
    Sync,
    comparisons::PAGE,
    freshness::{AUTO, adapted, limited},
};
use crate::error::Result;
use forebay_meta::DirState;
use forebay_types::{Ino, SyncPolicy, mount_option::SYNC_REQUESTS};
use std::time::Duration;

/// How long a directory had not changed when it was last listed.
fn unchanged(state: &DirState, since_ns: i64) -> Duration {
    Duration::from_nanos(
        u64::try_from(state.synced_ns.unwrap_or(0).saturating_sub(since_ns)).unwrap_or(0),
    )
}

impl Sync {
    /// Whether changes in the store of a directory are meant to show without `forebay fs sync`.
    pub(crate) fn follows_store(&self, dir: Ino) -> Result<bool> {
        let mount = self.context.dir_state(dir)?.mount;
        let policy = self.context.mounts.policy(mount);
        Ok(policy.is_some_and(|policy| policy != SyncPolicy::Never))
    }

    /// The policy of the directory's mount, with the interval that `auto` stands for there.
    pub(super) fn policy(&self, dir: Ino, state: &DirState) -> Option<SyncPolicy> {
        let policy = self.context.mounts.policy(state.mount)?;
        if policy != SyncPolicy::Auto {
            return Some(policy);
        }
        let own = self.comparisons.large(dir).map(|large| {
            adapted(
                large.pages,
                unchanged(state, state.changed_ns.max(large.first_ns)),
            )
        });
        Some(SyncPolicy::Interval(
            own.max(self.limited(dir, state)).unwrap_or(AUTO[0]),
        ))
    }

    /// The interval under a limit of requests. Only the leader knows which directories change.
    fn limited(&self, dir: Ino, state: &DirState) -> Option<Duration> {
        let meta = &self.context.meta;
        let mount = state.mount.filter(|_| self.is_leader)?;
        let per_minute = meta
            .mount(mount)?
            .spec
            .options
            .get(SYNC_REQUESTS)?
            .trim()
            .parse()
            .ok()?;
        let known = meta.usage(mount)?;
        let pages = known.directories.saturating_sub(known.unlisted) + known.files / PAGE as u64;
        Some(limited(
            pages,
            per_minute,
            self.comparisons
                .changed_ns(dir)
                .map(|changed_ns| unchanged(state, changed_ns)),
        ))
    }
}
