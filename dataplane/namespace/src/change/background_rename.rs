//! Makes under stores follow the renames of large directories. The journal has all progress, so the next
//! leader goes on where this one stops.

use super::run::Runner;
use crate::{
    error::{Error, Result, blocking},
    mounts::Mounts,
    ports::Journal,
    seen::record_original,
    sync::Sync,
    tree::DIR_BATCH,
};
use forebay_concurrency::Locks;
use forebay_meta::{BackgroundRename, Command, Meta, ObjectCopy, RenameStep};
use forebay_types::{Code, Ino};
use forebay_ufs::{Depth, Object, UnderStore, earlier_copy, is_marker};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use std::sync::Arc;
use tokio::sync::Notify;

/// Requests of each that are under way.
pub(super) const PARALLEL: usize = 32;
/// Objects or directories in a command.
pub(super) const BATCH: usize = 1_000;
/// Longest key of S3, Google Cloud Storage and Azure, in bytes.
const MAX_KEY: usize = 1024;

#[derive(Clone)]
pub(crate) struct Renamer {
    pub(crate) meta: Arc<Meta>,
    pub(crate) mounts: Arc<Mounts>,
    pub(crate) sync: Sync,
    pub(crate) journal: Arc<dyn Journal>,
    pub(super) runner: Arc<Runner>,
    /// Notified when a rename has begun.
    pub(crate) begun: Arc<Notify>,
    /// Held by whoever follows or undoes the rename of a directory.
    pub(super) turns: Arc<Locks<Ino>>,
}

/// Called after each step; an error ends the attempt.
type Check<'a> = &'a (dyn Fn() -> Result<()> + std::marker::Sync);

impl Renamer {
    /// Makes the store follow the rename of a directory, and records a failure.
    pub(crate) async fn attempt(&self, dir: Ino, check: Check<'_>) -> Result<()> {
        let _turn = self.turns.take(dir).await;
        let Some(rename) = self.rename_of(dir) else {
            return Ok(());
        };
        let followed = self.follow(dir, &rename, check).await;
        if let Some(error) = followed
            .as_ref()
            .err()
            .filter(|e| e.code != Code::Cancelled)
        {
            let from = rename.from.escape_ascii();
            let to = rename.to.escape_ascii();
            if rename.failure.is_none() {
                tracing::warn!(%from, %to, %error, "the under store cannot follow the rename of a directory; retrying");
            }
            // If the journal refuses this, the next attempt fails, too.
            let failed = RenameStep::Failed(error.to_string());
            let _ = self.advance(dir, failed).await;
        }
        followed
    }

    /// The rename of a directory as it is now.
    pub(crate) fn rename_of(&self, dir: Ino) -> Option<BackgroundRename> {
        let mut renames = self.meta.renames().into_iter();
        renames.find_map(|(of, rename)| (of == dir).then_some(rename))
    }

    /// If a rename began before the masters lost their state: up to when its records are true. It may have ended since,
    /// and programs may have used both names.
    pub(super) fn restored_until(&self, rename: &BackgroundRename) -> Option<i64> {
        let until = self.meta.loss()?.kept_until_ns;
        (rename.since_ns <= until).then_some(until)
    }

    async fn follow(&self, dir: Ino, rename: &BackgroundRename, check: Check<'_>) -> Result<()> {
        // After a forced unmount, only the journal is left to be cleaned up.
        let is_mounted = self.meta.mount(rename.mount).is_some();
        let store = is_mounted
            .then(|| self.mounts.store(rename.mount))
            .transpose()?;
        if let Some(store) = store.as_deref().filter(|_| !rename.is_switched) {
            self.copy(store, dir, rename, check).await?;
            check()?;
            let _suspension = self.sync.suspend(rename.mount);
            self.advance(dir, RenameStep::Switch).await?;
        }
        if is_mounted && rename.is_switched && rename.copied == 0 {
            self.runner
                .carry_records(rename.mount, &rename.from, &rename.to)
                .await?;
        }
        self.delete(store.as_deref(), dir, rename, check).await?;
        self.rekey(dir).await?;
        self.advance(dir, RenameStep::End).await
    }

    async fn copy(
        &self,
        store: &dyn UnderStore,
        dir: Ino,
        rename: &BackgroundRename,
        check: Check<'_>,
    ) -> Result<()> {
        self.runner
            .create_directory(rename.mount, &rename.to)
            .await?;
        let pages = store
            .list(&rename.from, Depth::Recursive)
            .map_err(Error::from);
        let objects = pages
            .map_ok(|page| stream::iter(page.objects).map(Ok))
            .try_flatten();
        let copies = objects.map_ok(|object| self.copy_one(store, dir, rename, object));
        let mut batches = copies.try_buffer_unordered(PARALLEL).chunks(BATCH).boxed();
        while let Some(batch) = batches.next().await {
            let (copies, failure) = split(batch);
            let copies: Vec<_> = copies.into_iter().flatten().collect();
            if !copies.is_empty() {
                self.advance(dir, RenameStep::Copied(copies)).await?;
            }
            failure?;
            check()?;
        }
        Ok(())
    }

    /// `None`: there is nothing to record.
    async fn copy_one(
        &self,
        store: &dyn UnderStore,
        dir: Ino,
        rename: &BackgroundRename,
        object: Object,
    ) -> Result<Option<ObjectCopy>> {
        let key = object.key.slice(rename.from.len()..);
        let is_later = self
            .restored_until(rename)
            .is_some_and(|until| object.mtime_ns > until);
        if key.is_empty() || is_later || self.meta.is_copied(dir, &key)? {
            return Ok(None);
        }
        let refusal = match self
            .runner
            .copy_renamed(rename.mount, &object, &rename.new_key(&key))
            .await
        {
            Ok(copy) => {
                record_original(&self.meta, &*self.journal, dir, &key, &object).await?;
                let original = object.fingerprint;
                return Ok(Some(ObjectCopy {
                    key,
                    original,
                    copy,
                }));
            }
            Err(error) if error.code == Code::Stale => error,
            Err(error) if error.code == Code::InvalidArgument && self.is_too_long(rename, &key) => {
                error
            }
            Err(error) => return Err(error),
        };
        match store.stat(&object.key).await {
            Err(error) if error.code == Code::NotFound => {}
            Err(error) => return Err(error.into()),
            // The next listing has its present version.
            Ok(now) if now.fingerprint != object.fingerprint => return Err(refusal),
            Ok(_) => {
                let key = object.key.escape_ascii();
                tracing::warn!(%key, %refusal, "an object of a renamed directory keeps its old key: the new one is taken or too long");
            }
        }
        Ok(None)
    }

    /// Whether the store may refuse the new key of an object for its length. The URI stands for the mount's prefix.
    fn is_too_long(&self, rename: &BackgroundRename, key: &[u8]) -> bool {
        let above = self
            .meta
            .mount(rename.mount)
            .map_or(0, |mount| mount.spec.uri.len());
        rename.to.len() > rename.from.len() && above + rename.to.len() + key.len() > MAX_KEY
    }

    /// Deletes the originals of all copies. What others have stored there since stays.
    async fn delete(
        &self,
        store: Option<&dyn UnderStore>,
        dir: Ino,
        rename: &BackgroundRename,
        check: Check<'_>,
    ) -> Result<()> {
        let mut after = None::<bytes::Bytes>;
        if store.is_some()
            && let Some(parent) = self.meta.dir_state(rename.former.0)?
            && !parent.prefix.is_empty()
            && self.meta.is_shorter(rename.former.0, 0)?
        {
            // In object stores, a directory without a marker ends with its last object.
            self.runner
                .create_directory(rename.mount, &parent.prefix)
                .await?;
        }
        loop {
            let meta = self.meta.clone();
            let from = after.clone();
            let copies = blocking(move || meta.copies(dir, from.as_deref(), BATCH)).await??;
            let Some(last) = copies.last() else { break };
            after = Some(last.key.clone());
            let keys = copies.iter().map(|copy| copy.key.clone()).collect();
            if let Some(store) = store {
                let originals = copies.into_iter().map(|copy| Object {
                    key: [&rename.from, &copy.key[..]].concat().into(),
                    fingerprint: copy.original,
                    mtime_ns: 0,
                    access: None,
                });
                let mut originals = originals.collect();
                if let Some(until_ns) = self.restored_until(rename) {
                    originals =
                        redundant(store, originals, [&rename.from, &rename.to], until_ns).await?;
                }
                self.runner
                    .remove_copied(rename.mount, &rename.from, originals)
                    .await?;
            }
            self.advance(dir, RenameStep::Deleted(keys)).await?;
            check()?;
        }
        // After a store has renamed the directory itself, what has the old name is another one.
        if store.is_some() && (!rename.is_switched || rename.copied > 0) {
            self.runner
                .remove_directory(rename.mount, &rename.from)
                .await?;
        }
        Ok(())
    }

    /// Gives the directories their new prefixes, top down, so that directories found meanwhile inherit a new prefix.
    async fn rekey(&self, dir: Ino) -> Result<()> {
        let mut waiting = vec![dir];
        while !waiting.is_empty() {
            let next = waiting.split_off(waiting.len().saturating_sub(BATCH));
            self.advance(dir, RenameStep::Rekey(next.clone())).await?;
            let meta = self.meta.clone();
            waiting.extend(blocking(move || subdirectories(&meta, &next)).await??);
        }
        Ok(())
    }

    pub(super) async fn advance(&self, dir: Ino, step: RenameStep) -> Result<()> {
        self.journal
            .propose(Command::AdvanceRename { dir, step })
            .await
            .map(drop)
    }
}

/// The markers among objects below one prefix, and those whose bytes are below the other, too. Leaves out what was written
/// after `until_ns`.
pub(super) async fn redundant(
    store: &dyn UnderStore,
    objects: Vec<Object>,
    [own, other]: [&[u8]; 2],
    until_ns: i64,
) -> Result<Vec<Object>> {
    let checks = stream::iter(objects).map(|object| async move {
        let is_old = match store.stat(&object.key).await {
            Err(error) if error.code == Code::NotFound => is_marker(&object),
            now => now?.mtime_ns <= until_ns,
        };
        let twin = [other, &object.key[own.len()..]].concat();
        let is_redundant =
            is_old && (is_marker(&object) || earlier_copy(store, &object, &twin).await?.is_some());
        Result::Ok(is_redundant.then_some(object))
    });
    let found: Vec<_> = checks
        .buffer_unordered(PARALLEL)
        .try_collect()
        .boxed()
        .await?;
    Ok(found.into_iter().flatten().collect())
}

/// The successes, and the first failure.
fn split<T>(results: Vec<Result<T>>) -> (Vec<T>, Result<()>) {
    let failure = results
        .iter()
        .find_map(|result| result.as_ref().err().cloned());
    (
        results.into_iter().flatten().collect(),
        failure.map_or(Ok(()), Err),
    )
}

fn subdirectories(meta: &Meta, parents: &[Ino]) -> Result<Vec<Ino>> {
    let mut all = Vec::new();
    for parent in parents {
        let mut after = None;
        loop {
            let (found, last) = meta.subdirectories(*parent, after.as_ref(), DIR_BATCH)?;
            all.extend(found);
            after = last;
            if after.is_none() {
                break;
            }
        }
    }
    Ok(all)
}
