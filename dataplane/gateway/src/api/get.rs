//! `GetObject` and `HeadObject`.

use super::{Answer, Api, conditions::Conditions, headers, target::require_null, timestamp};
use crate::{
    error,
    front::Exchange,
    wire::sendfile::{Files, MAX_PIECE},
};
use bytes::Bytes;
use forebay_client::Result;
use forebay_types::Code;
use forebay_vfs::volume::objects::{Object, OpenObject};
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use http::StatusCode;
use parking_lot::Mutex;
use s3s::{
    S3Request, S3Response, S3Result,
    dto::{self, ETag, StreamingBlob},
};
use std::{ops::Range, sync::Arc};

/// Bytes that are read into memory at once.
const BUFFER: u64 = 256 << 10;
/// A shorter response is read, and leaves with its headers in one packet.
const MIN_SENT_FILE: u64 = 32 << 10;
/// Pieces of a response that the worker fetches at the same time.
const AHEAD: usize = 4;
/// Attempts to read an object that is replaced at the same time.
const ATTEMPTS: usize = 4;

pub(super) type Pieces = BoxStream<'static, Result<Bytes>>;

/// The bytes that a request asks for.
fn wanted(object: &Object, range: Option<dto::Range>, part: Option<i32>) -> S3Result<Range<u64>> {
    if part.is_some_and(|number| number != 1) {
        return Err(error::custom(
            "InvalidPartNumber",
            StatusCode::RANGE_NOT_SATISFIABLE,
            "an object has one part",
        ));
    }
    let size = object.attr.size;
    Ok(range.map_or(Ok(0..size), |range| range.check(size))?)
}

fn content_range(object: &Object, range: &Range<u64>, is_asked: bool) -> Option<String> {
    (is_asked && !range.is_empty()).then(|| {
        format!(
            "bytes {}-{}/{}",
            range.start,
            range.end - 1,
            object.attr.size
        )
    })
}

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

/// With `files`, cached bytes are placeholders.
fn pieces(open: OpenObject, range: Range<u64>, files: Option<Arc<Files>>) -> Pieces {
    let cached = stream::iter(split(range, MAX_PIECE)).map(move |piece| {
        let open = open.clone();
        async move { Ok((open.cached(piece.clone()).await?, open, piece)) }
    });
    let pieces =
        cached
            .buffered(AHEAD)
            .map_ok(move |(file, open, piece)| match file.zip(files.as_ref()) {
                Some((file, files)) => stream::iter([Ok(files.placeholder(file, piece))]).boxed(),
                None => read(open, piece),
            });
    pieces.try_flatten().boxed()
}

impl Api {
    /// Finds an object, and starts to read the range that `choose` returns. An object that turns out to be replaced is looked
    /// up again; later, the stream fails.
    pub(super) async fn read(
        &self,
        exchange: &Exchange,
        (bucket, key): (&str, &str),
        choose: impl Fn(&Object) -> S3Result<Range<u64>>,
        files: Option<&Arc<Files>>,
    ) -> S3Result<(Object, Range<u64>, Pieces)> {
        let (bucket, mut attempts) = (self.bucket(exchange.key()?, bucket).await?, 0);
        loop {
            attempts += 1;
            let object = self.object(&bucket, key).await?;
            let range = choose(&object)?;
            let length = range.end - range.start;
            if attempts == 1 {
                // One piece is being sent while the next is read.
                exchange.reserve(length.min(2 * BUFFER) as u32)?;
            }
            let started = async {
                if length == 0 {
                    return Ok(stream::empty().boxed());
                }
                let open = self.objects.open(&object).await?;
                if length < MIN_SENT_FILE {
                    return Ok(stream::iter([Ok(open.read(range.clone()).await?)]).boxed());
                }
                let mut pieces = pieces(open, range.clone(), files.cloned());
                let first = pieces.try_next().await?;
                Result::Ok(stream::iter(first.map(Ok)).chain(pieces).boxed())
            };
            match started.await {
                Err(error) if error.code == Code::Stale && attempts < ATTEMPTS => {
                    self.objects.catch_up().await.map_err(error::from)?;
                }
                pieces => return Ok((object, range, pieces.map_err(error::from)?)),
            }
        }
    }
}

pub(super) async fn get(
    api: &Api,
    request: S3Request<dto::GetObjectInput>,
) -> Answer<dto::GetObjectOutput> {
    let (exchange, input) = (Exchange::of(&request.extensions), request.input);
    require_null(input.version_id.as_deref())?;
    let conditions = Conditions {
        if_match: input.if_match,
        if_none_match: input.if_none_match,
        if_modified_since: input.if_modified_since,
        if_unmodified_since: input.if_unmodified_since,
    };
    let choose = |object: &Object| {
        conditions.check(object)?;
        wanted(object, input.range, input.part_number)
    };
    let (object, range, pieces) = api
        .read(
            exchange,
            (&input.bucket, &input.key),
            choose,
            exchange.files(),
        )
        .await?;
    let overrides = [
        input.response_cache_control.as_deref(),
        input.response_content_disposition.as_deref(),
        input.response_content_encoding.as_deref(),
        input.response_content_language.as_deref(),
        input.response_content_type.as_deref(),
        None,
    ];
    let mut headers = headers::of_response(object.headers.as_deref(), overrides);
    if input.response_expires.is_some() {
        // `s3s` sets it.
        headers.remove(http::header::EXPIRES);
    }
    let pieces = pieces.inspect_err(|error| {
        tracing::debug!(%error, "closing a connection in the middle of a response");
    });
    // `s3s` wants a stream that is `Sync`.
    let pieces = Mutex::new(pieces);
    let pieces = stream::poll_fn(move |cx| pieces.lock().poll_next_unpin(cx));
    let output = dto::GetObjectOutput {
        accept_ranges: Some("bytes".to_owned()),
        body: Some(StreamingBlob::wrap(pieces)),
        content_length: Some((range.end - range.start) as i64),
        content_range: content_range(&object, &range, input.range.is_some()),
        last_modified: Some(timestamp(object.attr.mtime_ns)),
        e_tag: Some(ETag::Strong(object.etag)),
        ..dto::GetObjectOutput::default()
    };
    Ok(S3Response::with_headers(output, headers))
}

pub(super) async fn head(
    api: &Api,
    request: S3Request<dto::HeadObjectInput>,
) -> Answer<dto::HeadObjectOutput> {
    let (exchange, input) = (Exchange::of(&request.extensions), request.input);
    require_null(input.version_id.as_deref())?;
    let bucket = api.bucket(exchange.key()?, &input.bucket).await?;
    let object = api.object(&bucket, &input.key).await?;
    let conditions = Conditions {
        if_match: input.if_match,
        if_none_match: input.if_none_match,
        if_modified_since: input.if_modified_since,
        if_unmodified_since: input.if_unmodified_since,
    };
    conditions.check(&object)?;
    let range = wanted(&object, input.range, input.part_number)?;
    let headers = headers::of_response(object.headers.as_deref(), [None; 6]);
    let output = dto::HeadObjectOutput {
        accept_ranges: Some("bytes".to_owned()),
        content_length: Some((range.end - range.start) as i64),
        content_range: content_range(&object, &range, input.range.is_some()),
        last_modified: Some(timestamp(object.attr.mtime_ns)),
        e_tag: Some(ETag::Strong(object.etag)),
        ..dto::HeadObjectOutput::default()
    };
    Ok(S3Response::with_headers(output, headers))
}
