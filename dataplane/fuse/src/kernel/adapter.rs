//! From fuser to [`Fs`] and back: the only file that knows fuser's requests.
//!
//! A request's future is polled once on the thread that read the request. What is cached is answered
//! there and then, without another thread; what has to wait goes to the runtime and is answered later.

use super::{
    ahead::AHEAD,
    attributes::{BLOCK, access, file_type, no_entry, set_time_ns, stat},
    backing::{BackingFile, Device},
    closing::process_of,
    cpu_latency::CpuLatencyGuard,
    handle::{flock_owner, handle, has_created, opener},
    killed::{interrupted, killed},
    notification::forget_attributes,
    reply::{
        GENERATION, answer, answer_made, answer_xattr, attr_lease, entry_lease, errno,
        numbered_stat,
    },
};
use crate::{
    fs::{
        Fs, RequestId, directory::rows, drafts::is_draft, passthrough::needs_host,
        set_ids::clears_set_ids, usage::waiting, writing::OpenDraft,
    },
    inodes::master_ino,
    metrics::Op,
    mounter::Mounter,
};
use forebay_types::{Attr, Code, FileKind, Ino, Name, SetAttr, Special, XattrChange};
use forebay_vfs::Leased;
use fuser::{
    AccessFlags, BsdFileFlags, Errno, FileHandle, FileType, Filesystem, FopenFlags, INodeNo,
    InitFlags, IoctlFlags, KernelConfig, LockOwner, OpenAccMode, OpenFlags, RenameFlags, ReplyAttr,
    ReplyCreate, ReplyData, ReplyDirectory, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry, ReplyIoctl,
    ReplyLseek, ReplyOpen, ReplyStatfs, ReplyWrite, ReplyXattr, Request, TimeOrNow, WriteFlags,
};
use rustix::fs::{FallocateFlags, OFlags, XattrFlags};
use std::{
    ffi::OsStr,
    future::Future,
    io,
    os::unix::ffi::OsStrExt,
    path::Path,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker},
    time::{Duration, Instant, SystemTime},
};
use tokio::{runtime::Handle, time::timeout};
use tokio_util::task::TaskTracker;

/// Largest read or write request, in bytes.
const MAX_REQUEST: u32 = 1 << 20;
/// Background requests of the kernel (read-ahead) under way at once.
const MAX_BACKGROUND: u16 = 64;
/// How long a file that is closed delays the answer if the under store does not take its content.
const RELEASE: Duration = Duration::from_secs(2);
/// Free blocks (1 PiB) and inodes of mounts that can be written.
const FREE: (u64, u64) = (1 << 38, 1 << 32);

/// The file system as fuser wants it.
pub(crate) struct Adapter {
    pub(crate) fs: Arc<Fs<BackingFile>>,
    pub(crate) device: Device,
    pub(crate) mounter: Mounter,
    /// What the kernel supports, by its first message.
    pub(crate) capabilities: Arc<AtomicU64>,
    pub(crate) runtime: Handle,
    /// Requests that wait for something.
    pub(crate) waiting: TaskTracker,
    /// Whether pods with their own user namespace can mount it: requests then come without a user.
    pub(crate) allow_id_mapping: bool,
    /// Counts the requests.
    pub(crate) cpu_latency: Arc<CpuLatencyGuard>,
}

impl Adapter {
    /// Polls `work`, which ends with a reply, once; hands it to the runtime if that is not enough.
    /// Dropped without a reply, the request fails.
    fn serve(&self, op: Op, by: &Request, work: impl Future<Output = ()> + Send + 'static) {
        self.serve_since(Instant::now(), op, by, work);
    }

    /// The same for a request whose work has begun already.
    fn serve_since(
        &self,
        started: Instant,
        op: Op,
        by: &Request,
        work: impl Future<Output = ()> + Send + 'static,
    ) {
        self.cpu_latency.request();
        let mut work = Box::pin(work);
        let _runtime = self.runtime.enter();
        match work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(()) => self.fs.metrics.answered(op, started.elapsed()),
            Poll::Pending => {
                let (fs, thread) = (self.fs.clone(), by.pid());
                fs.metrics.deferred.inc();
                self.waiting.spawn_on(
                    async move {
                        tokio::select! {
                            () = work => fs.metrics.answered(op, started.elapsed()),
                            () = killed(thread) => {
                                tracing::debug!(?op, thread, "the program that waited for the answer was killed");
                            }
                        }
                    },
                    &self.runtime,
                );
            }
        }
    }
}

fn request_id(of: &Request) -> RequestId {
    RequestId(of.unique().into())
}

fn open_flags(flags: OpenFlags) -> OFlags {
    OFlags::from_bits_retain(flags.0 as u32)
}

impl Adapter {
    /// What a program only writes need not be in the page cache twice, as content of this mount and as that of the draft.
    /// What another one reads of it meanwhile must not be, because the kernel would go on showing it. `flags`: those of the
    /// open.
    fn past_page_cache(&self, flags: i32) -> FopenFlags {
        let is_both = flags & OFlags::ACCMODE.bits() as i32 == OFlags::RDWR.bits() as i32;
        let kernel = InitFlags::from_bits_retain(self.capabilities.load(Ordering::Relaxed));
        // Older kernels could not map the file.
        if !is_both && kernel.contains(InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP) {
            FopenFlags::FOPEN_DIRECT_IO | FopenFlags::FOPEN_PARALLEL_DIRECT_WRITES
        } else {
            FopenFlags::empty()
        }
    }

    fn open_draft(&self, req: &Request, ino: Ino, flags: OpenFlags, reply: ReplyOpen) {
        let (fs, device) = (self.fs.clone(), self.device.clone());
        let (direct, flags) = (self.past_page_cache(flags.0), open_flags(flags));
        let writes = flags.intersects(OFlags::ACCMODE);
        let opener = if writes { process_of(req.pid()) } else { 0 };
        let request = request_id(req);
        self.serve(Op::Open, req, async move {
            let register = |file: &_| BackingFile::register(&device, file);
            let opened = fs.open_draft(ino, flags, request, register).await;
            if flags.contains(OFlags::TRUNC) && opened.is_ok() {
                // The file has changed, so the masters are not asked.
                let _ = fs.clear_set_ids(ino).await;
            }
            let (handle, mut answer) = (handle(request, opener, false), FopenFlags::empty());
            answer.set(FopenFlags::FOPEN_NOFLUSH, !writes);
            match opened {
                Ok(OpenDraft::Passthrough(backing)) => {
                    answer.set(FopenFlags::FOPEN_DIRECT_IO, needs_host(flags));
                    backing.answer(reply, handle, answer);
                }
                Ok(OpenDraft::Served { keep_cache }) => {
                    answer.set(FopenFlags::FOPEN_KEEP_CACHE, keep_cache);
                    reply.opened(handle, answer | direct);
                }
                Err(failure) => reply.error(errno(&fs, Op::Open, &failure)),
            }
        });
    }

    fn change_xattr(&self, req: &Request, ino: INodeNo, change: XattrChange, reply: ReplyEmpty) {
        let (fs, request) = (self.fs.clone(), request_id(req));
        self.serve(Op::Other, req, async move {
            let changed = fs.setxattr(Ino(ino.0), change, request).await;
            answer(&fs, Op::Other, changed, reply);
        });
    }

    /// Answers when what was written is safe.
    fn save(&self, req: &Request, ino: Ino, is_durable: bool, reply: ReplyEmpty) {
        let fs = self.fs.clone();
        self.serve(Op::Flush, req, async move {
            let saved = fs.save(ino, is_durable).await;
            answer(&fs, Op::Flush, saved, reply);
        });
    }
}

impl Filesystem for Adapter {
    fn init(&mut self, _req: &Request, config: &mut KernelConfig) -> io::Result<()> {
        let capabilities = config.capabilities().bits();
        self.capabilities.store(capabilities, Ordering::Relaxed);
        for wanted in [
            InitFlags::FUSE_PARALLEL_DIROPS,
            InitFlags::FUSE_ASYNC_DIO,
            InitFlags::FUSE_HAS_IOCTL_DIR,
        ] {
            if config.add_capabilities(wanted).is_err() {
                tracing::debug!(?wanted, "the kernel lacks a capability");
            }
        }
        if self.fs.is_writable() {
            // An open that empties the file says so, and its content is not needed.
            let _ = config.add_capabilities(InitFlags::FUSE_ATOMIC_O_TRUNC);
            // Linux 6.6 has it.
            let _ = config.add_capabilities(InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP);
            // Saves a request before each write.
            let _ = config.add_capabilities(InitFlags::FUSE_HANDLE_KILLPRIV_V2);
            // The locks of `fcntl` stay in the kernel.
            let _ = config.add_capabilities(InitFlags::FUSE_FLOCK_LOCKS);
        } else {
            // In a writable mount, the kernel could not keep these attributes, and `d_ino` would be the node id.
            let _ = config.add_capabilities(
                InitFlags::FUSE_DO_READDIRPLUS | InitFlags::FUSE_READDIRPLUS_AUTO,
            );
        }
        if self.allow_id_mapping {
            // Linux 6.12 has it.
            let _ = config.add_capabilities(InitFlags::FUSE_ALLOW_IDMAP);
        }
        // The values are within the limits, and larger ones than the kernel likes are cut by it.
        let _ = config.set_max_write(MAX_REQUEST);
        let _ = config.set_max_background(MAX_BACKGROUND);
        // One level, which leaves the second and last one to an overlay above the mount.
        let passthrough = config.add_capabilities(InitFlags::FUSE_PASSTHROUGH).is_ok()
            && config.set_max_stack_depth(1).is_ok();
        if !passthrough && self.fs.disable_passthrough() {
            tracing::info!(
                "this kernel has no FUSE passthrough (Linux 6.9 has it); reads go through this process"
            );
        }
        Ok(())
    }

    fn lookup(&self, req: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let (fs, owner) = (self.fs.clone(), self.fs.ownership());
        let name = name.as_bytes().to_vec();
        self.serve(Op::Lookup, req, async move {
            match fs.lookup(Ino(parent.0), &name).await {
                Ok(Leased {
                    value: Some(attr),
                    valid,
                }) => {
                    reply.entry_with_ttls(
                        &attr_lease(&fs, &attr, valid),
                        &entry_lease(&fs, valid),
                        &stat(&attr, owner),
                        GENERATION,
                    );
                }
                Ok(Leased { value: None, valid }) => match entry_lease(&fs, valid) {
                    Duration::ZERO => reply.error(Errno::ENOENT),
                    // The kernel keeps a negative answer if it gets an entry of inode 0.
                    valid => reply.entry(&valid, &no_entry(owner), GENERATION),
                },
                Err(failure) => reply.error(errno(&fs, Op::Lookup, &failure)),
            }
        });
    }

    fn forget(&self, _req: &Request, _ino: INodeNo, _nlookup: u64) {
        // Inode numbers are the cluster's: there is no table to take anything out of.
    }

    fn getattr(&self, req: &Request, ino: INodeNo, _fh: Option<FileHandle>, reply: ReplyAttr) {
        let fs = self.fs.clone();
        self.serve(Op::GetAttr, req, async move {
            match fs.getattr(Ino(ino.0)).await {
                Ok(Leased { value, valid }) => {
                    reply.attr(&attr_lease(&fs, &value, valid), &numbered_stat(&fs, &value));
                }
                Err(failure) => reply.error(errno(&fs, Op::GetAttr, &failure)),
            }
        });
    }

    fn open(&self, req: &Request, ino: INodeNo, flags: OpenFlags, reply: ReplyOpen) {
        if is_draft(Ino(ino.0)) {
            return self.open_draft(req, Ino(ino.0), flags, reply);
        }
        if flags.acc_mode() != OpenAccMode::O_RDONLY {
            let failure = self.fs.claim(Ino(ino.0));
            return reply.error(Errno::from_i32(failure.errno));
        }
        let (fs, device) = (self.fs.clone(), self.device.clone());
        let handle = handle(request_id(req), 0, false);
        self.serve(Op::Open, req, async move {
            let opened = fs
                .open(Ino(ino.0), |file| BackingFile::register(&device, file))
                .await;
            match opened {
                Ok(inode) => {
                    let own = inode.file().id.ino == master_ino(Ino(ino.0));
                    if let (false, Some(session)) = (own, device.get()) {
                        // It shows the content of another inode, and the kernel may still have the size of its own.
                        forget_attributes(session, Ino(ino.0));
                    }
                    let mut flags = FopenFlags::FOPEN_NOFLUSH;
                    if let Some(backing) = inode.backing() {
                        return backing.answer(reply, handle, flags);
                    }
                    // The content of an inode never changes: what the page cache has of it stays right.
                    flags.set(FopenFlags::FOPEN_KEEP_CACHE, own);
                    reply.opened(handle, flags);
                }
                Err(failure) => reply.error(errno(&fs, Op::Open, &failure)),
            }
        });
    }

    fn read(
        &self,
        req: &Request,
        ino: INodeNo,
        _fh: FileHandle,
        offset: u64,
        size: u32,
        _flags: OpenFlags,
        _lock_owner: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let fs = self.fs.clone();
        self.serve(Op::Read, req, async move {
            let range = offset..offset.saturating_add(u64::from(size));
            match fs.read(Ino(ino.0), range).await {
                Ok(data) => reply.data(&data),
                Err(failure) => reply.error(errno(&fs, Op::Read, &failure)),
            }
        });
    }

    fn release(
        &self,
        req: &Request,
        ino: INodeNo,
        fh: FileHandle,
        flags: OpenFlags,
        lock_owner: Option<LockOwner>,
        _flush: bool,
        reply: ReplyEmpty,
    ) {
        let fs = self.fs.clone();
        if let Some(owner) = lock_owner {
            fs.unlock(flock_owner(fh, owner));
        }
        if is_draft(Ino(ino.0)) {
            let writes = flags.acc_mode() != OpenAccMode::O_RDONLY || has_created(fh);
            let request = request_id(req);
            return self.serve(Op::Release, req, async move {
                let mut released = pin!(fs.release_draft(Ino(ino.0), writes, request));
                // The kernel waits for a limited number of answers to requests like this one and to reads ahead.
                let in_time = timeout(RELEASE, &mut released).await.is_ok();
                reply.ok();
                if !in_time {
                    released.await;
                }
            });
        }
        self.serve(Op::Release, req, async move {
            // In this order, a crash in between leaves the successor with one open too many, not one too few.
            reply.ok();
            fs.release(Ino(ino.0));
        });
    }

    fn opendir(&self, req: &Request, ino: INodeNo, _flags: OpenFlags, reply: ReplyOpen) {
        let fs = self.fs.clone();
        self.serve(Op::OpenDir, req, async move {
            match fs.opendir(Ino(ino.0)).await {
                Ok(dir) => {
                    let mut flags = FopenFlags::FOPEN_CACHE_DIR;
                    flags.set(FopenFlags::FOPEN_KEEP_CACHE, dir.keep_cache);
                    reply.opened(FileHandle(dir.handle), flags);
                }
                Err(failure) => reply.error(errno(&fs, Op::OpenDir, &failure)),
            }
        });
    }

    fn readdir(
        &self,
        req: &Request,
        ino: INodeNo,
        fh: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let fs = self.fs.clone();
        self.serve(Op::ReadDir, req, async move {
            match fs.snapshot(Ino(ino.0), fh.0).await {
                Ok((listing, _)) => {
                    for row in rows(&listing, fs.root().ino(), offset) {
                        let kind = row.attr.map_or(FileType::Directory, file_type);
                        let name = OsStr::from_bytes(row.name);
                        let ino = fs.inodes().number(row.ino);
                        let ino = row
                            .attr
                            .map_or(ino, |attr| fs.st_ino(&Attr { ino, ..*attr }));
                        if reply.add(INodeNo(ino.0), row.next, kind, name) {
                            break;
                        }
                    }
                    reply.ok();
                }
                Err(failure) => reply.error(errno(&fs, Op::ReadDir, &failure)),
            }
        });
    }

    fn readdirplus(
        &self,
        req: &Request,
        ino: INodeNo,
        fh: FileHandle,
        offset: u64,
        mut reply: ReplyDirectoryPlus,
    ) {
        let (fs, owner) = (self.fs.clone(), self.fs.ownership());
        self.serve(Op::ReadDir, req, async move {
            match fs.snapshot(Ino(ino.0), fh.0).await {
                Ok((listing, valid)) => {
                    let valid = entry_lease(&fs, valid);
                    for row in rows(&listing, fs.root().ino(), offset) {
                        // The kernel takes only the number and the kind of `.` and `..`.
                        let mut attr = stat(row.attr.unwrap_or(&listing.directory), owner);
                        let ino = INodeNo(fs.inodes().number(row.ino).0);
                        if row.attr.is_some() {
                            attr.ino = ino;
                        }
                        if fs.is_writable()
                            && let Ok(name) = Name::new(row.name.to_vec())
                            && let Some(written) = fs.written(
                                listing.directory.ino,
                                &name,
                                row.attr.copied(),
                                Instant::now(),
                            )
                        {
                            attr = stat(&written, owner);
                        }
                        let name = OsStr::from_bytes(row.name);
                        if reply.add(ino, row.next, name, &valid, &attr, GENERATION) {
                            break;
                        }
                    }
                    reply.ok();
                }
                Err(failure) => reply.error(errno(&fs, Op::ReadDir, &failure)),
            }
        });
    }

    fn releasedir(
        &self,
        req: &Request,
        _ino: INodeNo,
        fh: FileHandle,
        _flags: OpenFlags,
        reply: ReplyEmpty,
    ) {
        let fs = self.fs.clone();
        self.serve(Op::ReleaseDir, req, async move {
            fs.releasedir(fh.0);
            reply.ok();
        });
    }

    /// Read-only mounts report no free space, writable ones their quota or 1 PiB.
    fn statfs(&self, req: &Request, ino: INodeNo, reply: ReplyStatfs) {
        let fs = self.fs.clone();
        let waiting = waiting();
        self.serve(Op::Other, req, async move {
            let (usage, quota) = tokio::join!(fs.usage(), fs.space(Ino(ino.0)));
            let (free, inodes) = if fs.is_writable() { FREE } else { (0, 0) };
            let block = u64::from(BLOCK);
            let (blocks, free) = match quota {
                Some(quota) => (quota.limit.div_ceil(block), quota.free() / block),
                None => (usage.bytes.div_ceil(block) + free, free),
            };
            let longest = Name::MAX as u32;
            // `df` leaves out file systems without a block.
            let (blocks, files) = (blocks.max(1), usage.files + inodes);
            reply.statfs(blocks, free, free, files, inodes, BLOCK, longest, BLOCK);
            drop(waiting);
        });
    }

    fn getxattr(&self, req: &Request, ino: INodeNo, name: &OsStr, size: u32, reply: ReplyXattr) {
        let (fs, name) = (self.fs.clone(), name.as_bytes().to_vec());
        self.serve(Op::GetXattr, req, async move {
            let value = fs.getxattr(Ino(ino.0), &name).await;
            answer_xattr(&fs, value, size, reply);
        });
    }

    fn listxattr(&self, req: &Request, ino: INodeNo, size: u32, reply: ReplyXattr) {
        let fs = self.fs.clone();
        self.serve(Op::GetXattr, req, async move {
            let names = fs.listxattr(Ino(ino.0)).await;
            answer_xattr(&fs, names, size, reply);
        });
    }

    fn ioctl(
        &self,
        req: &Request,
        ino: INodeNo,
        _fh: FileHandle,
        flags: IoctlFlags,
        cmd: u32,
        in_data: &[u8],
        _out_size: u32,
        reply: ReplyIoctl,
    ) {
        if cmd != AHEAD || !flags.contains(IoctlFlags::FUSE_IOCTL_DIR) {
            return reply.error(Errno::ENOTTY);
        }
        let (fs, paths) = (self.fs.clone(), in_data.to_vec());
        self.serve(Op::Other, req, async move {
            match fs.ahead(Ino(ino.0), &paths).await {
                Ok(()) => reply.ioctl(0, &[]),
                Err(failure) => reply.error(errno(&fs, Op::Other, &failure)),
            }
        });
    }

    /// Saves what was written when a program has closed its last descriptor to write. Otherwise a mount that can only be
    /// read says once that there is nothing to do, and the kernel does not ask again.
    fn flush(&self, req: &Request, ino: INodeNo, fh: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        if !self.fs.is_writable() {
            return reply.error(Errno::ENOSYS);
        }
        let ino = Ino(ino.0);
        if let Some(serial) = self.fs.changed_serial(ino)
            && self.mounter.stays_open(opener(fh), req.pid(), ino, serial)
        {
            let fs = self.fs.clone();
            return self.serve(Op::Flush, req, async move {
                answer(&fs, Op::Flush, fs.apply_queued(ino).await, reply);
            });
        }
        self.save(req, ino, false, reply);
    }

    fn fsync(&self, req: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        if !self.fs.is_writable() {
            return reply.error(Errno::ENOSYS);
        }
        self.save(req, Ino(ino.0), true, reply);
    }

    fn fsyncdir(&self, req: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        if !self.fs.is_writable() {
            return reply.error(Errno::ENOSYS);
        }
        let fs = self.fs.clone();
        self.serve(Op::Flush, req, async move {
            answer(&fs, Op::Flush, fs.sync_directory(Ino(ino.0)).await, reply);
        });
    }

    /// Only for `flock`.
    fn setlk(
        &self,
        req: &Request,
        ino: INodeNo,
        fh: FileHandle,
        owner: LockOwner,
        _start: u64,
        _end: u64,
        kind: i32,
        _pid: u32,
        waits: bool,
        reply: ReplyEmpty,
    ) {
        let (fs, owner, thread) = (self.fs.clone(), flock_owner(fh, owner), req.pid());
        if kind == libc::F_UNLCK {
            fs.unlock(owner);
            return reply.ok();
        }
        self.serve(Op::Other, req, async move {
            tokio::select! {
                biased;
                locked = fs.flock(Ino(ino.0), owner, kind == libc::F_WRLCK, waits) => answer(&fs, Op::Other, locked, reply),
                () = interrupted(thread) => reply.error(Errno::EINTR),
            }
        });
    }

    // The kernel does not ask again after ENOSYS.

    fn lseek(&self, _: &Request, _: INodeNo, _: FileHandle, _: i64, _: i32, reply: ReplyLseek) {
        reply.error(Errno::ENOSYS);
    }

    fn access(&self, _: &Request, _: INodeNo, _: AccessFlags, reply: ReplyEmpty) {
        reply.error(Errno::ENOSYS);
    }

    fn readlink(&self, req: &Request, ino: INodeNo, reply: ReplyData) {
        let fs = self.fs.clone();
        self.serve(Op::Other, req, async move {
            match fs.readlink(Ino(ino.0)).await {
                Ok(target) => reply.data(&target),
                Err(failure) => reply.error(errno(&fs, Op::Other, &failure)),
            }
        });
    }

    // Everything that writes. If the mount is read-only, the kernel itself refuses before it asks.

    fn setattr(
        &self,
        req: &Request,
        ino: INodeNo,
        mode: Option<u32>,
        uid: Option<u32>,
        gid: Option<u32>,
        size: Option<u64>,
        atime: Option<TimeOrNow>,
        mtime: Option<TimeOrNow>,
        _ctime: Option<SystemTime>,
        fh: Option<FileHandle>,
        _crtime: Option<SystemTime>,
        _chgtime: Option<SystemTime>,
        _bkuptime: Option<SystemTime>,
        _flags: Option<BsdFileFlags>,
        reply: ReplyAttr,
    ) {
        let (fs, owner) = (self.fs.clone(), self.fs.ownership());
        let set = SetAttr {
            mode: mode.map(|mode| (mode & 0o7777) as u16),
            uid,
            gid,
            mtime_ns: mtime.map(set_time_ns),
            atime_ns: atime.map(set_time_ns),
        };
        let (ino, request) = (Ino(ino.0), request_id(req));
        let clears = clears_set_ids(set, size.is_some());
        self.serve(Op::Other, req, async move {
            let changed = async {
                let mut set = owner.change(set);
                if clears {
                    set.mode = fs.mode_without_set_ids(ino).await?;
                }
                fs.setattr(ino, size, set, fh.is_none(), request).await
            };
            match changed.await {
                Ok(attr) => reply.attr(&Duration::ZERO, &numbered_stat(&fs, &attr)),
                Err(failure) => reply.error(errno(&fs, Op::Other, &failure)),
            }
        });
    }

    fn create(
        &self,
        req: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _umask: u32,
        flags: i32,
        reply: ReplyCreate,
    ) {
        let (fs, owner, name) = (
            self.fs.clone(),
            self.fs.ownership(),
            name.as_bytes().to_vec(),
        );
        let (access, opener) = (
            owner.create(access(req, mode), FileKind::File),
            process_of(req.pid()),
        );
        let exclusive = flags & OFlags::EXCL.bits() as i32 != 0;
        let direct = self.past_page_cache(flags);
        let request = request_id(req);
        self.serve(Op::Create, req, async move {
            match fs.create(Ino(parent.0), &name, access, request).await {
                Ok(attr) => {
                    let (attr, handle) = (stat(&attr, owner), handle(request, opener, true));
                    let flags = direct | FopenFlags::FOPEN_KEEP_CACHE;
                    reply.created(&Duration::ZERO, &attr, GENERATION, handle, flags);
                }
                // Somebody was faster: the kernel looks the name up again, and opens what is there.
                Err(failure) if failure.errno == Code::AlreadyExists.errno() && !exclusive => {
                    reply.error(Errno::ESTALE);
                }
                Err(failure) => reply.error(errno(&fs, Op::Create, &failure)),
            }
        });
    }

    fn write(
        &self,
        req: &Request,
        ino: INodeNo,
        _fh: FileHandle,
        offset: u64,
        data: &[u8],
        write_flags: WriteFlags,
        flags: OpenFlags,
        _lock_owner: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let (started, fs) = (Instant::now(), self.fs.clone());
        let (ino, length) = (Ino(ino.0), data.len() as u32);
        let written = fs.try_write(ino, offset, data);
        // To copy the data takes longer than to write it.
        let data = if written.is_none() {
            data.to_vec()
        } else {
            Vec::new()
        };
        self.serve_since(started, Op::Write, req, async move {
            let written = async {
                match written {
                    Some(written) => {
                        fs.finish_write(ino).await;
                        written?;
                    }
                    None => fs.write(ino, offset, &data).await?,
                }
                if write_flags.contains(WriteFlags::FUSE_WRITE_KILL_SUIDGID) {
                    fs.clear_set_ids(ino).await?;
                }
                fs.sync_write(ino, open_flags(flags)).await
            };
            match written.await {
                Ok(()) => reply.written(length),
                Err(failure) => reply.error(errno(&fs, Op::Write, &failure)),
            }
        });
    }

    fn fallocate(
        &self,
        req: &Request,
        ino: INodeNo,
        _fh: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        let (fs, mode) = (
            self.fs.clone(),
            FallocateFlags::from_bits_retain(mode as u32),
        );
        self.serve(Op::Write, req, async move {
            let allocated = fs.allocate(Ino(ino.0), mode, offset..offset.saturating_add(length));
            answer(&fs, Op::Write, allocated.await, reply);
        });
    }

    fn mkdir(
        &self,
        req: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _umask: u32,
        reply: ReplyEntry,
    ) {
        let (fs, name) = (self.fs.clone(), name.as_bytes().to_vec());
        let (access, request) = (
            fs.ownership()
                .create(access(req, mode), FileKind::Directory),
            request_id(req),
        );
        self.serve(Op::Other, req, async move {
            let made = fs.mkdir(Ino(parent.0), &name, access).await;
            let made = fs.unless_made(made, Ino(parent.0), &name, request).await;
            answer_made(&fs, Op::Other, made, reply);
        });
    }

    fn symlink(
        &self,
        req: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        reply: ReplyEntry,
    ) {
        let (fs, name) = (self.fs.clone(), name.as_bytes().to_vec());
        let (target, access) = (target.as_os_str().as_bytes().to_vec(), access(req, 0o644));
        let request = request_id(req);
        self.serve(Op::Other, req, async move {
            let made = fs.symlink(Ino(parent.0), &name, &target, access).await;
            let made = fs.unless_made(made, Ino(parent.0), &name, request).await;
            answer_made(&fs, Op::Other, made, reply);
        });
    }

    fn unlink(&self, req: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let (fs, name, request) = (self.fs.clone(), name.as_bytes().to_vec(), request_id(req));
        self.serve(Op::Other, req, async move {
            let unlinked = fs.unlink(Ino(parent.0), &name).await;
            let unlinked = request.unless_done(unlinked, Code::NotFound);
            answer(&fs, Op::Other, unlinked, reply);
        });
    }

    fn rmdir(&self, req: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let (fs, name, request) = (self.fs.clone(), name.as_bytes().to_vec(), request_id(req));
        self.serve(Op::Other, req, async move {
            let removed = fs.rmdir(Ino(parent.0), &name).await;
            let removed = request.unless_done(removed, Code::NotFound);
            answer(&fs, Op::Other, removed, reply);
        });
    }

    fn rename(
        &self,
        req: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        reply: ReplyEmpty,
    ) {
        let (fs, name) = (self.fs.clone(), name.as_bytes().to_vec());
        let (new_name, request) = (new_name.as_bytes().to_vec(), request_id(req));
        if flags == RenameFlags::RENAME_EXCHANGE {
            let exchange = async move {
                let (one, other) = ((Ino(parent.0), &*name), (Ino(new_parent.0), &*new_name));
                let exchange = fs.begin_exchange(request);
                answer(
                    &fs,
                    Op::Other,
                    fs.exchange(one, other, &exchange).await,
                    reply,
                );
            };
            // It must not stop halfway if the program is killed.
            return drop(self.waiting.spawn_on(exchange, &self.runtime));
        }
        let no_replace = flags == RenameFlags::RENAME_NOREPLACE;
        if !no_replace && !flags.is_empty() {
            return reply.error(Errno::EINVAL);
        }
        self.serve(Op::Other, req, async move {
            let (from, to) = ((Ino(parent.0), &*name), (Ino(new_parent.0), &*new_name));
            let renamed = fs.rename(from, to, no_replace, request).await;
            answer(&fs, Op::Other, renamed, reply);
        });
    }

    fn mknod(
        &self,
        req: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _umask: u32,
        device: u32,
        reply: ReplyEntry,
    ) {
        let special = match mode & libc::S_IFMT {
            libc::S_IFREG => None,
            libc::S_IFIFO => Some(Special::Fifo),
            libc::S_IFSOCK => Some(Special::Socket),
            libc::S_IFCHR => Some(Special::CharacterDevice(device)),
            libc::S_IFBLK => Some(Special::BlockDevice(device)),
            _ => return reply.error(Errno::EINVAL),
        };
        let (fs, name) = (self.fs.clone(), name.as_bytes().to_vec());
        let (access, request) = (
            fs.ownership().create(access(req, mode), FileKind::File),
            request_id(req),
        );
        self.serve(Op::Create, req, async move {
            let made = fs.mknod(Ino(parent.0), &name, access, special).await;
            let made = fs.unless_made(made, Ino(parent.0), &name, request).await;
            answer_made(&fs, Op::Create, made, reply);
        });
    }

    fn link(&self, req: &Request, ino: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let (fs, name, request) = (self.fs.clone(), name.as_bytes().to_vec(), request_id(req));
        self.serve(Op::Other, req, async move {
            let linked = fs
                .hard_link(Ino(ino.0), Ino(parent.0), &name, request)
                .await;
            answer_made(&fs, Op::Other, linked, reply);
        });
    }

    fn setxattr(
        &self,
        req: &Request,
        ino: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: i32,
        _position: u32,
        reply: ReplyEmpty,
    ) {
        let flags = XattrFlags::from_bits_retain(flags as u32);
        let change = XattrChange {
            name: name.as_bytes().to_vec(),
            value: Some(value.to_vec()),
            must_exist: (!flags.is_empty()).then_some(flags.contains(XattrFlags::REPLACE)),
        };
        self.change_xattr(req, ino, change, reply);
    }

    fn removexattr(&self, req: &Request, ino: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let change = XattrChange {
            name: name.as_bytes().to_vec(),
            value: None,
            must_exist: Some(true),
        };
        self.change_xattr(req, ino, change, reply);
    }
}
