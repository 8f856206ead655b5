//! Takes over a mount from a predecessor that has ended.
//!
//! A mount lives as long as a process has its descriptor of `/dev/fuse`: readers wait, or continue where the kernel
//! reads from a backing file by itself. The successor asks the kernel to repeat the requests that its predecessor had
//! read and not answered (`FUSE_NOTIFY_RESEND`, Linux 6.9).

use super::backing;
use crate::inodes::handover_table::{HandoverTable, Kind, Row};
use rustix::io::Errno;
use std::{collections::BTreeSet, fs::File, io};

/// How far from the last recorded backing file there may be others, which a process registered before it crashed.
const UNRECORDED: u32 = 64;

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

/// Whether an error of [`resend`](super::protocol::notification::resend) means that the mount is gone, or that this
/// kernel cannot resend, so that the mount cannot be taken over.
pub(crate) fn is_gone(error: &io::Error) -> bool {
    let gone = [Errno::NODEV, Errno::NOTCONN, Errno::PERM, Errno::INVAL];
    gone.iter()
        .any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}
