//! Sends invalidations to clients that cache metadata.
//!
//! A slow subscriber never blocks apply and never has more than [`PENDING_MAX`] items in memory: it loses
//! changes, and gets an invalidation of everything instead (`all`).
//!
//! Changes are sent at once. Only those that a subscriber has made itself, and knows all about, wait for others to join them.

use forebay_meta::Invalidated;
use forebay_proto::v1;
use forebay_service::Shutdown;
use forebay_types::SessionId;
use futures::{Stream, stream};
use parking_lot::Mutex;
use std::{
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::{sync::Notify, time::Instant};

/// How often an empty message is sent as a heartbeat while there are few streams …
const SHORTEST_SILENCE: Duration = Duration::from_secs(2);

/// … and while there are many. After a few missing heartbeats, clients close the stream and drop their caches.
pub const HEARTBEAT: Duration = Duration::from_secs(5);

/// Heartbeats per second of all streams together, as far as the longest interval allows.
const MOST: u32 = 1_000;

/// How long a change may wait that its subscriber knows already. The response to the change may have been lost.
const ECHO_DELAY: Duration = Duration::from_millis(10);

/// Most names and inodes that wait for a subscriber.
const PENDING_MAX: usize = 16_384;

/// Most items of a message: with names of 255 bytes it stays far below the limit of gRPC.
const MESSAGE_MAX: usize = 4_096;

#[derive(Default)]
pub(crate) struct Hub {
    subscribers: Mutex<Vec<Weak<Subscriber>>>,
}

struct Subscriber {
    session: SessionId,
    pending: Mutex<Pending>,
    arrived: Notify,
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

    /// Reports the changes of the journal's entry `index`. Called by the apply thread: never blocks.
    /// `known_to`: the session that learns all of them from the response to its operation.
    pub(crate) fn publish(
        &self,
        invalidated: &Invalidated,
        index: u64,
        known_to: Option<SessionId>,
    ) {
        if *invalidated == Invalidated::default() {
            return;
        }
        self.subscribers.lock().retain(|subscriber| {
            let Some(subscriber) = subscriber.upgrade() else {
                return false;
            };
            let wakes = {
                let mut pending = subscriber.pending.lock();
                let was_empty = pending.is_empty();
                pending.add(invalidated, index);
                pending.is_urgent |= known_to != Some(subscriber.session);
                was_empty || pending.is_urgent
            };
            if wakes {
                subscriber.arrived.notify_one();
            }
            true
        });
    }

    /// Everything that is published after the call. The first message is sent at once, so that the subscriber
    /// knows when its subscription is active.
    pub(crate) fn subscribe(
        &self,
        session: SessionId,
        shutdown: Shutdown,
    ) -> impl Stream<Item = v1::Invalidation> + Send + 'static + use<> {
        let subscriber = Arc::new(Subscriber {
            session,
            pending: Mutex::default(),
            arrived: Notify::new(),
        });
        let many = {
            let mut subscribers = self.subscribers.lock();
            subscribers.retain(|subscriber| subscriber.strong_count() > 0);
            subscribers.push(Arc::downgrade(&subscriber));
            subscribers.len()
        };
        let silence = silence(many);
        stream::unfold(
            (subscriber, shutdown, true),
            move |(subscriber, shutdown, first)| async move {
                let message = if first {
                    v1::Invalidation::default()
                } else {
                    tokio::select! {
                        () = shutdown.begun() => return None,
                        message = subscriber.next(silence) => message,
                    }
                };
                Some((message, (subscriber, shutdown, false)))
            },
        )
    }
}

impl Subscriber {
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

    fn add(&mut self, invalidated: &Invalidated, index: u64) {
        let pending = &mut self.changes;
        if pending.all {
            return;
        }
        let held = pending.entries.len() + pending.inodes.len();
        let come = invalidated.entries.len() + invalidated.inodes.len();
        if invalidated.all || held + come > PENDING_MAX {
            *pending = v1::Invalidation {
                all: true,
                ..v1::Invalidation::default()
            };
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
                    }),
            );
        pending
            .inodes
            .extend(invalidated.inodes.iter().map(|ino| ino.0));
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
            all: false,
            index: pending.index,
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
    use forebay_types::{Ino, Name};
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

    #[tokio::test]
    async fn subscribers_hear_what_is_published_after_they_came() {
        let hub = Hub::new();
        hub.publish(&change(1, 1), 1, None);
        let mut stream = Box::pin(hub.subscribe(OWN, Shutdown::new()));
        assert_eq!(stream.next().await.unwrap(), v1::Invalidation::default());
        hub.publish(&change(2, 1), 7, None);
        hub.publish(&change(3, 0), 8, None);
        let message = stream.next().await.unwrap();
        assert_eq!(message.inodes, [2, 3]);
        assert_eq!((message.entries.len(), message.index), (1, 8));
    }

    #[tokio::test]
    async fn only_what_a_subscriber_knows_is_delayed() {
        let hub = Hub::new();
        let [mut own, mut other] =
            [OWN, SessionId(2)].map(|session| Box::pin(hub.subscribe(session, Shutdown::new())));
        own.next().await;
        other.next().await;
        hub.publish(&change(1, 1), 1, Some(OWN));
        assert_eq!(other.next().now_or_never().flatten().unwrap().inodes, [1]);
        assert!(own.next().now_or_never().is_none());
        hub.publish(&change(2, 1), 2, Some(SessionId(2)));
        assert_eq!(own.next().now_or_never().flatten().unwrap().inodes, [1, 2]);
        hub.publish(&change(3, 1), 3, Some(OWN));
        let late = tokio::time::timeout(silence(1) / 2, own.next()).await;
        assert_eq!(late.unwrap().unwrap().inodes, [3]);
    }

    #[tokio::test]
    async fn a_slow_subscriber_gets_an_invalidation_of_everything() {
        let hub = Hub::new();
        let mut stream = Box::pin(hub.subscribe(OWN, Shutdown::new()));
        stream.next().await;
        for _ in 0..3 {
            hub.publish(&change(1, PENDING_MAX / 2), 1, None);
        }
        let message = stream.next().await.unwrap();
        assert!(message.all && message.entries.is_empty());
        hub.publish(&change(4, 0), 1, None);
        let message = stream.next().await.unwrap();
        assert_eq!((message.all, message.inodes), (false, vec![4]));
    }

    #[tokio::test]
    async fn large_changes_come_in_several_messages() {
        let hub = Hub::new();
        let mut stream = Box::pin(hub.subscribe(OWN, Shutdown::new()));
        stream.next().await;
        hub.publish(&change(1, MESSAGE_MAX * 2), 1, None);
        let mut received = 0;
        while received < MESSAGE_MAX * 2 + 1 {
            let message = stream.next().await.unwrap();
            let items = message.entries.len() + message.inodes.len();
            assert!(items > 0 && items <= MESSAGE_MAX && message.index == 1);
            received += items;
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
        let mut stream = Box::pin(hub.subscribe(OWN, shutdown.clone()));
        stream.next().await;
        let before = std::time::Instant::now();
        assert_eq!(stream.next().await.unwrap(), v1::Invalidation::default());
        assert!(before.elapsed() >= silence(1));
        shutdown.begin();
        assert_eq!(stream.next().await, None);
        drop(stream);
        hub.publish(&change(1, 1), 1, None);
        assert!(hub.subscribers.lock().is_empty());
    }
}
