//! Lists a directory tree.

use super::{
    file::{failed, is_absent, object},
    modes::{self, Barriers},
    root::{LISTING, Root},
    writer::is_upload,
};
use crate::{
    error::{Error, Result},
    under_store::{Depth, ListPage},
};
use forebay_types::Access;
use rustix::{
    fd::OwnedFd,
    fs::{AtFlags, FileType, RawDir, Stat},
    io::Errno,
};
use std::{ffi::OsStr, mem::MaybeUninit, os::unix::ffi::OsStrExt as _, path::Path};
use tokio::sync::mpsc;

/// Entries of one piece of a listing.
const PAGE: usize = 1000;

/// A walk over a directory or a tree, on a thread for blocking work.
pub(crate) struct Walk {
    root: OwnedFd,
    store: Root,
    depth: Depth,
    page: ListPage,
    /// The first error of a directory: returned at the end.
    unreadable: Option<Error>,
    sender: mpsc::Sender<ListPage>,
}

/// Nobody reads the listing any more.
struct Closed;

/// Device and inode of a directory.
type DirId = (u64, u64);

impl Walk {
    /// A walk below `root`, which was opened from `store`.
    pub(super) fn new(
        root: OwnedFd,
        store: Root,
        depth: Depth,
        sender: mpsc::Sender<ListPage>,
    ) -> Walk {
        Walk {
            root,
            store,
            depth,
            page: ListPage::default(),
            unreadable: None,
            sender,
        }
    }

    /// The root of the walk.
    pub(crate) fn root(&self) -> &OwnedFd {
        &self.root
    }

    /// Sends the content of `directory`. Returns early if nobody reads it.
    pub(crate) fn run(&mut self, directory: &Path, prefix: Vec<u8>) -> Result<()> {
        // Directories above: a link back to one of them would never end.
        let mut above: Vec<DirId> = directory
            .ancestors()
            .skip(1)
            .take_while(|path| path.starts_with(&self.store.path))
            .filter_map(|path| self.store.stat_from(&self.root, path).ok())
            .map(|stat| (stat.st_dev, stat.st_ino))
            .collect();
        // Depth first: what is above an entry is a prefix of what is above its successor.
        let mut todo = vec![(prefix, above.len())];
        while let Some((prefix, level)) = todo.pop() {
            above.truncate(level);
            let mut below = Vec::new();
            if self.directory(&prefix, &mut above, &mut below).is_err() {
                return Ok(());
            }
            todo.extend(below.into_iter().map(|prefix| (prefix, above.len())));
        }
        let _ = self.flush(1);
        self.unreadable.take().map_or(Ok(()), Err)
    }

    /// Sends what has gathered once it has `least` entries.
    fn flush(&mut self, least: usize) -> std::result::Result<(), Closed> {
        if self.page.objects.len() + self.page.prefixes.len() < least {
            return Ok(());
        }
        self.sender
            .blocking_send(std::mem::take(&mut self.page))
            .map_err(|_| Closed)
    }

    fn unreadable(&mut self, path: &Path, errno: Errno) {
        let error = failed("list", path, errno).into_unavailable();
        self.unreadable.get_or_insert(error);
    }

    /// What a name in the open directory at `path` leads to, with its mode and owner. `barriers`: those of the directory.
    fn follow(
        &self,
        directory: &OwnedFd,
        path: &Path,
        barriers: &Barriers,
        name: &OsStr,
    ) -> rustix::io::Result<(Stat, Access)> {
        let own = rustix::fs::statat(directory, name, AtFlags::SYMLINK_NOFOLLOW)?;
        if FileType::from_raw_mode(own.st_mode) != FileType::Symlink {
            return Ok((own, barriers.restrict(modes::access(&own))));
        }
        let link = path.join(name);
        let target = modes::find(&self.store, &self.root, &link);
        if self.store.claim.is_some() && matches!(target, Err(Errno::NOENT)) {
            self.store.hidden_link.call_once(|| {
                tracing::warn!(
                    link = %link.display(),
                    "symbolic links that are broken or lead out of the directory in the URI are hidden, such as this one: mount a directory that contains their targets"
                );
            });
        }
        target
    }

    /// Lists the directory `prefix`; in a recursive walk its directories go to `below`.
    fn directory(
        &mut self,
        prefix: &[u8],
        above: &mut Vec<DirId>,
        below: &mut Vec<Vec<u8>>,
    ) -> std::result::Result<(), Closed> {
        let path = self.store.path.join(OsStr::from_bytes(prefix));
        let opened = self
            .store
            .open_from(&self.root, &path, LISTING)
            .and_then(|fd| {
                let stat = rustix::fs::fstat(&fd)?;
                Ok((fd, (stat.st_dev, stat.st_ino)))
            });
        let (fd, id) = match opened {
            Ok(opened) => opened,
            // As a prefix without keys.
            Err(errno) if is_absent(errno) => return Ok(()),
            Err(errno) => {
                self.unreadable(&path, errno);
                return Ok(());
            }
        };
        if above.contains(&id) {
            return Ok(());
        }
        above.push(id);
        let has_access = self.store.claim.is_none();
        let barriers = Barriers::of((&self.store, &self.root), (&path, &fd), true);
        let mut buffer = [MaybeUninit::<u8>::uninit(); 16 << 10];
        let mut entries = RawDir::new(&fd, &mut buffer);
        while let Some(entry) = entries.next() {
            let entry = match entry {
                Ok(entry) => entry,
                Err(errno) => {
                    self.unreadable(&path, errno);
                    break;
                }
            };
            let name = entry.file_name();
            let name_bytes = name.to_bytes();
            if matches!(name_bytes, b"." | b"..") || is_upload(name_bytes) {
                continue;
            }
            let mut key = [prefix, name.to_bytes()].concat();
            // Without a stat where the directory itself says enough.
            let kind = entry.file_type();
            let found = match kind {
                FileType::Directory if !has_access || self.depth == Depth::Recursive => None,
                _ => match self.follow(&fd, &path, &barriers, OsStr::from_bytes(name_bytes)) {
                    Ok(found) => Some(found),
                    // Gone since, or a broken link, or a link to itself.
                    Err(errno) if is_absent(errno) => continue,
                    Err(Errno::ACCESS) if kind == FileType::Symlink => continue,
                    // Such as the FUSE mount of another user. Listing it fails, too.
                    Err(_) if kind == FileType::Directory => None,
                    Err(errno) => {
                        self.unreadable(&path, errno);
                        continue;
                    }
                },
            };
            let (stat, access) = found.unzip();
            let access = access.filter(|_| has_access);
            let kind = stat
                .as_ref()
                .map_or(kind, |stat| FileType::from_raw_mode(stat.st_mode));
            match (kind, stat) {
                (FileType::RegularFile, Some(stat)) => {
                    self.page.objects.push(object(key, &stat, access));
                }
                (FileType::Directory, stat) => {
                    key.push(b'/');
                    let link = stat.is_some_and(|s| above.contains(&(s.st_dev, s.st_ino)));
                    match self.depth {
                        _ if link => {}
                        Depth::Recursive => below.push(key),
                        Depth::Directory => self.page.add_directory(key.into(), access),
                    }
                }
                _ => {}
            }
            self.flush(PAGE)?;
        }
        Ok(())
    }
}
