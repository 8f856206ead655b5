//! Watches chosen namespaces as if they were the whole cluster, which needs only RoleBindings.

use crate::error::has_code;
use futures::{
    StreamExt,
    future::ready,
    stream::{self, BoxStream, SelectAll},
};
use k8s_openapi::{ClusterResourceScope, NamespaceResourceScope};
use kube::{
    Api, Client, Resource,
    runtime::watcher::{self, Event},
};
use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
};

pub(super) type Events<K> = BoxStream<'static, watcher::Result<Event<K>>>;

/// A namespace counts as empty after this many refused lists in a row, which take about a minute.
const REFUSALS: u32 = 50;

/// Whether a kind has namespaces.
pub(crate) trait Scope {
    /// The APIs that together have the objects of `namespaces`; without any, those of all namespaces.
    fn apis<K>(client: Client, namespaces: &BTreeSet<String>) -> Vec<Api<K>>
    where
        K: Resource<DynamicType = (), Scope = Self>;
}

impl Scope for ClusterResourceScope {
    fn apis<K>(client: Client, _: &BTreeSet<String>) -> Vec<Api<K>>
    where
        K: Resource<DynamicType = (), Scope = Self>,
    {
        vec![Api::all(client)]
    }
}

impl Scope for NamespaceResourceScope {
    fn apis<K>(client: Client, namespaces: &BTreeSet<String>) -> Vec<Api<K>>
    where
        K: Resource<DynamicType = (), Scope = Self>,
    {
        if namespaces.is_empty() {
            return vec![Api::all(client)];
        }
        namespaces
            .iter()
            .map(|name| Api::namespaced(client.clone(), name))
            .collect()
    }
}

/// Reports a namespace as empty while the operator may not list it: its RoleBinding is deleted with it, or by
/// its tenant, and that must not stop all others. `refusals` outlives the watch, so that the next one need not wait.
pub(super) fn empty_if_forbidden<K: Send + 'static>(
    watch: Events<K>,
    refusals: Arc<AtomicU32>,
) -> Events<K> {
    let mut is_given_up = false;
    let events = watch.filter_map(move |event| {
        ready(match &event {
            Err(watcher::Error::InitialListFailed(error))
                if has_code(error, 403) && !is_given_up =>
            {
                is_given_up = refusals.fetch_add(1, Relaxed) >= REFUSALS;
                Some(if is_given_up {
                    Ok(Event::InitDone)
                } else {
                    event
                })
            }
            Err(_) => Some(event),
            Ok(Event::Init) => (!is_given_up).then_some(event),
            Ok(_) => {
                refusals.store(0, Relaxed);
                Some(if is_given_up { Ok(Event::Init) } else { event })
            }
        })
    });
    events.boxed()
}

/// One stream of the watches that `start` returns. A store is replaced as a whole between `Init` and
/// `InitDone`, so all watches list again when one of them must.
pub(super) fn merge<K: Send + 'static>(
    start: impl Fn() -> Vec<Events<K>> + Send + 'static,
) -> Events<K> {
    let listing = start();
    let state = (start, listing, SelectAll::new());
    let events = stream::unfold(state, |(start, mut listing, mut watching)| async move {
        let event = loop {
            let Some(watch) = listing.last_mut() else {
                let event = watching.next().await?;
                if matches!(event, Ok(Event::Init)) {
                    (listing, watching) = (start(), SelectAll::new());
                }
                break event;
            };
            match watch.next().await? {
                Ok(Event::Init) => {}
                Ok(Event::InitDone) => {
                    watching.extend(listing.pop());
                    if listing.is_empty() {
                        break Ok(Event::InitDone);
                    }
                }
                event => break event,
            }
        };
        Some((event, (start, listing, watching)))
    });
    stream::iter([Ok(Event::Init)]).chain(events).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use Event::{Apply, Init, InitApply, InitDone};

    #[tokio::test]
    async fn every_list_contains_all_namespaces() {
        let watch = |events: Vec<Event<u8>>| {
            stream::iter(events)
                .map(Ok)
                .chain(stream::pending())
                .boxed()
        };
        let start = move || {
            vec![
                watch(vec![Init, InitApply(2), InitDone]),
                watch(vec![Init, InitApply(1), InitDone, Apply(3), Init]),
            ]
        };
        let events: Vec<_> = merge(start).take(9).map(Result::unwrap).collect().await;
        let list = "Init, InitApply(1), InitApply(2), InitDone";
        assert_eq!(format!("{events:?}"), format!("[{list}, Apply(3), {list}]"));
    }

    #[tokio::test]
    async fn a_forbidden_namespace_is_empty_until_it_can_be_listed() {
        let forbidden = || {
            let status = serde_json::from_str(r#"{"code": 403}"#).unwrap();
            [
                Ok(Init),
                Err(watcher::Error::InitialListFailed(kube::Error::Api(status))),
            ]
        };
        let events = (0..4)
            .flat_map(move |_| forbidden())
            .chain([Ok(Init), Ok(InitApply(1))]);
        let events = empty_if_forbidden(
            stream::iter(events).boxed(),
            Arc::new(AtomicU32::new(REFUSALS - 1)),
        );
        let events: Vec<_> = events.filter_map(|event| ready(event.ok())).collect().await;
        assert_eq!(format!("{events:?}"), "[Init, Init, InitDone, Init]");
    }
}
