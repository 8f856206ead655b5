//! Requests for open directories.

use super::{
    Adapter,
    answer::{answer, fail, kernel_lease},
    stat::{file_type, stat},
};
use crate::{
    fs::{Fs, directory::rows},
    kernel::{
        backing::BackingFile,
        closing::process_of,
        ioctls::{AHEAD, HOMES, MAX_LOCATED, numbers_of, paths_in},
        protocol::{
            abi::{EntryOut, IOCTL_DIR, IoIn, IoctlIn, OpenOut, fopen},
            reply::{Dirents, Reply},
            request::Request,
        },
    },
    metrics::Op,
};
use forebay_client::Error;
use forebay_types::{Attr, strict::Walker};
use forebay_vfs::Listing;
use rustix::fs::OFlags;
use std::{sync::LazyLock, time::Duration};

/// A `fuse_ioctl_out` with the result 0.
const IOCTL_DONE: [u64; 2] = [0; 2];

impl Adapter {
    pub(super) fn opendir(&self, request: Request, flags: OFlags, reply: Reply) {
        let fs = self.fs.clone();
        let invalidations = self.invalidations.clone();
        let walks = self.walks.clone();
        self.serve(Op::OpenDir, request, async move {
            if let Err(failure) = fs.check_directory_path(request.thread, request.ino) {
                return fail(&fs, Op::OpenDir, &failure, reply);
            }
            // The `opendir` of C libraries sets this flag.
            if !flags.contains(OFlags::NONBLOCK)
                && let Some(handle) = fs.directories.open_unread(request.ino)
            {
                return reply.value(&OpenOut::new(handle, 0));
            }
            let process = LazyLock::new(|| process_of(request.thread));
            let walker = || Walker {
                process: u64::from(*process),
                has_opened: walks.take_opened(*process),
                is_traversing: flags.contains(OFlags::NOFOLLOW),
            };
            match fs.opendir(request.ino, walker).await {
                Ok(dir) => {
                    if dir.is_of_table {
                        walks.listed(*process);
                    }
                    // The kernel holds no lock on a directory while it opens that.
                    if dir.is_strict {
                        invalidations.flush_up_to(fs.namespace().reported()).await;
                    }
                    let keep = if dir.keep_cache { fopen::KEEP_CACHE } else { 0 };
                    reply.value(&OpenOut::new(dir.handle, fopen::CACHE_DIR | keep));
                }
                Err(failure) => fail(&fs, Op::OpenDir, &failure, reply),
            }
        });
    }

    pub(super) fn readdir(&self, request: Request, read: IoIn, reply: Reply) {
        let fs = self.fs.clone();
        self.serve(Op::ReadDir, request, async move {
            let listing = match fs.snapshot(request.ino, read.fh).await {
                Ok((listing, _)) => listing,
                Err(failure) => return fail(&fs, Op::ReadDir, &failure, reply),
            };
            let mut dirents = Dirents::new(read.size);
            for row in rows(&listing, fs.root().ino(), read.offset) {
                let row = match row {
                    Ok(row) => row,
                    Err(error) => return unreadable(&fs, &listing, error, reply),
                };
                let kind = row.attr.as_ref().map_or(libc::S_IFDIR, file_type);
                let ino = row.attr.map_or(row.ino, |attr| {
                    let ino = fs.node_of(&attr);
                    fs.st_ino(&Attr { ino, ..attr }).0
                });
                if !dirents.add(None, ino.0, row.next, kind, &row.name) {
                    break;
                }
            }
            reply.value(dirents.bytes());
        });
    }

    pub(super) fn readdirplus(&self, request: Request, read: IoIn, reply: Reply) {
        let fs = self.fs.clone();
        self.serve(Op::ReadDir, request, async move {
            let (listing, valid) = match fs.snapshot(request.ino, read.fh).await {
                Ok(snapshot) => snapshot,
                Err(failure) => return fail(&fs, Op::ReadDir, &failure, reply),
            };
            let mut dirents = Dirents::new(read.size);
            for row in rows(&listing, fs.root().ino(), read.offset) {
                let row = match row {
                    Ok(row) => row,
                    Err(error) => return unreadable(&fs, &listing, error, reply),
                };
                // The kernel takes only the number and the kind of `.` and `..`.
                let attr = Attr {
                    ino: fs.inodes().number(row.ino),
                    ..row.attr.unwrap_or(listing.directory)
                };
                // Only read-only mounts get this request.
                let stat = stat(&attr, fs.ownership());
                let is_marker = listing.is_strict_about(&row.name, Some(&attr));
                let lease = kernel_lease(if is_marker { Duration::ZERO } else { valid });
                let entry = EntryOut::new(attr.ino.0, stat, lease, lease);
                if !dirents.add(
                    Some(&entry),
                    entry.attr.ino,
                    row.next,
                    entry.attr.mode,
                    &row.name,
                ) {
                    break;
                }
                fs.record_lease(request.ino, &row.name, lease);
            }
            reply.value(dirents.bytes());
        });
    }

    pub(super) fn fsyncdir(&self, request: Request, reply: Reply) {
        let fs = self.fs.clone();
        fs.directories.note_unread(request.ino);
        self.serve(Op::Flush, request, async move {
            answer(&fs, Op::Flush, fs.sync_directory(request.ino).await, reply);
        });
    }

    pub(super) fn releasedir(&self, request: Request, handle: u64, reply: Reply) {
        let fs = self.fs.clone();
        self.serve(Op::ReleaseDir, request, async move {
            fs.releasedir(handle);
            reply.ok();
        });
    }

    pub(super) fn ioctl(&self, request: Request, ioctl: IoctlIn, argument: &[u8], reply: Reply) {
        let paths = paths_in(argument);
        if matches!(ioctl.cmd, AHEAD | HOMES) {
            self.fs.directories.note_unread(request.ino);
        }
        match ioctl.cmd {
            _ if ioctl.flags & IOCTL_DIR == 0 => reply.error(libc::ENOTTY),
            AHEAD => self.ahead(request, paths, reply),
            HOMES if paths.len() > MAX_LOCATED => reply.error(libc::E2BIG),
            HOMES => self.homes(request, paths, reply),
            _ => reply.error(libc::ENOTTY),
        }
    }

    fn ahead(&self, request: Request, paths: Vec<Vec<u8>>, reply: Reply) {
        let fs = self.fs.clone();
        self.serve(Op::Other, request, async move {
            match fs.ahead(request.ino, paths).await {
                Ok(()) => reply.value(&IOCTL_DONE),
                Err(failure) => fail(&fs, Op::Other, &failure, reply),
            }
        });
    }

    fn homes(&self, request: Request, paths: Vec<Vec<u8>>, reply: Reply) {
        let fs = self.fs.clone();
        self.serve(Op::Other, request, async move {
            match fs.homes(request.ino, paths).await {
                Ok(found) => {
                    let answer: Vec<u64> =
                        IOCTL_DONE.into_iter().chain(numbers_of(&found)).collect();
                    reply.value(&answer[..]);
                }
                Err(failure) => fail(&fs, Op::Other, &failure, reply),
            }
        });
    }
}

/// The next `opendir` gets a new listing.
fn unreadable(fs: &Fs<BackingFile>, listing: &Listing, error: Error, reply: Reply) {
    fs.namespace().distrust(listing.directory.ino);
    fail(fs, Op::ReadDir, &error.into(), reply);
}
