//! Loads or compares many directories with one recursive listing.

use super::{Begun, Listings};
use crate::{
    error::Result,
    single_flight::{Join, Progress},
    sync::trees::Tree,
};
use bytes::Bytes;
use forebay_ahead::directories::Rule;
use forebay_types::{Ino, Name};
use forebay_ufs::{ListPage, PageQuery};
use futures::{
    FutureExt, StreamExt, TryFutureExt,
    future::{BoxFuture, OptionFuture},
    stream::FuturesUnordered,
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

/// Directories that are applied at once.
const APPLIED: usize = 32;

impl Begun {
    /// The part of a recursive listing that concerns one directory.
    fn part(&self, page: ListPage) -> Begun {
        Begun {
            moment: self.moment.clone(),
            unlocked: self.unlocked.clone(),
            at: self.at,
            stamp: self.stamp,
            started_ns: self.started_ns,
            applied: self.applied,
            pages: Some(vec![page]),
        }
    }
}

impl Listings {
    /// Whether a first listing of a directory is under way that is given up if it is long.
    pub(crate) fn is_attempted(&self, dir: Ino) -> bool {
        self.attempts.current(&dir).is_some()
    }

    /// Everything below a directory that was never listed, if that is likely to be of use and fits in a page.
    pub(super) async fn tree(&self, dir: Ino) -> Result<Option<(Tree, Arc<Begun>)>> {
        let placed = self.context.meta.attr_within(dir)?;
        let Some((parent, _)) = placed.and_then(|placed| placed.dir) else {
            return Ok(None);
        };
        let mut siblings = self.siblings.get(&parent).unwrap_or_default();
        let lists_tree = siblings.lists_tree();
        self.siblings.insert(parent, siblings);
        if !lists_tree {
            return Ok(None);
        }
        let tree = self.fetch_tree(dir, 1).await?;
        let mut siblings = self.siblings.get(&parent).unwrap_or_default();
        siblings.tried(tree.is_some());
        self.siblings.insert(parent, siblings);
        Ok(tree)
    }

    /// Everything below a directory, if it fits in `pages`.
    async fn fetch_tree(&self, dir: Ino, pages: usize) -> Result<Option<(Tree, Arc<Begun>)>> {
        let (moment, state) = self.context.begin_in(dir)?;
        let Some(mount) = state
            .mount
            .filter(|_| self.context.mounts.policy(state.mount).is_some())
        else {
            return Ok(None);
        };
        let begun = Arc::new(Begun::now(
            &self.context,
            moment,
            self.unlocked(&state, &state.prefix),
        ));
        match self
            .context
            .mounts
            .store(mount)?
            .tree(&state.prefix, pages)
            .await
        {
            Err(error) if error.code.is_transient() => Err(error.into()),
            // Listings may be allowed only up to the next `/`.
            Err(_) => Ok(None),
            Ok(objects) => Ok(objects.map(|objects| (Tree::new(&state.prefix, objects), begun))),
        }
    }

    /// Loads all directories below `dir` from one recursive listing, in the order of a walk. Returns `false` if that
    /// does not fit in `pages`.
    pub(crate) async fn list_recursively(&self, dir: Ino, pages: usize) -> Result<bool> {
        let Some((tree, begun)) = self.fetch_tree(dir, pages).await? else {
            return Ok(false);
        };
        let load = |dir, _, page| {
            if self.context.is_unlisted(dir) {
                self.context.metrics.ahead.listed(dir, Rule::FirstWalk);
            }
            let listed = self.finish(dir, begun.part(page));
            listed.result().map_ok(|_| true)
        };
        self.visit(dir, tree, &begun, load).await?;
        Ok(true)
    }

    /// Compares `dir` and the directories that follow it with one page of a recursive listing, as far as that covers them
    /// and they were last listed more than `age` ago. Returns how many listed directories it covers.
    pub(crate) async fn refresh_from(&self, dir: Ino, age: Duration) -> Result<usize> {
        let (moment, state) = self.context.begin_in(dir)?;
        let Some(mount) = state.mount else {
            return Ok(0);
        };
        let begun = Begun::now(&self.context, moment, self.unlocked(&state, &Bytes::new()));
        let after = state.prefix.strip_suffix(b"/").unwrap_or_default();
        let store = self.context.mounts.store(mount)?;
        let query = PageQuery::recursive(Bytes::new(), Bytes::copy_from_slice(after));
        let Some(mut range) = store.page(&query).await? else {
            return Ok(0);
        };
        let mut top = (dir, state);
        while let Some(above) = self.context.meta.attr_within(top.0)?.and_then(|at| at.dir)
            && above.1.mount == Some(mount)
        {
            top = above;
        }
        let tree = Tree::new(&top.1.prefix, std::mem::take(&mut range.objects));
        let refresh = |dir, prefix: Bytes, page| {
            let part = range.covers(&prefix).then(|| begun.part(page));
            OptionFuture::from(part.map(|part| self.refresh(dir, part, age)))
                .map(|refreshed| refreshed.unwrap_or(Ok(false)))
        };
        self.visit(top.0, tree, &begun, refresh).await
    }

    /// Compares a directory with its part of a recursive listing, unless it was listed within `age` before that. Returns
    /// whether it was ever listed.
    async fn refresh(&self, dir: Ino, part: Begun, age: Duration) -> Result<bool> {
        let (lock, begun) = (self.locks.of(dir), Instant::now());
        let _alone = lock.write().await;
        let synced_ns = self.context.dir_state(dir)?.synced_ns;
        let Some((synced_ns, attr)) = synced_ns.zip(self.context.meta.attr(dir)?) else {
            return Ok(false);
        };
        let unlisted = u64::try_from(part.started_ns.saturating_sub(synced_ns)).unwrap_or(0);
        // The directory was not locked while the store listed it. What was found since then must not be undone.
        let is_overtaken =
            attr.ctime_ns >= part.started_ns || self.comparisons.is_listed_since(dir, part.at);
        if Duration::from_nanos(unlisted) > age && !is_overtaken {
            match self
                .synchronize(dir, part, true, &Progress::default())
                .await
            {
                Ok(changes) => {
                    self.record_success(dir, &changes, begun);
                    self.context.metrics.ahead.listed(dir, Rule::Refresh);
                }
                Err(error) => tracing::debug!(%dir, %error, "a directory stays due"),
            }
        }
        Ok(true)
    }

    /// Calls `apply` with each directory of a tree that the metadata has, its prefix and its listing, parents first.
    /// Returns how often that returned `true`.
    pub(super) async fn visit<F: Future<Output = Result<bool>>>(
        &self,
        top: Ino,
        tree: Tree,
        begun: &Begun,
        apply: impl Fn(Ino, Bytes, ListPage) -> F,
    ) -> Result<usize> {
        let mut waiting = vec![(top, self.context.dir_state(top)?.prefix, tree)];
        let (mut running, mut count, mut failure) = (FuturesUnordered::new(), 0, None);
        loop {
            while failure.is_none()
                && running.len() < APPLIED
                && let Some((dir, prefix, tree)) = waiting.pop()
            {
                let (page, below) = tree.split();
                running.push(apply(dir, prefix, page).map_ok(move |counts| (dir, below, counts)));
            }
            // Also after a failure, because a directory must stay locked until its commands are applied.
            let Some(applied) = running.next().await else {
                return failure.map_or(Ok(count), Err);
            };
            let descended = applied.and_then(|(dir, below, counts)| {
                count += usize::from(counts);
                for (prefix, tree) in below.into_iter().rev() {
                    let child = self.subdirectory(dir, &prefix, begun)?;
                    waiting.extend(child.map(|child| (child, prefix, tree)));
                }
                Ok(())
            });
            failure = failure.or(descended.err());
        }
    }

    /// Applies the listing of a directory, and starts to apply those of the directories below.
    pub(super) fn list_tree<'a>(
        &'a self,
        dir: Ino,
        tree: Tree,
        begun: Arc<Begun>,
        progress: &'a Progress,
    ) -> BoxFuture<'a, Result<()>> {
        async move {
            let (page, below) = tree.split();
            let listed = self.finish(dir, begun.part(page));
            progress.while_waiting_for(listed.result()).await?;
            for (prefix, tree) in below {
                let Some(child) = self.subdirectory(dir, &prefix, &begun)? else {
                    continue;
                };
                self.context.metrics.ahead.listed(child, Rule::Siblings);
                let (listings, begun) = (self.clone(), begun.clone());
                drop(self.attempts.join(child, Join::Any, move |progress| {
                    async move {
                        let listed = listings.list_tree(child, tree, begun, &progress);
                        listed.await.map(|()| true)
                    }
                    .boxed()
                }));
            }
            Ok(())
        }
        .boxed()
    }

    /// The subdirectory with a key prefix, unless a client has put it there after the listing began.
    fn subdirectory(&self, dir: Ino, prefix: &Bytes, begun: &Begun) -> Result<Option<Ino>> {
        let above = self.context.dir_state(dir)?;
        if !prefix.starts_with(&above.prefix) || prefix.len() == above.prefix.len() {
            // The directory was renamed meanwhile.
            return Ok(None);
        }
        let Ok(name) = Name::new(prefix.slice(above.prefix.len()..prefix.len() - 1)) else {
            return Ok(None);
        };
        let Some(child) = self.context.meta.subdirectory(dir, &name)? else {
            return Ok(None);
        };
        if let Some(moment) = &begun.moment
            && self
                .context
                .meta
                .is_changed_after(dir, &name, moment.index)?
        {
            return Ok(None);
        }
        let state = self.context.dir_state(child)?;
        // Another mount may be there.
        let same = state.mount == above.mount && state.prefix == *prefix;
        Ok(same.then_some(child))
    }
}
