//! Removes and renames files and directories while drafts are open.

use super::{Draft, Place, invalid, now_ns};
use crate::vfs::Vfs;
use forebay_client::{DraftRecord, Error, Result, Upload};
use forebay_types::{Attr, Code, FileKind, Ino, Name, Op};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::sync::Arc;
use tokio::sync::MutexGuard;

/// Files that are stored at the same time before their directory is renamed.
const UPLOADS: usize = 16;

/// Locks drafts, always in the same order to avoid deadlocks.
pub(super) async fn turns<'a>(
    drafts: impl IntoIterator<Item = &'a Arc<Draft>>,
) -> Vec<MutexGuard<'a, ()>> {
    let mut drafts: Vec<_> = drafts.into_iter().collect();
    drafts.sort_by_key(|draft| Arc::as_ptr(draft));
    drafts.dedup_by_key(|draft| Arc::as_ptr(draft));
    let mut turns = Vec::with_capacity(drafts.len());
    for draft in drafts {
        turns.push(draft.turn.lock().await);
    }
    turns
}

impl Vfs {
    /// Removes a file, which may be open as a `draft`: that stays until it is closed, and is not stored again.
    pub async fn remove(
        self: &Arc<Vfs>,
        parent: Ino,
        name: &Name,
        draft: Option<&Arc<Draft>>,
    ) -> Result<()> {
        let _alone = turns(draft).await;
        if let Some(draft) = draft.filter(|draft| draft.is_kept()) {
            self.retract(draft).await?;
        }
        let mut removed = Ok(());
        let record = draft.map(|draft| draft.record().0);
        let is_known = record.as_ref().is_none_or(|record| record.stored.is_some());
        if is_known || record.is_some_and(|record| record.is_scratch() && record.maybe_stored) {
            let name = name.clone();
            let remove = self.namespace().apply(Op::Remove { parent, name });
            removed = match remove.await {
                Err(error) if error.code == Code::NotFound && !is_known => Ok(()),
                removed => removed.map(drop),
            };
        }
        let is_gone = match &removed {
            Ok(()) => true,
            // Somebody else has removed it, or a predecessor of this process.
            Err(error) => error.code == Code::NotFound,
        };
        if let Some(draft) = draft.filter(|_| is_gone) {
            self.set_removed(draft).await;
        }
        removed
    }

    /// Deletes what an upload without an answer may have stored. Otherwise a removed file would come back.
    async fn retract(&self, draft: &Draft) -> Result<()> {
        let (record, unanswered) = {
            let state = draft.state.lock();
            (state.record.clone(), state.unanswered.clone())
        };
        if let (None, Some(content)) = (record.stored, unanswered) {
            let from = Upload {
                mount: record.mount,
                key: record.key,
                replaces: None,
                is_streamed: false,
            };
            self.writer()?.retract(content, from).await?;
            draft.state.lock().unanswered = None;
        }
        Ok(())
    }

    /// Drops a draft whose name a predecessor of this process has given to another file.
    pub async fn set_replaced(&self, draft: &Draft) {
        let _alone = draft.turn.lock().await;
        self.set_removed(draft).await;
    }

    pub(super) async fn set_removed(&self, draft: &Draft) {
        {
            let mut state = draft.state.lock();
            state.record.place = None;
            state.streaming.discarded(0);
        }
        self.stream(draft).await;
        self.forget_kept(draft).await;
    }

    /// Renames a file. `draft` and `replaced` are the open drafts of the file and of the one that it replaces.
    pub async fn rename(
        self: &Arc<Vfs>,
        from: (Ino, &Name),
        to: (Ino, &Name),
        no_replace: bool,
        draft: Option<&Arc<Draft>>,
        replaced: Option<&Arc<Draft>>,
    ) -> Result<()> {
        if let Some(draft) = draft.filter(|draft| draft.is_kept()) {
            let _alone = turns([draft].into_iter().chain(replaced)).await;
            if self.rename_kept(draft, to, no_replace, replaced).await? {
                return Ok(());
            }
        }
        if let Some(draft) = draft {
            // The under store can rename only what it has.
            self.write_through(draft).await?;
        }
        let _alone = turns(draft.into_iter().chain(replaced)).await;
        let rename = Op::Rename {
            parent: from.0,
            name: from.1.clone(),
            new_parent: to.0,
            new_name: to.1.clone(),
            no_replace,
        };
        let renamed = self.namespace().apply(rename).await?;
        if let Some(replaced) = replaced {
            self.set_removed(replaced).await;
        }
        let (Some(draft), place) = (draft, (to.0, to.1.clone())) else {
            return Ok(());
        };
        if let Some(attr) = renamed {
            return self.settle(draft, place, attr.ino).await;
        }
        // In a scratch mount, the inode and its content stay.
        {
            let record = &mut draft.state.lock().record;
            (record.place, record.attr.ctime_ns) = (Some(place), now_ns());
        }
        self.update_kept(draft).await;
        Ok(())
    }

    /// Renames a file of which the under store has nothing yet: it gets the new name only. To be called in the turns of both
    /// drafts. Returns `false` if the masters have to do it.
    async fn rename_kept(
        &self,
        draft: &Draft,
        to: (Ino, &Name),
        no_replace: bool,
        replaced: Option<&Arc<Draft>>,
    ) -> Result<bool> {
        let before = draft.record().0;
        let mut both = [draft].into_iter().chain(replaced.map(Arc::as_ref));
        let is_unclear = both.any(|draft| draft.state.lock().unanswered.is_some());
        if !draft.is_changed() || before.stored.is_some() || is_unclear || before.conflict {
            return Ok(false);
        }
        let found = self.lookup(to.0, to.1).await?.value;
        let is_file = |attr: Attr| attr.kind == FileKind::File;
        if (replaced.is_some() || found.is_some()) && (no_replace || !found.is_none_or(is_file)) {
            return Ok(false);
        }
        let target = match (replaced, found) {
            (Some(replaced), _) => replaced.record().0,
            (None, Some(attr)) => {
                let file = match self.namespace().file_to_write(attr.ino).await {
                    Err(error) if error.code == Code::Stale => return Ok(false),
                    file => file?,
                };
                // What was changed in the under store before this moment is no conflict.
                if !self.namespace().is_current(&file).await? {
                    return Ok(false);
                }
                DraftRecord {
                    mount: file.mount,
                    attr,
                    key: file.key,
                    stored: Some(file.fingerprint),
                    ..before.clone()
                }
            }
            (None, None) => {
                let file = self.namespace().new_file(to.0, to.1).await?;
                DraftRecord {
                    mount: file.mount,
                    key: file.key,
                    ..before.clone()
                }
            }
        };
        if target.mount != before.mount {
            return Ok(false);
        }
        {
            let record = &mut draft.state.lock().record;
            record.place = Some((to.0, to.1.clone()));
            (record.attr.ino, record.attr.ctime_ns) = (target.attr.ino, now_ns());
            (record.key, record.stored) = (target.key, target.stored);
        }
        if !self.keep_draft(draft, false).await {
            draft.state.lock().record = before;
            return Ok(false);
        }
        if let Some(replaced) = replaced {
            self.set_removed(replaced).await;
        }
        Ok(true)
    }

    /// Renames the directory `dir`. `open`: files of the mount that are written; those below continue under their new keys.
    pub async fn rename_directory(
        self: &Arc<Vfs>,
        rename: Op,
        dir: Ino,
        open: Vec<Arc<Draft>>,
    ) -> Result<()> {
        let (mut below, mut start) = (Vec::new(), 0);
        if !open.is_empty() {
            let (mount, prefix) = self.keys_in(dir).await?;
            start = prefix.len();
            let is_below = |draft: &Arc<Draft>| {
                let record = draft.record().0;
                // The directories of a scratch mount keep their inodes.
                !record.is_scratch() && record.mount == mount && record.key.starts_with(&prefix)
            };
            below = open.into_iter().filter(is_below).collect();
        }
        let stored = stream::iter(below.clone()).map(|draft| async move {
            // The under store can rename only what it has.
            self.write_through(&draft).await
        });
        let stored = stored.buffer_unordered(UPLOADS);
        stored.try_collect::<()>().await?;
        let _alone = turns(&below).await;
        let Some(new) = self.namespace().apply(rename).await? else {
            self.follow_moves(&below).await;
            return Ok(());
        };
        for draft in &below {
            self.follow(draft, new.ino, start).await?;
        }
        Ok(())
    }

    /// Updates the keys of drafts after a predecessor of this process has renamed a directory.
    pub async fn resume_rename(&self, drafts: &[Arc<Draft>]) {
        let _alone = turns(drafts).await;
        self.follow_moves(drafts).await;
    }

    /// Gives drafts the keys that they have when the under store has followed a rename. If that fails, their next uploads do.
    async fn follow_moves(&self, drafts: &[Arc<Draft>]) {
        for draft in drafts {
            let mut state = draft.state.lock();
            state.may_have_moved = !state.record.is_scratch();
        }
        for draft in drafts {
            if let Err(error) = self.follow_move(draft).await {
                return tracing::warn!(%error, "files of a renamed directory cannot be stored before the under store has followed");
            }
        }
    }

    /// The same for one draft, in its turn.
    pub(super) async fn follow_move(&self, draft: &Draft) -> Result<()> {
        if !draft.state.lock().may_have_moved {
            return Ok(());
        }
        let record = draft.record().0;
        if let Some((dir, name)) = record.place {
            self.namespace().await_renames(dir).await?;
            if [&self.keys_in(dir).await?.1, name.as_bytes()].concat() != record.key {
                let ino = match record.attr.ino {
                    // A predecessor has stored it for the rename.
                    Ino(0) => self.lookup(dir, &name).await?.value.map(|attr| attr.ino),
                    ino => Some(ino),
                };
                if let Some(ino) = ino {
                    self.namespace().distrust(ino);
                    self.settle(draft, (dir, name), ino).await?;
                }
            }
        }
        draft.state.lock().may_have_moved = false;
        Ok(())
    }

    /// Updates the name and key of a draft below the renamed directory `dir`. `start`: length of the old key prefix.
    async fn follow(&self, draft: &Draft, dir: Ino, start: usize) -> Result<()> {
        let record = draft.record().0;
        let Some((_, name)) = record.place else {
            return Ok(());
        };
        let gone = || Error::new(Code::Stale, format!("'{name}' was removed"));
        let mut parent = dir;
        let directories = record.key[start..].split(|byte| *byte == b'/');
        let depth = directories.clone().count() - 1;
        for directory in directories.take(depth) {
            let directory = Name::new(directory.to_vec()).map_err(invalid)?;
            let found = self.lookup(parent, &directory).await?.value;
            parent = found.ok_or_else(gone)?.ino;
        }
        let attr = self.lookup(parent, &name).await?.value.ok_or_else(gone)?;
        self.settle(draft, (parent, name), attr.ino).await
    }

    /// Notes the name and the key that a draft has after a rename. `ino`: what the masters have there.
    pub async fn settle(&self, draft: &Draft, place: Place, ino: Ino) -> Result<()> {
        let file = self.namespace().file_ref(ino, true).await?;
        {
            let record = &mut draft.state.lock().record;
            (record.attr.ino, record.attr.ctime_ns) = (ino, now_ns());
            record.place = Some(place);
            (record.key, record.stored) = (file.key, Some(file.fingerprint));
        }
        if draft.is_kept() {
            // It was written again meanwhile.
            self.keep_draft(draft, false).await;
        }
        Ok(())
    }
}
