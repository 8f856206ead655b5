//! The only way to free blocks of a cached file.
//!
//! The store does not know all readers: with passthrough, the kernel reads complete files by
//! itself, even after the worker or the FUSE host has died. But the kernel grants a write lease on
//! a file only while nobody else has it open. So holes are punched only under such a lease, and an
//! open file is only ever deleted as a whole, which leaves its readers their bytes.

use forebay_types::page::in_blocks;
use rustix::{
    fs::{FallocateFlags, fallocate},
    io::Errno,
};
use std::{
    fs::File,
    io,
    ops::Range,
    os::{fd::AsRawFd, unix::fs::MetadataExt},
};

/// `F_SETSIG` of the kernel's `fcntl.h`; the libc crate lacks it.
const F_SETSIG: libc::c_int = 10;

/// A file that nobody else has open. Opening it blocks until this is dropped, so drop it before
/// waiting for anything.
#[derive(Debug)]
pub(crate) struct Exclusive(File);

impl Exclusive {
    /// `None` if the file is open elsewhere. Fails if the file system has no leases.
    pub(crate) fn claim(file: File) -> io::Result<Option<Exclusive>> {
        Ok(lease(&file)?.then_some(Exclusive(file)))
    }

    /// Frees the blocks of some pieces. The file must be open for writing.
    pub(crate) fn punch(&self, bytes: Range<u64>) -> io::Result<()> {
        let start = bytes.start;
        // With the last block of a file.
        let len = in_blocks(bytes.end) - start;
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        Ok(fallocate(&self.0, flags, start, len)?)
    }
}

/// A deleted file that is still open: it occupies its blocks until the last reader closes it.
#[derive(Debug)]
pub(crate) struct UnlinkedFile {
    file: File,
    pub(crate) bytes: u64,
}

impl UnlinkedFile {
    /// `None` if nobody has it open.
    pub(crate) fn new(file: File) -> Option<UnlinkedFile> {
        let bytes = file.metadata().ok()?.blocks() * 512;
        let removed = UnlinkedFile { file, bytes };
        removed.is_read().then_some(removed)
    }

    /// Whether anybody still has it open.
    pub(crate) fn is_read(&self) -> bool {
        // On file systems without leases, the end of the last reader would never be noticed.
        matches!(lease(&self.file), Ok(false))
    }
}

/// Takes a write lease, which lasts until the file is closed. Returns `false` if the file is open
/// elsewhere.
fn lease(file: &File) -> io::Result<bool> {
    // The kernel sends a signal to the holder when somebody opens the file. The default SIGIO would
    // kill this process; SIGWINCH is ignored by default. So is SIGURG, but that stops `forebay local`.
    fcntl(file, F_SETSIG, libc::SIGWINCH)?;
    match fcntl(file, libc::F_SETLEASE, libc::F_WRLCK) {
        Ok(()) => Ok(true),
        Err(error) if Errno::from_io_error(&error) == Some(Errno::AGAIN) => Ok(false),
        Err(error) => Err(error),
    }
}

#[expect(unsafe_code, reason = "rustix has neither of the two calls")]
fn fcntl(file: &File, command: libc::c_int, argument: libc::c_int) -> io::Result<()> {
    // SAFETY: both commands take a number and affect nothing but the open file.
    let done = unsafe { libc::fcntl(file.as_raw_fd(), command, argument) };
    if done == -1 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::PAGE_SIZE;
    use std::{io::Write, path::Path, thread};

    fn open(path: &Path) -> File {
        File::options().read(true).write(true).open(path).unwrap()
    }

    #[test]
    fn only_a_file_that_nobody_else_has_open_can_be_claimed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (path, reader) = (file.path(), file.reopen().unwrap());
        assert!(Exclusive::claim(open(path)).unwrap().is_none());
        let path = file.into_temp_path();
        assert!(Exclusive::claim(open(&path)).unwrap().is_none());
        drop(reader);
        assert!(Exclusive::claim(open(&path)).unwrap().is_some());
    }

    #[test]
    fn who_opens_a_claimed_file_waits_and_the_claimant_survives() {
        let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
        std::fs::write(&path, vec![7; 2 * PAGE_SIZE as usize]).unwrap();
        let claimed = Exclusive::claim(open(&path)).unwrap().unwrap();
        thread::scope(|scope| {
            let read = scope.spawn(|| std::fs::read(&path).unwrap());
            claimed.punch(PAGE_SIZE..2 * PAGE_SIZE).unwrap();
            drop(claimed);
            let bytes = read.join().unwrap();
            assert!(bytes[..PAGE_SIZE as usize].iter().all(|byte| *byte == 7));
            assert!(bytes[PAGE_SIZE as usize..].iter().all(|byte| *byte == 0));
        });
    }

    #[test]
    fn a_removed_file_is_noticed_until_its_last_reader_closes_it() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(&[7; 10_000]).unwrap();
        let (ours, reader) = (open(file.path()), open(file.path()));
        drop(file);
        let removed = UnlinkedFile::new(ours).unwrap();
        assert!(removed.is_read() && removed.bytes >= 10_000);
        drop(reader);
        assert!(!removed.is_read());
    }
}
