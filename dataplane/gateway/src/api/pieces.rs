//! The body of a response, piece by piece.

use crate::wire::sendfile::{Files, MAX_PIECE};
use bytes::Bytes;
use forebay_client::Result;
use forebay_vfs::volume::objects::OpenObject;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use std::{ops::Range, sync::Arc};

/// Bytes that are read into memory at once.
pub(super) const BUFFER: u64 = 256 << 10;
/// A shorter response is read, and leaves with its headers in one packet.
const MIN_SENT_FILE: u64 = 32 << 10;
/// Pieces of a response that the worker fetches at the same time.
const AHEAD: usize = 4;
/// Clients ask for the rest of an object, and hang up when they have enough. So a response that is longer than the parts of
/// a download …
const LONG: u64 = 2 * MAX_PIECE;
/// … begins with pieces of this size, each fetched when the connection has taken the one before.
const FIRST_PIECES: u64 = 1 << 20;

pub(super) type Pieces = BoxStream<'static, Result<Bytes>>;

fn split(range: Range<u64>, length: u64) -> impl Iterator<Item = Range<u64>> {
    let end = range.end;
    range
        .step_by(length as usize)
        .map(move |start| start..end.min(start + length))
}

fn read(open: OpenObject, range: Range<u64>) -> Pieces {
    let read = move |piece| {
        let open = open.clone();
        async move { open.read(piece).await }
    };
    stream::iter(split(range, BUFFER)).then(read).boxed()
}

/// Has the first piece of a range cached.
pub(super) async fn fetch_start(open: &OpenObject, range: &Range<u64>) -> Result<()> {
    let length = if range.end - range.start > LONG {
        FIRST_PIECES
    } else {
        MAX_PIECE
    };
    open.cached(range.start..range.end.min(range.start + length))
        .await
        .map(drop)
}

/// Returns when the first piece is there. With `files`, cached bytes are placeholders.
pub(super) async fn start(
    open: OpenObject,
    range: Range<u64>,
    files: Option<Arc<Files>>,
) -> Result<Pieces> {
    let length = range.end - range.start;
    if length < MIN_SENT_FILE {
        return Ok(stream::iter([Ok(open.read(range).await?)]).boxed());
    }
    let fetch = move |piece: Range<u64>| {
        let open = open.clone();
        async move { Result::Ok((open.cached(piece.clone()).await?, open, piece)) }
    };
    let middle = range.start + if length > LONG { MAX_PIECE } else { 0 };
    let first = stream::iter(split(range.start..middle, FIRST_PIECES)).then(fetch.clone());
    let rest = stream::iter(split(middle..range.end, MAX_PIECE))
        .map(fetch)
        .buffered(AHEAD);
    let pieces =
        first
            .chain(rest)
            .map_ok(move |(file, open, piece)| match file.zip(files.as_ref()) {
                Some((file, files)) => stream::iter([Ok(files.placeholder(file, piece))]).boxed(),
                None => read(open, piece),
            });
    let mut pieces = pieces.try_flatten().boxed();
    let first = pieces.try_next().await?;
    Ok(stream::iter(first.map(Ok)).chain(pieces).boxed())
}
