//! The directory `pending` of a tier: dirty content that was stored with a record file beside it. Such content stays
//! here until it is uploaded. New content goes to the [log](super::dirty_log).

use super::Device;
use crate::{
    only_copy::dirty::DirtyFile,
    tier::{
        layout::{NEXT_RECORD, PENDING, RECORD, is_pending, parse_random},
        renumber::renumber,
    },
};
use std::{
    fs::File,
    io::{self, Write as _},
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

impl Device {
    /// Gives a file of [`Device::create_unnamed`] a name, unless it has one, and replaces the record beside it.
    /// `NotFound`: it cannot get a name.
    pub(crate) fn keep_pending(
        &self,
        file: &File,
        record: &[u8],
        is_durable: bool,
    ) -> io::Result<()> {
        let metadata = file.metadata()?;
        let path = self.pending_path(metadata.ino());
        if self.log.path(metadata.ino()).is_some() || metadata.nlink() == 0 || !path.exists() {
            return self.log.keep(file, metadata.ino(), record, is_durable);
        }
        let written = path.with_extension(NEXT_RECORD);
        let write = || {
            let mut new = File::create(&written)?;
            new.write_all(record)?;
            if is_durable {
                file.sync_data()?;
                new.sync_data()?;
            }
            std::fs::rename(&written, path.with_extension(RECORD))?;
            if is_durable {
                File::open(self.dir.join(PENDING))?.sync_all()?;
            }
            Ok(())
        };
        write().inspect_err(|_| {
            // On a full disk, nothing may stay that nobody removes.
            let _ = std::fs::remove_file(&written);
        })
    }

    /// Takes the record from a file that is no longer pending. Without it, the file is deleted with the next start.
    fn remove_record(&self, number: u64) -> io::Result<()> {
        remove_if_present(&self.pending_path(number).with_extension(RECORD))
    }

    /// Takes its name, too.
    pub(crate) fn remove_pending(&self, number: u64) -> io::Result<()> {
        if self.log.remove(number)? {
            return Ok(());
        }
        self.remove_record(number)?;
        remove_if_present(&self.pending_path(number))
    }

    /// All pending files. Deletes what has no record, because nobody was told that it is kept.
    pub(crate) fn pending(&self) -> io::Result<Vec<DirtyFile>> {
        let mut paths = Vec::new();
        for entry in std::fs::read_dir(self.dir.join(PENDING))? {
            let entry = entry?;
            if !entry.file_name().to_str().is_some_and(is_pending) || !entry.file_type()?.is_file()
            {
                continue;
            }
            let path = entry.path();
            match path.extension() {
                None => {}
                Some(extension) if extension == RECORD => continue,
                Some(_) => {
                    std::fs::remove_file(path)?;
                    continue;
                }
            }
            if path.with_extension(RECORD).try_exists()? {
                paths.push(path);
            } else if path == self.pending_path(entry.metadata()?.ino())
                || entry.file_name().to_str().and_then(parse_random).is_some()
            {
                std::fs::remove_file(path)?;
            } else {
                // Its name is not its inode number, so it may be a user's. A later file may need that name.
                let kept = path.with_extension(format!("kept-{}", entry.metadata()?.ino()));
                tracing::warn!(from = %path.display(), to = %kept.display(), "renaming a file that may not be Forebay's");
                std::fs::rename(path, kept)?;
            }
        }
        let mut all = self.log.all()?;
        while let Some(path) = paths.pop() {
            let path = renumber(&path, &mut paths)?;
            let record = std::fs::read(path.with_extension(RECORD))?;
            all.push((path, record));
        }
        all.into_iter()
            .map(|(path, record)| {
                Ok(DirtyFile {
                    content: File::options().read(true).write(true).open(path)?,
                    record,
                })
            })
            .collect()
    }

    pub(crate) fn pending_path(&self, number: u64) -> PathBuf {
        self.log
            .path(number)
            .unwrap_or_else(|| self.dir.join(PENDING).join(number.to_string()))
    }
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
