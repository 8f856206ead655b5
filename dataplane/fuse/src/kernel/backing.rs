//! Backing files, which the kernel knows by a number of the session. fuser can name a file that a predecessor
//! registered only within a reply; this type can be made from its number.

use crate::inodes::Backing;
use fuser::{BackingId, FileHandle, FopenFlags, ReplyOpen};
use rustix::ioctl::{Setter, ioctl, opcode};
use std::{
    fs::File,
    io,
    os::fd::AsFd,
    sync::{Arc, OnceLock},
};

/// `FUSE_DEV_IOC_BACKING_CLOSE` of the kernel's `fuse.h`.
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
        let number = BackingId::create_raw(session, file)?;
        Ok(BackingFile::adopt(device, number))
    }

    /// One that a predecessor registered.
    pub(crate) fn adopt(device: &Device, number: u32) -> BackingFile {
        let device = device.clone();
        BackingFile(Arc::new(Registration { device, number }))
    }

    /// Answers an open with it.
    #[expect(
        unsafe_code,
        reason = "fuser has no other way to name a backing file by its number"
    )]
    pub(crate) fn answer(&self, reply: ReplyOpen, handle: FileHandle, flags: FopenFlags) {
        // SAFETY: the number is of this session and open as long as `self` lives; `into_raw` keeps fuser from closing it.
        let id = unsafe { reply.wrap_backing(self.0.number) };
        reply.opened_passthrough(handle, flags, &id);
        id.into_raw();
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

/// Makes the kernel close a backing file; an error if it has none of this number.
#[expect(unsafe_code, reason = "an ioctl that neither fuser nor rustix has")]
pub(crate) fn close(session: &File, number: u32) -> io::Result<()> {
    // SAFETY: the kernel reads one u32 and writes nothing.
    let closed = unsafe { ioctl(session.as_fd(), Setter::<CLOSE, u32>::new(number)) };
    Ok(closed?)
}
