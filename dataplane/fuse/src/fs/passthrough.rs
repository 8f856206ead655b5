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

/// Whether an open changes a file in place.
fn may_begin(flags: OFlags) -> bool {
    flags.intersects(OFlags::ACCMODE)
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
        (ino, draft): (Ino, &Arc<Draft>),
        flags: OFlags,
        register: impl FnOnce(&File) -> io::Result<B>,
    ) -> Option<B> {
        let can_map = flags & OFlags::ACCMODE == OFlags::RDWR;
        if may_begin(flags)
            && self.passthrough.load(Ordering::Relaxed)
            && self.drafts.if_opened(ino, 1, || ()).is_some()
            && draft.attr().size >= MIN_SIZE
            && !self.has_quota(draft).await
        {
            let was_kept = draft.is_kept();
            if let Err(error) = self
                .begin_passthrough((ino, draft), can_map, register)
                .await
            {
                tracing::info!(%error, "a file is written without passthrough, which needs CAP_SYS_ADMIN, CAP_FOWNER and CAP_LEASE");
            }
            if !was_kept
                && draft.is_kept()
                && draft.passthrough().is_none()
                // Continues in a copy, because a content that the worker has dropped cannot be kept again.
                && let Err(error) = self.vfs.store_kept(draft, self.record(ino)).await
            {
                tracing::debug!(%error, "a file keeps a guard that it does not need");
            }
            self.vfs.stream(draft).await;
        }
        if can_map && draft.passthrough().is_some() && !draft.is_guarded() {
            // It has to join even without one.
            self.guard(ino, draft).await;
        }
        let passthrough = draft.join_passthrough(can_map)?;
        if passthrough.is_mappable {
            self.set_pending(ino);
        }
        self.metrics.opens_passthrough.inc();
        passthrough.backing.downcast_ref().cloned()
    }

    /// Begins passthrough for the only open of a file, unless something is in the way. Fails if the kernel refuses.
    async fn begin_passthrough(
        &self,
        (ino, draft): (Ino, &Arc<Draft>),
        can_map: bool,
        register: impl FnOnce(&File) -> io::Result<B>,
    ) -> io::Result<()> {
        // Its end must be detectable.
        is_open_elsewhere(&draft.record().1)?;
        if (can_map && !self.guard(ino, draft).await)
            || self.vfs.prepare_passthrough(draft).await.is_err()
        {
            return Ok(());
        }
        let register = |content: &File| Ok(with_backing(register(content)?, false));
        let begin = || draft.begin_passthrough(can_map, register);
        self.drafts.if_opened(ino, 1, begin).unwrap_or(Ok(()))
    }

    /// Makes `msync` safe, which the kernel does not report in passthrough. Returns whether that is possible.
    async fn guard(&self, ino: Ino, draft: &Arc<Draft>) -> bool {
        // First, or the worker would take the file for an orphan if this process is killed.
        self.record(ino).await;
        self.vfs.guard(draft).await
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

    /// The same for a file whose descriptors were closed earlier. Keeps what a mapping has written since.
    pub(super) async fn end_mapped(&self, ino: Ino, draft: &Draft, closing: u64) {
        if !self.end_passthrough(ino, closing).await {
            return;
        }
        if draft.is_scratch() {
            self.vfs.update_kept(draft).await;
        } else {
            // A conflict was logged before.
            let _ = self.vfs.keep_changes(draft, false).await;
        }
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
