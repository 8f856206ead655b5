//! Which files in the directory of a tier are Forebay's (`docs/internals/architecture.md`).
//!
//! Users may keep other files there. A tier therefore starts only where its own names are free, and
//! later deletes only names of the forms below.
//!
//! | Path | Content |
//! |---|---|
//! | `tier.id` | the identity, locked while a store uses the tier |
//! | `files/<2 hex>/<inode>.<version>` | cached files, spread by the low byte of the inode |
//! | `dirty/<16 hex>`, `dirty.log` | dirty files and their records |
//! | `pending/<number>`, `pending/<number>.record` | the same below feature level 2 |
//! | `unsent/<16 hex>/`, `unsent/<16 hex>.record` | files that their under store has refused |
//! | `scratch/<content>` | contents of scratch files |
//! | `uploads/<16 hex>` | records of multipart uploads, in a memory tier |

use forebay_types::{ContentVersion, FileId, Ino, ScratchContent};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

pub(crate) const IDENTITY: &str = "tier.id";
pub(crate) const FILES: &str = "files";
pub(crate) const DIRTY: &str = "dirty";
pub(crate) const DIRTY_LOG: &str = "dirty.log";
pub(crate) const NEXT_DIRTY_LOG: &str = "dirty.new";
pub(crate) const PENDING: &str = "pending";
pub(crate) const UNSENT: &str = "unsent";
pub(crate) const SCRATCH: &str = "scratch";
/// The directory of a memory tier in which the worker records its multipart uploads.
pub const UPLOADS: &str = "uploads";
/// Extension of the record beside a pending or unsent file.
pub(crate) const RECORD: &str = "record";
/// Extension of the record of a pending file while it is written.
pub(crate) const NEXT_RECORD: &str = "new";

/// The directories of cached files, relative to the tier.
pub(crate) fn shards() -> impl Iterator<Item = String> {
    (0..=u8::MAX).map(|shard| format!("{FILES}/{shard:02x}"))
}

/// The cached file that has this name.
pub(crate) fn parse_cached(name: &str) -> Option<FileId> {
    let (ino, version) = name.split_once('.')?;
    let id = FileId {
        ino: Ino(ino.parse().ok()?),
        version: ContentVersion(version.parse().ok()?),
    };
    // `+1.1` and `01.1` parse, too, but are not names of ours.
    (format!("{}.{}", id.ino, id.version) == name).then_some(id)
}

/// The random number in a name of exactly 16 hexadecimal digits.
pub fn parse_random(name: &str) -> Option<u64> {
    let number = u64::from_str_radix(name, 16).ok()?;
    (format!("{number:016x}") == name).then_some(number)
}

/// Whether a tier can have created this name in `pending`: a content or its record.
pub(crate) fn is_pending(name: &str) -> bool {
    let stem = match name.split_once('.') {
        Some((stem, RECORD | NEXT_RECORD)) => stem,
        _ => name,
    };
    let is_number = stem.parse().is_ok_and(|it: u64| it.to_string() == stem);
    // The dirty log moves contents here whose record is damaged.
    is_number || parse_random(stem).is_some()
}

/// Whether a tier has been started in `dir`. Its directories show that even if the identity is lost.
pub fn is_tier(dir: &Path) -> bool {
    let has_directories = || dir.join(PENDING).is_dir() && shards().all(|it| dir.join(it).is_dir());
    dir.join(IDENTITY).is_file() || has_directories()
}

/// An entry of `dir` that a new tier would take for its own.
pub(crate) fn obstacle(dir: &Path) -> Option<PathBuf> {
    if is_tier(dir) {
        return None;
    }
    let names = [DIRTY, DIRTY_LOG, NEXT_DIRTY_LOG, PENDING, UNSENT].map(str::to_owned);
    let mut paths = names.into_iter().chain(shards()).map(|it| dir.join(it));
    paths.find(|path| path.symlink_metadata().is_ok())
}

/// Whether a tier creates this path, given by its components.
fn is_own(path: &[&str]) -> bool {
    match path {
        [
            IDENTITY | DIRTY_LOG | NEXT_DIRTY_LOG | FILES | DIRTY | PENDING | UNSENT | SCRATCH
            | UPLOADS,
        ] => true,
        [FILES, shard] => shard.len() == 2 && u8::from_str_radix(shard, 16).is_ok(),
        [FILES, _, name] => parse_cached(name).is_some(),
        [DIRTY | UPLOADS, name] | [UNSENT, name, _] => parse_random(name).is_some(),
        [UNSENT, name] => parse_random(name.strip_suffix(".record").unwrap_or(name)).is_some(),
        [PENDING, name] => is_pending(name),
        [SCRATCH, name] => ScratchContent::parse(name).is_some(),
        _ => false,
    }
}

/// A file or directory below `dir` that no tier has created.
pub fn foreign_path(dir: &Path) -> io::Result<Option<PathBuf>> {
    fn find(dir: &Path, above: &[&str], is_tier: bool) -> io::Result<Option<PathBuf>> {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let name = entry.file_name();
            let name = name.to_string_lossy();
            let path = [above, &[&name]].concat();
            if !is_tier || !is_own(&path) {
                return Ok(Some(entry.path()));
            }
            if entry.file_type()?.is_dir()
                && let Some(found) = find(&entry.path(), &path, is_tier)?
            {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
    find(dir, &[], is_tier(dir))
}

/// The files of a tier that exist nowhere else.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OnlyCopies {
    /// Dirty and unsent files.
    pub dirty: u64,
    pub scratch: u64,
}

/// Counts them by their names, so the tier need not be open.
pub fn only_copies(dir: &Path) -> io::Result<OnlyCopies> {
    let count = |folder: &str| {
        let entries = match fs::read_dir(dir.join(folder)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
            entries => entries?,
        };
        let mut count = 0;
        for entry in entries {
            let name = entry?.file_name();
            let name = name.to_string_lossy();
            let is_record = matches!(name.split_once('.'), Some((_, RECORD | NEXT_RECORD)));
            count += u64::from(is_own(&[folder, &name]) && !is_record);
        }
        io::Result::Ok(count)
    };
    Ok(OnlyCopies {
        dirty: count(DIRTY)? + count(PENDING)? + count(UNSENT)?,
        scratch: count(SCRATCH)?,
    })
}

/// The directories in which a tier keeps contents.
pub fn folders(dir: &Path) -> impl Iterator<Item = PathBuf> {
    [FILES, DIRTY, PENDING, UNSENT, SCRATCH]
        .into_iter()
        .map(|name| dir.join(name))
}

/// Keeps workers from opening a tier while the result exists. `WouldBlock`: one has it open.
pub fn lock(dir: &Path) -> io::Result<fs::File> {
    let path = dir.join(IDENTITY);
    let file = fs::File::options().append(true).create(true).open(path)?;
    file.try_lock()?;
    Ok(file)
}

/// Deletes what a tier has created, and its directory if nothing else is in it. `_lock` is that of [`lock`].
pub fn remove(dir: &Path, _lock: fs::File) -> io::Result<()> {
    fn empty(dir: &Path, above: &[&str]) -> io::Result<()> {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let name = entry.file_name();
            let name = name.to_string_lossy();
            let path = [above, &[&name]].concat();
            if !is_own(&path) || path == [IDENTITY] {
                continue;
            }
            if entry.file_type()?.is_dir() {
                empty(&entry.path(), &path)?;
                let _has_other_files = fs::remove_dir(entry.path());
            } else if !matches!(
                path[..],
                [FILES | DIRTY | PENDING | UNSENT | SCRATCH | UPLOADS]
            ) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
    empty(dir, &[])?;
    fs::remove_file(dir.join(IDENTITY))?;
    let _has_other_files = fs::remove_dir(dir);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tier::device::Device;

    fn write(dir: &Path, path: &str) -> PathBuf {
        let path = dir.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, "mine").unwrap();
        path
    }

    #[test]
    fn a_number_that_a_user_has_put_into_a_tier_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let device = Device::open(dir.path()).unwrap();
        write(dir.path(), "pending/2024");
        assert!(device.pending().unwrap().is_empty());
        let files = fs::read_dir(dir.path().join(PENDING)).unwrap();
        let contents = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
        assert_eq!(contents.collect::<Vec<_>>(), ["mine"]);
    }

    #[test]
    fn a_new_tier_refuses_names_that_it_would_take_for_its_own() {
        for path in [
            "pending/2024",
            "dirty/notes",
            "dirty.log",
            "dirty.new",
            "unsent/mail",
            "files/02/2.1",
        ] {
            let dir = tempfile::tempdir().unwrap();
            let file = write(dir.path(), path);
            let refused = Device::open(dir.path()).unwrap_err();
            assert_eq!(refused.kind(), io::ErrorKind::DirectoryNotEmpty, "{path}");
            assert_eq!(fs::read(file).unwrap(), b"mine");
            assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "{path}");
        }
    }

    #[test]
    fn files_of_others_outlast_every_start() {
        let dir = tempfile::tempdir().unwrap();
        let before = ["notes", "files/probe", "scratch/a", "uploads/a"];
        let later = [
            "pending/invoice.pdf",
            "pending/notes",
            "pending/7/x",
            "dirty/notes",
            "dirty/beef",
        ];
        let mut mine = before.map(|path| write(dir.path(), path)).to_vec();
        for _ in 0..3 {
            let device = Device::open(dir.path()).unwrap();
            device.try_write().unwrap();
            assert!(device.pending().unwrap().is_empty());
            for path in &mine {
                assert_eq!(fs::read(path).unwrap(), b"mine", "{}", path.display());
            }
            mine.extend(later.map(|path| write(dir.path(), path)));
        }
    }

    #[test]
    fn a_foreign_file_is_found_at_any_depth() {
        let dir = tempfile::tempdir().unwrap();
        Device::open(dir.path()).unwrap();
        write(dir.path(), "files/02/2.1");
        write(dir.path(), "unsent/00000000000000aa/any name");
        assert_eq!(foreign_path(dir.path()).unwrap(), None);
        for path in ["notes", "files/02/notes", "unsent/mail", "pending/a.record"] {
            let file = write(dir.path(), path);
            assert_eq!(foreign_path(dir.path()).unwrap().as_ref(), Some(&file));
            fs::remove_file(file).unwrap();
        }
    }
}
