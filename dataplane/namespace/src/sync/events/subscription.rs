//! The state of a mount with events, which lookups and listings share with the source.

use super::health::{Health, Verdict};
use crate::{
    error::{Error, Result},
    metrics::events::MountMetrics,
    ports::Clock,
};
use bytes::Bytes;
use forebay_meta::DirState;
use forebay_proto::v1::{EventStatus, event_status::State};
use forebay_types::{Code, MountId, MountSpec, SyncPolicy, error::chain};
use forebay_ufs::events::{Delivery, Event, Feed};
use forebay_ufs_spec::EventSource;
use parking_lot::{Mutex, RwLock};
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::{CancellationToken, DropGuard};

/// Most events of a mount that wait for their comparison …
const BACKLOG: usize = 20_000;
/// … where a key counts once more for each this many bytes.
const KEY_BYTES: usize = 512;

/// Room in the backlog, until it is dropped.
pub(super) type Place = OwnedSemaphorePermit;

/// Held during a listing that has not locked its directories, until its results are committed.
pub(crate) type Unlocked = Arc<DropGuard>;

#[derive(Default)]
pub(crate) struct Subscriptions(RwLock<BTreeMap<MountId, Arc<Subscription>>>);

pub(crate) struct Subscription {
    pub(super) clock: Arc<dyn Clock>,
    pub(super) mount: MountId,
    /// As of the start; see [`Subscription::serves`].
    pub(super) spec: Arc<MountSpec>,
    pub(super) source: EventSource,
    pub(super) feed: Option<Feed>,
    pub(super) health: RwLock<Health>,
    pub(super) metrics: MountMetrics,
    /// The state that was logged last.
    logged: Mutex<State>,
    last_event_ns: AtomicI64,
    backlog: Arc<Semaphore>,
    /// The prefixes of [`Unlocked`] listings, and their ends.
    unlocked: Mutex<Vec<(Bytes, CancellationToken)>>,
}

impl Subscriptions {
    pub(crate) fn get(&self, mount: Option<MountId>) -> Option<Arc<Subscription>> {
        self.0.read().get(&mount?).cloned()
    }

    pub(super) fn insert(&self, subscription: Arc<Subscription>) {
        self.0.write().insert(subscription.mount, subscription);
    }

    pub(super) fn remove(&self, mount: MountId) {
        self.0.write().remove(&mount);
    }

    pub(super) fn has_feed(&self) -> bool {
        self.0
            .read()
            .values()
            .any(|subscription| subscription.feed.is_some())
    }
}

impl Subscription {
    pub(super) fn new(
        mount: MountId,
        spec: Arc<MountSpec>,
        source: EventSource,
        metrics: MountMetrics,
        clock: Arc<dyn Clock>,
    ) -> Subscription {
        let is_polled = source != EventSource::Webhook;
        let is_durable = is_polled && source != EventSource::Inotify;
        Subscription {
            feed: match &source {
                EventSource::Feed(directory) => Some(Feed::new(directory, spec.is_writable())),
                _ => None,
            },
            mount,
            spec,
            source,
            health: RwLock::new(Health::new(is_polled, is_durable, clock.now_ns())),
            clock,
            metrics,
            logged: Mutex::new(State::Waiting),
            last_event_ns: AtomicI64::new(0),
            backlog: Arc::new(Semaphore::new(BACKLOG)),
            unlocked: Mutex::default(),
        }
    }

    /// Whether it goes on after a change of the mount, as it does with new credentials.
    pub(super) fn serves(&self, spec: &MountSpec) -> bool {
        let [old, new] = [&*self.spec, spec].map(|spec| {
            (
                &spec.uri,
                spec.secondary(),
                spec.sync,
                spec.is_writable(),
                EventSource::of(spec),
            )
        });
        old == new
    }

    /// Whether the source delivers again what was not acknowledged.
    pub(super) fn is_queue(&self) -> bool {
        matches!(
            self.source,
            EventSource::Sqs(_) | EventSource::PubSub(_) | EventSource::AzureQueue(_)
        )
    }

    /// Whether events replace listings. They say nothing about a secondary store.
    pub(super) fn saves_listings(&self) -> bool {
        self.spec.sync == SyncPolicy::Auto && self.spec.secondary().is_none()
    }

    /// See [`Health::lease`]. `is_followed`: an event would correct the answer.
    pub(crate) fn lease(
        &self,
        begun_ns: i64,
        usual: Option<Duration>,
        is_followed: bool,
    ) -> Option<Duration> {
        let may_extend = is_followed && self.saves_listings();
        self.health
            .read()
            .lease(begun_ns, usual, may_extend, self.clock.now_ns())
    }

    /// Whether events should have reported every change of a directory since its last listing.
    pub(crate) fn covers(&self, dir: &DirState) -> bool {
        self.spec.secondary().is_none()
            && dir
                .synced_ns
                .is_some_and(|at| self.health.read().covers(at))
    }

    /// See [`Health::found`].
    pub(crate) fn found(&self, key: Bytes) {
        self.health.write().found(key, self.clock.now_ns());
    }

    /// Such a listing may commit what it saw before an event, after the event was applied or dropped.
    pub(crate) fn begin_unlocked(&self, prefix: Bytes) -> Unlocked {
        let (end, mut all) = (CancellationToken::new(), self.unlocked.lock());
        all.retain(|(_, end)| !end.is_cancelled());
        all.push((prefix, end.clone()));
        Arc::new(end.drop_guard())
    }

    /// The ends of the running listings that may overwrite what these events lead to.
    pub(super) fn unlocked_above(&self, events: &[Event]) -> Vec<CancellationToken> {
        let mut all = self.unlocked.lock().clone();
        all.retain(|(prefix, end)| {
            let overlaps =
                |event: &Event| event.key.starts_with(prefix) || prefix.starts_with(&event.key);
            !end.is_cancelled() && events.iter().any(overlaps)
        });
        all.into_iter().map(|(_, end)| end).collect()
    }

    /// Waits for room in the backlog.
    pub(super) async fn enter(&self, events: &[Event]) -> Place {
        if self.backlog.available_permits() < weight(events) as usize {
            self.health.write().failed(backlog_full().message);
        }
        let place = self.backlog.clone().acquire_many_owned(weight(events));
        place.await.expect("it is never closed")
    }

    /// `Busy` if there is no room in the backlog.
    pub(super) fn try_enter(&self, events: &[Event]) -> Result<Place> {
        self.backlog
            .clone()
            .try_acquire_many_owned(weight(events))
            .map_err(|_| {
                // Not every sender tries again.
                self.health.write().doubt(self.clock.now_ns());
                backlog_full()
            })
    }

    /// Counts a delivery, and takes it as a sign of life.
    pub(super) fn record(&self, delivery: &Delivery) {
        let (now, has_events) = (self.clock.now_ns(), !delivery.events.is_empty());
        self.metrics.received.inc_by(delivery.events.len() as u64);
        self.metrics.malformed.inc_by(delivery.malformed);
        if has_events {
            self.last_event_ns.store(now, Relaxed);
        }
        let mut health = self.health.write();
        match &delivery.fault {
            Some(fault) => health.failed(chain(fault)),
            None => health.answered(has_events, delivery.has_heartbeat, now),
        }
        if delivery.has_gap {
            health.gap(now);
        }
    }

    /// [`Health::judge`], with metrics and logs.
    pub(super) fn judge(&self, now: i64) -> Verdict {
        let verdict = self.health.write().judge(now);
        self.metrics.missed.inc_by(verdict.missed.len() as u64);
        let (status, mount) = (self.status(), &self.spec.path);
        self.metrics.backlog.set(status.backlog as i64);
        self.metrics
            .healthy
            .set((status.state() == State::Healthy).into());
        if std::mem::replace(&mut *self.logged.lock(), status.state()) == status.state() {
            return verdict;
        }
        if status.state() == State::Healthy {
            tracing::info!(
                mount,
                source = status.source,
                "following the events of the store"
            );
        } else {
            let key = verdict
                .missed
                .first()
                .map(|key| key.escape_ascii().to_string());
            tracing::warn!(
                mount,
                why = status.message,
                key,
                "cannot rely on events; falling back to listings"
            );
        }
        verdict
    }

    pub(super) fn status(&self) -> EventStatus {
        let health = self.health.read();
        EventStatus {
            source: self.source.kind().to_owned(),
            state: health.state().into(),
            message: health.message(),
            received: self.metrics.received.get(),
            missed: self.metrics.missed.get(),
            malformed: self.metrics.malformed.get(),
            backlog: (BACKLOG - self.backlog.available_permits()) as u64,
            last_event_ns: self.last_event_ns.load(Relaxed),
        }
    }
}

fn weight(events: &[Event]) -> u32 {
    let weights = events.iter().map(|event| 1 + event.key.len() / KEY_BYTES);
    weights.sum::<usize>().min(BACKLOG) as u32
}

fn backlog_full() -> Error {
    let text = "the backlog of events is full: check that the store answers, or send fewer events";
    Error::new(Code::Busy, text)
}
