//! Copies objects that no store can copy itself, through this process.

use crate::{
    error::Result,
    under_store::{Object, UnderStore},
    writer::{LargePart, PART_SIZE, Precondition, StoreWriter, Upload},
};
use bytes::{Bytes, BytesMut};
use forebay_types::Fingerprint;
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream::BoxStream};
use std::ops::Range;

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
    let part_size = target.limits().part_size(expected.size)?;
    let upload = target.create_upload(to).await?;
    send_parts(
        (source, from),
        expected,
        (target, upload, part_size),
        condition,
    )
    .await
}

/// The same to a free key of the same store. A large object keeps its properties; the store copies small ones itself.
pub(crate) async fn transfer_within(
    store: &dyn UnderStore,
    writer: &dyn StoreWriter,
    object: &Object,
    to: &[u8],
) -> Result<Fingerprint> {
    let (from, version, condition) = (
        (store, &object.key[..]),
        &object.fingerprint,
        &Precondition::Absent,
    );
    if version.size <= PART_SIZE {
        return transfer(from, version, (writer, to), condition).await;
    }
    let part_size = writer.limits().part_size(version.size)?;
    let upload = writer.create_copy(to, &object.key).await?;
    send_parts(from, version, (writer, upload, part_size), condition).await
}

/// Some bytes of an object.
struct Slice<'a> {
    store: &'a dyn UnderStore,
    key: &'a [u8],
    version: &'a Fingerprint,
    range: Range<u64>,
}

impl LargePart for Slice<'_> {
    fn length(&self) -> u64 {
        self.range.end - self.range.start
    }

    fn pieces(&self) -> BoxStream<'_, Result<Bytes>> {
        let body = self.store.read(self.key, self.range.clone(), self.version);
        body.map_ok(|body| body.bytes).try_flatten_stream().boxed()
    }
}

async fn send_parts(
    (store, key): (&dyn UnderStore, &[u8]),
    version: &Fingerprint,
    (target, upload, part_size): (&dyn StoreWriter, Upload, u64),
    condition: &Precondition,
) -> Result<Fingerprint> {
    let stored = async {
        let mut parts = Vec::new();
        for (start, number) in (0..version.size).step_by(part_size as usize).zip(0..) {
            parts.push(if part_size == PART_SIZE {
                target
                    .upload_part(&upload, number, part(store, key, version, start).await?)
                    .await?
            } else {
                let range = start..version.size.min(start + part_size);
                target
                    .upload_large_part(
                        &upload,
                        number,
                        &Slice {
                            store,
                            key,
                            version,
                            range,
                        },
                    )
                    .await?
            });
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

/// A store, a key, and a version of that object.
type Version<'a> = (&'a dyn UnderStore, &'a [u8], &'a Fingerprint);

/// Compares two objects byte by byte.
pub(crate) async fn has_same_bytes(one: Version<'_>, other: Version<'_>) -> Result<bool> {
    if one.2.size != other.2.size {
        return Ok(false);
    }
    for start in (0..one.2.size).step_by(PART_SIZE as usize) {
        if part(one.0, one.1, one.2, start).await? != part(other.0, other.1, other.2, start).await?
        {
            return Ok(false);
        }
    }
    Ok(true)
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
