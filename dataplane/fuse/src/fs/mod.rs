//! The file system: the meaning of every request. Async, and free of the FUSE protocol, so that it is tested
//! without a kernel. Futures are ready at the first poll whenever nothing has to be waited for.

mod ahead;
pub mod directory;
pub(crate) mod draft_log;
pub(crate) mod drafts;
mod exchange;
mod failure;
mod flocks;
mod hard_links;
mod links;
mod mount_root;
mod names;
pub(crate) mod ownership;
pub(crate) mod passthrough;
mod quota;
mod request;
mod serial;
mod set_ids;
mod touched;
pub(crate) mod usage;
mod write_back;
pub(crate) mod writing;
mod xattr;

pub use failure::{Failure, Result};
pub use mount_root::MountRoot;
pub use request::RequestId;
pub use writing::OpenDraft;
pub use xattr::{MASTER_XATTR, ROOT_XATTR};

use crate::{
    inodes::{Backing, Inherited, Inode, Inodes, master_ino},
    metrics::Metrics,
};
use directory::Directories;
use draft_log::DraftLog;
use drafts::{Drafts, is_draft};
use flocks::Flocks;
use forebay_client::{LocalFile, LocalWorker};
use forebay_types::{Attr, Code, Ino, Name};
use forebay_vfs::{Data, Leased, Listing, Located, Namespace, Source, Usage, Vfs, WriteBehind};
use ownership::Ownership;
use parking_lot::RwLock;
use quota::Ledgers;
use serial::Serials;
use std::{
    fs::File,
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};
use touched::Touched;
use usage::LastUsage;
use write_back::Pending;
use writing::name_of;

/// Idle inodes that keep their backing: each pins an open file of the worker's tiers.
const IDLE_BACKINGS: usize = 32_768;

/// The file system. `B` is what keeps a backing file registered with the kernel.
pub struct Fs<B> {
    vfs: Arc<Vfs>,
    root: MountRoot,
    inodes: Inodes<B>,
    directories: Directories,
    /// `None` in a read-only mount. Declared before the drafts, so that it is dropped first and their queued writes are
    /// left to a successor.
    write_behind: Option<WriteBehind>,
    drafts: Arc<Drafts>,
    /// What a successor of this process must know of them.
    draft_log: Option<DraftLog>,
    /// Those that were closed, and that the under store does not have yet.
    pending: Pending,
    flocks: Flocks,
    serials: Serials,
    touched: Touched,
    ownership: RwLock<Ownership>,
    passthrough: AtomicBool,
    ledgers: Ledgers,
    usage: LastUsage,
    /// Counters.
    pub metrics: Metrics,
}

/// An open directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenDir {
    /// Names it in further requests.
    pub handle: u64,
    /// What the kernel may have cached of the directory is still right.
    pub keep_cache: bool,
}

impl<B: Backing> Fs<B> {
    /// Shows what is below `root`. With `passthrough`, the kernel reads files that are whole on the node by itself, as
    /// far as it can.
    pub fn new(vfs: Vfs, root: MountRoot, passthrough: bool, metrics: Metrics) -> Fs<B> {
        let vfs = Arc::new(vfs);
        let on_remove = {
            let vfs = vfs.clone();
            Box::new(move |inode: Arc<Inode<B>>| release(&vfs, inode))
        };
        Fs {
            inodes: Inodes::new(IDLE_BACKINGS, metrics.idle.clone(), on_remove),
            vfs,
            root,
            directories: Directories::default(),
            write_behind: None,
            drafts: Arc::default(),
            draft_log: None,
            pending: Pending::default(),
            flocks: Flocks::default(),
            serials: Serials::default(),
            touched: Touched::default(),
            ownership: RwLock::default(),
            passthrough: AtomicBool::new(passthrough),
            ledgers: Ledgers::default(),
            usage: LastUsage::default(),
            metrics,
        }
    }

    /// The same, but programs can write. Large writes wait in the memory file `queue`, which may hold those of a predecessor.
    pub(crate) fn writable(self, queue: File) -> io::Result<Fs<B>> {
        let drafts = self.drafts.all().into_iter();
        let drafts: Vec<_> = drafts.map(|(_, draft)| draft).collect();
        Ok(Fs {
            write_behind: Some(WriteBehind::start(queue, &drafts)?),
            ..self
        })
    }

    /// The same, continuing with the `drafts` of a predecessor, for a successor that finds them in `log`. Precedes
    /// [`Fs::writable`].
    #[must_use]
    pub(crate) fn with_drafts(self, (log, drafts): (DraftLog, Drafts)) -> Fs<B> {
        let fs = Fs {
            flocks: Flocks::resume(&log),
            draft_log: Some(log),
            drafts: Arc::new(drafts),
            ..self
        };
        fs.resume_pending();
        fs
    }

    /// Whether programs can write.
    pub fn is_writable(&self) -> bool {
        self.write_behind.is_some()
    }

    pub(crate) fn ownership(&self) -> Ownership {
        *self.ownership.read()
    }

    /// Sets the `fsGroup`; returns whether it has changed.
    pub(crate) fn set_group(&self, group: Option<u32>) -> bool {
        std::mem::replace(&mut self.ownership.write().fs_group, group) != group
    }

    /// Ends passthrough, which the kernel refuses. Returns whether it was on.
    pub fn disable_passthrough(&self) -> bool {
        self.passthrough.swap(false, Ordering::Relaxed)
    }

    /// The namespace below.
    pub fn namespace(&self) -> &Namespace {
        self.vfs.namespace()
    }

    /// The node's worker below.
    pub fn local_worker(&self) -> Option<&Arc<dyn LocalWorker>> {
        self.vfs.local_worker()
    }

    /// The directory that the mount shows.
    pub fn root(&self) -> &MountRoot {
        &self.root
    }

    /// Number and size of the files in the mount.
    pub async fn usage(&self) -> Usage {
        let path = self.root.to_string();
        self.usage.get(self.namespace(), &path).await
    }

    /// The numbers of the backing files that the kernel writes to.
    pub(crate) fn written_backings(&self) -> Vec<u32> {
        let drafts = self.drafts.all().into_iter();
        drafts
            .filter_map(|(_, draft)| Some(draft.passthrough()?.number))
            .collect()
    }

    /// Open inodes.
    pub fn inodes(&self) -> &Inodes<B> {
        &self.inodes
    }

    /// A name in a directory.
    pub async fn lookup(&self, parent: Ino, name: &[u8]) -> Result<Leased<Option<Attr>>> {
        let (name, asked) = (name_of(name)?, Instant::now());
        let parent = self.root.cluster_ino(self.namespace(), parent).await?;
        if let Some(attr) = self.written(parent.value, &name, None, asked) {
            return Ok(now(attr));
        }
        let found = self.vfs.lookup(parent.value, &name).await?;
        if let Some(attr) = self.written(parent.value, &name, found.value, asked) {
            return Ok(now(attr));
        }
        if self.is_writable() && found.value.is_none() {
            let link = self.link(parent.value, &name).await?;
            return Ok(Leased {
                valid: link.valid.min(found.valid).min(parent.valid),
                ..link
            });
        }
        let numbered = |attr: Attr| Attr {
            ino: self.inodes.number(attr.ino),
            ..self.touched.show(attr)
        };
        let value = found.value.map(numbered);
        if let Some(file) = value.as_ref().filter(|_| self.is_writable()) {
            self.flocks.looked_up(file);
        }
        Ok(Leased {
            value,
            valid: found.valid.min(parent.valid),
        })
    }

    /// The attributes of a name if it leads to a file that is written. `found`: where it leads according to the masters.
    /// `asked`: when the request arrived.
    pub fn written(
        &self,
        dir: Ino,
        name: &Name,
        found: Option<Attr>,
        asked: Instant,
    ) -> Option<Attr> {
        if !self.is_writable() {
            return None;
        }
        let (ino, content) = self.drafts.lookup(dir, name, found, asked)?;
        match content.get() {
            Some(draft) => Some(drafts::shown(ino, draft)),
            None => found.map(|attr| Attr { ino, ..attr }),
        }
    }

    /// Attributes.
    pub async fn getattr(&self, ino: Ino) -> Result<Leased<Attr>> {
        if is_draft(ino) {
            return self.draft_attr(ino).await;
        }
        let (root, namespace) = (&self.root, self.namespace());
        let known = root.cluster_ino(namespace, master_ino(ino)).await?;
        let attr = self.vfs.attr(known.value).await?;
        let mut shown = Leased {
            value: Attr {
                ino,
                ..self.touched.show(attr.value)
            },
            valid: attr.valid.min(known.valid),
        };
        if attr.value.ino != known.value && self.serials.holder(attr.value.serial) != ino {
            // The file was replaced, and the number belongs to its successor.
            shown.value.serial = ino;
        }
        if self.inodes.shows_another(ino, attr.value.ino) {
            // One of the two is older. If the inode is not open, the next open shows the present content.
            self.inodes.forget(ino);
            if let Some(open) = self.inodes.get(ino) {
                // A reader must see the size of what it reads.
                shown.value.size = open.file().size();
                shown.valid = Duration::ZERO;
            }
        }
        Ok(shown)
    }

    /// Opens a file for reading. `register` makes a descriptor known to the kernel as a backing file;
    /// it is called at most once, when this is the first open and the file is whole on the node.
    pub async fn open(
        &self,
        ino: Ino,
        register: impl FnOnce(&File) -> io::Result<B>,
    ) -> Result<Arc<Inode<B>>> {
        if self.inodes.is_revoked(ino) {
            // Others have it open where the worker cannot serve it any more. The kernel looks the path up again, and
            // gets another number.
            let text = format!("the node cannot serve inode {ino} from where it was opened");
            return Err(Failure::of(Code::Stale, text));
        }
        let decide = |inherited| self.decide(ino, register, inherited);
        let confirm = |inode: Arc<Inode<B>>| async move {
            let confirmed = self.vfs.confirm(inode.handle()).await;
            confirmed.map_err(Failure::from)
        };
        let inode = self.inodes.open(ino, decide, confirm).await?;
        if let Some((lease, worker)) = inode.end_idle().zip(self.vfs.local_worker()) {
            worker.reuse(lease);
        }
        match inode.handle().source() {
            Source::Passthrough => self.metrics.opens_passthrough.inc(),
            Source::Cached { .. } => self.metrics.opens_cached.inc(),
            Source::Streamed => self.metrics.opens_streamed.inc(),
        };
        Ok(inode)
    }

    /// Decides the mode of an inode, or finds what a predecessor decided.
    async fn decide(
        &self,
        ino: Ino,
        register: impl FnOnce(&File) -> io::Result<B>,
        inherited: Option<Inherited<B>>,
    ) -> Result<Inode<B>> {
        let Some(Inherited { file, backing }) = inherited else {
            let handle = self.vfs.open_confirmed(master_ino(ino)).await?;
            if let Some((cached, lease)) = handle.whole_file()
                && self.passthrough.load(Ordering::Relaxed)
            {
                match register(cached) {
                    Ok(backing) => {
                        let file = handle.into_file();
                        return Ok(Inode::passthrough(file, backing, Some(lease)));
                    }
                    Err(error) => self.passthrough_refused(&error),
                }
            }
            return Ok(Inode::served(handle));
        };
        match backing {
            Some(backing) => {
                let Located { file, cached } = self.vfs.locate(file, true).await?;
                // Without a lease, `renew_leases` will get it.
                let lease = cached.map(|cached| cached.lease);
                Ok(Inode::passthrough(file, backing, lease))
            }
            None => Ok(Inode::served(self.vfs.open(file, true).await?)),
        }
    }

    /// The kernel refused a backing file: logged once, and not tried again.
    fn passthrough_refused(&self, error: &io::Error) {
        if self.disable_passthrough() {
            tracing::warn!(%error, "the kernel refuses FUSE passthrough, so reads are slower: it needs CAP_SYS_ADMIN, and a cache that is not on overlayfs");
        }
    }

    /// Reads from an open file; cut at the end of the file.
    pub async fn read(&self, ino: Ino, range: Range<u64>) -> Result<Data> {
        if is_draft(ino) {
            // Boxed, because it would enlarge the future of every read.
            return Box::pin(self.read_draft(ino, range)).await;
        }
        let inode = match self.inodes.get(ino) {
            Some(inode) => inode,
            None => self.resume(ino).await?.ok_or_else(|| {
                let text = format!("read of inode {ino}, which is not open");
                Failure::of(Code::InvalidArgument, text)
            })?,
        };
        let data = self.vfs.read(inode.handle(), range).await?;
        self.metrics.bytes_read.inc_by(data.len() as u64);
        Ok(data)
    }

    /// An inode that a predecessor of this process opened; `None` if it is not open.
    async fn resume(&self, ino: Ino) -> Result<Option<Arc<Inode<B>>>> {
        let never = |_: &File| Err(io::ErrorKind::Unsupported.into());
        let decide = |inherited| self.decide(ino, never, inherited);
        self.inodes.resume(ino, decide).await
    }

    /// Protects open files with new leases whose old ones ended with a worker, or with a predecessor of this process.
    /// The worker removes nothing that the kernel reads, but without a lease it has to find that out for each file; opening
    /// one also makes it verify the file.
    pub async fn renew_leases(&self) {
        for ino in self.inodes.unleased() {
            if let Err(failure) = self.renew_lease(ino).await {
                tracing::debug!(%ino, %failure, "an open file stays without a lease");
            }
        }
    }

    async fn renew_lease(&self, ino: Ino) -> Result<()> {
        let (Some(local), Some(inode)) = (self.local_worker(), self.resume(ino).await?) else {
            return Ok(());
        };
        let LocalFile { lease, .. } = local.open(inode.file()).await?;
        if !self.inodes.renew(ino, &inode, lease) {
            local.release(lease);
        }
        Ok(())
    }

    /// An open file is closed.
    pub fn release(&self, ino: Ino) {
        self.inodes.release(ino);
    }

    /// Opens a directory: a snapshot.
    pub async fn opendir(&self, ino: Ino) -> Result<OpenDir> {
        let listing = self.listing(ino).await?;
        let (handle, keep_cache) = self.directories.open(listing);
        Ok(OpenDir { handle, keep_cache })
    }

    /// The snapshot of an open directory, and how long the kernel may keep what is in it: no longer
    /// than nothing of it has changed. Ready at the first poll, unless a predecessor of this process opened it.
    pub async fn snapshot(&self, ino: Ino, handle: u64) -> Result<(Arc<Listing>, Duration)> {
        let listing = if let Some(listing) = self.directories.get(handle) {
            listing
        } else {
            let listing = self.listing(ino).await?;
            self.directories.resume(handle, listing.clone());
            listing
        };
        let valid = self.namespace().lease_of(&listing);
        Ok((listing, valid))
    }

    async fn listing(&self, ino: Ino) -> Result<Arc<Listing>> {
        let ino = self.root.cluster_ino(self.namespace(), ino).await?.value;
        let listing = self.vfs.read_dir(ino).await?.value;
        if self.is_writable() {
            return Ok(self.drafts.complete(links::show(listing)));
        }
        Ok(listing)
    }

    /// Closes a directory.
    pub fn releasedir(&self, handle: u64) {
        self.directories.close(handle);
    }
}

/// An answer that the kernel must not keep.
fn now(attr: Attr) -> Leased<Option<Attr>> {
    Leased {
        value: Some(attr),
        valid: Duration::ZERO,
    }
}

/// Gives the lease of an inode back that is no longer open.
fn release<B>(vfs: &Vfs, inode: Arc<Inode<B>>) {
    vfs.end_read_ahead(inode.file());
    let lease = inode.lease();
    // The backing goes first, with the last reference: a read under way may still hold one, and
    // it reads from a descriptor of its own.
    drop(inode);
    if let Some(lease) = lease {
        vfs.release_lease(lease);
    }
}
