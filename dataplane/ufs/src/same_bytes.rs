//! Compares objects whose fingerprints say nothing about their bytes.

use crate::{error::Result, under_store::UnderStore, writer::PART_SIZE};
use bytes::{Bytes, BytesMut};
use forebay_types::Fingerprint;
use futures::TryStreamExt as _;

/// A store, a key, and a version of that object.
type Version<'a> = (&'a dyn UnderStore, &'a [u8], &'a Fingerprint);

/// Compares two objects byte by byte.
pub async fn has_same_bytes(one: Version<'_>, other: Version<'_>) -> Result<bool> {
    if one.2.size != other.2.size {
        return Ok(false);
    }
    for start in (0..one.2.size).step_by(PART_SIZE as usize) {
        if read_part(one.0, one.1, one.2, start).await?
            != read_part(other.0, other.1, other.2, start).await?
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Up to [`PART_SIZE`] bytes of an object from `start`.
pub(crate) async fn read_part(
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
