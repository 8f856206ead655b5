//! Lets the mounts of file systems use the modes and owners of their stores (`docs/internals/metadata.md`).

use super::{Mounts, health::HEALTH_TIMEOUT, opening::timed_out};
use crate::{
    error::Result,
    ports::{Journal, Levels},
};
use forebay_meta::Command;
use forebay_types::{Level, MountId, SyncPolicy};
use forebay_ufs_spec::has_file_system;
use futures::future::join_all;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How often top directories are compared, and the feature level is tried during an upgrade.
const INTERVAL: Duration = Duration::from_secs(30);

impl Mounts {
    /// Records the mode and owner of the top directory of a mount, which no listing has.
    pub(crate) async fn compare_top(&self, journal: &dyn Journal, mount: MountId) -> Result<()> {
        if self.meta.level() >= Level::STORED_ACCESS
            && let Some(access) = self.store(mount)?.directory_access(b"").await?
            && self.meta.top_access(mount)? != Some(access)
        {
            journal
                .propose(Command::SetTopAccess { mount, access })
                .await?;
        }
        Ok(())
    }

    /// Raises the feature level if the mount shows or writes modes, and compares its top directory. The kernel checks that
    /// directory before it sends the lookup that would list it.
    pub(super) async fn update_access(
        &self,
        journal: &dyn Journal,
        levels: &dyn Levels,
        id: MountId,
    ) -> Result<()> {
        let Some(mount) = self.meta.mount(id).filter(|it| has_file_system(&it.spec)) else {
            return Ok(());
        };
        let store = self.store(id)?;
        let found = timeout(HEALTH_TIMEOUT, store.directory_access(b"")).await;
        let found = found.unwrap_or_else(|_| Err(timed_out(HEALTH_TIMEOUT)))?;
        if found.is_some() || mount.spec.is_writable() {
            levels.raise(Level::STORED_ACCESS).await?;
        }
        self.compare_top(journal, id).await
    }

    /// [`Mounts::update_access`] for all mounts, except those that have their modes and never compare.
    pub async fn update_all_access(&self, journal: &dyn Journal, levels: &dyn Levels) {
        join_all(self.meta.mounts().into_iter().map(async |(id, mount)| {
            let is_known = matches!(self.meta.top_access(id), Ok(Some(_)));
            if is_known && self.policy(Some(id)) == Some(SyncPolicy::Never) {
                return;
            }
            if let Err(why) = self.update_access(journal, levels, id).await
                && !is_known
            {
                tracing::warn!(%why, path = mount.spec.path, "cannot use the modes and owners of the store yet");
            }
        }))
        .await;
    }

    /// Repeats [`Mounts::update_all_access`] until the term ends.
    pub async fn follow_access(&self, journal: &dyn Journal, levels: &dyn Levels) {
        loop {
            sleep(INTERVAL).await;
            self.update_all_access(journal, levels).await;
        }
    }
}
