//! Runs reconcilers: each object is reconciled by one task at a time, and failures are retried with
//! exponential backoff.

pub(crate) mod cluster;
pub(crate) mod dataset;
pub(crate) mod erasure;
pub(crate) mod gate;
mod gateway_keys;
pub(crate) mod namespace;
mod related;
pub(crate) mod rewrite;
pub(crate) mod user_claim;
pub(crate) mod warmup;

use crate::{error::Result, metrics::Metrics, plan::name::Key};
use forebay_concurrency::Backoff;
use forebay_service::Shutdown;
use futures::{StreamExt, channel::mpsc, stream};
use kube::{
    Resource,
    runtime::{
        controller::{Action, Config, applier},
        reflector::{ObjectRef, Store},
    },
};
use parking_lot::Mutex;
use std::{collections::BTreeMap, convert::Infallible, fmt::Debug, sync::Arc, time::Duration};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_mins(1));
/// Interval in which all objects are reconciled again, in case an event was missed. It causes no
/// requests.
const RESYNC: Duration = Duration::from_mins(5);

/// Objects to reconcile.
#[derive(Clone, Debug)]
pub(crate) struct Queue<K: Resource<DynamicType = ()> + 'static> {
    sender: mpsc::UnboundedSender<ObjectRef<K>>,
}

impl<K: Resource<DynamicType = ()> + 'static> Queue<K> {
    /// A queue and its receiver.
    pub(crate) fn new() -> (Queue<K>, mpsc::UnboundedReceiver<ObjectRef<K>>) {
        let (sender, receiver) = mpsc::unbounded();
        (Queue { sender }, receiver)
    }

    /// Requests the reconciliation of an object.
    pub(crate) fn push(&self, key: &Key) {
        // The receiver is gone during shutdown.
        let _ = (self.sender).unbounded_send(ObjectRef::new(&key.name).within(&key.namespace));
    }
}

/// Reconciles objects of a kind until shutdown, and finishes those in progress.
pub(crate) async fn run<K, F, Fut>(
    kind: &'static str,
    concurrency: u16,
    store: Store<K>,
    queue: mpsc::UnboundedReceiver<ObjectRef<K>>,
    metrics: Arc<Metrics>,
    shutdown: Shutdown,
    reconcile: F,
) where
    K: Resource<DynamicType = ()> + Clone + Debug + Send + Sync + 'static,
    F: Fn(Arc<K>) -> Fut + Clone + Send + 'static,
    Fut: Future<Output = Result<Option<Duration>>> + Send + 'static,
{
    let failures: Arc<Mutex<BTreeMap<Key, u32>>> = Arc::default();
    let ended = shutdown.clone();
    let queue = queue
        .map(Ok::<_, Infallible>)
        .take_until(async move { ended.begun().await });
    let (counted, plans) = (Arc::clone(&failures), Arc::clone(&metrics));
    let results = applier(
        move |object: Arc<K>, _| {
            let (failures, metrics) = (Arc::clone(&counted), Arc::clone(&plans));
            let key = Key::of(&*object);
            let done = reconcile(object);
            Box::pin(async move {
                metrics.plan(kind);
                let requeue_after = done.await?;
                failures.lock().remove(&key);
                Ok(Action::requeue(requeue_after.unwrap_or(RESYNC)))
            })
        },
        move |object: Arc<K>, error: &crate::error::Error, _| {
            let key = Key::of(&*object);
            metrics.failure(kind, error.reason().as_str());
            let mut failures = failures.lock();
            let count = failures.entry(key.clone()).or_default();
            *count += 1;
            tracing::warn!(kind, object = %key, %error, failures = *count, "reconciling has failed; trying again");
            Action::requeue(BACKOFF.after(*count))
        },
        Arc::new(()),
        store,
        Box::pin(queue.chain(stream::empty())),
        Config::default().concurrency(concurrency),
    );
    results.for_each(|_| async {}).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_grows_and_is_bounded() {
        let backoffs = [1, 2, 5, 99].map(|n| BACKOFF.after(n).as_millis());
        assert_eq!(backoffs, [500, 1000, 8000, 60_000]);
    }
}
