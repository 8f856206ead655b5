//! Names, attributes and listings: the masters' metadata behind a cache with leases.
//!
//! An answer counts for as long as the master granted and only while the `Watch` stream lives. When the
//! stream breaks, everything is asked for again, also by the kernel; but as long as no master can be
//! reached, the last known answer serves. An answer without a lease, as in mounts with `sync: always`, is never
//! cached.
//!
//! [`cache`] keeps the answers, [`change_log`] keeps out those that a change has overtaken, [`fetch`] asks the
//! masters, [`watch`] follows the stream, [`progress`] knows how far; [`view`] is what they share.

mod absent;
mod behavior;
mod bounded;
mod cache;
mod change_log;
mod entries;
mod fetch;
mod fetch_listing;
mod listing;
mod notices;
mod progress;
mod reachability;
mod readable;
mod strict;
mod view;
mod watch;
mod writing;

pub use entries::Entries;
pub use listing::{Leased, Listed, Listing};
pub(crate) use notices::Writer;
pub use view::{Barrier, Invalidation};

use bytes::Bytes;
use cache::Trust;
use change_log::MetadataChange;
use fetch::{FirstLookup, LookedUp};
use forebay_ahead::{
    directories::lookups::Miss,
    files::{Directory, Scope},
};
use forebay_client::{Error, LocalWriter, Master, Result, Session, Watch, call::error_of};
use forebay_concurrency::SingleFlight;
use forebay_proto::{
    attr::xattrs_from_wire,
    v1::{self, following_request},
};
use forebay_types::{Addresses, Attr, Code, FileRef, Ino, Name, Tag, Xattrs, strict::Walker};
use std::{
    future::pending,
    hash::RandomState,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};
use tokio::{sync::broadcast, time::timeout};
use tokio_util::sync::CancellationToken;
use view::View;

/// Size of the cache where nothing is kept longer than it takes to answer.
const UNCACHED: u64 = 1 << 20;
/// How long a lookup waits for the first one in its directory. A later answer waits for the under store, and then possibly
/// for a request about its own name, which the other names need not follow.
const FIRST_LOOKUP_PATIENCE: Duration = Duration::from_millis(10);

/// The namespace; cheap to clone.
#[derive(Clone)]
pub struct Namespace {
    view: Arc<View>,
    questions: Arc<Questions>,
    /// For operations; commands that only ask questions have none.
    session: Option<Session>,
    /// Whether a `Watch` stream reports changes. Commands have none.
    is_watched: bool,
}

/// Identical questions share one answer. Each has the number of the last change that its caller knows, so that no caller
/// gets an answer older than that.
type Asked<K, V> = SingleFlight<(K, u64), V>;

/// Questions to the masters that are under way.
struct Questions {
    lookups: Asked<(Ino, Name), Result<LookedUp>>,
    /// By directory: the first answer may contain what the others ask for.
    first_lookups: Asked<Ino, FirstLookup>,
    attrs: Asked<Ino, Result<Leased<Attr>>>,
    listings: Asked<Ino, Result<Leased<Arc<Listing>>>>,
    prefetches: Asked<Ino, Result<Option<Leased<Arc<Listing>>>>>,
    files: Asked<(Ino, bool), Result<FileRef>>,
    /// Gives the processes of this node numbers that no other node has.
    walkers: RandomState,
}

/// The answer to a lookup that may have been shared with others.
struct Answer {
    found: Leased<Option<Attr>>,
    /// The name is strict, and the store was not asked for this call.
    needs_store: bool,
}

/// Known files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Their number.
    pub files: u64,
    /// Their total size in bytes.
    pub bytes: u64,
}

/// What a path leads to.
#[derive(Clone, Debug)]
pub struct Resolved {
    /// The inode at the path.
    pub attr: Attr,
    /// Its directory; the root is its own.
    pub parent: Ino,
    /// Its name; the root has none.
    pub name: Option<Name>,
}

impl Namespace {
    /// Connects, opens a session, and starts to watch. `cache_bytes` bounds the metadata cache.
    pub async fn connect(
        master: Master,
        cache_bytes: u64,
        shutdown: CancellationToken,
    ) -> Result<Namespace> {
        let client = format!("fuse pid {}", std::process::id());
        let session = Session::open(&master, &client).await?;
        let stream = Watch::open(&master, session.id(), || {}).await?;
        let mut namespace = Namespace::new(master.patient(), cache_bytes);
        namespace.session = Some(session.patient());
        let view = namespace.view.clone();
        view.cache.watched();
        tokio::spawn(async move {
            tokio::select! {
                () = shutdown.cancelled() => {
                    view.progress.stop();
                    view.cache.unwatched();
                }
                () = watch::run(view.clone(), session, stream) => {}
            }
        });
        Ok(namespace)
    }

    /// A namespace without a session, for a command that asks a few questions: each one goes to the masters.
    pub fn uncached(master: Master) -> Namespace {
        Namespace {
            is_watched: false,
            ..Namespace::new(master, UNCACHED)
        }
    }

    /// Adds a session, for a command that also applies operations.
    #[must_use]
    pub fn with_session(self, session: Session) -> Namespace {
        let session = Some(session);
        Namespace { session, ..self }
    }

    fn new(master: Master, cache_bytes: u64) -> Namespace {
        Namespace {
            view: Arc::new(View::new(master, cache_bytes)),
            questions: Arc::new(Questions {
                lookups: SingleFlight::default(),
                first_lookups: SingleFlight::default(),
                attrs: SingleFlight::default(),
                listings: SingleFlight::default(),
                prefetches: SingleFlight::default(),
                files: SingleFlight::default(),
                walkers: RandomState::new(),
            }),
            session: None,
            is_watched: true,
        }
    }

    /// Changes the bound of the metadata cache.
    pub fn limit_cache(&self, bytes: u64) {
        self.view.cache.limit(bytes);
    }

    /// The masters' addresses.
    pub fn masters(&self) -> &Addresses {
        self.view.master.addresses()
    }

    /// The client of the masters. It retries calls for a minute if the namespace has a session.
    pub fn master(&self) -> &Master {
        &self.view.master
    }

    /// Whether an inode is from before the masters last lost their state.
    pub(crate) fn may_be_lost(&self, ino: Ino) -> bool {
        ino < self.lost_below()
    }

    /// The first inode since then; 0 if they never have.
    pub(crate) fn lost_below(&self) -> Ino {
        self.view.progress.lost_below()
    }

    /// The first inode since the masters last lost their state, as in `lost_below`. If a broken `Watch` stream may not
    /// have reported a loss that `matters`, this waits briefly for the report.
    pub(crate) async fn confirm_loss(&self, matters: impl FnOnce() -> bool) -> Ino {
        if self.view.progress.is_broken() && matters() {
            Box::pin(self.view.progress.resumed()).await;
        }
        self.lost_below()
    }

    /// Returns when the cache has applied every change that was committed before the call, and has sent it to the
    /// receivers of [`Namespace::invalidations`]. Takes one call to the leader. If the `Watch` stream cannot vouch for the
    /// changes, everything is invalidated instead. Fails if no master answers.
    pub async fn catch_up(&self) -> Result<()> {
        let view = &self.view;
        let master = &self.view.master;
        let Some(session) = &self.session else {
            // Nothing is cached, but later questions must not join earlier ones.
            view.distrust_all();
            return Ok(());
        };
        let ask = || {
            let calls = master.calls();
            let request = v1::CatchUpRequest {
                session: session.id().0,
                confirmed: Vec::new(),
            };
            async move { calls.catch_up(request).await }
        };
        let asked = Instant::now();
        let answer = master.retrying("catch up", ask).await?;
        if answer.is_unwatched {
            view.distrust_stream();
        } else {
            view.reach(answer.index).await;
        }
        // While the stream is broken, the masters may come to count as unreachable, and the last known answers would serve.
        if !view.progress.resumes_within(Watch::SILENCE).await {
            let text = format!("catch up at {}: cannot watch changes", master.address());
            return Err(Error::new(Code::Unavailable, text));
        }
        view.notices.caught_up(asked);
        Ok(())
    }

    /// Resolves an absolute path, in one question to the masters however deep it is. Missing names are strict.
    pub async fn resolve(&self, path: &Bytes) -> Result<Resolved> {
        let path = path.clone();
        self.ask_resolve(v1::ResolveRequest {
            path,
            ..Default::default()
        })
        .await
    }

    /// An inode with the first of its names. `NotFound`: it has none.
    pub async fn resolve_inode(&self, ino: Ino) -> Result<Resolved> {
        self.resolve_number(ino, false).await
    }

    /// As `resolve_inode`, but a file that was replaced or removed has its last name. `NotFound`: the masters have forgotten it.
    pub(crate) async fn resolve_last_name(&self, ino: Ino) -> Result<Resolved> {
        self.resolve_number(ino, true).await
    }

    async fn resolve_number(&self, ino: Ino, may_be_orphan: bool) -> Result<Resolved> {
        let request = v1::ResolveRequest {
            path: Bytes::new(),
            ino: ino.0,
            may_be_orphan,
        };
        self.ask_resolve(request).await
    }

    async fn ask_resolve(&self, request: v1::ResolveRequest) -> Result<Resolved> {
        let master = &self.view.master;
        let ask = || {
            let calls = master.calls();
            let request = request.clone();
            async move { calls.resolve(request).await }
        };
        let answer = master.retrying("resolve", ask).await?;
        let attr = answer.attr.ok_or_else(|| self.view.incomplete("resolve"))?;
        Ok(Resolved {
            attr: attr.into(),
            parent: Ino(answer.parent),
            name: Name::new(answer.name).ok(),
        })
    }

    /// A name in a directory; `None` (also leased) if there is no such name. Ready at the first poll
    /// when cached.
    pub async fn lookup(&self, parent: Ino, name: &Name) -> Result<Leased<Option<Attr>>> {
        let known = |trust| self.view.cache.lookup(parent, name, trust);
        let ask = || async { Ok(self.ask_lookup(parent, name, false).await?.found) };
        self.view.known_or(known, ask).await
    }

    /// `strictly`: a question that this call asks itself has a strict name compared with the store.
    async fn ask_lookup(&self, parent: Ino, name: &Name, strictly: bool) -> Result<Answer> {
        let view = &self.view;
        let questions = &self.questions;
        let is_own = AtomicBool::new(false);
        let answer = |LookedUp { found, is_strict }| Answer {
            found,
            needs_store: is_strict && !(strictly && is_own.load(Relaxed)),
        };
        let mark = view.cache.mark();
        let mut missed = view
            .cache
            .with_misses(parent, |it| it.count(Instant::now()));
        if view
            .cache
            .renewable(parent, Instant::now())
            .is_some_and(|(_, is_in_use)| is_in_use)
        {
            missed = Miss::Many;
        }
        let first = if missed == Miss::First {
            let ask = || {
                is_own.store(true, Relaxed);
                view.clone()
                    .fetch_first_lookup(parent, name.clone(), mark, strictly)
            };
            Some(questions.first_lookups.share((parent, mark), ask).await)
        } else {
            let running = questions.first_lookups.current(&(parent, mark));
            let running = async { running?.outcome().await };
            timeout(FIRST_LOOKUP_PATIENCE, running).await.ok().flatten()
        };
        let mut listing = match first {
            Some(first) if first.name == *name => return first.found.map(answer),
            Some(FirstLookup {
                found: Err(error), ..
            }) if error.code.is_transient() => return Err(error),
            Some(first) => first.listing,
            None => None,
        };
        if listing.is_none() && missed == Miss::Many {
            let ask = || view.clone().prefetch(parent, mark);
            // A failure here is no answer to the question; the lookup below gives the right one.
            let fetched = questions.prefetches.share((parent, mark), ask).await;
            listing = fetched.unwrap_or_default();
        }
        if let Some(listing) = listing {
            let value = listing.value.find(name)?;
            let is_strict = listing
                .value
                .is_strict_about(name.as_bytes(), value.as_ref());
            let valid = if is_strict {
                Duration::ZERO
            } else {
                listing.valid
            };
            return Ok(answer(LookedUp {
                found: Leased { value, valid },
                is_strict,
            }));
        }
        let ask = || {
            is_own.store(true, Relaxed);
            view.clone()
                .fetch_lookup(parent, name.clone(), mark, strictly)
        };
        let key = (parent, name.clone());
        questions.lookups.share((key, mark), ask).await.map(answer)
    }

    /// Attributes. Ready at the first poll when cached.
    pub async fn attr(&self, ino: Ino) -> Result<Leased<Attr>> {
        let view = &self.view;
        let ask = || async {
            let mark = view.cache.mark();
            let fetch = || view.clone().fetch_attr(ino, mark);
            self.questions.attrs.share((ino, mark), fetch).await
        };
        view.known_or(|trust| view.cache.attr(ino, trust), ask)
            .await
    }

    /// The extended attributes of an inode. They are not cached, but ready at the first poll if there are none.
    pub async fn xattrs(&self, of: &Attr) -> Result<Xattrs> {
        if !of.has_xattrs {
            return Ok(Xattrs::default());
        }
        let master = &self.view.master;
        let ino = of.ino.0;
        let ask = || {
            let mut metadata = master.metadata();
            async move { metadata.xattrs(v1::XattrsRequest { ino }).await }
        };
        let answer = master.retrying("extended attributes", ask).await?;
        xattrs_from_wire(answer.into_inner().xattrs)
            .map_err(|_| self.view.incomplete("extended attributes"))
    }

    /// A directory, whole. Ready at the first poll when cached.
    pub async fn read_dir(&self, dir: Ino) -> Result<Leased<Arc<Listing>>> {
        let view = &self.view;
        let ask = || async {
            let mark = view.cache.mark();
            let fetch = || view.clone().fetch_listing(dir, mark, None);
            self.questions.listings.share((dir, mark), fetch).await
        };
        let known = |trust| view.cache.listing(dir, trust);
        view.known_or(known, ask).await
    }

    /// A directory of any size, in batches. They are not cached, and a strict directory is listed in the store.
    pub fn entries(&self, dir: Ino) -> Entries {
        let walker = Walker {
            process: std::process::id().into(),
            ..Walker::default()
        };
        let request = v1::ReadDirRequest::strict(dir, self.in_cluster(walker));
        Entries::new(self.view.master.clone(), request)
    }

    /// How long a listing that was handed out may still be kept; zero once anything in it changed.
    pub fn lease_of(&self, listing: &Arc<Listing>) -> Duration {
        self.view.cache.lease_of(listing, Instant::now())
    }

    /// What a worker needs to fetch the file. If it was replaced, that is the one that has its name now; but its own
    /// former content for a reader that has it open already. Ready at the first poll when cached.
    pub async fn file_ref(&self, ino: Ino, already_open: bool) -> Result<FileRef> {
        let view = &self.view;
        let ask = || async {
            let mark = view.cache.mark();
            let fetch = || view.clone().fetch_file(ino, already_open, mark);
            let key = (ino, already_open);
            self.questions.files.share((key, mark), fetch).await
        };
        view.known_or(|trust| view.cache.file(ino, trust), ask)
            .await
    }

    /// The leased attributes and the tag of a file, unless its reference is at hand.
    pub(crate) fn tagged(&self, ino: Ino) -> Option<(Attr, Tag)> {
        let cache = &self.view.cache;
        let trust = Trust::Leased(Instant::now());
        let (attr, tag) = cache.listed(ino, trust)?.value;
        let tag = tag?;
        cache.file(ino, trust).is_none().then_some((attr, tag))
    }

    /// Lets long listings use the disks of a worker on this node, as long as the connection lives.
    pub(crate) fn spill_through(&self, worker: &Arc<dyn LocalWriter>) {
        self.view.spills.add(worker);
    }

    /// The last known attributes of an inode, once no master can be reached; never resolves if there
    /// are none, or while a master answers.
    pub async fn last_known(&self, ino: Ino) -> Attr {
        self.view.reachability.lost().await;
        match self.view.cache.attr(ino, Trust::Known) {
            Some(known) => known.value,
            None => pending().await,
        }
    }

    /// Whether no master can be reached, so that the last known state is shown.
    pub fn is_cut_off(&self) -> bool {
        self.view.reachability.is_lost()
    }

    /// Resolves when no master can be reached. Waiting for it has the connection checked.
    pub(crate) async fn cut_off(&self) {
        self.view.reachability.lost().await;
    }

    /// Whether no master has been reached for so long that nodes no longer wait to see each other's changes.
    pub(crate) fn is_in_outage(&self) -> bool {
        self.view.reachability.is_outage()
    }

    /// Resolves when [`Namespace::is_in_outage`]. Waiting for it has the connection checked.
    pub(crate) async fn outage(&self) {
        self.view.reachability.outage().await;
    }

    /// Resolves when [`Namespace::is_cut_off`] differs from `before`.
    pub async fn cut_off_changed(&self, before: bool) {
        self.view.reachability.changed(before).await;
    }

    /// Whether the under store still has the content of a file: by a comparison that the master makes after the call. While
    /// no master can be reached, nothing speaks against it.
    pub async fn is_current(&self, file: &FileRef) -> Result<bool> {
        let master = &self.view.master;
        let ask = || {
            let mut metadata = master.metadata();
            let file = v1::FileRef::from(file.clone());
            async move { metadata.is_current(file).await }
        };
        tokio::select! {
            biased;
            () = self.view.reachability.lost() => Ok(true),
            answer = master.retrying("comparison", ask) => Ok(answer?.into_inner().current),
        }
    }

    /// What [`Namespace::following`] would return within a directory, if that is cached.
    pub(crate) fn known_following(&self, ino: Ino, count: usize) -> Option<Vec<FileRef>> {
        self.view.cache.following(ino, count, Instant::now())
    }

    /// The directory of a file, if that is small and its listing is cached.
    pub(crate) fn small_directory_of(&self, ino: Ino) -> Option<Directory> {
        self.view.cache.small_directory_of(ino)
    }

    /// Up to `count` files after a file. To open them, no master has to be asked again.
    pub(crate) async fn following(
        &self,
        ino: Ino,
        count: usize,
        scope: Scope,
    ) -> Result<Vec<FileRef>> {
        let mark = self.view.cache.mark();
        let now = Instant::now();
        let scope = match scope {
            Scope::Directory => following_request::Scope::Directory,
            Scope::Listed => following_request::Scope::Listed,
            Scope::Tree => following_request::Scope::Tree,
        };
        let request = v1::FollowingRequest {
            ino: ino.0,
            count: count as u32,
            scope: scope.into(),
        };
        let found = self.view.master.metadata().following(request).await;
        let address = self.view.master.address();
        let failed = |status| error_of(&address, "following files", &status);
        let found = found.map_err(failed)?.into_inner();
        for directory in found.directories {
            self.view.put_whole(directory, mark, now);
        }
        let files = found.files.into_iter().map(|file| {
            let file = FileRef::try_from(file).map_err(failed)?;
            Ok(self.view.put_file(file, None, mark, now))
        });
        files.collect()
    }

    /// Number and size of the known files below a path of the cluster's tree.
    pub async fn usage(&self, path: &str) -> Result<Usage> {
        let master = &self.view.master;
        let ask = || {
            let mut metadata = master.metadata();
            let path = path.to_owned();
            async move { metadata.usage(v1::UsageRequest { path }).await }
        };
        let usage = master.retrying("usage", ask).await?.into_inner();
        Ok(Usage {
            files: usage.files,
            bytes: usage.bytes,
        })
    }

    /// All quotas of a mount. To count their usage takes as long as a walk over the metadata.
    pub async fn quotas(&self, request: v1::QuotasRequest) -> Result<v1::QuotasResponse> {
        let master = &self.view.master;
        let ask = || {
            let mut metadata = master.metadata();
            let request = request.clone();
            async move { metadata.quotas(request).await }
        };
        Ok(master.retrying("quotas", ask).await?.into_inner())
    }

    /// Reports to the master that the under store has another content than this: afterwards the name leads to the new
    /// one. Returns at once while no master can be reached.
    pub async fn report_stale(&self, file: &FileRef) -> Result<()> {
        let master = &self.view.master;
        let report = || {
            let mut metadata = master.metadata();
            let file = v1::FileRef::from(file.clone());
            async move { metadata.report_stale(file).await }
        };
        tokio::select! {
            biased;
            () = self.view.reachability.lost() => Ok(()),
            answer = master.retrying("report stale", report) => answer.map(drop),
        }
    }

    /// Forgets what is cached about an inode that turned out to be wrong: the next question about it, or
    /// about a name that leads to it, goes to the master.
    pub fn distrust(&self, ino: Ino) {
        self.view.cache.invalidate(&[MetadataChange::Inode(ino)]);
    }

    /// Forgets what a name leads to.
    pub fn distrust_name(&self, parent: Ino, name: Name) {
        let change = MetadataChange::Entry(parent, name);
        self.view.cache.invalidate(&[change]);
    }

    /// Makes the kernel ask again for all names and attributes.
    pub fn invalidate_kernel(&self) {
        self.view.invalidate_all();
    }

    /// The index of the journal up to which all changes were sent to the receivers of [`Namespace::invalidations`]. 0: unknown.
    pub fn reported(&self) -> u64 {
        self.view.progress.reported()
    }

    /// Changes from now on; a receiver that lags must treat it as [`Invalidation::All`].
    pub fn invalidations(&self) -> broadcast::Receiver<Invalidation> {
        self.view.invalidations()
    }
}
