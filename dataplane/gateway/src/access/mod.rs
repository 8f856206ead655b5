//! Which keys there are, and which buckets each of them reaches.

pub(crate) mod bucket;
pub(crate) mod follow;
pub(crate) mod key_file;

use bucket::Bucket;
use forebay_proto::v1::{GatewayAccess, gateway_access::Window};
use parking_lot::RwLock;
use s3s::{
    S3Result,
    auth::{S3Auth, SecretKey},
    s3_error,
};
use std::{
    cell::Cell,
    collections::{BTreeMap, HashMap},
    sync::Arc,
};
use tokio::sync::Semaphore;

/// Requests of one key at the same time.
const REQUESTS: usize = 512;

/// What an access key may do.
pub(crate) struct Key {
    pub(crate) id: String,
    secret: SecretKey,
    pub(crate) writable: bool,
    pub(crate) tenant: Arc<Tenant>,
    pub(crate) requests: Arc<Semaphore>,
}

pub(crate) struct Tenant {
    pub(crate) name: String,
    pub(crate) buckets: BTreeMap<String, Bucket>,
    /// The top-level directories of the tree are buckets, too.
    pub(crate) tree: Option<Tree>,
}

/// What is known of the whole tree.
pub(crate) struct Tree {
    /// The paths of the mounts that can be changed; `None`: any may be.
    pub(crate) writable: Option<Vec<String>>,
}

impl Tenant {
    fn new(name: String, windows: Vec<Window>, tree: Option<Tree>) -> Arc<Tenant> {
        let mut grouped = BTreeMap::<_, Vec<_>>::new();
        for window in windows {
            grouped
                .entry(window.bucket.clone())
                .or_default()
                .push(window);
        }
        let buckets = grouped
            .into_iter()
            .map(|(name, windows)| (name, Bucket::new(windows)));
        let buckets = buckets.collect();
        Arc::new(Tenant {
            name,
            buckets,
            tree,
        })
    }
}

/// The keys at present.
#[derive(Default)]
pub(crate) struct Directory {
    /// By their IDs. `None`: not known yet.
    keys: RwLock<Option<HashMap<String, Arc<Key>>>>,
    /// Why the masters refuse this gateway.
    refusal: RwLock<Option<String>>,
}

impl Directory {
    pub(crate) fn key(&self, id: &str) -> S3Result<Arc<Key>> {
        match self.keys.read().as_ref().map(|keys| keys.get(id)) {
            Some(Some(key)) => Ok(key.clone()),
            Some(None) => Err(s3_error!(
                InvalidAccessKeyId,
                "the gateway does not know this access key"
            )),
            None => Err(s3_error!(
                ServiceUnavailable,
                "the gateway has not got its keys yet"
            )),
        }
    }

    /// Why no request can succeed.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let waiting = || "waiting for the operator to send the keys".to_owned();
        let refusal = self.refusal.read().clone();
        refusal.or_else(|| self.keys.read().is_none().then(waiting))
    }

    /// `whole_tree`: what every tenant gets beside its windows.
    fn replace(&self, access: GatewayAccess, whole_tree: impl Fn() -> Option<Tree>) {
        let mut keys = self.keys.write();
        let mut new = HashMap::new();
        for given in access.tenants {
            let tenant = Tenant::new(given.name, given.windows, whole_tree());
            for key in given.keys {
                let before = keys.as_ref().and_then(|keys| keys.get(&key.id));
                let requests = before.map_or_else(
                    || Arc::new(Semaphore::new(REQUESTS)),
                    |it| it.requests.clone(),
                );
                let value = Key {
                    id: key.id.clone(),
                    secret: key.secret.into(),
                    writable: key.writable,
                    tenant: tenant.clone(),
                    requests,
                };
                new.insert(key.id, Arc::new(value));
            }
        }
        *keys = Some(new);
    }
}

tokio::task_local! {
    static ASKED: Cell<Option<String>>;
}

/// Also returns the ID of the key whose secret `s3s` has asked for during a call.
pub(crate) async fn noting_key<T>(call: impl Future<Output = T>) -> (T, Option<String>) {
    ASKED
        .scope(Cell::default(), async {
            (call.await, ASKED.with(Cell::take))
        })
        .await
}

/// Gives `s3s` the secrets.
pub(crate) struct Secrets(pub(crate) Arc<Directory>);

#[async_trait::async_trait]
impl S3Auth for Secrets {
    async fn get_secret_key(&self, id: &str) -> S3Result<SecretKey> {
        let _ = ASKED.try_with(|asked| asked.set(Some(id.to_owned())));
        Ok(self.0.key(id)?.secret.clone())
    }
}
