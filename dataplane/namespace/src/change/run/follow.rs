//! The request that a row of the outbox needs.

use super::{
    Removal, Runner,
    files::{object, reference},
};
use crate::error::{Error, Result};
use bytes::Bytes;
use forebay_meta::{OutboxStep, Sent, Wanted};
use forebay_proto::v1::{CopyTask, copy_event::Kind};
use forebay_types::{Code, FileRef, Fingerprint, MountId, SCRATCH_PREFIX};
use forebay_ufs::has_same_bytes;
use futures::TryStreamExt as _;
use tokio::sync::mpsc;

impl Runner {
    /// Gives a key what was recorded as sent, on condition that it has the version that was `seen`. Can be repeated.
    /// `Stale`: it has another one.
    pub(in crate::change) async fn follow(
        &self,
        mount: MountId,
        key: &Bytes,
        sent: Sent,
        seen: Option<Fingerprint>,
    ) -> Result<OutboxStep> {
        // A deletion without an answer may still arrive.
        if !key.ends_with(b"/") {
            self.fence.give_way(mount, key).await;
        }
        let stored = match (sent.wanted, seen) {
            (Wanted::Marker(_), _) => {
                self.create_directory(mount, key).await?;
                Ok(Some(Fingerprint::default()))
            }
            (Wanted::Nothing, None) => Ok(None),
            (Wanted::Nothing, Some(_)) if key.ends_with(b"/") => {
                self.remove_directory(mount, key).await.map(|()| None)
            }
            (Wanted::Nothing, Some(seen)) => {
                let object = reference(mount, key, seen);
                self.remove(&object, Removal::Copied).await.map(|()| None)
            }
            (Wanted::File { ino, source, .. }, seen) => {
                let mut file = reference(mount, &source, sent.content);
                if source != SCRATCH_PREFIX {
                    return self.follow_rename(&file, key, seen).await;
                }
                file.id = self.meta.file_ref(ino)?.map_or(file.id, |it| it.id);
                let since = self.meta.applied();
                let version = self.upload_held(file, key, seen.clone()).await?;
                self.confirm((mount, key), &version, seen.as_ref(), since)
                    .await?;
                Ok(Some(version))
            }
        };
        stored.map(OutboxStep::Stored)
    }

    /// Deletes the version that a key has, if it is from before a time. `Stale`: it may be a later one.
    pub(in crate::change) async fn remove_older(
        &self,
        mount: MountId,
        key: &Bytes,
        before_ns: i64,
    ) -> Result<OutboxStep> {
        /// Stores date objects in whole seconds.
        const PRECISION_NS: i64 = 1_000_000_000;
        if let Some(found) = object(&*self.mounts.store(mount)?, key).await? {
            if found.mtime_ns + PRECISION_NS > before_ns {
                return Err(Error::new(Code::Stale, "it was written after its removal"));
            }
            let found = reference(mount, key, found.fingerprint);
            self.remove(&found, Removal::Copied).await?;
        }
        Ok(OutboxStep::Stored(None))
    }

    async fn follow_rename(
        &self,
        source: &FileRef,
        key: &Bytes,
        seen: Option<Fingerprint>,
    ) -> Result<OutboxStep> {
        let store = &*self.mounts.store(source.mount)?;
        // A copy that arrives late must not hit the next content.
        let scope = self.fence.open(source.mount, key).recorded().await?;
        let copy = self.copy(source, None, (source.mount, key), seen);
        match scope.send(store, copy).await {
            Err(error) if matches!(error.code, Code::Stale | Code::NotFound) => {}
            copied => return Ok(OutboxStep::Stored(Some(copied?))),
        }
        let original = &source.fingerprint;
        if store.version(&source.key).await?.as_ref() != Some(original) {
            return Ok(OutboxStep::SourceGone);
        }
        if let Some(found) = store.version(key).await?
            && has_same_bytes((store, key, &found), (store, &source.key, original)).await?
        {
            return Ok(OutboxStep::Stored(Some(found)));
        }
        Err(Error::new(Code::Stale, "the new name was taken"))
    }

    async fn upload_held(
        &self,
        file: FileRef,
        key: &Bytes,
        seen: Option<Fingerprint>,
    ) -> Result<Fingerprint> {
        let task = CopyTask {
            mount: file.mount.0,
            source: Some(file.into()),
            key: key.clone(),
            replaces: seen.map(Into::into),
            is_held: true,
            ..CopyTask::default()
        };
        let (_permits, permitted) = mpsc::channel(1);
        let mut events = self.start(task, permitted)?;
        while let Some(event) = events.try_next().await? {
            if let Some(copy) = event.copy.clone().filter(|_| event.kind() == Kind::Ended) {
                return Ok(copy.into());
            }
        }
        Err(Error::new(
            Code::Unavailable,
            "the worker has ended the upload early",
        ))
    }
}
