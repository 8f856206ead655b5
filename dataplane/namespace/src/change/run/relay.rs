//! Passes the files of a clone through the leader. No pod uses the new volume yet, so no worker has a ticket for it.

use super::{Runner, writer};
use crate::error::Result;
use bytes::Bytes;
use forebay_types::{FileRef, Fingerprint, MountId};
use forebay_ufs::{LargePart, PART_SIZE, Precondition, UnderStore};
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream::BoxStream};
use std::ops::Range;

/// Bytes that all clones hold in memory.
pub(super) const ROOM: usize = 4 * PART_SIZE as usize;

/// Some bytes of a file.
struct Slice<'a>(&'a dyn UnderStore, &'a FileRef, Range<u64>);

impl LargePart for Slice<'_> {
    fn length(&self) -> u64 {
        self.2.end - self.2.start
    }

    fn pieces(&self) -> BoxStream<'_, forebay_ufs::Result<Bytes>> {
        let body = self
            .0
            .read(&self.1.key, self.2.clone(), &self.1.fingerprint);
        body.map_ok(|body| body.bytes).try_flatten_stream().boxed()
    }
}

impl Slice<'_> {
    async fn whole(&self) -> forebay_ufs::Result<Bytes> {
        let mut all = Vec::with_capacity(self.length() as usize);
        if self.length() > 0 {
            let mut pieces = self.pieces();
            while let Some(piece) = pieces.try_next().await? {
                all.extend_from_slice(&piece);
            }
        }
        Ok(all.into())
    }
}

impl Runner {
    pub(super) async fn relay(
        &self,
        file: &FileRef,
        (mount, key): (MountId, &[u8]),
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let size = file.fingerprint.size;
        let _room = self.room.acquire_many(size.min(PART_SIZE) as u32).await;
        let (source, target) = (
            &*self.mounts.store(file.mount)?,
            &*self.mounts.store(mount)?,
        );
        let (target, original) = (writer(target)?, &source.describe(&file.key).await?);
        if size <= PART_SIZE {
            let content = Slice(source, file, 0..size).whole().await?;
            return Ok(target.put_with(key, content, original, condition).await?);
        }
        let part_size = target.limits().part_size(size)?;
        let upload = &target.create_upload_with(key, original).await?;
        let stored = async {
            let mut parts = Vec::new();
            for (start, number) in (0..size).step_by(part_size as usize).zip(0..) {
                let slice = Slice(source, file, start..size.min(start + part_size));
                parts.push(if part_size == PART_SIZE {
                    target
                        .upload_part(upload, number, slice.whole().await?)
                        .await?
                } else {
                    target.upload_large_part(upload, number, &slice).await?
                });
            }
            target.complete_upload(upload, &parts, condition).await
        };
        let stored = stored.await;
        if stored.is_err()
            && let Err(error) = target.abort_upload(upload).await
        {
            tracing::warn!(%error, "parts of a failed copy remain in the under store");
        }
        Ok(stored?)
    }
}
