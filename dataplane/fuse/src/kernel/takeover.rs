//! Takes over a mount from a predecessor that has ended.
//!
//! A mount lives as long as a process has its descriptor of `/dev/fuse`: readers wait, or continue where the kernel
//! reads from a backing file by itself. The successor asks the kernel to repeat the requests that its predecessor had
//! read and not answered (`FUSE_NOTIFY_RESEND`, Linux 6.9).

use super::backing;
use crate::inodes::handover_table::{HandoverTable, Kind, Row};
use fuser::{Config, Filesystem, Session, SessionACL};
use rustix::{
    io::{Errno, dup2},
    net::{AddressFamily, SocketFlags, SocketType, socketpair},
};
use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Write},
    mem::ManuallyDrop,
    os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd},
};

/// `FUSE_INIT` of the kernel's `fuse.h`, and the protocol that its message is of.
const INIT: u32 = 26;
const VERSION: [u32; 2] = [7, 40];
/// Set if there are more than 32 flags.
const INIT_EXT: u64 = 1 << 30;
/// `FUSE_NOTIFY_RESEND` of the kernel's `fuse.h`.
const RESEND: u32 = 7;
/// How far from the last recorded backing file there may be others, which a process registered before it crashed.
const UNRECORDED: u32 = 64;

/// A session over the device of a mount that a predecessor served. `capabilities`: those that the kernel reported to it.
#[expect(
    unsafe_code,
    reason = "fuser owns the descriptor that has to be exchanged"
)]
pub(crate) fn session<F: Filesystem>(
    filesystem: F,
    device: &File,
    capabilities: u64,
    acl: SessionACL,
    config: Config,
) -> io::Result<Session<F>> {
    // fuser waits for the kernel's first message, which came to the predecessor: it gets another from us, over a socket ...
    let kind = (AddressFamily::UNIX, SocketType::SEQPACKET);
    let (theirs, ours) = socketpair(kind.0, kind.1, SocketFlags::CLOEXEC, None)?;
    rustix::io::write(&ours, &hello(capabilities))?;
    let session = Session::from_fd(filesystem, theirs, acl, config)?;
    // ... in whose place the device comes.
    let number = session.as_fd().as_raw_fd();
    // SAFETY: the number is open and fuser's; it is not closed here, and stays fuser's when it names the device.
    let mut place = ManuallyDrop::new(unsafe { OwnedFd::from_raw_fd(number) });
    dup2(device, &mut place)?;
    Ok(session)
}

/// Asks the kernel to repeat the requests that the predecessor had not answered.
pub(crate) fn resend(mut device: &File) -> io::Result<()> {
    let mut message = [0; 16];
    message[..4].copy_from_slice(&16_u32.to_ne_bytes());
    message[4..8].copy_from_slice(&RESEND.to_ne_bytes());
    device.write_all(&message)
}

/// Closes the backing files that a predecessor registered for files that are not open: the kernel would keep
/// them, and their blocks on the disk, as long as the mount lives. `written`: those of drafts, which have no rows.
/// Returns the rows of open files.
pub(crate) fn close_idle(
    device: &File,
    handover: &mut HandoverTable,
    rows: Vec<(u64, Row)>,
    written: Vec<u32>,
) -> Vec<(u64, Row)> {
    let numbers = |rows: &[(u64, Row)]| -> BTreeSet<u32> {
        let kinds = rows.iter().map(|(_, row)| row.kind);
        kinds
            .filter_map(|kind| match kind {
                Kind::Passthrough(number) => Some(number),
                Kind::Cached => None,
            })
            .collect()
    };
    // The kernel counts upwards.
    let last = numbers(&rows).last().copied().unwrap_or(0);
    let (open, idle): (Vec<_>, Vec<_>) = rows.into_iter().partition(|(_, row)| row.opens > 0);
    let unrecorded = last.saturating_sub(UNRECORDED)..=last.saturating_add(UNRECORDED);
    let left: BTreeSet<u32> = numbers(&idle).into_iter().chain(unrecorded).collect();
    let used = numbers(&open).into_iter().chain(written).collect();
    for number in left.difference(&used) {
        // Most of the unrecorded ones do not exist.
        let _ = backing::close(device, *number);
    }
    for (at, _) in idle {
        handover.clear(at);
    }
    open
}

/// Whether an error of [`resend`] means that the mount is gone, or that this kernel cannot resend, so that the mount
/// cannot be taken over.
pub(crate) fn is_gone(error: &io::Error) -> bool {
    let gone = [Errno::NODEV, Errno::NOTCONN, Errno::PERM, Errno::INVAL];
    gone.iter()
        .any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

/// The kernel's first message: a `fuse_in_header` and a `fuse_init_in`.
fn hello(capabilities: u64) -> Vec<u8> {
    const LENGTH: usize = 40 + 64;
    let flags = capabilities | INIT_EXT;
    let mut message = vec![0; LENGTH];
    let mut put = |at: usize, value: u32| message[at..at + 4].copy_from_slice(&value.to_ne_bytes());
    put(0, LENGTH as u32);
    put(4, INIT);
    put(8, 1);
    put(40, VERSION[0]);
    put(44, VERSION[1]);
    put(48, 128 << 10);
    put(52, flags as u32);
    put(56, (flags >> 32) as u32);
    message
}
