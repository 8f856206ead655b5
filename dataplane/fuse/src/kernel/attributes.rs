//! Attributes, as the kernel wants them and as it sends them.

use crate::{
    fs::{ownership::Ownership, writing::time_ns},
    inodes::is_link,
};
use forebay_types::{Access, Attr, ContentVersion, FileKind, Ino};
use fuser::{FileAttr, FileType, INodeNo, Request, TimeOrNow};
use std::time::{Duration, SystemTime};

/// Block size of `statfs`.
pub(super) const BLOCK: u32 = 4096;

/// What the creator of a file or directory gives it.
pub(super) fn access(by: &Request, mode: u32) -> Access {
    Access {
        mode: (mode & 0o7777) as u16,
        uid: by.uid(),
        gid: by.gid(),
    }
}

/// Nanoseconds since the Unix epoch, for the time that a program sets.
pub(super) fn set_time_ns(time: TimeOrNow) -> i64 {
    time_ns(match time {
        TimeOrNow::SpecificTime(time) => time,
        TimeOrNow::Now => SystemTime::now(),
    })
}

/// What `stat` shows of an inode.
pub(super) fn stat(attr: &Attr, owner: Ownership) -> FileAttr {
    let Access { mode, uid, gid } = owner.show(attr);
    let nanos = Duration::from_nanos(attr.mtime_ns.unsigned_abs());
    let epoch = SystemTime::UNIX_EPOCH;
    let changed = if attr.mtime_ns < 0 {
        epoch.checked_sub(nanos)
    } else {
        epoch.checked_add(nanos)
    };
    let changed = changed.unwrap_or(epoch);
    FileAttr {
        ino: INodeNo(attr.ino.0),
        size: attr.size,
        blocks: attr.size.div_ceil(512),
        atime: changed,
        mtime: changed,
        ctime: changed,
        crtime: changed,
        kind: file_type(attr.ino, attr.kind),
        perm: if is_link(attr.ino) { 0o777 } else { mode },
        nlink: if attr.kind == FileKind::Directory {
            2
        } else {
            1
        },
        uid,
        gid,
        rdev: 0,
        blksize: BLOCK,
        flags: 0,
    }
}

pub(super) fn file_type(ino: Ino, kind: FileKind) -> FileType {
    match kind {
        FileKind::File if is_link(ino) => FileType::Symlink,
        FileKind::File => FileType::RegularFile,
        FileKind::Directory => FileType::Directory,
    }
}

/// The entry that means "no such name".
pub(super) fn no_entry(owner: Ownership) -> FileAttr {
    let attr = Attr {
        ino: Ino(0),
        kind: FileKind::File,
        size: 0,
        mtime_ns: 0,
        mode: 0,
        uid: 0,
        gid: 0,
        version: ContentVersion(0),
    };
    stat(&attr, owner)
}
