//! Structures and flags, named as in the kernel's `fuse.h`. Trailing fields of requests that nobody reads are left out.

use std::time::Duration;
use zerocopy::{FromBytes, Immutable, IntoBytes};

/// Flags of `INIT`: the kernel offers them, and the file system accepts some.
pub(crate) mod capability {
    pub(crate) const ASYNC_READ: u64 = 1 << 0;
    pub(crate) const POSIX_LOCKS: u64 = 1 << 1;
    pub(crate) const ATOMIC_O_TRUNC: u64 = 1 << 3;
    pub(crate) const BIG_WRITES: u64 = 1 << 5;
    pub(crate) const FLOCK_LOCKS: u64 = 1 << 10;
    pub(crate) const HAS_IOCTL_DIR: u64 = 1 << 11;
    pub(crate) const DO_READDIRPLUS: u64 = 1 << 13;
    pub(crate) const READDIRPLUS_AUTO: u64 = 1 << 14;
    pub(crate) const ASYNC_DIO: u64 = 1 << 15;
    pub(crate) const PARALLEL_DIROPS: u64 = 1 << 18;
    pub(crate) const MAX_PAGES: u64 = 1 << 22;
    pub(crate) const HANDLE_KILLPRIV_V2: u64 = 1 << 28;
    pub(crate) const INIT_EXT: u64 = 1 << 30;
    pub(crate) const HAS_EXPIRE_ONLY: u64 = 1 << 35;
    pub(crate) const DIRECT_IO_ALLOW_MMAP: u64 = 1 << 36;
    pub(crate) const PASSTHROUGH: u64 = 1 << 37;
    pub(crate) const HAS_RESEND: u64 = 1 << 39;
    pub(crate) const ALLOW_IDMAP: u64 = 1 << 40;
}

/// Flags of [`OpenOut`].
pub(crate) mod fopen {
    pub(crate) const DIRECT_IO: u32 = 1 << 0;
    pub(crate) const KEEP_CACHE: u32 = 1 << 1;
    pub(crate) const CACHE_DIR: u32 = 1 << 3;
    pub(crate) const NOFLUSH: u32 = 1 << 5;
    pub(crate) const PARALLEL_DIRECT_WRITES: u32 = 1 << 6;
    pub(crate) const PASSTHROUGH: u32 = 1 << 7;
}

/// Which fields of [`SetAttrIn`] are valid.
pub(crate) mod fattr {
    pub(crate) const MODE: u32 = 1 << 0;
    pub(crate) const UID: u32 = 1 << 1;
    pub(crate) const GID: u32 = 1 << 2;
    pub(crate) const SIZE: u32 = 1 << 3;
    pub(crate) const ATIME: u32 = 1 << 4;
    pub(crate) const MTIME: u32 = 1 << 5;
    pub(crate) const FH: u32 = 1 << 6;
    pub(crate) const ATIME_NOW: u32 = 1 << 7;
    pub(crate) const MTIME_NOW: u32 = 1 << 8;
    pub(crate) const KILL_SUIDGID: u32 = 1 << 11;
}

/// Flag of `fuse_open_in`: an unprivileged program truncates.
pub(crate) const OPEN_KILL_SUIDGID: u32 = 1 << 0;
/// Flag of [`IoIn`]: the kernel writes pages that a mapping has changed.
pub(crate) const WRITE_CACHE: u32 = 1;
/// Flag of [`IoIn`]: an unprivileged program writes.
pub(crate) const WRITE_KILL_SUIDGID: u32 = 1 << 2;
/// Flag of [`ReleaseIn`]: the file may have a `flock`.
pub(crate) const RELEASE_FLOCK_UNLOCK: u32 = 1 << 1;
/// Flag of [`LockIn`]: it is for `flock`, not `fcntl`.
pub(crate) const LK_FLOCK: u32 = 1 << 0;
/// Flag of `fuse_notify_inval_entry_out`: the name is looked up again, and stays if it leads to the same node.
pub(crate) const EXPIRE_ONLY: u32 = 1 << 0;
/// Flag of [`IoctlIn`]: it is for a directory.
pub(crate) const IOCTL_DIR: u32 = 1 << 4;

/// `fuse_in_header`.
#[derive(Clone, Copy, Debug, Default, FromBytes)]
#[repr(C)]
pub(crate) struct InHeader {
    pub(crate) len: u32,
    pub(crate) opcode: u32,
    pub(crate) unique: u64,
    pub(crate) nodeid: u64,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) pid: u32,
    _padding: u32,
}

/// `fuse_init_in`, which more flags follow if these have `INIT_EXT`.
#[derive(Clone, Copy, Debug, Default, FromBytes)]
#[repr(C)]
pub(crate) struct InitIn {
    _major: u32,
    pub(crate) minor: u32,
    pub(crate) max_readahead: u32,
    pub(crate) flags: u32,
}

/// `fuse_setattr_in`.
#[derive(Clone, Copy, Debug, Default, FromBytes)]
#[repr(C)]
pub(crate) struct SetAttrIn {
    pub(crate) valid: u32,
    _padding: u32,
    _fh: u64,
    pub(crate) size: u64,
    _lock_owner: u64,
    pub(crate) atime: i64,
    pub(crate) mtime: i64,
    _ctime: i64,
    pub(crate) atimensec: u32,
    pub(crate) mtimensec: u32,
    _ctimensec: u32,
    pub(crate) mode: u32,
    _unused: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    _last: u32,
}

/// `fuse_read_in` and `fuse_write_in`.
#[derive(Clone, Copy, Debug, Default, FromBytes)]
#[repr(C)]
pub(crate) struct IoIn {
    pub(crate) fh: u64,
    pub(crate) offset: u64,
    pub(crate) size: u32,
    pub(crate) io_flags: u32,
    _lock_owner: u64,
    pub(crate) flags: u32,
    _padding: u32,
}

/// `fuse_release_in`.
#[derive(Clone, Copy, Debug, Default, FromBytes)]
#[repr(C)]
pub(crate) struct ReleaseIn {
    pub(crate) fh: u64,
    pub(crate) flags: u32,
    pub(crate) release_flags: u32,
    pub(crate) lock_owner: u64,
}

/// `fuse_flush_in`.
#[derive(Clone, Copy, Debug, Default, FromBytes)]
#[repr(C)]
pub(crate) struct FlushIn {
    pub(crate) fh: u64,
    _unused: u32,
    _padding: u32,
    pub(crate) lock_owner: u64,
}

/// `fuse_file_lock`, which is also all of `fuse_lk_out`. `end` is the last byte.
#[derive(Clone, Copy, Debug, Default, FromBytes, IntoBytes, Immutable)]
#[repr(C)]
pub(crate) struct FileLock {
    pub(crate) start: u64,
    pub(crate) end: u64,
    pub(crate) kind: i32,
    pub(crate) pid: u32,
}

/// `fuse_lk_in`.
#[derive(Clone, Copy, Debug, Default, FromBytes)]
#[repr(C)]
pub(crate) struct LockIn {
    pub(crate) fh: u64,
    pub(crate) owner: u64,
    pub(crate) lk: FileLock,
    pub(crate) lk_flags: u32,
    _padding: u32,
}

/// `fuse_ioctl_in`.
#[derive(Clone, Copy, Debug, Default, FromBytes)]
#[repr(C)]
pub(crate) struct IoctlIn {
    _fh: u64,
    pub(crate) flags: u32,
    pub(crate) cmd: u32,
    _arg: u64,
    _in_size: u32,
    _out_size: u32,
}

/// `fuse_fallocate_in`.
#[derive(Clone, Copy, Debug, Default, FromBytes)]
#[repr(C)]
pub(crate) struct FallocateIn {
    _fh: u64,
    pub(crate) offset: u64,
    pub(crate) length: u64,
    pub(crate) mode: u32,
    _padding: u32,
}

/// `fuse_out_header`. A notification has its code in `error`, and no `unique`.
#[derive(Clone, Copy, Debug, Default, IntoBytes, Immutable)]
#[repr(C)]
pub(crate) struct OutHeader {
    pub(crate) len: u32,
    pub(crate) error: i32,
    pub(crate) unique: u64,
}

/// `fuse_init_out`.
#[derive(Clone, Copy, Debug, Default, IntoBytes, Immutable)]
#[repr(C)]
pub(crate) struct InitOut {
    pub(crate) major: u32,
    pub(crate) minor: u32,
    pub(crate) max_readahead: u32,
    pub(crate) flags: u32,
    pub(crate) max_background: u16,
    pub(crate) congestion_threshold: u16,
    pub(crate) max_write: u32,
    pub(crate) time_gran: u32,
    pub(crate) max_pages: u16,
    pub(crate) map_alignment: u16,
    pub(crate) flags2: u32,
    pub(crate) max_stack_depth: u32,
    pub(crate) unused: [u32; 6],
}

/// `fuse_attr`.
#[derive(Clone, Copy, Debug, Default, IntoBytes, Immutable)]
#[repr(C)]
pub(crate) struct Stat {
    pub(crate) ino: u64,
    pub(crate) size: u64,
    pub(crate) blocks: u64,
    pub(crate) atime: i64,
    pub(crate) mtime: i64,
    pub(crate) ctime: i64,
    pub(crate) atimensec: u32,
    pub(crate) mtimensec: u32,
    pub(crate) ctimensec: u32,
    pub(crate) mode: u32,
    pub(crate) nlink: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) rdev: u32,
    pub(crate) blksize: u32,
    pub(crate) flags: u32,
}

/// `fuse_entry_out`. Node id 0 means that the name does not exist.
#[derive(Clone, Copy, Debug, Default, IntoBytes, Immutable)]
#[repr(C)]
pub(crate) struct EntryOut {
    pub(crate) nodeid: u64,
    pub(crate) generation: u64,
    pub(crate) entry_valid: u64,
    pub(crate) attr_valid: u64,
    pub(crate) entry_valid_nsec: u32,
    pub(crate) attr_valid_nsec: u32,
    pub(crate) attr: Stat,
}

/// `fuse_attr_out`.
#[derive(Clone, Copy, Debug, Default, IntoBytes, Immutable)]
#[repr(C)]
pub(crate) struct AttrOut {
    pub(crate) attr_valid: u64,
    pub(crate) attr_valid_nsec: u32,
    pub(crate) dummy: u32,
    pub(crate) attr: Stat,
}

/// `fuse_open_out`.
#[derive(Clone, Copy, Debug, Default, IntoBytes, Immutable)]
#[repr(C)]
pub(crate) struct OpenOut {
    pub(crate) fh: u64,
    pub(crate) open_flags: u32,
    pub(crate) backing_id: u32,
}

/// `fuse_statfs_out`.
#[derive(Clone, Copy, Debug, Default, IntoBytes, Immutable)]
#[repr(C)]
pub(crate) struct StatfsOut {
    pub(crate) blocks: u64,
    pub(crate) bfree: u64,
    pub(crate) bavail: u64,
    pub(crate) files: u64,
    pub(crate) ffree: u64,
    pub(crate) bsize: u32,
    pub(crate) namelen: u32,
    pub(crate) frsize: u32,
    pub(crate) spare: [u32; 7],
}

/// `fuse_dirent`, without the name.
#[derive(Clone, Copy, Debug, Default, IntoBytes, Immutable)]
#[repr(C)]
pub(crate) struct Dirent {
    pub(crate) ino: u64,
    pub(crate) off: u64,
    pub(crate) namelen: u32,
    pub(crate) kind: u32,
}

impl EntryOut {
    /// The kernel may keep the name for `entry` and the attributes for `attributes`.
    pub(crate) fn new(nodeid: u64, attr: Stat, entry: Duration, attributes: Duration) -> EntryOut {
        EntryOut {
            nodeid,
            generation: 0,
            entry_valid: entry.as_secs(),
            attr_valid: attributes.as_secs(),
            entry_valid_nsec: entry.subsec_nanos(),
            attr_valid_nsec: attributes.subsec_nanos(),
            attr,
        }
    }
}

impl AttrOut {
    /// The kernel may keep it for `valid`.
    pub(crate) fn new(attr: Stat, valid: Duration) -> AttrOut {
        AttrOut {
            attr_valid: valid.as_secs(),
            attr_valid_nsec: valid.subsec_nanos(),
            dummy: 0,
            attr,
        }
    }
}

impl OpenOut {
    /// Without a backing file.
    pub(crate) fn new(fh: u64, open_flags: u32) -> OpenOut {
        OpenOut {
            fh,
            open_flags,
            backing_id: 0,
        }
    }
}
