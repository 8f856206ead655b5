//! Requests for files, from `open` to the last `close`.

use super::{
    Adapter,
    answer::{answer, fail},
    attributes::access,
    handle::{flock_owner, handle, has_created, writer},
    names::created,
};
use crate::{
    fs::{Access, Fs, Opened},
    kernel::{
        backing::{BackingFile, Device},
        closing::{ClosedFile, process_of},
        features,
        protocol::{
            abi::{
                FallocateIn, FlushIn, IoIn, OpenOut, RELEASE_FLOCK_UNLOCK, ReleaseIn, WRITE_CACHE,
                WRITE_KILL_SUIDGID, capability, fopen,
            },
            notification::forget_attributes,
            reply::Reply,
            request::Request,
            splice,
        },
    },
    metrics::Op,
};
use forebay_types::{FileKind, Ino};
use forebay_vfs::{Durability, as_user, seems_cached};
use rustix::fs::{Advice, FallocateFlags, OFlags, fadvise};
use std::{
    num::NonZeroU64,
    ops::Range,
    time::{Duration, Instant},
};
use tokio::time::timeout;
use zerocopy::IntoBytes as _;

/// How long a file that is closed delays the answer if the under store does not take its content.
const RELEASE: Duration = Duration::from_secs(2);

fn flag_if(condition: bool, flag: u32) -> u32 {
    if condition { flag } else { 0 }
}

/// Opens the published version of a node. `direct`: the flags for a reader of a draft.
async fn answer_reader(
    fs: &Fs<BackingFile>,
    node: Ino,
    thread: u32,
    device: &Device,
    (handle, quiet, direct): (u64, u32, u32),
    reply: Reply,
) {
    let register = |file: &_| BackingFile::register(device, file);
    let inode = match fs.open(node, register).await {
        Ok(inode) => inode,
        Err(failure) => return fail(fs, Op::Open, &failure, reply),
    };
    fs.note_read(node, thread, inode.file().id.ino);
    if fs.has_got_draft(node) {
        return reply.value(&OpenOut::new(handle, quiet | direct | fopen::KEEP_CACHE));
    }
    let own = fs
        .inode_of(node)
        .is_ok_and(|ino| ino == inode.file().id.ino);
    if let (false, Some(session)) = (own, device.get()) {
        // It shows the content of another inode, and the kernel may still have the size of its own.
        forget_attributes(session, node);
    }
    if let Some(backing) = inode.backing() {
        return reply.value(&backing.opened(handle, quiet));
    }
    // The read-ahead of the kernel would fetch the columns that a query skips.
    let direct = flag_if(inode.handle().is_fetched_by_column(), direct);
    // Only the kernel itself changes the content of a node: what the page cache has of it stays right.
    let keep = flag_if(own, fopen::KEEP_CACHE);
    reply.value(&OpenOut::new(handle, quiet | direct | keep));
}

/// Answers a large read of a file that is whole on this node. Otherwise it returns the reply.
fn try_splice(
    fs: &Fs<BackingFile>,
    node: Ino,
    range: Range<u64>,
    is_direct: bool,
    reply: Reply,
) -> Option<Reply> {
    /// The largest folio of the page cache.
    const BLOCK: u64 = 2 << 20;
    let length = range.end - range.start;
    let inode = (splice::LENGTHS.contains(&length) && !fs.is_written(node))
        .then(|| fs.inodes().get(node))
        .flatten();
    let Some((file, _)) = inode
        .as_ref()
        .filter(|inode| range.end <= inode.file().size())
        .and_then(|inode| inode.handle().whole_file())
    else {
        return Some(reply);
    };
    let seat = fs.disk().try_seat();
    if seat.is_none() && !seems_cached(file, &range) {
        return Some(reply);
    }
    let owed = reply.spliced(file, range.clone());
    if owed.is_none() {
        fs.metrics.bytes_read.inc_by(length);
        if !is_direct
            && range.start / BLOCK < range.end / BLOCK
            && let Some(passed) = (range.start / BLOCK).checked_sub(1)
        {
            // The page cache has these bytes as those of the mount now. It is only advice.
            let _ = fadvise(
                file,
                passed * BLOCK,
                NonZeroU64::new(BLOCK),
                Advice::DontNeed,
            );
        }
    }
    owed
}

impl Adapter {
    /// Saves the request of a reader's `close`, unless that may release locks. Kernels before 5.16 send it anyway. The
    /// first locks on a file end when the kernel releases it, a moment later.
    fn no_flush(&self, node: Ino) -> u32 {
        let is_needed = features::are_off() || self.fs.is_used_with_locks(node);
        flag_if(!is_needed, fopen::NOFLUSH)
    }

    /// What a program only writes need not be in the page cache twice, as content of this mount and as that of the draft.
    /// What another one reads of it meanwhile must not be, because the kernel would go on showing it. `flags`: those of the
    /// open.
    fn past_page_cache(&self, flags: OFlags) -> u32 {
        // Older kernels could not map the file.
        let can_map = self.capabilities & capability::DIRECT_IO_ALLOW_MMAP != 0;
        let is_direct = can_map && flags & OFlags::ACCMODE != OFlags::RDWR;
        flag_if(is_direct, fopen::DIRECT_IO | fopen::PARALLEL_DIRECT_WRITES)
    }

    /// Without a name, the file is a temporary one.
    pub(super) fn create(
        &self,
        request: Request,
        name: Option<Vec<u8>>,
        mode: u32,
        flags: OFlags,
        reply: Reply,
    ) {
        let fs = self.fs.clone();
        let mode = fs.ownership().create(access(request, mode), FileKind::File);
        let access = Access {
            flags,
            process: process_of(request.thread),
            thread: request.thread,
            request: request.id,
        };
        let handle = handle(request.id, Some(access.process), true);
        let opened = OpenOut::new(handle, self.past_page_cache(flags) | fopen::KEEP_CACHE);
        self.serve_change(Op::Create, request, async move {
            match fs
                .create((request.ino, name.as_deref()), mode, access)
                .await
            {
                Ok(attr) => {
                    let entry = created(&fs, &attr);
                    reply.value(&[entry.as_bytes(), opened.as_bytes()].concat()[..]);
                }
                Err(failure) => fail(&fs, Op::Create, &failure.of_opening(), reply),
            }
        });
    }

    pub(super) fn open(&self, request: Request, flags: OFlags, clears_set_ids: bool, reply: Reply) {
        self.walks.opened(|| process_of(request.thread));
        let fs = self.fs.clone();
        let device = self.device.clone();
        let node = request.ino;
        let writer = flags
            .intersects(OFlags::ACCMODE)
            .then(|| process_of(request.thread));
        if writer.is_none() && !fs.is_written(node) {
            return self.open_published(request, flags, reply);
        }
        let access = Access {
            flags,
            process: writer.unwrap_or(0),
            thread: request.thread,
            request: request.id,
        };
        let handle = handle(request.id, writer, false);
        let direct = self.past_page_cache(flags);
        let quiet = flag_if(writer.is_none(), self.no_flush(node));
        let user = writer.and_then(|_| self.user(request));
        self.serve(Op::Open, request, async move {
            if let Err(failure) = fs.check_path(request.thread, node).await {
                if writer.is_some() {
                    fs.expect_second_open(request.thread, flags).await;
                }
                return fail(&fs, Op::Open, &failure, reply);
            }
            // Boxed, because it is large.
            let opened = match Box::pin(as_user(user, fs.open_draft(node, access))).await {
                Ok(Some(opened)) => opened,
                // The draft has just ended.
                Ok(None) => {
                    return answer_reader(
                        &fs,
                        node,
                        request.thread,
                        &device,
                        (handle, quiet, direct),
                        reply,
                    )
                    .await;
                }
                Err(failure) => return fail(&fs, Op::Open, &failure.of_opening(), reply),
            };
            if clears_set_ids {
                // The file has changed, so the masters are not asked.
                let _ = fs.clear_set_ids(node).await;
            }
            let Opened { keep_cache } = opened;
            if let (false, Some(session)) = (keep_cache, device.get()) {
                forget_attributes(session, node);
            }
            // Those who opened the published version read through the page cache, so writes go there, too.
            let direct = flag_if(writer.is_none() || !fs.inodes().is_open(node), direct);
            let keep = flag_if(keep_cache, fopen::KEEP_CACHE);
            reply.value(&OpenOut::new(handle, quiet | direct | keep));
        });
    }

    fn open_published(&self, request: Request, flags: OFlags, reply: Reply) {
        let fs = self.fs.clone();
        let device = self.device.clone();
        let how = (
            handle(request.id, None, false),
            self.no_flush(request.ino),
            self.past_page_cache(flags),
        );
        let marker = self.array_markers.get(&request.ino);
        let invalidations = marker.map(|()| self.invalidations.clone());
        self.serve(Op::Open, request, async move {
            if let Err(failure) = fs.check_path(request.thread, request.ino).await {
                return fail(&fs, Op::Open, &failure, reply);
            }
            // The kernel must forget the replaced chunks of an array. During the lookup, it had locked their directory.
            if let Some(invalidations) = invalidations {
                Box::pin(invalidations.flush(Vec::new())).await;
            }
            answer_reader(&fs, request.ino, request.thread, &device, how, reply).await;
        });
    }

    pub(super) fn read(&self, request: Request, read: IoIn, reply: Reply) {
        let fs = self.fs.clone();
        self.serve(Op::Read, request, async move {
            let range = read.offset..read.offset.saturating_add(read.size.into());
            let is_direct = OFlags::from_bits_retain(read.flags).contains(OFlags::DIRECT);
            let Some(reply) = try_splice(&fs, request.ino, range.clone(), is_direct, reply) else {
                return;
            };
            match fs.read(request.ino, range).await {
                Ok(data) => reply.value(&data[..]),
                Err(failure) => fail(&fs, Op::Read, &failure, reply),
            }
        });
    }

    /// `buffer` starts with the bytes.
    pub(super) fn write(&self, request: Request, write: IoIn, buffer: &[u8], reply: Reply) {
        let started = Instant::now();
        let fs = self.fs.clone();
        let ino = request.ino;
        let Some(bytes) = buffer.get(..write.size as usize) else {
            return reply.error(libc::EINVAL);
        };
        let writer = match fs.writer(ino) {
            Ok(writer) => writer,
            Err(failure) => return fail(&fs, Op::Write, &failure, reply),
        };
        if write.io_flags & WRITE_CACHE != 0 {
            fs.save_at_release(ino, None);
        }
        let is_append = OFlags::from_bits_retain(write.flags).contains(OFlags::APPEND)
            && write.io_flags & WRITE_CACHE == 0
            && !request.id.is_repeated();
        let end = is_append.then(|| fs.end_for_append(ino, &writer));
        let offset = end.flatten().unwrap_or(write.offset);
        // To copy the data takes longer than to write it.
        let attempt = writer
            .try_write(offset, bytes)
            .ok_or_else(|| bytes.to_vec());
        self.serve_since(started, Op::Write, request, async move {
            let written = async {
                match attempt {
                    Ok(written) => written.await?,
                    Err(bytes) => writer.write(offset, &bytes).await?,
                }
                if write.io_flags & WRITE_KILL_SUIDGID != 0 {
                    fs.clear_set_ids(ino).await?;
                }
                fs.sync_write(ino, OFlags::from_bits_retain(write.flags))
                    .await
            };
            match written.await {
                Ok(()) => reply.size(write.size),
                Err(failure) => fail(&fs, Op::Write, &failure, reply),
            }
        });
    }

    pub(super) fn fallocate(&self, request: Request, allocate: FallocateIn, reply: Reply) {
        let fs = self.fs.clone();
        let mode = FallocateFlags::from_bits_retain(allocate.mode);
        let range = allocate.offset..allocate.offset.saturating_add(allocate.length);
        self.serve(Op::Write, request, async move {
            answer(
                &fs,
                Op::Write,
                fs.allocate(request.ino, mode, range).await,
                reply,
            );
        });
    }

    /// Saves what was written when a program has closed its last descriptor to write, and releases its locks.
    pub(super) fn flush(&self, request: Request, flush: FlushIn, reply: Reply) {
        let fs = self.fs.clone();
        let mounter = self.mounter.clone();
        let node = request.ino;
        let opener = writer(flush.fh);
        let thread = request.thread;
        if opener.is_none() && !fs.has_locks() {
            return reply.ok();
        }
        let mount_point = self.mount_point.clone();
        let file = move |serial| ClosedFile {
            ino: node,
            serial,
            mount_point: mount_point.clone(),
        };
        let flushed = async move {
            let saved = match (opener, fs.postponable_serial(node)) {
                (None, _) => Ok(()),
                (Some(opener), Some(serial))
                    if mounter.stays_open(opener, thread, file(serial)).await
                        && !fs.writes_twin(node, serial, opener) =>
                {
                    fs.save_at_release(node, Some(opener));
                    Ok(())
                }
                (Some(opener), _) => fs.save_at_close(node, opener).await,
            };
            let unlocked = fs
                .unlock_at_close(node, flush.lock_owner, || process_of(thread))
                .await;
            answer(&fs, Op::Flush, saved.and(unlocked), reply);
        };
        if self.fs.is_used_with_locks(node) {
            // The locks of a program that is killed have to be released, too.
            return drop(self.waiting.spawn_on(flushed, &self.runtime));
        }
        self.serve(Op::Flush, request, flushed);
    }

    /// Answers when what was written is safe.
    pub(super) fn fsync(&self, request: Request, reply: Reply) {
        let fs = self.fs.clone();
        self.serve(Op::Flush, request, async move {
            let saved = fs.save(request.ino, Durability::PowerCut).await;
            answer(&fs, Op::Flush, saved, reply);
        });
    }

    pub(super) fn release(&self, request: Request, release: ReleaseIn, reply: Reply) {
        let fs = self.fs.clone();
        let node = request.ino;
        let writes = release.flags & OFlags::ACCMODE.bits() != 0 || has_created(release.fh);
        let has_flock = release.release_flags & RELEASE_FLOCK_UNLOCK != 0;
        let flock = has_flock.then(|| flock_owner(release.fh, release.lock_owner));
        // Nobody waits for the answer, so the thread that sent it may be any.
        let request = Request {
            thread: 0,
            ..request
        };
        self.serve(Op::Release, request, async move {
            let unlocked = fs.unlock_at_release(node, release.fh, flock);
            let is_counted = if fs.is_written(node) {
                let process = writes.then(|| writer(release.fh).unwrap_or(0));
                let mut released = Box::pin(async {
                    unlocked.await;
                    fs.release_draft(node, process, request.id).await
                });
                // The kernel waits for a limited number of answers to requests like this one and to reads ahead.
                let in_time = timeout(RELEASE, &mut released).await;
                reply.ok();
                match in_time {
                    Ok(is_counted) => is_counted,
                    Err(_) => released.await,
                }
            } else {
                if fs.has_locks() {
                    Box::pin(unlocked).await;
                }
                // In this order, a crash in between leaves the successor with one open too many, not one too few.
                reply.ok();
                writes
            };
            if !is_counted {
                fs.release(node).await;
            }
        });
    }
}
