//! Attributes as the kernel takes them.

use crate::{fs::ownership::Ownership, inodes::is_link, kernel::protocol::abi::Stat};
use forebay_types::{Access, Attr, FileKind, Special};

/// Block size of files and of `statfs`.
pub(super) const BLOCK: u32 = 4096;
/// In nanoseconds.
pub(super) const SECOND: i64 = 1_000_000_000;

/// What `stat` shows of an inode, with its node id as the number.
pub(super) fn stat(attr: &Attr, owner: Ownership) -> Stat {
    let Access { mode, uid, gid } = owner.show(attr);
    let mode = if is_link(attr.ino) { 0o777 } else { mode };
    let split = |ns: i64| (ns.div_euclid(SECOND), ns.rem_euclid(SECOND) as u32);
    let [(atime, atimensec), (mtime, mtimensec), (ctime, ctimensec)] =
        [attr.atime_ns, attr.mtime_ns, attr.ctime_ns].map(split);
    Stat {
        ino: attr.ino.0,
        size: attr.size,
        blocks: attr.size.div_ceil(512),
        atime,
        mtime,
        ctime,
        atimensec,
        mtimensec,
        ctimensec,
        mode: file_type(attr) | u32::from(mode),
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

/// The bits of `st_mode` under `S_IFMT`.
pub(super) fn file_type(attr: &Attr) -> u32 {
    match (attr.kind, attr.special) {
        (FileKind::Directory, _) => libc::S_IFDIR,
        _ if is_link(attr.ino) => libc::S_IFLNK,
        (_, Some(Special::Fifo)) => libc::S_IFIFO,
        (_, Some(Special::Socket)) => libc::S_IFSOCK,
        (_, Some(Special::CharacterDevice(_))) => libc::S_IFCHR,
        (_, Some(Special::BlockDevice(_))) => libc::S_IFBLK,
        (_, None) => libc::S_IFREG,
    }
}
