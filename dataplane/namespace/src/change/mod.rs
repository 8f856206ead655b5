//! Changes to under stores. With `write=back`, the tree changes first ([`ahead`]), and the [`outbox`] has the store follow.
//! Otherwise the store is changed first, and what a crash leaves between the two is found by the next comparison.
//!
//! Each change enters by [`WriteThrough::submit`]:
//!
//! ```text
//! intent ── claim: leases, key_locks, fence ── request, operations, objects, copies ── plan ── run ── the journal
//! ```
//!
//! Work that has to look before it changes takes the claim first, with [`WriteThrough::hold`], and submits to that guard.

mod access;
mod ahead;
mod attributes;
mod background_rename;
mod claim;
mod copies;
mod fence;
mod intent;
mod key_locks;
pub mod leases;
mod objects;
mod op;
mod operations;
pub mod outbox;
mod plan;
mod publication;
mod request;
mod run;
mod undo_rename;

pub use ahead::held_content;
pub(crate) use background_rename::Renamer;
pub use claim::{Claim, Earlier, Held};
pub(crate) use copies::CopyPermit;
pub use fence::LATE;
pub(crate) use intent::removal_of_directory;
pub use intent::{CopyTo, Intent, Origin, Outcome, Publish, Relocate, Remove};
pub(crate) use plan::replacing;
pub use run::BackupWriter;
pub(crate) use run::{Anchor, ClientUploads};

use self::{
    key_locks::KeyLocks,
    leases::Leases,
    op::{names, subject, target},
    operations::Change,
    outbox::Outbox,
    run::{Removal, Runner},
};
use crate::{
    error::{Error, Result},
    mounts::Mounts,
    paths::prefix_in,
    ports::Journal,
    reserved::{require_outside_feed, require_renamed},
    single_flight::{self, SingleFlight},
    start::Start,
    sync::Sync,
};
use forebay_concurrency::Locks;
use forebay_meta::{Command, DirState, Meta, Reply};
use forebay_types::{Code, FileKind, FileRef, Fingerprint, Ino, MountId, Name, Op, SessionId};
use futures::{FutureExt as _, TryFutureExt as _, future::BoxFuture};
use std::sync::Arc;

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
    runner: Arc<Runner>,
    pub outbox: Arc<Outbox>,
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
            runner: runner.clone(),
            begun: Arc::default(),
            turns: Arc::default(),
        };
        Ok(WriteThrough {
            meta: meta.clone(),
            mounts: mounts.clone(),
            outbox: Outbox::start(start, sync.clone(), runner.clone())?,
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

    /// Recalls leases, takes locks and waits for the fence; then changes the under store, and then the tree.
    pub async fn submit(&self, intent: Intent<'_>) -> Result<Outcome> {
        self.hold(intent.claim()).await?.submit(intent).await
    }

    /// The work of an intent whose claim is held. Each is boxed, so that a caller is not as large as all of them.
    fn carry_out<'a>(&'a self, intent: Intent<'a>) -> BoxFuture<'a, Result<Outcome>> {
        let done = |()| Outcome::DONE;
        match intent {
            Intent::Request { id, op, origin } => self
                .serve(id, op, origin)
                .map_ok(Outcome::Committed)
                .boxed(),
            Intent::Op { op, since } => self.apply(op, since).map_ok(Outcome::Committed).boxed(),
            Intent::Publish(upload) => self.publish(upload).map_ok(Outcome::Committed).boxed(),
            Intent::Remove(Remove::Name(place)) => self.remove_name(place).map_ok(done).boxed(),
            Intent::Remove(Remove::Copied(place, source)) => {
                self.remove_copied(place, source).map_ok(done).boxed()
            }
            Intent::Remove(Remove::Object(object)) => self
                .runner
                .remove(object, Removal::Unrepeated)
                .map_ok(done)
                .boxed(),
            Intent::Remove(Remove::Link((mount, key), side)) => self
                .runner
                .remove_link(mount, side, key)
                .map_ok(done)
                .boxed(),
            Intent::Copy(copy) => self.copy(copy).map_ok(Outcome::from).boxed(),
            Intent::MakeDir { op, has_marker } => self
                .make_directory(op, has_marker)
                .map_ok(Outcome::Committed)
                .boxed(),
            Intent::KeepDir(dir) => self.keep_in_store(dir).map_ok(done).boxed(),
            Intent::RemoveDir {
                place,
                prefix,
                mount,
            } => self
                .prune(place, (mount, prefix))
                .map_ok(Outcome::Committed)
                .boxed(),
            Intent::CompleteUpload {
                mount,
                upload,
                parts,
                condition,
            } => {
                let completed = self.runner.complete_upload(mount, upload, parts, condition);
                completed.map_ok(Outcome::Stored).boxed()
            }
            Intent::SetProperty(key, property) => {
                self.runner.set_property(key, property).map_ok(done).boxed()
            }
            Intent::Relocate(mount, step) => self.relocate(mount, step).map_ok(done).boxed(),
        }
    }

    /// An operation of a job. A scratch mount has no store to change.
    async fn apply(&self, op: Op, since: u64) -> Result<Reply> {
        self.confirm(&op, since).await?;
        let mount = self.mount_of(&op).and_then(|mount| self.meta.mount(mount));
        let change = match mount {
            Some(mount) if mount.spec.is_scratch() => None,
            _ => self.change_store(None, &op, &Origin::default()).await?,
        };
        let command = Self::command(op, change.as_ref());
        self.journal.propose(command).await
    }

    /// Whether an operation has to change an under store, must wait for one that does, or is refused because of its keys.
    pub fn concerns(&self, op: &Op, origin: Origin) -> bool {
        let has_doubtful_target = |(dir, name)| {
            let key = self.key_of((dir, name));
            key.is_some_and(|(mount, key)| self.runner.doubts(mount, &key, origin.since))
                || self.require_in_tree(dir).is_err()
                || crate::conflicts::winners_of(name).next().is_some()
        };
        // `check_published` comes last, because a rename holds its lock until the tree has the new keys.
        self.mounts.is_writable(self.mount_of(op))
            || held_content(op).is_some()
            || self.mount_of_access(op).is_some()
            || origin.extends.is_some()
            || self.keys.is_locked(&self.subtrees(&names(op)))
            || target(op).is_some_and(has_doubtful_target)
            || self.check_published(op).is_err()
    }

    /// Waits until the store has what the tree has under a key, and below it.
    pub async fn flush_key(&self, mount: MountId, key: &[u8]) -> Result<()> {
        self.outbox.flush(&[(mount, [key, b"/"].concat())]).await
    }

    /// The mount and key of a name in a writable store.
    fn key_of(&self, name: (Ino, &Name)) -> Option<(MountId, Vec<u8>)> {
        let (mount, mut key) = self.subtrees(&[name]).pop()?;
        key.pop();
        Some((mount, key))
    }

    /// The source of the last move of a key between two stores, and its copy. Waits for one that is under way.
    pub async fn last_move(&self, mount: MountId, key: &[u8]) -> Result<Option<[Fingerprint; 2]>> {
        // No claim, which would wait for the outbox: its uploads ask this.
        let object = key_locks::of_object(mount, key);
        let _alone = self.runner.fence.lock(&self.keys, &object, &object).await;
        Ok(self
            .meta
            .relocation(mount, key)?
            .and_then(|row| Some([row.source.clone(), row.twin(&row.source)?.clone()])))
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

    /// What makes the tree follow the under store. Without a change, the journal gives the reason for the refusal.
    fn command(op: Op, change: Option<&Change>) -> Command {
        match change {
            None | Some(Change::Postponed) => Command::Op(op),
            Some(Change::Copied(publish)) => Command::Op(Op::clone(publish)),
            Some(Change::Made) => Command::Made { op, moved: None },
            Some(Change::Renamed(rename, _)) => Command::Renamed(rename.clone()),
        }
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
        let state = self.directory(dir.ino)?;
        let target = self.directory(to.0)?;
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
    async fn keep_directory(&self, (dir, name): (Ino, &Name)) -> Result<()> {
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
    async fn mark_directory(&self, dir: Ino) -> Result<()> {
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
