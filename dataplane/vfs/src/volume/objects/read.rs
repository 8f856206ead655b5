//! Finds, lists and opens files by path.

use super::{Objects, OpenObject};
use forebay_client::{
    Result,
    object::{self, EMPTY_ETAG, Headers},
};
use forebay_proto::v1::{HostsResponse, ListKeysRequest, ListKeysResponse};
use forebay_types::{Attr, Code, FileId, FileKind, Ino};
use std::sync::Arc;

/// Attempts to find a file that others replace at the same time.
const ATTEMPTS: usize = 8;

/// One version of a file, or a directory.
#[derive(Clone, Debug)]
pub struct Object {
    pub attr: Attr,
    /// Without quotes.
    pub etag: String,
    /// Those of its [`Description`](super::Description), if it has any.
    pub headers: Option<Arc<Headers>>,
}

impl Objects {
    /// Waits until everything shows that any client had committed before. While no master is reachable, the last known state
    /// shows.
    pub async fn catch_up(&self) -> Result<()> {
        let namespace = self.volume.namespace();
        tokio::select! {
            biased;
            () = namespace.cut_off_changed(false) => Ok(()),
            caught_up = namespace.catch_up() => caught_up,
        }
    }

    /// What has a path. Ready at the first poll when cached.
    pub async fn stat(&self, path: &str) -> Result<Option<Object>> {
        self.look_up(path, true).await
    }

    /// The same without its headers.
    pub async fn find(&self, path: &str) -> Result<Option<Object>> {
        self.look_up(path, false).await
    }

    async fn look_up(&self, path: &str, with_headers: bool) -> Result<Option<Object>> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            match self.try_look_up(path, with_headers).await {
                Err(error)
                    if matches!(error.code, Code::Stale | Code::NotFound)
                        && attempts < ATTEMPTS =>
                {
                    self.catch_up().await?;
                }
                found => return found,
            }
        }
    }

    async fn try_look_up(&self, path: &str, with_headers: bool) -> Result<Option<Object>> {
        let (vfs, namespace) = (self.volume.vfs(), self.volume.namespace());
        let Some(attr) = vfs.find(Ino::ROOT, path.as_bytes()).await? else {
            return Ok(None);
        };
        let mut etag = EMPTY_ETAG.to_owned();
        if attr.kind == FileKind::File {
            let file = namespace.file_ref(attr.ino, false).await;
            etag = object::etag(
                &file
                    .map_err(|error| vfs.vanished(attr.ino, error))?
                    .fingerprint,
            );
        }
        let mut found = Object {
            attr,
            etag,
            headers: None,
        };
        if with_headers {
            let headers = Box::pin(self.describe(path, &found)).await?.headers;
            found.headers = (!headers.is_empty()).then(|| Arc::new(headers));
        }
        Ok(Some(found))
    }

    /// Opens a file. `Stale`: it was replaced, so call [`Objects::stat`] again.
    pub async fn open(&self, file: &Object) -> Result<OpenObject> {
        let Attr { ino, version, .. } = file.attr;
        self.open.open(FileId { ino, version }).await
    }

    /// A page of the keys below a directory, in their order.
    pub async fn list(&self, request: ListKeysRequest) -> Result<ListKeysResponse> {
        self.call("list", request, |mut keys, request| async move {
            keys.list(request).await
        })
        .await
    }

    /// Has files cached on this node, in their order, because they will be read soon.
    pub async fn ahead(&self, paths: Vec<String>) {
        let paths = paths.into_iter().map(String::into_bytes).collect();
        self.volume.vfs().ahead(Ino::ROOT, paths).await;
    }

    /// For each extent of a file, the node that is its home. Empty if workers have no certificates that name their nodes.
    pub async fn locations(&self, file: &Object) -> HostsResponse {
        self.volume.vfs().hosts(file.attr.ino, "").await
    }
}
