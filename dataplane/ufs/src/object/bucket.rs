//! Requests about the objects of a bucket, repeated after transient failures.

use super::{
    generation,
    headers::{fingerprint, is_weak, modified_ns, text},
    protocol::{Adaptation, Route, failure},
    refusal::{Operation, Refusal},
    request::{Draft, ListQuery},
    versions::{Version, Versions},
    xml::{self, BadAnswer, Listing, Page},
};
use crate::{
    counter::Counter,
    error::{Error, Result},
    http::client::Response,
    location::Location,
    options::Options,
    retry::{Attempts, Failure, Retry, RetryPolicy},
    under_store::Object,
};
use bytes::Bytes;
use forebay_types::{Code, mount_option::FROZEN};
use http::{
    HeaderMap, Method, StatusCode,
    header::{CONTENT_LENGTH, ETAG, LAST_MODIFIED},
};
use parking_lot::{Mutex, RwLock};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};
use tokio::sync::OnceCell;

/// Maximum size of a listing in bytes: 5000 keys of 1 KiB with every byte encoded, and some room.
pub(super) const MAX_LISTING: usize = 24 << 20;
/// Maximum size of an error document in bytes.
pub(super) const MAX_ERROR_DOCUMENT: usize = 64 << 10;

/// A bucket, or the part of it below a prefix.
pub(crate) struct Bucket {
    /// `s3://bucket`, for messages.
    pub(super) root: String,
    /// The prefix of every key of the mount.
    pub(crate) base: Bytes,
    route: RwLock<Arc<Route>>,
    pub(crate) policy: RetryPolicy,
    pub(crate) counter: Counter,
    /// An object that was there when [`Bucket::alive`] looked.
    known: Mutex<Option<Bytes>>,
    /// Whether the store URL-encodes keys without saying so; found out when a key looks like it.
    encodes_keys: OnceCell<bool>,
    /// The store refuses `If-Match` with the present etag: only responses can be compared.
    pub(super) rejects_conditions: AtomicBool,
    /// It has shown directories as objects whose keys do not end in `/`.
    pub(super) has_folders: AtomicBool,
    pub(super) checksums: Mutex<super::checksum::Checksums>,
    /// Set in a frozen mount.
    pub(super) versions: Option<Versions>,
    pub(super) archived: Mutex<super::archive::Archived>,
    pub(super) hashed: super::escapes::HashedNames,
}

/// In the extensions of a response: whether its request had a condition.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Conditional(bool);

impl Bucket {
    /// The bucket that `location` names. Sends no request.
    pub(crate) fn new(location: &Location, options: &Options, route: Route) -> Bucket {
        Bucket {
            root: location.root(),
            base: Bytes::copy_from_slice(location.prefix.as_bytes()),
            route: RwLock::new(Arc::new(route)),
            policy: RetryPolicy::new(options.number("retries"), options.number("retry_budget")),
            counter: Counter::default(),
            known: Mutex::default(),
            encodes_keys: OnceCell::new(),
            rejects_conditions: AtomicBool::new(false),
            has_folders: AtomicBool::new(false),
            archived: Mutex::default(),
            hashed: super::escapes::HashedNames::default(),
            checksums: Mutex::default(),
            versions: options.text(FROZEN).map(|_| Versions::default()),
        }
    }

    /// The URI of an absolute key, for messages.
    pub(crate) fn uri(&self, key: &[u8]) -> String {
        let key = String::from_utf8_lossy(key);
        format!("{}/{}", self.root, key.escape_debug())
    }

    /// Signs and sends a request.
    pub(super) async fn send(&self, route: &Route, request: Draft) -> Result<Response, Failure> {
        self.send_by(&*route.protocol, &route.client, request).await
    }

    /// Signs a request with `protocol`, and sends it with `client`.
    pub(super) async fn send_by(
        &self,
        protocol: &dyn super::protocol::Protocol,
        client: &Arc<crate::http::client::Client>,
        mut request: Draft,
    ) -> Result<Response, Failure> {
        let signed = protocol.sign(client.endpoint(), &mut request).await;
        signed.map_err(|error| Failure {
            retry: if error.code.is_transient() {
                Retry::Backoff
            } else {
                Retry::Never
            },
            error,
        })?;
        let patience = request.patience;
        let is_condition = |name: &http::HeaderName| name.as_str().contains("if-");
        let condition = Conditional(request.headers.keys().any(is_condition));
        let request = request.finish(client.host()).map_err(Failure::permanent)?;
        let mut response = client.send(request, patience).await?;
        response.head.extensions.insert(condition);
        Ok(response)
    }

    pub(super) fn route(&self) -> Arc<Route> {
        self.route.read().clone()
    }

    /// The failure that a response other than a success stands for.
    pub(super) async fn refused(
        &self,
        route: &Route,
        operation: Operation,
        key: &[u8],
        response: Response,
    ) -> Failure {
        // Without a document, the status decides.
        let document = response.body.collect(MAX_ERROR_DOCUMENT).await;
        let refusal = Refusal {
            operation,
            uri: &self.uri(key),
            status: response.head.status,
            headers: &response.head.headers,
            document: xml::error_document(&document.unwrap_or_default()),
            had_condition: response.head.extensions.get() == Some(&Conditional(true)),
        };
        let mut failure = failure(&*route.protocol, &refusal);
        match route.protocol.adapt(&refusal).await {
            Adaptation::None => return failure,
            Adaptation::Repeat => {}
            Adaptation::Move(route) => *self.route.write() = route,
        }
        failure.retry = Retry::Immediately;
        failure
    }

    pub(crate) fn unexpected(&self, operation: &str, key: &[u8], why: &str) -> Failure {
        let message = format!("cannot {operation} {}: {why}", self.uri(key));
        Failure {
            error: Error::new(Code::Unsupported, message),
            retry: Retry::Never,
        }
    }

    /// Fails if the response comes from something else than a store, such as a proxy with a login page:
    /// it proves nothing about the object.
    pub(super) fn check_origin(
        &self,
        route: &Route,
        operation: &str,
        key: &[u8],
        headers: &HeaderMap,
    ) -> Result<(), Failure> {
        if headers.contains_key(ETAG) || headers.contains_key(LAST_MODIFIED) {
            return Ok(());
        }
        let message = format!(
            "cannot {operation} {}: the response of {} is not from an object store: check for a proxy",
            self.uri(key),
            route.client.endpoint()
        );
        Err(Failure {
            error: Error::new(Code::Unavailable, message),
            retry: Retry::Backoff,
        })
    }

    pub(super) fn stale(&self, key: &[u8]) -> Failure {
        let message = format!("cannot read {}: the object has changed", self.uri(key));
        Failure {
            error: Error::new(Code::Stale, message),
            retry: Retry::Never,
        }
    }

    pub(crate) async fn page(&self, query: &ListQuery<'_>) -> Result<Page> {
        let mut attempts = Attempts::default();
        loop {
            // A store may need minutes to list names between many deleted ones. A lost response should not
            // take as long, so only further attempts wait longer.
            match self.try_page(query, 1 << attempts.tried().min(3)).await {
                Ok(page) => {
                    self.policy.succeeded();
                    return Ok(page);
                }
                Err(failure) => attempts.next(&self.policy, failure).await?,
            }
            self.counter.retried();
        }
    }

    async fn try_page(&self, query: &ListQuery<'_>, patience: u32) -> Result<Page, Failure> {
        let mut listing = self.try_list(query, patience).await?;
        if listing.may_be_encoded && self.encodes_keys().await? {
            listing.decode_keys();
        }
        for at in &listing.archived {
            self.archived.lock().note(&listing.page.objects[*at].key);
        }
        if self.versions.is_some() {
            for (at, number) in &listing.generations {
                generation::freeze(&mut listing.page.objects[*at].fingerprint, *number);
            }
        }
        Ok(listing.finish())
    }

    async fn try_list(&self, query: &ListQuery<'_>, patience: u32) -> Result<Listing, Failure> {
        self.counter.list();
        self.counter.attribute(query.prefix, |it| &mut it.list);
        let route = self.route();
        let endpoint = route.client.endpoint();
        let request = Draft::bucket(endpoint, route.protocol.list(query)).with_patience(patience);
        let response = self.send(&route, request).await?;
        if response.head.status != StatusCode::OK {
            let refused = self.refused(&route, Operation::List, query.prefix, response);
            return Err(refused.await);
        }
        let document = response.body.collect(MAX_LISTING).await?;
        self.counter.bytes(document.len());
        route.protocol.page(&document).map_err(|bad| {
            let retry = match bad {
                BadAnswer::OtherVersion => Retry::Immediately,
                _ => Retry::Never,
            };
            let message = format!(
                "cannot list {}: the response of {endpoint} is not a listing: check the endpoint",
                self.uri(query.prefix),
            );
            let error = Error::caused(Code::Unsupported, message, bad);
            Failure { error, retry }
        })
    }

    /// Whether the store URL-encodes keys without saying so. It repeats the prefix of a request in the
    /// same form.
    async fn encodes_keys(&self) -> Result<bool, Failure> {
        let ask = || async {
            let mut prefix = self.base.to_vec();
            prefix.extend_from_slice(b"% ");
            let query = ListQuery {
                prefix: &prefix,
                max_keys: Some(1),
                ..ListQuery::default()
            };
            let prefix = self.try_list(&query, 1).await?.prefix;
            Ok(prefix.ends_with("%25%20") || prefix.ends_with("%25+"))
        };
        self.encodes_keys.get_or_try_init(ask).await.copied()
    }

    /// Lists one object.
    pub(crate) fn first(&self) -> ListQuery<'_> {
        ListQuery {
            prefix: &self.base,
            max_keys: Some(1),
            ..ListQuery::default()
        }
    }

    /// Requests the head of a known object, which costs a tenth of a listing. If that fails (the object may
    /// be gone), a listing of one key decides.
    pub(crate) async fn alive(&self) -> Result<(), Failure> {
        let known = self.known.lock().clone();
        if let Some(key) = known {
            match self.try_stat(&key).await {
                Err(refused) if !refused.error.code.is_transient() => {}
                response => return response.map(drop),
            }
        }
        let page = self.try_page(&self.first(), 1).await?;
        let key = page.objects.into_iter().next().map(|object| object.key);
        self.known.lock().clone_from(&key);
        let Some(key) = key else {
            return Ok(());
        };
        match self.try_stat(&key).await {
            Err(mut refused) if refused.error.code == Code::PermissionDenied => {
                let allowed = " (listing is allowed, reading is not)";
                refused.error.message.push_str(allowed);
                Err(refused)
            }
            // It was deleted in the meantime, or is encrypted with a customer key.
            _ => Ok(()),
        }
    }

    pub(crate) async fn stat(&self, key: &Bytes) -> Result<Object> {
        let (object, headers) = self.head(key).await?;
        if self.route().protocol.is_directory(&headers) {
            self.has_folders.store(true, Relaxed);
            let text = format!("cannot stat {}: it is a directory", self.uri(key));
            return Err(Error::new(Code::NotFound, text));
        }
        Ok(object)
    }

    /// Requests the head of an object; returns its headers, too.
    pub(super) async fn head(&self, key: &Bytes) -> Result<(Object, HeaderMap)> {
        let mut attempts = Attempts::default();
        loop {
            match self.try_head(key, None).await {
                Ok(found) => {
                    self.policy.succeeded();
                    return Ok(found);
                }
                Err(failure) => attempts.next(&self.policy, failure).await?,
            }
            self.counter.retried();
        }
    }

    /// The first object whose key begins with `prefix`, as a listing shows it, and whether it stands for a directory.
    pub(crate) async fn first_of(&self, prefix: &Bytes) -> Result<Option<(Object, bool)>> {
        let mut token = None;
        loop {
            let query = ListQuery {
                prefix,
                token: token.as_deref(),
                max_keys: Some(1),
                ..ListQuery::default()
            };
            let page = self.page(&query).await.map_err(into_unavailable)?;
            token = page.next;
            // A page may be empty and not the last one.
            let first = page.objects.into_iter().next();
            if first.is_some() || token.is_none() {
                return Ok(first.map(|first| {
                    let is_folder = page.folders.contains(&first.key);
                    (first, is_folder)
                }));
            }
        }
    }

    /// An object as a listing shows it.
    pub(crate) async fn listed(&self, key: &Bytes) -> Result<Option<Object>> {
        // The key itself comes before all longer ones.
        let first = self
            .first_of(key)
            .await?
            .filter(|(first, is_folder)| first.key == *key && !is_folder);
        Ok(first.map(|(first, _)| Object {
            key: key.slice(self.base.len()..),
            ..first
        }))
    }

    pub(super) async fn try_stat(&self, key: &Bytes) -> Result<Object, Failure> {
        Ok(self.try_head(key, None).await?.0)
    }

    pub(super) async fn try_head(
        &self,
        key: &Bytes,
        version: Option<&Version>,
    ) -> Result<(Object, HeaderMap), Failure> {
        if key.is_empty() {
            // The request would concern the bucket.
            let message = format!("cannot stat {}: no object has an empty key", self.uri(key));
            return Err(Failure::permanent(Error::new(Code::NotFound, message)));
        }
        self.counter.stat();
        self.counter.attribute(key, |it| &mut it.stat);
        let route = self.route();
        let request = || {
            let request = Draft::object(Method::HEAD, route.client.endpoint(), key);
            route.of_version(request, version)
        };
        let mut response = self.send(&route, request()).await?;
        if is_weak(&response.head.headers) && !response.head.headers.contains_key(CONTENT_LENGTH) {
            drop(response);
            response = self.send(&route, request().accepting_gzip()).await?;
        }
        if response.head.status != StatusCode::OK {
            return Err(self.refused(&route, Operation::Stat, key, response).await);
        }
        let headers = &response.head.headers;
        self.check_origin(&route, "stat", key, headers)?;
        let size = text(headers, CONTENT_LENGTH).and_then(|length| length.parse().ok());
        let size = size.ok_or_else(|| self.unexpected("stat", key, "no Content-Length"))?;
        let object = Object {
            key: key.slice(self.base.len()..),
            fingerprint: fingerprint(headers, size),
            mtime_ns: modified_ns(headers),
            access: None,
        };
        Ok((object, response.head.headers))
    }
}

/// [`Error::into_unavailable`], and a response that is not a listing comes from a proxy or a starting gateway.
pub(crate) fn into_unavailable(error: Error) -> Error {
    match error.code {
        Code::Unsupported => Error {
            code: Code::Unavailable,
            ..error
        },
        _ => error.into_unavailable(),
    }
}
