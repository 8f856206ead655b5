//! Files and directories as the kernel describes them, and its errors.

use super::{
    root::{LISTING, NO_CLAIM, Root},
    version::{fingerprint, mtime_ns},
};
use crate::{
    error::{Error, Result},
    under_store::Object,
};
use forebay_types::{Access, Code};
use rustix::{
    fd::{AsFd, OwnedFd},
    fs::{AtFlags, FileType, Mode, OFlags, RawDir, Stat, StatxFlags},
    io::Errno,
};
use std::{mem::MaybeUninit, path::Path};

/// Whether `root` is a directory that can be listed.
pub(super) fn usable(root: &Root) -> Result<()> {
    let refuse = |why| {
        Err(Error::new(
            Code::NotDirectory,
            format!("{} {why}", root.path.display()),
        ))
    };
    let stat = match root.enter(OFlags::PATH).and_then(rustix::fs::fstat) {
        Err(Errno::LOOP) if root.claim.is_some() => {
            return refuse(
                "is or lies behind a symbolic link: name the directory that it leads to",
            );
        }
        stat => stat.map_err(|e| failed("use", &root.path, e))?,
    };
    if FileType::from_raw_mode(stat.st_mode) != FileType::Directory {
        return refuse("is not a directory: mount a directory");
    }
    root.enter(LISTING)
        .map(drop)
        .map_err(|e| failed("list", &root.path, e))
}

/// Whether nothing is at a path.
pub(crate) fn is_absent(errno: Errno) -> bool {
    matches!(
        errno,
        Errno::NOENT | Errno::NOTDIR | Errno::LOOP | Errno::NAMETOOLONG
    )
}

pub(crate) fn failed(what: &str, path: &Path, errno: Errno) -> Error {
    let code = match errno {
        Errno::NOENT | Errno::NAMETOOLONG | Errno::LOOP => Code::NotFound,
        Errno::NOTDIR => Code::NotDirectory,
        Errno::ACCESS | Errno::PERM => Code::PermissionDenied,
        Errno::STALE => Code::Stale,
        NO_CLAIM => {
            let text = format!(
                "cannot {what} {}: the claim is not mounted here: wait until masters and workers have restarted with it",
                path.display()
            );
            return Error::new(Code::Unavailable, text);
        }
        Errno::MFILE | Errno::NFILE | Errno::AGAIN | Errno::NOMEM => Code::Unavailable,
        _ => Code::Internal,
    };
    Error {
        is_denial: errno == Errno::ACCESS,
        ..Error::caused(code, format!("cannot {what} {}", path.display()), errno)
    }
}

pub(crate) fn object(key: Vec<u8>, stat: &Stat, access: Option<Access>) -> Object {
    Object {
        key: key.into(),
        fingerprint: fingerprint(stat),
        mtime_ns: mtime_ns(stat),
        access,
    }
}

pub(crate) fn open_directory(above: impl AsFd, path: &Path) -> rustix::io::Result<OwnedFd> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    rustix::fs::openat(above, path, flags, Mode::empty())
}

/// Type and id of the file system: unlike the number of its device, they are the same after a reboot, and
/// on every machine that mounts a share.
pub(crate) fn file_system(directory: &OwnedFd) -> rustix::io::Result<String> {
    let kind = rustix::fs::fstatfs(directory)?.f_type;
    let id = rustix::fs::fstatvfs(directory)?.f_fsid;
    Ok(format!("{kind:x}-{id:x}"))
}

/// Type and id of the file system, and from Linux 5.8 on the id of the mount, which tells bind mounts apart. That id
/// holds only while they are mounted.
pub(crate) fn mount_of(directory: &OwnedFd) -> rustix::io::Result<String> {
    let found = rustix::fs::statx(directory, "", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID);
    Ok(format!(
        "{}-{:x}",
        file_system(directory)?,
        found.map_or(0, |it| it.stx_mnt_id)
    ))
}

pub(crate) fn has_entries(directory: &OwnedFd) -> rustix::io::Result<bool> {
    // With a position of its own.
    let directory = open_directory(directory, Path::new("."))?;
    let mut buffer = [MaybeUninit::<u8>::uninit(); 4 << 10];
    let mut entries = RawDir::new(&directory, &mut buffer);
    while let Some(entry) = entries.next() {
        if !matches!(entry?.file_name().to_bytes(), b"." | b"..") {
            return Ok(true);
        }
    }
    Ok(false)
}
