//! Finds, lists and opens files by path.

use super::{Objects, OpenObject, change::bytes};
use forebay_client::{
    Error, Result,
    object::{self, EMPTY_ETAG, Headers},
};
use forebay_proto::v1::{
    FindKeyRequest, HostsResponse, KeyCondition, ListKeysRequest, ListKeysResponse,
};
use forebay_types::{
    Attr, Code, FileId, FileKind, FileRef, Ino, KeyForm,
    strict::{is_array_marker, is_marker},
};
use futures::{StreamExt as _, stream};
use std::sync::Arc;

/// Attempts to find a file that others replace at the same time.
const ATTEMPTS: usize = 8;
/// Announced files whose headers are asked for at the same time.
const DESCRIPTIONS: usize = 64;

/// One version of a file, or a directory.
#[derive(Clone, Debug)]
pub struct Object {
    pub attr: Attr,
    /// Without quotes.
    pub etag: String,
    /// Those of its [`Description`](super::Description), if it has any.
    pub headers: Option<Arc<Headers>>,
}

fn is_path(path: &str) -> bool {
    KeyForm::of_path(path.as_bytes()) == KeyForm::Path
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

    /// The object that has a path, without its headers.
    pub async fn find(&self, path: &str) -> Result<Option<Object>> {
        self.look_up(path, false).await
    }

    /// As [`Objects::find`], but the store is asked for a missing file or a marker, unless its mount is not strict. The key need
    /// not be a path. `is_for_writer`: fail instead of giving the last known answer.
    pub async fn find_strictly(&self, path: &str, is_for_writer: bool) -> Result<Option<Object>> {
        let namespace = self.volume.namespace();
        let is_path = is_path(path);
        let name = path.rsplit('/').next().unwrap_or_default();
        let kind = if name.is_empty() {
            FileKind::Directory
        } else {
            FileKind::File
        };
        if is_path
            && !is_marker(name.as_bytes())
            && namespace
                .cached(path.as_bytes())
                .is_some_and(|attr| attr.kind == kind)
            && let Some(found) = self.find(path).await?
        {
            return Ok(Some(found));
        }
        let answer = tokio::select! {
            biased;
            () = namespace.cut_off() => None,
            answer = Box::pin(self.ask_leader(path, is_for_writer)) => Some(answer),
        };
        match answer {
            Some(Ok((Some(found), false))) => {
                // For the next request, which the cache can then answer.
                let cached = self.find(path).await?;
                Ok(cached
                    .filter(|it| it.attr.ino >= found.attr.ino)
                    .or(Some(found)))
            }
            Some(Ok((Some(found), _))) if is_array_marker(name.as_bytes()) => {
                // The leader may have found its chunks to be replaced.
                self.catch_up().await.map(|()| Some(found))
            }
            Some(Ok((found, _))) => Ok(found),
            Some(Err(error)) => Err(error),
            None => {
                let known = if is_path {
                    self.find(path).await?
                } else {
                    None
                };
                if known.is_none() && (is_for_writer || !is_path) {
                    let text = "no master is reachable to confirm that the object is missing";
                    return Err(Error::new(Code::Unavailable, text));
                }
                Ok(known)
            }
        }
    }

    /// `InvalidArgument` for a key that is no path if its store takes only paths.
    pub async fn require_distinct(&self, path: &str) -> Result<()> {
        if is_path(path) {
            return Ok(());
        }
        match Box::pin(self.prepare(path, KeyCondition::default(), "")).await {
            Err(error) if error.code == Code::InvalidArgument => Err(error),
            // The change itself reports anything else that concerns it.
            _ => Ok(()),
        }
    }

    /// What has a path, and whether that answer is strict.
    async fn ask_leader(&self, path: &str, is_for_writer: bool) -> Result<(Option<Object>, bool)> {
        let request = FindKeyRequest {
            path: bytes(path),
            is_for_writer,
        };
        let ask = async {
            let find = self.call("find", request, |mut keys, it| async move {
                keys.find(it).await
            });
            let mut found = find.await?;
            let file = found.file.take().map(FileRef::try_from).transpose();
            let file = file.map_err(|status| Error::new(Code::Internal, status.message()))?;
            Ok((found, file))
        };
        let (found, file) = self.volume.namespace().keeping_file(ask).await?;
        let object = found.attr.map(|attr| Object {
            attr: attr.into(),
            etag: file.map_or_else(|| EMPTY_ETAG.to_owned(), |file| object::etag_of(&file)),
            headers: None,
        });
        Ok((object, found.is_strict))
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
        let vfs = self.volume.vfs();
        let namespace = self.volume.namespace();
        let Some(attr) = vfs.find(Ino::ROOT, path.as_bytes()).await? else {
            return Ok(None);
        };
        let mut etag = EMPTY_ETAG.to_owned();
        if attr.kind == FileKind::File {
            let file = namespace.file_ref(attr.ino, false).await;
            etag = object::etag_of(&file.map_err(|error| vfs.vanished(attr.ino, error))?);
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

    /// A page of the keys below a directory, in their order. [`Objects::find`] then shows the same versions.
    pub async fn list(&self, request: ListKeysRequest) -> Result<ListKeysResponse> {
        let list = self.call("list", request, |mut keys, request| async move {
            keys.list(request).await
        });
        let page = list.await?;
        self.catch_up().await.map(|()| page)
    }

    /// Has files and their headers brought to this node, in their order, because they will be read soon.
    pub async fn ahead(&self, mut paths: Vec<String>) {
        paths.retain(|path| is_path(path));
        let files = paths.iter().cloned().map(String::into_bytes).collect();
        self.volume.vfs().ahead(Ino::ROOT, files).await;
        let describe = |path: String| async move {
            if let Err(error) = self.stat(&path).await {
                tracing::debug!(%error, "cannot describe a file to read ahead");
            }
        };
        stream::iter(paths)
            .for_each_concurrent(DESCRIPTIONS, describe)
            .await;
    }

    /// For each extent of a file, the node that is its home. Empty if workers have no certificates that name their nodes.
    pub async fn locations(&self, file: &Object) -> HostsResponse {
        self.volume.vfs().hosts(file.attr.ino, "").await
    }
}
