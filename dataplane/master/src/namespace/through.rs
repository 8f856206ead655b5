//! Operations of clients in mounts with `write=through`. First the under store is changed, then the tree: nothing is
//! owed to the store, and what a crash leaves between the two is found by the next comparison. Only the rename
//! of a large directory goes the other way ([`super::background_rename`]).

use super::{
    attributes::carry_over,
    background_rename::{Renamer, require_renamed},
    key_locks::{KeyGuard, KeyLocks, Subtree},
    locks::Locks,
    mounts::Mounts,
    operation::{made_before, names, subject, target},
    single_flight::{Join, SingleFlight},
    sync::{Sync, events::require_outside_feed, renames::Renaming},
    undo_rename::undone_by,
};
use crate::{
    error::{Error, Result},
    jobs::table::Jobs,
    raft::proposer::Proposer,
    upgrade::Upgrade,
};
use forebay_meta::{Command, DirState, Meta, Moved, ObjectCopy, Reply, StoreRename};
use forebay_service::Shutdown;
use forebay_types::{Code, FileKind, FileRef, Ino, Level, MountId, Name, Op, RequestId, SessionId};
use forebay_ufs::{Copied, MAX_RENAMED, Precondition, StoreWriter, UnderStore, rename_directory};
use futures::{FutureExt, future::OptionFuture};
use std::sync::Arc;
use tokio::sync::RwLock;

/// Attempts to change a file that others change at the same time.
const ATTEMPTS: usize = 4;

/// What has become of an operation in the under store.
enum Change {
    /// It was made, and is no rename.
    Made,
    /// A rename was made. Comparisons leave the old name alone until the guard is dropped.
    Renamed(StoreRename, Arc<Renaming>),
    /// The directory to rename is too large, and the under store was left as it is.
    Postponed,
}

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct WriteThrough {
    meta: Arc<Meta>,
    mounts: Arc<Mounts>,
    sync: Sync,
    proposer: Arc<Proposer>,
    /// A client repeats a request whose answer it did not get, also while it is under way.
    running: Arc<SingleFlight<(SessionId, u64), Reply>>,
    /// Held from the checks of an operation to its commit, because many stores ignore the conditions of a copy. Also keeps
    /// a request that the successor of a FUSE host repeats from overtaking the first attempt. Taken before `changing`.
    keys: Arc<KeyLocks>,
    /// Shared by operations from their checks to their commits, and exclusive while a background rename starts.
    changing: Arc<Locks<MountId>>,
    renamer: Renamer,
}

impl WriteThrough {
    pub(crate) fn new(
        meta: Arc<Meta>,
        mounts: Arc<Mounts>,
        sync: Sync,
        proposer: Arc<Proposer>,
        upgrade: Arc<Upgrade>,
        jobs: Jobs,
        shutdown: &Shutdown,
    ) -> WriteThrough {
        let renamer = Renamer {
            meta: meta.clone(),
            mounts: mounts.clone(),
            sync: sync.clone(),
            proposer: proposer.clone(),
            upgrade,
            jobs,
            begun: Arc::default(),
            turns: Arc::default(),
        };
        shutdown.spawn(renamer.clone().run());
        WriteThrough {
            meta,
            mounts,
            sync,
            proposer,
            running: SingleFlight::new(shutdown.clone()),
            keys: Arc::default(),
            changing: Arc::default(),
            renamer,
        }
    }

    /// Whether an operation has to change an under store, must wait for one that does, or is refused because of its keys.
    pub(crate) fn concerns(&self, op: &Op) -> bool {
        self.mounts.is_writable(self.mount_of(op))
            || self.keys.is_locked(&self.subtrees(&names(op)))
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

    /// Waits for earlier operations on these names, or on those above or below, and keeps later ones out.
    pub(crate) async fn lock(&self, names: &[(Ino, &Name)]) -> KeyGuard {
        loop {
            let subtrees = self.subtrees(names);
            let guard = self.keys.lock(subtrees.clone()).await;
            // One of them may have renamed a directory above.
            if self.subtrees(names) == subtrees {
                return guard;
            }
        }
    }

    /// Waits for the operations that are changing the key of a file, so that the tree shows what they did.
    pub(crate) async fn await_changes(&self, file: &FileRef) {
        self.lock_key(file.mount, &file.key).await;
    }

    /// As [`WriteThrough::lock`], for the key of an object.
    pub(crate) async fn lock_key(&self, mount: MountId, key: &[u8]) -> KeyGuard {
        self.keys.lock(vec![(mount, [key, b"/"].concat())]).await
    }

    /// The mount whose under store an operation changes. If the directory cannot be read, the journal says why.
    fn mount_of(&self, op: &Op) -> Option<MountId> {
        self.meta.dir_state(subject(op)?.0).ok()??.mount
    }

    /// Refuses a content that was uploaded to where its directory was before a rename.
    fn check_published(&self, op: &Op) -> Result<()> {
        if let Op::Publish {
            parent,
            name,
            key: Some(key),
            ..
        } = op
            && let Ok(Some(dir)) = self.meta.dir_state(*parent)
            && self.mounts.is_writable(dir.mount)
            && (key.strip_prefix(&dir.prefix[..]) != Some(name.as_bytes())
                || require_renamed(&self.meta, dir.mount, &[key, b"/".as_slice()].concat())
                    .is_err())
        {
            let text = format!("the directory of '{name}' was renamed while the file was written");
            return Err(Error::new(Code::NotFound, text));
        }
        Ok(())
    }

    /// Refuses a name that a program has reserved for a new file, which the under store does not have yet.
    fn check_unclaimed(&self, dir: Ino, name: &Name) -> Result<()> {
        if self.meta.is_claimed(dir, name) {
            let text = format!("'{name}' already exists");
            return Err(Error::new(Code::AlreadyExists, text));
        }
        Ok(())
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
    pub(crate) async fn apply(&self, request: RequestId, op: Op, repeated: bool) -> Result<Reply> {
        let (key, work) = ((request.session, request.sequence), self.clone());
        let running = self.running.join(key, Join::Any, move |_| {
            async move { work.run(request, op, repeated).await }.boxed()
        });
        running.result().await
    }

    /// The same for an operation of a job of the leader.
    pub(crate) async fn apply_own(&self, op: Op) -> Result<Reply> {
        let _turn = self.turn(&op).await?;
        let mount = self.mount_of(&op).and_then(|mount| self.meta.mount(mount));
        let change = match mount {
            Some(mount) if mount.spec.is_scratch() => None,
            _ => self.change_store(&op).await?,
        };
        let command = self.command(op, change.as_ref());
        self.proposer.propose(command).await
    }

    /// Waits until the leader may make an operation of its own. Others on its names wait while the result lives.
    pub(crate) async fn turn(&self, op: &Op) -> Result<impl Sized + use<>> {
        self.turn_with(op, &[]).await
    }

    /// The same, and keeps changes of further names out.
    pub(crate) async fn turn_with(
        &self,
        op: &Op,
        more: &[(Ino, &Name)],
    ) -> Result<impl Sized + use<>> {
        let alone = self.lock(&[&names(op)[..], more].concat()).await;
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
        let upgrade = &self.renamer.upgrade;
        upgrade.level() >= Level::V0_3 && upgrade.hosts.all_know(Level::V0_3)
    }

    async fn run(&self, request: RequestId, op: Op, repeated: bool) -> Result<Reply> {
        let _alone = self.lock(&names(&op)).await;
        let mount = self.mount_of(&op);
        let changing = mount.map(|mount| self.changing.of(mount).read_owned());
        let changing = OptionFuture::from(changing).await;
        self.proposer.raft().read_barrier().await?;
        // An operation that was answered before must not change the store again.
        let is_first = self.meta.is_first(&request)?;
        if is_first && let Some(dir) = undone_by(&self.meta, &op)? {
            return self.renamer.undo(dir, Some(request)).await;
        }
        let made = if is_first {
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
            && repeated
            && let Some(reply) = made_before(&self.meta, &op)?
        {
            return Ok(reply);
        }
        let command = self.command(op, made.as_ref());
        let reply = self.commit(request, command).await?;
        drop(changing);
        if let (Some(Change::Renamed(old, _renaming)), Reply::Attr(new)) = (&made, &reply)
            && new.kind == FileKind::Directory
            && let Err(error) =
                carry_over(&self.meta, &self.sync, &self.proposer, (old.ino, new.ino)).await
        {
            tracing::warn!(%error, inode = %new.ino, "files below a renamed directory have lost their attributes");
        }
        Ok(reply)
    }

    async fn commit(&self, request: RequestId, command: Command) -> Result<Reply> {
        let replies = self.proposer.propose_all([(Some(request), command)]);
        let lost = || Error::new(Code::Internal, "an operation without an outcome");
        replies.await?.pop().ok_or_else(lost)
    }

    /// Renames a large directory in the tree. An under store that can rename it with one request does so first.
    async fn begin_rename(&self, mount: MountId, request: RequestId, op: Op) -> Result<Reply> {
        let _alone = self.changing.of(mount).write_owned().await;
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
        let store = self.store(&state)?;
        let suspension = self.sync.suspend(mount);
        let is_switched = writer(&*store)?
            .rename_directory(&state.prefix, &prefix_in(&target, to.1))
            .await?;
        if !is_switched {
            writer(&*store)?.check_copyable(&state.prefix).await?;
        }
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

    /// `None`: the tree refuses the operation, so the store was not asked.
    async fn change_store(&self, op: &Op) -> Result<Option<Change>> {
        self.check_published(op)?;
        self.check_renamed(op)?;
        match op {
            Op::Mkdir { parent, name, .. } => self.create_directory(*parent, name).await,
            Op::Remove { parent, name } => self.remove(*parent, name).await,
            Op::RemoveDir { parent, name } => self.remove_directory(*parent, name).await,
            Op::Rename {
                parent,
                name,
                new_parent,
                new_name,
                no_replace,
            } => {
                let (from, to) = ((*parent, name), (*new_parent, new_name));
                self.rename(from, to, *no_replace).await
            }
            Op::Create { .. }
            | Op::SetAttr { .. }
            | Op::SetXattr { .. }
            | Op::Link { .. }
            | Op::Exchange { .. }
            | Op::FormerPublish(..)
            | Op::Publish { .. } => Ok(None),
        }
    }

    async fn create_directory(&self, parent: Ino, name: &Name) -> Result<Option<Change>> {
        // First, because a claim ends when the name appears.
        self.check_unclaimed(parent, name)?;
        if self.meta.lookup(parent, name)?.is_some() {
            return Ok(None);
        }
        let above = self.directory(parent)?;
        let prefix = prefix_in(&above, name);
        let store = self.store(&above)?;
        writer(&*store)?.check_key(&prefix)?;
        writer(&*store)?.create_directory(&prefix).await?;
        Ok(Some(Change::Made))
    }

    async fn remove(&self, parent: Ino, name: &Name) -> Result<Option<Change>> {
        for _ in 0..ATTEMPTS {
            let Some(file) = self.file(parent, name)? else {
                return Ok(None);
            };
            let store = self.mounts.store(file.mount)?;
            self.keep_directory((parent, name)).await?;
            let deleted = writer(&*store)?.delete(&file.key, &file.fingerprint).await;
            match deleted {
                Err(error) if error.code == Code::Stale => {
                    self.sync.compare_name(parent, name).await?;
                }
                deleted => {
                    deleted?;
                    return Ok(Some(Change::Made));
                }
            }
        }
        Err(contended(name))
    }

    async fn remove_directory(&self, parent: Ino, name: &Name) -> Result<Option<Change>> {
        let found = self.meta.lookup(parent, name)?;
        let Some(dir) = found.filter(|attr| attr.kind == FileKind::Directory) else {
            return Ok(None);
        };
        let (state, above) = (self.directory(dir.ino)?, self.directory(parent)?);
        if state.mount != above.mount {
            return Ok(None);
        }
        self.sync.compare_directory(dir.ino).await?;
        if !self.meta.is_shorter(dir.ino, 0)? {
            return Ok(None);
        }
        self.keep_directory((parent, name)).await?;
        let store = self.store(&state)?;
        writer(&*store)?.remove_directory(&state.prefix).await?;
        Ok(Some(Change::Made))
    }

    async fn rename(
        &self,
        from: (Ino, &Name),
        to: (Ino, &Name),
        no_replace: bool,
    ) -> Result<Option<Change>> {
        let (above, target) = (self.directory(from.0)?, self.directory(to.0)?);
        if above.mount != target.mount || from == to {
            return Ok(None);
        }
        if no_replace {
            self.check_unclaimed(to.0, to.1)?;
        }
        let key = [&target.prefix, to.1.as_bytes()].concat();
        let store = self.store(&above)?;
        writer(&*store)?.check_key(&key)?;
        let source = self.meta.lookup(from.0, from.1)?;
        if source.is_some_and(|attr| attr.kind == FileKind::Directory) {
            return self.rename_directory(store, from, to, no_replace).await;
        }
        for _ in 0..ATTEMPTS {
            let Some(file) = self.file(from.0, from.1)? else {
                return Ok(None);
            };
            let present = self.meta.lookup(to.0, to.1)?;
            if present.is_some_and(|attr| no_replace || attr.kind == FileKind::Directory) {
                return Ok(None);
            }
            let condition = match self.file(to.0, to.1)? {
                Some(replaced) => Precondition::Version(replaced.fingerprint),
                None => Precondition::Absent,
            };
            if from.0 != to.0 {
                self.keep_directory(from).await?;
            }
            let (writer, content) = (writer(&*store)?, &file.fingerprint);
            let renaming = self.sync.begin_rename(&above, from.1);
            match writer.rename(&file.key, content, &key, &condition).await {
                Ok(content) => {
                    let rename = store_rename(file.id.ino, from, to, Moved::File(content));
                    return Ok(Some(Change::Renamed(rename, renaming)));
                }
                Err(error) if error.code == Code::Stale => {
                    drop(renaming);
                    self.sync.compare_name(from.0, from.1).await?;
                    self.sync.compare_name(to.0, to.1).await?;
                }
                Err(error) => return Err(cannot_rename(error)),
            }
        }
        Err(contended(from.1))
    }

    async fn rename_directory(
        &self,
        store: Arc<dyn UnderStore>,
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
        let (state, target) = (self.directory(dir)?, self.directory(to.0)?);
        self.keep_directory(from).await?;
        let renaming = self.sync.begin_rename(&self.directory(from.0)?, from.1);
        let renamed = rename_directory(&*store, &state.prefix, &prefix_in(&target, to.1)).await;
        let Some(copies) = renamed.map_err(cannot_rename)? else {
            return Ok(Some(Change::Postponed));
        };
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
    pub(crate) fn file(&self, parent: Ino, name: &Name) -> Result<Option<FileRef>> {
        match self.meta.lookup(parent, name)? {
            Some(attr) => Ok(self.meta.file_ref(attr.ino)?),
            None => Ok(None),
        }
    }

    /// To be called before a name leaves a directory: in object stores, a directory without a marker ends with its last
    /// object.
    pub(crate) async fn keep_directory(&self, (dir, name): (Ino, &Name)) -> Result<()> {
        let state = self.directory(dir)?;
        if state.prefix.is_empty() || !self.meta.is_only_name(dir, name)? {
            return Ok(());
        }
        let store = self.store(&state)?;
        Ok(writer(&*store)?.create_directory(&state.prefix).await?)
    }

    pub(crate) fn directory(&self, dir: Ino) -> Result<DirState> {
        let missing = || Error::new(Code::NotFound, format!("no directory has inode {dir}"));
        self.meta.dir_state(dir)?.ok_or_else(missing)
    }

    fn store(&self, state: &DirState) -> Result<Arc<dyn UnderStore>> {
        let none = || Error::new(Code::ReadOnly, "the directory has no under store");
        self.mounts.store(state.mount.ok_or_else(none)?)
    }
}

/// The prefix of a directory with this name in `dir`.
pub(super) fn prefix_in(dir: &DirState, name: &Name) -> Vec<u8> {
    [&dir.prefix, name.as_bytes(), b"/"].concat()
}

fn store_rename(ino: Ino, from: (Ino, &Name), to: (Ino, &Name), moved: Moved) -> StoreRename {
    StoreRename {
        from: (from.0, from.1.clone()),
        to: (to.0, to.1.clone()),
        ino,
        moved,
    }
}

pub(crate) fn writer(store: &dyn UnderStore) -> Result<&dyn StoreWriter> {
    let none = || Error::new(Code::ReadOnly, "the under store can only be read");
    store.writer().ok_or_else(none)
}

/// Programs such as `mv` copy what the store cannot rename.
fn cannot_rename(error: forebay_ufs::Error) -> Error {
    match error.code {
        Code::Unsupported => Error::new(Code::CrossMount, error.to_string()),
        _ => error.into(),
    }
}

fn contended(name: &Name) -> Error {
    let text = format!("'{name}' changes all the time in the under store");
    Error::new(Code::Busy, text)
}
