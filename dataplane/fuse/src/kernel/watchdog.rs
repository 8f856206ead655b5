//! Aborts the connection of a mount without a keeper when this process is killed.
//!
//! The kernel does that itself once the last thread has exited. But a thread that [invalidates](super::invalidate) a name
//! waits for the requests in its directory, even after SIGKILL, and nobody answers those any more. Without a watchdog, this
//! process and the programs in that directory would hang until `umount -f`.

use forebay_service::mount_table::MountTable;
use rustix::{
    fs::{Mode, OFlags, open, openat},
    mount::{FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsmount, fsopen},
    process::{Signal, set_parent_process_death_signal},
};
use std::{
    io::{self, PipeWriter},
    os::{fd::OwnedFd, unix::process::CommandExt},
    path::Path,
    process::{Command, Stdio},
    thread,
};

/// Where systemd mounts the control files of all connections.
const CONNECTIONS: &str = "/sys/fs/fuse/connections";
/// Writes to its output on SIGUSR1, and otherwise ends with its input. Signals to a whole service leave it alone.
const SCRIPT: &str = "trap 'echo 1; exit' USR1; trap '' HUP INT TERM; read line";

/// A child process that waits for the death of this one, until this is dropped.
pub(crate) struct Watchdog {
    _input: PipeWriter,
}

impl Watchdog {
    pub(crate) fn start(mount_point: &Path) -> io::Result<Watchdog> {
        let (reader, writer) = io::pipe()?;
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", SCRIPT, "forebay-watchdog"])
            .env_clear()
            .current_dir("/")
            .process_group(0)
            .stdin(reader)
            .stdout(abort_file(mount_point)?)
            .stderr(Stdio::null());
        signal_on_death(&mut command);
        // The signal comes when the thread that has started the child ends, so that thread does nothing else.
        let thread = thread::Builder::new().name("fuse-watchdog".to_owned());
        thread.spawn(move || {
            if let Err(error) = command.status() {
                tracing::debug!(%error, "cannot start the watchdog of the mount");
            }
        })?;
        Ok(Watchdog { _input: writer })
    }
}

#[expect(unsafe_code, reason = "only a child itself can ask for the signal")]
fn signal_on_death(command: &mut Command) {
    // SAFETY: the closure makes one system call, and neither allocates nor locks.
    unsafe {
        command.pre_exec(|| Ok(set_parent_process_death_signal(Some(Signal::USR1))?));
    }
}

/// A write to this file aborts the connection that is now mounted at `mount_point`, and never a later one.
fn abort_file(mount_point: &Path) -> io::Result<OwnedFd> {
    let table = MountTable::read()?;
    let device = table.at(mount_point).map(|mount| &mount.device.0);
    let number = device.and_then(|device| device.strip_prefix("0:"));
    let name = Path::new(number.ok_or(io::ErrorKind::NotFound)?).join("abort");
    let flags = OFlags::WRONLY | OFlags::CLOEXEC;
    open(Path::new(CONNECTIONS).join(&name), flags, Mode::empty())
        .or_else(|_| openat(private_connections()?, &name, flags, Mode::empty()))
        .map_err(io::Error::from)
}

/// The control files in a mount that no path leads to. Needs root.
fn private_connections() -> rustix::io::Result<OwnedFd> {
    let context = fsopen("fusectl", FsOpenFlags::FSOPEN_CLOEXEC)?;
    fsconfig_create(&context)?;
    fsmount(
        &context,
        FsMountFlags::FSMOUNT_CLOEXEC,
        MountAttrFlags::empty(),
    )
}
