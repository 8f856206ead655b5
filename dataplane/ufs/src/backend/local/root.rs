//! All calls that read or change a directory store by path. Blocks.
//!
//! In a claim, the kernel resolves each path beneath the root, so no link leads out of it, even if somebody swaps
//! links during the call. A link that tries counts as broken.

use rustix::{
    fd::{AsFd, AsRawFd as _, OwnedFd},
    fs::{self, AtFlags, CWD, Dir, FileType, Mode, OFlags, ResolveFlags, Stat},
    io::{self, Errno},
    process::geteuid,
};
use std::{
    ffi::OsStr,
    fs::File,
    io::Result,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    sync::{Arc, Once},
};

/// Stands for a claim that this process does not have.
pub(super) const NO_CLAIM: Errno = Errno::NOMEDIUM;
pub(super) const LISTING: OFlags = OFlags::RDONLY.union(OFlags::DIRECTORY);
const SEARCH: OFlags = OFlags::PATH.union(OFlags::DIRECTORY);
/// The kernel gives up on a link with `..` if anything on the machine is renamed meanwhile.
const ATTEMPTS: usize = 64;

/// The root directory. Its methods take paths that start with its own.
#[derive(Clone, Debug)]
pub(super) struct Root {
    pub(super) path: Arc<Path>,
    /// Where its claim is mounted. `None`: links may lead anywhere.
    pub(super) claim: Option<Arc<Path>>,
    /// Has run once a hidden link was reported.
    pub(super) hidden_link: Arc<Once>,
}

fn below<'a>(top: &Path, path: &'a Path) -> io::Result<&'a Path> {
    let rest = path.strip_prefix(top).map_err(|_| Errno::NOENT)?;
    Ok(if rest.as_os_str().is_empty() {
        Path::new(".")
    } else {
        rest
    })
}

fn open_anywhere(dir: impl AsFd, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
    fs::openat(dir, path, flags | OFlags::CLOEXEC, Mode::empty())
}

fn open_beneath(
    dir: &OwnedFd,
    path: &Path,
    flags: OFlags,
    links: ResolveFlags,
) -> io::Result<OwnedFd> {
    for _ in 0..ATTEMPTS {
        match fs::openat2(
            dir,
            path,
            flags | OFlags::CLOEXEC,
            Mode::empty(),
            ResolveFlags::BENEATH | links,
        ) {
            Err(Errno::AGAIN) => {}
            Err(Errno::XDEV) => return Err(Errno::NOENT),
            opened => return opened,
        }
    }
    Err(Errno::AGAIN)
}

/// Opens a subdirectory for a change. Follows a link only if it belongs to root, to this process or to the owner of its
/// target. Otherwise a user could swap a directory for a link, and have Forebay write where only Forebay may.
fn enter_to_change(dir: &OwnedFd, name: &Path) -> io::Result<OwnedFd> {
    let entry = open_anywhere(dir, name, OFlags::PATH | OFlags::NOFOLLOW)?;
    let link = fs::fstat(&entry)?;
    if FileType::from_raw_mode(link.st_mode) != FileType::Symlink {
        return Ok(entry);
    }
    let text = fs::readlinkat(&entry, "", [])?;
    let target = open_anywhere(dir, OsStr::from_bytes(text.as_bytes()).as_ref(), SEARCH)?;
    let trusted = [0, geteuid().as_raw(), fs::fstat(&target)?.st_uid];
    if trusted.contains(&link.st_uid) {
        Ok(target)
    } else {
        Err(Errno::ACCESS)
    }
}

impl Root {
    /// Opens the root itself.
    pub(super) fn enter(&self, flags: OFlags) -> io::Result<OwnedFd> {
        let Some(claim) = &self.claim else {
            return open_anywhere(CWD, &self.path, flags);
        };
        let top = open_anywhere(CWD, claim, SEARCH).map_err(|errno| {
            if errno == Errno::NOENT {
                NO_CLAIM
            } else {
                errno
            }
        })?;
        open_beneath(
            &top,
            below(claim, &self.path)?,
            flags,
            ResolveFlags::NO_SYMLINKS,
        )
    }

    /// Opens a path from the result of [`Root::enter`].
    pub(super) fn open_from(
        &self,
        root: &OwnedFd,
        path: &Path,
        flags: OFlags,
    ) -> io::Result<OwnedFd> {
        let path = below(&self.path, path)?;
        match self.claim {
            Some(_) => open_beneath(root, path, flags, ResolveFlags::NO_MAGICLINKS),
            None => open_anywhere(root, path, flags),
        }
    }

    pub(super) fn stat_from(&self, root: &OwnedFd, path: &Path) -> io::Result<Stat> {
        match self.claim {
            Some(_) => fs::fstat(self.open_from(root, path, OFlags::PATH)?),
            None => fs::statat(root, below(&self.path, path)?, AtFlags::empty()),
        }
    }

    pub(super) fn open(&self, path: &Path, flags: OFlags) -> io::Result<OwnedFd> {
        self.open_from(&self.enter(SEARCH)?, path, flags)
    }

    pub(super) fn stat(&self, path: &Path) -> io::Result<Stat> {
        self.stat_from(&self.enter(SEARCH)?, path)
    }

    /// A FIFO that took the place of the file does not hold the thread.
    pub(super) fn file(&self, path: &Path, flags: OFlags) -> Result<File> {
        Ok(self
            .open(path, flags | OFlags::NONBLOCK | OFlags::NOCTTY)?
            .into())
    }

    pub(super) fn canonicalize(&self, path: &Path) -> Result<PathBuf> {
        if self.claim.is_none() {
            return path.canonicalize();
        }
        let found = self.open(path, OFlags::PATH)?;
        std::fs::read_link(format!("/proc/self/fd/{}", found.as_raw_fd()))
    }

    /// `None`: it is no link.
    pub(super) fn read_link(&self, path: &Path) -> Option<PathBuf> {
        let dir = self.open(path.parent()?, SEARCH).ok()?;
        let name = path.file_name()?;
        Some(OsStr::from_bytes(fs::readlinkat(dir, name, []).ok()?.as_bytes()).into())
    }

    pub(super) fn is_link(&self, path: &Path) -> bool {
        self.read_link(path).is_some()
    }

    pub(super) fn metadata(&self, path: &Path) -> Result<std::fs::Metadata> {
        File::from(self.open(path, OFlags::PATH)?).metadata()
    }

    /// The umask applies to `mode`.
    pub(super) fn create_new(&self, path: &Path, mode: u32) -> Result<File> {
        let (dir, name) = self.parent(path)?;
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        Ok(fs::openat(dir, name, flags, Mode::from(mode))?.into())
    }

    /// Opens a file or directory in order to change it. Fails with `ELOOP` if it is a link.
    pub(super) fn file_to_change(&self, path: &Path, flags: OFlags) -> Result<File> {
        if *path == *self.path {
            return self.file(path, flags);
        }
        let (dir, name) = self.parent(path)?;
        let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY;
        Ok(open_anywhere(dir, name.as_ref(), flags)?.into())
    }

    /// For changes, which do not follow a link in the last name.
    fn parent<'a>(&self, path: &'a Path) -> io::Result<(OwnedFd, &'a OsStr)> {
        let (dir, name) = path.parent().zip(path.file_name()).ok_or(Errno::NOENT)?;
        if self.claim.is_some() {
            return Ok((self.open(dir, SEARCH)?, name));
        }
        let mut way = below(&self.path, dir)?.iter();
        let dir = way.try_fold(self.enter(SEARCH)?, |dir, name| {
            enter_to_change(&dir, name.as_ref())
        })?;
        Ok((dir, name))
    }

    pub(super) fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        let from = self.parent(from)?;
        let to = self.parent(to)?;
        Ok(fs::renameat(from.0, from.1, to.0, to.1)?)
    }

    pub(super) fn hard_link(&self, from: &Path, to: &Path) -> Result<()> {
        let from = self.parent(from)?;
        let to = self.parent(to)?;
        Ok(fs::linkat(from.0, from.1, to.0, to.1, AtFlags::empty())?)
    }

    pub(super) fn remove_file(&self, path: &Path) -> Result<()> {
        let (dir, name) = self.parent(path)?;
        Ok(fs::unlinkat(dir, name, AtFlags::empty())?)
    }

    pub(super) fn remove_dir(&self, path: &Path) -> Result<()> {
        let (dir, name) = self.parent(path)?;
        Ok(fs::unlinkat(dir, name, AtFlags::REMOVEDIR)?)
    }

    pub(super) fn create_dir_all(&self, path: &Path) -> Result<()> {
        let exists = |dir: &Path| self.open(dir, SEARCH).is_ok();
        let missing: Vec<_> = path
            .ancestors()
            .take_while(|dir| **dir != *self.path && !exists(dir))
            .collect();
        for path in missing.into_iter().rev() {
            self.create_dir(path, 0o777)?;
        }
        Ok(())
    }

    /// Returns `false` if the directory exists. The umask applies to `mode`.
    pub(super) fn create_dir(&self, path: &Path, mode: u32) -> Result<bool> {
        let (dir, name) = self.parent(path)?;
        match fs::mkdirat(dir, name, Mode::from(mode)) {
            Err(Errno::EXIST) if self.open(path, SEARCH).is_ok() => Ok(false),
            made => Ok(made.map(|()| true)?),
        }
    }

    /// The paths in a directory, with their own types.
    pub(super) fn entries(
        &self,
        path: &Path,
    ) -> Result<impl Iterator<Item = Result<(PathBuf, FileType)>>> {
        let dir = self.open(path, LISTING)?;
        let named = Dir::read_from(&dir)?.filter(|entry| {
            !entry
                .as_ref()
                .is_ok_and(|it| matches!(it.file_name().to_bytes(), b"." | b".."))
        });
        Ok(named.map(move |entry| {
            let entry = entry?;
            let kind = match entry.file_type() {
                FileType::Unknown => FileType::from_raw_mode(
                    fs::statat(&dir, entry.file_name(), AtFlags::SYMLINK_NOFOLLOW)?.st_mode,
                ),
                kind => kind,
            };
            Ok((
                path.join(OsStr::from_bytes(entry.file_name().to_bytes())),
                kind,
            ))
        }))
    }
}
