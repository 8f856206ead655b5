//! Drafts that the kernel writes by itself, because a FUSE host of version 0.2 has opened them in passthrough. That cannot be
//! undone while they are open.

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

/// Waits until nothing but this descriptor and its duplicates has a file open or mapped. Only then does the kernel grant a
/// lease.
pub(super) async fn unmapped(content: &File) {
    while lease(content).is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
        sleep(INTERVAL).await;
    }
}

fn lease(content: &File) -> io::Result<()> {
    // The holder of a lease gets a signal when somebody opens the file. Unlike SIGIO, this one is ignored.
    fcntl(content, F_SETSIG, libc::SIGURG)?;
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
