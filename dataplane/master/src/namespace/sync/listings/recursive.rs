//! Loads many directories from one recursive listing.

use super::{Begun, Listings};
use crate::{
    error::{Error, Result},
    namespace::{
        single_flight::{Join, Progress},
        sync::trees::Tree,
    },
    raft::proposer::now_ns,
};
use bytes::Bytes;
use forebay_types::{FileKind, Ino, Name};
use forebay_ufs::ListPage;
use futures::{FutureExt, TryStreamExt, future::BoxFuture, stream::FuturesUnordered};
use std::sync::Arc;

/// Directories that are applied at once.
const APPLIED: usize = 32;

impl Begun {
    /// The part of a recursive listing that concerns one directory.
    fn part(&self, page: ListPage) -> Begun {
        Begun {
            moment: self.moment.clone(),
            started_ns: self.started_ns,
            pages: Some(vec![page]),
        }
    }
}

impl Listings {
    /// Everything below a directory that was never listed, if that is likely to be of use and fits in a page.
    pub(super) async fn tree(&self, dir: Ino) -> Result<Option<(Tree, Arc<Begun>)>> {
        let placed = self.context.meta.attr_within(dir)?;
        let Some((parent, _)) = placed.and_then(|placed| placed.dir) else {
            return Ok(None);
        };
        if !self.trees.pays(parent) {
            return Ok(None);
        }
        let tree = self.fetch_tree(dir, 1).await?;
        self.trees.tried(parent, tree.is_some());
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
        let begun = Arc::new(Begun {
            moment,
            started_ns: now_ns(),
            pages: None,
        });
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
        let begun = &*begun;
        let apply = |dir, tree: Tree| async move {
            let (page, below) = tree.split();
            self.finish(dir, begun.part(page)).result().await?;
            Ok::<_, Error>((dir, below))
        };
        let (mut waiting, mut running) = (vec![(dir, tree)], FuturesUnordered::new());
        loop {
            while running.len() < APPLIED
                && let Some((dir, tree)) = waiting.pop()
            {
                running.push(apply(dir, tree));
            }
            let Some((dir, below)) = running.try_next().await? else {
                return Ok(true);
            };
            for (prefix, tree) in below.into_iter().rev() {
                waiting.extend(
                    self.subdirectory(dir, &prefix, begun)?
                        .map(|child| (child, tree)),
                );
            }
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
        let Ok(name) = Name::new(prefix.slice(above.prefix.len()..prefix.len() - 1)) else {
            return Ok(None);
        };
        let found = self.context.meta.lookup(dir, &name)?;
        let Some(child) = found.filter(|attr| attr.kind == FileKind::Directory) else {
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
        let state = self.context.dir_state(child.ino)?;
        // Another mount may be there.
        let same = state.mount == above.mount && state.prefix == *prefix;
        Ok(same.then_some(child.ino))
    }
}
