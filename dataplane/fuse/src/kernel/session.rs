//! Reads the requests of a mount until the kernel ends it.

use super::{
    adapter::Adapter,
    protocol::{
        reply::Reply,
        request::{self, WRITE_HEAD},
    },
};
use rustix::param::page_size;
use std::{
    fs::File,
    io::{self, IoSliceMut, Read as _},
    sync::Arc,
    thread,
};
use tokio_util::sync::CancellationToken;

/// Threads that read requests. They share one descriptor: requests read through a cloned one would be lost with the process.
const THREADS: usize = 2;
/// Bytes of the largest write.
pub(crate) const LARGEST_WRITE: u32 = 1 << 20;
/// Bytes of the largest request to a read-only mount that is answered: an `ioctl`.
const LARGEST_READ_ONLY: u32 = 16 << 10;

/// Serves on threads of its own. `ended` is cancelled when all of them have ended.
pub(crate) fn start(
    device: &Arc<File>,
    adapter: Adapter,
    ended: CancellationToken,
) -> io::Result<()> {
    let shared = Arc::new((adapter, device.clone(), ended.drop_guard()));
    for number in 0..THREADS {
        let (shared, thread) = (shared.clone(), thread::Builder::new());
        thread.name(format!("fuse-{number}")).spawn(move || {
            let (adapter, device, _ended) = &*shared;
            if let Err(error) = serve(device, adapter) {
                tracing::warn!(%error, "the FUSE session broke");
            }
        })?;
    }
    Ok(())
}

/// Memory for a request, whose first `resident` bytes are mapped. A process that was killed cannot take a page fault any
/// more, and if FUSE meets one while it delivers a request, it fails that with `EIO` instead of keeping it for a successor.
fn buffer(resident: u32) -> Vec<u8> {
    let mut bytes = vec![0; LARGEST_WRITE as usize];
    // Not zero: the compiler knows that new memory has that already. Both ends, because it may start within a page.
    for piece in bytes[..resident as usize].chunks_mut(page_size()) {
        (piece[0], piece[piece.len() - 1]) = (1, 1);
    }
    bytes
}

fn serve(device: &Arc<File>, adapter: &Adapter) -> io::Result<()> {
    let largest = if adapter.fs.is_writable() {
        LARGEST_WRITE
    } else {
        LARGEST_READ_ONLY
    };
    let (mut message, mut data) = (Vec::new(), buffer(largest));
    loop {
        if let Err(error) = read(device, &mut message, &mut data) {
            match error.raw_os_error() {
                // `ENOENT`: the request was withdrawn.
                Some(libc::ENOENT | libc::EINTR | libc::EAGAIN) => continue,
                Some(libc::ENODEV) => return Ok(()),
                _ => return Err(error),
            }
        }
        let (request, operation) = request::parse(&message).ok_or(io::ErrorKind::InvalidData)?;
        let reply = Reply::new(device.clone(), request.id);
        if let Some(operation) = operation {
            adapter.dispatch(request, operation, &data, reply);
        } else {
            tracing::warn!(?request, "a FUSE request is malformed");
        }
    }
}

/// Reads a request into `message`, except for the data of a write. That starts `data`.
fn read(mut device: &File, message: &mut Vec<u8>, data: &mut [u8]) -> io::Result<()> {
    message.resize(WRITE_HEAD, 0);
    let length = device.read_vectored(&mut [IoSliceMut::new(message), IoSliceMut::new(data)])?;
    message.truncate(length);
    if !request::is_write(message) {
        message.extend_from_slice(&data[..length - message.len()]);
    }
    Ok(())
}
