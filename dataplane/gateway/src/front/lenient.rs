//! Requests that S3 takes, and `s3s` does not. It checks their signatures as they are, and then gets them a second time
//! without a signature, in a form that it can read.

use super::{Exchange, screen::parameters};
use crate::{access::noting_key, api::ahead::Ahead};
use forebay_types::object::{METADATA, TAGGING, is_content};
use http::{
    Extensions, HeaderMap, HeaderName, HeaderValue, Method, Request, Response, Uri,
    header::{AUTHORIZATION, EXPIRES},
    request::Parts,
};
use s3s::{
    Body, S3Request, S3Response, S3Result, TrailingHeaders,
    dto::{CopySource, ParseCopySourceError},
    region::Region,
    route::S3Route,
    s3_error,
    service::S3Service,
};

const COPY_SOURCE: &str = "x-amz-copy-source";

/// What the headers start with that a presigned URL may have in its query.
const HOISTED: [&str; 4] = [METADATA, TAGGING, COPY_SOURCE, "x-amz-metadata-directive"];

/// What the first pass has found out.
pub(crate) struct Verified {
    pub(super) key: String,
    /// Headers of the object that `s3s` cannot read.
    pub(crate) withheld: HeaderMap,
    pub(crate) trailers: Option<TrailingHeaders>,
    /// The key in `x-amz-copy-source` starts with the real bucket.
    pub(crate) has_wrapped_source: bool,
}

/// Wraps the source of a copy whose bucket has a name that only `s3s` refuses, such as `db`.
fn wrapped_source(headers: &HeaderMap) -> Option<HeaderValue> {
    let source = headers.get(COPY_SOURCE)?.to_str().ok()?;
    let Err(ParseCopySourceError::InvalidBucketName) = CopySource::parse(source) else {
        return None;
    };
    format!("any/{source}").try_into().ok()
}

/// The route of the first pass.
pub(super) struct Lenient {
    pub(super) second: S3Service,
    pub(super) ahead: Ahead,
}

/// `Expires` need not be a date, nor any of them ASCII.
fn is_withheld((name, value): &(&HeaderName, &HeaderValue)) -> bool {
    *name == EXPIRES || (!value.as_bytes().is_ascii() && is_content(name.as_str()))
}

fn hoisted(uri: &Uri) -> impl Iterator<Item = (HeaderName, HeaderValue)> {
    parameters(uri.query().unwrap_or_default()).filter_map(|[name, value]| {
        let name = HeaderName::try_from(&*name)
            .ok()
            .filter(|name| HOISTED.iter().any(|start| name.as_str().starts_with(start)))?;
        Some((name, HeaderValue::from_bytes(value.as_bytes()).ok()?))
    })
}

pub(super) async fn call(service: &S3Service, head: Parts, body: Body) -> S3Result<Response<Body>> {
    let response = service.call(Request::from_parts(head, body)).await;
    response.map_err(|_| s3_error!(InternalError, "the response cannot be encoded"))
}

/// Prepares the second pass of a request that the key with this ID has signed.
pub(super) fn unsign(
    head: &mut Parts,
    key: String,
    trailers: Option<TrailingHeaders>,
) -> S3Result<()> {
    for (name, value) in hoisted(&head.uri) {
        head.headers.entry(name).or_insert(value);
    }
    let wrapped = wrapped_source(&head.headers);
    let has_wrapped_source = wrapped.is_some();
    if let Some(source) = wrapped {
        head.headers.insert(COPY_SOURCE, source);
    }
    let withheld: HeaderMap = head
        .headers
        .iter()
        .filter(is_withheld)
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    for name in withheld.keys().chain([&AUTHORIZATION]) {
        head.headers.remove(name);
    }
    let query = head.uri.query().unwrap_or_default().split('&');
    let query: Vec<_> = query
        .filter(|pair| !pair.starts_with("X-Amz-Signature="))
        .collect();
    head.uri = format!("{}?{}", head.uri.path(), query.join("&"))
        .parse()
        .map_err(|_| s3_error!(InvalidURI))?;
    Exchange::of(&head.extensions)
        .verified
        .get_or_init(|| Verified {
            key,
            withheld,
            trailers,
            has_wrapped_source,
        });
    Ok(())
}

/// Whether a request is signed for a region such as `US`, whose name `s3s` refuses. Only `s3s` can read chunks, so a request
/// with those does not count.
pub(super) fn has_odd_region(head: &Parts, region: &str) -> bool {
    !region.is_empty()
        && region.parse::<Region>().is_err()
        && head
            .headers
            .get("x-amz-content-sha256")
            .is_none_or(|hash| !hash.as_bytes().starts_with(b"STREAMING"))
}

/// The first pass of such a request, without its body. Returns the ID of its key, or the refusal of its signature.
pub(super) async fn verify(
    service: &S3Service,
    head: &Parts,
) -> S3Result<Result<String, Response<Body>>> {
    let (refusal, key) = noting_key(call(service, head.clone(), Body::empty())).await;
    let refusal = refusal?;
    // `s3s` looks at the region only after it has accepted the signature. Text of the client cannot contain `<`.
    let is_of_region = refusal.body().bytes().is_some_and(|it| {
        String::from_utf8_lossy(&it).contains("<Message>invalid credential region:")
    });
    Ok(key.filter(|_| is_of_region).ok_or(refusal))
}

#[async_trait::async_trait]
impl S3Route for Lenient {
    fn is_match(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
        extensions: &mut Extensions,
    ) -> bool {
        let is_odd = || {
            headers.iter().any(|header| is_withheld(&header))
                || hoisted(uri).next().is_some()
                || wrapped_source(headers).is_some()
        };
        // A service has only one route.
        matches!(*method, Method::PUT | Method::POST)
            && (is_odd() || self.ahead.is_match(method, uri, headers, extensions))
    }

    async fn call(&self, request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        let key = request.credentials.ok_or_else(super::unsigned)?.access_key;
        let mut head = Request::new(()).into_parts().0;
        (head.method, head.uri, head.headers, head.extensions) = (
            request.method,
            request.uri,
            request.headers,
            request.extensions,
        );
        unsign(&mut head, key, request.trailing_headers)?;
        let (head, body) = call(&self.second, head, request.input).await?.into_parts();
        let mut response = S3Response::with_status(body, head.status);
        response.headers = head.headers;
        Ok(response)
    }
}
