//! Sorts the events of a mount by directory, and gathers those of a directory into one comparison.

use super::{
    OwnChanges,
    compare::Comparer,
    hints::{Hint, Hints},
    subscription::{Place, Subscription},
};
use crate::{
    error::{Result, blocking},
    paths::segments,
    reserved::Reserved,
    single_flight,
    single_flight::{Flight, Join, SingleFlight},
    sync::Sync,
};
use forebay_meta::Meta;
use forebay_service::Shutdown;
use forebay_types::{Code, Ino, MountId, Name};
use forebay_ufs::events::{Event, EventKind};
use futures::{FutureExt, future::join_all};
use parking_lot::Mutex;
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::Semaphore, task::coop::consume_budget, time::sleep};

/// How long a directory waits for more events, which then share a commit …
const GATHER: Duration = Duration::from_millis(100);

/// … and how often, as long as more names come.
const GATHERINGS: usize = 3;

/// A store also reports the uploads of this cluster. After this time their clients have usually published them, so
/// that the events cost nothing.
const ECHO_DELAY: Duration = Duration::from_millis(200);

/// Pauses before events are applied again after transient failures.
const RETRY_SECONDS: [u64; 4] = [1, 2, 4, 8];

/// Directories of a mount that are compared at the same time.
const PARALLEL: usize = 64;

/// Most directories that are listed because a whole tree has changed; beyond it, the mount becomes due …
const MAX_TREE: usize = 64;
/// … as it does if one of them has this many names. A longer directory is no sample either.
const MAX_NAMES: usize = 4_000;

/// Hints that wait for the next comparison of their directory, and its number.
type Waiting = (Hints, u64);

pub(super) struct Applier {
    pub(super) subscription: Arc<Subscription>,
    pub(super) sync: Sync,
    /// Begins when the term ends or the mount changes.
    pub(super) shutdown: Shutdown,
    comparer: Comparer,
    reserved: Reserved,
    gathering: Mutex<Gathering>,
    running: SingleFlight<u64, ()>,
    parallel: Semaphore,
}

#[derive(Default)]
struct Gathering {
    waiting: HashMap<Ino, Waiting>,
    comparisons: u64,
    /// The directory of the last event.
    latest: Option<Ino>,
}

impl Applier {
    pub(super) fn new(
        subscription: Arc<Subscription>,
        sync: &Sync,
        own: &Arc<dyn OwnChanges>,
    ) -> Arc<Applier> {
        let shutdown = sync.shutdown.part();
        Arc::new(Applier {
            comparer: Comparer::new(sync.clone(), own.clone(), &subscription),
            reserved: Reserved::of(&sync.context.meta, Some(subscription.mount)),
            subscription,
            sync: sync.clone(),
            gathering: Mutex::default(),
            running: single_flight::owned_by(&shutdown),
            parallel: Semaphore::new(PARALLEL),
            shutdown,
        })
    }

    /// Compares what events name, and commits the results. `false`: a later attempt may succeed.
    pub(super) async fn apply(self: Arc<Applier>, events: Vec<Event>, _place: Place) -> bool {
        let subscription = &self.subscription;
        if subscription.spec.is_writable() && subscription.feed.is_none() {
            sleep(ECHO_DELAY).await;
        }
        let overtaken = subscription.unlocked_above(&events);
        let mut result = self.attempt(&events).await;
        if !overtaken.is_empty() {
            for listing in overtaken {
                listing.cancelled().await;
            }
            result = self.attempt(&events).await;
        }
        let is_final = |result: &Result<()>| {
            !result
                .as_ref()
                .is_err_and(|error| error.code.is_transient())
        };
        for seconds in RETRY_SECONDS {
            if is_final(&result) {
                break;
            }
            sleep(Duration::from_secs(seconds)).await;
            result = self.attempt(&events).await;
        }
        let mut health = subscription.health.write();
        for event in &events {
            health.explain(event);
        }
        if let Err(error) = &result {
            tracing::debug!(mount = subscription.spec.path, %error, "cannot compare events with the store");
            subscription.metrics.failed.inc_by(events.len() as u64);
            if error.code.is_transient() && !subscription.is_queue() {
                health.gap(self.subscription.clock.now_ns());
            } else {
                health.doubt(self.subscription.clock.now_ns());
            }
        }
        is_final(&result)
    }

    /// Lists the directory that is most likely to have changed, so that a dead source is noticed.
    pub(super) async fn sample(self: Arc<Applier>) {
        let sampled = async {
            let (meta, latest) = (&self.sync.context.meta, self.gathering.lock().latest);
            for dir in latest.into_iter().chain(self.root()?) {
                if self.subscription.saves_listings()
                    && meta.path(dir)?.is_some()
                    && self.sync.context.dir_state(dir)?.synced_ns.is_some()
                    && self.sync.is_shorter(dir, MAX_NAMES).await?
                {
                    return self.sync.compare_directory(dir).await.map(drop);
                }
            }
            Ok(())
        };
        if let Err(error) = sampled.await {
            tracing::debug!(%error, "cannot check a silent source of events");
        }
    }

    async fn attempt(self: &Arc<Applier>, events: &[Event]) -> Result<()> {
        let Some(root) = self.root()? else {
            return Ok(());
        };
        let (mut flights, mut trees) = (HashMap::new(), BTreeSet::new());
        for event in events {
            consume_budget().await;
            let Some((dir, name, is_below)) = self.locate(root, &event.key)? else {
                continue;
            };
            if event.kind == EventKind::Tree {
                trees.extend(self.sync.context.meta.subdirectory(dir, &name)?);
            }
            flights.extend([self.gather(dir, name, Hint::of(&event.kind, is_below))]);
        }
        let mut results = join_all(flights.into_values().map(Flight::result)).await;
        if !trees.is_empty() {
            let (meta, mount) = (self.sync.context.meta.clone(), self.subscription.mount);
            match blocking(move || listed_below(&meta, mount, trees)).await?? {
                Some(listed) => {
                    results.extend(join_all(listed.into_iter().map(|dir| self.list(dir))).await);
                }
                None => self
                    .subscription
                    .health
                    .write()
                    .gap(self.subscription.clock.now_ns()),
            }
        }
        // A directory that was removed meanwhile needs no comparison.
        let failures = results.into_iter().filter_map(Result::err);
        let failures = failures.filter(|error| error.code != Code::NotFound);
        failures
            .max_by_key(|error| error.code.is_transient())
            .map_or(Ok(()), Err)
    }

    async fn list(&self, dir: Ino) -> Result<()> {
        let _turn = self.parallel.acquire().await;
        self.sync.compare_directory(dir).await.map(drop)
    }

    fn root(&self) -> Result<Option<Ino>> {
        let mut dir = Ino::ROOT;
        for name in segments(self.subscription.spec.path.as_bytes())? {
            let Some(next) = self.sync.context.meta.subdirectory(dir, &name)? else {
                return Ok(None);
            };
            dir = next;
        }
        Ok(Some(dir))
    }

    /// The deepest known directory above a key, the next name on the way, and whether the key is below that name.
    /// `None`: the tree cannot show the key.
    fn locate(&self, mut dir: Ino, key: &[u8]) -> Result<Option<(Ino, Name, bool)>> {
        let context = &self.sync.context;
        if self.reserved.hides(key) {
            return Ok(None);
        }
        let mut start = 0;
        loop {
            let state = context.dir_state(dir)?;
            if state.mount != Some(self.subscription.mount) {
                return Ok(None);
            }
            if state.prefix != key[..start] {
                // The directory is being renamed, and still has its old keys.
                self.subscription
                    .health
                    .write()
                    .doubt(self.subscription.clock.now_ns());
                return Ok(None);
            }
            let slash = key[start..].iter().position(|byte| *byte == b'/');
            let end = slash.map_or(key.len(), |at| start + at);
            let Ok(name) = Name::new(key[start..end].to_vec()) else {
                return Ok(None);
            };
            if end + 1 < key.len()
                && let Some(child) = context.meta.subdirectory(dir, &name)?
            {
                (dir, start) = (child, end + 1);
            } else {
                return Ok(Some((dir, name, slash.is_some())));
            }
        }
    }

    /// Adds a hint to the next comparison of a directory. Returns that with its number.
    fn gather(self: &Arc<Applier>, dir: Ino, name: Name, hint: Hint) -> (u64, Flight<()>) {
        let gathering = &mut *self.gathering.lock();
        gathering.latest = Some(dir);
        let (hints, number) = gathering.waiting.entry(dir).or_insert_with(|| {
            gathering.comparisons += 1;
            (Hints::default(), gathering.comparisons)
        });
        hints.add(name, hint);
        let work = |_| self.clone().compare(dir).boxed();
        (*number, self.running.join(*number, Join::Any, work))
    }

    async fn compare(self: Arc<Applier>, dir: Ino) -> Result<()> {
        let names = || {
            self.gathering
                .lock()
                .waiting
                .get(&dir)
                .map(|(hints, _)| hints.0.len())
        };
        for _ in 0..GATHERINGS {
            let before = names();
            sleep(GATHER).await;
            if names() == before {
                break;
            }
        }
        // Hints go on gathering while an earlier comparison or a listing has the directory.
        drop(self.sync.locks.of(dir).read().await);
        let _turn = self.parallel.acquire().await;
        let waiting = self.gathering.lock().waiting.remove(&dir);
        self.comparer
            .compare(dir, waiting.unwrap_or_default().0)
            .await
    }
}

/// The listed directories in some trees. `None`: listing them would take too long, or would not cover all known names.
fn listed_below(
    meta: &Meta,
    mount: MountId,
    mut waiting: BTreeSet<Ino>,
) -> Result<Option<Vec<Ino>>> {
    let mut listed = Vec::new();
    while let Some(dir) = waiting.pop_first() {
        let Some(state) = meta
            .dir_state(dir)?
            .filter(|state| state.mount == Some(mount))
        else {
            continue;
        };
        if meta.path(dir)?.is_none() || state.synced_ns.is_none() && meta.is_shorter(dir, 0)? {
            continue;
        }
        let (children, more) = meta.subdirectories(dir, None, MAX_NAMES)?;
        if state.synced_ns.is_none() || more.is_some() || listed.len() == MAX_TREE {
            return Ok(None);
        }
        listed.push(dir);
        waiting.extend(children);
    }
    Ok(Some(listed))
}
