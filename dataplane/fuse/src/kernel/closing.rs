//! Whether a program that closes a descriptor has finished writing.
//!
//! The kernel reports every `close`, also of duplicated and inherited descriptors: for `command > file`, a shell opens the
//! file, duplicates the descriptor and closes the original before anything is written.

use super::features;
use forebay_service::mount_table::MountTable;
use forebay_types::Ino;
use rustix::{
    fs::{AtFlags, CWD, Dir, Mode, OFlags, StatxFlags, fstat, open, readlinkat_raw, statat, statx},
    io::Errno,
};
use serde::{Deserialize, Serialize};
use std::{
    cell::Cell,
    fs::{self, File},
    io::Read as _,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// Of a process with many descriptors, so many are checked at the start of its table, and so many at the end.
const CHECKED: u32 = 48;

/// Too short for the number of a process to be used again.
const REMEMBERED: Duration = Duration::from_millis(100);

thread_local! {
    /// The process that was found last, and when. It is probably that of the next request, too.
    static LAST: Cell<Option<(u32, Instant)>> = const { Cell::new(None) };
}

/// The process of a thread; 0 if it cannot be seen.
pub(super) fn process_of(thread: u32) -> u32 {
    if let Some((process, found)) = LAST.get()
        && found.elapsed() < REMEMBERED
        && has_thread(process, thread)
    {
        return process;
    }
    let status = read_start(format!("/proc/{thread}/status"));
    let process = status
        .and_then(|status| field(&status, "Tgid:", 10))
        .unwrap_or(0);
    LAST.set((process != 0).then(|| (process as u32, Instant::now())));
    process as u32
}

fn has_thread(process: u32, thread: u32) -> bool {
    // The main thread has the number of its process.
    thread == process || Path::new(&format!("/proc/{process}/task/{thread}")).exists()
}

/// The kernel shows a file as its node id `ino`, or after a `stat` as its `serial` number. Other mounts use both, too.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ClosedFile {
    pub(crate) ino: Ino,
    pub(crate) serial: Ino,
    pub(crate) mount_point: PathBuf,
}

/// Whether a file stays open for writing that `thread` has closed. `opener`: the process that opened it. Another one has
/// inherited the descriptor.
pub(crate) fn stays_open(opener: u32, thread: u32, file: &ClosedFile) -> bool {
    if opener == 0 {
        return false;
    }
    if has_thread(opener, thread) {
        return writes(opener, file);
    }
    process_of(thread) != 0
}

/// Whether a process has a descriptor to write to a file.
fn writes(process: u32, file: &ClosedFile) -> bool {
    let flags = OFlags::DIRECTORY | OFlags::CLOEXEC;
    let Ok(links) = open(format!("/proc/{process}/fd"), flags, Mode::empty()) else {
        return false;
    };
    let mut files = candidates(&links)
        .into_iter()
        .filter(|number| may_write(&links, *number) && is_file(&links, *number));
    files.any(|number| {
        let Some(text) = read_start(format!("/proc/{process}/fdinfo/{number}")) else {
            return false;
        };
        let is_ours = || is_mount_of(process, field(&text, "mnt_id:", 10)?, &file.mount_point);
        match field(&text, "ino:", 10).filter(|_| !features::are_off()) {
            // A node id is too large for other file systems, and a serial number is not.
            Some(shown) if Ino(shown) == file.ino => is_ours() != Some(false),
            Some(shown) => Ino(shown) == file.serial && is_ours() == Some(true),
            // Before Linux 5.14.
            None => {
                is_ours() == Some(true)
                    && inode_of(process, number)
                        .is_some_and(|it| it == file.ino || it == file.serial)
            }
        }
    })
}

/// The number of an open file, as the kernel remembers it. A plain `stat` would be a request to the FUSE host.
fn inode_of(process: u32, descriptor: u32) -> Option<Ino> {
    let link = format!("/proc/{process}/fd/{descriptor}");
    let found = statx(CWD, link, AtFlags::STATX_DONT_SYNC, StatxFlags::INO);
    found.ok().map(|file| Ino(file.stx_ino))
}

/// The descriptors in `/proc/PID/fd` that are checked for a duplicate. Of a large table, those are the numbers that
/// duplicates get: a low one that the program chooses, or the lowest free one. If it is elsewhere, the file is stored
/// once more than needed.
fn candidates(links: &OwnedFd) -> Vec<u32> {
    // The size is the number of descriptors, and 0 before Linux 6.2.
    let count = fstat(links).map_or(0, |stat| stat.st_size as u32);
    if count > 2 * CHECKED {
        let last = count - CHECKED / 2..count + CHECKED / 2;
        return (0..CHECKED).chain(last).collect();
    }
    let entries = Dir::read_from(links).into_iter().flatten();
    let entries = entries.map_while(Result::ok);
    entries
        .filter_map(|entry| entry.file_name().to_str().ok()?.parse().ok())
        .collect()
}

/// The mode of its link shows whether a descriptor was opened for writing.
fn may_write(links: &OwnedFd, number: u32) -> bool {
    let link = statat(links, number.to_string(), AtFlags::SYMLINK_NOFOLLOW);
    link.is_ok_and(|link| Mode::from_raw_mode(link.st_mode).contains(Mode::WUSR))
}

/// Whether a descriptor is other than one of a terminal, a socket, a pipe or the like. To read a link takes a quarter of the
/// time for `fdinfo`.
fn is_file(links: &OwnedFd, number: u32) -> bool {
    let mut start = [0; 10];
    match readlinkat_raw(links, number.to_string(), &mut start) {
        Ok(_) => start[0] == b'/' && start != *b"/dev/null\0" && !start.starts_with(b"/dev/pts/"),
        // A path may be too long for a link.
        Err(errno) => errno != Errno::NOENT,
    }
}

/// Whether a mount of a process shows the file system at `mount_point`. `None`: that mount is detached.
fn is_mount_of(process: u32, mount: u64, mount_point: &Path) -> Option<bool> {
    let table = fs::read(format!("/proc/{process}/mountinfo")).ok()?;
    let table = String::from_utf8_lossy(&table);
    let id = format!("{mount} ");
    let line = table.lines().find(|line| line.starts_with(&id))?;
    Some(match MountTable::read().ok()?.at(mount_point) {
        Some(own) => line.split(' ').nth(2) == Some(&own.device.0),
        // Only bind mounts of it are left.
        None => line.contains(" - fuse.forebay "),
    })
}

/// The first lines of a file of `/proc`, with one `read` instead of eight.
fn read_start(path: impl AsRef<Path>) -> Option<String> {
    let mut start = [0; 512];
    let length = File::open(path).ok()?.read(&mut start).ok()?;
    Some(String::from_utf8_lossy(&start[..length]).into_owned())
}

/// The first number of a line in a file of `/proc`.
pub(super) fn field(text: &str, name: &str, radix: u32) -> Option<u64> {
    let mut lines = text.lines();
    let value = lines.find_map(|line| line.strip_prefix(name))?;
    u64::from_str_radix(value.split_whitespace().next()?, radix).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        fs::File,
        os::{fd::AsRawFd as _, unix::fs::MetadataExt},
    };

    #[test]
    fn each_thread_has_its_own_process() {
        let own = std::process::id();
        let parent = std::os::unix::process::parent_id();
        let link = fs::read_link("/proc/thread-self").unwrap();
        let thread = link.file_name().unwrap().to_str().unwrap().parse().unwrap();
        let found = [thread, thread, own, parent, thread, u32::MAX, 0].map(process_of);
        assert_eq!(found, [own, own, own, parent, own, 0, 0]);
    }

    #[test]
    fn few_of_many_descriptors_are_checked_and_a_new_duplicate_is_among_them() {
        let many: Vec<_> = (0..500).map(|_| File::open("/").unwrap()).collect();
        let duplicate = many[499].try_clone().unwrap();
        let links = OwnedFd::from(File::open("/proc/self/fd").unwrap());
        let checked = candidates(&links);
        assert!(checked.contains(&1) && checked.contains(&(duplicate.as_raw_fd() as u32)));
        assert!(checked.len() <= 2 * CHECKED as usize || fstat(&links).unwrap().st_size == 0);
    }

    #[test]
    fn a_file_stays_open_until_its_opener_has_closed_all_descriptors_to_write() {
        let own = std::process::id();
        let file = tempfile::NamedTempFile::new().unwrap();
        let reader = File::open(file.path()).unwrap();
        let ino = Ino(reader.metadata().unwrap().ino());
        let mounts = MountTable::read().unwrap();
        let home = file.path().ancestors().find(|at| mounts.at(at).is_some());
        let [here, there] = [home.unwrap(), Path::new("/proc")].map(|at| ClosedFile {
            ino,
            serial: ino,
            mount_point: at.to_owned(),
        });
        assert!(stays_open(own, own, &here));
        assert!(!stays_open(0, own, &here) && !stays_open(own, u32::MAX, &here));
        assert!(!stays_open(own, own, &there), "another mount");
        let by_serial = ClosedFile {
            ino: Ino(0),
            ..there
        };
        assert!(!stays_open(own, own, &by_serial), "another file system");
        drop(file);
        assert!(!stays_open(own, own, &here));
        let parent = std::os::unix::process::parent_id();
        assert!(stays_open(parent, own, &here), "it was inherited");
    }
}
