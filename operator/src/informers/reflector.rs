//! Watches objects of a kind, keeps them in memory, and reports changes.

use crate::{
    informers::{
        namespaces::{Events, Scope, empty_if_forbidden, merge},
        unreadable::Unreadables,
    },
    metrics::Metrics,
};
use forebay_crds::unobserved;
use forebay_service::Shutdown;
use futures::{Stream, StreamExt};
use kube::{
    Api, Resource, ResourceExt,
    core::{DeserializeGuard, PartialObjectMeta, object::HasStatus},
    runtime::{
        WatchStreamExt,
        reflector::{self, Lookup, ObjectRef, Store, store::Writer},
        watcher::{self, Event},
    },
};
use serde::de::DeserializeOwned;
use std::{collections::BTreeSet, fmt::Debug, hash::Hash, sync::Arc};

/// Starts watches.
pub(crate) struct Reflector<'a> {
    /// Empty: all.
    pub(crate) namespaces: &'a BTreeSet<String>,
    pub(crate) shutdown: &'a Shutdown,
    pub(crate) metrics: &'a Arc<Metrics>,
    pub(crate) unreadable: &'a Arc<Unreadables>,
}

/// Called for every object that was created, changed or deleted.
pub(crate) trait Listener<K>: Fn(&K) + Send + 'static {}
impl<K, F: Fn(&K) + Send + 'static> Listener<K> for F {}

impl Reflector<'_> {
    /// Watches objects, and keeps them without the fields that `shrink` removes.
    pub(crate) fn objects<K>(
        &self,
        client: kube::Client,
        config: watcher::Config,
        shrink: fn(&mut K),
        changed: impl Listener<K>,
    ) -> Store<K>
    where
        K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
        K::Scope: Scope,
    {
        self.selected(client, config, |_| true, shrink, changed)
    }

    /// Watches all objects and keeps those that `wanted` selects, where no label selector can.
    pub(crate) fn selected<K>(
        &self,
        client: kube::Client,
        config: watcher::Config,
        wanted: fn(&K) -> bool,
        shrink: fn(&mut K),
        changed: impl Listener<K>,
    ) -> Store<K>
    where
        K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
        K::Scope: Scope,
    {
        let (store, writer) = reflector::store();
        let events = self.events::<DeserializeGuard<K>>(client, config);
        let (unreadable, former) = (Arc::clone(self.unreadable), store.clone());
        // An object that cannot be read must not end the watch.
        let events = events.filter_map(move |event| {
            let event = event.map(|event| unreadable.filter(event, &former));
            let event = event.transpose();
            let event =
                event.and_then(|event| event.map(|event| select(event, wanted)).transpose());
            std::future::ready(event)
        });
        self.keep(events, store, writer, shrink, changed)
    }

    /// Watches metadata only.
    pub(crate) fn metadata<K>(
        &self,
        client: kube::Client,
        config: watcher::Config,
        changed: impl Listener<PartialObjectMeta<K>>,
    ) -> Store<PartialObjectMeta<K>>
    where
        K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
        K::Scope: Scope,
    {
        let events = self.events::<PartialObjectMeta<K>>(client, config);
        let (store, writer) = reflector::store();
        self.keep(
            events,
            store,
            writer,
            |object| object.metadata.managed_fields = None,
            changed,
        )
    }

    fn events<K>(&self, client: kube::Client, config: watcher::Config) -> Events<K>
    where
        K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + 'static,
        K::Scope: Scope,
    {
        let apis = K::Scope::apis(client, self.namespaces);
        let watch = move |api: &Api<K>| {
            watcher::watcher(api.clone(), config.clone())
                .default_backoff()
                .boxed()
        };
        if let [api] = &apis[..] {
            return watch(api);
        }
        let apis: Vec<_> = apis.into_iter().map(|api| (api, Arc::default())).collect();
        merge(move || {
            apis.iter()
                .map(|(api, refusals)| empty_if_forbidden(watch(api), Arc::clone(refusals)))
                .collect()
        })
    }

    fn keep<K>(
        &self,
        events: impl Stream<Item = watcher::Result<Event<K>>> + Send + 'static,
        store: Store<K>,
        mut writer: Writer<K>,
        shrink: fn(&mut K),
        changed: impl Listener<K>,
    ) -> Store<K>
    where
        K: Resource<DynamicType = ()> + Clone + Send + Sync + 'static,
        K: Lookup<DynamicType = ()>,
        ObjectRef<K>: Hash + Eq,
    {
        let (reader, metrics) = (store.clone(), Arc::clone(self.metrics));
        self.shutdown.spawn(async move {
            let mut events = Box::pin(events);
            let mut before: Vec<Arc<K>> = Vec::new();
            let kind = <K as Resource>::kind(&());
            while let Some(event) = events.next().await {
                let event = match event {
                    Ok(event) => event.modify(shrink),
                    Err(error) => {
                        metrics.watch_failed();
                        tracing::warn!(%kind, %error, "a watch has failed; restarting it");
                        continue;
                    }
                };
                if matches!(event, Event::Init) {
                    before = reader.state();
                }
                writer.apply_watcher_event(&event);
                match &event {
                    Event::Apply(object) | Event::Delete(object) => changed(object),
                    Event::InitDone => {
                        reader.state().iter().for_each(|object| changed(object));
                        // No event reports those that were deleted in between.
                        let gone = before.drain(..);
                        gone.filter(|object| reader.get(&ObjectRef::from_obj(object)).is_none())
                            .for_each(|object| changed(&object));
                    }
                    Event::Init | Event::InitApply(_) => {}
                }
            }
        });
        store
    }
}

/// The event, if its object is wanted. One that no longer is counts as deleted.
fn select<K>(event: Event<K>, wanted: fn(&K) -> bool) -> Option<Event<K>> {
    match event {
        Event::Apply(object) if !wanted(&object) => Some(Event::Delete(object)),
        Event::InitApply(object) if !wanted(&object) => None,
        event => Some(event),
    }
}

/// Removes the managed fields, which nothing reads.
pub(crate) fn without_managed_fields<K: ResourceExt>(object: &mut K) {
    object.meta_mut().managed_fields = None;
}

/// Also removes the status that the API server has set because there is none.
pub(crate) fn without_default_status<K>(object: &mut K)
where
    K: ResourceExt + HasStatus,
    K::Status: DeserializeOwned + PartialEq,
{
    without_managed_fields(object);
    let unobserved = serde_json::from_value(unobserved()).ok();
    if *object.status_mut() == unobserved {
        *object.status_mut() = None;
    }
}
