//! What a mount needs beside version 0.2. Its FUSE hosts have opened drafts in passthrough, so the kernel writes those by itself
//! until they are closed.

use super::{
    file_system::Fs,
    open_drafts::{OpenDrafts, id},
};
use crate::inodes::Backing;
use forebay_types::{Ino, Level};
use forebay_vfs::{Durability, Writer};
use std::{fs::File, io, os::fd::AsRawFd as _, time::Duration};
use tokio::time::sleep;

/// `F_SETSIG` of the kernel's `fcntl.h`; the libc crate lacks it.
const F_SETSIG: libc::c_int = 10;
/// How often a mapping is checked for.
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(super) struct SharedContent<B> {
    /// Every further open has to use it, too.
    pub(super) backing: B,
    /// A mapping may write to it after the last descriptor was closed.
    pub(super) is_mappable: bool,
}

impl<B: Backing> Fs<B> {
    /// Whether a FUSE host of version 0.2 may take the mount over; see [`Nodes`](super::nodes::Nodes).
    pub(super) fn may_be_rolled_back(&self) -> bool {
        self.drafts.log.is_some() && self.namespace().level() < Level::V0_3
    }

    /// At that level, a rename gives a file another inode, but the kernel would move the old one with its lease.
    pub(super) fn renames_change_inodes(&self) -> bool {
        self.namespace().level() < Level::V0_3
    }
}

impl<B: Backing> OpenDrafts<B> {
    /// Saves such a draft when its last writer ends, and waits until no mapping can change it.
    pub(super) async fn await_mappings(&self, node: Ino, writer: &Writer) {
        let is_mappable = self.shared(node, false).is_some_and(|it| it.is_mappable);
        if is_mappable && self.writer(node).is_none() {
            let _ = writer.sync(Durability::Crash).await;
            if let Some(content) = self.volume.snapshot(id(node)).and_then(|it| it.content) {
                unmapped(&content).await;
            }
        }
    }
}

/// Waits until nothing but this descriptor and its duplicates has a file open or mapped. Only then does the kernel grant a
/// lease.
async fn unmapped(content: &File) {
    while lease(content).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
        sleep(INTERVAL).await;
    }
}

fn lease(content: &File) -> io::Result<()> {
    // The holder of a lease gets a signal when somebody opens the file. Unlike SIGIO and SIGURG, this one stops nothing.
    fcntl(content, F_SETSIG, libc::SIGWINCH)?;
    fcntl(content, libc::F_SETLEASE, libc::F_WRLCK)?;
    fcntl(content, libc::F_SETLEASE, libc::F_UNLCK)
}

#[expect(unsafe_code, reason = "rustix has no leases")]
fn fcntl(file: &File, command: libc::c_int, argument: libc::c_int) -> io::Result<()> {
    // SAFETY: both commands take a number and affect nothing but the open file.
    match unsafe { libc::fcntl(file.as_raw_fd(), command, argument) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}
