//! The interface of every under store.

use crate::{
    description::{Description, Detail},
    error::{Error, Result},
    events::ChangeSource,
    writer::StoreWriter,
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{Access, Code, Fingerprint, Side, escape::is_escaped};
use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use std::{any::Any, collections::BTreeMap, ops::Range, sync::Arc};

/// An object of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// The key, relative to the mount's URI, no leading `/`.
    pub key: Bytes,
    /// Size, modification time and etag.
    pub fingerprint: Fingerprint,
    /// Modification time for people, nanoseconds since the Unix epoch.
    pub mtime_ns: i64,
    /// The mode and owner to show. `None`: the store has none, or its mount is one for pods.
    pub access: Option<Access>,
}

/// A page of a listing. Pages of a parallel listing come in any order; the entries of one page are in
/// the order of the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListPage {
    /// The objects. When a directory is listed: those directly in it, and the one whose key is the
    /// prefix itself (a folder marker), if it exists.
    pub objects: Vec<Object>,
    /// When a directory is listed: its subdirectories, as prefixes that end in `/`.
    pub prefixes: Vec<Bytes>,
    /// The modes and owners of the subdirectories, by prefix, as in [`Object::access`].
    pub access: BTreeMap<Bytes, Access>,
}

impl ListPage {
    pub(crate) fn add_directory(&mut self, prefix: Bytes, access: Option<Access>) {
        self.access
            .extend(access.map(|access| (prefix.clone(), access)));
        self.prefixes.push(prefix);
    }

    /// Whether nothing was listed.
    pub fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.prefixes.is_empty()
    }
}

/// One request for a part of a listing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PageQuery {
    /// What the keys begin with. It may end within a name.
    pub prefix: Bytes,
    pub depth: Depth,
    /// Only what follows this key; empty: from the start.
    pub after: Bytes,
    /// Most objects and prefixes together, up to [`PageQuery::FULL`].
    pub limit: u32,
}

impl PageQuery {
    /// The length of a page of most stores.
    pub const FULL: u32 = 1_000;

    /// A full page of all objects below a prefix.
    pub fn recursive(prefix: Bytes, after: Bytes) -> PageQuery {
        PageQuery {
            prefix,
            depth: Depth::Recursive,
            after,
            limit: PageQuery::FULL,
        }
    }
}

/// What a [`PageQuery`] has found. A directory that the range covers is complete, or missing altogether: SeaweedFS skips the
/// directory that is named by `after`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    /// The range starts after this key …
    pub after: Bytes,
    /// … and includes this one. `None`: it has no end.
    pub last: Option<Bytes>,
    pub objects: Vec<Object>,
    /// With [`Depth::Directory`], the subdirectories. They end in `/`.
    pub prefixes: Vec<Bytes>,
    /// What a gateway lists under its own key: keys with an empty or long name or with a mark, and files that may have the name
    /// of a directory.
    pub odd: ListPage,
}

impl KeyRange {
    /// The answer to a query from all objects of a store, which come in the order of their keys.
    pub fn of_sorted(query: &PageQuery, objects: impl IntoIterator<Item = Object>) -> KeyRange {
        let mut range = KeyRange {
            after: query.after.clone(),
            ..KeyRange::default()
        };
        let mut previous = query.after.clone();
        for object in objects {
            let Some(rest) = object.key.strip_prefix(&query.prefix[..]) else {
                continue;
            };
            let slash = rest.iter().position(|byte| *byte == b'/');
            let slash = slash.filter(|_| query.depth == Depth::Directory);
            let directory = slash.map(|at| object.key.slice(..=query.prefix.len() + at));
            let key = directory.clone().unwrap_or_else(|| object.key.clone());
            if key <= previous {
                continue;
            }
            if range.objects.len() + range.prefixes.len() == query.limit as usize {
                range.last = Some(previous);
                break;
            }
            previous = key;
            match directory {
                Some(prefix) => range.prefixes.push(prefix),
                None => range.objects.push(object),
            }
        }
        range
    }

    /// Whether a key lies in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        *key > *self.after && self.last.as_ref().is_none_or(|last| *key <= **last)
    }

    /// Whether all keys that start with `prefix` lie in the range.
    pub fn covers(&self, prefix: &[u8]) -> bool {
        if is_escaped(prefix) {
            // The ends of the range are keys, and it is none.
            return self.after.is_empty() && self.last.is_none();
        }
        let is_before = |last: &Bytes| *prefix < **last && !last.starts_with(prefix);
        (self.after.is_empty() || *prefix > *self.after) && self.last.as_ref().is_none_or(is_before)
    }
}

/// How far a listing reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Depth {
    /// One directory: stop at the next `/`.
    Directory,
    /// Everything below.
    Recursive,
}

/// The response to a ranged read.
pub struct Body {
    /// The version of the object that this response has.
    pub fingerprint: Fingerprint,
    /// Exactly the requested bytes, in order, in pieces as they arrive. Errors are final: retries have
    /// been made before.
    pub bytes: BoxStream<'static, Result<Bytes>>,
}

/// An under store. Keys are relative to the URI of its mount. A bucket [escapes](forebay_types::escape) those that are no paths.
///
/// Callers delete names that the store does not have. So absence must be proven: a listing that ends
/// without an error is complete, and [`forebay_types::Code::NotFound`] means that the store works and
/// does not have the key. If the store itself is missing (no such bucket, no such directory, a gateway
/// without its backend), it fails with another code.
///
/// What only a directory on a disk has is not part of this interface: see [`on_disk`](crate::on_disk).
#[async_trait]
pub trait UnderStore: Any + Send + Sync {
    /// Lists the keys that begin with `prefix` (empty, or ending in `/` for a directory).
    /// Backed by parallel range listings where the store can; memory stays bounded.
    fn list(&self, prefix: &[u8], depth: Depth) -> BoxStream<'static, Result<ListPage>>;

    /// All objects below `prefix` (as in [`UnderStore::list`]), if they fit in this number of pages of a listing.
    /// `None` if there are more, or if the store gains nothing by listing them together.
    async fn tree(&self, _prefix: &[u8], _pages: usize) -> Result<Option<Vec<Object>>> {
        Ok(None)
    }

    /// One page of a listing, with one request. `None` if the store has no pages, or cannot start there.
    async fn page(&self, _query: &PageQuery) -> Result<Option<KeyRange>> {
        Ok(None)
    }

    /// The current version of `key`.
    async fn stat(&self, key: &[u8]) -> Result<Object>;

    /// The current version of `key`, found with one request. `None` is no proof of absence, so it must not remove a
    /// name.
    async fn head(&self, key: &[u8]) -> Result<Option<Object>> {
        match self.stat(key).await {
            Err(error) if error.code == Code::NotFound => Ok(None),
            found => found.map(Some),
        }
    }

    /// [`UnderStore::stat`] as a fingerprint; `None` if there is no such object.
    async fn version(&self, key: &[u8]) -> Result<Option<Fingerprint>> {
        match self.stat(key).await {
            Err(error) if error.code == Code::NotFound => Ok(None),
            found => Ok(Some(found?.fingerprint)),
        }
    }

    /// What an object has besides its bytes. A frozen bucket describes the `expected` version, and not the one that has
    /// replaced it. File systems also describe a directory, by its key without the `/`.
    async fn describe(
        &self,
        _key: &[u8],
        _expected: Option<&Fingerprint>,
        _detail: Detail,
    ) -> Result<Description> {
        Ok(Description::default())
    }

    /// One of the stores of a mount that has two.
    fn side(&self, _side: Side) -> Option<&Arc<dyn UnderStore>> {
        None
    }

    /// Whether there is a directory `prefix` (ending in `/`), so that its parent would list it. Requests one
    /// key if the store supports that.
    async fn has_directory(&self, prefix: &[u8]) -> Result<bool> {
        let mut pages = self.list(prefix, Depth::Directory);
        while let Some(page) = pages.next().await {
            if !page?.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The mode and owner of the directory `prefix`, which is empty for the root, as in [`Object::access`]. `None` also if
    /// there is no such directory.
    async fn directory_access(&self, _prefix: &[u8]) -> Result<Option<Access>> {
        Ok(None)
    }

    /// Reads the bytes `range` of `key` on the condition that it still has the `expected`
    /// fingerprint (`If-Match` or the store's equivalent); [`forebay_types::Code::Stale`] if not. The range must
    /// lie within the object and not be empty.
    async fn read(&self, key: &[u8], range: Range<u64>, expected: &Fingerprint) -> Result<Body>;

    /// The present content of `key`, with one request if the store can; `None` if there is no such object.
    /// [`Code::TooLarge`]: it has more than `limit` bytes.
    async fn get_small(&self, key: &[u8], limit: usize) -> Result<Option<Bytes>> {
        let version = match self.stat(key).await {
            Err(error) if error.code == Code::NotFound => return Ok(None),
            found => found?.fingerprint,
        };
        match version.size {
            0 => Ok(Some(Bytes::new())),
            size if size > limit as u64 => Err(too_large(key, limit)),
            size => {
                let pieces = self.read(key, 0..size, &version).await?.bytes;
                Ok(Some(pieces.try_collect::<Vec<_>>().await?.concat().into()))
            }
        }
    }

    /// The store's own source of events: the queue that the option `events` names, or inotify.
    fn changes(&self) -> Option<&dyn ChangeSource> {
        None
    }

    /// Fails if the store cannot be used: wrong credentials, no such bucket or directory, unreachable.
    async fn probe(&self) -> Result<()>;

    /// [`UnderStore::probe`] for periodic health checks: as cheap as possible and without retries. Also fails
    /// if objects can be listed but not read.
    async fn alive(&self) -> Result<()> {
        self.probe().await
    }

    /// Changes to the store; `None` if it can only be read.
    fn writer(&self) -> Option<&dyn StoreWriter> {
        None
    }

    /// Requests sent so far.
    fn requests(&self) -> Requests;

    /// The requests since the last call, by the prefix of their directory. Only stores that charge for them tell.
    fn take_requests_by_directory(&self) -> Vec<(Vec<u8>, Requests)> {
        Vec::new()
    }
}

pub(crate) fn too_large(key: &[u8], limit: usize) -> Error {
    let text = format!("'{}' has more than {limit} bytes", key.escape_ascii());
    Error::new(Code::TooLarge, text)
}

/// Number of requests to an under store since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    /// List requests.
    pub list: u64,
    /// Metadata requests.
    pub stat: u64,
    /// Ranged reads.
    pub read: u64,
    /// Changes.
    pub write: u64,
    /// Requests sent again after a transient failure.
    pub retried: u64,
    /// Changes that got no answer, and may still take effect.
    pub unanswered: u64,
    /// Body bytes received.
    pub bytes: u64,
}

impl Requests {
    pub(crate) fn combine(self, other: Requests, with: fn(u64, u64) -> u64) -> Requests {
        Requests {
            list: with(self.list, other.list),
            stat: with(self.stat, other.stat),
            read: with(self.read, other.read),
            write: with(self.write, other.write),
            retried: with(self.retried, other.retried),
            unanswered: with(self.unanswered, other.unanswered),
            bytes: with(self.bytes, other.bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_covers_the_prefixes_that_neither_of_its_ends_cuts() {
        let covered = |after: &'static str, last: Option<&'static str>| {
            let range = KeyRange {
                after: after.into(),
                last: last.map(Bytes::from),
                ..KeyRange::default()
            };
            let prefixes = ["", "a/", "a/b/", "a/c/", "b/", "b/c/", "b/d/", "c/"].into_iter();
            let covered = prefixes.filter(|prefix| range.covers(prefix.as_bytes()));
            covered.collect::<Vec<_>>()
        };
        assert_eq!(covered("a/c", Some("b/d/x")), ["a/c/", "b/c/"]);
        assert_eq!(covered("b/", None), ["b/c/", "b/d/", "c/"]);
        assert_eq!(covered("", Some("a/c/")), ["a/b/"]);
        assert_eq!(covered("", None).len(), 8);
    }
}
