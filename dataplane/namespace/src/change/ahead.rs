//! The operations that change the tree without waiting for the store.

use super::{
    Origin, WriteThrough,
    claim::Fenced,
    op::{names, target},
    outbox::is_ahead,
};
use crate::{
    error::{Error, Result},
    live::continue_from,
    paths::prefix_in,
    reserved::require_renamed,
    seen::require_seen,
    stores::check_key,
};
use forebay_meta::{Command, Reply};
use forebay_types::{
    Code, FileKind, Ino, MountId, Name, Op, RequestId, SCRATCH_PREFIX, ScratchContent,
    strict::Walker,
};
use forebay_ufs::MAX_RENAMED;
use forebay_ufs_spec::has_file_system;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};

/// Directories that are listed at the same time before a rename.
const LISTINGS: usize = 32;

/// The content that an operation publishes, if a worker holds it for a mount with an under store.
pub fn held_content(op: &Op) -> Option<ScratchContent> {
    match op {
        Op::Publish { content, key, .. } if key.as_deref() == Some(SCRATCH_PREFIX) => {
            ScratchContent::of(content)
        }
        _ => None,
    }
}

impl WriteThrough {
    /// Publishes a held file for a writer that is gone. `base`: the inode that it continues.
    pub async fn enter(&self, op: &Op, base: Ino) -> Result<()> {
        if let Some((dir, name)) = target(op) {
            self.outbox.conflicts.note(dir, name);
        }
        let origin = Origin {
            base: base.0,
            ..Origin::default()
        };
        match self.try_ahead(None, op, &origin).await? {
            Some(_) => Ok(()),
            None => Err(Error::new(Code::ReadOnly, "its mount is read-only")),
        }
    }

    /// `None`: the store has to make the change first.
    pub(super) async fn try_ahead(
        &self,
        request: Option<RequestId>,
        op: &Op,
        origin: &Origin,
    ) -> Result<Option<Reply>> {
        let names = names(op);
        let dir = names.first().map(|(dir, _)| self.meta.dir_state(*dir));
        let mount = dir.transpose()?.flatten().and_then(|dir| dir.mount);
        let Some(mount) = mount.filter(|_| self.mounts.is_writable(mount)) else {
            return Ok(None);
        };
        if !self.may_go_ahead(mount, op, origin).await? {
            return Ok(None);
        }
        self.outbox.require_room(mount)?;
        // Changes that go to the store first keep their locks until the tree has followed.
        let _alone = self
            .clear_way(op, &[], origin.holder, Fenced::Nothing)
            .await?;
        let _changing = self.start_changing(op).await;
        self.check_renamed(op)?;
        if let Some(reply) = self.published_before(op)? {
            return Ok(Some(reply));
        }
        self.check_ahead(op, origin)?;
        let moved = self.moved_directory(op)?;
        if moved.map_or(Ok(false), |dir| self.meta.has_more_below(dir, MAX_RENAMED))? {
            return Ok(None);
        }
        if self.meets_stored_file(op, moved)? {
            return Ok(None);
        }
        let mut changed = op.clone();
        if let Some(ino) = origin.extends {
            continue_from(&self.meta, ino, &mut changed)?;
        }
        let command = Command::Ahead {
            op: changed,
            base: Ino(origin.base),
            moves_directory: moved.is_some(),
            is_unread: matches!(op, Op::Remove { .. }) && origin.seen.is_none(),
        };
        let reply = match request {
            Some(request) => self.commit(request, command).await,
            None => self.journal.propose(command).await,
        };
        self.outbox.grown(mount);
        let code = match &reply {
            Ok(Reply::Refused { code, .. }) | Err(Error { code, .. }) => Some(*code),
            Ok(_) => None,
        };
        if code == Some(Code::Renaming) {
            // The client asks again.
            self.outbox.flush(&self.subtrees(&names)).await?;
        }
        reply.map(Some)
    }

    /// Commands and gateways take no write leases.
    fn waits_for_store(meta: &forebay_meta::Meta, mount: Option<MountId>, origin: &Origin) -> bool {
        origin.holder == 0 || !is_ahead(meta, mount)
    }

    /// Lets a removal that went to the tree first return as one that did not.
    pub(super) async fn await_removal(&self, op: &Op, origin: &Origin) -> Result<()> {
        if matches!(op, Op::Remove { .. })
            && Self::waits_for_store(&self.meta, self.mount_of(op), origin)
        {
            self.flush_for(op).await?;
        }
        Ok(())
    }

    async fn may_go_ahead(&self, mount: MountId, op: &Op, origin: &Origin) -> Result<bool> {
        if Self::waits_for_store(&self.meta, Some(mount), origin) {
            let removed = match op {
                Op::Remove { parent, name } => self.meta.lookup(*parent, name)?,
                _ => None,
            };
            // The store may refuse such a file, and nothing else could end that.
            let is_unsent = removed.map_or(Ok(false), |it| self.meta.is_elsewhere(it.ino))?;
            return Ok(is_unsent || held_content(op).is_some());
        }
        let spec = self.meta.mount(mount).map(|mount| mount.spec);
        // Other stores have directories of their own, and rename without a copy.
        let is_bucket = spec.is_some_and(|it| !has_file_system(&it) && it.secondary().is_none());
        Ok(match op {
            Op::Publish { .. } => held_content(op).is_some(),
            Op::Remove { .. } => true,
            Op::Mkdir { .. } => is_bucket,
            Op::RemoveDir { parent, name } if is_bucket => {
                self.load_directory(*parent, name).await?;
                true
            }
            Op::Rename {
                parent,
                name,
                new_parent,
                new_name,
                no_replace,
            } => match self.meta.lookup(*parent, name)? {
                None => true,
                // Only the store can say whether another writer has taken the name of a commit.
                Some(_) if *no_replace && self.sync.prefix_of_table(*new_parent)?.is_some() => {
                    false
                }
                Some(file) if file.kind == FileKind::File => {
                    is_bucket || self.meta.is_elsewhere(file.ino)?
                }
                Some(dir) if is_bucket => {
                    self.load_directory(*new_parent, new_name).await?;
                    self.list_below(dir.ino).await?
                }
                Some(_) => false,
            },
            _ => false,
        })
    }

    /// Lets the tree know whether the directory with a name is empty.
    async fn load_directory(&self, parent: Ino, name: &Name) -> Result<()> {
        if let Some(dir) = self.meta.subdirectory(parent, name)? {
            self.sync.directory(dir).await?;
        }
        Ok(())
    }

    /// Lets the tree know all names below a directory. `false`: they are too many for a row each.
    async fn list_below(&self, top: Ino) -> Result<bool> {
        let mut level = vec![top];
        while !level.is_empty() {
            let list = |dir| self.sync.directory_strictly(dir, Walker::default());
            let listings = stream::iter(level.clone())
                .map(list)
                .buffer_unordered(LISTINGS);
            listings.try_collect::<Vec<_>>().boxed().await?;
            if self.meta.has_more_below(top, MAX_RENAMED)? {
                return Ok(false);
            }
            for dir in std::mem::take(&mut level) {
                level.extend(self.meta.subdirectories(dir, None, MAX_RENAMED)?.0);
            }
        }
        Ok(true)
    }

    fn moved_directory(&self, op: &Op) -> Result<Option<Ino>> {
        Ok(match op {
            Op::Rename { parent, name, .. } => self.meta.subdirectory(*parent, name)?,
            _ => None,
        })
    }

    /// Whether the operation puts a directory where the store still has a file. MinIO lists nothing below such a file, so a
    /// comparison would take the directory for empty. `moved`: the directory that it renames.
    fn meets_stored_file(&self, op: &Op, moved: Option<Ino>) -> Result<bool> {
        let makes_directory = moved.is_some() || matches!(op, Op::Mkdir { .. });
        let new = self.subtrees(&names(op)).pop();
        let Some((mount, prefix)) = new.filter(|_| makes_directory) else {
            return Ok(false);
        };
        for (key, _) in self.meta.outbox(mount, &prefix)? {
            let mut found = moved.filter(|_| !key.ends_with(b"/"));
            for name in key[prefix.len()..].split(|byte| *byte == b'/') {
                let Some(dir) = found else { break };
                found = self.meta.subdirectory(dir, &Name::new(name.to_vec())?)?;
            }
            if found.is_some() {
                return Ok(true);
            }
        }
        let own = &prefix[..prefix.len() - 1];
        Ok(self.meta.outbox_row(mount, own)?.is_some())
    }

    /// The answer for the successor of a FUSE host, which may publish a content again. `Stale`: its file has gone on since.
    fn published_before(&self, op: &Op) -> Result<Option<Reply>> {
        let Some(content) = held_content(op) else {
            return Ok(None);
        };
        if let Some(ino) = self.meta.file_with(content)? {
            return Ok(self.meta.attr(ino)?.map(Reply::Attr));
        }
        if self.meta.is_garbage(content)? {
            return Err(Error::new(Code::Stale, "this content was published before"));
        }
        Ok(None)
    }

    /// Refuses a name that the store cannot take, and the loss of a version that the program has not seen.
    fn check_ahead(&self, op: &Op, origin: &Origin) -> Result<()> {
        let (new, taken) = match op {
            Op::Mkdir { parent, name, .. } => (Some((*parent, name)), Vec::new()),
            Op::Remove { parent, name } => (None, vec![(*parent, name, origin.seen)]),
            Op::Rename {
                parent,
                name,
                new_parent,
                new_name,
                ..
            } => (
                target(op),
                vec![
                    (*parent, name, origin.seen_source),
                    (*new_parent, new_name, origin.seen),
                ],
            ),
            _ => (target(op), Vec::new()),
        };
        if let Some((dir, name)) = new {
            let state = self.directory(dir)?;
            let mut key = prefix_in(&state, name);
            require_renamed(&self.meta, state.mount, &key)?;
            if !matches!(op, Op::Mkdir { .. }) {
                key.pop();
            }
            // The outbox reports a store that cannot be opened.
            if let Ok(store) = self.mounts.store(Self::mount(&state)?) {
                check_key(&*store, &key)?;
            }
        }
        for (dir, name, seen) in taken {
            if let Some(file) = self.file(dir, name)? {
                require_seen(&self.meta, &file, seen)?;
            }
        }
        Ok(())
    }

    /// Waits until the store has what a change that goes there first builds on: its names, and for a commit all of its table.
    pub(super) async fn flush_for(&self, op: &Op) -> Result<()> {
        let mut subtrees = self.subtrees(&names(op));
        let is_commit = matches!(
            op,
            Op::Link { .. }
                | Op::Rename {
                    no_replace: true,
                    ..
                }
        );
        if let Some((dir, _)) = target(op).filter(|_| is_commit)
            && let Some(state) = self.meta.dir_state(dir)?
            && let Some(length) = self.sync.prefix_of_table(dir)?
        {
            subtrees.extend(
                state
                    .mount
                    .map(|mount| (mount, state.prefix[..length].to_vec())),
            );
        }
        if let Op::Link { ino, .. } = op
            && let Some((dir, name)) = self.meta.parent(*ino)?
        {
            subtrees.extend(self.subtrees(&[(dir, &name)]));
        }
        self.outbox.flush(&subtrees).await
    }
}
