//! Lists directories for a walk or after a commit, and sends the recursive listings that a [`History`] asks for.

use super::{Asker, Call, Compared, Request, Sync, comparisons::PAGE, tables::is_log};
use crate::{
    error::{Result, blocking},
    single_flight::Join,
};
use forebay_ahead::directories::{
    Rule, lists_after_commit,
    walks::{FIRST_PAGES, History, MAX_PAGES},
};
use forebay_types::{
    Ino, Name,
    strict::{Scope, Walker},
};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use std::{convert::Infallible, sync::Arc, time::Duration};
use tokio::time::Instant;

/// Processes whose listings are remembered.
const PROCESSES: usize = 256;

pub(super) struct Histories(Cache<u64, Arc<Mutex<History>>>);

impl Default for Histories {
    fn default() -> Histories {
        Histories(Cache::new(PROCESSES))
    }
}

impl Sync {
    /// As [`Sync::relist`] for a call of a process, which an earlier request may answer if it is part of a walk.
    pub(super) async fn relist_for(&self, dir: Ino, walker: Walker) -> Result<Option<Duration>> {
        let mut call = Call::now();
        if walker.process == 0 {
            return self.relist(dir, call).await;
        }
        let state = self.context.dir_state(dir)?;
        let levels = self.strict.tables.levels(dir, &state)?;
        let path: Vec<Ino> = levels.iter().rev().map(|(dir, _)| *dir).collect();
        let new = || Ok::<_, Infallible>(Arc::default());
        let Ok(history) = self.histories.0.get_or_insert_with(&walker.process, new);
        let since = history.lock().visit(&path, walker, call.since.into_std());
        let since = since.map(Instant::from_std);
        // A query must see every commit that has finished before it.
        let has_commits = levels.iter().flat_map(|(_, name)| name).any(is_log);
        if let Some(since) = since.filter(|_| !has_commits) {
            call.since = since;
            // Directories that were never listed are left to `walks`.
            if state.synced_ns.is_some() && !self.comparisons.is_listed_since(dir, since) {
                self.list_ahead_of(&history, &path, call).await?;
            }
        }
        let listed = self.relist(dir, call).await;
        history.lock().answered(Instant::now().into_std());
        listed
    }

    async fn list_ahead_of(
        &self,
        history: &Mutex<History>,
        path: &[Ino],
        call: Call,
    ) -> Result<()> {
        let ahead = history.lock().wait(path, call.since.into_std());
        for top in ahead.trees {
            let started = Instant::now();
            let fits = self.fits(top, ahead.pages).await?;
            if path.last() == Some(&top)
                && let Some((first, count)) = ahead.siblings
            {
                self.list_siblings(first, count, call)?;
            }
            if fits {
                self.list_tree_ahead(top, call).await?;
            }
            let pages = if fits { MAX_PAGES } else { ahead.pages };
            history.lock().tried(top, pages, started.into_std());
            if fits {
                break;
            }
        }
        Ok(())
    }

    /// Starts to list the small ones among the next directories in the parent of `first`.
    fn list_siblings(&self, first: Ino, count: usize, call: Call) -> Result<()> {
        let meta = &self.context.meta;
        let Some((parent, name)) = meta.parent(first)? else {
            return Ok(());
        };
        let mount = self.context.dir_state(parent)?.mount;
        let (siblings, _) = meta.subdirectories(parent, Some(&name), count)?;
        for dir in siblings {
            let state = meta.dir_state(dir)?;
            let is_known = state.is_some_and(|it| it.mount == mount && it.synced_ns.is_some());
            if !is_known || self.comparisons.is_listed_since(dir, call.since) {
                continue;
            }
            let sync = self.clone();
            self.shutdown.spawn(async move {
                if sync.fits(dir, FIRST_PAGES).await == Ok(true) {
                    // The walk meets a failure again when it gets there.
                    let _ = sync.list_tree_ahead(dir, call).await;
                    let _ = sync.relist(dir, call).await;
                }
            });
        }
        Ok(())
    }

    /// Starts to list a directory in which a client has found a new name, if more are likely to have come with it.
    pub(crate) async fn found_new(&self, dir: Ino, name: &Name) -> Result<()> {
        if lists_after_commit(name.as_bytes()) && self.is_shorter(dir, PAGE).await? {
            drop(self.listings.list(dir, Join::fresh()));
            self.context.metrics.ahead.listed(dir, Rule::Commit);
        }
        Ok(())
    }

    /// The requests that a walk over the known names below a directory takes, rounded down to a power of ten up to 100.
    pub async fn requests_of_listing(&self, dir: Ino) -> Result<usize> {
        if self.scope(dir, Asker::Mount)? == Scope::Nothing {
            return Ok(0);
        }
        for pages in [100, 10] {
            if !self.fits(dir, pages).await? {
                return Ok(pages);
            }
        }
        Ok(1)
    }

    /// Whether the known names below a directory fit in this number of pages.
    async fn fits(&self, dir: Ino, pages: usize) -> Result<bool> {
        let meta = self.context.meta.clone();
        Ok(!blocking(move || meta.has_more_below(dir, pages * PAGE)).await??)
    }

    async fn list_tree(&self, top: Ino, call: Call) -> Result<Option<Arc<Compared>>> {
        let prefix = self.context.dir_state(top)?.prefix;
        self.request(top, Request::Tree(prefix), call).await
    }

    async fn list_tree_ahead(&self, top: Ino, call: Call) -> Result<()> {
        let compared = self.list_tree(top, call).await?;
        for dir in compared.iter().flat_map(|it| &it.covered) {
            self.context.metrics.ahead.listed(*dir, Rule::Walks);
        }
        Ok(())
    }

    /// As [`Sync::relist`] for a job that goes on with all directories below.
    pub(crate) async fn relist_from_top(&self, dir: Ino, call: Call) -> Result<()> {
        let meta = &self.context.meta;
        if !self.comparisons.is_listed_since(dir, call.since) {
            let (below, _) = meta.subdirectories(dir, None, PAGE)?;
            let first = below.first().map(|it| meta.dir_state(*it)).transpose()?;
            let is_known = first.flatten().is_some_and(|it| it.synced_ns.is_some());
            if is_known && self.fits(dir, MAX_PAGES).await? {
                self.list_tree(dir, call).await?;
            }
        }
        self.relist(dir, call).await.map(drop)
    }
}
