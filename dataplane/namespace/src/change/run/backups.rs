//! Writes to the store of the masters' backups. No mount has its keys, and none is used twice, so nothing needs a fence.

use super::relay::upload;
use crate::error::{Result, blocking};
use bytes::Bytes;
use forebay_types::Code;
use forebay_ufs::{
    Deletion, Depth, Description, Leftovers, NewObject, PART_SIZE, Precondition::Absent,
    UnderStore, writer_of,
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::{fs::File, io, ops::Range, os::unix::fs::FileExt as _, path::Path};

pub struct BackupWriter<'a>(pub &'a dyn UnderStore);

impl BackupWriter<'_> {
    pub async fn put(&self, key: &[u8], content: Bytes) -> Result<()> {
        writer_of(self.0)?
            .put(NewObject::new(key, content, &Absent))
            .await?;
        Ok(())
    }

    /// Stores a file of a checkpoint. That is a hard link, so it has no lasting fingerprint.
    pub async fn upload(&self, key: &[u8], file: &Path, size: u64) -> Result<()> {
        let read = |range: Range<u64>| {
            let end = range.end;
            stream::iter(range.step_by(PART_SIZE as usize))
                .then(move |start| read_piece(file, start, end))
                .boxed()
        };
        upload(
            (&read, size),
            &Description::default(),
            (writer_of(self.0)?, key),
            &Absent,
        )
        .await
        .map(drop)
    }

    /// Deletes the backup in `dir`, of which `files` is a subdirectory.
    pub async fn delete(&self, dir: &[u8], manifest: &[u8], files: &[u8]) -> Result<()> {
        let writer = writer_of(self.0)?;
        // First, so that the rest is no damaged backup.
        if let Some(version) = self.0.version(manifest).await? {
            writer.delete(manifest, Deletion::Only(&version)).await?;
        }
        let mut pages = self.0.list(files, Depth::Directory);
        while let Some(page) = pages.try_next().await? {
            for object in page
                .objects
                .into_iter()
                .filter(|object| object.key != files)
            {
                writer
                    .delete(&object.key, Deletion::Only(&object.fingerprint))
                    .await?;
            }
        }
        writer.remove_directory(files, Leftovers::Delete).await?;
        Ok(writer.remove_directory(dir, Leftovers::Delete).await?)
    }
}

async fn read_piece(file: &Path, start: u64, end: u64) -> forebay_ufs::Result<Bytes> {
    let (path, mut bytes) = (
        file.to_owned(),
        vec![0; PART_SIZE.min(end - start) as usize],
    );
    let read = blocking(move || {
        File::open(path)?
            .read_exact_at(&mut bytes, start)
            .map(|()| Bytes::from(bytes))
    });
    read.await
        .map_err(io::Error::other)
        .flatten()
        .map_err(|error| {
            forebay_ufs::Error::new(
                Code::Internal,
                format!("cannot read {}: {error}", file.display()),
            )
        })
}
