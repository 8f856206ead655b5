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
use parking_lot::Mutex;
use std::time::{Duration, Instant};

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

/// Whether no refusal was logged in the last ten seconds. A revoked key fails every read.
fn is_quiet() -> bool {
    static LAST: Mutex<Option<Instant>> = Mutex::new(None);
    let mut last = LAST.lock();
    let is_quiet = last.is_none_or(|at| at.elapsed() >= Duration::from_secs(10));
    if is_quiet {
        *last = Some(Instant::now());
    }
    is_quiet
}

/// Counts a failure and replies with its errno.
pub(super) fn fail(fs: &Fs<BackingFile>, op: Op, failure: &Failure, reply: Reply) {
    fs.metrics.failed(failure.errno);
    // Only the message says why a store refuses something.
    if [libc::EIO, libc::ENOLCK].contains(&failure.errno)
        || failure.errno == libc::EACCES && (matches!(op, Op::Other) || is_quiet())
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
