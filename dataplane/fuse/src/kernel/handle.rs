//! File handles. The kernel keeps them, so they also reach a successor of this process.

use crate::fs::RequestId;
use fuser::{FileHandle, LockOwner};

/// Above the process that opened the file: the open has created it. It counts as a writer even with `O_RDONLY`.
const CREATED: u64 = 1 << 32;

/// The handle for an open. `opener`: the process, if it opens the file for writing; else 0. The upper bits are those of
/// the request, whose number is even.
pub(super) fn handle(request: RequestId, opener: u32, has_created: bool) -> FileHandle {
    let created = if has_created { CREATED } else { 0 };
    FileHandle((request.number() >> 1 << 33) | created | u64::from(opener))
}

/// `flush` tells inherited descriptors by this process.
pub(super) fn opener(handle: FileHandle) -> u32 {
    handle.0 as u32
}

pub(super) fn has_created(handle: FileHandle) -> bool {
    handle.0 & CREATED != 0
}

/// Identifies an open file description. The kernel's own number is an address, which the next open may get before this
/// process has heard of the close.
pub(super) fn flock_owner(handle: FileHandle, owner: LockOwner) -> u64 {
    handle.0 ^ owner.0
}
