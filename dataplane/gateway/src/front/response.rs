//! What a response needs beyond that of `s3s`.

use bytes::Bytes;
use futures::{StreamExt as _, future::BoxFuture, stream};
use http::{
    HeaderValue, Response, StatusCode,
    header::{CONTENT_RANGE, CONTENT_TYPE},
};
use http_body_util::StreamBody;
use hyper::body::Frame;
use s3s::Body;
use std::{
    hash::{BuildHasher as _, RandomState},
    io,
    time::Duration,
};
use tokio::time::timeout;

/// The operations that take as long as their objects are large, …
pub(super) const SLOW: [&str; 3] = ["CompleteMultipartUpload", "CopyObject", "UploadPartCopy"];
/// … and the longest silence that their clients have to bear.
pub(super) const SILENCE: Duration = Duration::from_secs(10);
const DECLARATION: &str = r#"<?xml version="1.0" encoding="UTF-8"?>"#;

/// Also gives a refusal the ID that clients quote, and logs it with that.
pub(super) fn complete(mut response: Response<Body>, operation: &str) -> Response<Body> {
    let is_refusal = response.status().as_u16() >= 400;
    let Some(document) = (is_refusal || operation == "GetObjectAttributes")
        .then(|| response.body().bytes())
        .flatten()
    else {
        return response;
    };
    let document = String::from_utf8_lossy(&document);
    if !is_refusal {
        // Only here an ETag has no quotes.
        return response.map(|_| {
            document
                .replace("<ETag>\"", "<ETag>")
                .replace("\"</ETag>", "</ETag>")
                .into()
        });
    }
    let size = response
        .headers()
        .get(CONTENT_RANGE)
        .and_then(|range| range.to_str().ok()?.strip_prefix("bytes */"));
    let size = size.map_or_default(|size| format!("<ActualObjectSize>{size}</ActualObjectSize>"));
    let id = RandomState::new().hash_one(0);
    let document = document.replace(
        "</Error>",
        &format!("{size}<RequestId>{id}</RequestId></Error>"),
    );
    tracing::debug!(document, "refused a request");
    response.headers_mut().insert("x-amz-request-id", id.into());
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    response.map(|_| document.into())
}

/// Says `200` now, as S3 does, and sends blanks until the document of the real response follows. If that is a refusal, the
/// body does not end, because some clients would take it for a success, and delete the source of their copy.
pub(super) fn early(real: BoxFuture<'static, Response<Body>>) -> Response<Body> {
    let rest = stream::unfold(Some(real), async |real| {
        let mut real = real?;
        let Ok(response) = timeout(SILENCE / 2, &mut real).await else {
            return Some((Ok(Bytes::from_static(b" ")), Some(real)));
        };
        let document = response.body().bytes().unwrap_or_default();
        if response.status() != StatusCode::OK {
            tracing::warn!(document = %String::from_utf8_lossy(&document), "a long request has failed; closing its connection");
            return Some((Err(io::Error::other("the request has failed")), None));
        }
        let start = if document.starts_with(DECLARATION.as_bytes()) {
            DECLARATION.len()
        } else {
            0
        };
        Some((Ok(document.slice(start..)), None))
    });
    let frames = stream::iter([Ok(DECLARATION.into())])
        .chain(rest)
        .map(|piece| piece.map(Frame::data));
    let mut response = Response::new(Body::http_body_unsync(StreamBody::new(frames.boxed())));
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    response
}
