//! Attributes, as the kernel wants them and as it sends them.

use crate::{
    fs::{ownership::Ownership, writing::time_ns},
    inodes::is_link,
};
use forebay_types::{Access, Attr, FileKind, Ino, Special};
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

fn system_time(time_ns: i64) -> SystemTime {
    let (epoch, nanos) = (
        SystemTime::UNIX_EPOCH,
        Duration::from_nanos(time_ns.unsigned_abs()),
    );
    let time = if time_ns < 0 {
        epoch.checked_sub(nanos)
    } else {
        epoch.checked_add(nanos)
    };
    time.unwrap_or(epoch)
}

/// What `stat` shows of an inode, with its node id as the number.
pub(super) fn stat(attr: &Attr, owner: Ownership) -> FileAttr {
    let Access { mode, uid, gid } = owner.show(attr);
    let mtime = system_time(attr.mtime_ns);
    FileAttr {
        ino: INodeNo(attr.ino.0),
        size: attr.size,
        blocks: attr.size.div_ceil(512),
        atime: system_time(attr.atime_ns),
        mtime,
        ctime: system_time(attr.ctime_ns),
        crtime: mtime,
        kind: file_type(attr),
        perm: if is_link(attr.ino) { 0o777 } else { mode },
        nlink: attr.links.into(),
        uid,
        gid,
        rdev: match attr.special {
            Some(Special::CharacterDevice(device) | Special::BlockDevice(device)) => device,
            _ => 0,
        },
        blksize: BLOCK,
        flags: 0,
    }
}

pub(super) fn file_type(attr: &Attr) -> FileType {
    match (attr.kind, attr.special) {
        (FileKind::Directory, _) => FileType::Directory,
        _ if is_link(attr.ino) => FileType::Symlink,
        (_, Some(Special::Fifo)) => FileType::NamedPipe,
        (_, Some(Special::Socket)) => FileType::Socket,
        (_, Some(Special::CharacterDevice(_))) => FileType::CharDevice,
        (_, Some(Special::BlockDevice(_))) => FileType::BlockDevice,
        (_, None) => FileType::RegularFile,
    }
}

/// The entry that means "no such name".
pub(super) fn no_entry(owner: Ownership) -> FileAttr {
    stat(&Attr::new(Ino(0), FileKind::File, 0), owner)
}
