//! Copies objects that no store can copy itself, through this process.

use crate::{
    error::Result,
    under_store::UnderStore,
    writer::{PART_SIZE, Precondition, StoreWriter},
};
use bytes::{Bytes, BytesMut};
use forebay_types::Fingerprint;
use futures::TryStreamExt as _;

/// Copies the version `expected` of an object, with at most [`PART_SIZE`] bytes in memory.
pub async fn transfer(
    (source, from): (&dyn UnderStore, &[u8]),
    expected: &Fingerprint,
    (target, to): (&dyn StoreWriter, &[u8]),
    condition: &Precondition,
) -> Result<Fingerprint> {
    if expected.size <= PART_SIZE {
        return target
            .put(to, part(source, from, expected, 0).await?, condition)
            .await;
    }
    let upload = target.create_upload(to).await?;
    let stored = async {
        let mut parts = Vec::new();
        for number in 0..expected.size.div_ceil(PART_SIZE) {
            let bytes = part(source, from, expected, number * PART_SIZE).await?;
            parts.push(target.upload_part(&upload, number as u32, bytes).await?);
        }
        target.complete_upload(&upload, &parts, condition).await
    };
    let stored = stored.await;
    if stored.is_err()
        && let Err(error) = target.abort_upload(&upload).await
    {
        tracing::warn!(%error, "parts of a failed copy remain in the under store");
    }
    stored
}

/// Up to [`PART_SIZE`] bytes of an object from `start`.
pub(crate) async fn part(
    store: &dyn UnderStore,
    key: &[u8],
    expected: &Fingerprint,
    start: u64,
) -> Result<Bytes> {
    let length = PART_SIZE.min(expected.size - start);
    let mut part = BytesMut::with_capacity(length as usize);
    if length > 0 {
        let mut body = store
            .read(key, start..start + length, expected)
            .await?
            .bytes;
        while let Some(bytes) = body.try_next().await? {
            part.extend_from_slice(&bytes);
        }
    }
    Ok(part.freeze())
}
