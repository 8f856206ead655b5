//! Sends invalidations to clients that cache metadata.
//!
//! A slow subscriber never blocks apply and never has more than [`PENDING_MAX`] items in memory: it loses
//! changes, and gets an invalidation of everything instead (`all`).
//!
//! Changes are sent at once. Only uploads, and those that a subscriber has made itself and knows all about, wait
//! for others to join them.
//!
//! Messages say up to which index of the journal they have reported everything. A client catches up by waiting for the
//! index of the latest change ([`Hub::catch_up`]).

use super::notices::Notices;
use forebay_meta::Invalidated;
use forebay_proto::{NOTICE_PATIENCE, v1};
use forebay_service::Shutdown;
use forebay_types::{Ino, Level, SessionId};
use futures::{Stream, stream};
use parking_lot::Mutex;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};
use tokio_util::sync::{CancellationToken, DropGuard};

/// How often an empty message is sent as a heartbeat while there are few streams …
const SHORTEST_SILENCE: Duration = Duration::from_secs(2);

/// … and while there are many. After a few missing heartbeats, clients close the stream and drop their caches.
pub const HEARTBEAT: Duration = Duration::from_secs(5);

/// Heartbeats per second of all streams together, as far as the longest interval allows.
const MOST: u32 = 1_000;

/// How long a change may wait that its subscriber knows already. The response to the change may have been lost.
const ECHO_DELAY: Duration = Duration::from_millis(10);

/// How soon a change that waits for a subscriber sees that its stream has ended.
const HANG_UP: Duration = Duration::from_millis(50);

/// Most names and inodes that wait for a subscriber.
const PENDING_MAX: usize = 16_384;

/// Most items of a message: with names of 255 bytes it stays far below the limit of gRPC.
const MESSAGE_MAX: usize = 4_096;

#[derive(Default)]
pub(crate) struct Hub {
    state: Mutex<State>,
    /// A notice is no longer awaited.
    confirmed: Notify,
    /// Is cancelled when no client trusts the stream of an earlier leader any more.
    succeeded: Mutex<CancellationToken>,
}

/// A notice for which a change waits.
pub(crate) struct Awaited(Weak<Subscriber>, u64);

#[derive(Default)]
struct State {
    subscribers: Vec<(SessionId, Weak<Subscriber>)>,
    /// No change that was applied here has a higher index in the journal.
    latest: u64,
    level: Level,
    /// The serial number of the last notice.
    noticed: u64,
}

/// What one command has changed.
#[derive(Clone, Copy)]
pub(crate) struct Change<'a> {
    pub(crate) invalidated: &'a Invalidated,
    /// The session whose operation it was.
    pub(crate) author: Option<SessionId>,
    /// The author learns all of it from the response to its operation.
    pub(crate) is_known: bool,
    /// It has only changed where the contents of its inodes are.
    pub(crate) is_upload: bool,
}

struct Subscriber {
    pending: Mutex<Pending>,
    arrived: Notify,
    /// `None`: its version does not confirm them.
    notices: Option<Mutex<Notices>>,
}

#[derive(Default)]
struct Pending {
    changes: v1::Invalidation,
    /// The subscriber does not know all of them.
    is_urgent: bool,
}

impl Hub {
    pub(crate) fn new() -> Hub {
        Hub::default()
    }

    /// Reports all changes of the journal's entry `index`. Called by the apply thread: never blocks.
    pub(crate) fn publish<'a>(&self, index: u64, changes: impl IntoIterator<Item = Change<'a>>) {
        let changes = changes.into_iter();
        let changes: Vec<_> = changes
            .filter(|change| *change.invalidated != Invalidated::default())
            .collect();
        if changes.is_empty() {
            return;
        }
        let mut state = self.state.lock();
        state.latest = index;
        state.update_all(|session, pending| {
            for change in &changes {
                if change.is_upload && pending.changes.uploaded.len() < PENDING_MAX {
                    pending.add_uploaded(change.invalidated, index);
                    continue;
                }
                let is_own = change.author == Some(session);
                pending.add(change.invalidated, index, is_own);
                pending.is_urgent |= !(is_own && change.is_known);
            }
        });
    }

    /// Reports that anything may have changed up to the journal's entry `index`.
    pub(crate) fn publish_all(&self, index: u64) {
        let invalidated = &Invalidated {
            all: true,
            ..Invalidated::default()
        };
        let change = Change {
            invalidated,
            author: None,
            is_known: false,
            is_upload: false,
        };
        self.publish(index, [change]);
    }

    /// Ends leases for a reason that is not in the journal.
    pub(crate) fn invalidate(&self, invalidated: &Invalidated) {
        let mut state = self.state.lock();
        let latest = state.latest;
        state.update_all(|_, pending| {
            pending.add(invalidated, latest, false);
            // Without an index, it also applies to answers that are newer than the latest change.
            (pending.changes.index, pending.is_urgent) = (0, true);
        });
    }

    /// Tells the other subscribers that `author` has changed a name in a directory, unless they expect that.
    pub(crate) fn give_notice(
        &self,
        dir: Ino,
        author: Option<SessionId>,
        is_move: impl Fn() -> bool,
    ) -> Vec<Awaited> {
        let mut state = self.state.lock();
        state.noticed += 1;
        let now = Instant::now();
        let others = state.subscribers.iter();
        let others = others.filter(|(session, _)| Some(*session) != author);
        let notify = |(_, weak): &(SessionId, Weak<Subscriber>)| {
            let subscriber = weak.upgrade()?;
            let new = v1::Notice {
                dir: dir.0,
                serial: state.noticed,
                is_move: is_move(),
            };
            let mut notices = subscriber.notices.as_ref()?.lock();
            let serial = notices.cover(new, now);
            if serial == new.serial {
                subscriber.update(|pending| pending.add_notice(new));
            }
            let is_awaited = notices.is_awaited(serial);
            is_awaited.then(|| Awaited(weak.clone(), serial))
        };
        others.filter_map(notify).collect()
    }

    /// Starts a term. Clients may still trust the stream of a leader that has fallen silent, and get no notice from this one.
    /// So changes wait until the guard is dropped.
    pub(crate) fn succeed(&self) -> DropGuard {
        let succeeded = CancellationToken::new();
        *self.succeeded.lock() = succeeded.clone();
        succeeded.drop_guard()
    }

    /// Waits until each notice is confirmed, its stream has ended, or its subscriber counts as silent.
    pub(crate) async fn await_confirmations(&self, mut awaited: Vec<Awaited>) {
        let deadline = Instant::now() + NOTICE_PATIENCE;
        while !awaited.is_empty() {
            let confirmed = self.confirmed.notified();
            let is_overdue = Instant::now() >= deadline;
            awaited.retain(|Awaited(subscriber, serial)| {
                let subscriber = subscriber.upgrade();
                let Some(notices) = subscriber.as_ref().and_then(|it| it.notices.as_ref()) else {
                    return false;
                };
                let mut notices = notices.lock();
                if is_overdue {
                    notices.give_up(*serial, Instant::now());
                }
                notices.is_awaited(*serial)
            });
            if !awaited.is_empty() {
                let _ = timeout(HANG_UP, confirmed).await;
            }
        }
    }

    /// Resolves when the guard of [`Hub::succeed`] is dropped.
    pub(crate) async fn succession(&self) {
        let succeeded = self.succeeded.lock().clone();
        succeeded.cancelled().await;
    }

    /// Ends the wait for notices. `has_called`: the subscriber itself has done that.
    pub(crate) fn confirm(&self, session: SessionId, serials: &[u64], has_called: bool) {
        for subscriber in self.state.lock().of(session) {
            if let Some(mut notices) = subscriber.notices.as_ref().map(Mutex::lock) {
                notices.confirm(serials);
                if has_called {
                    notices.note_call(Instant::now());
                }
            }
        }
        if !serials.is_empty() {
            self.confirmed.notify_waiters();
        }
    }

    /// Reports the feature level of the cluster if it has changed.
    pub(crate) fn set_level(&self, level: Level) {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.level, level) != level {
            state.update_all(|_, pending| {
                pending.changes.level = level.0;
                pending.is_urgent = true;
            });
        }
    }

    /// The index by which a stream has reported everything that was published so far. Sends what waits for `session`.
    pub(crate) fn catch_up(&self, session: SessionId) -> u64 {
        let state = self.state.lock();
        for subscriber in state.of(session) {
            subscriber.update(|pending| pending.is_urgent |= !pending.is_empty());
        }
        state.latest
    }

    /// Whether a session has a stream here.
    pub(crate) fn is_watched_by(&self, session: SessionId) -> bool {
        self.state.lock().of(session).next().is_some()
    }

    /// The index of the last change that was published.
    pub(crate) fn latest(&self) -> u64 {
        self.state.lock().latest
    }

    /// Everything that is published after the call. The first message is sent at once, so that the subscriber
    /// knows when its subscription is active. `known`: the highest level that it knows.
    pub(crate) fn subscribe(
        &self,
        session: SessionId,
        known: Level,
        shutdown: Shutdown,
    ) -> impl Stream<Item = v1::Invalidation> + Send + 'static + use<> {
        let subscriber = Arc::new(Subscriber {
            pending: Mutex::default(),
            arrived: Notify::new(),
            notices: (known >= Level::OUTBOX).then(Mutex::default),
        });
        let (many, first) = {
            let mut state = self.state.lock();
            let first = v1::Invalidation {
                reported: state.latest,
                level: state.level.0,
                ..v1::Invalidation::default()
            };
            let subscribers = &mut state.subscribers;
            subscribers.retain(|(_, subscriber)| subscriber.strong_count() > 0);
            subscribers.push((session, Arc::downgrade(&subscriber)));
            (subscribers.len(), first)
        };
        let silence = silence(many);
        stream::unfold(
            (subscriber, shutdown, Some(first)),
            move |(subscriber, shutdown, first)| async move {
                let message = if let Some(first) = first {
                    first
                } else {
                    tokio::select! {
                        () = shutdown.begun() => return None,
                        message = subscriber.next(silence) => message,
                    }
                };
                Some((message, (subscriber, shutdown, None)))
            },
        )
    }
}

impl State {
    fn of(&self, session: SessionId) -> impl Iterator<Item = Arc<Subscriber>> {
        let own = self
            .subscribers
            .iter()
            .filter(move |(of, _)| *of == session);
        own.filter_map(|(_, subscriber)| subscriber.upgrade())
    }

    /// Changes what waits for each subscriber, and forgets those that have hung up.
    fn update_all(&mut self, change: impl Fn(SessionId, &mut Pending)) {
        self.subscribers.retain(|(session, subscriber)| {
            let Some(subscriber) = subscriber.upgrade() else {
                return false;
            };
            subscriber.update(|pending| change(*session, pending));
            true
        });
    }
}

impl Subscriber {
    /// Changes what waits, and wakes the stream if it has to send or to start its timer.
    fn update(&self, change: impl FnOnce(&mut Pending)) {
        let wakes = {
            let mut pending = self.pending.lock();
            let was_empty = pending.is_empty();
            change(&mut pending);
            pending.is_urgent || (was_empty && !pending.is_empty())
        };
        if wakes {
            self.arrived.notify_one();
        }
    }

    /// The next message, which may be a heartbeat.
    async fn next(&self, silence: Duration) -> v1::Invalidation {
        let due = tokio::time::sleep(silence);
        tokio::pin!(due);
        loop {
            {
                let mut pending = self.pending.lock();
                if pending.is_urgent {
                    return pending.take();
                }
                if !pending.is_empty() {
                    let at = due.deadline().min(Instant::now() + ECHO_DELAY);
                    due.as_mut().reset(at);
                }
            }
            tokio::select! {
                () = self.arrived.notified() => {}
                () = &mut due => return self.pending.lock().take(),
            }
        }
    }
}

impl Pending {
    fn is_empty(&self) -> bool {
        self.changes == v1::Invalidation::default()
    }

    fn add(&mut self, invalidated: &Invalidated, index: u64, own: bool) {
        let pending = &mut self.changes;
        pending.reported = index;
        if pending.all {
            return;
        }
        let held = pending.entries.len() + pending.inodes.len();
        let come = invalidated.entries.len() + invalidated.inodes.len();
        if invalidated.all || held + come > PENDING_MAX {
            *pending = v1::Invalidation {
                all: true,
                reported: index,
                level: pending.level,
                notices: std::mem::take(&mut pending.notices),
                ..v1::Invalidation::default()
            };
            self.is_urgent = true;
            return;
        }
        pending.index = index;
        pending
            .entries
            .extend(
                invalidated
                    .entries
                    .iter()
                    .map(|(parent, name)| v1::invalidation::Entry {
                        parent: parent.0,
                        name: name.clone().into_bytes(),
                        own,
                    }),
            );
        pending
            .inodes
            .extend(invalidated.inodes.iter().map(|ino| ino.0));
    }

    /// A subscriber that is too slow for it has to catch up in any case.
    fn add_notice(&mut self, notice: v1::Notice) {
        if self.changes.notices.len() < PENDING_MAX {
            self.changes.notices.push(notice);
        }
        self.is_urgent = true;
    }

    fn add_uploaded(&mut self, invalidated: &Invalidated, index: u64) {
        let inodes = invalidated.inodes.iter().map(|ino| ino.0);
        self.changes.uploaded.extend(inodes);
        self.changes.reported = index;
    }

    /// As many items as fit into a message.
    fn take(&mut self) -> v1::Invalidation {
        let pending = &mut self.changes;
        if pending.entries.len() + pending.inodes.len() <= MESSAGE_MAX {
            return std::mem::take(self).changes;
        }
        let entries = pending.entries.len().min(MESSAGE_MAX);
        let inodes = pending.inodes.len().min(MESSAGE_MAX - entries);
        v1::Invalidation {
            entries: pending.entries.drain(..entries).collect(),
            inodes: pending.inodes.drain(..inodes).collect(),
            index: pending.index,
            ..v1::Invalidation::default()
        }
    }
}

/// The heartbeat interval for this many streams.
fn silence(streams: usize) -> Duration {
    let streams = u32::try_from(streams).unwrap_or(u32::MAX);
    (Duration::from_secs(1) * streams / MOST).clamp(SHORTEST_SILENCE, HEARTBEAT)
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::Name;
    use futures::{FutureExt, StreamExt};

    const OWN: SessionId = SessionId(1);

    fn change(ino: u64, names: usize) -> Invalidated {
        let name = |i: usize| Name::new(format!("n{i}")).unwrap();
        let entries = (0..names).map(|i| (Ino(ino), name(i))).collect();
        Invalidated {
            entries,
            inodes: vec![Ino(ino)],
            all: false,
        }
    }

    fn publish(hub: &Hub, invalidated: &Invalidated, index: u64, author: Option<SessionId>) {
        let change = Change {
            invalidated,
            author,
            is_known: true,
            is_upload: false,
        };
        hub.publish(index, [change]);
    }

    #[tokio::test]
    async fn only_changes_of_the_session_are_flagged_and_catching_up_sends_them() {
        let hub = Hub::new();
        let mut stream = Box::pin(hub.subscribe(OWN, Level::HIGHEST, Shutdown::new()));
        stream.next().await;
        publish(&hub, &change(1, 1), 4, Some(OWN));
        publish(&hub, &Invalidated::default(), 5, None);
        assert_eq!(hub.catch_up(OWN), 4);
        let message = stream.next().now_or_never().flatten().unwrap();
        assert!(message.entries[0].own && message.reported == 4);
        publish(&hub, &change(1, 1), 6, Some(SessionId(2)));
        publish(&hub, &change(1, 1), 7, None);
        let message = stream.next().await.unwrap();
        assert!(message.entries.iter().all(|entry| !entry.own));
    }

    #[tokio::test]
    async fn a_new_level_is_reported_even_if_changes_are_lost() {
        let hub = Hub::new();
        let mut stream = Box::pin(hub.subscribe(OWN, Level::HIGHEST, Shutdown::new()));
        stream.next().await;
        hub.set_level(Level(1));
        hub.publish_all(9);
        let message = stream.next().await.unwrap();
        assert_eq!((message.all, message.level, message.reported), (true, 1, 9));
    }

    #[tokio::test]
    async fn subscribers_hear_what_is_published_after_they_came() {
        let hub = Hub::new();
        publish(&hub, &change(1, 1), 1, None);
        let mut stream = Box::pin(hub.subscribe(OWN, Level::HIGHEST, Shutdown::new()));
        let first = stream.next().await.unwrap();
        assert_eq!((first.inodes.len(), first.reported), (0, 1));
        publish(&hub, &change(2, 1), 7, None);
        publish(&hub, &change(3, 0), 8, None);
        let message = stream.next().await.unwrap();
        assert_eq!(message.inodes, [2, 3]);
        assert_eq!((message.entries.len(), message.index), (1, 8));
    }

    #[tokio::test]
    async fn only_what_a_subscriber_knows_is_delayed() {
        let hub = Hub::new();
        let [mut own, mut other] = [OWN, SessionId(2)]
            .map(|session| Box::pin(hub.subscribe(session, Level::HIGHEST, Shutdown::new())));
        own.next().await;
        other.next().await;
        publish(&hub, &change(1, 1), 1, Some(OWN));
        assert_eq!(other.next().now_or_never().flatten().unwrap().inodes, [1]);
        assert!(own.next().now_or_never().is_none());
        publish(&hub, &change(2, 1), 2, Some(SessionId(2)));
        assert_eq!(own.next().now_or_never().flatten().unwrap().inodes, [1, 2]);
        publish(&hub, &change(3, 1), 3, Some(OWN));
        let late = tokio::time::timeout(silence(1) / 2, own.next()).await;
        assert_eq!(late.unwrap().unwrap().inodes, [3]);
    }

    #[tokio::test]
    async fn a_slow_subscriber_gets_an_invalidation_of_everything() {
        let hub = Hub::new();
        let mut stream = Box::pin(hub.subscribe(OWN, Level::HIGHEST, Shutdown::new()));
        stream.next().await;
        for _ in 0..3 {
            publish(&hub, &change(1, PENDING_MAX / 2), 1, None);
        }
        let message = stream.next().await.unwrap();
        assert!(message.all && message.entries.is_empty());
        publish(&hub, &change(4, 0), 1, None);
        let message = stream.next().await.unwrap();
        assert_eq!((message.all, message.inodes), (false, vec![4]));
    }

    #[tokio::test]
    async fn large_changes_come_in_several_messages() {
        let hub = Hub::new();
        let mut stream = Box::pin(hub.subscribe(OWN, Level::HIGHEST, Shutdown::new()));
        stream.next().await;
        publish(&hub, &change(1, MESSAGE_MAX * 2), 1, None);
        let mut received = 0;
        while received < MESSAGE_MAX * 2 + 1 {
            let message = stream.next().await.unwrap();
            let items = message.entries.len() + message.inodes.len();
            assert!(items > 0 && items <= MESSAGE_MAX && message.index == 1);
            received += items;
            assert_eq!(message.reported == 1, received > MESSAGE_MAX * 2);
        }
    }

    #[test]
    fn heartbeats_of_many_streams_are_no_more_than_those_of_some() {
        let seconds = [1, 2_000, 3_000, 5_000, 50_000].map(|n| silence(n).as_secs());
        assert_eq!(seconds, [2, 2, 3, 5, 5]);
    }

    #[tokio::test]
    async fn silence_is_broken_by_heartbeats_and_the_end_by_shutdown() {
        let hub = Hub::new();
        let shutdown = Shutdown::new();
        let mut stream = Box::pin(hub.subscribe(OWN, Level::HIGHEST, shutdown.clone()));
        stream.next().await;
        let before = std::time::Instant::now();
        assert_eq!(stream.next().await.unwrap(), v1::Invalidation::default());
        assert!(before.elapsed() >= silence(1));
        shutdown.begin();
        assert_eq!(stream.next().await, None);
        drop(stream);
        publish(&hub, &change(1, 1), 1, None);
        assert!(hub.state.lock().subscribers.is_empty());
    }
}
