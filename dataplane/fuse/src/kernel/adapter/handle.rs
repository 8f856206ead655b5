//! File handles. The kernel keeps them, so they also reach a successor of this process.

use crate::fs::RequestId;

/// Above the process that opened the file: the open has created it. It counts as a writer even with `O_RDONLY`.
const CREATED: u64 = 1 << 32;

/// The handle for an open. `opener`: the process, if it opens the file for writing; else 0. The upper bits are those of
/// the request, whose number is even.
pub(super) fn handle(request: RequestId, opener: u32, has_created: bool) -> u64 {
    let created = if has_created { CREATED } else { 0 };
    (request.number() >> 1 << 33) | created | u64::from(opener)
}

/// `flush` tells inherited descriptors by this process.
pub(super) fn opener(handle: u64) -> u32 {
    handle as u32
}

pub(super) fn has_created(handle: u64) -> bool {
    handle & CREATED != 0
}

/// Identifies an open file description. The kernel's own number is an address, which the next open may get before this
/// process has heard of the close.
pub(super) fn flock_owner(handle: u64, owner: u64) -> u64 {
    handle ^ owner
}
