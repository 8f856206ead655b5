//! Requests for locks.

use super::{Adapter, answer::fail, handle::flock_owner, killed::interrupted};
use crate::{
    fs::LockCall,
    kernel::{
        closing::process_of,
        protocol::{
            abi::{FileLock, LK_FLOCK, LockIn},
            reply::Reply,
            request::Request,
        },
    },
    metrics::Op,
};
use forebay_types::{Conflict, LockFamily, LockKind, LockRange};
use forebay_vfs::LockRequest;

/// The last byte of a lock that has no end (`OFFSET_MAX` of the kernel).
const END: u64 = i64::MAX as u64;

fn call(request: Request, lock: LockIn) -> Option<LockCall> {
    let (family, owner) = if lock.lk_flags & LK_FLOCK == 0 {
        (LockFamily::Posix, lock.owner)
    } else {
        (LockFamily::Flock, flock_owner(lock.fh, lock.owner))
    };
    let kind = match lock.lk.kind {
        libc::F_RDLCK => LockKind::Shared,
        libc::F_WRLCK => LockKind::Exclusive,
        libc::F_UNLCK => LockKind::Unlock,
        _ => return None,
    };
    let last = if lock.lk.end >= END {
        u64::MAX
    } else {
        lock.lk.end
    };
    Some(LockCall {
        node: request.ino,
        handle: lock.fh,
        request: LockRequest {
            owner,
            family,
            range: LockRange::new(lock.lk.start, last)?,
            kind,
            pid: process_of(request.thread),
        },
    })
}

fn shown(conflict: Option<Conflict>) -> FileLock {
    let Some(conflict) = conflict else {
        return FileLock {
            kind: libc::F_UNLCK,
            ..FileLock::default()
        };
    };
    let is_shared = conflict.kind == LockKind::Shared;
    FileLock {
        start: conflict.range.first(),
        end: conflict.range.last().min(END),
        kind: if is_shared {
            libc::F_RDLCK
        } else {
            libc::F_WRLCK
        },
        // The number of a process on another node would name some other one here.
        pid: if conflict.is_local { conflict.pid } else { 0 },
    }
}

impl Adapter {
    pub(super) fn lock(&self, request: Request, lock: LockIn, waits: bool, reply: Reply) {
        let Some(call) = call(request, lock) else {
            return reply.error(libc::EINVAL);
        };
        let fs = self.fs.clone();
        let invalidations = self.invalidations.clone();
        self.serve(Op::Lock, request, async move {
            let signal = interrupted(request.thread);
            match fs.lock(call, waits.then_some(signal)).await {
                Ok(outdated) => {
                    if let Some(nodes) = outdated {
                        invalidations.flush(nodes).await;
                    }
                    reply.ok();
                }
                Err(failure) => fail(&fs, Op::Lock, &failure, reply),
            }
        });
    }

    pub(super) fn test_lock(&self, request: Request, lock: LockIn, reply: Reply) {
        let Some(call) = call(request, lock) else {
            return reply.error(libc::EINVAL);
        };
        let fs = self.fs.clone();
        self.serve(Op::Other, request, async move {
            match fs.test_lock(call).await {
                Ok(conflict) => reply.value(&shown(conflict)),
                Err(failure) => fail(&fs, Op::Other, &failure, reply),
            }
        });
    }
}
