//! What this process knows of the namespace: shared by questions and the `Watch` stream.

use super::{
    behavior::Behaviors,
    cache::{MetaCache, Trust},
    change_log::{MetadataChange, UNKNOWN_INDEX},
    listing::spill::Spills,
    notices::Notices,
    progress::Progress,
    reachability::Reachability,
    readable::Verdicts,
};
use bytes::Bytes;
use forebay_client::{Master, Result};
use forebay_proto::v1;
use forebay_types::{Ino, Name};
use std::{future::Future, time::Instant};
use tokio::sync::{broadcast, mpsc};

/// Invalidations that a receiver may lag behind.
const BACKLOG: usize = 4_096;

/// What a kernel, or another receiver that keeps answers, must forget.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Invalidation {
    /// A name in a directory, and the directory's listing.
    Entry(Ino, Name),
    /// A name that this session has changed. Such a change may also arrive as [`Invalidation::Entry`]. Changes by other
    /// sessions never arrive as `OwnEntry`.
    OwnEntry(Ino, Name),
    /// An inode's attributes and data.
    Inode(Ino),
    /// Only where the content of a file is.
    Uploaded(Ino),
    /// Everything that was ever handed out.
    All,
    /// Nothing. The receiver drops it when it has passed on all that came before.
    Barrier(Barrier),
}

/// Somebody waits until all of its clones are dropped.
#[derive(Clone, Debug)]
pub struct Barrier(mpsc::Sender<()>);

impl PartialEq for Barrier {
    fn eq(&self, other: &Barrier) -> bool {
        self.0.same_channel(&other.0)
    }
}

impl Eq for Barrier {}

/// The cached answers, whether the masters are reachable, and the receivers of invalidations.
pub(super) struct View {
    pub(super) master: Master,
    pub(super) cache: MetaCache,
    pub(super) reachability: Reachability,
    pub(super) progress: Progress,
    pub(super) notices: Notices,
    pub(super) behaviors: Behaviors,
    pub(super) verdicts: Verdicts,
    pub(super) spills: Spills,
    invalidations: broadcast::Sender<Invalidation>,
}

impl View {
    /// Nothing is known yet; `cache_bytes` bounds the cache.
    pub(super) fn new(master: Master, cache_bytes: u64) -> View {
        View {
            behaviors: Behaviors::default(),
            verdicts: Verdicts::default(),
            spills: Spills::default(),
            master,
            cache: MetaCache::new(cache_bytes),
            reachability: Reachability::default(),
            progress: Progress::new(),
            notices: Notices::new(),
            invalidations: broadcast::Sender::new(BACKLOG),
        }
    }

    /// Invalidations from now on.
    pub(super) fn invalidations(&self) -> broadcast::Receiver<Invalidation> {
        self.invalidations.subscribe()
    }

    /// The answer that is cached under a lease, else the one of `ask`; the last known answer while no master can be
    /// reached. The question is boxed: it is large, and most calls do not need it.
    pub(super) async fn known_or<T, F: Future<Output = Result<T>>>(
        &self,
        known: impl Fn(Trust) -> Option<T>,
        ask: impl FnOnce() -> F,
    ) -> Result<T> {
        if let Some(hit) = known(Trust::Leased(Instant::now())) {
            return Ok(hit);
        }
        let ask = Box::pin(async {
            let answer = ask().await;
            // The stream says whether these masters have lost their state, which gives inodes another meaning.
            if self.progress.is_broken()
                && !answer
                    .as_ref()
                    .is_err_and(|error| error.code.is_transient())
            {
                self.progress.resumed().await;
            }
            answer
        });
        let Some(last) = known(Trust::Known) else {
            return ask.await;
        };
        tokio::select! {
            biased;
            () = self.reachability.lost() => Ok(last),
            answer = ask => answer,
        }
    }

    /// Applies changes that the master reports: first here, then at the receivers of invalidations.
    pub(super) fn apply(&self, message: v1::Invalidation) {
        let reported = message.reported;
        self.notices.hear(&message);
        if message.all {
            self.distrust_all();
        } else {
            self.apply_changes(message);
        }
        self.progress.advance(reported);
    }

    fn apply_changes(&self, message: v1::Invalidation) {
        let entries = message.entries.into_iter().filter_map(|entry| {
            // A slice would keep the whole message in memory.
            let name = Name::new(Bytes::copy_from_slice(&entry.name)).ok()?;
            Some((MetadataChange::Entry(Ino(entry.parent), name), entry.own))
        });
        let inodes = message
            .inodes
            .into_iter()
            .map(|ino| (MetadataChange::Inode(Ino(ino)), false));
        let (changes, own): (Vec<_>, Vec<_>) = entries.chain(inodes).unzip();
        let index = match message.index {
            0 => UNKNOWN_INDEX,
            index => index,
        };
        for ino in message.uploaded.into_iter().map(Ino) {
            let change = MetadataChange::Inode(ino);
            self.cache.invalidate(&[change]);
            self.invalidate(Invalidation::Uploaded(ino));
        }
        if changes.is_empty() {
            return;
        }
        self.cache.invalidate_up_to(&changes, index);
        for (change, is_own) in changes.into_iter().zip(own) {
            self.pass_on(change, is_own);
        }
    }

    /// Reports a change that the cache has applied to the receivers of invalidations.
    pub(super) fn pass_on(&self, change: MetadataChange, is_own: bool) {
        self.invalidate(match change {
            MetadataChange::Entry(parent, name) if is_own => Invalidation::OwnEntry(parent, name),
            MetadataChange::Entry(parent, name) => Invalidation::Entry(parent, name),
            MetadataChange::Inode(ino) => Invalidation::Inode(ino),
        });
    }

    /// Returns when no answer is left, here or at the receivers, that a change up to `index` has made wrong.
    pub(super) async fn reach(&self, index: u64) {
        if !self.progress.reaches(index).await {
            self.distrust_stream();
        }
    }

    /// The stream may come from a master that no longer leads.
    pub(super) fn distrust_stream(&self) {
        self.reachability.suspect();
        self.notices.missed();
        self.distrust_all();
    }

    /// Makes the cache and all receivers ask again for everything.
    pub(super) fn distrust_all(&self) {
        self.cache.distrust_all();
        self.invalidate_all();
    }

    /// The stream broke: leases are void.
    pub(super) fn lost(&self) {
        self.reachability.broke();
        self.notices.missed();
        self.cache.unwatched();
        self.invalidate_all();
    }

    /// Resolves when the receivers have passed on all invalidations so far.
    pub(super) fn passed_on(&self) -> impl Future<Output = ()> + use<> {
        let (barrier, mut dropped) = mpsc::channel(1);
        self.invalidate(Invalidation::Barrier(Barrier(barrier)));
        async move { dropped.recv().await.unwrap_or_default() }
    }

    /// Makes all receivers ask again for everything.
    pub(super) fn invalidate_all(&self) {
        self.invalidate(Invalidation::All);
    }

    fn invalidate(&self, invalidation: Invalidation) {
        // There may be no receiver.
        let _ = self.invalidations.send(invalidation);
    }
}
