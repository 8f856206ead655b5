//! Whether a program that closes a descriptor has finished writing.
//!
//! The kernel reports every `close`, also of duplicated and inherited descriptors: for `command > file`, a shell opens the
//! file, duplicates the descriptor and closes the original before anything is written.

use forebay_types::Ino;
use std::{
    fs::{self, File},
    io::Read as _,
    path::Path,
};

/// Access mode in the flags of a descriptor; 0: only reading.
const ACCESS: u32 = 3;

/// The process of a thread; 0 if it cannot be seen.
pub(super) fn process_of(thread: u32) -> u32 {
    let status = read_start(format!("/proc/{thread}/status"));
    let process = status
        .and_then(|status| field(&status, "Tgid:", 10))
        .unwrap_or(0);
    process as u32
}

/// Whether a file stays open for writing that `thread` has closed. `opener`: the process that opened it. Another one has
/// inherited the descriptor. The kernel shows the file as its node id `ino`, or after a `stat` as its `serial` number.
pub(crate) fn stays_open(opener: u32, thread: u32, ino: Ino, serial: Ino) -> bool {
    // The main thread has the number of its process.
    let process = if thread == opener {
        opener
    } else {
        process_of(thread)
    };
    opener != 0 && process != 0 && (process != opener || writes(process, ino, serial))
}

/// Whether a process has a descriptor to write to a file.
fn writes(process: u32, ino: Ino, serial: Ino) -> bool {
    let Ok(descriptors) = fs::read_dir(format!("/proc/{process}/fdinfo")) else {
        return false;
    };
    let mut texts = descriptors.filter_map(|entry| read_start(entry.ok()?.path()));
    texts.any(|text| {
        let flags = field(&text, "flags:", 8).unwrap_or(0) as u32;
        let number = field(&text, "ino:", 10).map(Ino);
        // A serial number may be small, and belong to a file of another file system, too.
        let is_ours = || field(&text, "mnt_id:", 10).is_some_and(|id| is_forebay(process, id));
        flags & ACCESS != 0 && (number == Some(ino) || (number == Some(serial) && is_ours()))
    })
}

/// Whether a mount of a process is one of Forebay.
fn is_forebay(process: u32, mount: u64) -> bool {
    let table = fs::read(format!("/proc/{process}/mountinfo")).unwrap_or_default();
    let (table, id) = (String::from_utf8_lossy(&table), format!("{mount} "));
    let mut lines = table.lines();
    lines.any(|line| line.starts_with(&id) && line.contains(" - fuse.forebay "))
}

/// The first lines of a file of `/proc`, with one `read` instead of eight.
fn read_start(path: impl AsRef<Path>) -> Option<String> {
    let mut start = [0; 512];
    let length = File::open(path).ok()?.read(&mut start).ok()?;
    Some(String::from_utf8_lossy(&start[..length]).into_owned())
}

/// A number in a file of `/proc`.
pub(super) fn field(text: &str, name: &str, radix: u32) -> Option<u64> {
    let mut lines = text.lines();
    let value = lines.find_map(|line| line.strip_prefix(name))?;
    u64::from_str_radix(value.trim(), radix).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{fs::File, os::unix::fs::MetadataExt};

    #[test]
    fn a_file_stays_open_until_its_opener_has_closed_all_descriptors_to_write() {
        let own = std::process::id();
        let file = tempfile::NamedTempFile::new().unwrap();
        let reader = File::open(file.path()).unwrap();
        let ino = Ino(reader.metadata().unwrap().ino());
        assert!(stays_open(own, own, ino, ino));
        assert!(!stays_open(0, own, ino, ino) && !stays_open(own, u32::MAX, ino, ino));
        assert!(!stays_open(own, own, Ino(0), ino), "another file system");
        drop(file);
        assert!(!stays_open(own, own, ino, ino));
        assert!(stays_open(own + 1, own, ino, ino), "it was inherited");
    }
}
