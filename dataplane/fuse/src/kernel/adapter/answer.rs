//! Turns results into replies, and decides how long the kernel may keep them.

use crate::{
    fs::{Failure, Fs},
    kernel::{backing::BackingFile, protocol::reply::Reply},
    metrics::Op,
};
use forebay_types::Attr;
use std::time::Duration;

/// The lease that the kernel gets for an answer that may be kept for `valid`: it counts in ticks of up to 10 ms, and
/// rounds up twice.
pub(super) fn kernel_lease(valid: Duration) -> Duration {
    valid.saturating_sub(Duration::from_millis(20))
}

/// The same for a name. What is renamed gets another inode, but the kernel moves the old one to the new name with its
/// lease, and no invalidation can overtake the next call of the program: where names can change, they have none.
/// Neither have missing names there, so that none has to be invalidated (see `invalidate`).
pub(super) fn entry_lease(fs: &Fs<BackingFile>, valid: Duration) -> Duration {
    if fs.is_writable() {
        return Duration::ZERO;
    }
    kernel_lease(valid)
}

/// The same for attributes, unless a lookup returns them. `st_ino` of a renumbered file depends on its other versions, and
/// no invalidation reports a change of it. Each call with a path starts with a lookup, but one with a descriptor has to ask.
pub(super) fn attr_lease(fs: &Fs<BackingFile>, attr: &Attr, valid: Duration) -> Duration {
    if fs.is_renumbered(attr) {
        return Duration::ZERO;
    }
    kernel_lease(valid)
}

/// Counts a failure and replies with its errno.
pub(super) fn fail(fs: &Fs<BackingFile>, op: Op, failure: &Failure, reply: Reply) {
    fs.metrics.failed(failure.errno);
    if failure.errno == libc::EIO {
        tracing::warn!(?op, %failure, "request failed");
    } else {
        tracing::debug!(?op, %failure, errno = failure.errno, "request failed");
    }
    reply.error(failure.errno);
}

pub(super) fn answer(fs: &Fs<BackingFile>, op: Op, done: Result<(), Failure>, reply: Reply) {
    match done {
        Ok(()) => reply.ok(),
        Err(failure) => fail(fs, op, &failure, reply),
    }
}
