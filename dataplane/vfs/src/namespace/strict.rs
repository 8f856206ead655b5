//! The questions of programs, which get the store's answer where the masters call that strict (decision 82).
//!
//! The cache keeps a strict answer without a lease, so it serves only while no master is reachable.

use super::{Leased, Listing, Namespace, cache::Trust};
use forebay_client::Result;
use forebay_types::{
    Attr, FileRef, Ino, Name,
    strict::{Walker, is_array_marker},
};
use std::{
    hash::BuildHasher as _,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Instant,
};

impl Namespace {
    /// As [`Namespace::lookup`], but a strict name is compared with the store.
    pub async fn lookup_strictly(&self, parent: Ino, name: &Name) -> Result<Leased<Option<Attr>>> {
        let known = |trust| {
            self.view
                .cache
                .lookup(parent, name, trust)
                .filter(|found| !found.valid.is_zero())
        };
        let ask = || async {
            let is_known_to_be_strict = self
                .view
                .cache
                .lookup(parent, name, Trust::Leased(Instant::now()))
                .is_some();
            if !is_known_to_be_strict {
                let answer = self.ask_lookup(parent, name, true).await?;
                if !answer.needs_store {
                    return Ok(answer.found);
                }
            }
            // It joins no other question, which may have been asked before this call.
            let mark = self.view.cache.mark();
            let answer = self
                .view
                .clone()
                .fetch_lookup(parent, name.clone(), mark, true);
            Ok(answer.await?.found)
        };
        let ask = || async {
            let found = ask().await?;
            if found.value.is_some() && is_array_marker(name.as_bytes()) {
                // The leader may have found its chunks to be replaced.
                self.catch_up().await?;
            }
            Ok(found)
        };
        self.view.known_or(known, ask).await
    }

    /// As [`Namespace::read_dir`], but a strict directory is listed in the store, and all changes that were found have then been
    /// sent to the receivers of [`Namespace::invalidations`].
    pub async fn read_dir_strictly(
        &self,
        dir: Ino,
        walker: impl Fn() -> Walker,
    ) -> Result<Leased<Arc<Listing>>> {
        let view = &self.view;
        let known = |trust| {
            let listing = view.cache.listing(dir, trust)?;
            (matches!(trust, Trust::Known) || !listing.value.is_strict()).then_some(listing)
        };
        let ask = || async {
            let walker = self.in_cluster(walker());
            let held = view.cache.listing(dir, Trust::Known);
            if !held.is_some_and(|listing| listing.value.is_strict()) {
                let mark = view.cache.mark();
                let is_own = AtomicBool::new(false);
                let fetch = || {
                    is_own.store(true, Relaxed);
                    view.clone().fetch_listing(dir, mark, Some(walker))
                };
                let listing = self.questions.listings.share((dir, mark), fetch).await?;
                if !listing.value.is_strict() {
                    return Ok(listing);
                }
                if is_own.load(Relaxed) {
                    return self.catch_up().await.map(|()| listing);
                }
            }
            if !view.revalidate(dir, walker).await? {
                self.catch_up().await?;
            }
            self.read_dir(dir).await
        };
        view.known_or(known, ask).await
    }

    /// Gives a process of this node a number that no other node has.
    pub(super) fn in_cluster(&self, mut walker: Walker) -> Walker {
        if walker.process != 0 {
            walker.process = self.questions.walkers.hash_one(walker.process);
        }
        walker
    }

    /// What a path leads to according to the leases in the cache; `None` unless they show that it exists.
    pub(crate) fn cached(&self, path: &[u8]) -> Option<Attr> {
        let trust = Trust::Leased(Instant::now());
        let mut found: Option<Attr> = None;
        for name in path
            .split(|byte| *byte == b'/')
            .filter(|name| !name.is_empty())
        {
            let dir = found.map_or(Ino::ROOT, |attr| attr.ino);
            let answer = self
                .view
                .cache
                .lookup(dir, &Name::new(name.to_vec()).ok()?, trust)?;
            found = Some(answer.value?);
        }
        found
    }

    /// Keeps the reference in an answer to `ask`, so that its file can be opened without another question.
    pub(crate) async fn keeping_file<T>(
        &self,
        ask: impl Future<Output = Result<(T, Option<FileRef>)>>,
    ) -> Result<(T, Option<FileRef>)> {
        let mark = self.view.cache.mark();
        let asked = Instant::now();
        let (answer, file) = ask.await?;
        Ok((
            answer,
            file.map(|file| self.view.put_file(file, None, mark, asked)),
        ))
    }
}
