//! Keeps the metadata in sync with the under stores: decides what must be compared before an answer, and for how
//! long the answer may be cached.

use self::{
    ahead::Histories,
    comparisons::{Comparisons, Key},
    context::Context,
    failures::{DirectoryFailures, Outages},
    freshness::{Freshness, LEASE_MAX, freshness, lease, tolerance},
    listings::Listings,
    names::Names,
    refresh_ahead::RefreshAhead,
    renames::Renaming,
    strict::Strict,
    walks::Walks,
};
use super::{
    mounts::Mounts,
    single_flight::{Flight, Join},
};
use crate::{
    conflicts::Conflicts,
    error::{Result, blocking},
    metrics::Metrics,
    moments::{Moments, Suspension},
    pipeline::EntryChanges,
    ports::Journal,
};
use comparisons::PAGE;
use forebay_ahead::directories::Rule;
use forebay_concurrency::Locks;
use forebay_meta::{Command, DirState, Meta};
use forebay_service::Shutdown;
use forebay_types::{Ino, MountId, Name, SyncPolicy};
use forebay_ufs::events::EventKind;
use renewals::Renewals;
use std::{future::Future, sync::Arc, time::Duration};
use tokio::{sync::OwnedRwLockWriteGuard, time::Instant};

mod ahead;
mod comparisons;
mod context;
mod diff;
pub mod events;
mod existing;
mod failures;
mod find;
mod freshness;
mod frozen;
mod interval;
mod listings;
mod names;
mod naming;
mod outage;
mod readable;
mod refresh_ahead;
pub(super) mod renames;
mod renewals;
mod seen;
mod settle;
mod strict;
mod tables;
mod trees;
mod walks;

pub use freshness::Asker;
pub(crate) use listings::ranges::{Compared, Request};
pub use readable::Readable;
pub use strict::Call;

/// How long an answer may be cached that could not be compared with the under store.
const STALE_LEASE: Duration = Duration::from_secs(1);

/// How long the number of a replaced file is kept after somebody asked for it.
const KEPT: Duration = Duration::from_hours(24 * 365);

/// Names of a directory that can be listed with a few requests.
const QUICKLY_LISTED: usize = 4_000;

/// A listing takes the write lock of a directory, the comparison of a name its read lock: results older than a listing
/// must not overwrite those of the listing.
type DirectoryLocks = Locks<Ino>;

/// Cheap to clone.
#[derive(Clone)]
pub struct Sync {
    context: Context,
    listings: Listings,
    names: Names,
    walks: Walks,
    refresh_ahead: RefreshAhead,
    renewals: Arc<Renewals>,
    strict: Arc<Strict>,
    histories: Arc<Histories>,
    comparisons: Arc<Comparisons>,
    failures: Arc<DirectoryFailures>,
    outages: Arc<Outages>,
    probes: Arc<readable::Probes>,
    locks: Arc<DirectoryLocks>,
    shutdown: Shutdown,
    /// A follower asks no under store: whatever needs one fails with `NotLeader`.
    is_leader: bool,
}

impl Sync {
    pub fn new(
        meta: Arc<Meta>,
        journal: Arc<dyn Journal>,
        mounts: Arc<Mounts>,
        metrics: Arc<Metrics>,
        shutdown: &Shutdown,
    ) -> Sync {
        let outages = Arc::new(Outages::new(metrics.stores_unreachable.clone()));
        let context = Context {
            conflicts: Arc::new(Conflicts::new(meta.clone(), metrics.clone())),
            meta,
            journal,
            mounts,
            metrics,
            moments: Arc::default(),
            renames: Arc::default(),
            subscriptions: Arc::default(),
        };
        let comparisons = Arc::<Comparisons>::default();
        let failures = Arc::<DirectoryFailures>::default();
        let locks = Arc::<DirectoryLocks>::default();
        let listings = Listings::new(
            context.clone(),
            comparisons.clone(),
            failures.clone(),
            locks.clone(),
            shutdown,
        );
        let names = Names::new(
            context.clone(),
            comparisons.clone(),
            listings.clone(),
            locks.clone(),
            shutdown,
        );
        let walks = Walks::new(context.clone(), listings.clone(), shutdown);
        let refresh_ahead = RefreshAhead::new(context.clone(), listings.clone(), shutdown);
        Sync {
            strict: Arc::new(Strict::new(context.clone(), shutdown)),
            context,
            listings,
            names,
            walks,
            refresh_ahead,
            renewals: Arc::default(),
            histories: Arc::default(),
            comparisons,
            failures,
            outages,
            probes: Arc::default(),
            locks,
            shutdown: shutdown.clone(),
            is_leader: true,
        }
    }

    /// For a master that does not lead.
    pub fn of_follower(
        meta: Arc<Meta>,
        journal: Arc<dyn Journal>,
        mounts: Arc<Mounts>,
        metrics: Arc<Metrics>,
        shutdown: &Shutdown,
    ) -> Sync {
        Sync {
            is_leader: false,
            ..Sync::new(meta, journal, mounts, metrics, shutdown)
        }
    }

    pub(crate) fn conflicts(&self) -> &Arc<Conflicts> {
        &self.context.conflicts
    }

    /// Brings a directory up to date as its mount's policy demands, so that it can be read. Returns how long the
    /// answer may be cached.
    pub async fn directory(&self, dir: Ino) -> Result<Duration> {
        self.context.metrics.ahead.asked(dir);
        self.freeze(dir).await?;
        let state = self.context.dir_state(dir)?;
        match self.freshness(dir, &state)? {
            Freshness::Fresh(lease) => return Ok(lease),
            Freshness::Unloaded => {
                self.listings.load(dir).await?;
                self.walks.waited(dir);
            }
            Freshness::Due => {
                let listed = async {
                    self.refresh_ahead
                        .waited(dir, &state, self.comparisons.large(dir).is_some());
                    let listing = self.listings.list(dir, self.recent(dir, &state));
                    listing
                        .result_within(self.context.sync_timeout(&state))
                        .await
                };
                let known = self.known_failure(dir, &state);
                if let Some(lease) = self.settle(dir, &state, known, listed).await? {
                    return Ok(lease);
                }
            }
        }
        Ok(match self.freshness(dir, &self.context.dir_state(dir)?)? {
            Freshness::Fresh(lease) => lease,
            // The policy allows no caching, or the listing took longer than the policy does.
            Freshness::Due | Freshness::Unloaded => Duration::ZERO,
        })
    }

    /// How long all of a directory may be cached; `None` if the under store must be asked first.
    pub(crate) fn directory_now(&self, dir: Ino) -> Result<Option<Duration>> {
        self.context.metrics.ahead.asked(dir);
        Ok(self.freshness(dir, &self.context.dir_state(dir)?)?.lease())
    }

    /// How long one name of a directory may be cached. Asks the under store first if necessary.
    pub async fn name(&self, dir: Ino, name: &Name) -> Result<Duration> {
        self.freeze(dir).await?;
        if let Some(lease) = self.name_now(dir, name)? {
            return Ok(lease);
        }
        let state = self.context.dir_state(dir)?;
        if state.synced_ns.is_none() {
            self.first_name(dir, name).await?;
        } else {
            let compared = self.single(dir, &state, self.context.key(dir, name)?);
            let known = self.known_failure(dir, &state);
            if let Some(lease) = self.settle(dir, &state, known, compared).await? {
                return Ok(lease);
            }
        }
        Ok(self.name_now(dir, name)?.unwrap_or_default())
    }

    /// Finds a name in a directory that was never listed: by listing it, unless it is long and only a few
    /// names are asked for. Nothing is known that could answer instead, so errors are final.
    async fn first_name(&self, dir: Ino, name: &Name) -> Result<()> {
        if let Some(listing) = self.list_if_short(dir)
            && listing.result().await?
        {
            return Ok(());
        }
        let (state, key) = (self.context.dir_state(dir)?, self.context.key(dir, name)?);
        self.single(dir, &state, key).await.map(drop)
    }

    /// Starts the first listing of a directory, which is given up if the directory is long. `None`: that is known.
    fn list_if_short(&self, dir: Ino) -> Option<Flight<bool>> {
        (!self.comparisons.is_long(dir)).then(|| self.listings.list_if_short(dir))
    }

    /// Starts the first listing of a directory before anybody needs it, unless it is being listed or known to fail. The
    /// returned future only waits.
    pub(super) fn list_ahead(&self, dir: Ino) -> impl Future<Output = Result<()>> + use<> {
        let running = self.listings.current(dir);
        let may_succeed = self
            .context
            .dir_state(dir)
            .is_ok_and(|state| self.known_failure(dir, &state).is_none());
        let is_new = !self.listings.is_attempted(dir);
        let attempt = (running.is_none() && may_succeed)
            .then(|| self.list_if_short(dir))
            .flatten();
        if is_new && attempt.is_some() {
            self.context.metrics.ahead.listed(dir, Rule::InOrder);
        }
        async move {
            match (running, attempt) {
                (Some(running), _) => running.result().await.map(drop),
                (None, Some(attempt)) => attempt.result().await.map(drop),
                (None, None) => Ok(()),
            }
        }
    }

    /// How long an answer about a name may be cached; `None` if the under store must be asked first.
    pub(crate) fn name_now(&self, dir: Ino, name: &Name) -> Result<Option<Duration>> {
        self.renewals.plans.lock().count_lookup(dir);
        self.context.metrics.ahead.asked(dir);
        let state = self.context.dir_state(dir)?;
        match self.freshness(dir, &state)? {
            Freshness::Fresh(lease) => Ok(Some(lease)),
            Freshness::Unloaded | Freshness::Due => {
                Ok(self.compared(dir, &state, &self.context.key(dir, name)?))
            }
        }
    }

    /// Brings the attributes of an inode in `dir` up to date. Returns how long they may be cached.
    pub async fn attributes(&self, ino: Ino, dir: Ino, state: &DirState) -> Result<Duration> {
        if self.freeze(dir).await? {
            return Ok(LEASE_MAX);
        }
        let compared = self.single(dir, state, Key::Inode(ino));
        let known = self.known_failure(dir, state);
        if let Some(lease) = self.settle(dir, state, known, compared).await? {
            return Ok(lease);
        }
        let state = self.context.dir_state(dir)?;
        let lease = self.attributes_now(ino, Some(&(dir, state)))?;
        Ok(lease.unwrap_or_default())
    }

    /// How long the attributes of an inode in `dir` may be cached; `None` if the under store must be asked first.
    pub(crate) fn attributes_now(
        &self,
        ino: Ino,
        dir: Option<&(Ino, DirState)>,
    ) -> Result<Option<Duration>> {
        // The attributes of the root and of inodes that are no longer in the tree never change.
        let Some((dir, state)) = dir else {
            return Ok(Some(LEASE_MAX));
        };
        Ok(match self.freshness(*dir, state)? {
            Freshness::Fresh(lease) => Some(lease),
            Freshness::Unloaded | Freshness::Due => self.compared(*dir, state, &Key::Inode(ino)),
        })
    }

    /// Compares an inode in `dir` with the under store now. An unreachable store counts as agreement, unless the mount
    /// demands otherwise. `replaced`: somebody found other content there, so the store is asked even if it was
    /// unreachable a moment ago.
    pub async fn confirm(
        &self,
        ino: Ino,
        dir: Ino,
        state: &DirState,
        replaced: bool,
    ) -> Result<()> {
        if self.context.mounts.policy(state.mount).is_none()
            || self.freeze(dir).await?
            || !replaced && self.has_commit(state)
        {
            return Ok(());
        }
        let compared = async {
            let compared = self.names.compare(Key::Inode(ino), Join::fresh());
            let changes = compared
                .result_within(self.context.sync_timeout(state))
                .await?;
            self.surprised(dir, changes).await;
            Ok(changes)
        };
        // A failed listing does not count: its cause may be gone, and this takes a single request.
        let outage = state.mount.and_then(|mount| self.outages.get(mount));
        let known = outage.filter(|_| !replaced);
        self.settle(dir, state, known, compared).await.map(drop)
    }

    /// Keeps the number of a replaced file for clients that know the file by nothing else.
    pub fn keep(&self, ino: Ino) -> Result<()> {
        if !self.is_leader {
            return Err(self.context.journal.not_leader());
        }
        let now = self.context.journal.now_ns();
        let enough = now.saturating_add(KEPT.as_nanos() as i64 / 2);
        if self
            .context
            .meta
            .kept_until(ino)?
            .is_some_and(|until| until > enough)
        {
            return Ok(());
        }
        let until_ns = now.saturating_add(KEPT.as_nanos() as i64);
        let journal = self.context.journal.clone();
        self.shutdown.spawn(async move {
            if let Err(error) = journal.propose(Command::Keep { ino, until_ns }).await {
                tracing::debug!(%ino, %error, "cannot keep the number of a replaced file");
            }
        });
        Ok(())
    }

    /// Whether the first lookup in a directory lists it.
    pub(crate) fn awaits_first_listing(&self, state: &DirState) -> bool {
        state.synced_ns.is_none()
            && self.context.mounts.policy(state.mount) != Some(SyncPolicy::Always)
    }

    /// Whether the directory can be read with at most a few requests to its under store.
    pub async fn is_quickly_listed(&self, dir: Ino) -> Result<bool> {
        Ok(match self.freshness(dir, &self.context.dir_state(dir)?)? {
            Freshness::Fresh(_) => true,
            Freshness::Due => self.is_shorter(dir, QUICKLY_LISTED).await?,
            Freshness::Unloaded => match self.list_if_short(dir) {
                Some(listing) => listing.result().await?,
                None => false,
            },
        })
    }

    /// Since when the under store of a mount has been unreachable, so that its metadata may be outdated; nanoseconds
    /// since the Unix epoch.
    pub fn stale_since_ns(&self, mount: MountId) -> Option<i64> {
        self.outages.since_ns(mount)
    }

    /// Compares a directory with the under store now.
    pub(crate) async fn compare_directory(&self, dir: Ino) -> Result<EntryChanges> {
        self.listings.list(dir, Join::fresh()).result().await
    }

    /// Compares a file with the under store now.
    pub(crate) async fn compare_file(&self, file: Ino) -> Result<EntryChanges> {
        if let Some((dir, _)) = self.context.meta.parent(file)?
            && self.freeze(dir).await?
        {
            return Ok(EntryChanges::default());
        }
        let compared = self.names.compare(Key::Inode(file), Join::fresh());
        compared.result().await
    }

    /// Compares a name with the under store now.
    pub async fn compare_name(&self, dir: Ino, name: &Name) -> Result<EntryChanges> {
        if self.freeze(dir).await? {
            return Ok(EntryChanges::default());
        }
        let key = self.context.key(dir, name)?;
        self.names.compare(key, Join::fresh()).result().await
    }

    /// Compares a name with the under store after that has shown another version than the metadata has. Such a surprise
    /// expires the directory.
    pub async fn compare_surprising(&self, dir: Ino, name: &Name) -> Result<()> {
        let changes = self.compare_name(dir, name).await?;
        self.surprised(dir, changes).await;
        Ok(())
    }

    /// Reports a write to the feed of its mount, if it reaches the tree by a comparison instead of an operation.
    pub fn announce(&self, dir: Ino, name: &Name) {
        let context = &self.context;
        context
            .subscriptions
            .announce(&context.meta, dir, name, EventKind::Changed);
    }

    /// Keeps comparisons from removing a name of a directory and what is below, as long as the result lives.
    pub(super) fn begin_rename(&self, dir: &DirState, name: &Name) -> Arc<Renaming> {
        self.context.renames.begin(dir, name)
    }

    /// Keeps comparisons out of a directory while the result lives.
    pub(super) async fn pause(&self, dir: Ino) -> OwnedRwLockWriteGuard<()> {
        self.locks.take(dir).await
    }

    /// Has the comparisons of a mount start again when the result is dropped.
    pub(super) fn suspend(&self, mount: MountId) -> Suspension {
        Moments::suspend(&self.context.moments, mount)
    }

    /// The last command of the journal that had been applied when every comparison began that is under way.
    pub(crate) fn applied_before_comparisons(&self) -> u64 {
        self.context.moments.oldest(&self.context.meta)
    }

    fn freshness(&self, dir: Ino, state: &DirState) -> Result<Freshness> {
        let mut found = freshness(
            self.policy(dir, state),
            state.synced_ns,
            self.context.journal.now_ns(),
        );
        if let Some((events, synced_ns)) = self.context.events(state).zip(state.synced_ns) {
            let lease = events.lease(synced_ns, found.lease(), true);
            found = lease.map_or(Freshness::Due, Freshness::Fresh);
        }
        // The store may have changes that were made through the cluster, and that no event will report.
        if let Some((loss, synced_ns)) = self.context.meta.loss().zip(state.synced_ns)
            && synced_ns < loss.at_ns
            && self
                .policy(dir, state)
                .is_some_and(|policy| policy != SyncPolicy::Never)
        {
            found = Freshness::Due;
        }
        if self.is_freezing(state)? {
            found = Freshness::Unloaded;
        }
        if matches!(found, Freshness::Fresh(_)) || self.is_leader {
            return Ok(found);
        }
        Err(self.context.journal.not_leader())
    }

    /// How long an answer may be cached after a comparison of this name alone.
    fn compared(&self, dir: Ino, state: &DirState, key: &Key) -> Option<Duration> {
        if self.is_freezing(state).ok()? {
            return None;
        }
        let age = self.comparisons.compared(key)?.elapsed();
        let usual = lease(self.policy(dir, state)?, age);
        let Some(events) = self.context.events(state) else {
            return usual;
        };
        // Before the first listing, an event is dropped that arrives just before the name is recorded as absent.
        let is_followed = state.synced_ns.is_some() || matches!(key, Key::Inode(_));
        events.lease(
            self.context.journal.now_ns() - age.as_nanos() as i64,
            usual,
            is_followed,
        )
    }

    /// Which running comparisons are recent enough for an answer about the directory.
    fn recent(&self, dir: Ino, state: &DirState) -> Join {
        let now = Instant::now();
        let oldest = self.policy(dir, state).map(tolerance);
        oldest.map_or(Join::Any, |age| {
            now.checked_sub(age).map_or(Join::Any, Join::Since)
        })
    }

    /// Compares one name of a directory that is due, or was never listed. When many are asked for, a listing
    /// answers the rest.
    async fn single(&self, dir: Ino, state: &DirState, key: Key) -> Result<EntryChanges> {
        let recent = self.recent(dir, state);
        let patience = if state.synced_ns.is_none() {
            Duration::MAX
        } else {
            self.context.sync_timeout(state)
        };
        let window = self.policy(dir, state).map(tolerance);
        let window = window.unwrap_or_default();
        let mut place = self.comparisons.enqueue(dir, window, Instant::now());
        if place.is_first() && state.synced_ns.is_some() {
            let large = self.comparisons.large(dir);
            // A reader that goes through many directories comes back to each.
            if self.refresh_ahead.waited(dir, state, large.is_some())
                && large.is_some_and(|it| it.pages as usize * PAGE <= QUICKLY_LISTED)
            {
                let changes = self
                    .listings
                    .list(dir, recent)
                    .result_within(patience)
                    .await?;
                return self.keep_fresh(dir, false).map(|()| changes);
            }
        }
        if let Some(length) = place.worth_listing()
            && self.failures.recent(dir).is_none()
            && self.is_shorter(dir, length).await?
        {
            // It runs on its own, and wakes all comparisons that wait for their turn.
            drop(self.listings.list(dir, recent));
        }
        let _turn = loop {
            match place.permit().await {
                Some(permit) => break permit,
                None if self.is_fresh(dir)? => return Ok(EntryChanges::default()),
                None => place = self.comparisons.enqueue(dir, window, Instant::now()),
            }
        };
        if let Some(error) = state.mount.and_then(|mount| self.outages.get(mount)) {
            return Err(error);
        }
        let compared = self.names.compare(key, recent);
        match compared.result_within(patience).await {
            // The store may list objects but refuse HEAD requests for them.
            Err(error) if !error.code.is_transient() => {
                self.listings
                    .list(dir, recent)
                    .result_within(patience)
                    .await
            }
            compared => compared,
        }
    }

    fn is_fresh(&self, dir: Ino) -> Result<bool> {
        let found = self.freshness(dir, &self.context.dir_state(dir)?)?;
        Ok(matches!(found, Freshness::Fresh(_)))
    }

    /// Whether the directory has at most this many names.
    async fn is_shorter(&self, dir: Ino, length: usize) -> Result<bool> {
        let meta = self.context.meta.clone();
        Ok(blocking(move || meta.is_shorter(dir, length)).await??)
    }
}
