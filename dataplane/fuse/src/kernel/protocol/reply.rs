//! Sends replies.

use super::abi::{Dirent, EntryOut, OutHeader};
use crate::fs::RequestId;
use std::{
    any::Any,
    fs::File,
    io::{self, IoSlice, Write as _},
    sync::Arc,
};
use zerocopy::{Immutable, IntoBytes};

/// Messages of up to this many bytes, such as the answer to a lookup, are sent in one part. The kernel pins the memory of each
/// part, which takes longer than the copy.
const SHORT: usize = 192;

/// The reply that a request is owed. If it is dropped, the request fails with `EIO`.
#[derive(Debug)]
pub(crate) struct Reply {
    /// `None` once it is sent.
    device: Option<Arc<File>>,
    request: RequestId,
    held: Option<Arc<dyn Any + Send + Sync>>,
}

impl Reply {
    pub(crate) fn new(device: Arc<File>, request: RequestId) -> Reply {
        let device = Some(device);
        Reply {
            device,
            request,
            held: None,
        }
    }

    /// Keeps something alive until the reply is sent.
    pub(crate) fn hold(&mut self, held: Arc<dyn Any + Send + Sync>) {
        self.held = Some(held);
    }

    /// Success without a value.
    pub(crate) fn ok(mut self) {
        self.send(0, &[]);
    }

    /// Success with bytes, or with a structure of the protocol.
    pub(crate) fn value(mut self, value: &(impl IntoBytes + Immutable + ?Sized)) {
        self.send(0, value.as_bytes());
    }

    /// Success with a number of bytes: `fuse_write_out` or `fuse_getxattr_out`.
    pub(crate) fn size(self, size: u32) {
        self.value(&[size, 0]);
    }

    /// Success with the bytes of a file. Returns the reply if it is still owed.
    pub(crate) fn spliced(mut self, file: &File, range: std::ops::Range<u64>) -> Option<Reply> {
        self.device
            .take_if(|device| super::splice::write(device, self.request.0, file, range).is_ok());
        self.device.is_some().then_some(self)
    }

    pub(crate) fn error(mut self, errno: i32) {
        self.send(-errno, &[]);
    }

    /// For a request that the kernel expects no reply to.
    pub(crate) fn omit(mut self) {
        self.device = None;
    }

    fn send(&mut self, error: i32, body: &[u8]) {
        let Some(device) = self.device.take() else {
            return;
        };
        match write(&device, self.request.0, error, body) {
            Ok(()) => {}
            // The mount has ended, or the request was withdrawn.
            Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::ENODEV)) => {}
            Err(error) => tracing::warn!(%error, "the kernel refuses a reply"),
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        self.send(-libc::EIO, &[]);
    }
}

/// Whether the kernel has delivered a request, and awaits its reply. It looks the request up for a reply to its interrupt,
/// which has the next number, and does nothing else if that reply has no error (`fuse_dev_do_write`, since Linux 4.20).
pub(crate) fn is_awaited(device: &File, unique: u64) -> io::Result<bool> {
    match write(device, unique | 1, 0, &[]) {
        Err(error) if error.raw_os_error() == Some(libc::ENOENT) => Ok(false),
        written => written.map(|()| true),
    }
}

pub(super) fn header(unique: u64, error: i32, body: &[u8]) -> OutHeader {
    let len = (size_of::<OutHeader>() + body.len()) as u32;
    OutHeader { len, error, unique }
}

/// Writes one message. The kernel takes all of it or nothing.
pub(super) fn write(mut device: &File, unique: u64, error: i32, body: &[u8]) -> io::Result<()> {
    let header = header(unique, error, body);
    let mut short = [0; SHORT];
    if let Some(message) = short.get_mut(..header.len as usize) {
        let (head, rest) = message.split_at_mut(size_of::<OutHeader>());
        head.copy_from_slice(header.as_bytes());
        rest.copy_from_slice(body);
        return device.write(message).map(drop);
    }
    let parts = [header.as_bytes(), body].map(IoSlice::new);
    device.write_vectored(&parts).map(drop)
}

/// The body of a reply to `READDIR` or `READDIRPLUS`.
#[derive(Debug)]
pub(crate) struct Dirents {
    bytes: Vec<u8>,
    limit: usize,
}

impl Dirents {
    /// For at most `size` bytes.
    pub(crate) fn new(size: u32) -> Dirents {
        let limit = size as usize;
        Dirents {
            bytes: Vec::new(),
            limit,
        }
    }

    /// Adds a name if it fits. `plus`: only for `READDIRPLUS`; `next`: the offset after it; `mode` has its type.
    pub(crate) fn add(
        &mut self,
        plus: Option<&EntryOut>,
        ino: u64,
        next: u64,
        mode: u32,
        name: &[u8],
    ) -> bool {
        let dirent = Dirent {
            ino,
            off: next,
            namelen: name.len() as u32,
            kind: (mode & libc::S_IFMT) >> 12,
        };
        let parts = [
            plus.map_or(&[][..], IntoBytes::as_bytes),
            dirent.as_bytes(),
            name,
        ];
        let length: usize = parts.iter().map(|part| part.len()).sum();
        let end = self.bytes.len() + length.next_multiple_of(size_of::<u64>());
        if end > self.limit {
            return false;
        }
        for part in parts {
            self.bytes.extend_from_slice(part);
        }
        self.bytes.resize(end, 0);
        true
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::{fd::OwnedFd, unix::net::UnixDatagram};

    #[test]
    fn a_reply_of_any_length_is_one_message() {
        let (device, kernel) = UnixDatagram::pair().unwrap();
        let device = File::from(OwnedFd::from(device));
        for length in 0..=u8::MAX {
            let (body, mut message): (Vec<_>, _) = ((0..length).collect(), [0; 512]);
            write(&device, 7, 0, &body).unwrap();
            let received = kernel.recv(&mut message).unwrap();
            let expected = [header(7, 0, &body).as_bytes(), &body].concat();
            assert_eq!(message[..received], expected);
        }
    }
}
