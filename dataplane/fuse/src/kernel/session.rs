//! Reads the requests of a mount until the kernel ends it.

use super::{
    adapter::Adapter,
    protocol::{
        reply::Reply,
        request::{self, WRITE_HEAD},
    },
};
use forebay_service::scheduling::stop_preempting;
use forebay_vfs::WriteBuffer;
use std::{
    fs::File,
    io::{self, IoSliceMut, Read as _},
    sync::Arc,
    thread,
};
use tokio_util::sync::CancellationToken;

/// Threads that read requests. They share one descriptor: requests read through a cloned one would be lost with the process.
const THREADS: usize = 2;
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
            // The program is about to wait anyway, or has only closed a file, which can be answered with the next request.
            stop_preempting();
            if let Err(error) = serve(device, adapter) {
                tracing::warn!(%error, "the FUSE session broke");
            }
        })?;
    }
    Ok(())
}

fn serve(device: &Arc<File>, adapter: &Adapter) -> io::Result<()> {
    let largest = if adapter.fs.is_writable() {
        WriteBuffer::SIZE
    } else {
        LARGEST_READ_ONLY
    };
    let (mut message, mut data) = (Vec::new(), WriteBuffer::new(largest));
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
            adapter.dispatch(request, operation, &mut data, reply);
        } else {
            tracing::warn!(?request, "a FUSE request is malformed");
        }
    }
}

/// Reads a request into `message`, except for the data of a write. That starts `data`, which can be queued without a copy.
fn read(mut device: &File, message: &mut Vec<u8>, data: &mut WriteBuffer) -> io::Result<()> {
    message.resize(WRITE_HEAD, 0);
    let length = device.read_vectored(&mut [IoSliceMut::new(message), IoSliceMut::new(data)])?;
    message.truncate(length);
    if !request::is_write(message) {
        message.extend_from_slice(&data[..length - message.len()]);
    }
    Ok(())
}
