//! Published versions that programs have open for reading.

use super::failure::{Failure, Result};
use crate::{
    inodes::{Backing, Inherited, Inode, Inodes, is_mutable},
    metrics::Metrics,
};
use forebay_client::LocalFile;
use forebay_types::{Code, Ino};
use forebay_vfs::{Data, Located, Source, Vfs};
use std::{
    fs::File,
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// Idle inodes that keep their backing: each pins an open file of the worker's tiers.
const IDLE_BACKINGS: usize = 32_768;

pub(super) struct Reading<B> {
    vfs: Arc<Vfs>,
    pub(super) inodes: Inodes<B>,
    passthrough: AtomicBool,
    metrics: Metrics,
}

impl<B: Backing> Reading<B> {
    pub(super) fn new(vfs: Arc<Vfs>, passthrough: bool, metrics: Metrics) -> Reading<B> {
        let on_remove = {
            let vfs = vfs.clone();
            Box::new(move |inode: Arc<Inode<B>>| release(&vfs, inode))
        };
        Reading {
            inodes: Inodes::new(IDLE_BACKINGS, metrics.idle.clone(), on_remove),
            vfs,
            passthrough: AtomicBool::new(passthrough),
            metrics,
        }
    }

    /// Ends passthrough, which the kernel refuses. Returns whether it was on.
    pub(super) fn disable_passthrough(&self) -> bool {
        self.passthrough.swap(false, Ordering::Relaxed)
    }

    /// Opens `node`, which shows the inode that `find` returns. `register` makes a descriptor known to the kernel as a backing
    /// file; it is called at most once, when this is the first open and the file is whole on the node.
    pub(super) async fn open(
        &self,
        node: Ino,
        find: impl FnOnce() -> Result<Ino>,
        register: impl FnOnce(&File) -> io::Result<B>,
    ) -> Result<Arc<Inode<B>>> {
        if !is_mutable(node) && self.inodes.is_revoked(node) {
            // Others have it open where the worker cannot serve it any more. The kernel looks the path up again, and
            // gets another number.
            let text = format!("the node cannot serve inode {node} from where it was opened");
            return Err(Failure::of(Code::Stale, text));
        }
        let decide = |inherited| async move {
            if let Some(inherited) = inherited {
                return self.inherit(inherited).await;
            }
            // The kernel could not leave passthrough when a program starts to write.
            let (ino, register) = (find()?, (!is_mutable(node)).then_some(register));
            let inode = self.decide(ino, register).await?;
            if inode.file().id.ino != ino {
                self.inodes.forget(node);
            }
            Ok(inode)
        };
        let confirm = |inode: Arc<Inode<B>>| async move {
            let confirmed = self.vfs.confirm(inode.handle()).await;
            confirmed.map_err(Failure::from)
        };
        let inode = self.inodes.open(node, decide, confirm).await?;
        if let Some((lease, worker)) = inode.end_idle().zip(self.vfs.local_worker()) {
            worker.reuse(lease);
        }
        match inode.handle().source() {
            Source::Passthrough => self.metrics.opens_passthrough.inc(),
            Source::Cached { .. } => self.metrics.opens_cached.inc(),
            Source::Homes(_) | Source::Streamed => self.metrics.opens_streamed.inc(),
        };
        Ok(inode)
    }

    /// Decides the mode of an inode.
    async fn decide(
        &self,
        ino: Ino,
        register: Option<impl FnOnce(&File) -> io::Result<B>>,
    ) -> Result<Inode<B>> {
        let handle = self.vfs.open_confirmed(ino).await?;
        if let Some((cached, lease)) = handle.whole_file()
            && let Some(register) = register
            && handle.file().live.is_none()
            && self.passthrough.load(Ordering::Relaxed)
        {
            match register(cached) {
                Ok(backing) => {
                    let file = handle.into_file();
                    return Ok(Inode::passthrough(file, backing, Some(lease)));
                }
                // Logged once, and not tried again.
                Err(error) if self.disable_passthrough() => {
                    tracing::warn!(%error, "the kernel refuses FUSE passthrough, so reads are slower: it needs CAP_SYS_ADMIN, and a cache that is not on overlayfs");
                }
                Err(_) => {}
            }
        }
        Ok(Inode::served(handle))
    }

    /// Continues in the mode that a predecessor has decided.
    async fn inherit(&self, Inherited { file, backing }: Inherited<B>) -> Result<Inode<B>> {
        let Some(backing) = backing else {
            return Ok(Inode::served(self.vfs.open(file, true).await?));
        };
        let Located { file, cached } = self.vfs.locate(file, true).await?;
        // Without a lease, `renew_leases` will get it.
        let lease = cached.map(|cached| cached.lease);
        Ok(Inode::passthrough(file, backing, lease))
    }

    /// An open inode, also if a predecessor of this process has opened it.
    async fn get(&self, node: Ino) -> Result<Option<Arc<Inode<B>>>> {
        if let Some(inode) = self.inodes.get(node) {
            return Ok(Some(inode));
        }
        let inherit = |inherited: Option<_>| async move {
            self.inherit(inherited.ok_or_else(|| not_open(node))?).await
        };
        Box::pin(self.inodes.resume(node, inherit)).await
    }

    /// Reads from an open file; cut at the end of the file.
    pub(super) async fn read(&self, node: Ino, range: Range<u64>) -> Result<Data> {
        let inode = self.get(node).await?.ok_or_else(|| not_open(node))?;
        let data = match inode.file().live {
            None => self.vfs.read_patiently(inode.handle(), range).await?,
            Some(_) => Box::pin(self.vfs.read_following(inode.handle(), range)).await?,
        };
        self.metrics.bytes_read.inc_by(data.len() as u64);
        Ok(data)
    }

    /// Makes a scratch file survive a power cut: a descriptor for reading syncs what another one has written.
    pub(super) async fn sync(&self, node: Ino) -> Result<()> {
        let Some(inode) = self.get(node).await? else {
            return Ok(());
        };
        match self.vfs.sync_scratch(inode.file()).await {
            // It was removed or replaced.
            Err(error) if error.code == Code::Stale => Ok(()),
            synced => Ok(synced?),
        }
    }

    /// Has a file cached as a whole if programs have it open, before the under store loses its content.
    pub(super) async fn retain(&self, node: Ino) -> forebay_client::Result<()> {
        if self.inodes.is_open(node)
            && let Ok(Some(inode)) = self.get(node).await
        {
            self.vfs.keep(inode.handle()).await?;
        }
        Ok(())
    }

    /// Protects open files with new leases whose old ones ended with a worker, or with a predecessor of this process.
    /// The worker removes nothing that the kernel reads, but without a lease it has to find that out for each file; opening
    /// one also makes it verify the file.
    pub(super) async fn renew_leases(&self) {
        for node in self.inodes.unleased() {
            if let Err(failure) = self.renew_lease(node).await {
                tracing::debug!(%node, %failure, "an open file stays without a lease");
            }
        }
    }

    async fn renew_lease(&self, node: Ino) -> Result<()> {
        let (Some(local), Some(inode)) = (self.vfs.local_worker(), self.get(node).await?) else {
            return Ok(());
        };
        let LocalFile { lease, .. } = local.open(inode.file()).await?;
        if !self.inodes.renew(node, &inode, lease) {
            local.release(lease);
        }
        Ok(())
    }
}

fn not_open(node: Ino) -> Failure {
    let text = format!("read of inode {node}, which is not open");
    Failure::of(Code::InvalidArgument, text)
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
