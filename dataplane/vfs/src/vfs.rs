//! Opens and reads published files, and keeps each reader at one version.

use crate::{
    namespace::Namespace,
    read::{Data, ReadHandle, Sources},
};
use bytes::Bytes;
use forebay_client::{
    Ensured, Error, LeaseId, LocalReader, LocalWorker, Master, RemoteReader, Result, SocketWorker,
    disk::Disk,
};
use forebay_proto::v1::{HostsRequest, HostsResponse};
use forebay_rpc::Dialer;
use forebay_types::{Code, FileRef, Ino, MountId, Name};
use std::{fmt, fs::File, ops::Range, path::PathBuf, sync::Arc, time::Duration};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tracing::Instrument as _;

/// How long a master may take to name the hosts of a file.
const HOSTS_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads published files. Futures are ready at the first poll whenever nothing has to be waited for.
///
/// A caller that has the path of a file resolves it again after an error with [`Code::Stale`]: the file was replaced.
pub struct Vfs {
    namespace: Namespace,
    local: Option<Arc<dyn LocalWorker>>,
    pub(crate) sources: Sources,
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

    /// The cached file, once it has a range. `None`: that has to be read, because the cache does not keep it.
    pub(crate) async fn fill(&self, range: Range<u64>) -> Result<Option<&Arc<File>>> {
        let handle = self.handle();
        if handle.lease().is_none() {
            return Ok(None);
        }
        self.vfs.sources.note_read(handle, &range);
        let filled = self.vfs.sources.fill(handle, range).await;
        self.vfs.noting_stale(handle, filled)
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
            namespace.spill_through(&(local.clone() as _));
        }
        let reader = local.clone().map(|it| it as Arc<dyn LocalReader>);
        Vfs {
            sources: Sources::new(&namespace, reader, remote),
            namespace,
            local,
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
        &self.sources.disk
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
        let located = self.locate(ino, already_open).await?;
        let found = located.file.id.ino;
        let opened = self.sources.open(located, already_open).await;
        opened.map_err(|_| self.stale(found))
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

    /// Whether the first bytes of a file are these.
    pub async fn starts_with(self: &Arc<Vfs>, ino: Ino, start: &[u8]) -> Result<bool> {
        let file = self.open_file(ino, true).await?;
        Ok(Bytes::from(file.read(0..start.len() as u64).await?) == start)
    }

    /// The mount of a directory, and what the keys of its files begin with.
    pub(crate) async fn keys_in(&self, dir: Ino) -> Result<(MountId, Bytes)> {
        // Where the under store would have a new file tells where it has the directory.
        let nobody = Name::new(Name::PROBE).expect("it is a valid name");
        let new = self.namespace.new_file(dir, &nobody).await?;
        let length = new.key.len() - nobody.as_bytes().len();
        Ok((new.mount, new.key.slice(..length)))
    }

    /// Makes sure that the file was not replaced before it was opened. A read that finds out could only fail, while a caller
    /// that is about to open the file can look its path up again.
    pub async fn confirm(&self, handle: &ReadHandle) -> Result<()> {
        self.namespace.require_readable(handle.file()).await?;
        self.sources.refresh(handle).await;
        self.confirm_version(handle).await
    }

    /// Makes sure that the file was not replaced, as `confirm` does, for a handle that knows whether its file is whole.
    async fn confirm_version(&self, handle: &ReadHandle) -> Result<()> {
        let file = handle.file();
        if handle.is_stale() {
            // Another reader still has it open. The master may not have got the report, or not have reached the store then.
            if let Err(error) = Box::pin(self.namespace.report_stale(file)).await {
                tracing::debug!(%error, file = %file.id, "cannot report changed content");
            }
            return Err(self.stale(file.id.ino));
        }
        if self.noting_stale(handle, self.sources.has_all(handle).await)?
            || !self.namespace.is_cut_off() && Box::pin(self.sources.keep_at_homes(handle)).await
        {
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
        self.sources.note_read(handle, &range);
        let span = tracing::debug_span!("read", file = %handle.file().id, bytes = ?range);
        let read = self.read_within(handle, range).instrument(span).await;
        self.noting_stale(handle, read)
    }

    async fn read_within(&self, handle: &ReadHandle, range: Range<u64>) -> Result<Data> {
        tracing::trace!("a program reads");
        if let Some(data) = self.sources.read(handle, range.clone()).await? {
            return Ok(data);
        }
        let file = handle.file();
        if file.is_located() {
            match self.sources.read_uncached(file, range.clone()).await {
                // The file was opened before the cluster had an access policy.
                Err(error) if error.code == Code::PermissionDenied && file.signature.is_empty() => {
                }
                read => return read.map(Data::Shared),
            }
        }
        let located = self.namespace.file_ref(file.id.ino, true).await?;
        if located.id != file.id {
            return Err(self.stale(file.id.ino));
        }
        let read = self.sources.read_uncached(&located, range).await;
        read.map(Data::Shared)
    }

    /// Has the rest of an open file cached, before the under store loses its content. Where the cache cannot take it,
    /// later reads fail. It fails itself only if another attempt may succeed.
    pub async fn keep(&self, handle: &ReadHandle) -> Result<()> {
        let file = handle.file();
        let filled = self.sources.try_fill(handle, 0..file.size()).await;
        match self.noting_stale(handle, filled) {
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

    /// Passes a result on. If it says that the file was replaced, later opens of the handle are refused.
    fn noting_stale<T>(&self, handle: &ReadHandle, result: Result<T>) -> Result<T> {
        result.map_err(|error| match error.code {
            Code::Stale => self.stale_handle(handle),
            _ => error,
        })
    }

    /// Ends the read-ahead of a file.
    pub fn end_read_ahead(&self, file: &FileRef) {
        self.sources.forget(file);
    }

    /// Gives the lease of a closed file back.
    pub fn release_lease(&self, lease: LeaseId) {
        if let Some(local) = &self.local {
            local.release(lease);
        }
    }

    /// The under store has another content, and the master knows (workers report it first): nothing that
    /// is cached about the inode counts any more, so that the next lookup shows the new one.
    pub(crate) fn stale(&self, ino: Ino) -> Error {
        self.namespace.distrust(ino);
        Error::new(Code::Stale, format!("content of inode {ino} was replaced"))
    }

    /// Handles a replaced content as `stale` does, for a file that is open: later opens are refused.
    fn stale_handle(&self, handle: &ReadHandle) -> Error {
        handle.set_stale();
        self.stale(handle.file().id.ino)
    }
}
