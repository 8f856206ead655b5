//! The bytes that a read returns: shared, or in a buffer that its thread uses again.

use bytes::Bytes;
use forebay_client::{disk::Disk, is_in_memory};
use rustix::io::{Errno, ReadWriteFlags, preadv2};
use std::{
    cell::Cell,
    fs::File,
    io::{self, IoSliceMut},
    ops::{Deref, Range},
    os::unix::fs::FileExt,
    sync::Arc,
};

thread_local! {
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// The bytes that a read returns.
#[derive(Debug)]
pub enum Data {
    /// Received from elsewhere.
    Shared(Bytes),
    /// Read from a descriptor.
    Pooled(Buffer),
}

impl Deref for Data {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        match self {
            Data::Shared(bytes) => bytes,
            Data::Pooled(buffer) => &buffer.bytes[..buffer.len],
        }
    }
}

impl AsRef<[u8]> for Data {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl From<Data> for Bytes {
    fn from(data: Data) -> Bytes {
        match data {
            Data::Shared(bytes) => bytes,
            pooled @ Data::Pooled(_) => Bytes::from_owner(pooled),
        }
    }
}

/// A buffer that goes back to the thread on which it is dropped.
#[derive(Debug)]
pub struct Buffer {
    bytes: Vec<u8>,
    len: usize,
}

impl Buffer {
    /// The bytes of a file in a range, up to its end. The current thread never waits for the disk.
    pub(crate) async fn read(
        disk: &Disk,
        file: &Arc<File>,
        range: Range<u64>,
    ) -> io::Result<Buffer> {
        let wanted = (range.end - range.start) as usize;
        let mut buffer = Buffer {
            bytes: SPARE.take(),
            len: 0,
        };
        if buffer.bytes.len() < wanted {
            buffer.bytes.resize(wanted, 0);
        }
        let cached = read_cached(file, range.start, &mut buffer.bytes[..wanted]);
        buffer.len = cached.unwrap_or(0);
        if buffer.len == wanted {
            return Ok(buffer);
        }
        // A file system that cannot tell what is cached.
        if cached == Err(Errno::OPNOTSUPP) {
            let seat = disk.try_seat();
            if seat.is_some() || is_in_memory(file) {
                return buffer.fill(file, range);
            }
        }
        let file = file.clone();
        // Boxed, because it would enlarge the future of every read.
        Box::pin(disk.blocking(move || buffer.fill(&file, range))).await
    }

    /// Reads what it lacks of a range.
    fn fill(mut self, file: &File, range: Range<u64>) -> io::Result<Buffer> {
        let wanted = (range.end - range.start) as usize;
        while self.len < wanted {
            let offset = range.start + self.len as u64;
            match file.read_at(&mut self.bytes[self.len..wanted], offset) {
                Ok(0) => break,
                Ok(read) => self.len += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(self)
    }
}

/// Reads as far as the page cache has the bytes.
fn read_cached(file: &File, offset: u64, into: &mut [u8]) -> rustix::io::Result<usize> {
    preadv2(
        file,
        &mut [IoSliceMut::new(into)],
        offset,
        ReadWriteFlags::NOWAIT,
    )
}

/// Whether a range of a file is in memory, to judge by its first and last byte.
pub fn seems_cached(file: &File, range: &Range<u64>) -> bool {
    let has = |offset| read_cached(file, offset, &mut [0]) == Ok(1);
    has(range.start) && has(range.end - 1) || is_in_memory(file)
}

impl Drop for Buffer {
    fn drop(&mut self) {
        SPARE.set(std::mem::take(&mut self.bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use rustix::fs::{Advice, fadvise};
    use std::io::Write;
    use tokio::runtime::Handle;

    fn file() -> (Disk, Arc<File>) {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"0123456789").unwrap();
        (Disk::new(Handle::current()), Arc::new(file))
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn cached_bytes_are_read_at_once_into_memory_that_is_used_again() {
        let (disk, file) = file();
        let read = |range| {
            let read = Buffer::read(&disk, &file, range).now_or_never();
            Data::Pooled(read.unwrap().unwrap())
        };
        let first = read(2..7);
        assert_eq!(&*first, b"23456");
        let at = first.as_ptr();
        drop(first);
        let second = read(0..3);
        assert_eq!((&*second, second.as_ptr()), (&b"012"[..], at));
    }

    #[tokio::test]
    async fn other_bytes_come_from_the_disk_up_to_the_end() {
        let (disk, file) = file();
        file.sync_all().unwrap();
        fadvise(&file, 0, None, Advice::DontNeed).unwrap();
        let read = Buffer::read(&disk, &file, 8..13).await.unwrap();
        assert_eq!(&*Data::Pooled(read), b"89");
    }
}
