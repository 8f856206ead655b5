//! Compares single names with their under stores, with a request or two instead of a listing.

use super::{
    DirectoryLocks,
    comparisons::{Comparisons, Key},
    context::{Context, VOID_PAUSE},
    diff::Existing,
    existing::existing_file,
    find::{directory_at, find, find_new},
    listings::Listings,
    naming,
};
use crate::{
    error::Result,
    moments::{Moment, as_of, check},
    paths::prefix_in,
    pipeline::EntryChanges,
    reserved::Reserved,
    single_flight::{self, Flight, Join, Progress, SingleFlight},
};
use forebay_meta::{Command, UfsEntry, UfsKind};
use forebay_service::Shutdown;
use forebay_types::{Code, FileKind, Ino, Name, escape::is_escaped};
use futures::FutureExt;
use std::sync::Arc;
use tokio::time::{Instant, sleep};

#[derive(Clone)]
pub(super) struct Names {
    context: Context,
    comparisons: Arc<Comparisons>,
    listings: Listings,
    locks: Arc<DirectoryLocks>,
    running: SingleFlight<Key, EntryChanges>,
}

impl Names {
    pub(super) fn new(
        context: Context,
        comparisons: Arc<Comparisons>,
        listings: Listings,
        locks: Arc<DirectoryLocks>,
        shutdown: &Shutdown,
    ) -> Names {
        Names {
            context,
            comparisons,
            listings,
            locks,
            running: single_flight::owned_by(shutdown),
        }
    }

    /// Compares a name, or joins a comparison that is under way.
    pub(super) fn compare(&self, key: Key, join: Join) -> Flight<EntryChanges> {
        let names = self.clone();
        let work = key.clone();
        self.running.join(key, join, move |progress| {
            async move {
                loop {
                    let compared = match &work {
                        Key::Inode(ino) => names.compare_inode(*ino, &progress).await,
                        Key::Absent(dir, name) => names.compare_absent(*dir, name, &progress).await,
                    };
                    match compared {
                        Err(error) if error.code == Code::Renaming => sleep(VOID_PAUSE).await,
                        compared => return compared,
                    }
                }
            }
            .boxed()
        })
    }

    /// Compares what is known under a name.
    async fn compare_inode(&self, ino: Ino, progress: &Progress) -> Result<EntryChanges> {
        let begun = Instant::now();
        // An inode that is no longer in the tree has no name to compare.
        let (Some((parent, name)), Some(attr)) =
            (self.context.meta.parent(ino)?, self.context.meta.attr(ino)?)
        else {
            return Ok(EntryChanges::default());
        };
        let changes = match attr.kind {
            // Only a listing shows whether that is still the name of its key.
            _ if is_escaped(name.as_bytes()) => self.list(parent, progress).await?,
            FileKind::File => self.compare_file(ino, parent, progress).await?,
            FileKind::Directory => {
                let place = (parent, &name);
                self.compare_directory(ino, place, progress).await?
            }
        };
        // The inode has changed if the file was replaced.
        let key = self.context.key(parent, &name)?;
        self.comparisons.put(key, begun);
        Ok(changes)
    }

    async fn list(&self, dir: Ino, progress: &Progress) -> Result<EntryChanges> {
        let patience = self.context.sync_timeout(&self.context.dir_state(dir)?);
        let listed = self.listings.list(dir, Join::fresh());
        progress
            .while_waiting_for(listed.result_within(patience))
            .await
    }

    async fn compare_file(
        &self,
        ino: Ino,
        parent: Ino,
        progress: &Progress,
    ) -> Result<EntryChanges> {
        // Most files are unchanged, and need not wait for a running listing.
        if self.is_unchanged(ino).await? {
            return Ok(EntryChanges::default());
        }
        let lock = self.locks.of(parent);
        // A running listing may have seen the former file.
        let _no_listing = progress.while_waiting_for(lock.read()).await;
        let (moment, _) = self.context.begin_in(parent)?;
        // It may have been replaced or removed while we waited.
        let (Some((parent, name)), Some(file)) = (
            self.context.meta.parent(ino)?,
            self.context.meta.file_ref(ino)?,
        ) else {
            return Ok(EntryChanges::default());
        };
        if self.context.meta.is_elsewhere(ino)? {
            return Ok(EntryChanges::default());
        }
        let store = self.context.mounts.store(file.mount)?;
        match find(&*store, &file.key).await? {
            Some(kind) if existing_file(&self.context.meta, ino)?.is(&kind) => {
                Ok(EntryChanges::default())
            }
            Some(kind) => self.upsert(moment, parent, name, kind).await,
            None => {
                self.context
                    .expect_events(parent, moment.as_ref(), [(&name, None)])?;
                let names = vec![name];
                self.propose(moment, self.context.removal(parent, names)?)
                    .await
            }
        }
    }

    async fn upsert(
        &self,
        moment: Option<Moment>,
        parent: Ino,
        name: Name,
        kind: UfsKind,
    ) -> Result<EntryChanges> {
        self.context
            .expect_events(parent, moment.as_ref(), [(&name, Some(&kind))])?;
        let entries = vec![UfsEntry { name, kind }];
        let upsert = Command::UpsertEntries { parent, entries };
        self.context.conflicts.note_compared(&upsert);
        self.propose(moment, upsert).await
    }

    /// Proposes the result of a comparison that began at `moment`.
    async fn propose(&self, moment: Option<Moment>, change: Command) -> Result<EntryChanges> {
        let change = as_of(moment.as_ref(), change)?;
        let changes = EntryChanges::from(&self.context.journal.propose(change).await?);
        self.context.metrics.changed(&changes);
        Ok(changes)
    }

    async fn is_unchanged(&self, ino: Ino) -> Result<bool> {
        let Some(file) = self.context.meta.file_ref(ino)? else {
            return Ok(false);
        };
        // The store has yet to get it.
        if self.context.meta.is_elsewhere(ino)? {
            return Ok(true);
        }
        match self.context.mounts.store(file.mount)?.stat(&file.key).await {
            Ok(object) => {
                let known = existing_file(&self.context.meta, ino)?;
                Ok(known.is(&naming::file(object)))
            }
            Err(error) if error.code == Code::NotFound => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    async fn compare_directory(
        &self,
        ino: Ino,
        (parent, name): (Ino, &Name),
        progress: &Progress,
    ) -> Result<EntryChanges> {
        let state = self.context.dir_state(ino)?;
        let above = self.context.dir_state(parent)?;
        let mount = match state.mount {
            // The under store does not decide about mount points and the directories that lead to them.
            Some(mount) if above.mount == Some(mount) => mount,
            _ => return Ok(EntryChanges::default()),
        };
        let store = self.context.mounts.store(mount)?;
        if store.has_directory(&state.prefix).await? {
            let known = Existing::Directory(self.context.meta.stored_access(ino)?);
            if known.is(&directory_at(&*store, &state.prefix).await?) {
                return Ok(EntryChanges::default());
            }
            let lock = self.locks.of(parent);
            // A running listing may have seen the former mode.
            let _no_listing = progress.while_waiting_for(lock.read()).await;
            let (moment, above) = self.context.begin_in(parent)?;
            let kind = directory_at(&*store, &prefix_in(&above, name)).await?;
            // Otherwise it was removed or renamed meanwhile.
            if kind.access().is_none() {
                return Ok(EntryChanges::default());
            }
            return self.upsert(moment, parent, name.clone(), kind).await;
        }
        // Removing it would remove everything below: only a listing may do that.
        let refused = match self.list(parent, progress).await {
            Err(error) if error.code == Code::PermissionDenied => error,
            listed => return listed,
        };
        // Where nothing may be listed, the directory was only assumed until there is a file.
        let key = [&above.prefix, name.as_bytes()].concat();
        let moment = self.context.begin(Some(mount));
        match find(&*store, &key).await? {
            Some(file @ UfsKind::File { .. }) => {
                self.upsert(moment, parent, name.clone(), file).await
            }
            _ => Err(refused),
        }
    }

    /// Looks whether the under store has a name that is not known.
    async fn compare_absent(
        &self,
        dir: Ino,
        name: &Name,
        progress: &Progress,
    ) -> Result<EntryChanges> {
        let begun = Instant::now();
        let (moment, state) = self.context.begin_in(dir)?;
        let Some(mount) = state.mount else {
            return Ok(EntryChanges::default());
        };
        let store = self.context.mounts.store(mount)?;
        let key = [&state.prefix, name.as_bytes()].concat();
        let mut changes = EntryChanges::default();
        if Reserved::of(&self.context.meta, state.mount).hides(&key) {
            return Ok(changes);
        }
        if is_escaped(name.as_bytes()) {
            changes = self.list(dir, progress).await?;
            self.comparisons.put(self.context.key(dir, name)?, begun);
            return Ok(changes);
        }
        let lock = self.locks.of(dir);
        let mut no_listing = lock.try_read().ok();
        let mut found = match state.synced_ns {
            Some(_) => find_new(&*store, &key).await?,
            None => find(&*store, &key).await?,
        };
        if found.is_some() && no_listing.is_none() {
            // The running listing may not have seen it yet.
            no_listing = Some(progress.while_waiting_for(lock.read()).await);
            found = find(&*store, &key).await?;
        }
        check(moment.as_ref())?;
        if let Some(kind) = found {
            changes = self.upsert(moment, dir, name.clone(), kind).await?;
        }
        drop(no_listing);
        self.comparisons.put(self.context.key(dir, name)?, begun);
        Ok(changes)
    }
}
