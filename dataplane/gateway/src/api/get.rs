//! `GetObject`, `HeadObject` and `GetObjectAttributes`.

use super::{
    Answer, Api,
    conditions::Conditions,
    headers,
    pieces::{self, BUFFER, Pieces},
    target::require_null,
    timestamp,
};
use crate::{error, front::Exchange};
use forebay_client::Error;
use forebay_types::Code;
use forebay_vfs::{
    Served,
    volume::objects::{Description, Object},
};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, future::try_join, stream};
use http::{StatusCode, header::CONTENT_RANGE};
use parking_lot::Mutex;
use s3s::{
    S3Request, S3Response, S3Result,
    dto::{self, ETag, StreamingBlob},
    s3_error,
};
use std::{ops::Range, pin::pin};

/// Attempts to read an object that is replaced at the same time.
const ATTEMPTS: usize = 8;

/// What a request asks of an object.
#[derive(Default)]
struct Read {
    conditions: Conditions,
    range: Option<dto::Range>,
    part: Option<i32>,
    has_body: bool,
}

struct Found {
    object: Object,
    description: Description,
    range: Range<u64>,
    pieces: Pieces,
}

impl Read {
    fn range(&self, size: u64) -> S3Result<Range<u64>> {
        if self.part.is_some_and(|number| number != 1) {
            return Err(error::custom(
                "InvalidPartNumber",
                StatusCode::RANGE_NOT_SATISFIABLE,
                "an object has one part",
            ));
        }
        self.range
            .map_or(Ok(0..size), |range| range.check(size))
            .map_err(|_| {
                let mut error = s3_error!(
                    InvalidRange,
                    "the range starts beyond the end of the object"
                );
                error.set_headers(
                    format!("bytes */{size}")
                        .parse()
                        .into_iter()
                        .map(|all| (CONTENT_RANGE, all))
                        .collect(),
                );
                error
            })
    }

    fn content_range(&self, Found { object, range, .. }: &Found) -> Option<String> {
        let is_asked = self.range.is_some() || self.part.is_some();
        (is_asked && !range.is_empty()).then(|| {
            format!(
                "bytes {}-{}/{}",
                range.start,
                range.end - 1,
                object.attr.size
            )
        })
    }
}

impl Api {
    /// Finds an object, and starts to read it. One that turns out to be replaced is looked up again; later, the stream fails.
    async fn read(
        &self,
        exchange: &Exchange,
        (bucket, key): (&str, &str),
        read: &Read,
    ) -> S3Result<Found> {
        let bucket = self.bucket(exchange.key()?, bucket).await?;
        let mut attempts = 0;
        loop {
            attempts += 1;
            let (path, object) = self.object(&bucket, exchange.key()?, key).await?;
            match self.try_read(exchange, &path, object, read).await {
                Err(error) if error.code == Code::Stale && attempts < ATTEMPTS => {
                    self.objects.catch_up().await.map_err(error::from)?;
                }
                Err(mut error) if error.code == Code::Stale => {
                    error.message =
                        format!("'{key}' keeps changing, or the store has lost its frozen version");
                    return Err(error::from(error));
                }
                found => {
                    let found = found.map_err(error::from)??;
                    if bucket.is_writable() {
                        if read.has_body {
                            self.reads
                                .served
                                .note(&path, Served::ANYBODY, found.object.attr.ino);
                        } else {
                            self.reads
                                .swap_provisional(&path, found.description.is_provisional);
                        }
                    }
                    return Ok(found);
                }
            }
        }
    }

    /// The inner error is a refusal of the request.
    async fn try_read(
        &self,
        exchange: &Exchange,
        path: &str,
        object: Object,
        read: &Read,
    ) -> Result<S3Result<Found>, Error> {
        let mut checked = Ok(());
        if read.conditions.are_set() {
            checked = read.conditions.check(
                &object.etag,
                object.attr.ino,
                self.objects.describe(path, &object).await?.uploaded_ns,
            );
        }
        let range = match checked.and_then(|()| read.range(object.attr.size)) {
            Ok(range) => range,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let length = if read.has_body {
            range.end - range.start
        } else {
            0
        };
        // One piece is being sent while the next is read. The minimum limits the files that are open.
        if let Err(refusal) = exchange
            .reserve(if length == 0 {
                0
            } else {
                length.clamp(BUFFER / 2, 2 * BUFFER) as u32
            })
            .await
        {
            return Ok(Err(refusal));
        }
        let open = if length > 0 {
            Some(self.objects.open(&object).await?)
        } else {
            None
        };
        let mut describe = pin!(self.objects.describe(path, &object));
        let description = match ((&mut describe).now_or_never(), &open) {
            (Some(known), _) => known?,
            (None, Some(open)) => {
                Box::pin(try_join(describe, pieces::fetch_start(open, &range)))
                    .await?
                    .0
            }
            (None, None) => describe.await?,
        };
        // Only now, because a placeholder that is dropped ends its connection.
        let pieces = match open {
            Some(open) => pieces::start(open, range.clone(), exchange.files().cloned()).await?,
            None => stream::empty().boxed(),
        };
        Ok(Ok(Found {
            object: object.clone(),
            description,
            range,
            pieces,
        }))
    }
}

pub(super) async fn get(
    api: &Api,
    request: S3Request<dto::GetObjectInput>,
) -> Answer<dto::GetObjectOutput> {
    let exchange = Exchange::of(&request.extensions);
    let input = request.input;
    require_null(input.version_id.as_deref())?;
    let conditions = Conditions {
        if_match: input.if_match,
        if_none_match: input.if_none_match,
        if_modified_since: input.if_modified_since,
        if_unmodified_since: input.if_unmodified_since,
    };
    let read = Read {
        conditions,
        range: input.range,
        part: input.part_number,
        has_body: true,
    };
    let found = api
        .read(exchange, (&input.bucket, &input.key), &read)
        .await?;
    let headers = headers::of_response(
        &found.description.headers,
        request.uri.query().unwrap_or_default(),
    );
    let content_range = read.content_range(&found);
    let pieces = found.pieces.inspect_err(|error| {
        tracing::debug!(%error, "closing a connection in the middle of a response");
    });
    // `s3s` wants a stream that is `Sync`.
    let pieces = Mutex::new(pieces);
    let pieces = stream::poll_fn(move |cx| pieces.lock().poll_next_unpin(cx));
    let output = dto::GetObjectOutput {
        body: Some(StreamingBlob::wrap(pieces)),
        content_range,
        accept_ranges: Some("bytes".to_owned()),
        content_length: Some((found.range.end - found.range.start) as i64),
        last_modified: Some(timestamp(found.description.uploaded_ns)),
        e_tag: Some(ETag::Strong(found.object.etag)),
        ..dto::GetObjectOutput::default()
    };
    Ok(S3Response::with_headers(output, headers))
}

pub(super) async fn head(
    api: &Api,
    request: S3Request<dto::HeadObjectInput>,
) -> Answer<dto::HeadObjectOutput> {
    let exchange = Exchange::of(&request.extensions);
    let input = request.input;
    require_null(input.version_id.as_deref())?;
    let conditions = Conditions {
        if_match: input.if_match,
        if_none_match: input.if_none_match,
        if_modified_since: input.if_modified_since,
        if_unmodified_since: input.if_unmodified_since,
    };
    let read = Read {
        conditions,
        range: input.range,
        part: input.part_number,
        has_body: false,
    };
    let found = api
        .read(exchange, (&input.bucket, &input.key), &read)
        .await?;
    let headers = headers::of_response(
        &found.description.headers,
        request.uri.query().unwrap_or_default(),
    );
    let output = dto::HeadObjectOutput {
        content_range: read.content_range(&found),
        accept_ranges: Some("bytes".to_owned()),
        content_length: Some((found.range.end - found.range.start) as i64),
        last_modified: Some(timestamp(found.description.uploaded_ns)),
        e_tag: Some(ETag::Strong(found.object.etag)),
        ..dto::HeadObjectOutput::default()
    };
    Ok(S3Response::with_headers(output, headers))
}

pub(super) async fn attributes(
    api: &Api,
    request: S3Request<dto::GetObjectAttributesInput>,
) -> Answer<dto::GetObjectAttributesOutput> {
    let exchange = Exchange::of(&request.extensions);
    let input = request.input;
    require_null(input.version_id.as_deref())?;
    let found = api
        .read(exchange, (&input.bucket, &input.key), &Read::default())
        .await?;
    let wants = |name| {
        input
            .object_attributes
            .iter()
            .flat_map(|list| list.as_str().split(','))
            .any(|it| it.trim() == name)
    };
    Ok(S3Response::new(dto::GetObjectAttributesOutput {
        last_modified: Some(timestamp(found.description.uploaded_ns)),
        object_size: wants("ObjectSize").then_some(found.object.attr.size as i64),
        storage_class: wants("StorageClass")
            .then(|| dto::StorageClass::from_static(dto::StorageClass::STANDARD)),
        e_tag: wants("ETag").then_some(ETag::Strong(found.object.etag)),
        ..dto::GetObjectAttributesOutput::default()
    }))
}
