//! A read of a file that fails as soon as the file changes.

use super::{
    file::failed,
    root::Root,
    version::{fingerprint, is_touched},
};
use crate::error::{Error, Result};
use bytes::Bytes;
use forebay_types::{Code, Fingerprint};
use rustix::{fs::OFlags, io::Errno};
use std::{
    fs::File,
    ops::Range,
    path::{Path, PathBuf},
};

/// Bytes of one piece of a body.
const CHUNK: u64 = 1 << 20;

/// A read that has begun.
pub(crate) struct Reading {
    file: File,
    path: PathBuf,
    /// What is left.
    pub(crate) range: Range<u64>,
    pub(crate) expected: Fingerprint,
}

impl Reading {
    pub(super) fn open(
        root: &Root,
        path: PathBuf,
        range: Range<u64>,
        expected: Fingerprint,
    ) -> Result<Reading> {
        // Not blocking: a FIFO that took the file's place must not hold the thread.
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY;
        let file = match root.open(&path, flags) {
            Ok(file) => File::from(file),
            Err(Errno::NOENT | Errno::NOTDIR | Errno::LOOP) => return Err(stale(&path)),
            Err(errno) => return Err(failed("open", &path, errno)),
        };
        let reading = Reading {
            file,
            path,
            range,
            expected,
        };
        reading.check()?;
        Ok(reading)
    }

    fn check(&self) -> Result<()> {
        let stat = rustix::fs::fstat(&self.file).map_err(|e| failed("stat", &self.path, e))?;
        let found = fingerprint(&stat);
        if is_touched(&self.expected, &found) {
            let path = self.path.display();
            let text = format!("{path} has a new change time, as after chown, chmod or cp -p");
            return Err(Error::new(Code::Stale, text));
        }
        if found != self.expected {
            return Err(stale(&self.path));
        }
        Ok(())
    }

    /// The next piece of the range, which must not be empty.
    pub(crate) fn piece(&mut self) -> Result<Bytes> {
        let length = CHUNK.min(self.range.end - self.range.start) as usize;
        let mut piece: Vec<u8> = Vec::with_capacity(length);
        while piece.len() < length {
            let offset = self.range.start + piece.len() as u64;
            match rustix::io::pread(
                &self.file,
                rustix::buffer::spare_capacity(&mut piece),
                offset,
            ) {
                Ok(0) => return Err(stale(&self.path)),
                Ok(_) | Err(Errno::INTR) => {}
                Err(errno) => return Err(failed("read", &self.path, errno)),
            }
        }
        piece.truncate(length);
        // Bytes count only if the file was the expected one after they were read, too.
        self.check()?;
        self.range.start += length as u64;
        Ok(piece.into())
    }
}

fn stale(path: &Path) -> Error {
    Error::new(Code::Stale, format!("{} has changed", path.display()))
}
