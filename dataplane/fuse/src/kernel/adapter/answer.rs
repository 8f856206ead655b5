//! Turns results into replies, and decides how long the kernel may keep them.

use super::stat::stat;
use crate::{
    fs::{Failure, Fs},
    kernel::{
        backing::BackingFile,
        protocol::{abi::Stat, reply::Reply},
    },
    metrics::Op,
};
use forebay_types::Attr;
use std::time::Duration;

/// The lease that the kernel gets for an answer that may be kept for `valid`: it counts in ticks of up to 10 ms, and
/// rounds up twice.
pub(super) fn kernel_lease(valid: Duration) -> Duration {
    valid.saturating_sub(Duration::from_millis(20))
}

/// What `stat` shows, and how long the kernel may keep it if the attributes are `valid` for so long.
pub(super) fn leased_stat(fs: &Fs<BackingFile>, attr: &Attr, valid: Duration) -> (Stat, Duration) {
    let (ino, stays) = fs.st_ino(attr);
    let stat = Stat {
        ino: ino.0,
        ..stat(attr, fs.ownership())
    };
    // No invalidation reports that the readers of another version are gone.
    (
        stat,
        if stays {
            kernel_lease(valid)
        } else {
            Duration::ZERO
        },
    )
}

/// Counts a failure and replies with its errno.
pub(super) fn fail(fs: &Fs<BackingFile>, op: Op, failure: &Failure, reply: Reply) {
    fs.metrics.failed(failure.errno);
    // A store may refuse a rename or a deletion although it allows writes, and only the message says why.
    if [libc::EIO, libc::ENOLCK].contains(&failure.errno)
        || failure.errno == libc::EACCES && matches!(op, Op::Other)
    {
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
