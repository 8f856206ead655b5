//! One version of an object or scratch file, as a copy reads it.

use crate::{engine::Engine, source::from_ufs, upload::object::put};
use bytes::Bytes;
use forebay_client::{Error, Result};
use forebay_proto::v1::LocalPut;
use forebay_types::{Code, FileRef, object::Receipt};
use forebay_ufs::{Content, Description, Detail, LargePart, PART_SIZE, UnderStore};
use futures::{
    StreamExt as _, TryFutureExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use std::{ops::Range, sync::Arc};

pub(super) struct Object<'a> {
    pub(super) engine: &'a Arc<Engine>,
    /// `None` in a scratch mount.
    pub(super) store: Option<Arc<dyn UnderStore>>,
    pub(super) file: FileRef,
}

/// A range in steps of `size` bytes.
pub(super) fn steps(range: Range<u64>, size: u64) -> impl Iterator<Item = Range<u64>> + Send {
    let end = range.end;
    range
        .step_by(size as usize)
        .map(move |start| start..end.min(start + size))
}

impl Object<'_> {
    pub(super) async fn describe(&self) -> Result<Description> {
        let Some(store) = &self.store else {
            return Ok(Description::default());
        };
        store
            .describe(&self.file.key, Some(&self.file.fingerprint), Detail::All)
            .await
            .map_err(|error| match error.code {
                Code::NotFound => Error::new(Code::Stale, error.message),
                _ => from_ufs(&error),
            })
    }

    pub(super) fn pieces(&self, range: Range<u64>) -> BoxStream<'_, Result<Bytes>> {
        match &self.store {
            Some(store) if !range.is_empty() => {
                let body = store.read(&self.file.key, range, &self.file.fingerprint);
                let pieces = body.map_ok(|body| body.bytes).try_flatten_stream();
                pieces.map_err(|error| from_ufs(&error)).boxed()
            }
            _ => stream::iter(steps(range, PART_SIZE))
                .then(|range| self.engine.read(&self.file, range))
                .boxed(),
        }
    }

    /// Reads up to [`PART_SIZE`] bytes; also returns their CRC32C.
    pub(super) async fn read(&self, range: Range<u64>) -> Result<(Bytes, u32)> {
        let mut buffer = self.engine.drafts.buffers.take(range.end - range.start);
        let (mut pieces, mut free, mut sum) = (self.pieces(range), &mut buffer.bytes[..], 0);
        let wrong = || {
            Error::new(
                Code::Unavailable,
                "the source sent another number of bytes than requested",
            )
        };
        while let Some(piece) = pieces.try_next().await? {
            free.split_off_mut(..piece.len())
                .ok_or_else(wrong)?
                .copy_from_slice(&piece);
            sum = crc32c::crc32c_append(sum, &piece);
        }
        if !free.is_empty() {
            return Err(wrong());
        }
        Ok((Bytes::from_owner(buffer), sum))
    }

    /// The CRC32C of a range of any length.
    pub(super) async fn checksum(&self, range: Range<u64>) -> Result<u32> {
        let (mut pieces, mut sum) = (self.pieces(range), 0);
        while let Some(piece) = pieces.try_next().await? {
            sum = crc32c::crc32c_append(sum, &piece);
        }
        Ok(sum)
    }

    /// Stores a range for the client of a gateway. The target verifies its checksum.
    pub(super) async fn put(
        &self,
        range: Range<u64>,
        target: &dyn UnderStore,
        to: LocalPut,
    ) -> Result<Receipt> {
        let (length, original) = (range.end - range.start, self.describe().await?);
        let _room = self.engine.uploads.upload_room(length.min(PART_SIZE)).await;
        if length > PART_SIZE {
            return put(
                target,
                to,
                Content::Large(&Slice(self, range)),
                Some(&original),
            )
            .await;
        }
        put(
            target,
            to,
            Content::Whole(self.read(range).await?.0),
            Some(&original),
        )
        .await
    }
}

/// A part of an object that does not fit in memory.
pub(super) struct Slice<'a>(pub(super) &'a Object<'a>, pub(super) Range<u64>);

impl LargePart for Slice<'_> {
    fn length(&self) -> u64 {
        self.1.end - self.1.start
    }

    fn pieces(&self) -> BoxStream<'_, forebay_ufs::Result<Bytes>> {
        let pieces = self.0.pieces(self.1.clone());
        pieces
            .map_err(|error| forebay_ufs::Error::new(error.code, error.message))
            .boxed()
    }
}
