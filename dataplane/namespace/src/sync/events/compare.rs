//! Compares the names of one directory that events have pointed at. Only answers of the store reach the journal.

use super::{
    OwnChanges,
    hints::{Hint, Hints},
    subscription::Subscription,
};
use crate::{
    error::{Error, Result},
    sync::{
        Sync,
        comparisons::Key,
        context::VOID_PAUSE,
        diff::Existing,
        existing::existing,
        find::find,
        naming::{file, name_page},
    },
};
use forebay_meta::{Command, DirState, Invalidated, UfsEntry, UfsKind};
use forebay_types::{Code, Ino, MountId, Name};
use forebay_ufs::{UnderStore, on_disk};
use forebay_ufs_spec::{is_file_system, store_of};
use futures::{TryFutureExt as _, future::join_all};
use std::{collections::HashMap, sync::Arc};
use tokio::{
    sync::Semaphore,
    time::{sleep, timeout},
};

/// Names of a mount that are looked for at the same time, which leaves connections for lookups.
const PARALLEL: usize = 64;

/// Names that a store may look for one after the other.
const TOGETHER: usize = 32;

/// Names of one command.
const BATCH: usize = 1_000;

pub(super) struct Comparer {
    sync: Sync,
    own: Arc<dyn OwnChanges>,
    mount: MountId,
    /// Requests have prices, and a directory ends with its last object.
    is_bucket: bool,
    requests: Semaphore,
}

/// What is left to do when the directory is no longer locked.
enum Rest {
    Listing,
    /// Known directories that may be gone.
    Directories(Vec<Name>),
}

impl Comparer {
    pub(super) fn new(
        sync: Sync,
        own: Arc<dyn OwnChanges>,
        subscription: &Subscription,
    ) -> Comparer {
        Comparer {
            sync,
            own,
            mount: subscription.mount,
            is_bucket: store_of(&subscription.spec.uri).is_some()
                && !is_file_system(&subscription.spec.uri),
            requests: Semaphore::new(PARALLEL),
        }
    }

    pub(super) async fn compare(&self, dir: Ino, hints: Hints) -> Result<()> {
        if self.sync.context.mounts.is_writable(Some(self.mount)) {
            // The events may come from a rename of our own that is still under way.
            let names: Vec<_> = hints.0.keys().map(|name| (dir, name)).collect();
            self.own.finish(&names).await;
        }
        let rest = loop {
            match self.compare_locked(dir, &hints).await {
                Err(error) if error.code == Code::Renaming => sleep(VOID_PAUSE).await,
                rest => break rest?,
            }
        };
        match rest {
            Rest::Listing => {
                self.sync.compare_directory(dir).await?;
            }
            Rest::Directories(names) => {
                for name in names {
                    // The listing that removes the first one removes the others, too.
                    if self.sync.context.meta.subdirectory(dir, &name)?.is_some() {
                        self.sync.compare_name(dir, &name).await?;
                    }
                }
            }
        }
        if self.is_bucket && hints.0.values().any(Hint::may_be_removal) {
            self.prune(dir).await?;
        }
        Ok(())
    }

    /// Alone in the directory, because an older answer of the store must not be committed after a newer one.
    async fn compare_locked(&self, dir: Ino, hints: &Hints) -> Result<Rest> {
        let context = &self.sync.context;
        let lock = self.sync.locks.of(dir);
        let _alone = lock.write().await;
        let (moment, state) = context.begin_in(dir)?;
        let is_listed = state.synced_ns.is_some();
        let (news, directories) = self.news(dir, &state, hints)?;
        if let Some(length) = news.worth_listing(self.is_bucket).filter(|_| is_listed)
            && self.sync.is_shorter(dir, length).await?
        {
            return Ok(Rest::Listing);
        }
        let store = context.mounts.store(self.mount)?;
        let mut pipeline = context.pipeline(moment);
        let mut failure = None;
        let names: Vec<_> = news.0.into_iter().collect();
        for names in names.chunks(BATCH) {
            let groups = names
                .chunks(TOGETHER)
                .map(|names| self.find_all(&*store, &state, names));
            let answers = join_all(groups).await.into_iter().flatten();
            let mut entries = Vec::new();
            let mut gone = Vec::new();
            for ((name, _), answer) in names.iter().cloned().zip(answers) {
                match (answer, existing(&context.meta, dir, &name)?) {
                    (Err(error), _) => failure = Some(error),
                    (Ok(None), Existing::Absent) | (_, Existing::Directory(_)) => {}
                    (Ok(None), Existing::File(..)) => gone.push(name),
                    (Ok(Some(kind)), known) if known.is(&kind) => {}
                    (Ok(Some(kind)), _) => entries.push(UfsEntry { name, kind }),
                }
            }
            if !entries.is_empty() {
                pipeline
                    .push(Command::UpsertEntries {
                        parent: dir,
                        entries,
                    })
                    .await?;
            }
            if !gone.is_empty() {
                pipeline.push(context.removal(dir, gone)?).await?;
            }
            if failure
                .as_ref()
                .is_some_and(|error| error.code.is_transient())
            {
                break;
            }
        }
        let changes = pipeline.drain().await?;
        context.metrics.changed(&changes);
        if !is_listed && changes.added > 0 {
            // The journal reports new names only for listed directories.
            context.journal.invalidate(&Invalidated {
                entries: names.into_iter().map(|(name, _)| (dir, name)).collect(),
                ..Invalidated::default()
            });
        }
        match failure {
            None => Ok(Rest::Directories(directories)),
            // The store may list objects but refuse HEAD requests for them.
            Some(error) if is_listed && !error.code.is_transient() => Ok(Rest::Listing),
            Some(error) => Err(error),
        }
    }

    /// Drops hints that the tree agrees with, or that concern what no client has seen. Returns known directories
    /// separately.
    fn news(&self, dir: Ino, state: &DirState, hints: &Hints) -> Result<(Hints, Vec<Name>)> {
        let mut news = Hints::default();
        let mut directories = Vec::new();
        for (name, hint) in &hints.0 {
            let was_missed = || {
                self.sync
                    .comparisons
                    .compared(&Key::Absent(dir, name.clone()))
                    .is_some()
            };
            match (existing(&self.sync.context.meta, dir, name)?, hint) {
                (Existing::Directory(_), Hint::Directory) | (Existing::Absent, Hint::Removed) => {}
                (Existing::Directory(_), _) => directories.push(name.clone()),
                (Existing::Absent, _) if state.synced_ns.is_none() && !was_missed() => {}
                (Existing::File(known, ..), Hint::Written(etag))
                    if !etag.is_empty() && known.etag.trim_matches('"') == etag => {}
                _ => news.add(name.clone(), hint.clone()),
            }
        }
        Ok((news, directories))
    }

    /// What the store has under each of some names.
    async fn find_all(
        &self,
        store: &dyn UnderStore,
        dir: &DirState,
        names: &[(Name, Hint)],
    ) -> Vec<Result<Option<UfsKind>>> {
        let key = |name: &Name| [&dir.prefix, name.as_bytes()].concat();
        let keys = names.iter().map(|(name, _)| key(name)).collect();
        // After an error, each name gets an answer of its own.
        if let Ok(Some(page)) = self
            .ask(dir, on_disk::list_keys(store, keys).err_into())
            .await
        {
            let entries = name_page(&dir.prefix, page).entries.into_iter();
            let mut found: HashMap<_, _> = entries.map(|it| (it.name, it.kind)).collect();
            return names
                .iter()
                .map(|(name, _)| Ok(found.remove(name)))
                .collect();
        }
        let singly = names
            .iter()
            .map(|(name, hint)| self.ask(dir, find_hinted(store, key(name), hint)));
        join_all(singly).await
    }

    /// Sends a request in its turn, unless the store is unreachable.
    async fn ask<T>(&self, dir: &DirState, request: impl Future<Output = Result<T>>) -> Result<T> {
        let _turn = self.requests.acquire().await;
        if let Some(outage) = self.sync.outages.get(self.mount) {
            return Err(outage);
        }
        // Clients may be waiting for the lock of the directory.
        let limit = self.sync.context.sync_timeout(dir);
        let late = |_| {
            Err(Error::new(
                Code::Timeout,
                format!("no answer for {} s", limit.as_secs_f32()),
            ))
        };
        let found = timeout(limit, request).await.unwrap_or_else(late);
        if let Some(error) = found
            .as_ref()
            .err()
            .filter(|error| error.code.is_transient())
        {
            self.sync
                .begin_outage(self.mount, error, error.code != Code::Timeout);
        }
        found
    }

    /// Removes a directory that has ended with its last object, and those above that have ended with it.
    async fn prune(&self, mut dir: Ino) -> Result<()> {
        let meta = &self.sync.context.meta;
        while self.sync.is_shorter(dir, 0).await?
            && let Some((parent, name)) = meta.parent(dir)?
        {
            self.sync.compare_name(parent, &name).await?;
            dir = parent;
        }
        Ok(())
    }
}

async fn find_hinted(store: &dyn UnderStore, key: Vec<u8>, hint: &Hint) -> Result<Option<UfsKind>> {
    // No request for a directory of the same name: it would have an event of its own.
    if matches!(hint, Hint::Written(_)) {
        match store.stat(&key).await {
            Ok(object) => return Ok(Some(file(object))),
            Err(error) if error.code.is_transient() => return Err(error.into()),
            Err(_) => {}
        }
    }
    find(store, &key).await
}
