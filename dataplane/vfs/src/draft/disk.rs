//! Calls to the disk that has the drafts of this node.

use forebay_client::{Error, Result};
use forebay_types::Code;
use rustix::fs::{FallocateFlags, FsWord, fallocate, fstatfs};
use std::{
    fs::File,
    io::{self, Seek as _},
    os::unix::fs::FileExt as _,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

/// The magic number of the file system.
const EXT4: FsWord = 0xef53;
/// Bytes of a folio in what programs write, see [`write_at`] …
pub(super) const FOLIO: usize = 256 << 10;
/// … and in the copy of a file that is opened to be changed. Smaller ones take longer to fill, but less to change.
pub(super) const EDITED_FOLIO: usize = 64 << 10;

/// Writes in pieces of `folio` bytes. The page cache makes each write one folio, and ext4 of Linux 6.16 and later visits all
/// its blocks for every later write into it: 18 µs instead of 4 for a folio of 1 MiB.
pub(super) fn write_at(content: &File, offset: u64, bytes: &[u8], folio: usize) -> io::Result<()> {
    if bytes.len() >= FOLIO && fstatfs(content).is_ok_and(|disk| disk.f_type == EXT4) {
        // Otherwise ext4 reserves each block by itself, which takes a fifth of the time. The write reports any error.
        let _ = fallocate(
            content,
            FallocateFlags::KEEP_SIZE,
            offset,
            bytes.len() as u64,
        );
    }
    let mut pieces = bytes.chunks(folio).enumerate();
    pieces.try_for_each(|(number, piece)| {
        content.write_all_at(piece, offset.saturating_add((number * folio) as u64))
    })
}

/// Waits until the disk has a content.
pub(super) async fn sync(content: Arc<File>) -> Result<()> {
    let synced = tokio::task::spawn_blocking(move || content.sync_all()).await;
    synced
        .map_err(|_| stopping())?
        .map_err(|error| failed("sync", &error))
}

/// Leaves `to` empty if it fails.
pub(super) async fn copy(from: Arc<File>, to: Arc<File>) -> Result<()> {
    let copy = move || {
        // An earlier copy has moved their positions.
        (&*from).rewind()?;
        (&*to).rewind()?;
        io::copy(&mut &*from, &mut &*to).inspect_err(|_| drop(to.set_len(0)))
    };
    let copied = tokio::task::spawn_blocking(copy).await;
    let copied = copied.map_err(|_| stopping())?;
    copied.map(drop).map_err(|error| failed("copy", &error))
}

pub(super) fn failed(what: &str, error: &io::Error) -> Error {
    let code = match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Code::NoSpace,
        io::ErrorKind::FileTooLarge => Code::TooLarge,
        io::ErrorKind::InvalidInput => Code::InvalidArgument,
        io::ErrorKind::Unsupported => Code::Unsupported,
        _ => Code::Internal,
    };
    let text = format!("cannot {what} a file that is being written: {error}");
    Error::new(code, text)
}

pub(crate) fn stopping() -> Error {
    Error::new(Code::Unavailable, "this process is stopping")
}

/// The present time, nanoseconds since the Unix epoch.
pub fn now_ns() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    i64::try_from(since.unwrap_or_default().as_nanos()).unwrap_or(i64::MAX)
}
