//! Takes over a mount from a predecessor that has ended.
//!
//! A mount lives as long as a process has its descriptor of `/dev/fuse`: readers wait, or continue where the kernel
//! reads from a backing file by itself. The successor asks the kernel to repeat the requests that its predecessor had
//! read and not answered (`FUSE_NOTIFY_RESEND`, Linux 6.9), or finds them in the [log](super::request_log).

use super::{backing, protocol::notification::resend};
use crate::inodes::handover_table::{HandoverTable, Kind, Row};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::{collections::BTreeSet, fs::File, io};

/// How far from the last recorded backing file there may be others, which a process registered before it crashed.
const UNRECORDED: u32 = 64;

/// Closes the backing files that a predecessor registered for files that are not open: the kernel would keep
/// them, and their blocks on the disk, as long as the mount lives. Returns the rows of open files.
pub(crate) fn close_idle(
    device: &File,
    handover: &mut HandoverTable,
    rows: Vec<(u64, Row)>,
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
    for number in left.difference(&numbers(&open)) {
        // Most of the unrecorded ones do not exist.
        let _ = backing::close(device, *number);
    }
    for (at, _) in idle {
        handover.clear(at);
    }
    open
}

/// Makes the kernel repeat the requests of a predecessor, unless that `has_requests` in a log. `false`: the mount is gone, or
/// neither has them.
pub(crate) fn resume(device: &File, has_requests: bool) -> io::Result<bool> {
    if has_requests {
        let mut polled = [PollFd::new(device, PollFlags::OUT)];
        poll(&mut polled, Some(&Timespec::default()))?;
        return Ok(!polled[0].revents().contains(PollFlags::ERR));
    }
    match resend(device) {
        Err(error)
            if matches!(
                error.raw_os_error(),
                Some(libc::ENODEV | libc::ENOTCONN | libc::EPERM | libc::EINVAL)
            ) =>
        {
            Ok(false)
        }
        resent => resent.map(|()| true),
    }
}
