//! Content that no under store would take: `unsent/<id>/<name>` on a tier, where people can find it, and
//! `unsent/<id>.record`.

use crate::{
    Error,
    tier::{
        Tier, beside,
        device::{give_name, make_dir, random},
        layout::{RECORD, UNSENT, parse_random},
    },
};
use forebay_types::Name;
use rustix::{fs::CWD, io::Errno};
use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, Seek as _, Write as _},
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::SystemTime,
};

/// Content of [`UnsentFiles::keep`].
#[derive(Debug)]
pub struct Unsent {
    dir: PathBuf,
    pub path: PathBuf,
    /// In bytes.
    pub size: u64,
    /// When it was set aside.
    pub since: SystemTime,
    /// What the caller has kept with it; empty if the disk did not take that.
    pub record: Vec<u8>,
}

impl Unsent {
    fn read(dir: PathBuf) -> Option<Unsent> {
        let content = fs::read_dir(&dir).ok()?.next()?.ok()?;
        Some(Unsent {
            path: content.path(),
            size: content.metadata().ok()?.len(),
            since: dir.metadata().ok()?.modified().ok()?,
            record: fs::read(dir.with_extension(RECORD)).unwrap_or_default(),
            dir,
        })
    }

    /// Deletes the content and its record.
    pub fn remove(&self) -> io::Result<()> {
        // There may be none.
        let _ = fs::remove_file(self.dir.with_extension(RECORD));
        fs::remove_dir_all(&self.dir)
    }
}

/// The unsent files on all tiers.
pub struct UnsentFiles {
    tiers: Vec<Arc<Tier>>,
    count: AtomicU64,
}

impl UnsentFiles {
    pub(crate) fn new(tiers: Vec<Arc<Tier>>) -> UnsentFiles {
        let count = AtomicU64::default();
        let files = UnsentFiles { tiers, count };
        files.recount();
        files
    }

    /// Their number as of the last round of maintenance. Does not wait for a disk.
    pub fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    /// People may also delete the files directly.
    pub(crate) fn recount(&self) {
        self.count.store(self.ids().len() as u64, Relaxed);
    }

    /// Keeps content of [`Store::create_draft`](crate::Store::create_draft) under a name until a person removes it; returns its path.
    pub fn keep(&self, content: &File, name: &Name, record: &[u8]) -> Result<PathBuf, Error> {
        let tier = beside(&self.tiers, content)
            .next()
            .ok_or(Error::NoSpace(0))?;
        add(&tier.dir.join(UNSENT), content, name.as_bytes(), record)
            .map_err(|error| tier.fail(error, 0))
    }

    /// The ids of all unsent files on tiers that can be read.
    pub fn ids(&self) -> Vec<u64> {
        let dirs = self
            .tiers
            .iter()
            .flat_map(|tier| fs::read_dir(tier.dir.join(UNSENT)));
        let id = |entry: fs::DirEntry| parse_random(entry.file_name().to_str()?);
        dirs.flatten().flatten().filter_map(id).collect()
    }

    /// `None`: it was removed.
    pub fn get(&self, id: u64) -> Option<Unsent> {
        let mut tiers = self.tiers.iter();
        tiers.find_map(|tier| Unsent::read(dir_of(&tier.dir.join(UNSENT), id)))
    }
}

fn dir_of(unsent: &Path, id: u64) -> PathBuf {
    unsent.join(format!("{id:016x}"))
}

fn add(unsent: &Path, mut content: &File, name: &[u8], record: &[u8]) -> io::Result<PathBuf> {
    make_dir(unsent, false)?;
    let dir = dir_of(unsent, random()?);
    make_dir(&dir, false)?;
    let path = dir.join(OsStr::from_bytes(name));
    match give_name(content, CWD, &path) {
        Err(Errno::NOENT) => {
            content.rewind()?;
            io::copy(&mut content, &mut File::create_new(&path)?)?;
        }
        linked => linked?,
    }
    File::open(&path)?.sync_all()?;
    // Last, so that only complete content has one.
    let recorded = File::create(dir.with_extension(RECORD)).and_then(|mut file| {
        file.write_all(record)?;
        file.sync_all()
    });
    if let Err(error) = recorded {
        tracing::warn!(%error, path = %path.display(), "cannot record where an unsent file belongs");
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tier::device::Device;

    #[test]
    fn what_could_not_be_sent_is_found_again_at_any_age() {
        let dir = tempfile::tempdir().unwrap();
        let device = Device::open(dir.path()).unwrap();
        let unsent = dir.path().join(UNSENT);
        let unlinked = tempfile::NamedTempFile::new_in(&dir).unwrap().into_file();
        for mut file in [device.create_unnamed().unwrap(), unlinked] {
            file.write_all(b"content").unwrap();
            let path = add(&unsent, &file, b"name", b"record").unwrap();
            assert!(path.ends_with("name"));
            let found = Unsent::read(path.parent().unwrap().to_owned()).unwrap();
            assert_eq!(fs::read(found.path).unwrap(), b"content");
            assert_eq!(found.record, b"record");
            let folder = File::open(found.dir).unwrap();
            folder.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        }
        assert_eq!(fs::read_dir(&unsent).unwrap().count(), 4);
    }
}
