//! Attributes and extended attributes, of files and of the file system.

use super::{
    Adapter,
    answer::{answer, fail, leased_stat},
    stat::{BLOCK, SECOND},
};
use crate::{
    fs::{CURRENT_XATTR, Failure, Fs, usage::waiting},
    inodes::is_mutable,
    kernel::{
        backing::BackingFile,
        protocol::{
            abi::{AttrOut, SetAttrIn, StatfsOut, fattr},
            reply::Reply,
            request::Request,
        },
    },
    metrics::Op,
};
use forebay_types::{Access, Name, SetAttr, XattrChange};
use forebay_vfs::{Leased, as_user, now_ns};
use rustix::fs::{OFlags, XattrFlags};
use std::time::Duration;

/// Free blocks (1 PiB) and inodes of mounts that can be written.
const FREE: (u64, u64) = (1 << 38, 1 << 32);

/// What the creator of a file or directory gives it.
pub(super) fn access(by: Request, mode: u32) -> Access {
    Access {
        mode: (mode & 0o7777) as u16,
        uid: by.uid,
        gid: by.gid,
    }
}

/// The attributes that a request sets. Times are limited to the years 1678 to 2262.
fn to_set(set: &SetAttrIn) -> SetAttr {
    let has = |field| set.valid & field != 0;
    let time = |now, seconds: i64, nanos: u32| {
        if has(now) {
            return now_ns();
        }
        seconds.saturating_mul(SECOND).saturating_add(nanos.into())
    };
    SetAttr {
        mode: has(fattr::MODE).then_some((set.mode & 0o7777) as u16),
        uid: has(fattr::UID).then_some(set.uid),
        gid: has(fattr::GID).then_some(set.gid),
        mtime_ns: has(fattr::MTIME).then(|| time(fattr::MTIME_NOW, set.mtime, set.mtimensec)),
        atime_ns: has(fattr::ATIME).then(|| time(fattr::ATIME_NOW, set.atime, set.atimensec)),
    }
}

/// Whether a request clears the set-user-ID and set-group-ID bits.
fn clears_set_ids(set: &SetAttrIn) -> bool {
    // The kernel sends an empty change for `chown(-1, -1)`, and before a write or `fallocate` that has to clear them.
    let is_empty = set.valid & fattr::SIZE == 0 && to_set(set) == SetAttr::default();
    set.valid & fattr::MODE == 0 && (set.valid & fattr::KILL_SUIDGID != 0 || is_empty)
}

/// `size`: of the program's buffer; 0 asks for the size of the answer.
fn answer_xattr(fs: &Fs<BackingFile>, bytes: Result<Vec<u8>, Failure>, size: u32, reply: Reply) {
    match bytes {
        Ok(bytes) if size == 0 => reply.size(bytes.len() as u32),
        Ok(bytes) if bytes.len() > size as usize => reply.error(libc::ERANGE),
        Ok(bytes) => reply.value(&bytes[..]),
        Err(failure) if failure.errno == Failure::NO_DATA => reply.error(failure.errno),
        Err(failure) => fail(fs, Op::GetXattr, &failure, reply),
    }
}

impl Adapter {
    pub(super) fn getattr(&self, request: Request, reply: Reply) {
        let fs = self.fs.clone();
        self.serve(Op::GetAttr, request, async move {
            match fs.getattr(request.ino).await {
                Ok(Leased { value, valid }) => {
                    let (stat, valid) = leased_stat(&fs, &value, valid);
                    reply.value(&AttrOut::new(stat, valid));
                }
                Err(failure) => {
                    // The kernel checks the permissions between the lookup and the `open`.
                    if failure.errno == libc::ESTALE && is_mutable(request.ino) {
                        fs.expect_second_open(request.thread, OFlags::WRONLY).await;
                    }
                    fail(&fs, Op::GetAttr, &failure, reply);
                }
            }
        });
    }

    pub(super) fn setattr(&self, request: Request, set: &SetAttrIn, reply: Reply) {
        let size = (set.valid & fattr::SIZE != 0).then_some(set.size);
        let clears = clears_set_ids(set);
        let fs = self.fs.clone();
        let by_path = set.valid & fattr::FH == 0;
        let set = to_set(set);
        let user = size.and_then(|_| self.user(request));
        self.serve(Op::Other, request, async move {
            let changed = async {
                let mut set = fs.ownership().change(set);
                if clears {
                    set.mode = fs.mode_without_set_ids(request.ino).await?;
                }
                if let Some(size) = size {
                    fs.resize(request.ino, size, by_path, request.thread)
                        .await?;
                }
                fs.setattr(request.ino, set).await
            };
            match as_user(user, changed).await {
                Ok(attr) => {
                    let (stat, valid) = leased_stat(&fs, &attr, Duration::ZERO);
                    reply.value(&AttrOut::new(stat, valid));
                }
                Err(failure) => fail(&fs, Op::Other, &failure, reply),
            }
        });
    }

    pub(super) fn getxattr(&self, request: Request, name: Vec<u8>, size: u32, reply: Reply) {
        let fs = self.fs.clone();
        let invalidations = self.invalidations.clone();
        self.serve(Op::GetXattr, request, async move {
            let value = fs.getxattr(request.ino, &name).await;
            if name == CURRENT_XATTR.as_bytes() {
                invalidations.flush(Vec::new()).await;
            }
            answer_xattr(&fs, value, size, reply);
        });
    }

    pub(super) fn listxattr(&self, request: Request, size: u32, reply: Reply) {
        let fs = self.fs.clone();
        self.serve(Op::GetXattr, request, async move {
            answer_xattr(&fs, fs.listxattr(request.ino).await, size, reply);
        });
    }

    pub(super) fn setxattr(
        &self,
        request: Request,
        name: Vec<u8>,
        value: Vec<u8>,
        flags: XattrFlags,
        reply: Reply,
    ) {
        let change = XattrChange {
            name,
            value: Some(value),
            must_exist: (!flags.is_empty()).then_some(flags.contains(XattrFlags::REPLACE)),
        };
        self.change_xattr(request, change, reply);
    }

    pub(super) fn removexattr(&self, request: Request, name: Vec<u8>, reply: Reply) {
        let change = XattrChange {
            name,
            value: None,
            must_exist: Some(true),
        };
        self.change_xattr(request, change, reply);
    }

    fn change_xattr(&self, request: Request, change: XattrChange, reply: Reply) {
        let fs = self.fs.clone();
        self.serve(Op::Other, request, async move {
            let changed = fs.setxattr(request.ino, change, request.id).await;
            answer(&fs, Op::Other, changed, reply);
        });
    }

    /// Read-only mounts report no free space, writable ones their quota or 1 PiB.
    pub(super) fn statfs(&self, request: Request, reply: Reply) {
        let fs = self.fs.clone();
        let waiting = waiting();
        self.serve(Op::Other, request, async move {
            let (usage, quota) = tokio::join!(fs.usage(), fs.space(request.ino));
            let (free, inodes) = if fs.is_writable() { FREE } else { (0, 0) };
            let block = u64::from(BLOCK);
            let (blocks, free) = match quota {
                Some(quota) => (quota.limit.div_ceil(block), quota.free() / block),
                None => (usage.bytes.div_ceil(block) + free, free),
            };
            reply.value(&StatfsOut {
                // `df` leaves out file systems without a block.
                blocks: blocks.max(1),
                bfree: free,
                bavail: free,
                files: usage.files + inodes,
                ffree: inodes,
                bsize: BLOCK,
                namelen: Name::MAX as u32,
                frsize: BLOCK,
                ..StatfsOut::default()
            });
            drop(waiting);
        });
    }
}
