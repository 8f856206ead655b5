//! Lists directories from their under stores and proposes what has changed.
//!
//! A directory is listed once at a time, and all who need the listing share it. Entries are proposed in batches
//! while the listing is under way. Nothing is removed unless the listing is complete.
//!
//! The first listing of a directory may take long, and single names are found meanwhile. It does not keep them
//! waiting: what it has not seen is looked for again before it is removed.

use super::{
    DirectoryLocks,
    comparisons::Comparisons,
    context::{Context, VOID_PAUSE},
    diff::{Diff, Existing, Loss, Protection, protected},
    events::Unlocked,
    existing::existing_in_page,
    failures::DirectoryFailures,
    find::find,
    naming::name_page,
    seen::require_memory,
};
use crate::{
    error::{Error, Result, blocking},
    moments::{Moment, check},
    pipeline::{EntryChanges, Pipeline},
    reserved::Reserved,
    single_flight::{self, Flight, Join, Progress, SingleFlight},
};
use bytes::Bytes;
use forebay_ahead::directories::siblings::Siblings;
use forebay_meta::{Command, DirState, Problem, UfsEntry, UfsKind};
use forebay_service::Shutdown;
use forebay_types::{Code, Ino, Name};
use forebay_ufs::{Depth, ListPage, UnderStore, on_disk};
use futures::{
    FutureExt, StreamExt, TryStreamExt,
    future::OptionFuture,
    stream::{self, BoxStream},
};
use std::{collections::BTreeMap, sync::Arc};
use tokio::time::{Instant, sleep};

pub(super) mod ranges;
mod recursive;

/// Directories whose first listings of subdirectories are remembered.
const PARENTS: usize = 10_000;

/// Entries of one command.
const BATCH: usize = 2_000;

/// Names of a page of most stores: a directory with as many may be long.
const SHORT: usize = 1_000;

/// Names that are looked for at once.
const LOOKED_FOR: usize = 16;

/// Entries read from the metadata at once.
const SCAN: usize = 4_096;

/// When the journal records that a directory was listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stamp {
    Always,
    IfChanged,
}

#[derive(Clone)]
pub(super) struct Listings {
    context: Context,
    comparisons: Arc<Comparisons>,
    failures: Arc<DirectoryFailures>,
    locks: Arc<DirectoryLocks>,
    running: SingleFlight<Ino, EntryChanges>,
    /// Attempts to list directories that may be short.
    attempts: SingleFlight<Ino, bool>,
    /// By parent.
    siblings: Arc<quick_cache::sync::Cache<Ino, Siblings>>,
}

impl Listings {
    pub(super) fn new(
        context: Context,
        comparisons: Arc<Comparisons>,
        failures: Arc<DirectoryFailures>,
        locks: Arc<DirectoryLocks>,
        shutdown: &Shutdown,
    ) -> Listings {
        Listings {
            context,
            comparisons,
            failures,
            locks,
            running: single_flight::owned_by(shutdown),
            attempts: single_flight::owned_by(shutdown),
            siblings: Arc::new(quick_cache::sync::Cache::new(PARENTS)),
        }
    }

    /// Lists a directory, or joins a listing that is under way.
    pub(super) fn list(&self, dir: Ino, join: Join) -> Flight<EntryChanges> {
        self.list_with(dir, join, Stamp::Always)
    }

    pub(super) fn list_with(&self, dir: Ino, join: Join, stamp: Stamp) -> Flight<EntryChanges> {
        let listings = self.clone();
        self.running.join(dir, join, move |progress| {
            async move { listings.run(dir, None, stamp, &progress).await }.boxed()
        })
    }

    /// The listing of a directory that is under way.
    pub(super) fn current(&self, dir: Ino) -> Option<Flight<EntryChanges>> {
        self.running.current(&dir)
    }

    /// Lists a directory for the first time, unless an attempt that is under way does.
    pub(super) async fn load(&self, dir: Ino) -> Result<()> {
        if let Some(attempt) = self.attempts.current(&dir)
            && attempt.result().await?
        {
            return Ok(());
        }
        self.list(dir, Join::Any).result().await.map(drop)
    }

    /// Lists a directory for the first time unless it has more names than fit in a page. Returns whether it is
    /// listed.
    pub(super) fn list_if_short(&self, dir: Ino) -> Flight<bool> {
        let listings = self.clone();
        self.attempts.join(dir, Join::Any, move |progress| {
            async move {
                // Another attempt may have ended since the caller has looked.
                if listings.context.dir_state(dir)?.synced_ns.is_some() {
                    return Ok(true);
                }
                if let Some((tree, begun)) = listings.tree(dir).await? {
                    listings.list_tree(dir, tree, begun, &progress).await?;
                    return Ok(true);
                }
                let (moment, state) = listings.context.begin_in(dir)?;
                let begun = Begun {
                    moment,
                    unlocked: listings.unlocked(&state, &state.prefix),
                    at: Instant::now(),
                    stamp: Stamp::Always,
                    started_ns: listings.context.journal.now_ns(),
                    applied: listings.context.meta.applied(),
                    pages: match listings.first_pages(dir, &progress).await {
                        Ok(Some(pages)) => Some(pages),
                        // Objects that may not be listed may still be read.
                        Err(error) if error.code != Code::PermissionDenied => return Err(error),
                        Ok(None) | Err(_) => {
                            listings.comparisons.set_long(dir);
                            return Ok(false);
                        }
                    },
                };
                let listed = listings.finish(dir, begun);
                progress.while_waiting_for(listed.result()).await?;
                Ok(true)
            }
            .boxed()
        })
    }

    /// Lists a directory for the first time from pages that are there, or joins a listing that is under way.
    fn finish(&self, dir: Ino, begun: Begun) -> Flight<EntryChanges> {
        let listings = self.clone();
        self.running.join(dir, Join::Any, move |progress| {
            async move {
                // A newer listing may have overtaken these pages.
                if listings.context.dir_state(dir)?.synced_ns.is_some() {
                    return Ok(EntryChanges::default());
                }
                listings
                    .run(dir, Some(begun), Stamp::Always, &progress)
                    .await
            }
            .boxed()
        })
    }

    /// The whole listing of a short directory.
    async fn first_pages(&self, dir: Ino, progress: &Progress) -> Result<Option<Vec<ListPage>>> {
        let state = self.context.dir_state(dir)?;
        let (Some(mount), Some(_)) = (state.mount, self.context.mounts.policy(state.mount)) else {
            return Ok(Some(Vec::new()));
        };
        let store = self.context.mounts.store(mount)?;
        let mut listing = store.list(&state.prefix, Depth::Directory);
        let (mut pages, mut names) = (Vec::new(), 0);
        while let Some(page) = listing.next().await {
            progress.record();
            let page = page?;
            names += page.objects.len() + page.prefixes.len();
            if names >= SHORT {
                return Ok(None);
            }
            pages.push(page);
        }
        Ok(Some(pages))
    }

    /// One listing, with its bookkeeping.
    async fn run(
        &self,
        dir: Ino,
        mut listed: Option<Begun>,
        stamp: Stamp,
        progress: &Progress,
    ) -> Result<EntryChanges> {
        let begun = Instant::now();
        let lock = self.locks.of(dir);
        let is_first = self.context.dir_state(dir)?.synced_ns.is_none();
        let alone = (!is_first).then(|| progress.while_waiting_for(lock.write()));
        let alone = OptionFuture::from(alone).await;
        let result = loop {
            let begun = if let Some(begun) = listed.take() {
                begun
            } else {
                let (moment, state) = self.context.begin_in(dir)?;
                let unlocked = is_first.then(|| self.unlocked(&state, &state.prefix));
                Begun {
                    stamp,
                    ..Begun::now(&self.context, moment, unlocked.flatten())
                }
            };
            let moment = begun.moment.clone();
            match self.synchronize(dir, begun, !is_first, progress).await {
                Err(error) if error.code == Code::Renaming || check(moment.as_ref()).is_err() => {
                    sleep(VOID_PAUSE).await;
                }
                result => break result,
            }
        };
        drop(alone);
        match &result {
            Ok(changes) => self.record_success(dir, changes, begun),
            Err(error) => {
                self.context.metrics.listing_failures.inc();
                tracing::warn!(inode = dir.0, %error, "cannot list a directory");
                self.failures.record(dir, error);
                if let Some(mount) = self.context.dir_state(dir).ok().and_then(|it| it.mount) {
                    self.context.mounts.suspect(mount);
                }
            }
        }
        result
    }

    /// Has events about keys with a prefix applied again when the result is dropped.
    fn unlocked(&self, dir: &DirState, prefix: &Bytes) -> Option<Unlocked> {
        Some(self.context.events(dir)?.begin_unlocked(prefix.clone()))
    }

    fn record_success(&self, dir: Ino, changes: &EntryChanges, begun: Instant) {
        self.failures.clear(dir);
        self.comparisons.listed(dir);
        self.context.metrics.listed(changes, begun.elapsed());
    }

    /// `is_locked`: the caller has the write lock of the directory.
    async fn synchronize(
        &self,
        dir: Ino,
        begun: Begun,
        is_locked: bool,
        progress: &Progress,
    ) -> Result<EntryChanges> {
        let state = self.context.dir_state(dir)?;
        // Without an under store there is nothing to compare.
        let (Some(mount_id), Some(_)) = (state.mount, self.context.mounts.policy(state.mount))
        else {
            return Ok(EntryChanges::default());
        };
        let freeze = self.context.freeze(&state)?;
        if freeze.is_some_and(|it| state.synced_ns == Some(it.since_ns)) {
            return Ok(EntryChanges::default());
        }
        let store = self.context.mounts.store(mount_id)?;
        let path = self.context.meta.path(dir)?.ok_or_else(|| {
            Error::new(
                Code::NotFound,
                format!("directory with inode {dir} was removed"),
            )
        })?;
        let Begun {
            moment,
            at,
            stamp,
            started_ns,
            applied,
            pages,
            unlocked: _until_committed,
        } = begun;
        let started_ns = freeze
            .filter(|it| it.index <= applied)
            .map_or(started_ns, |it| it.since_ns);
        // Its pages may be those of another prefix.
        check(moment.as_ref())?;
        if state.prefix.is_empty() {
            let journal = &*self.context.journal;
            self.context.mounts.compare_top(journal, mount_id).await?;
        }
        let rows = self.context.mounts.rows();
        let listing = Listing {
            dir,
            prefix: state.prefix.clone(),
            guard: protected(&path, rows.iter().map(|(_, m)| m.spec.path.as_str())),
            empty: state.synced_ns.is_none() && self.context.meta.is_shorter(dir, 0)?,
            reserved: Reserved::of(&self.context.meta, state.mount),
            store: store.clone(),
            progress,
        };
        let mut pipeline = self.context.pipeline(moment);
        let is_excerpt = pages.is_some();
        let pages = match pages {
            Some(pages) => stream::iter(pages.into_iter().map(Ok)).boxed(),
            None => store.list(&state.prefix, Depth::Directory),
        };
        let mut batch = Batch::new(dir);
        let compared = self.compare_all(&listing, pages, &mut batch, &mut pipeline);
        let mut diffs = vec![compared.await?];
        if !listing.empty {
            batch.flush(&mut pipeline).await?;
        }
        if state.synced_ns.is_none() {
            if !listing.empty {
                let lock = self.locks.of(dir);
                // An unmount makes a directory unlisted again, also after the caller has locked it.
                let alone = (!is_locked).then(|| progress.while_waiting_for(lock.write()));
                let _alone = OptionFuture::from(alone).await;
                self.remove_missing(&listing, &diffs, &mut pipeline).await?;
            }
        } else {
            let loss = self.loss(dir, &diffs).await?;
            if is_excerpt && loss.gone > 0 {
                // Some stores show empty directories only in the listing of their parent.
                pipeline.drain().await?;
                let text = "only a listing of the directory itself may remove names";
                return Err(Error::new(Code::Stale, text));
            }
            if loss.is_doubtful() {
                let shown = String::from_utf8_lossy(&path);
                tracing::warn!(directory = %shown, names = loss.names, gone = loss.gone, "most of a directory is missing from the under store: listing it again to be sure");
                let pages = store.list(&state.prefix, Depth::Directory);
                let compared = self.compare_all(&listing, pages, &mut batch, &mut pipeline);
                diffs.push(compared.await?);
                batch.flush(&mut pipeline).await?;
            }
            if loss.gone > 0 {
                self.remove_gone(dir, &diffs, &mut pipeline).await?;
            }
        }
        let names = diffs.last().map_or(0, Diff::names);
        self.comparisons.listed_names(dir, names, started_ns);
        let problems = diffs.pop().map(Diff::into_problems);
        let (problems, more) = problems.unwrap_or_default();
        if more > 0 {
            let shown = String::from_utf8_lossy(&path);
            tracing::warn!(directory = %shown, more, "too many keys cannot be shown as files: only some are recorded");
        }
        self.context
            .metrics
            .problem_keys
            .inc_by(problems.len() as u64 + more);
        if !self.has_recorded(dir, &problems)? {
            let prefix = state.prefix;
            pipeline
                .push(Command::RecordProblems {
                    mount: mount_id,
                    prefix,
                    problems,
                })
                .await?;
        }
        let file_system = on_disk::file_system(&*store);
        if let Some(id) = file_system
            && self.context.meta.file_system(mount_id)?.as_ref() != Some(&id)
        {
            let mount = mount_id;
            pipeline.push(Command::SetFileSystem { mount, id }).await?;
        }
        // Last: the directory must not count as listed while a batch can still fail.
        let mut changes = pipeline.drain().await?;
        let entries = batch.take();
        let is_unchanged =
            state.synced_ns.is_some() && entries.is_empty() && changes == EntryChanges::default();
        if stamp == Stamp::Always || !is_unchanged {
            pipeline
                .push(Command::FinishSync {
                    dir,
                    started_ns,
                    entries,
                })
                .await?;
            changes += pipeline.drain().await?;
        }
        self.comparisons.set_listed(dir, at);
        if state.synced_ns.is_some() && changes.added + changes.changed + changes.removed > 0 {
            self.comparisons.set_changed(dir, started_ns);
        }
        Ok(changes)
    }

    /// Whether the metadata has exactly these problems of a directory, which are sorted by key.
    fn has_recorded(&self, dir: Ino, problems: &[Problem]) -> Result<bool> {
        let meta = &self.context.meta;
        if meta.problem_count() == 0 {
            return Ok(problems.is_empty());
        }
        let (keys, beyond) = meta.problems_in(dir)?;
        Ok(beyond == 0 && keys.iter().eq(problems.iter().map(|problem| &problem.key)))
    }

    /// Compares a whole listing, and proposes new and changed entries. The last of them stay in `batch`.
    async fn compare_all(
        &self,
        listing: &Listing<'_>,
        mut pages: BoxStream<'static, forebay_ufs::Result<ListPage>>,
        batch: &mut Batch,
        pipeline: &mut Pipeline,
    ) -> Result<Diff> {
        let (dir, prefix) = (listing.dir, &listing.prefix);
        let mut diff = Diff::new(prefix.clone(), listing.guard.clone());
        while let Some(page) = pages.next().await {
            listing.progress.record();
            require_memory(diff.names(), self.context.journal.memory())?;
            let mut page = page?;
            listing.reserved.remove_from(&mut page);
            let named = name_page(prefix, page);
            let mut changed = Vec::new();
            if listing.empty {
                diff.take(named, |_| Ok::<_, Error>(Existing::Absent), &mut changed)?;
            } else {
                let meta = self.context.meta.clone();
                (diff, changed) = blocking(move || {
                    let existing = existing_in_page(&meta, dir, &named.entries)?;
                    diff.take(named, existing, &mut changed)?;
                    Ok::<_, Error>((diff, changed))
                })
                .await??;
                let found = changed.iter().map(|entry| (&entry.name, Some(&entry.kind)));
                self.context.expect_events(dir, pipeline.moment(), found)?;
            }
            for entry in changed {
                batch.add(entry, pipeline).await?;
            }
        }
        for entry in diff.decide() {
            batch.add(entry, pipeline).await?;
        }
        Ok(diff)
    }

    /// How many names these complete listings would remove.
    async fn loss(&self, dir: Ino, diffs: &[Diff]) -> Result<Loss> {
        let mut loss = Loss::default();
        let mut after = None;
        while let Some(names) = self.names_after(dir, &mut after).await? {
            loss.names += names.len();
            loss.gone += names.iter().filter(|name| is_gone(diffs, name)).count();
        }
        Ok(loss)
    }

    async fn remove_gone(&self, dir: Ino, diffs: &[Diff], pipeline: &mut Pipeline) -> Result<()> {
        let mut after = None;
        while let Some(mut names) = self.names_after(dir, &mut after).await? {
            names.retain(|name| is_gone(diffs, name));
            if !names.is_empty() {
                let gone = names.iter().map(|name| (name, None));
                self.context.expect_events(dir, pipeline.moment(), gone)?;
                pipeline.push(self.context.removal(dir, names)?).await?;
            }
        }
        Ok(())
    }

    /// Removes names that were found before the first listing, and are missing from it and from the store.
    async fn remove_missing(
        &self,
        listing: &Listing<'_>,
        diffs: &[Diff],
        pipeline: &mut Pipeline,
    ) -> Result<()> {
        let (dir, mut after) = (listing.dir, None);
        while let Some(mut names) = self.names_after(dir, &mut after).await? {
            names.retain(|name| is_gone(diffs, name));
            let missing = stream::iter(names).map(async |name| {
                let key = [&listing.prefix, name.as_bytes()].concat();
                let found = find(&*listing.store, &key).await?;
                Ok::<_, Error>(found.is_none().then_some(name))
            });
            let missing = missing.buffer_unordered(LOOKED_FOR);
            let names: Vec<Name> = missing
                .try_filter_map(async |name| Ok(name))
                .try_collect()
                .await?;
            if !names.is_empty() {
                pipeline.push(self.context.removal(dir, names)?).await?;
            }
        }
        Ok(())
    }

    /// The next names of a directory in the metadata.
    async fn names_after(&self, dir: Ino, after: &mut Option<Name>) -> Result<Option<Vec<Name>>> {
        let (meta, from) = (self.context.meta.clone(), after.clone());
        let entries = blocking(move || meta.read_dir(dir, from.as_ref(), SCAN)).await??;
        let names: Vec<Name> = entries.into_iter().map(|(name, _)| name).collect();
        *after = names.last().cloned();
        Ok((!names.is_empty()).then_some(names))
    }
}

/// A listing that has begun.
struct Begun {
    moment: Option<Moment>,
    unlocked: Option<Unlocked>,
    at: Instant,
    stamp: Stamp,
    started_ns: i64,
    /// The index of the journal at that time.
    applied: u64,
    /// All of it, if the under store has already sent it.
    pages: Option<Vec<ListPage>>,
}

impl Begun {
    fn now(context: &Context, moment: Option<Moment>, unlocked: Option<Unlocked>) -> Begun {
        Begun {
            unlocked,
            moment,
            at: Instant::now(),
            stamp: Stamp::Always,
            started_ns: context.journal.now_ns(),
            applied: context.meta.applied(),
            pages: None,
        }
    }
}

struct Listing<'a> {
    dir: Ino,
    prefix: Bytes,
    guard: BTreeMap<Name, Protection>,
    /// The metadata has no names there yet.
    empty: bool,
    reserved: Reserved,
    store: Arc<dyn UnderStore>,
    progress: &'a Progress,
}

/// Whether none of the listings shows a name.
fn is_gone(diffs: &[Diff], name: &Name) -> bool {
    diffs.iter().all(|diff| diff.is_gone(name))
}

/// Entries for the next command. Each name is in it once: the last entry counts.
struct Batch {
    parent: Ino,
    entries: BTreeMap<Name, UfsKind>,
}

impl Batch {
    fn new(parent: Ino) -> Batch {
        Batch {
            parent,
            entries: BTreeMap::new(),
        }
    }

    async fn add(&mut self, entry: UfsEntry, pipeline: &mut Pipeline) -> Result<()> {
        self.entries.insert(entry.name, entry.kind);
        if self.entries.len() >= BATCH {
            self.flush(pipeline).await
        } else {
            Ok(())
        }
    }

    fn take(&mut self) -> Vec<UfsEntry> {
        let entries = std::mem::take(&mut self.entries).into_iter();
        entries
            .map(|(name, kind)| UfsEntry { name, kind })
            .collect()
    }

    async fn flush(&mut self, pipeline: &mut Pipeline) -> Result<()> {
        if self.entries.is_empty() {
            return Ok(());
        }
        let (parent, entries) = (self.parent, self.take());
        pipeline
            .push(Command::UpsertEntries { parent, entries })
            .await
    }
}
