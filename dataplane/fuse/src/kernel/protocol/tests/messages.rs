//! Whole messages, made of the header's structures. This covers opcodes, notification codes, and the layouts that have no type.

use super::{header::Checks, written};
use crate::{
    fs::RequestId,
    kernel::protocol::{
        abi::{EntryOut, FallocateIn, FlushIn, IoIn, IoctlIn, LockIn, ReleaseIn, SetAttrIn},
        init::Offer,
        notification,
        reply::{Dirents, Reply},
        request::{self, Operation},
    },
};
use forebay_types::Ino;
use std::{fs::File, sync::Arc};

/// Checks that a request with an opcode and arguments is parsed as an operation that matches a pattern.
macro_rules! requests {
    ($checks:ident: $($since:literal $opcode:ident $($argument:literal)* => $pattern:pat $(if $guard:expr)?,)*) => {$(
        let header = concat!("(struct fuse_in_header){.opcode = FUSE_", stringify!($opcode), "}");
        $checks.verify($since, &[header, $($argument),*], |message| {
            match request::parse(message) {
                Some((_, Some($pattern))) $(if $guard)? => Ok(()),
                other => Err(format!("parsed as {other:?}")),
            }
        });
    )*};
}

#[test]
fn requests_of_the_kernel_are_parsed() {
    use Operation::*;
    let mut checks = Checks::default();
    requests!(checks:
        0 LOOKUP r#""a""# => Lookup(name) if name == b"a",
        0 FORGET => Forget,
        0 BATCH_FORGET => Forget,
        0 GETATTR => GetAttr,
        0 SETATTR "(struct fuse_setattr_in){.gid = 1}" => SetAttr(SetAttrIn { gid: 1, .. }),
        0 READLINK => ReadLink,
        0 SYMLINK r#""a\0b""# => Symlink { name, target } if name == b"a" && target == b"b",
        0 MKNOD "(struct fuse_mknod_in){.mode = 1, .rdev = 2}" r#""a""#
            => Mknod { name, mode: 1, device: 2 } if name == b"a",
        0 MKDIR "(struct fuse_mkdir_in){.mode = 1}" r#""a""#
            => Mkdir { name, mode: 1 } if name == b"a",
        0 UNLINK r#""a""# => Unlink(name) if name == b"a",
        0 RMDIR r#""a""# => Rmdir(name) if name == b"a",
        0 RENAME "(struct fuse_rename_in){.newdir = 1}" r#""a\0b""#
            => Rename { name, to: (Ino(1), to), flags }
            if name == b"a" && to == b"b" && flags.is_empty(),
        0 RENAME2 "(struct fuse_rename2_in){.newdir = 1, .flags = 2}" r#""a\0b""#
            => Rename { name, to: (Ino(1), to), flags }
            if name == b"a" && to == b"b" && flags.bits() == 2,
        0 LINK "(struct fuse_link_in){.oldnodeid = 1}" r#""a""#
            => Link { name, file: Ino(1) } if name == b"a",
        0 CREATE "(struct fuse_create_in){.flags = 1, .mode = 2}" r#""a""#
            => Create { name: Some(name), mode: 2, flags } if name == b"a" && flags.bits() == 1,
        37 TMPFILE "(struct fuse_create_in){.flags = 1, .mode = 2}" r#""/""#
            => Create { name: None, mode: 2, flags } if flags.bits() == 1,
        0 OPEN "(struct fuse_open_in){.flags = 1}"
            => Open { flags, clears_set_ids: false } if flags.bits() == 1,
        33 OPEN "(struct fuse_open_in){.open_flags = FUSE_OPEN_KILL_SUIDGID}"
            => Open { clears_set_ids: true, .. },
        0 READ "(struct fuse_read_in){.size = 1}" => Read(IoIn { size: 1, .. }),
        0 WRITE "(struct fuse_write_in){.size = 1}" => Write(IoIn { size: 1, .. }),
        0 FALLOCATE "(struct fuse_fallocate_in){.mode = 1}"
            => Fallocate(FallocateIn { mode: 1, .. }),
        0 FLUSH "(struct fuse_flush_in){.fh = 1}" => Flush(FlushIn { fh: 1, .. }),
        0 FSYNC => Fsync,
        0 RELEASE "(struct fuse_release_in){.fh = 1}" => Release(ReleaseIn { fh: 1, .. }),
        0 GETLK "(struct fuse_lk_in){.owner = 1}" => TestLock(LockIn { owner: 1, .. }),
        0 SETLK "(struct fuse_lk_in){.owner = 1}"
            => Lock { lock: LockIn { owner: 1, .. }, waits: false },
        0 SETLKW "(struct fuse_lk_in){.owner = 1}"
            => Lock { lock: LockIn { owner: 1, .. }, waits: true },
        0 OPENDIR "(struct fuse_open_in){.flags = 1}" => OpenDir(flags) if flags.bits() == 1,
        0 READDIR "(struct fuse_read_in){.size = 1}" => ReadDir(IoIn { size: 1, .. }),
        0 READDIRPLUS "(struct fuse_read_in){.size = 1}" => ReadDirPlus(IoIn { size: 1, .. }),
        0 FSYNCDIR => FsyncDir,
        0 RELEASEDIR "(struct fuse_release_in){.fh = 1}" => ReleaseDir { handle: 1 },
        0 STATFS => Statfs,
        // Without the capability `FUSE_SETXATTR_EXT`, the kernel sends only the start of the structure.
        33 SETXATTR
            "*(char (*)[FUSE_COMPAT_SETXATTR_IN_SIZE])&(struct fuse_setxattr_in){.size = 2, .flags = 1}"
            r#""a\0b""#
            => SetXattr { name, value, flags } if name == b"a" && value == b"b\0" && flags.bits() == 1,
        0 GETXATTR "(struct fuse_getxattr_in){.size = 1}" r#""a""#
            => GetXattr { name, size: 1 } if name == b"a",
        0 LISTXATTR "(struct fuse_getxattr_in){.size = 1}" => ListXattr { size: 1 },
        0 REMOVEXATTR r#""a""# => RemoveXattr(name) if name == b"a",
        0 IOCTL "(struct fuse_ioctl_in){.cmd = 1}" r#""a""#
            => Ioctl(IoctlIn { cmd: 1, .. }, data) if data == b"a\0",
        0 INTERRUPT => Unsupported,
        0 DESTROY => Unsupported,
    );
    let head = "sizeof(struct fuse_in_header) + sizeof(struct fuse_write_in)";
    checks.number(0, head, request::WRITE_HEAD as u64);
    checks.run();
}

/// The one message that `send` writes.
fn sent<T>(send: impl FnOnce(File) -> T) -> Vec<u8> {
    let [message] = written(|device| drop(send(device))).try_into().unwrap();
    message
}

/// Checks a message to the kernel, whose header has these `fields` beside its length.
fn message(checks: &mut Checks, since: u32, fields: &str, body: &[&str], ours: &[u8]) {
    let header = format!(
        "(struct fuse_out_header){{.len = {}, {fields}}}",
        ours.len()
    );
    checks.bytes(since, &[&[header.as_str()], body].concat(), ours);
}

#[test]
fn the_offer_of_the_kernel_is_parsed() {
    let mut checks = Checks::default();
    let header = "(struct fuse_in_header){.opcode = FUSE_INIT}";
    let expect = |capabilities: u64| {
        move |message: &[u8]| match Offer::parse(message) {
            Some(offer) if (offer.minor, offer.capabilities) == (9, capabilities) => Ok(()),
            other => Err(format!("parsed as {other:?}")),
        }
    };
    let plain = "(struct fuse_init_in){.minor = 9, .flags = 1}";
    checks.verify(0, &[header, plain], expect(1));
    let extended = "(struct fuse_init_in){.minor = 9, .flags = FUSE_INIT_EXT, .flags2 = 2}";
    checks.verify(36, &[header, extended], expect(2 << 32 | 1 << 30));
    checks.run();
}

#[test]
fn replies_are_what_the_kernel_expects() {
    let mut checks = Checks::default();
    let reply = |device| Reply::new(Arc::new(device), RequestId(7));
    let size = sent(|device| reply(device).size(9));
    for body in ["fuse_write_out", "fuse_getxattr_out"] {
        let body = format!("(struct {body}){{.size = 9}}");
        message(&mut checks, 0, ".unique = 7", &[&body], &size);
    }
    let dropped = sent(reply);
    message(&mut checks, 0, ".unique = 7, .error = -EIO", &[], &dropped);

    let entry = EntryOut {
        nodeid: 5,
        ..EntryOut::default()
    };
    let fields = ".ino = 1, .off = 2, .namelen = 3, .type = 4";
    let plain = format!("(struct fuse_dirent){{{fields}}}");
    let plus = format!("(struct fuse_direntplus){{.entry_out.nodeid = 5, .dirent = {{{fields}}}}}");
    for (entry, fixed) in [(None, plain), (Some(&entry), plus)] {
        let mut dirents = Dirents::new(4096);
        assert!(dirents.add(entry, 1, 2, libc::S_IFDIR | 0o755, b"abc"));
        let name = r#"(char[FUSE_DIRENT_ALIGN(3)]){"abc"}"#;
        checks.bytes(0, &[&fixed, name], dirents.bytes());
    }
    checks.run();
}

#[test]
fn notifications_are_what_the_kernel_expects() {
    let mut checks = Checks::default();
    let mut check = |since, code: &str, body: &[&str], ours: Vec<u8>| {
        let fields = format!(".error = FUSE_NOTIFY_{code}");
        message(&mut checks, since, &fields, body, &ours);
    };
    let ours = sent(|device| notification::forget_attributes(&device, Ino(5)));
    let theirs = "(struct fuse_notify_inval_inode_out){.ino = 5, .off = -1}";
    check(0, "INVAL_INODE", &[theirs], ours);
    let ours = notification::forget_content(Ino(5));
    let theirs = "(struct fuse_notify_inval_inode_out){.ino = 5}";
    check(0, "INVAL_INODE", &[theirs], ours);
    let ours = notification::forget_name(Ino(5), b"ab");
    let theirs = "(struct fuse_notify_inval_entry_out){.parent = 5, .namelen = 2}";
    check(0, "INVAL_ENTRY", &[theirs, r#""ab""#], ours);
    let ours = notification::expire_name(Ino(5), b"ab");
    let theirs = "(struct fuse_notify_inval_entry_out){.parent = 5, .namelen = 2, .flags = FUSE_EXPIRE_ONLY}";
    check(38, "INVAL_ENTRY", &[theirs, r#""ab""#], ours);
    let ours = sent(|device| notification::resend(&device));
    check(40, "RESEND", &[], ours);
}
