//! Consistent copies of the tables, from which backups are made. One exists at a time.

use super::manifest::{Item, Manifest};
use crate::raft::stored::remove_dir;
use forebay_meta::Meta;
use forebay_namespace::error::{Error, Result, blocking};
use forebay_types::Code;
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Their directory, within the data directory.
const DIR: &str = "backup";

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Checkpoints {
    dir: PathBuf,
    permits: Arc<Semaphore>,
}

/// Deletes its files when it is dropped.
pub(crate) struct Checkpoint {
    pub(crate) dir: PathBuf,
    _permit: OwnedSemaphorePermit,
}

impl Checkpoints {
    /// Removes the checkpoint of a backup that was interrupted by the end of the process.
    pub(crate) fn new(data_dir: &Path) -> io::Result<Checkpoints> {
        let (dir, permits) = (data_dir.join(DIR), Arc::new(Semaphore::new(1)));
        remove_dir(&dir)?;
        Ok(Checkpoints { dir, permits })
    }

    /// A checkpoint that is not written yet.
    pub(crate) fn reserve(&self) -> Result<Checkpoint> {
        let busy = |_| {
            Error::new(
                Code::Busy,
                "another backup is running: wait until it has finished",
            )
        };
        Ok(Checkpoint {
            _permit: self.permits.clone().try_acquire_owned().map_err(busy)?,
            dir: self.dir.clone(),
        })
    }
}

impl Checkpoint {
    pub(crate) async fn write(self, meta: Arc<Meta>) -> Result<(Checkpoint, Manifest)> {
        let written = blocking(move || write(&meta, &self.dir).map(|manifest| (self, manifest)));
        let failed = |error| {
            Error::new(
                Code::Internal,
                format!("cannot make a checkpoint: {error:#}"),
            )
        };
        written.await?.map_err(failed)
    }
}

impl Drop for Checkpoint {
    fn drop(&mut self) {
        if let Err(error) = remove_dir(&self.dir) {
            tracing::warn!(dir = %self.dir.display(), %error, "cannot remove a checkpoint");
        }
    }
}

fn write(meta: &Meta, dir: &Path) -> anyhow::Result<Manifest> {
    let index = meta.checkpoint(dir)?;
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        files.push(Item::of(&entry.path(), name)?);
    }
    files.sort();
    Ok(Manifest {
        format: meta.level().format(),
        cluster: meta.cluster()?.unwrap_or_default(),
        index,
        files,
    })
}
