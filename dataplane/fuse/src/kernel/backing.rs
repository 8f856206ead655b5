//! Backing files, which the kernel knows by a number of the session.

use super::protocol::abi::{OpenOut, fopen};
use crate::inodes::Backing;
use rustix::ioctl::{Setter, ioctl, opcode};
use std::{
    fs::File,
    io,
    os::fd::{AsFd, AsRawFd as _},
    sync::{Arc, OnceLock},
};

/// `FUSE_DEV_IOC_BACKING_OPEN` of the kernel's `fuse.h`, for a `fuse_backing_map` that starts with a descriptor.
const OPEN: rustix::ioctl::Opcode = opcode::write::<[i32; 4]>(229, 1);
/// `FUSE_DEV_IOC_BACKING_CLOSE`.
const CLOSE: rustix::ioctl::Opcode = opcode::write::<u32>(229, 2);

/// The session's device, known as soon as the session is there.
pub(crate) type Device = Arc<OnceLock<File>>;

/// A backing file of the session; the kernel closes it with the last clone.
#[derive(Clone, Debug)]
pub struct BackingFile(Arc<Registration>);

#[derive(Debug)]
struct Registration {
    device: Device,
    number: u32,
}

impl BackingFile {
    /// Registers `file`.
    pub(crate) fn register(device: &Device, file: &File) -> io::Result<BackingFile> {
        let session = device.get().ok_or(io::ErrorKind::NotConnected)?;
        let number = open(session, file)?;
        Ok(BackingFile::adopt(device, number))
    }

    /// One that a predecessor registered.
    pub(crate) fn adopt(device: &Device, number: u32) -> BackingFile {
        let device = device.clone();
        BackingFile(Arc::new(Registration { device, number }))
    }

    /// The answer to an open that uses it.
    pub(crate) fn opened(&self, handle: u64, flags: u32) -> OpenOut {
        OpenOut {
            backing_id: self.0.number,
            ..OpenOut::new(handle, flags | fopen::PASSTHROUGH)
        }
    }
}

impl Backing for BackingFile {
    fn number(&self) -> u32 {
        self.0.number
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let Some(device) = self.device.get() else {
            return;
        };
        if let Err(error) = close(device, self.number) {
            tracing::debug!(%error, "the kernel does not close a backing file");
        }
    }
}

/// Makes a file known to the kernel, and returns its number.
#[expect(unsafe_code, reason = "an ioctl that rustix lacks")]
#[allow(clippy::cast_lossless, reason = "with musl, the type is signed")]
fn open(session: &File, file: &File) -> io::Result<u32> {
    let map = [file.as_raw_fd(), 0, 0, 0];
    // SAFETY: the kernel reads these 16 bytes and writes nothing.
    let number = unsafe { libc::ioctl(session.as_raw_fd(), OPEN as libc::Ioctl, &raw const map) };
    u32::try_from(number).map_err(|_| io::Error::last_os_error())
}

/// Makes the kernel close a backing file; an error if it has none of this number.
#[expect(unsafe_code, reason = "an ioctl that rustix lacks")]
pub(crate) fn close(session: &File, number: u32) -> io::Result<()> {
    // SAFETY: the kernel reads one u32 and writes nothing.
    let closed = unsafe { ioctl(session.as_fd(), Setter::<CLOSE, u32>::new(number)) };
    Ok(closed?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::protocol::tests::header::Checks;
    use zerocopy::IntoBytes as _;

    #[test]
    fn ioctls_have_the_numbers_of_the_kernel() {
        let mut checks = Checks::default();
        checks.constant("FUSE_DEV_IOC_BACKING_OPEN", OPEN.into());
        checks.constant("FUSE_DEV_IOC_BACKING_CLOSE", CLOSE.into());
        let map = "(struct fuse_backing_map){.fd = 5}";
        checks.bytes(40, &[map], [5_i32, 0, 0, 0].as_bytes());
        checks.run();
    }
}
