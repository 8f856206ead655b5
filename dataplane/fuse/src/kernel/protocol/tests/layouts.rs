//! The structures and flags of `abi.rs`.

use super::header::Checks;
use crate::{
    fs::RequestId,
    kernel::protocol::abi::{self, capability, fattr, fopen},
};
use std::mem::offset_of;

/// Checks the offset and size of fields. `ours = "theirs"` if the names differ.
macro_rules! fields {
    ($checks:ident, $since:literal, $ours:ident, $theirs:literal: $($field:ident $(= $name:literal)?),*) => {$(
        let name = [stringify!($field), $($name)?].into_iter().next_back().unwrap();
        let place = [offset_of!(abi::$ours, $field), size_of_val(&abi::$ours::default().$field)];
        field(&mut $checks, $since, $theirs, name, place);
    )*};
}

/// Checks the fields and the size of a structure that all supported kernels have.
macro_rules! structure {
    ($checks:ident, $ours:ident, $theirs:literal: $($fields:tt)*) => {
        let size = format!("sizeof(struct {})", $theirs);
        $checks.number(0, &size, size_of::<abi::$ours>() as u64);
        fields!($checks, 0, $ours, $theirs: $($fields)*);
    };
}

/// Checks constants of a module, whose names have a prefix in the header.
macro_rules! constants {
    ($checks:ident, $module:ident, $prefix:literal: $($name:ident),*) => {$(
        $checks.constant(concat!($prefix, stringify!($name)), $module::$name.into());
    )*};
}

fn field(checks: &mut Checks, since: u32, structure: &str, name: &str, [offset, size]: [usize; 2]) {
    let theirs = format!("offsetof(struct {structure}, {name})");
    checks.number(since, &theirs, offset as u64);
    let theirs = format!("sizeof((struct {structure} *)0)->{name}");
    checks.number(since, &theirs, size as u64);
}

#[test]
fn structures_have_the_layouts_of_the_kernel() {
    let mut checks = Checks::default();
    structure!(checks, InHeader, "fuse_in_header": len, opcode, unique, nodeid, uid, gid, pid);
    fields!(checks, 0, InitIn, "fuse_init_in": minor, max_readahead, flags);
    let more_flags = "offsetof(struct fuse_init_in, flags2)";
    checks.number(36, more_flags, size_of::<abi::InitIn>() as u64);
    structure!(checks, SetAttrIn, "fuse_setattr_in":
        valid, size, atime, mtime, atimensec, mtimensec, mode, uid, gid);
    structure!(checks, IoIn, "fuse_read_in": fh, offset, size, io_flags = "read_flags", flags);
    structure!(checks, IoIn, "fuse_write_in": fh, offset, size, io_flags = "write_flags", flags);
    structure!(checks, ReleaseIn, "fuse_release_in": fh, flags, release_flags, lock_owner);
    structure!(checks, FlushIn, "fuse_flush_in": fh, lock_owner);
    structure!(checks, FileLock, "fuse_file_lock": start, end, kind = "type", pid);
    structure!(checks, FileLock, "fuse_lk_out": start = "lk.start");
    structure!(checks, LockIn, "fuse_lk_in": fh, owner, lk, lk_flags);
    structure!(checks, IoctlIn, "fuse_ioctl_in": flags, cmd);
    structure!(checks, FallocateIn, "fuse_fallocate_in": offset, length, mode);

    structure!(checks, OutHeader, "fuse_out_header": len, error, unique);
    structure!(checks, InitOut, "fuse_init_out": major, minor, max_readahead, flags,
        max_background, congestion_threshold, max_write, time_gran, max_pages);
    fields!(checks, 36, InitOut, "fuse_init_out": map_alignment, flags2);
    fields!(checks, 40, InitOut, "fuse_init_out": max_stack_depth);
    structure!(checks, Stat, "fuse_attr": ino, size, blocks, atime, mtime, ctime, atimensec,
        mtimensec, ctimensec, mode, nlink, uid, gid, rdev, blksize);
    fields!(checks, 32, Stat, "fuse_attr": flags);
    structure!(checks, EntryOut, "fuse_entry_out":
        nodeid, generation, entry_valid, attr_valid, entry_valid_nsec, attr_valid_nsec, attr);
    structure!(checks, AttrOut, "fuse_attr_out": attr_valid, attr_valid_nsec, dummy, attr);
    structure!(checks, OpenOut, "fuse_open_out": fh, open_flags);
    fields!(checks, 40, OpenOut, "fuse_open_out": backing_id);
    structure!(checks, StatfsOut, "fuse_statfs_out": blocks = "st.blocks", bfree = "st.bfree",
        bavail = "st.bavail", files = "st.files", ffree = "st.ffree", bsize = "st.bsize",
        namelen = "st.namelen", frsize = "st.frsize");
    structure!(checks, Dirent, "fuse_dirent": ino, off, namelen, kind = "type");
    checks.run();
}

#[test]
fn flags_have_the_values_of_the_kernel() {
    let mut checks = Checks::default();
    constants!(checks, capability, "FUSE_": ASYNC_READ, POSIX_LOCKS, ATOMIC_O_TRUNC, BIG_WRITES,
        FLOCK_LOCKS, HAS_IOCTL_DIR, DO_READDIRPLUS, READDIRPLUS_AUTO, ASYNC_DIO, PARALLEL_DIROPS,
        MAX_PAGES, HANDLE_KILLPRIV_V2, INIT_EXT, HAS_EXPIRE_ONLY, DIRECT_IO_ALLOW_MMAP,
        PASSTHROUGH, HAS_RESEND, ALLOW_IDMAP);
    constants!(checks, fopen, "FOPEN_":
        DIRECT_IO, KEEP_CACHE, CACHE_DIR, NOFLUSH, PARALLEL_DIRECT_WRITES, PASSTHROUGH);
    constants!(checks, fattr, "FATTR_":
        MODE, UID, GID, SIZE, ATIME, MTIME, FH, ATIME_NOW, MTIME_NOW, KILL_SUIDGID);
    constants!(checks, abi, "FUSE_": OPEN_KILL_SUIDGID, WRITE_KILL_SUIDGID, RELEASE_FLOCK_UNLOCK,
        LK_FLOCK, EXPIRE_ONLY, IOCTL_DIR, WRITE_CACHE);
    checks.constant("FUSE_UNIQUE_RESEND", !RequestId(u64::MAX).number());
    checks.constant("FUSE_ROOT_ID", forebay_types::Ino::ROOT.0);
    checks.run();
}
