//! Removes, renames and copies single objects.

use super::{Activity, Request, Runner};
use crate::{
    change::{
        fence::Scope,
        plan::{self, Found, Step},
    },
    error::{Error, Result},
};
use forebay_meta::RelocationState;
use forebay_types::{
    Code, ContentVersion, FileId, FileRef, Fingerprint, Ino, MountId, Name, Side,
    strict::is_columnar,
};
use forebay_ufs::{
    CopySource, Deletion, Object, PART_SIZE, UnderStore, copy_object, create_parent,
    has_same_bytes, is_marker, on_disk, writer_of,
};
use futures::{TryFutureExt as _, future::try_join};

/// Largest object that a rename takes from one store to the other. The program waits for that.
const MAX_TRANSFERRED: u64 = 4 * PART_SIZE;

/// Why an object is deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::change) enum Removal {
    /// A user wants the name gone, whatever its version. The client tells the next leader if it gets no answer.
    Asked,
    /// As `Asked`, but the file was read, so another version stays.
    Read,
    /// As `Asked`, from a client of a gateway, which does not tell the next leader.
    Unrepeated,
    /// This version was copied.
    Copied,
}

pub(super) async fn object(store: &dyn UnderStore, key: &[u8]) -> Result<Option<Object>> {
    match store.stat(key).await {
        Err(error) if error.code == Code::NotFound => Ok(None),
        found => Ok(Some(found?)),
    }
}

fn changed(key: &[u8]) -> Error {
    Error::new(
        Code::Stale,
        format!("'{}' has changed in its stores", key.escape_ascii()),
    )
}

/// Copies bypass the cache, so they need no inode.
pub(super) fn reference(mount: MountId, key: &[u8], version: Fingerprint) -> FileRef {
    FileRef::new(
        FileId {
            ino: Ino(0),
            version: ContentVersion(0),
        },
        mount,
        key.to_vec().into(),
        version,
    )
}

impl Runner {
    /// What the stores have under a key. `Stale`: they show other bytes than those of the `expected` version. A single store is
    /// not asked, because each change has that version as its condition.
    async fn find(
        &self,
        mount: MountId,
        key: &[u8],
        expected: Option<&Fingerprint>,
    ) -> Result<Found> {
        if !self.has_two_stores(mount) {
            return Ok(Found::only(expected.cloned()));
        }
        self.enter(mount, Activity::Changing).await?;
        let first = &*self.mounts.side(mount, Side::Primary)?;
        let second = &*self.mounts.side(mount, Side::Secondary)?;
        let (primary, secondary) = try_join(object(first, key), object(second, key)).await?;
        if secondary.is_none() {
            self.require_secondary_mounted(mount).await?;
        }
        let version = |object: &Option<Object>| object.as_ref().map(|it| it.fingerprint.clone());
        let mut found = Found {
            primary: version(&primary),
            secondary: version(&secondary),
            ..Found::default()
        };
        let mut is_expected = found.shown().is_none_or(|shown| Some(shown) == expected);
        if let Some((primary, secondary)) = primary.zip(secondary) {
            let are_same = has_same_bytes(
                (first, key, &primary.fingerprint),
                (second, key, &secondary.fingerprint),
            );
            let record = self.meta.relocation(mount, key)?;
            if !is_expected {
                is_expected = found.secondary.as_ref() == expected && are_same.await?;
                found.is_copied = is_expected;
            } else if plan::may_be_unseen(&primary, &secondary, record.as_ref()) {
                found.is_unseen = !are_same.await?;
            } else if record
                .is_some_and(|it| it.to == Side::Primary && it.state == RelocationState::Copying)
            {
                found.is_copied = are_same.await?;
            }
        }
        if is_expected {
            Ok(found)
        } else {
            Err(changed(key))
        }
    }

    /// Deletes a file from the stores of its mount. `Stale`: it has another version, and stays.
    pub(in crate::change) async fn remove(&self, file: &FileRef, why: Removal) -> Result<()> {
        let FileRef {
            mount,
            key,
            fingerprint,
            ..
        } = file;
        let scope = match why {
            Removal::Asked | Removal::Read => self.fence.open(*mount, key),
            Removal::Unrepeated | Removal::Copied => {
                self.scope(*mount, key, Request::Delete).await?
            }
        };
        let removed = self
            .remove_within(&scope, (*mount, key), fingerprint, why)
            .await;
        scope.end().await.and(removed)
    }

    pub(super) async fn remove_within(
        &self,
        scope: &Scope,
        (mount, key): (MountId, &[u8]),
        version: &Fingerprint,
        why: Removal,
    ) -> Result<()> {
        let steps = plan::remove(&self.find(mount, key, Some(version)).await?);
        self.run(scope, mount, [key, key], steps, why)
            .await
            .map(drop)
    }

    /// Deletes the source of a move between the two stores of a mount.
    pub(in crate::change) async fn release(
        &self,
        mount: MountId,
        side: Side,
        source: &Object,
    ) -> Result<()> {
        let key = &source.key[..];
        let step = Step::Delete(side, source.fingerprint.clone());
        let scope = self.fence.open(mount, key).recorded().await?;
        self.run(&scope, mount, [key, key], vec![step], Removal::Copied)
            .await
            .map(drop)
    }

    /// Returns the version under the new key. `Unsupported`: the program has to copy the file.
    pub(in crate::change) async fn rename(
        &self,
        file: &FileRef,
        to: &[u8],
        replaces: Option<&Fingerprint>,
    ) -> Result<Fingerprint> {
        let FileRef {
            mount,
            key,
            fingerprint,
            ..
        } = file;
        let (source, target) = try_join(
            self.find(*mount, key, Some(fingerprint)),
            self.find(*mount, to, replaces),
        )
        .await?;
        if source.primary == source.secondary && self.is_shared(*mount, key).await? {
            return Err(Error::new(
                Code::PermissionDenied,
                format!(
                    "both stores have '{}' through a link or bind mount: copy it, or remove that link",
                    key.escape_ascii()
                ),
            ));
        }
        // A copy that arrives late finds no source, so the new key need not wait for one.
        let scope = self.scope(*mount, key, Request::Rename).await?;
        let _target = self.fence.open(*mount, to);
        self.run(
            &scope,
            *mount,
            [key, to],
            plan::rename(&source, &target),
            Removal::Copied,
        )
        .await?
        .ok_or_else(|| changed(key))
    }

    /// Waits for the rename that an earlier leader may have sent to HDFS. If that came later, it would put the next file
    /// of the old name over this one. A directory is renamed by a system call, which ends with its process.
    pub(in crate::change) async fn await_earlier_rename(
        &self,
        mount: MountId,
        key: &[u8],
    ) -> Result<()> {
        let store = &*self.mounts.side(mount, Side::Primary)?;
        let can = writer_of(store)?.capabilities();
        let is_native = can.has_safe_renames && !can.has_safe_deletes;
        if is_native && on_disk::file_system_at(store, b"").await?.is_none() {
            self.fence.inherit(mount, key).await?;
            self.fence.give_way(mount, key).await;
        }
        Ok(())
    }

    /// Whether the two stores have one and the same file under a key.
    async fn is_shared(&self, mount: MountId, key: &[u8]) -> Result<bool> {
        let identity = async |side| {
            Result::Ok(on_disk::identity(&*self.mounts.side(mount, side)?, key).await?)
        };
        let primary = identity(Side::Primary).await?;
        Ok(primary.is_some() && primary == identity(Side::Secondary).await?)
    }

    /// Returns what the steps have put under the second key.
    async fn run(
        &self,
        scope: &Scope,
        mount: MountId,
        [key, to]: [&[u8]; 2],
        steps: Vec<Step>,
        why: Removal,
    ) -> Result<Option<Fingerprint>> {
        let mut placed = None;
        for step in steps {
            let side = match step {
                Step::Delete(side, _) | Step::Rename(side, ..) => side,
                Step::Preserve(_) | Step::Transfer(..) => Side::Secondary,
                Step::Supersede(_) => Side::Primary,
            };
            if side == Side::Secondary {
                self.require_own_secondary(mount).await?;
            }
            let store = &*self.mounts.side(mount, side)?;
            let writer = writer_of(store)?;
            match step {
                Step::Delete(_, version) => {
                    let is_any = matches!(why, Removal::Asked | Removal::Unrepeated);
                    let deletion = if is_any && side == Side::Primary {
                        Deletion::Any(&version)
                    } else {
                        Deletion::Only(&version)
                    };
                    let delete = writer.delete(key, deletion);
                    match scope.send(store, delete.err_into()).await {
                        // What was stored there since the copy is a new file.
                        Err(error) if error.code == Code::Stale && placed.is_some() => {}
                        deleted => deleted?,
                    }
                }
                Step::Preserve(version) => {
                    let start = key.iter().rposition(|byte| *byte == b'/');
                    let (dir, name) = key.split_at(start.map_or(0, |at| at + 1));
                    // Only its key is known here, so its name decides whether it belongs to a table.
                    let copy = Name::new(name.to_vec())?
                        .conflict_copy(self.journal.now_ns(), is_columnar(name));
                    let kept = [dir, copy.as_bytes()].concat();
                    scope
                        .send(
                            store,
                            writer.rename(key, &version, &kept, &None.into()).err_into(),
                        )
                        .await?;
                    tracing::warn!(kept = %kept.escape_ascii(), "the secondary store has a version of a file that the mount never showed: it is kept");
                }
                Step::Rename(_, version, replaces) => {
                    let renamed = self
                        .rename_in(scope, side, reference(mount, key, version), to, replaces)
                        .await?;
                    if side == Side::Secondary && self.direction(mount)? == Side::Secondary {
                        self.supersede(mount, to, renamed.clone()).await?;
                    }
                    placed = Some(renamed);
                }
                Step::Transfer(version, _) if version.size > MAX_TRANSFERRED => {
                    return Err(Error::new(
                        Code::Unsupported,
                        "the file is too large to take it from the secondary store to the primary one",
                    ));
                }
                Step::Transfer(version, replaces) => {
                    placed = Some(
                        self.transfer(
                            reference(mount, key, version),
                            (mount, to),
                            Some(replaces),
                            None,
                        )
                        .await?,
                    );
                }
                Step::Supersede(version) => self.supersede(mount, to, version).await?,
            }
        }
        Ok(placed)
    }

    /// Renames an object within one store.
    async fn rename_in(
        &self,
        scope: &Scope,
        side: Side,
        file: FileRef,
        to: &[u8],
        replaces: Option<Fingerprint>,
    ) -> Result<Fingerprint> {
        let mount = file.mount;
        let key = &file.key;
        let version = &file.fingerprint;
        let store = &*self.mounts.side(mount, side)?;
        let side = self.has_two_stores(mount).then_some(side);
        let writer = writer_of(store)?;
        if side.is_some() {
            create_parent(store, to).await?;
        }
        if version.size <= writer.capabilities().max_copy {
            return scope
                .send(
                    store,
                    writer.rename(key, version, to, &replaces.into()).err_into(),
                )
                .await;
        }
        let copy = self
            .in_one_turn(
                mount,
                self.transfer(file.clone(), (mount, to), replaces, side),
            )
            .await?;
        match scope
            .send(
                store,
                writer.delete(key, Deletion::Only(version)).err_into(),
            )
            .await
        {
            Err(error) if error.code != Code::Stale => Err(error),
            _ => Ok(copy),
        }
    }

    /// Whether [`Runner::confirm`] has anything to do.
    pub(in crate::change) fn doubts(&self, mount: MountId, key: &[u8], since: u64) -> bool {
        self.has_two_stores(mount) || self.fence.may_have_hit(mount, key, since)
    }

    /// Fails with `Unconfirmed` if a request has hit an upload, which then has to be repeated. It began after the journal had
    /// reached the index `since`.
    pub(in crate::change) async fn confirm(
        &self,
        (mount, key): (MountId, &[u8]),
        content: &Fingerprint,
        replaced: Option<&Fingerprint>,
        since: u64,
    ) -> Result<()> {
        if !self.doubts(mount, key, since) {
            return Ok(());
        }
        match self.enter(mount, Activity::Changing).await {
            // Writing needs no mark.
            Err(error) if error.code == Code::PermissionDenied => {}
            entered => entered?,
        }
        let store = self.mounts.store(mount)?;
        if store.version(key).await?.as_ref() != Some(content) {
            return Err(Error::new(
                Code::Unconfirmed,
                "the file was removed or replaced while it was uploaded: write it again",
            ));
        }
        if let Some((secondary, replaced)) = store.side(Side::Secondary).zip(replaced)
            && replaced != content
            && secondary.version(key).await?.as_ref() == Some(replaced)
        {
            self.supersede(mount, key, replaced.clone()).await?;
        }
        Ok(())
    }

    /// Copies an object of a directory that is renamed. Can be repeated. `Stale`: it has changed, or the key has another one.
    pub(in crate::change) async fn copy_renamed(
        &self,
        mount: MountId,
        object: &Object,
        key: &[u8],
    ) -> Result<Fingerprint> {
        self.fence.give_way(mount, key).await;
        self.enter(mount, Activity::Changing).await?;
        let store = self.mounts.store(mount)?;
        let _scope = self.fence.open(mount, key);
        let copy = match copy_object(&*store, object, key).await {
            Err(error) if error.code == Code::Unsupported => {
                self.transfer(
                    reference(mount, &object.key, object.fingerprint.clone()),
                    (mount, key),
                    None,
                    None,
                )
                .await?
            }
            copied => copied?,
        };
        if !is_marker(object) {
            self.expect_successor(mount, key, &copy).await?;
        }
        Ok(copy)
    }

    /// Copies a file to a free key of its mount. `Stale`: either has changed.
    pub(in crate::change) async fn link(&self, file: &FileRef, key: &[u8]) -> Result<Fingerprint> {
        self.enter(file.mount, Activity::Changing).await?;
        let store = self.mounts.store(file.mount)?;
        let scope = self.scope(file.mount, key, Request::Delete).await?;
        let copy = self.copy(file, None, (file.mount, key), None);
        scope.send(&*store, copy).await
    }

    /// Copies a file of a volume: inside the store if it can, and by a worker otherwise. `uri`: that of the original's mount, if
    /// it is at the same service.
    pub(in crate::change) async fn copy(
        &self,
        original: &FileRef,
        uri: Option<&str>,
        (mount, key): (MountId, &[u8]),
        replaces: Option<Fingerprint>,
    ) -> Result<Fingerprint> {
        let target = self.mounts.store(mount)?;
        let condition = &replaces.clone().into();
        let target = writer_of(&*target)?;
        let from = &original.key[..];
        let version = &original.fingerprint;
        let inside = if original.mount == mount {
            Some(
                target
                    .copy(CopySource::Key(from, condition), version, key)
                    .await,
            )
        } else if let Some(uri) = uri {
            // The credentials of the target must not fetch what those of the source cannot read.
            self.mounts.store(original.mount)?.stat(from).await?;
            let source = CopySource::Mount {
                uri,
                key: from,
                condition,
            };
            Some(target.copy(source, version, key).await)
        } else {
            None
        };
        match inside {
            Some(Err(error))
                if matches!(error.code, Code::Unsupported | Code::PermissionDenied) => {}
            Some(copied) => return Ok(copied?.content),
            None => {}
        }
        if self.spec(mount)?.is_isolated() || self.spec(original.mount)?.is_isolated() {
            return self.relay(original, (mount, key), condition).await;
        }
        self.transfer(original.clone(), (mount, key), replaces, None)
            .await
    }
}
