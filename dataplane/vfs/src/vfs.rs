//! Opens and reads files: decides where their bytes come from.

use crate::{
    ahead::ReadAhead,
    data::{Buffer, Data},
    handle::{ReadHandle, Source},
    locate::Located,
    namespace::Namespace,
};
use bytes::Bytes;
use forebay_client::{
    Ensured, Error, Hinted, LeaseId, LocalWorker, Master, Opened, RemoteReader, Result,
    SocketWorker, disk::Disk,
};
use forebay_proto::v1::{HostsRequest, HostsResponse};
use forebay_rpc::Dialer;
use forebay_types::{Code, FileRef, Ino, MountId, Name, PAGE_SIZE};
use std::{
    fmt,
    fs::File,
    io::ErrorKind,
    ops::Range,
    path::PathBuf,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::{runtime::Handle, time::timeout};
use tokio_util::sync::CancellationToken;

/// How long a master may take to name the hosts of a file.
const HOSTS_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads published files. Futures are ready at the first poll whenever nothing has to be waited for.
///
/// A caller that has the path of a file resolves it again after an error with [`Code::Stale`]: the file was replaced.
pub struct Vfs {
    namespace: Namespace,
    local: Option<Arc<dyn LocalWorker>>,
    remote: Arc<RemoteReader>,
    ahead: Option<Arc<ReadAhead>>,
    pub(crate) hinted: Option<Arc<Hinted>>,
    disk: Disk,
}

/// The worker of this node.
pub enum NodeWorker {
    /// Bytes come from the workers of other nodes.
    None,
    InProcess(Arc<dyn LocalWorker>),
    /// It listens at this Unix socket, or connecting fails.
    Running(PathBuf),
    /// It listens there now or later.
    Expected(PathBuf),
}

/// A version of a file that is open until this is dropped.
pub(crate) struct OpenFile {
    vfs: Arc<Vfs>,
    /// `None` only once it was taken.
    handle: Option<ReadHandle>,
}

impl OpenFile {
    pub(crate) fn handle(&self) -> &ReadHandle {
        self.handle.as_ref().expect("taken only at the end")
    }

    pub(crate) fn size(&self) -> u64 {
        self.handle().file().size()
    }

    pub(crate) async fn read(&self, range: Range<u64>) -> Result<Data> {
        self.vfs.read(self.handle(), range).await
    }

    pub(crate) async fn read_patiently(&self, range: Range<u64>) -> Result<Data> {
        self.vfs.read_patiently(self.handle(), range).await
    }

    /// Reads bytes that will be stored again, and so must not have the damage of a cache disk.
    pub(crate) async fn read_intact(&self, range: Range<u64>) -> Result<Data> {
        if let Some((lease, local)) = self.handle().lease().zip(self.vfs.local.as_ref())
            && !matches!(
                local.ensure_intact(lease, range.clone()).await,
                Ok(Ensured::Present)
            )
        {
            // The cached file may have a dropped page now.
            self.handle().distrust();
        }
        self.read_patiently(range).await
    }

    /// As [`Vfs::fill`], unless the cache would not keep the file.
    pub(crate) async fn fill(&self, range: Range<u64>) -> Result<Option<&Arc<File>>> {
        if matches!(self.handle().source(), Source::Homes(_)) {
            return Ok(None);
        }
        self.vfs.note_read(self.handle(), &range);
        self.vfs.fill(self.handle(), range).await
    }

    /// Leaves the file open.
    fn keep(mut self) -> ReadHandle {
        self.handle.take().expect("taken only here")
    }
}

impl fmt::Debug for OpenFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.handle.fmt(f)
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        let Some(handle) = &self.handle else { return };
        self.vfs.end_read_ahead(handle.file());
        if let Some(lease) = handle.lease() {
            self.vfs.release_lease(lease);
        }
    }
}

impl Vfs {
    /// Names come from `namespace`, bytes from the worker of this node if there is one, else from workers of other
    /// nodes through `remote`. Must be called within a runtime.
    pub fn new(
        namespace: Namespace,
        local: Option<Arc<dyn LocalWorker>>,
        remote: Arc<RemoteReader>,
    ) -> Vfs {
        if let Some(local) = &local {
            namespace.spill_through(local);
        }
        Vfs {
            ahead: local
                .clone()
                .map(|local| ReadAhead::new(namespace.clone(), local)),
            hinted: local
                .clone()
                .map(|local| Hinted::new(remote.clone(), local)),
            namespace,
            local,
            remote,
            disk: Disk::new(Handle::current()),
        }
    }

    /// Connects to the masters. `memory`: bytes for metadata and read-ahead.
    pub async fn connect(
        dialer: &Dialer,
        master: Master,
        worker: NodeWorker,
        memory: u64,
        stop: CancellationToken,
    ) -> Result<Vfs> {
        let (for_reading, ahead) = match worker {
            // What is read past its cache takes the place of its requests to other workers.
            NodeWorker::InProcess(_) => (0, memory),
            _ => (memory / 2, memory / 2),
        };
        let ahead = forebay_client::ReadAhead::new(ahead);
        let remote = Arc::new(RemoteReader::new(dialer, master.addresses(), &ahead));
        let namespace = Namespace::connect(master, memory - for_reading, stop.clone()).await?;
        let local: Option<Arc<dyn LocalWorker>> = match worker {
            NodeWorker::None => None,
            NodeWorker::InProcess(worker) => {
                remote.use_own(worker.clone());
                Some(worker)
            }
            NodeWorker::Running(socket) => {
                Some(SocketWorker::connect(&socket, remote.clone(), stop).await?)
            }
            NodeWorker::Expected(socket) => {
                Some(SocketWorker::expect(&socket, remote.clone(), stop))
            }
        };
        Ok(Vfs::new(namespace, local, remote))
    }

    /// Names and attributes.
    pub fn namespace(&self) -> &Namespace {
        &self.namespace
    }

    /// Runs the calls to the disks of this node.
    pub fn disk(&self) -> &Disk {
        &self.disk
    }

    /// The worker of this node.
    pub fn local_worker(&self) -> Option<&Arc<dyn LocalWorker>> {
        self.local.as_ref()
    }

    /// For each extent of a file, the node on which it is read fastest, of those with pods of `volume`; of all if that is
    /// empty. A hint: the answer is empty if no master gives one at once.
    pub async fn hosts(&self, ino: Ino, volume: &str) -> HostsResponse {
        let request = HostsRequest {
            ino: ino.0,
            volume: volume.to_owned(),
        };
        let mut client = self.namespace.master().locations();
        if !self.namespace.is_cut_off()
            && let Ok(Ok(answer)) = timeout(HOSTS_TIMEOUT, client.hosts(request)).await
        {
            return answer.into_inner();
        }
        HostsResponse::default()
    }

    /// Opens a file for reading. `already_open`: for a reader that has the file open, and wants the same content again.
    pub async fn open(&self, ino: Ino, already_open: bool) -> Result<ReadHandle> {
        let Located { file, cached } = self.locate(ino, already_open).await?;
        let Some((local, hinted)) = self.local.as_ref().zip(self.hinted.as_ref()) else {
            return Ok(ReadHandle::new(file, Source::Streamed));
        };
        if file.size() == 0 {
            return Ok(ReadHandle::new(file, Source::Streamed));
        }
        let cached = match cached {
            Some(cached) => Ok(Opened::Here(cached)),
            // The worker may have been asked to keep it for this reader.
            None if already_open => local.open(&file).await.map(Opened::Here),
            None if let Some(reader) = hinted.take(&file) => {
                return Ok(ReadHandle::new(file, Source::Homes(reader)));
            }
            None => local.open_or_refer(&file).await,
        };
        let source = match cached {
            Ok(Opened::Elsewhere(homes)) => Source::Homes(hinted.without_hint(&file, homes)),
            Ok(Opened::Here(cached)) => Source::Cached {
                file: cached.file,
                lease: cached.lease,
                whole: cached.whole.into(),
            },
            Err(error) if error.code == Code::Stale => return Err(self.stale(&file)),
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
            ahead.opened(ino, handle.whole_file().is_none());
        }
        Ok(handle)
    }

    /// Counts a columnar file as opened once it is scanned. A query that skips columns wants no whole files ahead.
    fn note_read(&self, handle: &ReadHandle, range: &Range<u64>) {
        if let Some(ahead) = &self.ahead
            && handle.is_fetched_by_column()
            && handle.proves_scan(range)
        {
            ahead.opened(handle.file().id.ino, true);
        }
    }

    /// Opens a file for reading, for as long as the result lives.
    pub(crate) async fn open_file(
        self: &Arc<Vfs>,
        ino: Ino,
        already_open: bool,
    ) -> Result<OpenFile> {
        let opened = OpenFile {
            vfs: self.clone(),
            handle: Some(self.open(ino, already_open).await?),
        };
        if !already_open {
            self.namespace
                .require_readable(opened.handle().file())
                .await?;
        }
        Ok(opened)
    }

    /// Opens a file, and makes sure that it was not replaced before. A small file is whole then, if the cache can take it.
    pub async fn open_confirmed(self: &Arc<Vfs>, ino: Ino) -> Result<ReadHandle> {
        let opened = self.open_file(ino, false).await?;
        self.confirm_version(opened.handle()).await?;
        Ok(opened.keep())
    }

    /// The mount of a directory, and what the keys of its files begin with.
    pub(crate) async fn keys_in(&self, dir: Ino) -> Result<(MountId, Bytes)> {
        // Where the under store would have a new file tells where it has the directory.
        let nobody = Name::new(Name::PROBE).expect("it is a valid name");
        let new = self.namespace.new_file(dir, &nobody).await?;
        let length = new.key.len() - nobody.as_bytes().len();
        Ok((new.mount, new.key.slice(..length)))
    }

    pub(crate) fn remote(&self) -> &RemoteReader {
        &self.remote
    }

    /// Makes sure that the file was not replaced before it was opened. A read that finds out could only fail, while a caller
    /// that is about to open the file can look its path up again.
    pub async fn confirm(&self, handle: &ReadHandle) -> Result<()> {
        let file = handle.file();
        self.namespace.require_readable(file).await?;
        // Others have read it since it was opened first.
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
        self.confirm_version(handle).await
    }

    /// Makes sure that the file was not replaced, as `confirm` does, for a handle that knows whether its file is whole.
    async fn confirm_version(&self, handle: &ReadHandle) -> Result<()> {
        let (file, size) = (handle.file(), handle.file().size());
        if handle.is_stale() {
            // Another reader still has it open. The master may not have got the report, or not have reached the store then.
            if let Err(error) = Box::pin(self.namespace.report_stale(file)).await {
                tracing::debug!(%error, file = %file.id, "cannot report changed content");
            }
            return Err(self.stale(file));
        }
        match (handle.source(), &self.local) {
            (Source::Passthrough, _) => return Ok(()),
            (Source::Cached { whole, .. }, _) if whole.load(Ordering::Relaxed) => return Ok(()),
            _ if size == 0 || !file.is_located() => return Ok(()),
            // All of a small file is wanted anyway, and then nothing is left to be found out.
            (Source::Cached { lease, .. }, Some(local)) if size <= PAGE_SIZE => {
                match local.ensure(*lease, 0..size).await {
                    Ok(Ensured::Present) => {
                        handle.set_whole();
                        return Ok(());
                    }
                    Err(error) if error.code == Code::Stale => {
                        return Err(self.stale_handle(handle));
                    }
                    Ok(Ensured::NotCached) | Err(_) => {}
                }
            }
            (Source::Homes(homes), _) if size <= PAGE_SIZE => {
                if Box::pin(homes.read(file, 0..size))
                    .await
                    .map_err(|_| self.stale_handle(handle))?
                    .is_some()
                {
                    return Ok(());
                }
                match Box::pin(self.fill(handle, 0..size)).await {
                    Ok(Some(_)) => return Ok(()),
                    Err(error) if error.code == Code::Stale => return Err(error),
                    _ => {}
                }
            }
            _ => {}
        }
        let keep = || async {
            match handle.source() {
                Source::Homes(homes) => homes.keep(file).await,
                source => {
                    self.remote
                        .keep(file, matches!(source, Source::Cached { .. }))
                        .await
                }
            }
        };
        if !self.namespace.is_cut_off()
            && let Some(kept) = Box::pin(keep()).await
        {
            *handle.kept.lock() = Some(kept);
            return Ok(());
        }
        match Box::pin(self.namespace.is_current(file)).await {
            Ok(false) => Err(self.stale_handle(handle)),
            Err(error) if error.code == Code::Unconfirmed => Err(error),
            // A program that maps the file would be killed by its first read.
            Err(error) if error.code == Code::PermissionDenied => {
                tracing::warn!(%error, "an open fails: let the user or group of Forebay read the file");
                Err(error)
            }
            Ok(true) => Ok(()),
            Err(error) => {
                tracing::debug!(%error, file = %file.id, "opened without a comparison");
                Ok(())
            }
        }
    }

    /// Reads from an open file; cut at the end of the file.
    pub async fn read(&self, handle: &ReadHandle, range: Range<u64>) -> Result<Data> {
        let range = range.start..range.end.min(handle.file().size());
        if range.is_empty() {
            return Ok(Data::Shared(Bytes::new()));
        }
        self.note_read(handle, &range);
        if let Source::Homes(homes) = handle.source()
            && let Some(read) = Box::pin(homes.read(handle.file(), range.clone()))
                .await
                .transpose()
        {
            return self.finish(handle, read);
        }
        if let Some(file) = self.fill(handle, range.clone()).await? {
            let read = Buffer::read(&self.disk, file, range.clone()).await;
            match read.map(Data::Pooled) {
                Ok(data) if data.len() as u64 == range.end - range.start => return Ok(data),
                read => {
                    let error = read.err().unwrap_or(ErrorKind::UnexpectedEof.into());
                    tracing::warn!(%error, file = %handle.file().id, "cached file cannot be read; reading past the cache");
                }
            }
        }
        let file = handle.file();
        if file.is_located() {
            match self.read_uncached(file, range.clone()).await {
                // The file was opened before the cluster had an access policy.
                Err(error) if error.code == Code::PermissionDenied && file.signature.is_empty() => {
                }
                read => return self.finish(handle, read),
            }
        }
        let located = self.namespace.file_ref(file.id.ino, true).await?;
        if located.id != file.id {
            return Err(self.stale_handle(handle));
        }
        self.finish(handle, self.read_uncached(&located, range).await)
    }

    /// The cached file, once it has a range. `None`: that has to be read past the cache.
    async fn fill<'a>(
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
    async fn try_fill<'a>(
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
        match local.ensure(*lease, range).await {
            Ok(Ensured::Present) => {
                if is_all {
                    handle.set_whole();
                }
                Ok(Some(file))
            }
            Ok(Ensured::NotCached) => Ok(None),
            Err(error) if error.code == Code::Stale => Err(self.stale_handle(handle)),
            Err(error) => Err(error),
        }
    }

    async fn read_uncached(&self, file: &FileRef, range: Range<u64>) -> Result<Bytes> {
        match &self.local {
            Some(local) if !self.remote.has_own() => local.read(file, range).await,
            _ => self.remote.read(file, range).await,
        }
    }

    /// Has the rest of an open file cached, before the under store loses its content. Where the cache cannot take it,
    /// later reads fail. It fails itself only if another attempt may succeed.
    pub async fn keep(&self, handle: &ReadHandle) -> Result<()> {
        let file = handle.file();
        match self.try_fill(handle, 0..file.size()).await {
            // The only copy of a scratch file may be lost, and has to be removed then.
            Err(error) if error.code.is_transient() && file.scratch_content().is_none() => {
                return Err(error);
            }
            Err(error) => {
                tracing::debug!(%error, file = %file.id, "cannot keep the content of an open file");
            }
            Ok(_) => {}
        }
        Ok(())
    }

    fn finish(&self, handle: &ReadHandle, read: Result<Bytes>) -> Result<Data> {
        match read {
            Ok(bytes) => Ok(Data::Shared(bytes)),
            Err(error) if error.code == Code::Stale => Err(self.stale_handle(handle)),
            Err(error) => Err(error),
        }
    }

    /// Ends the read-ahead of a file.
    pub fn end_read_ahead(&self, file: &FileRef) {
        self.remote.forget(file);
    }

    /// Gives the lease of a closed file back.
    pub fn release_lease(&self, lease: LeaseId) {
        if let Some(local) = &self.local {
            local.release(lease);
        }
    }

    /// The under store has another content, and the master knows (workers report it first): nothing that
    /// is cached about the inode counts any more, so that the next lookup shows the new one.
    pub(crate) fn stale(&self, file: &FileRef) -> Error {
        self.namespace.distrust(file.id.ino);
        Error::new(
            Code::Stale,
            format!("content of inode {} was replaced", file.id.ino),
        )
    }

    /// Handles a replaced content as `stale` does, for a file that is open: later opens are refused.
    fn stale_handle(&self, handle: &ReadHandle) -> Error {
        handle.set_stale();
        self.stale(handle.file())
    }
}
