//! The under store of a mount, opened on first use, because its credentials are not part of the
//! topology.

use crate::activity::Activity;
use forebay_client::{Error, Master, Result};
use forebay_proto::v1::CredentialsRequest;
use forebay_types::{Code, LiveFiles, MountId, Sealed, SealedId, ShownMount, error::chain};
use forebay_ufs::{StoreId, UnderStore, UnderStores};
use futures::{
    FutureExt,
    future::{BoxFuture, Shared},
};
use parking_lot::Mutex;
use std::{
    fmt,
    sync::Arc,
    time::{Duration, Instant},
};

/// How long a failure is returned to all callers before the next attempt.
const RETRY: Duration = Duration::from_secs(1);

type Opened = Result<Arc<dyn UnderStore>>;

/// Opens the under store of a mount.
pub type OpenStore = Arc<dyn Fn(MountId, ShownMount) -> BoxFuture<'static, Opened> + Send + Sync>;

/// An attempt to open a store, shared by all callers, and when it started.
type Attempt = (Instant, Shared<BoxFuture<'static, Opened>>);

/// A mount and its under store.
pub struct MountedStore {
    pub(super) id: MountId,
    pub(crate) generation: u64,
    pub(crate) live: LiveFiles,
    spec: ShownMount,
    stores: Vec<StoreId>,
    open: OpenStore,
    attempt: Mutex<Option<Attempt>>,
}

impl fmt::Debug for MountedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MountedStore")
            .field("id", &self.id)
            .field("spec", &self.spec)
            .finish_non_exhaustive()
    }
}

impl MountedStore {
    pub fn new(id: MountId, spec: ShownMount, open: OpenStore) -> MountedStore {
        MountedStore {
            id,
            generation: forebay_ufs::generation(&spec),
            live: LiveFiles::of(&spec).unwrap_or_default(),
            stores: StoreId::of(&spec),
            spec,
            open,
            attempt: Mutex::default(),
        }
    }

    /// The entry in the mount table.
    pub(crate) fn spec(&self) -> &ShownMount {
        &self.spec
    }

    /// The service of its first store with this URI.
    pub(crate) fn service_of(&self, uri: &str) -> &str {
        let store = self.stores.iter().find(|store| store.uri == uri);
        store.map_or("", |store| &store.service)
    }

    /// Whether one of its stores is the one that a file was written for.
    pub(crate) fn has_store(&self, uri: &str, service: &str) -> bool {
        self.stores.iter().any(|store| store.is(uri, service))
    }

    /// `Stale`: the masters have newer settings.
    pub(super) async fn store(&self) -> Opened {
        let attempt = {
            let mut last = self.attempt.lock();
            let usable = last.as_ref().filter(|(started, attempt)| {
                !matches!(attempt.peek(), Some(Err(_))) || started.elapsed() < RETRY
            });
            if let Some((_, attempt)) = usable {
                attempt.clone()
            } else {
                let attempt = (self.open)(self.id, self.spec.clone()).shared();
                *last = Some((Instant::now(), attempt.clone()));
                attempt
            }
        };
        attempt.await
    }
}

/// Opens under stores with the credentials from `master`.
pub(crate) fn opener(
    master: Master,
    under_stores: UnderStores,
    activity: Arc<Activity>,
) -> OpenStore {
    let under_stores = Arc::new(under_stores);
    Arc::new(move |id, spec| {
        let master = master.clone();
        let under_stores = under_stores.clone();
        let activity = activity.clone();
        async move {
            let path = spec.path.clone();
            let opened = async {
                let credentials = match &spec.credentials {
                    Some(wanted) => Some(fetch(&master, id, wanted).await?),
                    None => None,
                };
                let spec = spec.with(credentials);
                under_stores
                    .open(&spec)
                    .inspect(|store| {
                        activity.requests.watch(id, store);
                        activity
                            .secondaries
                            .watch_store(id, spec.secondary(), &**store);
                    })
                    .map_err(|error| Error::new(error.code, chain(&error)))
            };
            opened.await.map_err(|error| {
                let text = format!("mount {path}: {error}");
                tracing::error!("{text}");
                Error::new(error.code, text)
            })
        }
        .boxed()
    })
}

async fn fetch(master: &Master, id: MountId, wanted: &SealedId) -> Result<Sealed> {
    let ask = || {
        let mut registry = master.registry();
        async move {
            let request = CredentialsRequest { mount: id.0 };
            registry.credentials(request).await
        }
    };
    let sealed = match master.retrying("credentials", ask).await {
        Err(error) if error.code == Code::NotFound => None,
        answer => Some(Sealed(answer?.into_inner().credentials)),
    };
    // Others may be credentials for another endpoint, which must not see them.
    let changed = || Error::new(Code::Stale, "the settings of the mount have just changed");
    sealed
        .filter(|sealed| sealed.id() == *wanted)
        .ok_or_else(changed)
}
