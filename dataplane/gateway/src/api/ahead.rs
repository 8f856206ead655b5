//! `POST /BUCKET?forebay-ahead`: has objects cached that the client will read soon. The body has their keys, each
//! percent-encoded on a line of its own.

use super::Api;
use crate::front::{Exchange, MAX_DOCUMENT};
use http::{Extensions, HeaderMap, Method, StatusCode, Uri};
use percent_encoding::percent_decode;
use s3s::{Body, S3Request, S3Response, S3Result, route::S3Route, s3_error};

const MAX_KEYS: usize = 1_024;

pub(crate) struct Ahead(pub(crate) Api);

fn decode(text: &[u8]) -> String {
    percent_decode(text).decode_utf8_lossy().into_owned()
}

#[async_trait::async_trait]
impl S3Route for Ahead {
    fn is_match(&self, method: &Method, uri: &Uri, _: &HeaderMap, _: &mut Extensions) -> bool {
        let mut parameters = uri.query().unwrap_or_default().split('&');
        method == Method::POST
            && parameters.any(|it| matches!(it, "forebay-ahead" | "forebay-ahead="))
    }

    async fn check_access(&self, request: &mut S3Request<Body>) -> S3Result<()> {
        Exchange::of(&request.extensions).admit(request.credentials.as_ref(), "")
    }

    async fn call(&self, mut request: S3Request<Body>) -> S3Result<S3Response<Body>> {
        let name = decode(request.uri.path().trim_matches('/').as_bytes());
        let bucket = self
            .0
            .bucket(Exchange::of(&request.extensions).key()?, &name)
            .await?;
        let body = request.input.store_all_limited(MAX_DOCUMENT).await;
        let body = body.map_err(|_| {
            s3_error!(
                IncompleteBody,
                "the body is damaged, or longer than {MAX_DOCUMENT} bytes"
            )
        })?;
        let lines = body.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
        let keys: Vec<_> = lines
            .filter(|line| !line.is_empty())
            .take(MAX_KEYS + 1)
            .map(decode)
            .collect();
        if keys.len() > MAX_KEYS {
            return Err(s3_error!(
                InvalidArgument,
                "one request names at most {MAX_KEYS} keys"
            ));
        }
        let paths = keys
            .iter()
            .filter_map(|key| Some(bucket.place(key, false).ok()?.path));
        self.0.objects.ahead(paths.collect()).await;
        Ok(S3Response::with_status(
            Body::empty(),
            StatusCode::NO_CONTENT,
        ))
    }
}
