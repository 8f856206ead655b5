//! Asks a source for events, and acknowledges them once they are applied.

use super::apply::Applier;
use crate::error::{Error, Result};
use forebay_concurrency::Backoff;
use forebay_types::{Code, Side};
use forebay_ufs::{UnderStore, events::Delivery};
use forebay_ufs_spec::EventSource;
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::Semaphore,
    task::JoinSet,
    time::{Instant, sleep, sleep_until, timeout},
};

/// Most concurrent requests to a busy queue: one to SQS returns only ten messages.
const RECEIVERS: usize = 16;

/// Most deliveries that wait for their commit or acknowledgement.
const UNACKNOWLEDGED: usize = 1_024;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// Least time of a request that finds nothing, in case a service ignores long polling.
const IDLE: Duration = Duration::from_millis(100);

/// How long a leader that stops tries to write its last batch to the feed.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

struct Pump {
    applier: Arc<Applier>,
    unacknowledged: Arc<Semaphore>,
    /// Why the queue refuses acknowledgements.
    refusal: Mutex<Option<forebay_ufs::Error>>,
}

pub(super) fn start(applier: &Arc<Applier>) {
    if applier.subscription.source == EventSource::Webhook {
        return;
    }
    let pump = Arc::new(Pump {
        applier: applier.clone(),
        unacknowledged: Arc::new(Semaphore::new(UNACKNOWLEDGED)),
        refusal: Mutex::default(),
    });
    applier.shutdown.spawn_graceful(async move |stop| {
        let mut store = None;
        stop.run_until_cancelled(pump.run(&mut store)).await;
        if let (Some(feed), Some(store)) = (&pump.applier.subscription.feed, store)
            && !matches!(
                timeout(FLUSH_TIMEOUT, feed.flush(&*store)).await,
                Ok(Ok(()))
            )
        {
            let mount = &pump.applier.subscription.spec.path;
            tracing::warn!(
                mount,
                "cannot write the last changes to the feed: other clusters see them later"
            );
        }
    });
}

impl Pump {
    /// Keeps one request under way, and more while they find messages. `store` outlasts an unmount, for the last
    /// batch of the feed.
    async fn run(self: &Arc<Pump>, store: &mut Option<Arc<dyn UnderStore>>) {
        let mut running = JoinSet::new();
        let mut failures = 0;
        // Without waiting, so that the state of the source is known at once.
        running.spawn(self.clone().turn(false));
        while let Some(Ok(turn)) = running.join_next().await {
            *store = self.store().ok().or(store.take());
            let wanted = match &turn {
                Ok(true) => RECEIVERS.min(running.len() + 2),
                Ok(false) => 1,
                Err(error) => {
                    self.applier
                        .subscription
                        .health
                        .write()
                        .failed(error.to_string());
                    if running.is_empty() {
                        sleep(BACKOFF.after(failures + 1)).await;
                    }
                    1
                }
            };
            failures = if turn.is_ok() { 0 } else { failures + 1 };
            while running.len() < wanted {
                running.spawn(self.clone().turn(turn.is_ok()));
            }
        }
    }

    /// The primary store, with the present credentials.
    fn store(&self) -> Result<Arc<dyn UnderStore>> {
        let store = self
            .applier
            .sync
            .context
            .mounts
            .store(self.applier.subscription.mount)?;
        Ok(store.side(Side::Primary).unwrap_or(&store).clone())
    }

    /// Moves a delivery into the backlog. Returns whether it had messages of a queue.
    async fn turn(self: Arc<Pump>, wait: bool) -> Result<bool> {
        let room = self.unacknowledged.clone().acquire_owned().await;
        let (subscription, store) = (&self.applier.subscription, self.store()?);
        let started = Instant::now();
        let mut delivery = match (&subscription.feed, store.changes()) {
            (Some(feed), _) => feed.poll(&*store).await?,
            (None, Some(source)) => source.receive(wait).await?,
            (None, None) => {
                return Err(Error::new(
                    Code::Unsupported,
                    "the store has no such source of events",
                ));
            }
        };
        delivery.fault = delivery.fault.or_else(|| self.refusal.lock().clone());
        subscription.record(&delivery);
        let Delivery {
            events, receipts, ..
        } = delivery;
        let has_messages = !receipts.is_empty();
        if events.is_empty() && !has_messages {
            if wait && subscription.feed.is_none() {
                sleep_until(started + IDLE).await;
            }
            return Ok(false);
        }
        let (place, pump) = (subscription.enter(&events).await, self.clone());
        self.applier.shutdown.spawn(async move {
            let _room = room;
            if pump.applier.clone().apply(events, place).await
                && let Some(queue) = store.changes().filter(|_| has_messages)
            {
                let failure = queue.acknowledge(&receipts).await.err();
                *pump.refusal.lock() = failure.filter(|error| error.code == Code::PermissionDenied);
            }
        });
        Ok(has_messages)
    }
}
