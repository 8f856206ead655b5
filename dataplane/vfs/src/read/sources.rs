//! Chooses where the bytes of a file come from, and reads them from there.

use super::{Buffer, Data, Located, ReadHandle, Source, ahead::ReadAhead};
use crate::namespace::Namespace;
use bytes::Bytes;
use forebay_client::{Ensured, Hinted, LocalReader, Opened, RemoteReader, Result, disk::Disk};
use forebay_types::{Code, FileRef, PAGE_SIZE};
use std::{
    fs::File,
    io::ErrorKind,
    ops::Range,
    sync::{Arc, atomic::Ordering},
};
use tokio::runtime::Handle;

/// The reader of all kinds of [`Source`]. An error with [`Code::Stale`] means that the file was replaced.
pub(crate) struct Sources {
    local: Option<Arc<dyn LocalReader>>,
    pub(super) hinted: Option<Arc<Hinted>>,
    ahead: Option<Arc<ReadAhead>>,
    pub(crate) remote: Arc<RemoteReader>,
    pub(crate) disk: Disk,
}

impl Sources {
    /// Must be called within a runtime.
    pub(crate) fn new(
        namespace: &Namespace,
        local: Option<Arc<dyn LocalReader>>,
        remote: Arc<RemoteReader>,
    ) -> Sources {
        Sources {
            ahead: local
                .clone()
                .map(|local| ReadAhead::new(namespace.clone(), local)),
            hinted: local
                .clone()
                .map(|local| Hinted::new(remote.clone(), local)),
            local,
            remote,
            disk: Disk::new(Handle::current()),
        }
    }

    /// Fails only for a file that was replaced. `already_open`: the worker may have been asked to keep it for this reader.
    pub(crate) async fn open(&self, located: Located, already_open: bool) -> Result<ReadHandle> {
        let Located { file, cached } = located;
        let worker = self.local.as_ref().zip(self.hinted.as_ref());
        let Some((local, hinted)) = worker.filter(|_| file.size() > 0) else {
            return Ok(ReadHandle::new(file, Source::Streamed));
        };
        let opened = match cached {
            Some(cached) => Ok(Opened::Here(cached)),
            None if already_open => local.open(&file).await.map(Opened::Here),
            None if let Some(reader) = hinted.take(&file) => {
                return Ok(ReadHandle::new(file, Source::Homes(reader)));
            }
            None => local.open_or_refer(&file).await,
        };
        let source = match opened {
            Ok(Opened::Elsewhere(homes)) => Source::Homes(hinted.without_hint(&file, homes)),
            Ok(Opened::Here(cached)) => Source::Cached {
                file: cached.file,
                lease: cached.lease,
                whole: cached.whole.into(),
            },
            Err(error) if error.code == Code::Stale => return Err(error),
            Err(error) => {
                // The cache may cost time, never an error.
                tracing::debug!(%error, file = %file.id, "the node's worker cannot open; streaming");
                return Ok(ReadHandle::new(file, Source::Streamed));
            }
        };
        let handle = ReadHandle::new(file, source);
        if let Some(ahead) = &self.ahead
            && !handle.is_fetched_by_column()
        {
            ahead.opened(handle.file().id.ino, handle.whole_file().is_none());
        }
        Ok(handle)
    }

    /// Counts a columnar file as opened once it is scanned. A query that skips columns wants no whole files ahead.
    pub(crate) fn note_read(&self, handle: &ReadHandle, range: &Range<u64>) {
        if let Some(ahead) = &self.ahead
            && handle.is_fetched_by_column()
            && handle.scan.is_proven_by(range, handle.file().size())
        {
            ahead.opened(handle.file().id.ino, true);
        }
    }

    /// Finds out whether other readers have completed a file since it was opened.
    pub(crate) async fn refresh(&self, handle: &ReadHandle) {
        let file = handle.file();
        if let (Source::Cached { whole, .. }, Some(local)) = (handle.source(), &self.local)
            && !whole.load(Ordering::Relaxed)
            && !handle.is_stale()
            && file.size() > PAGE_SIZE
            && file.is_located()
            && let Ok(opened) = local.open(file).await
        {
            local.release(opened.lease);
            if opened.whole {
                handle.set_whole();
            }
        }
    }

    /// Whether this node has all of a file. One of a single page is fetched now, because any read needs all of it.
    pub(crate) async fn has_all(&self, handle: &ReadHandle) -> Result<bool> {
        let file = handle.file();
        let all = 0..file.size();
        match handle.source() {
            Source::Passthrough => return Ok(true),
            Source::Cached { whole, .. } if whole.load(Ordering::Relaxed) => return Ok(true),
            _ if all.is_empty() || !file.is_located() => return Ok(true),
            _ if file.size() > PAGE_SIZE => return Ok(false),
            Source::Homes(homes) if Box::pin(homes.read(file, all.clone())).await?.is_some() => {
                return Ok(true);
            }
            Source::Cached { .. } | Source::Homes(_) | Source::Streamed => {}
        }
        match self.try_fill(handle, all).await {
            Err(error) if error.code == Code::Stale => Err(error),
            filled => Ok(matches!(filled, Ok(Some(_)))),
        }
    }

    /// Asks the homes of a file to keep it while it is open. Returns whether they have all of it.
    pub(crate) async fn keep_at_homes(&self, handle: &ReadHandle) -> bool {
        let file = handle.file();
        let kept = match handle.source() {
            Source::Homes(homes) => homes.keep(file).await,
            _ => self.remote.keep(file, handle.lease().is_some()).await,
        };
        kept.map(|kept| *handle.kept.lock() = Some(kept)).is_some()
    }

    /// Reads a range within a file from its homes, or through the cache of this node. `None`: use [`Sources::read_uncached`].
    pub(crate) async fn read(
        &self,
        handle: &ReadHandle,
        range: Range<u64>,
    ) -> Result<Option<Data>> {
        if let Source::Homes(homes) = handle.source()
            && let Some(bytes) = Box::pin(homes.read(handle.file(), range.clone())).await?
        {
            return Ok(Some(Data::Shared(bytes)));
        }
        let Some(file) = self.fill(handle, range.clone()).await? else {
            return Ok(None);
        };
        let read = Buffer::read(&self.disk, file, range.clone()).await;
        match read.map(Data::Pooled) {
            Ok(data) if data.len() as u64 == range.end - range.start => Ok(Some(data)),
            read => {
                let error = read.err().unwrap_or(ErrorKind::UnexpectedEof.into());
                tracing::warn!(%error, file = %handle.file().id, "cached file cannot be read; reading past the cache");
                Ok(None)
            }
        }
    }

    /// Reads past the cache of this node.
    pub(crate) async fn read_uncached(&self, file: &FileRef, range: Range<u64>) -> Result<Bytes> {
        match &self.local {
            Some(local) if !self.remote.has_own() => local.read(file, range).await,
            _ => self.remote.read(file, range).await,
        }
    }

    /// The cached file, once it has a range. `None`: that has to be read past the cache.
    pub(crate) async fn fill<'a>(
        &self,
        handle: &'a ReadHandle,
        range: Range<u64>,
    ) -> Result<Option<&'a Arc<File>>> {
        match self.try_fill(handle, range).await {
            // After `Busy`, a second request would add to the load of a store that asks to slow down.
            Err(error) if !matches!(error.code, Code::Busy | Code::Stale) => {
                tracing::debug!(%error, file = %handle.file().id, "fill failed; reading past the cache");
                Ok(None)
            }
            filled => filled,
        }
    }

    /// The cached file, once it has a range. Unlike `fill`, this returns `None` only if the cache does not take the
    /// range.
    pub(crate) async fn try_fill<'a>(
        &self,
        handle: &'a ReadHandle,
        range: Range<u64>,
    ) -> Result<Option<&'a Arc<File>>> {
        let cached = match handle.source() {
            Source::Cached { file, lease, .. } => Some((file, lease)),
            Source::Homes(homes) => Box::pin(homes.start_copy(handle.file()))
                .await
                .map(|copy| (&copy.file, &copy.lease)),
            Source::Passthrough | Source::Streamed => None,
        };
        let Some(((file, lease), local)) = cached.zip(self.local.as_ref()) else {
            return Ok(None);
        };
        if handle.whole_file().is_some() {
            return Ok(Some(file));
        }
        let is_all = range == (0..handle.file().size());
        if local.ensure(*lease, range).await? == Ensured::NotCached {
            return Ok(None);
        }
        if is_all {
            handle.set_whole();
        }
        Ok(Some(file))
    }

    /// Drops what was read ahead into memory for a file.
    pub(crate) fn forget(&self, file: &FileRef) {
        self.remote.forget(file);
    }
}
