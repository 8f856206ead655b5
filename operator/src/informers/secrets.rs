//! Watches the Secrets that CacheClusters and Datasets refer to, each by name.
//!
//! A watch of the whole kind would need permission to read every Secret, and keep them all in
//! memory. This needs a connection to the API server per Secret, and a request every five minutes.

use crate::{
    informers::Queues,
    plan::{
        dataset,
        name::{Key, uid},
        secret::{Contents, SecretState},
    },
};
use forebay_service::Shutdown;
use forebay_types::Credentials;
use futures::StreamExt;
use k8s_openapi::api::core::v1::Secret;
use kube::{
    Api, Client,
    runtime::{WatchStreamExt, watcher},
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use tokio::sync::watch;

/// An object that refers to a Secret.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum User {
    Cluster(Key),
    Dataset(Key),
}

/// The Secrets that are watched.
#[derive(Clone)]
pub(crate) struct Secrets {
    shared: Arc<Shared>,
}

struct Shared {
    client: Client,
    queues: Queues,
    /// Notified of changes of the Secrets of CacheClusters, which include the keys of gateways.
    access: watch::Sender<()>,
    shutdown: Shutdown,
    watched: Mutex<BTreeMap<Key, WatchedSecret>>,
}

struct WatchedSecret {
    seen: SecretState,
    users: BTreeSet<User>,
    task: Shutdown,
}

impl Secrets {
    pub(crate) fn new(
        client: Client,
        queues: Queues,
        access: watch::Sender<()>,
        shutdown: Shutdown,
    ) -> Secrets {
        Secrets {
            shared: Arc::new(Shared {
                client,
                queues,
                access,
                shutdown,
                watched: Mutex::default(),
            }),
        }
    }

    /// Replaces the Secrets to which `user` refers, and returns their states.
    pub(crate) fn refer(&self, user: &User, to: &BTreeSet<Key>) -> BTreeMap<Key, SecretState> {
        let mut watched = self.shared.watched.lock();
        watched.retain(|key, secret| {
            if !to.contains(key) {
                secret.users.remove(user);
            }
            let used = !secret.users.is_empty();
            if !used {
                secret.task.begin();
            }
            used
        });
        let referred = to.iter().map(|key| {
            let secret = watched.entry(key.clone()).or_insert_with(|| WatchedSecret {
                seen: SecretState::Loading,
                users: BTreeSet::new(),
                task: self.watch(key.clone()),
            });
            secret.users.insert(user.clone());
            (key.clone(), secret.seen.clone())
        });
        referred.collect()
    }

    /// The state of a Secret. It is loading until an object refers to it.
    pub(crate) fn get(&self, key: &Key) -> SecretState {
        let watched = self.shared.watched.lock();
        let seen = watched.get(key).map(|secret| secret.seen.clone());
        seen.unwrap_or(SecretState::Loading)
    }

    fn watch(&self, key: Key) -> Shutdown {
        let part = self.shared.shutdown.part();
        let (shared, task) = (Arc::clone(&self.shared), part.clone());
        part.spawn(async move {
            let api: Api<Secret> = Api::namespaced(shared.client.clone(), &key.namespace);
            let events = watcher::watch_object(api, &key.name).default_backoff();
            let mut events = Box::pin(events);
            while let Some(event) = events.next().await {
                let seen = match event {
                    Ok(None) => SecretState::Absent,
                    Ok(Some(secret)) => SecretState::Present(Arc::new(contents(secret))),
                    Err(error) => match refusal(&error) {
                        Some(why) => SecretState::Unreadable(why),
                        // Keep the last known state.
                        None => continue,
                    },
                };
                if !shared.update(&key, seen, &task) {
                    return;
                }
            }
        });
        part
    }
}

impl Shared {
    /// Returns false once no object refers to it.
    fn update(&self, key: &Key, seen: SecretState, task: &Shutdown) -> bool {
        let mut watched = self.watched.lock();
        let Some(secret) = watched.get_mut(key).filter(|_| !task.has_begun()) else {
            return false;
        };
        secret.seen = seen;
        for user in &secret.users {
            match user {
                User::Cluster(key) => {
                    self.access.send_replace(());
                    self.queues.clusters.push(key);
                }
                User::Dataset(key) => self.queues.datasets.push(key),
            }
        }
        true
    }
}

fn contents(secret: Secret) -> Contents {
    let uid = uid(&secret);
    let data = secret.data.unwrap_or_default().into_iter();
    Contents {
        uid,
        version: secret.metadata.resource_version,
        labels: secret.metadata.labels.unwrap_or_default(),
        annotations: secret.metadata.annotations.unwrap_or_default(),
        data: data.map(|(name, value)| (name, value.0)).collect(),
    }
}

/// The message of the API server if the operator may not read the Secret.
fn refusal(error: &watcher::Error) -> Option<String> {
    let (watcher::Error::InitialListFailed(error) | watcher::Error::WatchStartFailed(error)) =
        error
    else {
        return None;
    };
    match error {
        kube::Error::Api(status) if status.code == 403 => Some(format!(
            "{}: allow the operator to list and watch the Secret",
            status.message
        )),
        _ => None,
    }
}

impl SecretState {
    /// As credentials, without values that are not text.
    pub(crate) fn credentials(&self) -> dataset::Secret {
        match self {
            SecretState::Loading => dataset::Secret::Loading,
            SecretState::Absent => dataset::Secret::Absent,
            SecretState::Unreadable(why) => dataset::Secret::Unreadable(why.clone()),
            SecretState::Present(contents) => {
                let texts = contents.data.iter().filter_map(|(name, value)| {
                    Some((name.clone(), String::from_utf8(value.clone()).ok()?))
                });
                dataset::Secret::Present(Credentials::new(texts.collect()))
            }
        }
    }
}
