//! Notifications to the kernel that fuser's notifier cannot send: a new epoch, which makes the kernel look up every name
//! again (Linux 6.16, `FUSE_NOTIFY_INC_EPOCH`), and one that precedes the reply to an open.

use forebay_types::Ino;
use std::{
    fs::File,
    io::{self, Write},
    os::fd::OwnedFd,
    sync::atomic::{AtomicBool, Ordering},
};

/// `FUSE_NOTIFY_INC_EPOCH` of the kernel's `fuse.h`.
const INC_EPOCH: u32 = 8;

/// Raises the epoch of a mount.
pub(crate) struct Epoch {
    device: File,
    missing: AtomicBool,
}

impl Epoch {
    /// Over another descriptor of the session's device.
    pub(crate) fn new(device: OwnedFd) -> Epoch {
        Epoch {
            device: File::from(device),
            missing: AtomicBool::new(false),
        }
    }

    /// One more descriptor of the device.
    pub(crate) fn device(&self) -> io::Result<File> {
        self.device.try_clone()
    }

    /// As [`forget_attributes`].
    pub(crate) fn forget_attributes(&self, ino: Ino) -> bool {
        forget_attributes(&self.device, ino)
    }

    /// Raises it; logs once if the kernel cannot.
    pub(crate) fn raise(&self) {
        match (&self.device).write(&message()) {
            Err(error)
                if error.kind() == io::ErrorKind::InvalidInput
                    && !self.missing.swap(true, Ordering::Relaxed) =>
            {
                tracing::info!(
                    "this kernel cannot forget all names at once (Linux 6.16 can); they expire with their leases"
                );
            }
            Err(error) => tracing::debug!(%error, "the kernel refuses a new epoch"),
            Ok(_) => {}
        }
    }
}

/// `FUSE_NOTIFY_INVAL_INODE`.
const INVAL_INODE: u32 = 2;

/// Makes the kernel ask for the attributes of an inode again. It leaves the page cache alone, so it waits for no lock that
/// another request may hold: unlike other notifications, it may be sent while a request is answered. Returns whether the
/// kernel has the inode.
pub(crate) fn forget_attributes(mut device: &File, ino: Ino) -> bool {
    let mut bytes = [0; 40];
    bytes[..4].copy_from_slice(&40u32.to_ne_bytes());
    bytes[4..8].copy_from_slice(&INVAL_INODE.to_ne_bytes());
    bytes[16..24].copy_from_slice(&ino.0.to_ne_bytes());
    bytes[24..32].copy_from_slice(&(-1_i64).to_ne_bytes());
    device.write(&bytes).is_ok()
}

/// `FUSE_NOTIFY_INVAL_ENTRY`.
const INVAL_ENTRY: u32 = 3;

/// The notification that makes the kernel forget a name. Writing it waits for all requests in the directory.
pub(super) fn forget_name(parent: Ino, name: &[u8]) -> Vec<u8> {
    let length = name.len() as u32;
    let mut bytes = [&[0; 32], name, &[0]].concat();
    bytes[..4].copy_from_slice(&(33 + length).to_ne_bytes());
    bytes[4..8].copy_from_slice(&INVAL_ENTRY.to_ne_bytes());
    bytes[16..24].copy_from_slice(&parent.0.to_ne_bytes());
    bytes[24..28].copy_from_slice(&length.to_ne_bytes());
    bytes
}

/// Writes concatenated notifications to a FUSE device, one at a time. Each starts with its length.
pub(crate) fn send_all(mut device: &File, mut notifications: &[u8]) {
    while let Some(length @ 1..) = notifications.first_chunk().copied().map(u32::from_ne_bytes)
        && let Some((first, rest)) = notifications.split_at_checked(length as usize)
    {
        // The mount is ending, or the kernel does not have the name.
        let _refused = device.write(first);
        notifications = rest;
    }
}

/// A `fuse_out_header`: length, code in the place of the error, and no request.
fn message() -> [u8; 16] {
    let mut bytes = [0; 16];
    bytes[..4].copy_from_slice(&16u32.to_ne_bytes());
    bytes[4..8].copy_from_slice(&INC_EPOCH.to_ne_bytes());
    bytes
}
