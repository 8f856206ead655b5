//! Uploads by the leader itself, of bytes that no worker may have: backups, and clones of isolated Datasets.

use super::Runner;
use crate::error::Result;
use bytes::Bytes;
use forebay_types::{FileRef, Fingerprint, MountId};
use forebay_ufs::{
    Content, Description, Detail, LargePart, NewObject, PART_SIZE, PartContent, Precondition,
    PropertiesFrom, StoreWriter, writer_of,
};
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream::BoxStream};
use std::ops::Range;

/// Bytes that all clones hold in memory.
pub(super) const ROOM: usize = 4 * PART_SIZE as usize;

type Pieces<'a> = BoxStream<'a, forebay_ufs::Result<Bytes>>;

/// A function that reads a file, and some bytes of that.
struct Slice<'a>(&'a (dyn Fn(Range<u64>) -> Pieces<'a> + Sync), Range<u64>);

impl LargePart for Slice<'_> {
    fn length(&self) -> u64 {
        self.1.end - self.1.start
    }

    fn pieces(&self) -> Pieces<'_> {
        self.0(self.1.clone())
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

pub(super) async fn upload<'a>(
    (read, size): (&'a (dyn Fn(Range<u64>) -> Pieces<'a> + Sync), u64),
    original: &Description,
    (target, key): (&dyn StoreWriter, &[u8]),
    condition: &Precondition,
) -> Result<Fingerprint> {
    if size <= PART_SIZE {
        let content = Slice(read, 0..size).whole().await?;
        let copy = NewObject::new(key, content, condition).copy_of(original);
        return Ok(target.put(copy).await?.content);
    }
    let part_size = target.capabilities().limits.part_size(size)?;
    let upload = &target
        .create_upload(key, PropertiesFrom::Original(original))
        .await?;
    let stored = async {
        let mut parts = Vec::new();
        for (start, number) in (0..size).step_by(part_size as usize).zip(1..) {
            let slice = Slice(read, start..size.min(start + part_size));
            let content = if part_size == PART_SIZE {
                Content::Whole(slice.whole().await?)
            } else {
                Content::Large(&slice)
            };
            parts.push(
                target
                    .upload_part(upload, number, PartContent::Sent(content))
                    .await?,
            );
        }
        target
            .complete_upload(upload, &parts, Some(condition))
            .await
    };
    let stored = stored.await;
    if stored.is_err()
        && let Err(error) = target.abort_upload(upload).await
    {
        tracing::warn!(%error, "parts of a failed upload remain in the under store");
    }
    Ok(stored?.version)
}

impl Runner {
    pub(super) async fn relay(
        &self,
        file: &FileRef,
        (mount, key): (MountId, &[u8]),
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let _room = self
            .room
            .acquire_many(file.size().min(PART_SIZE) as u32)
            .await;
        let source = &*self.mounts.store(file.mount)?;
        let target = &*self.mounts.store(mount)?;
        let read = |range| {
            source
                .read(&file.key, range, &file.fingerprint)
                .map_ok(|body| body.bytes)
                .try_flatten_stream()
                .boxed()
        };
        let original = source
            .describe(&file.key, Some(&file.fingerprint), Detail::All)
            .await?;
        upload(
            (&read, file.size()),
            &original,
            (writer_of(target)?, key),
            condition,
        )
        .await
    }
}
