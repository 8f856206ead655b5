//! Creates, removes and renames directories, and changes modes and owners.

use super::{Activity, Removal, Request, Runner};
use crate::{change::fence::Scope, error::Result};
use forebay_meta::{Command, OutboxStep};
use forebay_types::{AccessChange, Code, Fingerprint, Level, MountId, Side};
use forebay_ufs::{
    ChangedAccess, Copied, Leftovers, NewDirectory, Object, is_marker, on_disk, rename_directory,
    writer_for_gateway, writer_of,
};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, stream};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Deletions that are under way.
const PARALLEL: usize = 32;

impl Runner {
    pub(in crate::change) async fn create_directory(
        &self,
        mount: MountId,
        prefix: &[u8],
    ) -> Result<()> {
        Ok(writer_of(&*self.mounts.store(mount)?)?
            .create_directory(prefix)
            .await?)
    }

    pub(in crate::change) async fn create_directory_as(
        &self,
        mount: MountId,
        prefix: &[u8],
        new: NewDirectory<'_>,
    ) -> Result<bool> {
        let store = &*self.mounts.store(mount)?;
        Ok(writer_of(store)?.create_directory_as(prefix, new).await?)
    }

    pub(in crate::change) async fn change_access(
        &self,
        (mount, key): (MountId, &[u8]),
        expected: Option<&Fingerprint>,
        change: AccessChange,
    ) -> Result<ChangedAccess> {
        self.enter(mount, Activity::Changing).await?;
        let store = &*self.mounts.store(mount)?;
        Ok(writer_of(store)?
            .change_access(key, expected, change)
            .await?)
    }

    /// Removes an empty directory for a gateway, although an upload into it may be under way.
    pub(in crate::change) async fn prune(&self, (mount, prefix): (MountId, &[u8])) -> Result<()> {
        let store = &*self.mounts.store(mount)?;
        Ok(writer_for_gateway(store)?
            .remove_directory(prefix, Leftovers::Keep)
            .await?)
    }

    /// Removes an empty directory.
    pub(in crate::change) async fn remove_directory(
        &self,
        mount: MountId,
        prefix: &[u8],
    ) -> Result<()> {
        Ok(writer_of(&*self.mounts.store(mount)?)?
            .remove_directory(prefix, Leftovers::Delete)
            .await?)
    }

    pub(in crate::change) async fn remove_link(
        &self,
        mount: MountId,
        side: Side,
        key: &[u8],
    ) -> Result<()> {
        if side == Side::Secondary {
            self.require_own_secondary(mount).await?;
        }
        Ok(on_disk::remove_link(&*self.mounts.side(mount, side)?, key).await?)
    }

    /// Fails unless objects may leave a directory.
    async fn require_changeable(&self, mount: MountId, prefix: &[u8]) -> Result<()> {
        self.enter(mount, Activity::Changing).await?;
        if self.has_two_stores(mount)
            && self
                .mounts
                .side(mount, Side::Secondary)?
                .has_directory(prefix)
                .await?
        {
            self.require_own_secondary(mount).await?;
        }
        Ok(())
    }

    /// As [`rename_directory`]. What it cannot delete is left to the outbox, so the rename is finished or undone later.
    pub(in crate::change) async fn rename_directory(
        &self,
        mount: MountId,
        from: &[u8],
        to: &[u8],
    ) -> Result<Option<Vec<Copied>>> {
        self.require_changeable(mount, from).await?;
        let store = &*self.mounts.store(mount)?;
        let target = self.fence.open(mount, to);
        let old = &self.scope(mount, from, Request::Rename).await?;
        let new = &target;
        let has_failed = &AtomicBool::new(false);
        let delete = |object: Object, copy: Option<Object>| {
            let removal = async move {
                // After a failure, the copies are deleted.
                let scope = if copy.is_some() { old } else { new };
                if let Some(copy) = copy.filter(|copy| !is_marker(copy)) {
                    self.expect_successor(mount, &copy.key, &copy.fingerprint)
                        .await?;
                }
                if !has_failed.load(Relaxed) {
                    match self.remove_object(scope, mount, &object).await {
                        Err(error)
                            if error.code != Code::Stale && self.meta.level() >= Level::OUTBOX =>
                        {
                            has_failed.store(true, Relaxed);
                        }
                        removed => return removed,
                    }
                }
                let row = Command::Outbox {
                    mount,
                    key: object.key,
                    step: OutboxStep::Delete(object.fingerprint),
                };
                self.journal.propose(row).await.map(drop)
            };
            removal
                .map_err(|error| forebay_ufs::Error::new(error.code, error.message))
                .boxed()
        };
        let renamed = old
            .send(
                store,
                self.in_one_turn(mount, rename_directory(store, from, to, &delete).err_into()),
            )
            .await;
        let copies = target.end().await.and(renamed)?;
        if copies.as_ref().is_some_and(Vec::is_empty) {
            self.carry_records(mount, from, to).await?;
        }
        Ok(copies)
    }

    /// Renames a large directory if one request does that. Otherwise makes sure that it can be copied, and returns `false`.
    pub(in crate::change) async fn rename_at_once(
        &self,
        mount: MountId,
        from: &[u8],
        to: &[u8],
    ) -> Result<bool> {
        self.require_changeable(mount, from).await?;
        let store = self.mounts.store(mount)?;
        let scope = self.fence.open(mount, from);
        let writer = writer_of(&*store)?;
        let is_renamed = scope
            .send(&*store, writer.rename_directory(from, to).err_into())
            .await?;
        if !is_renamed {
            writer.check_copyable(from).await?;
        }
        Ok(is_renamed)
    }

    /// Deletes a marker, or an object that has a copy. `Stale`: it has changed, and stays.
    async fn remove_object(&self, scope: &Scope, mount: MountId, object: &Object) -> Result<()> {
        if is_marker(object) {
            return self.remove_directory(mount, &object.key).await;
        }
        let key = (mount, &object.key[..]);
        self.remove_within(scope, key, &object.fingerprint, Removal::Copied)
            .await
    }

    /// Deletes objects and markers below a prefix that have copies. What others have stored there since stays.
    pub(in crate::change) async fn remove_copied(
        &self,
        mount: MountId,
        prefix: &[u8],
        objects: Vec<Object>,
    ) -> Result<()> {
        let scope = &self.scope(mount, prefix, Request::Delete).await?;
        let deletions = stream::iter(objects)
            .map(|object| async move { self.remove_object(scope, mount, &object).await });
        let mut deletions = deletions.buffer_unordered(PARALLEL).boxed();
        while let Some(deleted) = deletions.next().await {
            match deleted {
                Err(error) if error.code != Code::Stale => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}
