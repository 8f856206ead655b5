//! Strict metadata: answers that are those of the under store at the time of the call (decision 82).
//!
//! [`freshness`](mod@super::freshness) decides which answers are strict. This module sends the requests, and the metadata then
//! answers as usual.

use super::{
    QUICKLY_LISTED, STALE_LEASE, Sync,
    comparisons::Key,
    context::{Context, VOID_PAUSE},
    freshness::{self, AUTO, Asker, Freshness, Strictness},
    listings::{
        Stamp,
        ranges::{Compared, Request},
    },
    tables::Tables,
};
use crate::change::outbox::is_ahead;
use crate::{
    error::Result,
    pipeline::EntryChanges,
    single_flight::{self, Join, Progress, SingleFlight},
};
use forebay_meta::DirState;
use forebay_service::Shutdown;
use forebay_types::{
    Code, FileKind, Ino, Markers, MountSpec, Name, SyncPolicy,
    mount_option::{MARKERS, QUOTA},
    strict::{Scope, Walker},
};
use futures::{FutureExt as _, future::OptionFuture};
use quick_cache::sync::Cache;
use std::{collections::HashSet, convert::Infallible, sync::Arc, time::Duration};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep},
};

/// Values of the options `markers` and `quota` that stay parsed.
const PARSED_OPTIONS: usize = 1_024;
/// Recursive listings that are in memory at a time.
const TREES: usize = 32;
/// How long the pages of one listing of a client may share a listing of the store.
const MAX_PAGING: Duration = Duration::from_mins(10);
/// Listings that a call joins at most. One may have been made of older pages.
const JOINS: usize = 3;

/// A call that wants the answer of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Call {
    /// Only requests count that start after this moment.
    pub(super) since: Instant,
    /// Who must get an error without the store, instead of the last known answer.
    pub(super) required_by: Option<&'static str>,
}

impl Call {
    pub fn now() -> Call {
        Call {
            since: Instant::now(),
            required_by: None,
        }
    }

    /// The call of a gateway for a page of a listing of this age, or for a name.
    pub(crate) fn of_gateway(age: Duration, is_for_writer: bool) -> Call {
        let now = Instant::now();
        let since = now.checked_sub(age).filter(|_| age <= MAX_PAGING);
        Call {
            since: since.unwrap_or(now),
            required_by: is_for_writer.then_some("a key that can write"),
        }
    }

    #[must_use]
    pub fn required_by(self, who: &'static str) -> Call {
        let required_by = Some(who);
        Call {
            required_by,
            ..self
        }
    }
}

type Requests = SingleFlight<(Ino, Request), Option<Arc<Compared>>>;

/// What a master remembers for strict answers.
pub(super) struct Strict {
    pub(super) tables: Tables,
    markers: Cache<String, Arc<Markers>>,
    /// The key prefixes of claims, by the value of the option `quota`.
    claims: Cache<String, Arc<HashSet<Vec<u8>>>>,
    trees: Semaphore,
    requests: Requests,
}

impl Strict {
    pub(super) fn new(context: Context, shutdown: &Shutdown) -> Strict {
        Strict {
            tables: Tables::new(context),
            markers: Cache::new(PARSED_OPTIONS),
            claims: Cache::new(PARSED_OPTIONS / 16),
            trees: Semaphore::new(TREES),
            requests: single_flight::owned_by(shutdown),
        }
    }
}

/// Which answers are strict.
impl Sync {
    fn strictness(&self, state: &DirState) -> Strictness {
        let mount = state.mount.and_then(|mount| self.context.meta.mount(mount));
        let spec = mount.as_ref().map(|mount| &*mount.spec);
        match Strictness::of(spec) {
            Strictness::Auto if spec.is_some_and(|it| self.is_in_claim(it, &state.prefix)) => {
                Strictness::Claim
            }
            strictness => strictness,
        }
    }

    /// Whether a key prefix lies in a provisioned claim. The operator gives those directories a quota, and no others.
    fn is_in_claim(&self, spec: &MountSpec, prefix: &[u8]) -> bool {
        let has_operator = self.context.meta.policy().is_some();
        let Some(option) = spec.options.get(QUOTA).filter(|_| has_operator) else {
            return false;
        };
        let parse = || {
            let quotas = spec.quotas();
            let prefixes = quotas.limits().map(|(prefix, _)| prefix.into());
            Ok::<_, Infallible>(Arc::new(prefixes.collect()))
        };
        let Ok(claims) = self.strict.claims.get_or_insert_with(option, parse);
        let mut slashes = (0..prefix.len()).filter(|at| prefix[*at] == b'/');
        slashes.any(|at| claims.contains(&prefix[..=at]))
    }

    /// What is strict in a directory.
    pub fn scope(&self, dir: Ino, asker: Asker) -> Result<Scope> {
        let state = self.context.dir_state(dir)?;
        freshness::scope(self.strictness(&state), asker, || {
            let role = self.strict.tables.role(dir, &state)?;
            // The leader may know of a table further below.
            if role.is_undecided() && !self.is_leader {
                return Err(self.context.journal.not_leader());
            }
            Ok(role)
        })
    }

    /// Whether the store must confirm what the metadata has under a name.
    pub(crate) fn is_strict(
        &self,
        dir: Ino,
        name: &[u8],
        found: Option<FileKind>,
        asker: Asker,
    ) -> Result<bool> {
        if found == Some(FileKind::File) {
            let state = self.context.dir_state(dir)?;
            if self
                .named_markers(&state)
                .is_some_and(|is_marker| is_marker(name))
                || freshness::revalidates_files(self.strictness(&state), asker)
            {
                return Ok(true);
            }
        }
        // Most names that exist need no look at their directory.
        Ok(Scope::Everything.covers(name, found) && self.scope(dir, asker)?.covers(name, found))
    }

    /// Says of the files in a directory whether the option `markers` names them. `None`: it is not set.
    pub fn named_markers(&self, state: &DirState) -> Option<impl Fn(&[u8]) -> bool + use<>> {
        let spec = self.context.meta.mount(state.mount?)?.spec;
        let compile = || Markers::of(&spec).map(Arc::new);
        let markers = self
            .strict
            .markers
            .get_or_insert_with(spec.options.get(MARKERS)?, compile)
            .ok()?;
        let prefix = state.prefix.clone();
        Some(move |name: &[u8]| markers.contains(&[&prefix, name].concat()))
    }

    /// For a table directory, strict or not: the length of what the keys of the whole table begin with.
    pub fn prefix_of_table(&self, dir: Ino) -> Result<Option<usize>> {
        let meta = &self.context.meta;
        let is_stored = |state: &DirState| {
            let mount = state.mount.and_then(|mount| meta.mount(mount));
            mount.is_some_and(|mount| !mount.spec.is_scratch())
        };
        match meta.dir_state(dir)?.filter(is_stored) {
            Some(state) => self.strict.tables.prefix_of_table(dir, &state),
            None => Ok(None),
        }
    }

    /// Says whether a directory is strict, and why.
    pub fn explain_strictness(&self, dir: Ino) -> Result<String> {
        let state = self.context.dir_state(dir)?;
        let role = self.strict.tables.role(dir, &state)?;
        Ok(freshness::explain(self.strictness(&state), role))
    }

    /// Whether an unchanged listing must be recorded. Otherwise the directory would be due although it was just listed.
    fn stamp(&self, dir: Ino) -> Stamp {
        let is_due_soon = self.context.dir_state(dir).and_then(|state| {
            let found = self.freshness(dir, &state)?;
            Ok(freshness::needs_stamp(self.policy(dir, &state), found))
        });
        if is_due_soon.unwrap_or(true) {
            Stamp::Always
        } else {
            Stamp::IfChanged
        }
    }
}

/// The calls of programs in mounts.
impl Sync {
    /// As [`Sync::directory`], but a strict directory is listed now.
    pub async fn directory_strictly(&self, dir: Ino, walker: Walker) -> Result<Duration> {
        if self.scope(dir, Asker::Mount)? == Scope::Nothing {
            return self.directory(dir).await;
        }
        self.require_leader()?;
        let lease = self.relist_for(dir, walker).await?;
        Ok(lease.or(self.directory_now(dir)?).unwrap_or_default())
    }

    /// As [`Sync::name`] before a program creates it exclusively. Where calls wait for a store that others write to, that
    /// is asked.
    pub async fn name_to_claim(&self, dir: Ino, name: &Name) -> Result<()> {
        let call = Call::now();
        let meta = &self.context.meta;
        self.name(dir, name).await?;
        if meta.lookup(dir, name)?.is_none()
            && !is_ahead(meta, self.context.dir_state(dir)?.mount)
            && self.scope(dir, Asker::Mount)? != Scope::Nothing
        {
            self.revalidate(dir, name, call).await?;
        }
        Ok(())
    }

    /// As [`Sync::name`], but a strict name is compared now.
    pub async fn name_strictly(&self, dir: Ino, name: &Name, call: Call) -> Result<Duration> {
        let is_strict = || {
            let found = self.context.meta.lookup(dir, name)?.map(|attr| attr.kind);
            self.is_strict(dir, name.as_bytes(), found, Asker::Mount)
        };
        // The first listing of a directory answers many names, and shows what it is.
        if self.context.dir_state(dir)?.synced_ns.is_none() || !is_strict()? {
            let lease = self.name(dir, name).await?;
            if !is_strict()? {
                return Ok(lease);
            }
        }
        self.revalidate(dir, name, call).await?;
        Ok(self.name_now(dir, name)?.unwrap_or(STALE_LEASE))
    }
}

/// Requests that start after a call.
impl Sync {
    pub(super) fn require_leader(&self) -> Result<()> {
        if self.is_leader {
            Ok(())
        } else {
            Err(self.context.journal.not_leader())
        }
    }

    /// Lists a directory, unless that was done since the call. Returns the lease of the last known answer if that has to do.
    pub(crate) async fn relist(&self, dir: Ino, call: Call) -> Result<Option<Duration>> {
        let state = self.context.dir_state(dir)?;
        if state.synced_ns.is_none() {
            self.directory(dir).await?;
        }
        if self.comparisons.is_listed_since(dir, call.since) {
            return Ok(None);
        }
        self.settle_call(dir, call, self.list_since(dir, &state, call))
            .await
    }

    async fn list_since(&self, dir: Ino, state: &DirState, call: Call) -> Result<EntryChanges> {
        let mut changes = EntryChanges::default();
        for _ in 0..JOINS {
            let listing = self
                .listings
                .list_with(dir, Join::Since(call.since), self.stamp(dir));
            changes += listing.result_within(self.patience(state.mount)).await?;
            if self.comparisons.listed_at(dir) >= Some(call.since) {
                break;
            }
        }
        Ok(changes)
    }

    /// Whether a request since the call has shown what the store has under a name.
    pub(crate) fn is_confirmed(&self, dir: Ino, name: &Name, call: Call) -> Result<bool> {
        let compared = self.comparisons.compared(&self.context.key(dir, name)?);
        Ok(compared > Some(call.since) || self.comparisons.is_listed_since(dir, call.since))
    }

    /// Compares a name, unless that was done since the call.
    pub(crate) async fn revalidate(&self, dir: Ino, name: &Name, call: Call) -> Result<()> {
        if self.is_confirmed(dir, name, call)? {
            return Ok(());
        }
        let state = self.context.dir_state(dir)?;
        let compared = async {
            let compared = self
                .names
                .compare(self.context.key(dir, name)?, Join::Since(call.since));
            match compared.result_within(self.patience(state.mount)).await {
                // The store may list objects but refuse HEAD requests for them.
                Err(error) if !error.code.is_transient() => {
                    self.list_since(dir, &state, call).await
                }
                compared => compared,
            }
        };
        self.settle_call(dir, call, compared).await.map(drop)
    }

    /// Makes the metadata below `top` agree with one request. `None`: the store does not take it, or is unreachable.
    pub(crate) async fn request(
        &self,
        top: Ino,
        request: Request,
        call: Call,
    ) -> Result<Option<Arc<Compared>>> {
        let patience = self.patience(self.context.dir_state(top)?.mount);
        let mut compared = None;
        let comparison = async {
            let sync = self.clone();
            let key = (top, request.clone());
            let flight = self
                .strict
                .requests
                .join(key, Join::Since(call.since), move |progress| {
                    async move { sync.send(top, &request, &progress).await }.boxed()
                });
            compared = flight.result_within(patience).await?;
            Ok(EntryChanges::default())
        };
        self.settle_call(top, call, comparison).await?;
        Ok(compared)
    }

    async fn send(
        &self,
        top: Ino,
        request: &Request,
        progress: &Progress,
    ) -> Result<Option<Arc<Compared>>> {
        let turn = matches!(request, Request::Tree(_)).then(|| self.strict.trees.acquire());
        let _turn = progress.while_waiting_for(OptionFuture::from(turn)).await;
        let needs_stamp = |dir| self.stamp(dir) == Stamp::Always;
        let compared = loop {
            match self
                .listings
                .compare_range(top, request, &needs_stamp, progress)
                .await
            {
                Err(error) if error.code == Code::Renaming => sleep(VOID_PAUSE).await,
                // Its caller goes on with the requests that every store takes.
                Err(error) if !error.code.is_transient() => {
                    tracing::debug!(%error, ?request, "cannot compare a range of keys");
                    return Ok(None);
                }
                compared => break compared?,
            }
        };
        for doubted in compared.iter().flat_map(|compared| &compared.doubts) {
            self.names
                .compare(Key::Inode(*doubted), Join::fresh())
                .result()
                .await?;
            progress.record();
        }
        Ok(compared.map(Arc::new))
    }

    /// Lists a directory again in which a comparison has found these changes to a cached file: others are likely to have changed
    /// with it. A long directory is listed in the background, and at most once a minute.
    pub(super) async fn surprised(&self, dir: Ino, changes: EntryChanges) {
        let Ok(state) = self.context.dir_state(dir) else {
            return;
        };
        let is_cached = matches!(self.freshness(dir, &state), Ok(Freshness::Fresh(_)));
        let follows_store = self
            .policy(dir, &state)
            .is_some_and(|it| it != SyncPolicy::Never);
        if changes.changed + changes.removed == 0 || !is_cached || !follows_store {
            return;
        }
        if self.is_shorter(dir, QUICKLY_LISTED).await == Ok(true) {
            // A failure is logged there, and the directory becomes due as usual.
            let listing = self.listings.list(dir, Join::fresh());
            let _ = listing
                .result_within(self.context.sync_timeout(&state))
                .await;
        } else if self
            .comparisons
            .listed_at(dir)
            .is_none_or(|at| at.elapsed() > AUTO[0])
        {
            drop(self.listings.list(dir, Join::Any));
        }
    }
}
