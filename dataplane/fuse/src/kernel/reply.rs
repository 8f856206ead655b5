//! Replies to the kernel, and how long it may keep them.

use super::{attributes::stat, backing::BackingFile};
use crate::{
    fs::{Failure, Fs},
    metrics::Op,
};
use forebay_types::Attr;
use fuser::{Errno, FileAttr, Generation, INodeNo, ReplyEmpty, ReplyEntry, ReplyXattr};
use std::time::Duration;

/// Inode numbers are never used again, so a generation is not needed.
pub(super) const GENERATION: Generation = Generation(0);

/// The lease that the kernel gets for an answer that may be kept for `valid`: it counts in ticks of up to 10 ms, and
/// rounds up twice.
fn kernel_lease(valid: Duration) -> Duration {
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

/// The same for attributes. fuser answers a lookup with the node id as `st_ino`, and the kernel keeps the number of the last
/// answer. So it must ask for each `stat` of a file that shows another number.
pub(super) fn attr_lease(fs: &Fs<BackingFile>, attr: &Attr, valid: Duration) -> Duration {
    if fs.is_renumbered(attr) {
        return Duration::ZERO;
    }
    kernel_lease(valid)
}

/// The answer to a request for attributes.
pub(super) fn numbered_stat(fs: &Fs<BackingFile>, attr: &Attr) -> FileAttr {
    FileAttr {
        ino: INodeNo(fs.st_ino(attr).0),
        ..stat(attr, fs.ownership())
    }
}

/// Counts a failure and gives its errno.
pub(super) fn errno(fs: &Fs<BackingFile>, op: Op, failure: &Failure) -> Errno {
    fs.metrics.failed(failure.errno);
    let errno = Errno::from_i32(failure.errno);
    if errno == Errno::EIO {
        tracing::warn!(?op, %failure, "request failed");
    } else {
        tracing::debug!(?op, %failure, errno = failure.errno, "request failed");
    }
    errno
}

pub(super) fn answer(fs: &Fs<BackingFile>, op: Op, done: Result<(), Failure>, reply: ReplyEmpty) {
    match done {
        Ok(()) => reply.ok(),
        Err(failure) => reply.error(errno(fs, op, &failure)),
    }
}

/// The reply to a request that creates a name without opening it.
pub(super) fn answer_made(
    fs: &Fs<BackingFile>,
    op: Op,
    made: Result<Attr, Failure>,
    reply: ReplyEntry,
) {
    match made {
        Ok(attr) => reply.entry(&Duration::ZERO, &stat(&attr, fs.ownership()), GENERATION),
        Err(failure) => reply.error(errno(fs, op, &failure)),
    }
}

/// `size`: of the program's buffer; 0 asks for the size of the answer.
pub(super) fn answer_xattr(
    fs: &Fs<BackingFile>,
    bytes: Result<Vec<u8>, Failure>,
    size: u32,
    reply: ReplyXattr,
) {
    match bytes {
        Ok(bytes) if size == 0 => reply.size(bytes.len() as u32),
        Ok(bytes) if bytes.len() > size as usize => reply.error(Errno::ERANGE),
        Ok(bytes) => reply.data(&bytes),
        Err(failure) if failure.errno == Failure::NO_DATA => {
            reply.error(Errno::from_i32(failure.errno));
        }
        Err(failure) => reply.error(errno(fs, Op::GetXattr, &failure)),
    }
}
