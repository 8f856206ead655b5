//! Changes to under stores. First the store is changed, then the tree: nothing is owed to the store, and what a crash leaves
//! between the two is found by the next comparison. Only the rename of a large directory goes the other way.
//!
//! ```text
//! intent ── leases ── key_locks, fence ── operations ── plan ── run ── the journal
//! ```

mod attributes;
mod background_rename;
pub(crate) mod fence;
mod intent;
mod key_locks;
pub mod leases;
mod operations;
pub(crate) mod plan;
mod publication;
pub(crate) mod run;
mod undo_rename;

use crate::{paths::prefix_in, sync::events::OwnChanges};
use async_trait::async_trait;
pub(crate) use background_rename::Renamer;
pub use fence::LATE;
use forebay_concurrency::Locks;
pub use intent::Origin;
pub use run::BackupWriter;

use self::{
    attributes::carry_over,
    intent::{made_before, names, subject, target},
    key_locks::{KeyGuard, KeyLocks, Subtree, of_object},
    leases::{Leases, Recalled, Taken},
    operations::Change,
    run::Runner,
    undo_rename::undone_by,
};
use crate::{
    error::{Error, Result},
    live::continue_from,
    mounts::Mounts,
    ports::Journal,
    reserved::{require_outside_feed, require_renamed},
    single_flight,
    single_flight::{Join, SingleFlight},
    start::Start,
    sync::Sync,
};
use forebay_meta::{Command, DirState, Meta, Moved, Reply};
use forebay_types::{
    Code, FileKind, FileRef, Fingerprint, Ino, Level, MountId, Name, Op, RequestId, SessionId,
};
use futures::{FutureExt, future::OptionFuture};
use std::sync::Arc;
use tokio::sync::RwLock;

/// Cheap to clone.
#[derive(Clone)]
pub struct WriteThrough {
    meta: Arc<Meta>,
    mounts: Arc<Mounts>,
    sync: Sync,
    journal: Arc<dyn Journal>,
    /// A client repeats a request whose answer it did not get, also while it is under way.
    running: SingleFlight<(SessionId, u64), Reply>,
    /// Held from the checks of an operation to its commit, because many stores ignore the conditions of a copy. Also keeps
    /// a request that the successor of a FUSE host repeats from overtaking the first attempt. Taken before `changing`.
    keys: Arc<KeyLocks>,
    /// Shared by operations from their checks to their commits, and exclusive while a background rename starts.
    changing: Arc<Locks<MountId>>,
    pub(crate) renamer: Renamer,
    pub(crate) runner: Arc<Runner>,
    pub leases: Arc<Leases>,
}

impl WriteThrough {
    pub fn new(start: &Start, sync: Sync) -> Result<WriteThrough> {
        let Start {
            meta,
            mounts,
            journal,
            shutdown,
            ..
        } = start;
        let runner = Arc::new(Runner::new(start)?);
        let renamer = Renamer {
            meta: meta.clone(),
            mounts: mounts.clone(),
            sync: sync.clone(),
            journal: journal.clone(),
            levels: start.levels.clone(),
            runner: runner.clone(),
            begun: Arc::default(),
            turns: Arc::default(),
        };
        Ok(WriteThrough {
            meta: meta.clone(),
            mounts: mounts.clone(),
            sync,
            journal: journal.clone(),
            running: single_flight::owned_by(shutdown),
            keys: Arc::default(),
            changing: Arc::default(),
            renamer,
            runner,
            leases: Leases::start(start),
        })
    }

    /// Whether an operation has to change an under store, must wait for one that does, or is refused because of its keys.
    pub fn concerns(&self, op: &Op, origin: Origin) -> bool {
        self.mounts.is_writable(self.mount_of(op)) || origin.extends.is_some()
            || self.keys.is_locked(&self.subtrees(&names(op))) || target(op).and_then(|name| self.key_of(name)).is_some_and(|(mount, key)| self.runner.doubts(mount, &key, origin.since))
            || target(op).is_some_and(|(dir, name)| self.require_in_tree(dir).is_err() || publication::winners_of(name).next().is_some())
// Last, because a rename holds its lock until the tree has the new keys.
            || self.check_published(op).is_err()
    }

    /// The keys of writable under stores that have these names.
    fn subtrees(&self, names: &[(Ino, &Name)]) -> Vec<Subtree> {
        let subtree = |&(parent, name): &(Ino, &Name)| {
            let dir = self.meta.dir_state(parent).ok()??;
            let mount = dir.mount.filter(|_| self.mounts.is_writable(dir.mount))?;
            Some((mount, prefix_in(&dir, name)))
        };
        names.iter().filter_map(subtree).collect()
    }

    /// Waits for earlier operations on names, or on those above or below, and keeps later ones out. Also waits until no request can
    /// hit the names that are `written`; with two stores, a late copy could bring any name back.
    pub async fn lock(&self, names: &[(Ino, &Name)], written: &[(Ino, &Name)]) -> KeyGuard {
        loop {
            let (subtrees, mut fenced) = (self.subtrees(names), self.subtrees(written));
            fenced.extend(
                subtrees
                    .iter()
                    .filter(|(mount, _)| self.runner.has_two_stores(*mount))
                    .cloned(),
            );
            let guard = self.runner.fence.lock(&self.keys, &subtrees, &fenced).await;
            // One of them may have renamed a directory above.
            if self.subtrees(names) == subtrees {
                return guard;
            }
        }
    }

    /// The mount and key of a name in a writable store.
    fn key_of(&self, name: (Ino, &Name)) -> Option<(MountId, Vec<u8>)> {
        let (mount, mut key) = self.subtrees(&[name]).pop()?;
        key.pop();
        Some((mount, key))
    }

    /// The source of the last move of a key between two stores, and its copy. Waits for one that is under way.
    pub async fn last_move(&self, mount: MountId, key: &[u8]) -> Result<Option<[Fingerprint; 2]>> {
        let _turn = self.lock_key(mount, key).await;
        Ok(self
            .meta
            .relocation(mount, key)?
            .and_then(|row| Some([row.source.clone(), row.twin(&row.source)?.clone()])))
    }

    /// What an operation would take from under programs that write there, unless the tree refuses it anyway.
    fn taken_by(&self, op: &Op) -> Result<Taken> {
        let directory = |parent, name| {
            Ok::<_, Error>(
                self.meta
                    .lookup(parent, name)?
                    .filter(|it| it.kind == FileKind::Directory)
                    .map(|it| it.ino),
            )
        };
        let taken = match op {
            Op::RemoveDir { parent, name } => Taken {
                moved: None,
                removed: directory(*parent, name)?,
            },
            Op::Rename {
                parent,
                name,
                new_parent,
                new_name,
                no_replace,
            } => {
                let moved =
                    self.movable_directory((*parent, name), (*new_parent, new_name), *no_replace)?;
                Taken {
                    moved,
                    removed: moved.and(directory(*new_parent, new_name)?),
                }
            }
            _ => return Ok(Taken::default()),
        };
        Ok(if self.check_renamed(op).is_ok() {
            taken
        } else {
            Taken::default()
        })
    }

    /// Recalls the write leases that stand in the way of an operation, and then locks its names and `more`.
    async fn clear_way(
        &self,
        op: &Op,
        more: &[(Ino, &Name)],
        holder: u64,
    ) -> Result<(KeyGuard, Option<Recalled>)> {
        let (names, written) = (
            [&names(op)[..], more].concat(),
            [target(op).as_slice(), more].concat(),
        );
        loop {
            let taken = self.taken_by(op)?;
            let recall = (taken != Taken::default()).then(|| self.leases.recall(taken, holder));
            let recalled = OptionFuture::from(recall).await.transpose();
            if let (Err(error), Some(dir)) = (&recalled, taken.removed)
                && error.code == Code::NotEmpty
            {
                self.mark_directory(dir).await?;
            }
            let (mut recalled, alone) = (recalled?, self.lock(&names, &written).await);
            if let Some(recalled) = &mut recalled {
                // A comparison may find the new name early, and give it an inode that the rename replaces.
                self.leases.close_also(recalled, self.subtrees(&written));
            }
            if self.taken_by(op)? == taken {
                return Ok((alone, recalled));
            }
            if recalled.is_some() {
                // Others have overtaken it, among them perhaps the successor of its client. Only a client that lives asks again.
                return Err(Error::new(
                    Code::Renaming,
                    "the directory has changed meanwhile",
                ));
            }
        }
    }

    /// Waits for the operations that are changing the key of a file, so that the tree shows what they did.
    pub async fn await_changes(&self, file: &FileRef) {
        self.keys.lock(of_object(file.mount, &file.key)).await;
    }

    /// The same for names.
    pub(crate) async fn await_names(&self, names: &[(Ino, &Name)]) {
        self.keys.wait(&self.subtrees(names)).await;
    }

    /// As [`WriteThrough::lock`], for the key of an object.
    pub(crate) async fn lock_key(&self, mount: MountId, key: &[u8]) -> KeyGuard {
        let key = of_object(mount, key);
        self.runner.fence.lock(&self.keys, &key, &key).await
    }

    /// The mount whose under store an operation changes. If the directory cannot be read, the journal says why.
    fn mount_of(&self, op: &Op) -> Option<MountId> {
        self.meta.dir_state(subject(op)?.0).ok()??.mount
    }

    /// Refuses an operation that has to wait for a background rename, or would change the feed.
    fn check_renamed(&self, op: &Op) -> Result<()> {
        let target = target(op).filter(|_| matches!(op, Op::Rename { .. }));
        for (parent, name) in subject(op).into_iter().chain(target) {
            if let Some(dir) = self.meta.dir_state(parent)? {
                require_renamed(&self.meta, dir.mount, &prefix_in(&dir, name))?;
                require_outside_feed(&self.meta, dir.mount, &prefix_in(&dir, name))?;
            }
        }
        Ok(())
    }

    /// Changes the under store and then the tree, once for each request.
    pub async fn apply(&self, request: RequestId, op: Op, origin: Origin) -> Result<Reply> {
        let (key, work) = ((request.session, request.sequence), self.clone());
        let running = self.running.join(key, Join::Any, move |_| {
            async move { work.run(request, op, origin).await }.boxed()
        });
        running.result().await
    }

    /// The same for an operation of a job of the leader.
    pub(crate) async fn apply_own(&self, op: Op) -> Result<Reply> {
        self.apply_since(op, 0).await
    }

    /// The same for one that may publish an upload, with its [`Origin::since`].
    pub(crate) async fn apply_since(&self, op: Op, since: u64) -> Result<Reply> {
        let _turn = self.turn(&op).await?;
        self.confirm(&op, since).await?;
        let mount = self.mount_of(&op).and_then(|mount| self.meta.mount(mount));
        let change = match mount {
            Some(mount) if mount.spec.is_scratch() => None,
            _ => self.change_store(&op).await?,
        };
        let command = self.command(op, change.as_ref());
        self.journal.propose(command).await
    }

    /// Waits until the leader may make an operation of its own. Others on its names wait while the result lives.
    pub async fn turn(&self, op: &Op) -> Result<impl Sized + use<>> {
        self.turn_with(op, &[]).await
    }

    /// The same, and keeps changes of further names out.
    pub(crate) async fn turn_with(
        &self,
        op: &Op,
        more: &[(Ino, &Name)],
    ) -> Result<impl Sized + use<>> {
        let alone = loop {
            match self.clear_way(op, more, 0).await {
                Err(error) if error.code == Code::Renaming => {}
                alone => break alone?,
            }
        };
        let changing = self.mount_of(op).map(|mount| self.changing.of(mount));
        let changing = OptionFuture::from(changing.map(RwLock::read_owned)).await;
        self.check_published(op)?;
        self.check_renamed(op)?;
        Ok((changing, alone))
    }

    /// What makes the tree follow the under store. Without a change, the journal gives the reason for the refusal.
    fn command(&self, op: Op, change: Option<&Change>) -> Command {
        let moved = match change {
            None | Some(Change::Postponed) => return Command::Op(op),
            Some(Change::Copied(publish)) => return Command::Op(Op::clone(publish)),
            Some(Change::Made) => None,
            Some(Change::Renamed(rename, _)) if self.keeps_inodes() => {
                return Command::Renamed(rename.clone());
            }
            Some(Change::Renamed(rename, _)) => match &rename.moved {
                Moved::File(content) => Some((rename.ino, content.clone())),
                Moved::Directory(_) => None,
            },
        };
        Command::Made { op, moved }
    }

    /// A FUSE host of version 0.2 cannot write a file again that it has closed and renamed, unless that has a new inode.
    fn keeps_inodes(&self) -> bool {
        self.meta.level() >= Level::V0_3 && self.renamer.levels.hosts_know(Level::V0_3)
    }

    async fn run(&self, request: RequestId, mut op: Op, origin: Origin) -> Result<Reply> {
        if !self.meta.is_first(&request)? {
            return self.commit(request, Command::Op(op)).await;
        }
        if let Op::Rename { parent, name, .. } = &op
            && origin.is_repeated
            && let Some((mount, key)) = self.key_of((*parent, name))
        {
            self.runner.await_earlier_rename(mount, &key).await?;
        }
        let _alone = self.clear_way(&op, &[], origin.holder).await?;
        let may_be_unrecorded = matches!(op, Op::Remove { .. } | Op::Rename { .. });
        if let Some((mount, key)) = subject(&op)
            .filter(|_| origin.is_repeated && may_be_unrecorded)
            .and_then(|name| self.key_of(name))
        {
            self.runner.fence.inherit(mount, &key).await?;
        }
        let mount = self.mount_of(&op);
        let changing = mount.map(|mount| self.changing.of(mount).read_owned());
        let changing = OptionFuture::from(changing).await;
        self.journal.barrier().await?;
        // An operation that was answered before must not change the store again.
        let is_first = self.meta.is_first(&request)?;
        if is_first && let Some(dir) = undone_by(&self.meta, &op)? {
            return self.renamer.undo(dir, Some(request)).await;
        }
        let made = if is_first {
            self.check_published(&op)?;
            self.confirm(&op, origin.since).await?;
            self.change_store(&op).await?
        } else {
            None
        };
        if let (Some(mount), Some(Change::Postponed)) = (mount, &made) {
            drop(changing);
            return self.begin_rename(mount, request, op).await;
        }
        if made.is_none()
            && is_first
            && origin.is_repeated
            && let Some(reply) = made_before(&self.meta, &op)?
        {
            return Ok(reply);
        }
        if let Some(ino) = origin.extends {
            continue_from(&self.meta, ino, &mut op)?;
        }
        let removed = match (&op, &made) {
            (Op::Remove { parent, name }, Some(_)) => Some((*parent, name.clone())),
            _ => None,
        };
        let command = self.command(op, made.as_ref());
        let mut reply = self.commit(request, command).await;
        if let Some((parent, name)) = removed {
            reply = self.settle_removal((parent, &name), reply).await;
        }
        let reply = reply?;
        drop(changing);
        if let (Some(Change::Renamed(old, _renaming)), Reply::Attr(new)) = (&made, &reply)
            && new.kind == FileKind::Directory
            && let Err(error) =
                carry_over(&self.meta, &self.sync, &*self.journal, (old.ino, new.ino)).await
        {
            tracing::warn!(%error, inode = %new.ino, "files below a renamed directory have lost their attributes");
        }
        Ok(reply)
    }

    async fn commit(&self, request: RequestId, command: Command) -> Result<Reply> {
        let reply = self.runner.fence.commit(Some((request, command)));
        let lost = || Error::new(Code::Internal, "an operation without an outcome");
        reply.await?.ok_or_else(lost)
    }

    /// Renames a large directory in the tree. An under store that can rename it with one request does so first.
    async fn begin_rename(&self, mount: MountId, request: RequestId, op: Op) -> Result<Reply> {
        let _alone = self.changing.take(mount).await;
        self.check_renamed(&op)?;
        let Op::Rename {
            parent,
            name,
            new_parent,
            new_name,
            no_replace,
        } = &op
        else {
            return Err(Error::new(Code::Internal, "only renames are postponed"));
        };
        let (from, to) = ((*parent, name), (*new_parent, new_name));
        // Other operations may have come first.
        let Some(dir) = self.movable_directory(from, to, *no_replace)? else {
            return self.commit(request, Command::Op(op)).await;
        };
        let (state, target) = (self.directory(dir)?, self.directory(to.0)?);
        let suspension = self.sync.suspend(mount);
        let is_switched = self
            .runner
            .rename_at_once(mount, &state.prefix, &prefix_in(&target, to.1))
            .await?;
        let _suspension = is_switched.then_some(suspension);
        let (from, to) = ((from.0, from.1.clone()), (to.0, to.1.clone()));
        let reply = self
            .commit(
                request,
                Command::BeginRename {
                    from,
                    to,
                    is_switched,
                },
            )
            .await;
        self.renamer.begun.notify_one();
        reply
    }

    /// The directory with the name `from`, if the tree lets it be renamed.
    fn movable_directory(
        &self,
        from: (Ino, &Name),
        to: (Ino, &Name),
        no_replace: bool,
    ) -> Result<Option<Ino>> {
        let found = self.meta.lookup(from.0, from.1)?;
        let Some(dir) = found.filter(|attr| attr.kind == FileKind::Directory) else {
            return Ok(None);
        };
        let (state, target) = (self.directory(dir.ino)?, self.directory(to.0)?);
        let is_free = match self.meta.lookup(to.0, to.1)? {
            Some(present) => {
                !no_replace
                    && present.kind == FileKind::Directory
                    && !self.has_mounts(present.ino)?
                    && self.meta.is_shorter(present.ino, 0)?
            }
            None => true,
        };
        let is_movable = state.mount == target.mount
            && !prefix_in(&target, to.1).starts_with(&state.prefix)
            && !self.has_mounts(dir.ino)?;
        Ok((is_free && is_movable).then_some(dir.ino))
    }

    /// Whether another under store is mounted at a directory or below.
    pub(crate) fn has_mounts(&self, dir: Ino) -> Result<bool> {
        let Some(path) = self.meta.path(dir)? else {
            return Ok(false);
        };
        let is_below = |mount: &str| {
            let rest = mount.as_bytes().strip_prefix(&path[..]);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(b"/"))
        };
        let mounts = self.meta.mounts();
        Ok(mounts.iter().any(|(_, mount)| is_below(&mount.spec.path)))
    }

    /// The file with a name.
    pub fn file(&self, parent: Ino, name: &Name) -> Result<Option<FileRef>> {
        match self.meta.lookup(parent, name)? {
            Some(attr) => Ok(self.meta.file_ref(attr.ino)?),
            None => Ok(None),
        }
    }

    /// To be called before a name leaves a directory: in object stores, a directory without a marker ends with its last
    /// object.
    pub(crate) async fn keep_directory(&self, (dir, name): (Ino, &Name)) -> Result<()> {
        let may_end_under_writer = self.leases.may_have_files(dir) && {
            let state = self.directory(dir)?;
            // Each operation that is under way may take a name.
            let under_way = self
                .keys
                .count((Self::mount(&state)?, state.prefix.to_vec()));
            self.meta
                .has_few_others(dir, name, under_way.saturating_sub(1))?
        };
        if may_end_under_writer || self.meta.is_only_name(dir, name)? {
            self.mark_directory(dir).await?;
        }
        Ok(())
    }

    /// Keeps a directory in the under store while it has no objects.
    pub(crate) async fn mark_directory(&self, dir: Ino) -> Result<()> {
        let state = self.directory(dir)?;
        if state.prefix.is_empty() {
            return Ok(());
        }
        self.runner
            .create_directory(Self::mount(&state)?, &state.prefix)
            .await
    }

    pub fn directory(&self, dir: Ino) -> Result<DirState> {
        let missing = || Error::new(Code::NotFound, format!("no directory has inode {dir}"));
        self.meta.dir_state(dir)?.ok_or_else(missing)
    }

    fn mount(state: &DirState) -> Result<MountId> {
        state
            .mount
            .ok_or_else(|| Error::new(Code::ReadOnly, "the directory has no under store"))
    }
}

#[async_trait]
impl OwnChanges for WriteThrough {
    async fn finish(&self, names: &[(Ino, &Name)]) {
        self.await_names(names).await;
    }
}
