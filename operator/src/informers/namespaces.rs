//! Watches chosen namespaces as if they were the whole cluster, which needs only RoleBindings.

use futures::{
    StreamExt,
    stream::{self, BoxStream, SelectAll},
};
use k8s_openapi::{ClusterResourceScope, NamespaceResourceScope};
use kube::{
    Api, Client, Resource,
    runtime::watcher::{self, Event},
};
use std::collections::BTreeSet;

pub(super) type Events<K> = BoxStream<'static, watcher::Result<Event<K>>>;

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

/// One stream of the watches that `start` returns. A store is replaced as a whole between `Init` and
/// `InitDone`, so all watches list again when one of them must.
pub(super) fn merge<K: Send + 'static>(
    start: impl Fn() -> Vec<Events<K>> + Send + 'static,
) -> Events<K> {
    let mut listing = start();
    if listing.len() == 1 {
        return listing.remove(0);
    }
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
}
