//! What each operation changes in the under store.

use super::{
    Origin, WriteThrough,
    op::{names, subject},
    run::Removal,
};
use crate::{
    error::{Error, Result},
    paths::prefix_in,
    seen::{record_original, require_seen},
    stores::check_key,
    sync::renames::Renaming,
};
use forebay_meta::{Moved, ObjectCopy, Reply, StoreRename};
use forebay_proto::v1::Seen;
use forebay_types::{Access, Attr, Code, FileKind, FileRef, Ino, Name, Op, RequestId};
use forebay_ufs::{Copied, MAX_RENAMED, NewDirectory, has_same_bytes};
use std::sync::Arc;

/// Attempts to change a file that others change at the same time.
const ATTEMPTS: usize = 4;

/// What has become of an operation in the under store.
pub(super) enum Change {
    /// It was made, and is no rename.
    Made,
    /// A rename was made. Comparisons leave the old name alone until the guard is dropped.
    Renamed(StoreRename, Arc<Renaming>),
    /// A link was made by a copy, which this operation publishes.
    Copied(Box<Op>),
    /// The directory to rename is too large, and the under store was left as it is.
    Postponed,
}

impl WriteThrough {
    /// `None`: the tree refuses the operation, so the store was not asked.
    pub(super) async fn change_store(
        &self,
        request: Option<RequestId>,
        op: &Op,
        origin: &Origin,
    ) -> Result<Option<Change>> {
        self.check_published(op)?;
        self.check_renamed(op)?;
        for (dir, _) in subject(op).map_or_default(|_| names(op)) {
            self.require_in_tree(dir)?;
        }
        match op {
            Op::Mkdir {
                parent,
                name,
                access,
            } => {
                self.create_directory(request, (*parent, name), *access, origin)
                    .await
            }
            Op::Link { ino, parent, name } => self.link(*ino, *parent, name).await,
            Op::Remove { parent, name } => self.remove(*parent, name, origin.seen).await,
            Op::RemoveDir { parent, name } => self.remove_directory(*parent, name).await,
            Op::Rename {
                parent,
                name,
                new_parent,
                new_name,
                no_replace,
            } => {
                let from = (*parent, name);
                let to = (*new_parent, new_name);
                self.rename(from, to, *no_replace, origin).await
            }
            Op::Create { .. }
            | Op::SetAttr { .. }
            | Op::SetXattr { .. }
            | Op::Exchange { .. }
            | Op::FormerPublish(..)
            | Op::Publish { .. } => Ok(None),
        }
    }

    /// A directory that has left the tree keeps its keys, which may be those of another by now.
    pub(crate) fn require_in_tree(&self, dir: Ino) -> Result<()> {
        self.meta
            .path(dir)?
            .map(drop)
            .ok_or_else(|| Error::new(Code::NotFound, "the directory was removed"))
    }

    async fn create_directory(
        &self,
        request: Option<RequestId>,
        (parent, name): (Ino, &Name),
        access: Access,
        origin: &Origin,
    ) -> Result<Option<Change>> {
        // First, because a claim ends when the name appears.
        self.check_unclaimed(parent, name)?;
        if self.meta.lookup(parent, name)?.is_some() {
            return Ok(None);
        }
        let above = self.directory(parent)?;
        let prefix = prefix_in(&above, name);
        let mount = Self::mount(&above)?;
        check_key(&*self.mounts.store(mount)?, &prefix)?;
        let cluster = self.meta.cluster()?.unwrap_or_default().replace('-', "");
        let mark = request.map(|it| format!("{cluster}s{}n{}", it.session.0, it.sequence));
        let new = NewDirectory {
            access,
            mark: mark.as_deref(),
            is_repeated: origin.is_repeated,
        };
        let is_own = self.runner.create_directory_as(mount, &prefix, new).await?;
        // Programs of volumes use `mkdir` as a lock.
        if !is_own && origin.holder != 0 {
            self.sync.compare_surprising(parent, name).await?;
            if self.meta.lookup(parent, name)?.is_some() {
                return Ok(None);
            }
        }
        Ok(Some(Change::Made))
    }

    async fn link(&self, ino: Ino, parent: Ino, name: &Name) -> Result<Option<Change>> {
        self.check_unclaimed(parent, name)?;
        let above = self.directory(parent)?;
        let mount = Self::mount(&above)?;
        let (Some(file), Some(attr), Some(place)) = (
            self.meta.file_ref(ino)?,
            self.meta.attr(ino)?,
            self.meta.parent(ino)?,
        ) else {
            return Ok(None);
        };
        let is_table = self.sync.prefix_of_table(parent)?.is_some();
        if file.mount != mount
            || self.meta.lookup(parent, name)?.is_some()
            || self
                .meta
                .mount(mount)
                .is_none_or(|it| !it.spec.copies_links(is_table))
        {
            return Ok(None);
        }
        let key = [&above.prefix, name.as_bytes()].concat();
        check_key(&*self.mounts.store(mount)?, &key)?;
        let content = match self.runner.link(&file, &key).await {
            Err(error) if error.code == Code::Stale => {
                // The journal says which of the two has changed.
                self.sync.compare_surprising(place.0, &place.1).await?;
                self.sync.compare_surprising(parent, name).await?;
                return Ok(None);
            }
            copied => copied?,
        };
        let Attr {
            mode,
            uid,
            gid,
            mtime_ns,
            ..
        } = attr;
        let details = self
            .meta
            .details(ino)?
            .unwrap_or_default()
            .of_copy(self.journal.now_ns());
        Ok(Some(Change::Copied(Box::new(Op::Publish {
            parent,
            name: name.clone(),
            access: Access { mode, uid, gid },
            content,
            mtime_ns,
            details,
            replaces: None,
            key: Some(key.into()),
        }))))
    }

    async fn remove(&self, parent: Ino, name: &Name, seen: Option<Seen>) -> Result<Option<Change>> {
        for _ in 0..ATTEMPTS {
            let Some(file) = self.file(parent, name)? else {
                return Ok(None);
            };
            require_seen(&self.meta, &file, seen)?;
            self.keep_directory((parent, name)).await?;
            let why = seen.map_or(Removal::Asked, |_| Removal::Read);
            match self.runner.remove(&file, why).await {
                Err(error) if error.code == Code::Stale => {
                    self.sync.compare_surprising(parent, name).await?;
                }
                deleted => {
                    deleted?;
                    return Ok(Some(Change::Made));
                }
            }
        }
        Err(contended(name))
    }

    /// Completes the removal of a file whose object is deleted, given the journal's answer. MinIO can list an object as a
    /// directory while it deletes it, and a comparison may have put that in the place of the file.
    pub(super) async fn settle_removal(
        &self,
        (parent, name): (Ino, &Name),
        reply: Result<Reply>,
    ) -> Result<Reply> {
        match reply {
            Ok(Reply::Refused {
                code: Code::IsDirectory,
                ..
            })
            | Err(Error {
                code: Code::IsDirectory,
                ..
            }) => {
                self.sync.compare_name(parent, name).await?;
                Ok(Reply::Done)
            }
            reply => reply,
        }
    }

    async fn remove_directory(&self, parent: Ino, name: &Name) -> Result<Option<Change>> {
        let found = self.meta.lookup(parent, name)?;
        let Some(dir) = found.filter(|attr| attr.kind == FileKind::Directory) else {
            return Ok(None);
        };
        let state = self.directory(dir.ino)?;
        let above = self.directory(parent)?;
        if state.mount != above.mount {
            return Ok(None);
        }
        self.sync.compare_directory(dir.ino).await?;
        if !self.meta.is_shorter(dir.ino, 0)? {
            return Ok(None);
        }
        self.keep_directory((parent, name)).await?;
        self.runner
            .remove_directory(Self::mount(&state)?, &state.prefix)
            .await?;
        Ok(Some(Change::Made))
    }

    async fn rename(
        &self,
        from: (Ino, &Name),
        to: (Ino, &Name),
        no_replace: bool,
        origin: &Origin,
    ) -> Result<Option<Change>> {
        let above = self.directory(from.0)?;
        let target = self.directory(to.0)?;
        if above.mount != target.mount || from == to {
            return Ok(None);
        }
        if no_replace {
            self.check_unclaimed(to.0, to.1)?;
        }
        let key = [&target.prefix, to.1.as_bytes()].concat();
        check_key(&*self.mounts.store(Self::mount(&above)?)?, &key)?;
        let source = self.meta.lookup(from.0, from.1)?;
        if source.is_some_and(|attr| attr.kind == FileKind::Directory) {
            return self.rename_directory(from, to, no_replace).await;
        }
        for _ in 0..ATTEMPTS {
            let Some(file) = self.file(from.0, from.1)? else {
                return Ok(None);
            };
            let present = self.meta.lookup(to.0, to.1)?;
            if present.is_some_and(|attr| no_replace || attr.kind == FileKind::Directory) {
                return Ok(None);
            }
            let replaced = self.file(to.0, to.1)?;
            if let Some(replaced) = &replaced
                && let Err(unseen) = require_seen(&self.meta, replaced, origin.seen)
                && !(origin.is_repeated && self.may_be_copy(replaced, &file).await?)
            {
                return Err(unseen);
            }
            require_seen(&self.meta, &file, origin.seen_source)?;
            let replaces = replaced.map(|file| file.fingerprint);
            if from.0 != to.0 {
                self.keep_directory(from).await?;
            }

            let renaming = self.sync.begin_rename(&above, from.1);
            match self.runner.rename(&file, &key, replaces.as_ref()).await {
                Ok(content) => {
                    let rename = store_rename(file.id.ino, from, to, Moved::File(content));
                    return Ok(Some(Change::Renamed(rename, renaming)));
                }
                Err(error) if error.code == Code::Stale => {
                    drop(renaming);
                    self.sync.compare_surprising(from.0, from.1).await?;
                    self.sync.compare_surprising(to.0, to.1).await?;
                }
                Err(error) => return Err(cannot_rename(error)),
            }
        }
        Err(contended(from.1))
    }

    /// Whether an earlier attempt to rename `source` may have made `target`. If either has changed since, the condition of
    /// the next attempt fails.
    async fn may_be_copy(&self, target: &FileRef, source: &FileRef) -> Result<bool> {
        let store = &*self.mounts.store(source.mount)?;
        let [one, other] = [target, source].map(|it| (store, &it.key[..], &it.fingerprint));
        match has_same_bytes(one, other).await {
            Err(error) if matches!(error.code, Code::NotFound | Code::Stale) => Ok(true),
            are_same => Ok(are_same?),
        }
    }

    async fn rename_directory(
        &self,
        from: (Ino, &Name),
        to: (Ino, &Name),
        no_replace: bool,
    ) -> Result<Option<Change>> {
        let present = self.meta.lookup(to.0, to.1)?;
        if let Some(present) = present.filter(|attr| attr.kind == FileKind::Directory)
            && self.movable_directory(from, to, no_replace)?.is_some()
        {
            self.sync.compare_directory(present.ino).await?;
        }
        let Some(dir) = self.movable_directory(from, to, no_replace)? else {
            return Ok(None);
        };
        if self.meta.has_more_below(dir, MAX_RENAMED)? {
            return Ok(Some(Change::Postponed));
        }
        let state = self.directory(dir)?;
        let target = self.directory(to.0)?;
        if from.0 != to.0 {
            self.keep_directory(from).await?;
        }
        let renaming = self.sync.begin_rename(&self.directory(from.0)?, from.1);
        let mount = Self::mount(&state)?;
        let renamed = self
            .runner
            .rename_directory(mount, &state.prefix, &prefix_in(&target, to.1))
            .await;
        self.outbox.grown(mount);
        let Some(copies) = renamed.map_err(cannot_rename)? else {
            return Ok(Some(Change::Postponed));
        };
        for Copied { original, .. } in &copies {
            let key = &original.key[state.prefix.len()..];
            let recorded = record_original(&self.meta, &*self.journal, dir, key, original);
            // The store has been changed, so the tree must follow.
            if let Err(error) = recorded.await {
                tracing::debug!(%error, "cannot record the version of a renamed object");
            }
        }
        let copies = copies
            .into_iter()
            .map(|Copied { original, copy }| ObjectCopy {
                key: original.key.slice(state.prefix.len()..),
                original: original.fingerprint,
                copy: copy.fingerprint,
            });
        let rename = store_rename(dir, from, to, Moved::Directory(copies.collect()));
        Ok(Some(Change::Renamed(rename, renaming)))
    }

    /// Refuses a name that a program has reserved for a new file, which the under store does not have yet.
    fn check_unclaimed(&self, dir: Ino, name: &Name) -> Result<()> {
        let refusal = self.meta.refuse_name(dir, name)?;
        refusal.map_or(Ok(()), |(code, reason)| Err(Error::new(code, reason)))
    }
}

fn store_rename(ino: Ino, from: (Ino, &Name), to: (Ino, &Name), moved: Moved) -> StoreRename {
    StoreRename {
        from: (from.0, from.1.clone()),
        to: (to.0, to.1.clone()),
        ino,
        moved,
    }
}

/// Programs such as `mv` copy what the store cannot rename.
fn cannot_rename(error: Error) -> Error {
    match error.code {
        Code::Unsupported => Error::new(Code::CrossMount, error.to_string()),
        _ => error,
    }
}

pub(super) fn contended(name: &Name) -> Error {
    let text = format!("'{name}' changes all the time in the under store");
    Error::new(Code::Busy, text)
}
