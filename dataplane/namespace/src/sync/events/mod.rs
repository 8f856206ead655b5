//! Follows the events of under stores on the leader (`docs/guides/events.md`).
//!
//! ```text
//! queue, inotify, feed ── pump ──┐                  ┌ hints: the deepest known directory and a name
//!                                ├─ backlog ─ apply ┤
//! webhook ── Admin.Changed ──────┘                  └ compare: asks the store, and commits the answer
//! ```
//!
//! An event only selects what is compared with the store. `health` decides how long a comparison stays valid in
//! return, and `announce` gives the changes of this cluster's clients to the feed. Nothing is in the journal: a new
//! leader extends no comparison that its predecessor has made.

mod announce;
mod apply;
mod compare;
mod health;
mod hints;
mod pump;
mod subscription;

use async_trait::async_trait;
use forebay_types::{Ino, Name};
pub(super) use subscription::{Subscription, Subscriptions, Unlocked};

use self::apply::Applier;
use super::Sync;
use crate::error::{Error, Result};
use forebay_meta::Invalidated;
use forebay_proto::v1;
use forebay_service::webhook::MAX_BODY;
use forebay_types::{Code, MountId};
use forebay_ufs::events::Scope;
use forebay_ufs_spec::EventSource;
use parking_lot::Mutex;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// How often the health of the sources is judged.
const TICK: Duration = Duration::from_millis(500);

/// Least time between two invalidations of all leases, which also hit the mounts of other tenants.
const INVALIDATION_INTERVAL: Duration = Duration::from_secs(10);

/// The changes that this leader makes to stores, which cause events, too.
#[async_trait]
pub trait OwnChanges: Send + std::marker::Sync {
    /// Waits for the changes of these names that are under way.
    async fn finish(&self, names: &[(Ino, &Name)]);
}

/// The mounts with events, during one term.
pub struct Events {
    sync: Sync,
    own: Arc<dyn OwnChanges>,

    appliers: Mutex<HashMap<MountId, Arc<Applier>>>,
}

impl Events {
    pub fn start(sync: Sync, own: Arc<dyn OwnChanges>) -> Arc<Events> {
        sync.context
            .journal
            .observe(Arc::<Subscriptions>::downgrade(&sync.context.subscriptions));
        let events = Arc::new(Events {
            sync,
            own,
            appliers: Mutex::default(),
        });
        events.reconcile();
        events.sync.shutdown.spawn(events.clone().supervise());
        events
    }

    /// Starts and stops sources as the mount table says.
    pub fn reconcile(&self) {
        let context = &self.sync.context;
        let mut appliers = self.appliers.lock();
        appliers.retain(|id, applier| {
            let row = context.meta.mount(*id);
            let stays = row.is_some_and(|row| applier.subscription.serves(&row.spec));
            if !stays {
                applier.shutdown.begin();
                context.subscriptions.remove(*id);
            }
            stays
        });
        for (id, row) in context.mounts.rows() {
            if !appliers.contains_key(&id)
                && let Some(source) = EventSource::of(&row.spec)
            {
                let metrics = context.metrics.events.of(&row.spec.path);
                let subscription = Arc::new(Subscription::new(
                    id,
                    row.spec,
                    source,
                    metrics,
                    context.journal.clone(),
                ));
                context.subscriptions.insert(subscription.clone());
                let applier = Applier::new(subscription, &self.sync, &self.own);
                pump::start(&applier);
                appliers.insert(id, applier);
            }
        }
    }

    /// Adds what was posted to the webhook of a mount to its backlog.
    pub fn post(&self, path: &str, body: &[u8]) -> Result<()> {
        let is_meant = |applier: &&Arc<Applier>| {
            applier.subscription.spec.path == path
                && applier.subscription.source == EventSource::Webhook
        };
        let Some(applier) = self.appliers.lock().values().find(is_meant).cloned() else {
            let text = format!("no mount at '{path}' has the option events=webhook");
            return Err(Error::new(Code::NotFound, text));
        };
        if body.len() > MAX_BODY {
            let text = "the notification is larger than 1 MiB: send fewer events at once";
            return Err(Error::new(Code::InvalidArgument, text));
        }
        let subscription = &applier.subscription;
        let delivery = Scope::of(&subscription.spec.uri)?
            .read(body)
            .inspect_err(|_| {
                subscription.metrics.malformed.inc();
            })?;
        let place = subscription.try_enter(&delivery.events)?;
        subscription.record(&delivery);
        let applied = applier.clone().apply(delivery.events, place);
        applier.shutdown.spawn(async move {
            applied.await;
        });
        Ok(())
    }

    pub fn status(&self, mount: MountId) -> Option<v1::EventStatus> {
        Some(self.appliers.lock().get(&mount)?.subscription.status())
    }

    async fn supervise(self: Arc<Events>) {
        let mut must_invalidate = false;
        let mut not_before = Instant::now();
        loop {
            sleep(TICK).await;
            self.reconcile();
            for applier in self.appliers.lock().values() {
                let verdict = applier
                    .subscription
                    .judge(self.sync.context.journal.now_ns());
                must_invalidate |= verdict.ends_leases;
                if verdict.wants_sample {
                    applier.shutdown.spawn(applier.clone().sample());
                }
            }
            if must_invalidate && Instant::now() >= not_before {
                (must_invalidate, not_before) = (false, Instant::now() + INVALIDATION_INTERVAL);
                self.sync.context.journal.invalidate(&Invalidated {
                    all: true,
                    ..Invalidated::default()
                });
            }
        }
    }
}
