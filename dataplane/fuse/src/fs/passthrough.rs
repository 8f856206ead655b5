//! Lets the kernel write large files by itself that programs change in place (decision 29).
//!
//! The kernel requires the same mode for all opens of an inode. So only the first open can start passthrough, later opens
//! join it, and the last close ends it. If the file may be mapped, it stays pending until all mappings are gone.

use super::Fs;
use crate::inodes::Backing;
use forebay_types::Ino;
use forebay_vfs::{Draft, Passthrough};
use rustix::fs::OFlags;
use std::{
    fs::File,
    io,
    os::fd::AsRawFd as _,
    sync::{Arc, atomic::Ordering},
};

/// Bytes of the smallest file. All blocks of a smaller one are written through this process within 0.1 s.
const MIN_SIZE: u64 = 16 << 20;

/// `F_SETSIG` of the kernel's `fcntl.h`; the libc crate lacks it.
const F_SETSIG: libc::c_int = 10;

/// Whether this process has to see the writes of an open, because each must be saved, or may end after its call.
pub(crate) fn needs_host(flags: OFlags) -> bool {
    flags.intersects(OFlags::SYNC | OFlags::DIRECT)
}

/// Whether an open changes a file in place, and cannot map it: the kernel would not report `msync`.
fn may_begin(flags: OFlags) -> bool {
    flags & OFlags::ACCMODE == OFlags::WRONLY
        && !flags.intersects(OFlags::APPEND | OFlags::TRUNC)
        && !needs_host(flags)
}

pub(crate) fn with_backing(backing: impl Backing, is_mappable: bool) -> Passthrough {
    Passthrough {
        number: backing.number(),
        backing: Arc::new(backing),
        is_mappable,
    }
}

impl<B: Backing> Fs<B> {
    /// The backing file of an open that is counted already, if it is in passthrough.
    pub(super) async fn backing_of(
        &self,
        (ino, draft): (Ino, &Draft),
        flags: OFlags,
        register: impl FnOnce(&File) -> io::Result<B>,
    ) -> Option<B> {
        if may_begin(flags)
            && self.passthrough.load(Ordering::Relaxed)
            && self.drafts.if_opened(ino, 1, || ()).is_some()
            && draft.attr().size >= MIN_SIZE
            && !self.has_quota(draft).await
            && self.vfs.prepare_passthrough(draft).await.is_ok()
        {
            let register = |content: &File| {
                // Its end must be detectable.
                is_open_elsewhere(content)?;
                Ok(with_backing(register(content)?, false))
            };
            if let Some(Err(error)) = self
                .drafts
                .if_opened(ino, 1, || draft.begin_passthrough(register))
            {
                tracing::info!(%error, "a file is written without passthrough, which needs CAP_SYS_ADMIN, CAP_FOWNER and CAP_LEASE");
            }
            self.vfs.stream(draft).await;
        }
        let passthrough = draft.join_passthrough(flags & OFlags::ACCMODE == OFlags::RDWR)?;
        if passthrough.is_mappable {
            self.set_pending(ino);
        }
        self.metrics.opens_passthrough.inc();
        passthrough.backing.downcast_ref().cloned()
    }

    /// Ends passthrough if the file is not mapped and the caller is `closing` all remaining opens. Returns whether it ended.
    pub(super) async fn end_passthrough(&self, ino: Ino, closing: u64) -> bool {
        let Some(draft) = self.drafts.get(ino) else {
            return false;
        };
        let is_mapped = |content: &File| is_open_elsewhere(content).unwrap_or(true);
        let ended = self
            .drafts
            .if_opened(ino, closing, || draft.end_passthrough(is_mapped));
        let Some(_backing) = ended.flatten() else {
            return false;
        };
        // Before the backing file is closed: a successor must not name that.
        self.record(ino).await;
        true
    }
}

/// Whether a file is open or mapped, other than through this descriptor and its duplicates. The kernel then refuses a lease.
fn is_open_elsewhere(content: &File) -> io::Result<bool> {
    // The holder of a lease gets a signal when somebody opens the file. Unlike SIGIO, this one is ignored.
    fcntl(content, F_SETSIG, libc::SIGURG)?;
    match fcntl(content, libc::F_SETLEASE, libc::F_WRLCK) {
        Ok(()) => fcntl(content, libc::F_SETLEASE, libc::F_UNLCK).map(|()| false),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(true),
        Err(error) => Err(error),
    }
}

#[expect(unsafe_code, reason = "rustix has no leases")]
fn fcntl(file: &File, command: libc::c_int, argument: libc::c_int) -> io::Result<()> {
    // SAFETY: both commands take a number and affect nothing but the open file.
    match unsafe { libc::fcntl(file.as_raw_fd(), command, argument) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}
