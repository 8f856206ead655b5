//! Operations of clients in mounts with `write=through`. First the under store is changed, then the tree: nothing is
//! owed to the store, and what a crash leaves between the two is found by the next comparison.

use super::{
    attributes::carry_over,
    locks::Locks,
    mounts::Mounts,
    single_flight::{Join, SingleFlight},
    sync::{Sync, renames::Renaming},
};
use crate::{
    error::{Error, Result},
    raft::proposer::Proposer,
};
use forebay_meta::{Command, DirState, Meta, Reply};
use forebay_service::Shutdown;
use forebay_types::{Code, FileKind, FileRef, Fingerprint, Ino, Name, Op, RequestId, SessionId};
use forebay_ufs::{Precondition, StoreWriter, UnderStore, rename_directory};
use futures::{FutureExt, future::OptionFuture};
use std::sync::Arc;
use tokio::sync::RwLock;

/// Attempts to change a file that others change at the same time.
const ATTEMPTS: usize = 4;

/// A change that the under store has made.
#[derive(Default)]
struct Change {
    /// For a rename of a file: the inode that was moved, and what the under store has under the new name.
    moved: Option<(Ino, Fingerprint)>,
    /// For a rename of a directory: its old inode, and what keeps the names below.
    directory: Option<(Ino, Arc<Renaming>)>,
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
    /// The successor of a FUSE host repeats a request in a new session. If that overtook the first attempt, the program
    /// could create a file that the first attempt then removes.
    names: Arc<Locks<(Ino, Name)>>,
}

impl WriteThrough {
    pub(crate) fn new(
        meta: Arc<Meta>,
        mounts: Arc<Mounts>,
        sync: Sync,
        proposer: Arc<Proposer>,
        shutdown: &Shutdown,
    ) -> WriteThrough {
        WriteThrough {
            meta,
            mounts,
            sync,
            proposer,
            running: SingleFlight::new(shutdown.clone()),
            names: Arc::default(),
        }
    }

    /// Whether an operation has to change an under store.
    pub(crate) fn concerns(&self, op: &Op) -> bool {
        let Some((parent, _)) = subject(op) else {
            return false;
        };
        // If the directory cannot be read, the journal says why.
        let state = self.meta.dir_state(parent).ok().flatten();
        state.is_some_and(|state| self.mounts.is_writable(state.mount))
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
        let command = match self.change_store(&op).await? {
            Some(Change { moved, .. }) => Command::Made { op, moved },
            None => Command::Op(op),
        };
        self.proposer.propose(command).await
    }

    async fn run(&self, request: RequestId, op: Op, repeated: bool) -> Result<Reply> {
        let lock = subject(&op).map(|(parent, name)| self.names.of((parent, name.clone())));
        let _alone = OptionFuture::from(lock.map(RwLock::write_owned)).await;
        self.proposer.raft().read_barrier().await?;
        // An operation that was answered before must not change the store again.
        let is_first = self.meta.is_first(&request)?;
        let made = if is_first {
            self.change_store(&op).await?
        } else {
            None
        };
        let directory = made.as_ref().and_then(|change| change.directory.clone());
        let command = if let Some(Change { moved, .. }) = made {
            Command::Made { op, moved }
        } else {
            if is_first
                && repeated
                && let Some(reply) = self.made_before(&op)?
            {
                return Ok(reply);
            }
            // The journal gives the reason why it is refused.
            Command::Op(op)
        };
        let replies = self.proposer.propose_all([(Some(request), command)]);
        let lost = || Error::new(Code::Internal, "an operation without an outcome");
        let reply = replies.await?.pop().ok_or_else(lost)?;
        if let (Some((old, _renaming)), Reply::Attr(new)) = (directory, &reply)
            && let Err(error) =
                carry_over(&self.meta, &self.sync, &self.proposer, (old, new.ino)).await
        {
            tracing::warn!(%error, inode = %new.ino, "files below a renamed directory have lost their attributes");
        }
        Ok(reply)
    }

    /// The answer to a repeated operation that seems to have taken effect: the last leader has changed the under store, and
    /// ended before the change was replicated. A comparison has found it since.
    fn made_before(&self, op: &Op) -> Result<Option<Reply>> {
        let find = |parent, name| self.meta.lookup(parent, name);
        Ok(match op {
            Op::Remove { parent, name } | Op::RemoveDir { parent, name } => {
                let found = find(*parent, name)?;
                found.is_none().then_some(Reply::Done)
            }
            Op::Rename {
                parent,
                name,
                new_parent,
                new_name,
                ..
            } => match find(*parent, name)? {
                Some(_) => None,
                None => find(*new_parent, new_name)?.map(Reply::Attr),
            },
            // Programs use directories as locks: only one of them may be told that it has created it.
            Op::Mkdir { .. }
            | Op::Create { .. }
            | Op::SetAttr { .. }
            | Op::SetXattr { .. }
            | Op::FormerPublish(..)
            | Op::Publish { .. } => None,
        })
    }

    /// `None`: the tree refuses the operation, so the store was not asked.
    async fn change_store(&self, op: &Op) -> Result<Option<Change>> {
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
            | Op::FormerPublish(..)
            | Op::Publish { .. } => Ok(None),
        }
    }

    async fn create_directory(&self, parent: Ino, name: &Name) -> Result<Option<Change>> {
        if self.meta.lookup(parent, name)?.is_some() {
            return Ok(None);
        }
        let above = self.directory(parent)?;
        let prefix = [&above.prefix, name.as_bytes(), b"/"].concat();
        let store = self.store(&above)?;
        writer(&*store)?.create_directory(&prefix).await?;
        Ok(Some(Change::default()))
    }

    async fn remove(&self, parent: Ino, name: &Name) -> Result<Option<Change>> {
        for _ in 0..ATTEMPTS {
            let Some(file) = self.file(parent, name)? else {
                return Ok(None);
            };
            let store = self.mounts.store(file.mount)?;
            self.keep_directory(parent).await?;
            let deleted = writer(&*store)?.delete(&file.key, &file.fingerprint).await;
            match deleted {
                Err(error) if error.code == Code::Stale => {
                    self.sync.compare_name(parent, name).await?;
                }
                deleted => {
                    deleted?;
                    return Ok(Some(Change::default()));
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
        self.keep_directory(parent).await?;
        let store = self.store(&state)?;
        writer(&*store)?.remove_directory(&state.prefix).await?;
        Ok(Some(Change::default()))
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
        let key = [&target.prefix, to.1.as_bytes()].concat();
        let store = self.store(&above)?;
        let source = self.meta.lookup(from.0, from.1)?;
        if let Some(dir) = source.filter(|attr| attr.kind == FileKind::Directory) {
            return self
                .rename_directory(store, from.0, dir.ino, to, no_replace)
                .await;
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
                self.keep_directory(from.0).await?;
            }
            let (writer, content) = (writer(&*store)?, &file.fingerprint);
            match writer.rename(&file.key, content, &key, &condition).await {
                Ok(content) => {
                    let moved = Some((file.id.ino, content));
                    return Ok(Some(Change {
                        moved,
                        directory: None,
                    }));
                }
                Err(error) if error.code == Code::Stale => {
                    self.sync.compare_name(from.0, from.1).await?;
                    self.sync.compare_name(to.0, to.1).await?;
                }
                Err(error) => return Err(cannot_rename(error)),
            }
        }
        Err(contended(from.1))
    }

    /// Renames the directory `dir` in `parent`.
    async fn rename_directory(
        &self,
        store: Arc<dyn UnderStore>,
        parent: Ino,
        dir: Ino,
        to: (Ino, &Name),
        no_replace: bool,
    ) -> Result<Option<Change>> {
        let (state, target) = (self.directory(dir)?, self.directory(to.0)?);
        let prefix = [&target.prefix, to.1.as_bytes(), b"/"].concat();
        if state.mount != target.mount
            || prefix.starts_with(&state.prefix)
            || self.has_mounts(dir)?
        {
            return Ok(None);
        }
        if let Some(present) = self.meta.lookup(to.0, to.1)? {
            if no_replace || present.kind == FileKind::File || self.has_mounts(present.ino)? {
                return Ok(None);
            }
            self.sync.compare_directory(present.ino).await?;
            if !self.meta.is_shorter(present.ino, 0)? {
                return Ok(None);
            }
        }
        self.keep_directory(parent).await?;
        let renaming = self.sync.begin_rename(&state);
        let renamed = rename_directory(&*store, &state.prefix, &prefix).await;
        renamed.map_err(cannot_rename)?;
        Ok(Some(Change {
            moved: None,
            directory: Some((dir, renaming)),
        }))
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
    async fn keep_directory(&self, dir: Ino) -> Result<()> {
        let state = self.directory(dir)?;
        if state.prefix.is_empty() || !self.meta.is_shorter(dir, 1)? {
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

/// The name that an operation creates, moves or removes in the under store.
fn subject(op: &Op) -> Option<(Ino, &Name)> {
    match op {
        Op::Mkdir { parent, name, .. }
        | Op::Rename { parent, name, .. }
        | Op::Remove { parent, name }
        | Op::RemoveDir { parent, name } => Some((*parent, name)),
        Op::Create { .. }
        | Op::SetAttr { .. }
        | Op::SetXattr { .. }
        | Op::FormerPublish(..)
        | Op::Publish { .. } => None,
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
