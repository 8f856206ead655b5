//! Sends notifications: messages to the kernel that answer no request.

use super::{
    abi::EXPIRE_ONLY,
    reply::{header, write},
};
use forebay_types::Ino;
use std::{
    fs::File,
    io::{self, Write as _},
};
use zerocopy::IntoBytes as _;

const INVAL_INODE: i32 = 2;
const INVAL_ENTRY: i32 = 3;
const RESEND: i32 = 7;

/// Makes the kernel repeat the requests that were read and not answered.
pub(crate) fn resend(device: &File) -> io::Result<()> {
    write(device, 0, RESEND, &[])
}

/// Makes the kernel ask for the attributes of an inode again. It leaves the page cache alone, so it waits for no lock that
/// another request may hold: unlike other notifications, it may be sent while a request is answered. Returns whether the
/// kernel has the inode.
pub(crate) fn forget_attributes(device: &File, ino: Ino) -> bool {
    // A negative offset means no pages.
    write(device, 0, INVAL_INODE, [ino.0, u64::MAX, 0].as_bytes()).is_ok()
}

/// The notification for its attributes and its page cache, which for a directory has the names. Writing it waits for reads of
/// the inode.
pub(crate) fn forget_content(ino: Ino) -> Vec<u8> {
    notification(INVAL_INODE, [ino.0, 0, 0].as_bytes())
}

/// The notification that makes the kernel forget a name. Writing it waits for all requests in the directory.
pub(crate) fn forget_name(parent: Ino, name: &[u8]) -> Vec<u8> {
    about_name(parent, name, 0)
}

/// The notification that only ends the lease of a name. A working directory or a mount point keeps the name if that is
/// still right.
pub(crate) fn expire_name(parent: Ino, name: &[u8]) -> Vec<u8> {
    about_name(parent, name, EXPIRE_ONLY)
}

fn about_name(parent: Ino, name: &[u8], flags: u32) -> Vec<u8> {
    let fixed = [name.len() as u32, flags];
    let body = [parent.0.as_bytes(), fixed.as_bytes(), name, &[0]];
    notification(INVAL_ENTRY, &body.concat())
}

fn notification(code: i32, body: &[u8]) -> Vec<u8> {
    [header(0, code, body).as_bytes(), body].concat()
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
