//! Copies and moves. Workers carry their bytes, so the leader only permits the request that makes a copy visible.

use super::{
    WriteThrough,
    claim::{Claim, Held},
    fence::Scope,
    intent::{CopyTo, Key, Place, Relocate},
    run::{Activity, Directory, Removal},
};
use crate::error::Result;
use bytes::Bytes;
use forebay_proto::v1::{CopyEvent, CopyTask};
use forebay_types::{FileRef, Fingerprint, MountId, object::Receipt};
use forebay_ufs::Depth;
use futures::stream::BoxStream;
use tokio::sync::mpsc;

/// Held while a worker's copy becomes visible in its store. Its request counts as sent.
pub(crate) struct CopyPermit<'a> {
    scope: Scope,
    _held: Option<Held<'a>>,
}

impl CopyPermit<'_> {
    /// The store has answered, so uploads to the key need not wait for a late request.
    pub(crate) fn answered(&self) {
        self.scope.answered();
    }
}

impl<'a> Held<'a> {
    /// Permits a copy from one store of a mount to the other, and keeps the claim until that has ended.
    pub(crate) async fn permit_move(self, (mount, key): Key<'_>) -> Result<CopyPermit<'a>> {
        let runner = &self.through.runner;
        runner.enter(mount, Activity::Moving).await?;
        let scope = runner.fence.open(mount, key).recorded().await?;
        scope.sent();
        Ok(CopyPermit {
            scope,
            _held: Some(self),
        })
    }
}

impl WriteThrough {
    /// Permits a copy to a key, which is published afterwards.
    pub(crate) async fn permit_copy(
        &self,
        (mount, key): Key<'_>,
        replaces: Option<&Fingerprint>,
    ) -> Result<CopyPermit<'_>> {
        // A policy that copies to the key meanwhile could not tell this copy from a damaged one of its own.
        let no_move = if self.runner.has_two_stores(mount) {
            Claim::Key(mount, Bytes::copy_from_slice(key))
        } else {
            Claim::Nothing
        };
        let _held = self.hold(no_move).await?;
        let scope = self.runner.fence.open(mount, key).recorded().await?;
        if let Some(old) = replaces {
            self.runner.expect_successor(mount, key, old).await?;
        }
        scope.sent();
        Ok(CopyPermit { scope, _held: None })
    }

    /// Gives a worker a task. Each message of `permits` lets it go on after an event.
    pub(crate) fn assign(
        &self,
        task: CopyTask,
        permits: mpsc::Receiver<CopyTask>,
    ) -> Result<BoxStream<'_, Result<CopyEvent>>> {
        self.runner.start(task, permits)
    }

    /// Fails if the secondary store is a directory whose disk or share is not mounted.
    pub(crate) async fn require_secondary_mounted(&self, mount: MountId) -> Result<()> {
        self.runner.require_secondary_mounted(mount).await
    }

    /// Fails if an empty object that is put into one directory shows in the other, or with [`Depth::Recursive`] below it.
    pub(crate) async fn require_apart(
        &self,
        written: Directory<'_>,
        seen: Directory<'_>,
        depth: Depth,
    ) -> Result<()> {
        self.runner.require_apart(written, seen, depth).await
    }

    pub(super) async fn copy(&self, copy: CopyTo<'_>) -> Result<Receipt> {
        match copy {
            CopyTo::File {
                original,
                uri,
                to,
                replaces,
            } => Ok(self.runner.copy(original, uri, to, replaces).await?.into()),
            CopyTo::Over {
                source,
                to,
                headers,
            } => self.runner.copy_over(source, to, headers).await,
            CopyTo::ToPart {
                source,
                range,
                mount,
                upload,
                number,
            } => {
                self.runner
                    .copy_to_part(source, range, mount, upload, number)
                    .await
            }
            CopyTo::ByWorker { source, range, to } => {
                self.runner.send_through_worker(source, range, to).await
            }
        }
    }

    pub(super) async fn remove_copied(&self, place: Place<'_>, source: &FileRef) -> Result<()> {
        if self.mounts.is_writable(Some(source.mount)) {
            self.keep_directory(place).await?;
            self.runner.remove(source, Removal::Copied).await?;
        }
        self.follow_removal(place).await.map(drop)
    }

    pub(super) async fn relocate(&self, mount: MountId, step: Relocate<'_>) -> Result<()> {
        match step {
            Relocate::Prove => self.runner.require_movable(mount).await,
            Relocate::Enter => self.runner.enter(mount, Activity::Moving).await,
            Relocate::Release(_, side, source) => self.runner.release(mount, side, source).await,
            Relocate::Leave => self.runner.leave(mount).await,
            Relocate::Disown => self.runner.disown(mount).await,
        }
    }
}
