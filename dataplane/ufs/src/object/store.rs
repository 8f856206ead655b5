//! A bucket as an [`UnderStore`].

use super::{
    bucket::{Bucket, into_unavailable},
    conditions::Conditions,
    list::{Pages, list},
    protocol::Route,
    request::ListQuery,
    unlisted::UnlistedStore,
    xml::Page,
};
use crate::{
    description::{Description, Detail},
    error::{Error, Result},
    events::ChangeSource,
    http::reading,
    location::Location,
    options::Options,
    under_store::{Body, Depth, KeyRange, ListPage, Object, PageQuery, Requests, UnderStore},
    writer::StoreWriter,
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{Code, Fingerprint, KeyForm, escape::is_escaped};
use futures::{
    FutureExt as _, StreamExt as _, TryFutureExt as _, future::BoxFuture, stream::BoxStream,
};
use parking_lot::Mutex;
use std::{
    ops::Range,
    sync::{Arc, atomic::AtomicBool},
};

/// Keys in a full page of a listing, at most stores.
const PAGE_KEYS: usize = 1_000;

/// A bucket, or the part of it below a prefix.
pub(crate) struct ObjectStore {
    pub(super) bucket: Arc<Bucket>,
    /// Maximum number of concurrent requests to list a directory.
    list_parallel: usize,
    pub(super) conditions: Mutex<Conditions>,
    /// It has refused a part without a checksum, as buckets with Object Lock do.
    pub(super) demands_checksums: AtomicBool,
    /// Within it, the keys that encrypt objects have the same names.
    pub(super) service: String,
    pub(super) has_default_key: tokio::sync::OnceCell<bool>,
    queue: Option<Box<dyn ChangeSource>>,
}

impl ObjectStore {
    /// The bucket that `location` names. Sends no request.
    pub(crate) fn open(
        location: &Location,
        options: &Options,
        route: Route,
        list_parallel: usize,
        queue: Option<Box<dyn ChangeSource>>,
    ) -> Arc<dyn UnderStore> {
        let store = ObjectStore {
            bucket: Arc::new(Bucket::new(location, options, route)),
            list_parallel,
            conditions: Mutex::default(),
            demands_checksums: AtomicBool::new(false),
            service: options.service(location.store),
            has_default_key: tokio::sync::OnceCell::new(),
            queue,
        };
        if options.boolean("listing") == Some(false) {
            return Arc::new(UnlistedStore(store));
        }
        Arc::new(store)
    }
}

/// A page of the listing of `prefix`, with keys relative to the mount.
fn relative(bucket: &Bucket, prefix: &[u8], depth: Depth, mut page: Page) -> Result<ListPage> {
    let base = &bucket.base;
    let what = bucket.uri(prefix);
    bucket.show_folders(&mut page, prefix, depth);
    let objects = page.objects.iter_mut().map(|object| &mut object.key);
    for key in objects.chain(&mut page.prefixes) {
        if !key.starts_with(base) {
            let why = "keys outside the prefix";
            let message = format!("cannot list {what}: the store returned {why}");
            return Err(Error::new(Code::Unsupported, message));
        }
        *key = key.slice(base.len()..);
    }
    Ok(ListPage {
        objects: page.objects,
        prefixes: page.prefixes,
        ..ListPage::default()
    })
}

/// An object under the path by which it was asked for.
fn named(path: &[u8], object: Object) -> Object {
    let key = Bytes::copy_from_slice(path);
    Object { key, ..object }
}

/// See [`KeyRange::odd`].
fn odd_keys(page: &ListPage) -> ListPage {
    let is_odd = |key: &[u8]| {
        let mut names = key.split_inclusive(|byte| *byte == b'/');
        is_escaped(key) || names.any(|name| KeyForm::of(name) == KeyForm::Odd)
    };
    let mut keys: Vec<&Bytes> = page.objects.iter().map(|object| &object.key).collect();
    keys.extend(&page.prefixes);
    keys.sort();
    let may_be_hidden = |object: &Object| {
        let directory = [&object.key[..], b"/"].concat();
        let next = keys.partition_point(|key| ***key < *directory);
        let is_file = object.fingerprint.size > 0 && !object.key.ends_with(b"/");
        // At the end of the page, the directory may be on the next one.
        is_file
            && KeyForm::of(&object.key) == KeyForm::Path
            && keys.get(next).is_none_or(|key| key.starts_with(&directory))
    };
    let objects = page.objects.iter();
    ListPage {
        objects: objects
            .filter(|it| is_odd(&it.key) || may_be_hidden(it))
            .cloned()
            .collect(),
        prefixes: page
            .prefixes
            .iter()
            .filter(|it| is_odd(it))
            .cloned()
            .collect(),
        ..ListPage::default()
    }
}

/// Whether a page has all keys from the start of its query to its own last one. Some stores ignore the start, and some list in
/// any order.
fn is_range(page: &Page, query: &ListQuery<'_>) -> bool {
    if !query.delimiter && !page.prefixes.is_empty() {
        return false;
    }
    if page.next.is_none() {
        return true;
    }
    let start = query.start_after.unwrap_or_default();
    let objects = page.objects.iter().map(|object| &object.key[..]);
    [start].into_iter().chain(objects).is_sorted()
        && page.prefixes.is_sorted()
        // A store may repeat the directory that the start lies in.
        && page.prefixes.iter().all(|it| **it > *start || start.starts_with(it))
        && page.keys().any(|key| **key > *start)
}

/// The listing of one prefix.
struct Folder {
    bucket: Arc<Bucket>,
    prefix: Bytes,
    delimiter: bool,
}

impl Pages for Folder {
    fn page(
        self: Arc<Self>,
        token: Option<String>,
        start_after: Option<Bytes>,
    ) -> BoxFuture<'static, Result<Page>> {
        async move {
            let query = ListQuery {
                prefix: &self.prefix,
                delimiter: self.delimiter,
                token: token.as_deref(),
                start_after: start_after.as_deref(),
                max_keys: None,
            };
            self.bucket.page(&query).await
        }
        .boxed()
    }
}

#[async_trait]
impl UnderStore for ObjectStore {
    fn list(&self, prefix: &[u8], depth: Depth) -> BoxStream<'static, Result<ListPage>> {
        let bucket = self.bucket.clone();
        let path = prefix.to_vec();
        let parallel = self.list_parallel;
        let start = async move {
            let prefix = bucket.locate_prefix(&path).await?;
            let folder = Folder {
                bucket: bucket.clone(),
                prefix: prefix.clone(),
                delimiter: depth == Depth::Directory,
            };
            let pages = list(
                Arc::new(folder),
                prefix.len(),
                parallel,
                bucket.uri(&prefix),
            );
            Ok(pages.map(move |page| {
                let page = relative(&bucket, &prefix, depth, page.map_err(into_unavailable)?)?;
                Ok(bucket.escape(page))
            }))
        };
        start.try_flatten_stream().boxed()
    }

    async fn tree(&self, prefix: &[u8], pages: usize) -> Result<Option<Vec<Object>>> {
        if pages > 1 {
            let mut listing = self.list(prefix, Depth::Recursive);
            let mut objects = Vec::new();
            while let Some(page) = listing.next().await {
                objects.extend(page?.objects);
                if objects.len() > pages * PAGE_KEYS {
                    return Ok(None);
                }
            }
            return Ok(Some(objects));
        }
        let prefix = self.bucket.locate_prefix(prefix).await?;
        let query = ListQuery {
            prefix: &prefix,
            ..ListQuery::default()
        };
        let page = self.bucket.page(&query).await.map_err(into_unavailable)?;
        if page.next.is_some() {
            return Ok(None);
        }
        let page = relative(&self.bucket, &prefix, Depth::Recursive, page)?;
        Ok(Some(self.bucket.escape(page).objects))
    }

    async fn page(&self, asked: &PageQuery) -> Result<Option<KeyRange>> {
        let absolute = |key: &[u8]| [&self.bucket.base, key].concat();
        let start = (!asked.after.is_empty()).then(|| absolute(&asked.after));
        if start.is_some() && self.list_parallel < 2 {
            // Its listings never start in the middle.
            return Ok(None);
        }
        let prefix = absolute(&asked.prefix);
        let query = ListQuery {
            prefix: &prefix,
            delimiter: asked.depth == Depth::Directory,
            token: None,
            start_after: start.as_deref(),
            max_keys: Some(asked.limit).filter(|limit| *limit < PageQuery::FULL),
        };
        let page = self.bucket.page(&query).await.map_err(into_unavailable)?;
        let last = page.next.as_ref().and(page.keys().max()).cloned();
        if !is_range(&page, &query) {
            return Ok(None);
        }
        // The directory that the prefix ends in.
        let slash = prefix.iter().rposition(|byte| *byte == b'/');
        let directory = &prefix[..slash.map_or(0, |at| at + 1)];
        let mut page = relative(&self.bucket, directory, asked.depth, page)?;
        // A marker comes earlier than the object that it is made from.
        let follows = |key: &Bytes| start.is_none() || *key > asked.after;
        page.objects.retain(|object| follows(&object.key));
        page.prefixes.retain(follows);
        let odd = odd_keys(&page);
        let page = self.bucket.escape(page);
        Ok(Some(KeyRange {
            odd,
            after: asked.after.clone(),
            last: last.map(|last| last.slice(self.bucket.base.len()..)),
            objects: page.objects,
            prefixes: page.prefixes,
        }))
    }

    async fn head(&self, key: &[u8]) -> Result<Option<Object>> {
        match self.bucket.stat(&self.bucket.locate(key).await?).await {
            Err(error) if error.code == Code::NotFound => Ok(None),
            found => Ok(Some(named(key, found?))),
        }
    }

    async fn stat(&self, path: &[u8]) -> Result<Object> {
        let key = self.bucket.locate(path).await?;
        let found = match self.bucket.stat(&key).await {
            // A response to HEAD has no body to distinguish a missing object from a gateway without its
            // backend; a listing does.
            Err(missing) if missing.code == Code::NotFound => {
                self.bucket.listed(&key).await?.ok_or(missing)
            }
            result => result,
        };
        Ok(named(path, found?))
    }

    async fn has_directory(&self, prefix: &[u8]) -> Result<bool> {
        let prefix = self.bucket.locate_prefix(prefix).await?;
        if self.bucket.first_of(&prefix).await?.is_some() {
            return Ok(true);
        }
        let may_be_folder = self
            .bucket
            .has_folders
            .load(std::sync::atomic::Ordering::Relaxed);
        Ok(may_be_folder && !self.bucket.folders_of(&prefix).await?.is_empty())
    }

    async fn read(&self, key: &[u8], range: Range<u64>, expected: &Fingerprint) -> Result<Body> {
        reading::read(
            self.bucket.clone(),
            self.bucket.locate(key).await?,
            range,
            expected,
        )
        .await
    }

    async fn get_small(&self, key: &[u8], limit: usize) -> Result<Option<Bytes>> {
        self.bucket
            .get_small(&self.bucket.locate(key).await?, limit)
            .await
    }

    fn changes(&self) -> Option<&dyn ChangeSource> {
        self.queue.as_deref()
    }

    async fn describe(
        &self,
        key: &[u8],
        expected: Option<&Fingerprint>,
        detail: Detail,
    ) -> Result<Description> {
        self.description(&self.bucket.locate(key).await?, expected, detail)
            .await
    }

    async fn probe(&self) -> Result<()> {
        let page = self.bucket.page(&self.bucket.first()).await?;
        if page.objects.is_empty() {
            tracing::warn!(uri = %self.bucket.uri(&self.bucket.base), "no object there (yet)");
        }
        Ok(())
    }

    async fn alive(&self) -> Result<()> {
        let alive = self.bucket.alive().await;
        alive.map_err(|failure| failure.error)
    }

    fn writer(&self) -> Option<&dyn StoreWriter> {
        let is_writable = self.bucket.route().protocol.writes().is_some();
        is_writable.then_some(self as &dyn StoreWriter)
    }

    fn requests(&self) -> Requests {
        self.bucket.counter.get()
    }

    fn take_requests_by_directory(&self) -> Vec<(Vec<u8>, Requests)> {
        self.bucket.counter.take_by_directory(&self.bucket.base)
    }
}
