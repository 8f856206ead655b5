//! A repository as an [`UnderStore`]. The version of a file is its hash.

use super::{
    answer::{self, Entry, Revision},
    repository::Repository,
    session::{Arrival, Request, Session, follow},
};
use crate::{
    counter::Counter,
    error::{Error, Result},
    http::{
        client::{Body as HttpBody, Response},
        encode::encode,
        reading::{self, Ranges},
    },
    object::{headers::content_range, xml::nanoseconds},
    options::Options,
    retry::{Attempts, Failure, RetryPolicy},
    under_store::{Body, Depth, KeyRange, ListPage, Object, PageQuery, Requests, UnderStore},
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{Code, Fingerprint};
use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use http::{StatusCode, response::Parts};
use quick_cache::sync::Cache;
use reqwest::Url;
use serde::de::DeserializeOwned;
use std::{any::Any, ops::Range, sync::Arc, time::Duration};
use tokio::sync::OnceCell;

const MAX_DOCUMENT_BYTES: usize = 24 << 20;
/// Pages of one listing; ten million files.
const MAX_PAGES: usize = 10_000;
/// Pages up to which a commit is listed at once. A larger one is listed directory by directory, as far as it is used.
const WHOLE_PAGES: usize = 10;
/// Files whose signed URLs are remembered.
const REMEMBERED: usize = 1_024;
/// How long a request waits for the end of a rate limit if its caller reports `Busy`, or repeats it.
const PATIENCE: Duration = Duration::from_secs(4);

/// The URL of a file's bytes, and the response that led there if it is still open.
type Resolved = (Url, Option<Response>);

pub(super) struct HubStore(Arc<Hub>);

struct Hub {
    repository: Repository,
    session: Session,
    policy: RetryPolicy,
    counter: Counter,
    /// The hash and the time of the revision.
    commit: OnceCell<(String, i64)>,
    /// All files of the commit in the order of their keys, if they fit in [`WHOLE_PAGES`].
    files: OnceCell<Option<Vec<Object>>>,
    /// By the hash of their file. They spare the other ranges of a file the hub and its rate limit.
    signed_urls: Cache<String, Url>,
}

impl HubStore {
    pub(super) fn new(repository: Repository, session: Session, options: &Options) -> HubStore {
        HubStore(Arc::new(Hub {
            repository,
            session,
            policy: RetryPolicy::new(options.number("retries"), options.number("retry_budget")),
            counter: Counter::default(),
            commit: OnceCell::new(),
            files: OnceCell::new(),
            signed_urls: Cache::new(REMEMBERED),
        }))
    }
}

impl Hub {
    fn error(&self, code: Code, key: &[u8], why: &str) -> Error {
        Error::new(
            code,
            format!("cannot read {}: {why}", self.repository.uri(key)),
        )
    }

    fn refused(&self, key: &[u8], head: &Parts) -> Failure {
        let (code, retry, why) = answer::refusal(head);
        Failure {
            error: self.error(code, key, &why),
            retry,
        }
    }

    fn api(&self, call: &str) -> Result<Url> {
        self.session.url(&self.repository.api(call))
    }

    /// A call of the API about `key`, with retries. Also returns the next page.
    async fn call<T: DeserializeOwned>(
        &self,
        key: &[u8],
        url: Url,
        request: Request,
        patience: Duration,
    ) -> Result<(T, Option<Url>)> {
        let mut attempts = Attempts::default();
        let (url, head, body) = loop {
            let attempt = async {
                let Arrival {
                    url,
                    response: Response { head, body },
                    ..
                } = self.session.send(url.clone(), &request, patience).await?;
                if head.status != StatusCode::OK {
                    return Err(self.refused(key, &head));
                }
                Ok((url, head, body.collect(MAX_DOCUMENT_BYTES).await?))
            };
            match attempt.await {
                Ok(answer) => break answer,
                Err(failure) => attempts.next(&self.policy, failure).await?,
            }
            self.counter.retried();
        };
        self.policy.succeeded();
        let document = serde_json::from_slice(&body).map_err(|_| {
            self.error(
                Code::Unsupported,
                key,
                "the response is not from a hub: check the endpoint",
            )
        })?;
        Ok((
            document,
            answer::next_page(&head.headers)
                .map(|next| follow(&url, next))
                .transpose()?,
        ))
    }

    async fn resolve(&self, patience: Duration) -> Result<(String, i64)> {
        self.counter.stat();
        let url = self.api(&format!(
            "revision/{}?expand=sha&expand=lastModified",
            encode(self.repository.revision.as_bytes())
        ))?;
        let (Revision { sha, last_modified }, _) =
            self.call(b"", url, Request::Document, patience).await?;
        if !answer::is_hash(&sha) {
            return Err(self.error(
                Code::Unsupported,
                b"",
                "the response names no commit: check the endpoint",
            ));
        }
        Ok((
            sha,
            last_modified
                .and_then(|time| time.parse().ok())
                .map_or(0, nanoseconds),
        ))
    }

    async fn commit(&self, patience: Duration) -> Result<&(String, i64)> {
        self.commit.get_or_try_init(|| self.resolve(patience)).await
    }

    /// A gated repository shows its names to everybody. Mirrors may lack this route.
    async fn require_access(&self) -> Result<()> {
        let arrival = self
            .session
            .send(self.api("auth-check")?, &Request::Document, PATIENCE)
            .await
            .map_err(|failure| failure.error)?;
        let head = &arrival.response.head;
        if answer::error_code(head) == "GatedRepo" {
            return Err(self.refused(b"", head).error);
        }
        Ok(())
    }

    fn page(&self, entries: Vec<Entry>, depth: Depth, mtime_ns: i64) -> Result<ListPage> {
        answer::page(entries, &self.repository.prefix, depth, mtime_ns).ok_or_else(|| {
            self.error(
                Code::PermissionDenied,
                b"",
                "the hub hides the hashes of its files: check that HF_TOKEN has access",
            )
        })
    }

    /// The page at `url`, or else the first one.
    async fn list(
        &self,
        prefix: &[u8],
        depth: Depth,
        url: Option<Url>,
    ) -> Result<(ListPage, Option<Url>)> {
        let (commit, mtime_ns) = self.commit(Duration::MAX).await?;
        let directory = self
            .repository
            .path(prefix)
            .strip_suffix(b"/")
            .map_or_default(|path| format!("/{}", encode(path)));
        let first = self.api(&format!(
            "tree/{commit}{directory}?recursive={}&expand=false",
            depth == Depth::Recursive
        ))?;
        self.counter.list();
        match self
            .call(
                prefix,
                url.clone().unwrap_or(first),
                Request::Document,
                Duration::MAX,
            )
            .await
        {
            Err(error) if error.code == Code::Stale && url.is_none() => {
                Ok((ListPage::default(), None))
            }
            Err(error) => Err(error),
            Ok((entries, next)) => Ok((self.page(entries, depth, *mtime_ns)?, next)),
        }
    }

    /// All objects below `prefix`, if they fit in this number of pages.
    async fn tree(&self, prefix: &[u8], pages: usize) -> Result<Option<Vec<Object>>> {
        let mut objects = Vec::new();
        let mut url = None;
        for _ in 0..pages {
            let listed = self.list(prefix, Depth::Recursive, url).await;
            let (page, next) = listed.map_err(Error::into_unavailable)?;
            objects.extend(page.objects);
            if next.is_none() {
                objects.sort_by(|a, b| a.key.cmp(&b.key));
                return Ok(Some(objects));
            }
            url = next;
        }
        Ok(None)
    }

    /// A listing from the files of the whole commit, which never change. `None`: there are too many.
    async fn known(&self, prefix: &Bytes, depth: Depth) -> Result<Option<ListPage>> {
        let files = self.files.get_or_try_init(|| self.tree(b"", WHOLE_PAGES));
        let Some(files) = files.await? else {
            return Ok(None);
        };
        let query = PageQuery {
            prefix: prefix.clone(),
            depth,
            after: Bytes::new(),
            limit: u32::MAX,
        };
        let from_prefix = &files[files.partition_point(|it| it.key < *prefix)..];
        let below = from_prefix
            .iter()
            .take_while(|it| it.key.starts_with(prefix));
        let KeyRange {
            objects, prefixes, ..
        } = KeyRange::of_sorted(&query, below.cloned());
        Ok(Some(ListPage {
            objects,
            prefixes,
            ..ListPage::default()
        }))
    }

    async fn find(&self, key: &[u8], patience: Duration) -> Result<Option<Object>> {
        if let Some(Some(files)) = self.files.get() {
            let found = files.binary_search_by(|it| it.key[..].cmp(key));
            return Ok(found.ok().map(|at| files[at].clone()));
        }
        let (commit, mtime_ns) = self.commit(patience).await?;
        let form = Request::Form(format!("paths={}", encode(&self.repository.path(key))).into());
        self.counter.stat();
        let (entries, _) = self
            .call(
                key,
                self.api(&format!("paths-info/{commit}"))?,
                form,
                patience,
            )
            .await?;
        Ok(self
            .page(entries, Depth::Recursive, *mtime_ns)?
            .objects
            .into_iter()
            .find(|object| object.key == key))
    }

    async fn download_url(&self, key: &[u8]) -> Result<Url> {
        let revision = &self.repository.revision;
        let commit = if answer::is_hash(revision) {
            revision
        } else {
            &self.commit(PATIENCE).await?.0
        };
        self.session.url(&self.repository.download(commit, key))
    }

    /// Requests the file at its URL in the hub. Fails unless it has the expected version.
    async fn resolve_file(
        &self,
        key: &[u8],
        request: &Request,
        expected: &Fingerprint,
    ) -> Result<Resolved, Failure> {
        let url = self.download_url(key).await.map_err(Failure::permanent)?;
        let Arrival {
            url,
            response,
            hashes,
            linked,
        } = self.session.send(url, request, PATIENCE).await?;
        let status = response.head.status;
        if !status.is_success() && !status.is_redirection() {
            return Err(self.refused(key, &response.head));
        }
        if hashes.contains(&expected.etag) {
            return Ok((url, Some(response)));
        }
        // The mount has another commit than the reader, or a mirror names no hash. The question may need this connection.
        drop(response);
        let is_other = linked
            .iter()
            .any(|other| other.len() == expected.etag.len())
            || {
                let found = self.find(key, PATIENCE).await.map_err(Failure::permanent)?;
                found.is_none_or(|found| found.fingerprint != *expected)
            };
        if is_other {
            let error = self.error(Code::Stale, key, "the commit has another version");
            return Err(Failure::permanent(error));
        }
        Ok((url, None))
    }

    /// A successful response for a range of this version.
    async fn download(
        &self,
        key: &[u8],
        range: &Range<u64>,
        expected: &Fingerprint,
    ) -> Result<Response, Failure> {
        let request = Request::Part(range.clone());
        let fetch = async |url| {
            let response = self.session.send(url, &request, PATIENCE).await?.response;
            if response.head.status.is_success() {
                return Ok(response);
            }
            Err(self.refused(key, &response.head))
        };
        if *range == (0..expected.size) {
            return match self.resolve_file(key, &request, expected).await? {
                (_, Some(response)) => Ok(response),
                (url, None) => fetch(url).await,
            };
        }
        let hash = &expected.etag;
        if let Some(url) = self.signed_urls.get(hash) {
            match fetch(url.clone()).await {
                Ok(response) => return Ok(response),
                // It has expired, or its host is gone. Another range may have replaced it already.
                Err(_) => drop(self.signed_urls.remove_if(hash, |known| *known == url)),
            }
        }
        let locate = async {
            Ok(self
                .resolve_file(key, &Request::Location, expected)
                .await?
                .0)
        };
        fetch(
            self.signed_urls
                .get_or_insert_async::<_, Failure>(hash, locate)
                .await?,
        )
        .await
    }
}

impl Ranges for Hub {
    async fn request(
        &self,
        key: &Bytes,
        range: &Range<u64>,
        expected: &Fingerprint,
    ) -> Result<HttpBody, Failure> {
        self.counter.read();
        let Response { head, body } =
            self.download(key, range, expected)
                .await
                .map_err(|failure| Failure {
                    error: failure.error.into_unavailable(),
                    ..failure
                })?;
        let header = |name| answer::header(&head.headers, name);
        let sent = match head.status {
            StatusCode::PARTIAL_CONTENT => header("content-range").and_then(content_range),
            _ => header("content-length")
                .and_then(|text| text.parse().ok())
                .map(|size| (0..size, Some(size))),
        };
        if sent != Some((range.clone(), Some(expected.size))) {
            return Err(Failure::permanent(self.error(Code::Unsupported, key, "the response is not the requested range: check for a proxy, or a mirror without ranges")));
        }
        Ok(body)
    }

    fn name(&self, key: &[u8]) -> String {
        self.repository.uri(key)
    }

    fn policy(&self) -> &RetryPolicy {
        &self.policy
    }

    fn counter(&self) -> &Counter {
        &self.counter
    }
}

/// The commit that a repository shows. `None`: the store is none.
pub async fn commit_of(store: &dyn UnderStore) -> Result<Option<String>> {
    match (store as &dyn Any).downcast_ref() {
        Some(HubStore(hub)) => Ok(Some(hub.commit(PATIENCE).await?.0.clone())),
        None => Ok(None),
    }
}

#[async_trait]
impl UnderStore for HubStore {
    fn list(&self, prefix: &[u8], depth: Depth) -> BoxStream<'static, Result<ListPage>> {
        let hub = self.0.clone();
        let prefix = Bytes::copy_from_slice(prefix);
        stream::try_unfold((0, None), move |(pages, url): (usize, Option<Url>)| {
            let hub = hub.clone();
            let prefix = prefix.clone();
            async move {
                if pages > 0 && url.is_none() {
                    return Ok(None);
                }
                if pages == 0
                    && let Some(page) = hub.known(&prefix, depth).await?
                {
                    return Ok(Some((page, (1, None))));
                }
                if pages == MAX_PAGES {
                    return Err(hub.error(
                        Code::TooLarge,
                        &prefix,
                        "its listing does not end: check the endpoint",
                    ));
                }
                let (page, next) = hub
                    .list(&prefix, depth, url)
                    .await
                    .map_err(Error::into_unavailable)?;
                Ok(Some((page, (pages + 1, next))))
            }
        })
        .boxed()
    }

    async fn tree(&self, prefix: &[u8], pages: usize) -> Result<Option<Vec<Object>>> {
        match self
            .0
            .known(&Bytes::copy_from_slice(prefix), Depth::Recursive)
            .await?
        {
            Some(page) => {
                Ok(Some(page.objects).filter(|all| all.len() <= pages * PageQuery::FULL as usize))
            }
            None => self.0.tree(prefix, pages).await,
        }
    }

    async fn stat(&self, key: &[u8]) -> Result<Object> {
        self.0
            .find(key, Duration::MAX)
            .await
            .map_err(Error::into_unavailable)?
            .ok_or_else(|| self.0.error(Code::NotFound, key, "no such file"))
    }

    async fn read(&self, key: &[u8], range: Range<u64>, expected: &Fingerprint) -> Result<Body> {
        reading::read(self.0.clone(), Bytes::copy_from_slice(key), range, expected).await
    }

    async fn probe(&self) -> Result<()> {
        self.0.commit(PATIENCE).await?;
        self.0.require_access().await?;
        if !self.0.repository.prefix.is_empty()
            && self.0.list(b"", Depth::Directory, None).await?.0.is_empty()
        {
            return Err(self.0.error(
                Code::NotFound,
                b"",
                "the repository has no such directory: check the URI",
            ));
        }
        Ok(())
    }

    async fn alive(&self) -> Result<()> {
        self.0.resolve(PATIENCE).await?;
        self.0.require_access().await
    }

    fn requests(&self) -> Requests {
        self.0.counter.get()
    }
}
