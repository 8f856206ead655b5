//! What all parts of the synchronization share.

use super::{
    comparisons::Key,
    events::{Subscription, Subscriptions},
    renames::Renames,
};
use crate::{
    conflicts::Conflicts,
    error::{Error, Result},
    metrics::Metrics,
    moments::{Moment, Moments},
    mounts::Mounts,
    pipeline::Pipeline,
    ports::Journal,
};
use forebay_meta::{Command, DirState, Freeze, Meta, UfsKind};
use forebay_types::{Code, FileKind, Ino, MountId, Name};
use std::{sync::Arc, time::Duration};

/// Pause before a void comparison is made again.
pub(super) const VOID_PAUSE: Duration = Duration::from_millis(10);

#[derive(Clone)]
pub(super) struct Context {
    pub(super) meta: Arc<Meta>,
    pub(super) journal: Arc<dyn Journal>,
    pub(super) mounts: Arc<Mounts>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) conflicts: Arc<Conflicts>,
    pub(super) moments: Arc<Moments>,
    pub(super) renames: Arc<Renames>,
    pub(super) subscriptions: Arc<Subscriptions>,
}

impl Context {
    pub(super) fn pipeline(&self, moment: Option<Moment>) -> Pipeline {
        Pipeline::new(self.journal.clone(), self.conflicts.clone(), moment)
    }

    pub(super) fn dir_state(&self, dir: Ino) -> Result<DirState> {
        if let Some(state) = self.meta.dir_state(dir)? {
            return Ok(state);
        }
        Err(match self.meta.attr(dir)? {
            Some(_) => Error::new(
                Code::NotDirectory,
                format!("inode {dir} is not a directory"),
            ),
            None => Error::new(Code::NotFound, format!("no directory has inode {dir}")),
        })
    }

    pub(super) fn is_unlisted(&self, dir: Ino) -> bool {
        self.dir_state(dir).is_ok_and(|it| it.synced_ns.is_none())
    }

    /// The freeze of a directory's mount, if it has one. Fails if its list is lost.
    pub(super) fn freeze(&self, state: &DirState) -> Result<Option<Freeze>> {
        let Some((id, mount)) = state
            .mount
            .and_then(|id| Some((id, self.meta.mount(id)?)))
            .filter(|(_, mount)| mount.spec.frozen().is_some())
        else {
            return Ok(None);
        };
        let lost = || {
            Error::new(
                Code::Stale,
                format!(
                    "the masters have lost the list of the frozen mount at {}: set frozen to another name",
                    mount.spec.path
                ),
            )
        };
        match self.meta.freeze(id) {
            // It has changed between the two reads.
            None if self
                .meta
                .mount(id)
                .is_none_or(|now| now.spec.frozen().is_none()) =>
            {
                Ok(None)
            }
            freeze => freeze.ok_or_else(lost).map(Some),
        }
    }

    /// Records the start of a comparison if clients can write to the under store.
    pub(super) fn begin(&self, mount: Option<MountId>) -> Option<Moment> {
        let mount = mount.filter(|_| self.mounts.is_writable(mount))?;
        Some(Moments::now(&self.moments, &self.meta, mount))
    }

    /// Records the start of a comparison in a directory. Also returns the state that the directory has from then on.
    pub(super) fn begin_in(&self, dir: Ino) -> Result<(Option<Moment>, DirState)> {
        let moment = self.begin(self.dir_state(dir)?.mount);
        Ok((moment, self.dir_state(dir)?))
    }

    /// The command that removes names which the under store lacks, except those that it is just renaming.
    pub(super) fn removal(&self, parent: Ino, mut names: Vec<Name>) -> Result<Command> {
        let state = self.dir_state(parent)?;
        names.retain(|name| !self.renames.covers(&state, name));
        Ok(Command::RemoveEntries { parent, names })
    }

    /// The events of a directory's mount, if it has any and this master leads.
    pub(super) fn events(&self, state: &DirState) -> Option<Arc<Subscription>> {
        self.subscriptions.get(state.mount)
    }

    /// Records what a comparison is about to change, if an event should have come first. `None`: the name is gone.
    pub(super) fn expect_events<'a>(
        &self,
        dir: Ino,
        moment: Option<&Moment>,
        found: impl IntoIterator<Item = (&'a Name, Option<&'a UfsKind>)>,
    ) -> Result<()> {
        let state = self.dir_state(dir)?;
        let Some(events) = self.events(&state).filter(|events| events.covers(&state)) else {
            return Ok(());
        };
        // The tree and the store differ on purpose then.
        if self
            .meta
            .renames()
            .iter()
            .any(|(_, rename)| Some(rename.mount) == state.mount)
        {
            return Ok(());
        }
        for (name, kind) in found {
            let is_known = match (self.meta.lookup(dir, name)?, kind) {
                (Some(attr), Some(UfsKind::Directory { .. })) => attr.kind == FileKind::Directory,
                // Not the time: the event of an upload with the same ETag was dropped.
                (Some(attr), Some(UfsKind::File { fingerprint, .. })) => self
                    .meta
                    .file_ref(attr.ino)?
                    .is_some_and(|file| file.fingerprint == *fingerprint),
                (known, kind) => known.is_none() && kind.is_none(),
            };
            let is_own = moment.map(|moment| self.meta.is_changed_after(dir, name, moment.index));
            if !is_known && is_own.transpose()? != Some(true) {
                events.found([&state.prefix, name.as_bytes()].concat().into());
            }
        }
        Ok(())
    }

    pub(super) fn key(&self, dir: Ino, name: &Name) -> Result<Key> {
        let found = self.meta.lookup(dir, name)?;
        Ok(found.map_or_else(
            || Key::Absent(dir, name.clone()),
            |attr| Key::Inode(attr.ino),
        ))
    }

    /// How long a comparison with the under store may make no progress.
    pub(super) fn sync_timeout(&self, state: &DirState) -> Duration {
        self.mounts.sync_timeout(state.mount)
    }
}
