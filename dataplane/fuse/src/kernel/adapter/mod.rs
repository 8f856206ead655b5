//! From requests of the kernel to [`Fs`], and from its results to replies.
//!
//! A request's future is polled once on the thread that read the request. What is cached is answered
//! there and then, without another thread; what has to wait goes to the runtime and is answered later.

mod answer;
mod attributes;
mod directories;
mod files;
mod handle;
mod killed;
mod locks;
mod names;
mod stat;

use super::{
    backing::{BackingFile, Device},
    cpu_latency::CpuLatencyGuard,
    invalidate::Invalidations,
    protocol::{
        abi::capability,
        reply::Reply,
        request::{Operation, Request},
    },
};
use crate::{fs::Fs, kernel::closing::field, metrics::Op, mounter::Mounter};
use forebay_concurrency::Awaited;
use forebay_types::Ino;
use forebay_vfs::as_user;
use killed::killed;
use quick_cache::sync::Cache;
use std::{
    fs,
    future::Future,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Waker},
    time::Instant,
};
use tokio::runtime::Handle;
use tokio_util::task::TaskTracker;

/// Answers the requests of a mount.
pub(crate) struct Adapter {
    pub(crate) fs: Arc<Fs<BackingFile>>,
    pub(crate) device: Device,
    pub(crate) mounter: Mounter,
    pub(crate) mount_point: PathBuf,
    pub(crate) invalidations: Invalidations,
    pub(crate) walks: Arc<super::walks::TableWalks>,
    /// The nodes that were looked up as the markers of arrays.
    pub(crate) array_markers: Arc<Cache<Ino, ()>>,
    /// What the kernel supports, by its first message.
    pub(crate) capabilities: u64,
    pub(crate) runtime: Handle,
    /// Requests that wait for something.
    pub(crate) waiting: TaskTracker,
    /// The runtime may be gone, so requests fail.
    pub(crate) is_abandoned: Arc<AtomicBool>,
    /// Counts the requests.
    pub(crate) cpu_latency: Arc<CpuLatencyGuard>,
}

/// The capabilities that a mount uses if the kernel has them.
pub(crate) fn wanted_capabilities(fs: &Fs<BackingFile>) -> u64 {
    // `ALLOW_IDMAP` is for pods with their own user namespace.
    let mut always = capability::ASYNC_READ
        | capability::ASYNC_DIO
        | capability::PARALLEL_DIROPS
        | capability::HAS_IOCTL_DIR
        | capability::DIRECT_IO_ALLOW_MMAP
        | capability::ALLOW_IDMAP;
    if fs.has_use_for_passthrough() {
        // It takes one of the kernel's two levels of stacked file systems.
        always |= capability::PASSTHROUGH;
    }
    if !fs.is_writable() {
        // In a writable mount, the kernel could not keep these attributes.
        return always | capability::DO_READDIRPLUS | capability::READDIRPLUS_AUTO;
    }
    // Otherwise the kernel keeps the locks of `fcntl`.
    let posix_locks = if fs.has_cluster_locks() {
        capability::POSIX_LOCKS
    } else {
        0
    };
    always
        | posix_locks
        // An open that empties the file says so, and its content is not needed.
        | capability::ATOMIC_O_TRUNC
        // Saves a request before each write.
        | capability::HANDLE_KILLPRIV_V2
        | capability::FLOCK_LOCKS
}

impl Adapter {
    /// Starts to answer a request. `data` starts with the bytes of a write. If the mount is read-only, the kernel itself
    /// refuses all changes.
    pub(crate) fn dispatch(
        &self,
        request: Request,
        operation: Operation,
        data: &[u8],
        reply: Reply,
    ) {
        match operation {
            Operation::Lookup(name) => self.lookup(request, name, reply),
            // Lookups are not counted, because a successor of this process would not know the counts.
            Operation::Forget => reply.omit(),
            Operation::GetAttr => self.getattr(request, reply),
            Operation::SetAttr(set) => self.setattr(request, &set, reply),
            Operation::ReadLink => self.readlink(request, reply),
            Operation::Symlink { name, target } => self.symlink(request, name, target, reply),
            Operation::Mknod { name, mode, device } => {
                self.mknod(request, name, mode, device, reply);
            }
            Operation::Mkdir { name, mode } => self.mkdir(request, name, mode, reply),
            Operation::Unlink(name) => self.unlink(request, name, reply),
            Operation::Rmdir(name) => self.rmdir(request, name, reply),
            Operation::Rename { name, to, flags } => self.rename(request, name, to, flags, reply),
            Operation::Link { name, file } => self.link(request, name, file, reply),
            Operation::Create { name, mode, flags } => {
                self.create(request, name, mode, flags, reply);
            }
            // The kernel sends no further open or release after `ENOSYS`.
            Operation::Open { .. } if self.fs.skips_opens() => reply.error(libc::ENOSYS),
            Operation::Open {
                flags,
                clears_set_ids,
            } => self.open(request, flags, clears_set_ids, reply),
            Operation::Read(read) => self.read(request, read, reply),
            Operation::Write(write) => self.write(request, write, data, reply),
            Operation::Fallocate(allocate) => self.fallocate(request, allocate, reply),
            // The kernel does not ask again after `ENOSYS`.
            Operation::Flush(_) | Operation::Fsync | Operation::FsyncDir
                if !self.fs.is_writable() =>
            {
                reply.error(libc::ENOSYS);
            }
            Operation::Flush(flush) => self.flush(request, flush, reply),
            Operation::Fsync => self.fsync(request, reply),
            Operation::Release(release) => self.release(request, release, reply),
            Operation::TestLock(lock) => self.test_lock(request, lock, reply),
            Operation::Lock { lock, waits } => self.lock(request, lock, waits, reply),
            Operation::OpenDir(flags) => self.opendir(request, flags, reply),
            Operation::ReadDir(read) => self.readdir(request, read, reply),
            Operation::ReadDirPlus(read) => self.readdirplus(request, read, reply),
            Operation::FsyncDir => self.fsyncdir(request, reply),
            Operation::ReleaseDir { handle } => self.releasedir(request, handle, reply),
            Operation::Statfs => self.statfs(request, reply),
            Operation::SetXattr { name, value, flags } => {
                self.setxattr(request, name, value, flags, reply);
            }
            Operation::GetXattr { name, size } => self.getxattr(request, name, size, reply),
            Operation::ListXattr { size } => self.listxattr(request, size, reply),
            Operation::RemoveXattr(name) => self.removexattr(request, name, reply),
            Operation::Ioctl(ioctl, data) => self.ioctl(request, ioctl, &data, reply),
            Operation::Unsupported => reply.error(libc::ENOSYS),
        }
    }

    /// Polls `work`, which ends with a reply, once; hands it to the runtime if that is not enough.
    /// Dropped without a reply, the request fails.
    fn serve(&self, op: Op, by: Request, work: impl Future<Output = ()> + Send + 'static) {
        self.serve_since(Instant::now(), op, by, work);
    }

    /// Serves a request that changes a name or opens a file for writing.
    fn serve_change(&self, op: Op, by: Request, work: impl Future<Output = ()> + Send + 'static) {
        self.serve(op, by, as_user(self.user(by), work));
    }

    /// The user that the audit log of a volume names. The kernel tells it only in some requests.
    fn user(&self, by: Request) -> Option<u32> {
        self.fs.volume_id.as_ref()?;
        if by.uid != u32::MAX {
            return Some(by.uid);
        }
        let status = fs::read_to_string(format!("/proc/{}/status", by.thread)).ok()?;
        field(&status, "Uid:", 10)?.try_into().ok()
    }

    /// Serves a request as `serve` does, but its work has been under way since `started`.
    fn serve_since(
        &self,
        started: Instant,
        op: Op,
        by: Request,
        work: impl Future<Output = ()> + Send + 'static,
    ) {
        if self.is_abandoned.load(Ordering::Relaxed) {
            return;
        }
        self.cpu_latency.request();
        let mut work = Box::pin(work);
        let _runtime = self.runtime.enter();
        match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(()) => self.fs.metrics.answered(op, started.elapsed()),
            Poll::Pending => {
                let fs = self.fs.clone();
                let thread = by.thread;
                fs.metrics.deferred.inc();
                self.cpu_latency.deferred();
                self.waiting.spawn_on(
                    async move {
                        let awaited = Awaited::default();
                        tokio::select! {
                            biased;
                            () = awaited.by(work) => fs.metrics.answered(op, started.elapsed()),
                            () = killed(thread) => {
                                tracing::debug!(?op, thread, "the program that waited for the answer was killed");
                            }
                            never = fs.report_if_hanging(op, by.ino, &awaited) => match never {},
                        }
                    },
                    &self.runtime,
                );
            }
        }
    }
}
