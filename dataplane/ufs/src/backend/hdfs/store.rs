//! A directory of HDFS as an [`UnderStore`].

use super::{listing::list, reading::Reading, tree::Tree, uploads::Uploads};
use crate::{
    access::View,
    description::{Description, Detail},
    error::{Error, Result},
    location::Location,
    options::Options,
    under_store::{Body, Depth, ListPage, Object, Requests, UnderStore},
    writer::StoreWriter,
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{Access, Code, Fingerprint};
use futures::{StreamExt as _, TryStreamExt as _, stream, stream::BoxStream};
use std::{ops::Range, sync::Arc};

/// A directory of HDFS.
pub(super) struct HdfsStore {
    pub(super) tree: Arc<Tree>,
    pub(super) uploads: Uploads,
    /// Maximum number of directories that are listed at a time.
    list_parallel: usize,
}

impl HdfsStore {
    /// The directory that `location` names. Sends no request.
    pub(super) fn new(location: &Location, options: &Options) -> Result<HdfsStore> {
        Ok(HdfsStore {
            tree: Arc::new(Tree::new(location, options)?),
            uploads: Uploads::default(),
            list_parallel: options.number("list_parallel") as usize,
        })
    }

    fn missing(key: &[u8]) -> Error {
        Error::new(Code::NotFound, format!("no file '{}'", key.escape_ascii()))
    }
}

#[async_trait]
impl UnderStore for HdfsStore {
    fn list(&self, prefix: &[u8], depth: Depth) -> BoxStream<'static, Result<ListPage>> {
        list(self.tree.clone(), prefix, depth, self.list_parallel)
    }

    async fn stat(&self, key: &[u8]) -> Result<Object> {
        self.tree.counter.stat();
        if let Some(path) = self.tree.path(key) {
            match self.tree.status(&path).await? {
                Some(status) if !status.isdir => {
                    return Ok(self.tree.object(key.to_vec(), &status));
                }
                _ => {}
            }
        }
        let root = self.tree.check_root().await;
        root.map_err(Error::into_unavailable)?;
        Err(HdfsStore::missing(key))
    }

    async fn describe(
        &self,
        key: &[u8],
        _: Option<&Fingerprint>,
        detail: Detail,
    ) -> Result<Description> {
        if detail == Detail::Shown {
            return Ok(Description::default());
        }
        self.tree.counter.stat();
        let place = self.tree.path(key).ok_or_else(|| HdfsStore::missing(key))?;
        let status = self
            .tree
            .status(&place)
            .await?
            .ok_or_else(|| HdfsStore::missing(key))?;
        Ok(Description {
            service: self.tree.host.clone(),
            place,
            mode: Some(u32::from(status.permission) & 0o1777),
            ..Description::default()
        })
    }

    async fn has_directory(&self, prefix: &[u8]) -> Result<bool> {
        self.tree.counter.stat();
        let path = self.tree.directory(prefix);
        if let Some(path) = path.filter(|_| !prefix.is_empty())
            && let Some(status) = self.tree.status(&path).await?
        {
            return Ok(status.isdir);
        }
        let root = self.tree.check_root().await;
        root.map_err(Error::into_unavailable)?;
        Ok(false)
    }

    async fn directory_access(&self, prefix: &[u8]) -> Result<Option<Access>> {
        let tree = &self.tree;
        let Some(path) = tree
            .directory(prefix)
            .filter(|_| tree.owners.view != View::Pods)
        else {
            return Ok(None);
        };
        tree.counter.stat();
        let found = tree.status(&path).await?.filter(|status| status.isdir);
        Ok(found.and_then(|status| tree.owners.access(&status)))
    }

    async fn read(&self, key: &[u8], range: Range<u64>, expected: &Fingerprint) -> Result<Body> {
        self.tree.counter.read();
        let path = self.tree.path(key).ok_or_else(|| HdfsStore::missing(key))?;
        if range.start >= range.end || range.end > expected.size {
            let text = format!(
                "range {}..{} is not within {} bytes",
                range.start, range.end, expected.size
            );
            return Err(Error::new(Code::InvalidArgument, text));
        }
        let mut reading = Reading::new(self.tree.clone(), path, range, expected.clone());
        // Whether it is the expected version shows with the first bytes.
        let first = reading.piece().await?.unwrap_or_default();
        let rest = stream::try_unfold(reading, async |mut reading| {
            let piece = reading.piece().await?;
            Ok(piece.map(|piece| (piece, reading)))
        });
        let packets = |piece: Vec<Bytes>| stream::iter(piece.into_iter().map(Ok));
        let pieces = stream::iter([Ok(first)]).chain(rest);
        Ok(Body {
            fingerprint: expected.clone(),
            bytes: pieces.map_ok(packets).try_flatten().boxed(),
        })
    }

    async fn probe(&self) -> Result<()> {
        self.tree.check_root().await?;
        // That it can be listed, too.
        let mut pages = self.list(b"", Depth::Directory);
        pages.next().await.transpose().map(drop)
    }

    async fn alive(&self) -> Result<()> {
        self.tree.check_root().await
    }

    fn writer(&self) -> Option<&dyn StoreWriter> {
        Some(self)
    }

    fn requests(&self) -> Requests {
        let requests = self.tree.counter.get();
        // The client library does not say whether a failed call has reached the NameNode.
        Requests {
            unanswered: requests.retried,
            ..requests
        }
    }
}
