//! A directory of a frozen mount keeps its first listing, whether a reader or the job asks first.

use super::Sync;
use crate::{error::Result, single_flight::Join};
use forebay_meta::{Command, DirState};
use forebay_types::Ino;

impl Sync {
    /// Whether a directory of a frozen mount still lacks its listing.
    pub(super) fn is_freezing(&self, state: &DirState) -> Result<bool> {
        Ok(self
            .context
            .freeze(state)?
            .is_some_and(|freeze| state.synced_ns != Some(freeze.since_ns)))
    }

    pub(super) fn has_commit(&self, state: &DirState) -> bool {
        state
            .mount
            .and_then(|id| self.context.meta.mount(id))
            .is_some_and(|mount| mount.spec.commit().is_some())
    }

    /// Gives such a directory its listing. Returns whether its mount is frozen.
    pub(crate) async fn freeze(&self, dir: Ino) -> Result<bool> {
        loop {
            let Some(state) = self.context.meta.dir_state(dir)? else {
                return Ok(false);
            };
            if !self.is_freezing(&state)? {
                return Ok(self.context.freeze(&state)?.is_some());
            }
            if !self.is_leader {
                return Err(self.context.journal.not_leader());
            }
            // One that began before the freeze is followed by another.
            self.listings.list(dir, Join::Any).result().await?;
        }
    }

    /// Records that the store lacks the version of a file, if that is frozen.
    pub async fn report_changed(&self, file: Ino) -> Result<()> {
        if let Some((dir, name)) = self.context.meta.parent(file)?
            && self.freeze(dir).await?
        {
            self.context
                .journal
                .propose(Command::ReportChanged { dir, name })
                .await?;
        }
        Ok(())
    }
}
