//! Mounting: what must hold before, the options, and what is set afterwards.

use forebay_service::mount_table::{Device, MountTable};
use rustix::{
    fs::{Mode, OFlags},
    io::Errno,
    mount::{MountFlags, UnmountFlags},
    net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg},
};
use std::{
    ffi::CString,
    fs::{self, File, TryLockError},
    io::{self, IoSliceMut},
    mem::MaybeUninit,
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::net::UnixStream,
    },
    path::{Path, PathBuf},
    process::Command,
};

/// Read-ahead of the mount; INIT can only lower the kernel's 128 KiB.
/// It is also what a page fault reads around it, so it stays below a page of the cache (`docs/internals/reading.md`).
const READ_AHEAD_KIB: u32 = 512;
/// Bytes of the largest read. A reply of 1 MiB could not be spliced: with its header, it fits into no pipe without privilege.
const MAX_READ: u32 = 512 << 10;
/// Dead mounts that may lie on top of each other.
const STALE: usize = 16;

/// Why a mount point cannot be used, with its path and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MountError(pub String);

/// Checks a mount point and returns its real path. Detaches the mounts of processes that have ended first.
pub fn check(mount_point: &Path) -> Result<PathBuf, MountError> {
    let shown = mount_point.display();
    let fail = |text: String| Err(MountError(text));
    let mut detached = 0;
    let metadata = loop {
        // The kernel may still know the attributes of a dead mount; statfs always asks.
        let alive = rustix::fs::statfs(mount_point).map_err(io::Error::from);
        match alive.and_then(|_| fs::metadata(mount_point)) {
            Ok(metadata) => break metadata,
            Err(error) if is(&error, Errno::NOTCONN) && detached < STALE => {
                tracing::info!(mount_point = %shown, "detaching the mount of a process that is gone");
                detach(mount_point).map_err(|error| {
                    MountError(format!("mount point {shown}: a dead mount is in the way and cannot be detached: {error}; run: umount -l {shown}"))
                })?;
                detached += 1;
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return fail(format!(
                    "mount point {shown} does not exist; run: mkdir -p {shown}"
                ));
            }
            Err(error) => return fail(format!("mount point {shown}: {error}")),
        }
    };
    if !metadata.is_dir() {
        return fail(format!(
            "mount point {shown} is not a directory; name an empty directory"
        ));
    }
    let real = fs::canonicalize(mount_point)
        .map_err(|error| MountError(format!("mount point {shown}: {error}")))?;
    if mounts()?.at(&real).is_some() {
        return fail(format!(
            "mount point {shown} is busy: something is mounted there; run: umount {shown}"
        ));
    }
    let mut entries =
        fs::read_dir(&real).map_err(|error| MountError(format!("mount point {shown}: {error}")))?;
    if entries.next().is_some() {
        return fail(format!(
            "mount point {shown} is not empty; name an empty directory"
        ));
    }
    check_device()?;
    Ok(real)
}

/// Whether this process can use `/dev/fuse`.
pub fn check_device() -> Result<(), MountError> {
    let open = fs::OpenOptions::new()
        .read(true)
        .write(true)
        .open("/dev/fuse");
    let Err(error) = open else { return Ok(()) };
    let remedy = if error.kind() == io::ErrorKind::PermissionDenied {
        "run as root, or ask for access to it: its usual mode is 0666"
    } else {
        "load the module with 'modprobe fuse', or give the container the device"
    };
    Err(MountError(format!(
        "/dev/fuse cannot be opened: {error}; {remedy}"
    )))
}

fn is(error: &io::Error, errno: Errno) -> bool {
    error.raw_os_error() == Some(errno.raw_os_error())
}

/// Mounts at `at`, with `fusermount3` if this process lacks the privilege. The returned device has to be served.
pub(crate) fn mount_as_user(at: &Path, allow_other: bool, writable: bool) -> io::Result<File> {
    // Another start may have passed the same `check`, and the kernel would stack both mounts.
    let directory = File::open(at)?;
    let is_contested = matches!(directory.try_lock(), Err(TryLockError::WouldBlock));
    if is_contested || MountTable::read()?.at(at).is_some() {
        let text = "it is busy: another process has just mounted there; use that mount, or another directory";
        return Err(io::Error::new(io::ErrorKind::ResourceBusy, text));
    }
    if rustix::process::geteuid().is_root() {
        match mount_at(at, allow_other, writable, None) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            mounted => return mounted,
        }
    }
    let options = format!(
        "fsname=forebay,subtype=forebay,nosuid,nodev,noatime,default_permissions,max_read={MAX_READ},{}{}",
        if writable { "rw" } else { "ro" },
        if allow_other { ",allow_other" } else { "" }
    );
    // It sends the device through the socket that this variable names.
    let (ours, theirs) = UnixStream::pair()?;
    let output = Command::new("fusermount3")
        .args(["-o", &options, "--"])
        .arg(at)
        .env("_FUSE_COMMFD", "0")
        .stdin(OwnedFd::from(theirs))
        .output()
        .map_err(|error| {
            io::Error::other(format!(
                "cannot run fusermount3: {error}; install fuse3, or run as root"
            ))
        })?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(said.trim().replace('\n', "; ")));
    }
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let flags = RecvFlags::CMSG_CLOEXEC | RecvFlags::DONTWAIT;
    recvmsg(&ours, &mut [IoSliceMut::new(&mut [0])], &mut control, flags)?;
    let device = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut devices) => devices.next(),
        _ => None,
    });
    let missing = || io::Error::other("fusermount3 has sent no device");
    device.map(File::from).ok_or_else(missing)
}

/// Mounts at `at`. Needs root. The returned device has to be served.
pub(crate) fn mount_at(
    at: &Path,
    allow_other: bool,
    writable: bool,
    selinux_context: Option<&str>,
) -> io::Result<File> {
    let context = selinux_context
        .map(context_option)
        .transpose()?
        .unwrap_or_default();
    let flags = OFlags::RDWR | OFlags::CLOEXEC;
    let device = rustix::fs::open("/dev/fuse", flags, Mode::empty())?;
    let options = format!(
        "fd={},rootmode=40000,user_id=0,group_id=0,default_permissions,max_read={MAX_READ}{}{context}",
        device.as_raw_fd(),
        if allow_other { ",allow_other" } else { "" }
    );
    let mut flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOATIME;
    flags.set(MountFlags::RDONLY, !writable);
    let options = CString::new(options)?;
    rustix::mount::mount("forebay", at, "fuse.forebay", flags, options.as_c_str())?;
    Ok(device.into())
}

/// The mount option for an SELinux label, which must not be able to add other options.
fn context_option(label: &str) -> io::Result<String> {
    if label
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "_-.,:".contains(c))
    {
        return Ok(format!(r#",context="{label}""#));
    }
    Err(io::Error::other(format!(
        "'{}' is not an SELinux label",
        label.escape_debug()
    )))
}

/// The root of a new mount has the mode 0 until the kernel keeps an answer to GETATTR, and it drops one that crosses an
/// invalidation. A user's first call would then get EACCES. A child asks, because a process that waits for itself cannot be killed.
pub(crate) fn load_root_mode(mount_point: &Path) {
    const ATTEMPTS: usize = 3;
    if rustix::process::geteuid().is_root() {
        return;
    }
    let search = |_| Command::new("test").arg("-x").arg(mount_point).status();
    if !(0..ATTEMPTS)
        .flat_map(search)
        .any(|status| status.success())
    {
        tracing::debug!("this user cannot search the root of the mount");
    }
}

/// Unmounts, lazily if files are open; returns whether they are. Succeeds if nothing is mounted there.
pub fn unmount(mount_point: &Path) -> io::Result<bool> {
    match rustix::mount::unmount(mount_point, UnmountFlags::empty()) {
        Ok(()) | Err(Errno::INVAL | Errno::NOENT) => Ok(false),
        Err(Errno::BUSY) => detach(mount_point).map(|()| true),
        // The kernel checks the privilege before it looks for the mount.
        Err(Errno::PERM) if MountTable::read()?.at(mount_point).is_none() => Ok(false),
        Err(Errno::PERM) => helper(mount_point),
        Err(error) => Err(error.into()),
    }
}

/// Without privilege, the setuid helper that mounted also unmounts.
fn helper(mount_point: &Path) -> io::Result<bool> {
    let status = Command::new("fusermount3")
        .arg("-u")
        .arg("-z")
        .arg(mount_point)
        .status()?;
    if status.success() {
        return Ok(false);
    }
    Err(io::Error::other(format!("fusermount3 -u failed: {status}")))
}

fn detach(mount_point: &Path) -> io::Result<()> {
    match rustix::mount::unmount(mount_point, UnmountFlags::DETACH) {
        Err(Errno::PERM) => helper(mount_point).map(drop),
        detached => Ok(detached?),
    }
}

/// Raises the read-ahead of a mount; also sizes the read-around of mmap faults. Without permission the
/// kernel's default stays.
pub fn raise_read_ahead(mount_point: &Path) {
    let raised = mounts().map_err(|error| error.0).and_then(|mounts| {
        let Device(device) = &mounts.at(mount_point).ok_or("the mount is gone")?.device;
        let file = format!("/sys/class/bdi/{device}/read_ahead_kb");
        fs::write(&file, READ_AHEAD_KIB.to_string()).map_err(|error| format!("{file}: {error}"))
    });
    if let Err(error) = raised {
        tracing::debug!(
            error,
            "read-ahead of the mount stays at the kernel's default"
        );
    }
}

fn mounts() -> Result<MountTable, MountError> {
    let path = MountTable::PATH;
    MountTable::read().map_err(|error| MountError(format!("{path}: {error}; is /proc mounted?")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_one_option() {
        assert_eq!(
            context_option("u:r:t:s0:c1,c2").unwrap(),
            r#",context="u:r:t:s0:c1,c2""#
        );
        context_option(r#"u:r:t",fd="3"#).unwrap_err();
    }

    #[test]
    fn refuses_what_cannot_be_mounted_on_and_says_what_to_do() {
        let dir = tempfile::tempdir().unwrap();
        let refusal = |path: &Path| check(path).unwrap_err().0;
        assert!(refusal(&dir.path().join("no")).contains("does not exist; run: mkdir -p"));
        let file = dir.path().join("file");
        fs::write(&file, "").unwrap();
        assert!(refusal(&file).contains("is not a directory"));
        assert!(refusal(dir.path()).contains("is not empty"));
        assert!(refusal(Path::new("/proc")).contains("is busy"));
    }
}
