//! The list of files in a backup.

use forebay_types::{Level, Name};
use serde::{Deserialize, Serialize};
use std::{
    fmt::Display,
    fs,
    io::{self, Read},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

/// The highest format that this version reads.
const FORMAT: u32 = Level::HIGHEST.format();

/// The file name of the manifest. It is written last.
pub const MANIFEST: &str = "backup.json";

pub(super) const FILES: &str = "files";

const PIECE: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// That of the cluster's feature level.
    pub format: u32,
    pub cluster: String,
    /// The last index of the journal that is included.
    pub index: u64,
    pub files: Vec<Item>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Item {
    pub name: String,
    pub size: u64,
    pub crc32c: u32,
}

impl Item {
    /// The path in the backup `dir`. Files with the same path have the same content.
    pub fn path(&self, dir: &Path) -> PathBuf {
        dir.join(self.key())
    }

    /// That path below the directory.
    pub(super) fn key(&self) -> String {
        let Item { name, size, crc32c } = self;
        format!("{FILES}/{crc32c:08x}-{size}-{name}")
    }

    pub fn of(path: &Path, name: String) -> io::Result<Item> {
        let (size, crc32c) = checksum(path)?;
        Ok(Item { name, size, crc32c })
    }

    /// Whether the backup `dir` has an undamaged copy.
    pub fn is_whole(&self, dir: &Path) -> io::Result<bool> {
        match checksum(&self.path(dir)) {
            Ok(found) => Ok(found == (self.size, self.crc32c)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
}

impl Manifest {
    /// `None` if there is no complete backup in `dir`.
    pub fn read(dir: &Path) -> anyhow::Result<Option<Manifest>> {
        let path = dir.join(MANIFEST);
        let text = match forebay_types::input::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => anyhow::bail!("cannot read {}: {error}", path.display()),
        };
        let shown = path.display();
        let manifest = Manifest::parse(&text).map_err(|error| {
            anyhow::anyhow!("{shown} is damaged: {error}: give another directory")
        })?;
        manifest.require_known_format(shown)?;
        Ok(Some(manifest))
    }

    pub(super) fn parse(text: &[u8]) -> Result<Manifest, String> {
        let manifest: Manifest = serde_json::from_slice(text).map_err(|error| error.to_string())?;
        let mut names = manifest.files.iter().map(|item| &item.name);
        match names.find(|name| Name::new(name.as_bytes().to_vec()).is_err()) {
            Some(name) => Err(format!("'{}' is no file name", name.escape_debug())),
            None => Ok(manifest),
        }
    }

    pub(super) fn require_known_format(&self, shown: impl Display) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.format <= FORMAT,
            "{shown} has format {}, this version reads up to {FORMAT}: use a newer forebay",
            self.format
        );
        Ok(())
    }

    /// Completes the backup in `dir`, whose files must all exist: at once or not at all. Then deletes files of
    /// an earlier backup that are no longer needed.
    pub fn write(&self, dir: &Path) -> anyhow::Result<()> {
        let draft = dir.join("backup.json~");
        fs::write(&draft, serde_json::to_vec_pretty(self)?)?;
        fs::File::open(&draft)?.sync_all()?;
        fs::File::open(dir.join(FILES))?.sync_all()?;
        fs::rename(&draft, dir.join(MANIFEST))?;
        fs::File::open(dir)?.sync_all()?;
        let needed: Vec<_> = self.files.iter().map(|item| item.path(dir)).collect();
        for entry in fs::read_dir(dir.join(FILES))? {
            let path = entry?.path();
            if is_item(&path) && !needed.contains(&path) {
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }

    pub fn make_dir(dir: &Path) -> anyhow::Result<()> {
        let files = dir.join(FILES);
        // They have the key that signs file references.
        fs::create_dir_all(dir)
            .and_then(|()| {
                fs::DirBuilder::new()
                    .recursive(true)
                    .mode(0o770)
                    .create(&files)
            })
            .map_err(|error| anyhow::anyhow!("cannot create {}: {error}", files.display()))
    }
}

/// Whether a backup has written a file, by its name. The directory may have other files of its owner.
fn is_item(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let [crc, size, table] = name.splitn(3, '-').collect::<Vec<_>>()[..] else {
        return false;
    };
    let kind = table.trim_matches(|c: char| c.is_ascii_digit() || c == '~');
    crc.len() == 8
        && u32::from_str_radix(crc, 16).is_ok()
        && size.parse::<u64>().is_ok()
        && ["CURRENT", "MANIFEST-", "OPTIONS-", ".sst", ".log"].contains(&kind)
}

fn checksum(path: &Path) -> io::Result<(u64, u32)> {
    let mut file = fs::File::open(path)?;
    let mut piece = vec![0; PIECE];
    let (mut size, mut crc) = (0, 0);
    loop {
        match file.read(&mut piece)? {
            0 => return Ok((size, crc)),
            read => {
                size += read as u64;
                crc = crc32c::crc32c_append(crc, &piece[..read]);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_takes_the_place_of_the_one_before_and_damage_is_seen() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        assert_eq!(Manifest::read(dir).unwrap(), None);
        Manifest::make_dir(dir).unwrap();
        let put = |name: &str, text: &str| {
            let draft = dir.join("x");
            fs::write(&draft, text).unwrap();
            let item = Item::of(&draft, name.to_owned()).unwrap();
            fs::rename(&draft, item.path(dir)).unwrap();
            item
        };
        let of = |index, files| Manifest {
            format: FORMAT,
            cluster: "c".to_owned(),
            index,
            files,
        };
        let kept = put("1.sst", "kept");
        let gone = put("CURRENT", "old");
        of(1, vec![kept.clone(), gone.clone()]).write(dir).unwrap();
        let new = put("CURRENT", "new");
        let second = of(2, vec![kept.clone(), new.clone()]);
        second.write(dir).unwrap();
        assert_eq!(Manifest::read(dir).unwrap(), Some(second));
        assert!(kept.is_whole(dir).unwrap() && new.is_whole(dir).unwrap());
        assert!(!gone.is_whole(dir).unwrap());
        fs::write(new.path(dir), "bad").unwrap();
        assert!(!new.is_whole(dir).unwrap());
        let newer = Manifest {
            format: FORMAT + 1,
            ..of(3, Vec::new())
        };
        newer.write(dir).unwrap();
        let refused = Manifest::read(dir).unwrap_err().to_string();
        assert!(refused.contains("newer forebay"), "{refused}");
    }
}
