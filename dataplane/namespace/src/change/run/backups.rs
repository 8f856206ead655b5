//! Writes to the store of the masters' backups. No mount has its keys, and none is used twice, so nothing needs a fence.

use super::writer;
use crate::error::{Error, Result, blocking};
use bytes::Bytes;
use forebay_types::Code;
use forebay_ufs::{Depth, PART_SIZE, Precondition::Absent, UnderStore};
use futures::TryStreamExt as _;
use std::{fs::File, os::unix::fs::FileExt as _, path::Path};

pub struct BackupWriter<'a>(pub &'a dyn UnderStore);

impl BackupWriter<'_> {
    pub async fn put(&self, key: &[u8], content: Bytes) -> Result<()> {
        writer(self.0)?.put(key, content, &Absent).await?;
        Ok(())
    }

    /// Stores a file of a checkpoint. That is a hard link, so it has no lasting fingerprint.
    pub async fn upload(&self, key: &[u8], file: &Path, size: u64) -> Result<()> {
        let writer = writer(self.0)?;
        let part = |start: u64| async move {
            let (path, mut bytes) = (
                file.to_owned(),
                vec![0; PART_SIZE.min(size - start) as usize],
            );
            let read = blocking(move || {
                File::open(path)?
                    .read_exact_at(&mut bytes, start)
                    .map(|()| Bytes::from(bytes))
            });
            read.await?.map_err(|error| {
                Error::new(
                    Code::Internal,
                    format!("cannot read {}: {error}", file.display()),
                )
            })
        };
        if size <= PART_SIZE {
            return self.put(key, part(0).await?).await;
        }
        let upload = writer.create_upload(key).await?;
        let stored = async {
            let mut parts = Vec::new();
            for (start, number) in (0..size).step_by(PART_SIZE as usize).zip(0..) {
                parts.push(
                    writer
                        .upload_part(&upload, number, part(start).await?)
                        .await?,
                );
            }
            Result::Ok(writer.complete_upload(&upload, &parts, &Absent).await?)
        };
        let stored = stored.await.map(drop);
        if stored.is_err()
            && let Err(error) = writer.abort_upload(&upload).await
        {
            tracing::warn!(%error, "parts of a failed backup remain in the store");
        }
        stored
    }

    /// Deletes the backup in `dir`, of which `files` is a subdirectory.
    pub async fn delete(&self, dir: &[u8], manifest: &[u8], files: &[u8]) -> Result<()> {
        let writer = writer(self.0)?;
        // First, so that the rest is no damaged backup.
        if let Some(version) = self.0.version(manifest).await? {
            writer.delete(manifest, &version).await?;
        }
        let mut pages = self.0.list(files, Depth::Directory);
        while let Some(page) = pages.try_next().await? {
            for object in page
                .objects
                .into_iter()
                .filter(|object| object.key != files)
            {
                writer.delete(&object.key, &object.fingerprint).await?;
            }
        }
        writer.remove_directory(files).await?;
        Ok(writer.remove_directory(dir).await?)
    }
}
