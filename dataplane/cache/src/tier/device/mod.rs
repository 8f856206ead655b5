//! The directory of a tier: files, holes, free space, and the tier's identity.
//! [`layout`] describes its content.

mod dirty_log;
mod pending;

use crate::tier::{
    exclusive::{Exclusive, UnlinkedFile},
    layout::{self, FILES, IDENTITY, PENDING, parse_cached},
};
use forebay_types::{FileId, PAGE_SIZE};
use parking_lot::Mutex;
use rustix::{
    fs::{self, AtFlags, FlockOperation, IFlags, Mode, OFlags, ResolveFlags},
    io::Errno,
    path::Arg,
};
use std::{
    fmt::Write as _,
    fs::File,
    io::{self, Read, Write},
    os::fd::{AsFd, AsRawFd, OwnedFd},
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

/// An open tier directory.
#[derive(Debug)]
pub(crate) struct Device {
    dir: PathBuf,
    /// The open `files` directory: keeps paths short and reveals that the directory was replaced.
    files: OwnedFd,
    /// Random, chosen when the tier was created.
    pub(crate) identity: u64,
    /// Device and inode of `dir`.
    place: (u64, u64),
    /// The identity file, which is locked.
    lock: File,
    /// What [`Device::create_unnamed`] returns next. Locked while it is created.
    spare: Mutex<Option<File>>,
    log: dirty_log::DirtyLog,
}

/// The cause of an I/O error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The disk is full.
    Full,
    /// The process or the kernel lacks a resource; the tier is fine.
    Process,
    /// The file does not exist.
    Missing,
    /// The tier does not work.
    Tier,
}

pub(crate) fn classify(error: &io::Error) -> Fault {
    match Errno::from_io_error(error) {
        Some(Errno::NOSPC | Errno::DQUOT) => Fault::Full,
        Some(Errno::NOENT) => Fault::Missing,
        Some(
            Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::FBIG | Errno::INTR | Errno::AGAIN,
        ) => Fault::Process,
        _ => Fault::Tier,
    }
}

fn name(id: FileId) -> String {
    let mut name = String::with_capacity(48);
    write!(name, "{:02x}/{}.{}", id.ino.0 & 0xff, id.ino, id.version).expect("a string has room");
    name
}

pub(crate) fn make_dir(dir: &Path, recursive: bool) -> io::Result<()> {
    match std::fs::DirBuilder::new()
        .mode(0o700)
        .recursive(recursive)
        .create(dir)
    {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        other => other,
    }
}

/// Keeps reads from changing the inodes of all that is created below a directory from now on (`chattr +A`).
fn omit_access_times(dir: &OwnedFd) -> Result<(), Errno> {
    fs::ioctl_setflags(dir, fs::ioctl_getflags(dir)? | IFlags::NOATIME)
}

pub(crate) fn random() -> io::Result<u64> {
    let mut bytes = [0; 8];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(u64::from_ne_bytes(bytes))
}

fn read_identity(lock: &mut File) -> io::Result<Option<u64>> {
    let mut text = String::new();
    match lock.take(64).read_to_string(&mut text) {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::InvalidData => return Ok(None),
        Err(error) => return Err(error),
    }
    Ok(text
        .strip_prefix("forebay tier ")
        .and_then(|hex| u64::from_str_radix(hex.trim_end(), 16).ok()))
}

impl Device {
    /// Opens the tier in `dir`, which is created if missing. A tier without a readable identity
    /// gets a new one. `DirectoryNotEmpty`: a new tier would take somebody's files for its own.
    pub(crate) fn open(dir: &Path) -> io::Result<Device> {
        if let Some(path) = layout::obstacle(dir) {
            let text = format!("{} was not created by Forebay", path.display());
            return Err(io::Error::new(io::ErrorKind::DirectoryNotEmpty, text));
        }
        make_dir(dir, true)?;
        let mut lock = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .open(dir.join(IDENTITY))?;
        fs::flock(&lock, FlockOperation::NonBlockingLockExclusive)?;
        let files_dir = dir.join(FILES);
        let known = read_identity(&mut lock)?;
        make_dir(&files_dir, false)?;
        make_dir(&dir.join(PENDING), false)?;
        let files = fs::open(
            &files_dir,
            OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC,
            Mode::empty(),
        )?;
        // Not every file system can.
        let _ = omit_access_times(&files);
        for shard in layout::shards() {
            make_dir(&dir.join(shard), false)?;
        }
        let identity = if let Some(identity) = known {
            identity
        } else {
            let identity = random()?;
            lock.set_len(0)?;
            io::Seek::rewind(&mut lock)?;
            // A short line is written completely or not at all.
            lock.write_all(format!("forebay tier {identity:016x}\n").as_bytes())?;
            identity
        };
        let meta = std::fs::metadata(dir)?;
        Ok(Device {
            dir: dir.to_owned(),
            files,
            identity,
            place: (meta.dev(), meta.ino()),
            lock,
            spare: Mutex::default(),
            log: dirty_log::DirtyLog::open(dir)?,
        })
    }

    /// Opens the same directory again after a fault. Creates nothing on another file system than
    /// before: where a disk was unmounted, its empty mount point must not fill up.
    pub(crate) fn reopen(&self) -> io::Result<Device> {
        let beside = match std::fs::metadata(&self.dir) {
            Ok(meta) => meta,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                std::fs::metadata(self.dir.parent().unwrap_or(Path::new("/")))?
            }
            Err(error) => return Err(error),
        };
        if beside.dev() != self.place.0 {
            return Err(io::Error::other("another file system is mounted there"));
        }
        // If the old identity file is still in place, this process holds its lock, and a second
        // descriptor would not get it.
        if self.is_in_place() {
            fs::flock(&self.lock, FlockOperation::Unlock)?;
        }
        let device = Device::open(&self.dir)?;
        device.try_write().map(|()| device)
    }

    /// Whether the path still leads to the directory that was opened.
    pub(crate) fn is_in_place(&self) -> bool {
        let same = |path: &Path, file: &dyn Fn() -> io::Result<(u64, u64)>| {
            let now = std::fs::metadata(path).map(|meta| (meta.dev(), meta.ino()));
            matches!((now, file()), (Ok(now), Ok(then)) if now == then)
        };
        same(&self.dir, &|| Ok(self.place))
            && same(&self.dir.join(IDENTITY), &|| {
                self.lock.metadata().map(|meta| (meta.dev(), meta.ino()))
            })
            && same(&self.dir.join(FILES), &|| {
                let stat = fs::fstat(&self.files)?;
                Ok((stat.st_dev, stat.st_ino))
            })
    }

    /// Tests the tier by writing a file without a name.
    pub(crate) fn try_write(&self) -> io::Result<()> {
        let written = self
            .open_unnamed()
            .and_then(|mut file| file.write_all(b"probe"));
        match written {
            // A full disk is not a broken one.
            Err(error) if classify(&error) == Fault::Full => Ok(()),
            done => done,
        }
    }

    /// Creates an empty sparse file. Fails if it exists. A file of one page gets its size when that is written.
    pub(crate) fn create(&self, id: FileId, size: u64) -> io::Result<File> {
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = File::from(fs::openat(&self.files, name(id), flags, Mode::from(0o600))?);
        if size > PAGE_SIZE {
            fs::ftruncate(&file, size)?;
        }
        Ok(file)
    }

    /// Creates a file without a name.
    pub(crate) fn create_unnamed(&self) -> io::Result<File> {
        let spare = self.spare.lock().take();
        spare.map_or_else(|| self.open_unnamed(), Ok)
    }

    /// Creates the next such file in advance. If that fails, [`Device::create_unnamed`] finds the error itself.
    pub(crate) fn prepare_unnamed(&self) {
        if let Some(mut spare) = self.spare.try_lock()
            && spare.is_none()
        {
            *spare = self.open_unnamed().ok();
        }
    }

    /// Closes a prepared file, which would look like a leak on an idle worker.
    pub(crate) fn drop_prepared(&self) {
        if let Some(mut spare) = self.spare.try_lock() {
            *spare = None;
        }
    }

    fn open_unnamed(&self) -> io::Result<File> {
        let flags = OFlags::RDWR | OFlags::TMPFILE | OFlags::CLOEXEC;
        match fs::openat(&self.files, ".", flags, Mode::from(0o600)) {
            // Network file systems and older overlays cannot.
            Err(Errno::OPNOTSUPP | Errno::ISDIR | Errno::INVAL) => {
                let name = format!("draft-{:016x}", random()?);
                let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let file = fs::openat(&self.files, &name, flags, Mode::from(0o600))?;
                fs::unlinkat(&self.files, &name, AtFlags::empty())?;
                Ok(file.into())
            }
            created => Ok(created?.into()),
        }
    }

    /// Gives a file of [`Device::create_unnamed`] a name. Fails if there is one already.
    pub(crate) fn link(&self, file: &File, id: FileId) -> io::Result<()> {
        Ok(give_name(file, &self.files, name(id))?)
    }

    /// Whether a file is on the same file system.
    pub(crate) fn is_beside(&self, file: &File) -> bool {
        file.metadata()
            .is_ok_and(|metadata| metadata.dev() == self.place.0)
    }

    pub(crate) fn open_read(&self, id: FileId) -> io::Result<File> {
        let flags = OFlags::RDONLY | OFlags::CLOEXEC;
        Ok(fs::openat(&self.files, name(id), flags, Mode::empty())?.into())
    }

    /// Opens a file for reading, but fails instead of waiting for the disk. Always fails before Linux 5.12.
    pub(crate) fn try_open_read(&self, id: FileId) -> io::Result<File> {
        let flags = OFlags::RDONLY | OFlags::CLOEXEC;
        Ok(fs::openat2(
            &self.files,
            name(id),
            flags,
            Mode::empty(),
            ResolveFlags::CACHED,
        )?
        .into())
    }

    /// For reads that bypass the page cache, on file systems that can.
    pub(crate) fn open_direct(&self, id: FileId) -> io::Result<File> {
        let flags = OFlags::RDONLY | OFlags::DIRECT | OFlags::CLOEXEC;
        match fs::openat(&self.files, name(id), flags, Mode::empty()) {
            Err(Errno::INVAL) => self.open_read(id),
            opened => Ok(opened?.into()),
        }
    }

    pub(crate) fn open_write(&self, id: FileId) -> io::Result<File> {
        let flags = OFlags::RDWR | OFlags::CLOEXEC;
        Ok(fs::openat(&self.files, name(id), flags, Mode::empty())?.into())
    }

    /// Opens a file in order to free some of its blocks; see [`Exclusive::claim`].
    pub(crate) fn claim(&self, id: FileId) -> io::Result<Option<Exclusive>> {
        Exclusive::claim(self.open_write(id)?)
    }

    /// Deletes a file if it exists. Returns it if it is still open somewhere.
    pub(crate) fn remove(&self, id: FileId) -> io::Result<Option<UnlinkedFile>> {
        // If the process has no descriptors left, delete the file all the same.
        let file = self.open_read(id).ok();
        match fs::unlinkat(&self.files, name(id), AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(file.and_then(UnlinkedFile::new))
    }

    /// The cached files in one of the directories. Other files are ignored.
    pub(crate) fn list(&self, shard: u8) -> io::Result<Vec<FileId>> {
        let mut ids = Vec::new();
        for entry in std::fs::read_dir(self.dir.join(format!("files/{shard:02x}")))? {
            ids.extend(
                entry?
                    .file_name()
                    .to_str()
                    .and_then(parse_cached)
                    .filter(|id| id.ino.0 as u8 == shard),
            );
        }
        Ok(ids)
    }

    pub(crate) fn lacks(&self, id: FileId) -> bool {
        matches!(
            fs::statat(&self.files, name(id), AtFlags::empty()),
            Err(Errno::NOENT)
        )
    }

    /// Total and available inodes, if the file system has a limit.
    pub(crate) fn inodes(&self) -> Option<(u64, u64)> {
        let stat = fs::fstatvfs(&self.files).ok()?;
        // A file system without a limit may report none as free, or more than all.
        (stat.f_files > 0
            && stat.f_favail <= stat.f_files
            && (stat.f_favail > 0 || self.open_unnamed().is_err()))
        .then_some((stat.f_files, stat.f_favail))
    }

    /// Total and available bytes of the file system.
    pub(crate) fn space(&self) -> io::Result<(u64, u64)> {
        let stat = fs::fstatvfs(&self.files)?;
        Ok((
            stat.f_blocks.saturating_mul(stat.f_frsize),
            stat.f_bavail.saturating_mul(stat.f_frsize),
        ))
    }
}

/// Gives a file of [`Device::create_unnamed`] a name. `NOENT`: it cannot get one. It had one, on a file system that cannot
/// create files without; or a former worker has created it, whose pod had a mount of its own.
pub(crate) fn give_name(file: &File, dir: impl AsFd, path: impl Arg) -> Result<(), Errno> {
    let descriptor = format!("/proc/self/fd/{}", file.as_raw_fd());
    match fs::linkat(fs::CWD, descriptor, dir, path, AtFlags::SYMLINK_FOLLOW) {
        Err(Errno::XDEV) => Err(Errno::NOENT),
        linked => linked,
    }
}

/// Copies a range to the same place of another file, in the kernel if possible.
pub(crate) fn copy(from: &File, to: &File, mut range: std::ops::Range<u64>) -> io::Result<()> {
    use std::os::unix::fs::FileExt;
    while range.start < range.end {
        let (mut read_at, mut write_at) = (range.start, range.start);
        let len = (range.end - range.start) as usize;
        match fs::copy_file_range(from, Some(&mut read_at), to, Some(&mut write_at), len) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(copied) => range.start += copied as u64,
            Err(Errno::XDEV | Errno::OPNOTSUPP | Errno::INVAL | Errno::NOSYS) => {
                // Not supported between these file systems.
                let mut buffer = vec![0; len.min(1 << 18)];
                while range.start < range.end {
                    let part = buffer.len().min((range.end - range.start) as usize);
                    from.read_exact_at(&mut buffer[..part], range.start)?;
                    to.write_all_at(&buffer[..part], range.start)?;
                    range.start += part as u64;
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::tests::id;
    use rustix::mount::{OpenTreeFlags, open_tree};
    use std::{fs::FileTimes, os::unix::fs::FileExt, time::UNIX_EPOCH};

    #[test]
    fn names_read_back_and_strangers_are_left_alone() {
        assert_eq!(name(id(0x1ff)), "ff/511.1");
        assert_eq!(parse_cached("511.1"), Some(id(511)));
        for other in ["", "511", "511.", ".1", "+5.1", "05.1", "5.1.tmp", "probe"] {
            assert_eq!(parse_cached(other), None, "{other}");
        }
    }

    #[test]
    fn a_file_from_another_mount_of_the_disk_gets_no_name() {
        let dir = tempfile::tempdir().unwrap();
        let device = Device::open(&dir.path().join("tier")).unwrap();
        let clone = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
        let mount = open_tree(fs::CWD, dir.path(), clone).expect("this test needs root");
        let flags = OFlags::RDWR | OFlags::TMPFILE | OFlags::CLOEXEC;
        let file = fs::openat(mount, ".", flags, Mode::from(0o600)).unwrap();
        let refused = device.link(&file.into(), id(1)).unwrap_err();
        assert_eq!(classify(&refused), Fault::Missing);
    }

    #[test]
    fn the_identity_survives_and_a_tier_has_one_owner() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/tier");
        let device = Device::open(&path).unwrap();
        let identity = device.identity;
        assert!(Device::open(&path).is_err(), "locked");
        assert!(device.is_in_place());
        drop(device);
        let device = Device::open(&path).unwrap();
        assert_eq!(device.identity, identity);
        std::fs::write(path.join(IDENTITY), "rubbish").unwrap();
        drop(device);
        assert_ne!(Device::open(&path).unwrap().identity, identity);
    }

    #[test]
    fn a_directory_that_vanished_or_was_replaced_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tier");
        let device = Device::open(&path).unwrap();
        std::fs::rename(&path, dir.path().join("away")).unwrap();
        assert!(!device.is_in_place());
        std::fs::create_dir(&path).unwrap();
        assert!(!device.is_in_place());
        let other = device.reopen().unwrap();
        assert_ne!(other.identity, device.identity);
        drop(other);
        std::fs::remove_dir_all(&path).unwrap();
        std::fs::rename(dir.path().join("away"), &path).unwrap();
        assert!(device.is_in_place());
        assert_eq!(device.reopen().unwrap().identity, device.identity);
    }

    #[test]
    fn files_are_sparse_and_private() {
        let dir = tempfile::tempdir().unwrap();
        let device = Device::open(&dir.path().join("tier")).unwrap();
        let file = device.create(id(5), 64 << 20).unwrap();
        let meta = file.metadata().unwrap();
        assert_eq!((meta.len(), meta.blocks()), (64 << 20, 0));
        assert_eq!(meta.mode() & 0o777, 0o600);
        let mut seen = Vec::new();
        std::fs::write(dir.path().join("tier/files/05/stranger"), "").unwrap();
        seen.extend((0..=255).flat_map(|shard| device.list(shard).unwrap()));
        assert_eq!(seen, [id(5)]);
        assert!(device.create(id(5), 1).is_err(), "never truncated");
        drop(file);
        assert!(device.remove(id(5)).unwrap().is_none());
        assert!(device.remove(id(5)).unwrap().is_none());
        assert!(device.open_read(id(5)).is_err());
        let mut seen = Vec::new();
        device.create_unnamed().unwrap().set_len(5).unwrap();
        seen.extend((0..=255).flat_map(|shard| device.list(shard).unwrap()));
        assert!(seen.is_empty());
    }

    #[test]
    fn a_read_does_not_change_the_inode_of_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let device = Device::open(&dir.path().join("tier")).unwrap();
        let top = File::open(dir.path()).unwrap().into();
        omit_access_times(&top)
            .expect("this test needs TMPDIR on a file system with the flag noatime, such as ext4");
        let file = device.create(id(1), 1).unwrap();
        file.write_all_at(b"x", 0).unwrap();
        file.set_times(FileTimes::new().set_accessed(UNIX_EPOCH))
            .unwrap();
        file.read_exact_at(&mut [0], 0).unwrap();
        assert_eq!(file.metadata().unwrap().atime(), 0);
    }

    #[test]
    fn a_prepared_file_is_handed_out_once() {
        let dir = tempfile::tempdir().unwrap();
        let device = Device::open(&dir.path().join("tier")).unwrap();
        let number = |file: &File| file.metadata().unwrap().ino();
        device.prepare_unnamed();
        let prepared = device.spare.lock().as_ref().map(number).unwrap();
        device.prepare_unnamed();
        let files = [(); 2].map(|()| device.create_unnamed().unwrap());
        assert!(number(&files[0]) == prepared && number(&files[1]) != prepared);
    }

    #[test]
    fn bytes_are_copied_within_and_between_file_systems() {
        let one = tempfile::tempdir().unwrap();
        let other =
            tempfile::tempdir_in("/dev/shm").unwrap_or_else(|_| tempfile::tempdir().unwrap());
        let from = Device::open(&one.path().join("tier")).unwrap();
        let file = from.create(id(1), 3 << 20).unwrap();
        let bytes: Vec<u8> = (0..1 << 20).map(|n| (n % 251) as u8).collect();
        file.write_all_at(&bytes, 1 << 20).unwrap();
        for to in [from, Device::open(&other.path().join("tier")).unwrap()] {
            let copied = to.create(id(2), 3 << 20).unwrap();
            copy(&file, &copied, 1 << 20..2 << 20).unwrap();
            let mut back = vec![0; 1 << 20];
            copied.read_exact_at(&mut back, 1 << 20).unwrap();
            assert!(back == bytes);
        }
    }
}
