//! Dirty files are named after their inode numbers, which change when a tier is copied or moved to another disk.

use super::{device::random, layout::RECORD};
use std::{
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// Gives the file `path`, which has a record, the name of its inode number. `others` are the paths of the remaining
/// files, and follow if one of them is in the way.
pub(super) fn renumber(path: &Path, others: &mut [PathBuf]) -> io::Result<PathBuf> {
    let wanted = path.with_file_name(fs::metadata(path)?.ino().to_string());
    if wanted != path {
        if let Some(other) = others.iter_mut().find(|other| **other == wanted) {
            *other = path.with_file_name(random()?.to_string());
            rename(&wanted, other)?;
        }
        rename(path, &wanted)?;
    }
    Ok(wanted)
}

/// At each moment exactly one name has the record, and the next start deletes the other.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::hard_link(from, to)?;
    fs::rename(from.with_extension(RECORD), to.with_extension(RECORD))?;
    fs::remove_file(from)
}

#[cfg(test)]
mod tests {
    use super::super::device::Device;
    use std::{fs, io::read_to_string, os::unix::fs::MetadataExt as _};

    #[test]
    fn files_that_have_each_others_numbers_are_found_by_their_own() {
        let dir = tempfile::tempdir().unwrap();
        let device = Device::open(dir.path()).unwrap();
        let numbers = ["a", "b"].map(|name| {
            fs::write(dir.path().join(name), name).unwrap();
            fs::metadata(dir.path().join(name)).unwrap().ino()
        });
        for (name, number) in [("a", numbers[1]), ("b", numbers[0])] {
            let path = device.pending_path(number);
            fs::rename(dir.path().join(name), &path).unwrap();
            fs::write(path.with_extension("record"), name).unwrap();
        }
        let found = device.pending().unwrap();
        assert_eq!(found.len(), 2);
        for pending in found {
            let path = device.pending_path(pending.content.metadata().unwrap().ino());
            assert_eq!(fs::read(&path).unwrap(), pending.record);
            assert_eq!(
                fs::read(path.with_extension("record")).unwrap(),
                pending.record
            );
            assert_eq!(
                read_to_string(pending.content).unwrap().as_bytes(),
                pending.record
            );
        }
    }
}
