//! Receives what stores post about their changes: the token, the limits and the status codes that
//! `forebay local` and the operator share. The leader reads the body.

use axum::{
    BoxError,
    body::{Body, Bytes, HttpBody},
    http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use forebay_types::Code;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use ring::digest::{Digest, SHA256, digest};
use std::{ops::RangeInclusive, time::Duration};
use tokio::{sync::Semaphore, time::timeout};

/// Largest body, in bytes.
pub const MAX_BODY: usize = 1 << 20;

/// Total size of the bodies that are read or delivered at the same time.
const MAX_BUFFERED: usize = 32 * MAX_BODY;

/// Time for a request, from its header to the answer.
const TIME_LIMIT: Duration = Duration::from_secs(20);

/// Lengths of a token, in bytes.
const TOKEN_LENGTHS: RangeInclusive<usize> = 16..=1_024;

/// The secret that a sender must show. Only digests are compared, so the time of a comparison reveals
/// nothing about the token.
#[derive(Clone)]
pub struct Token(Digest);

impl Token {
    /// Ignores white space around it, such as the newline of a file.
    pub fn new(text: &[u8]) -> Result<Token, &'static str> {
        let text = text.trim_ascii();
        if !TOKEN_LENGTHS.contains(&text.len()) || !text.iter().all(u8::is_ascii_graphic) {
            return Err(
                "a token needs 16 to 1,024 ASCII characters without blanks: \
                        create one with `openssl rand -hex 16`",
            );
        }
        Ok(Token(digest(&SHA256, text)))
    }

    fn is_in(&self, headers: &HeaderMap) -> bool {
        shown_token(headers)
            .is_some_and(|shown| digest(&SHA256, &shown).as_ref() == self.0.as_ref())
    }
}

/// The bearer token, or the password of basic authentication, which is all that Ceph can send.
fn shown_token(headers: &HeaderMap) -> Option<Vec<u8>> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, secret) = value.split_once(' ')?;
    match scheme.to_ascii_lowercase().as_str() {
        "bearer" => Some(secret.trim().into()),
        "basic" => {
            let pair = BASE64_STANDARD.decode(secret.trim()).ok()?;
            pair.splitn(2, |byte| *byte == b':').nth(1).map(Vec::from)
        }
        _ => None,
    }
}

/// Answers the requests of all connections of a process.
pub struct Receiver {
    /// A permit per byte.
    buffers: Semaphore,
}

impl Default for Receiver {
    fn default() -> Receiver {
        Receiver {
            buffers: Semaphore::new(MAX_BUFFERED),
        }
    }
}

impl Receiver {
    /// Checks a request, and passes its body to `deliver`. `token` is `None` for a URL without a webhook,
    /// which a sender cannot distinguish from a wrong token.
    pub async fn respond<B, F>(
        &self,
        request: Request<B>,
        token: Option<&Token>,
        deliver: impl FnOnce(Bytes) -> F,
    ) -> Response<String>
    where
        B: HttpBody<Data = Bytes> + Send + 'static,
        B::Error: Into<BoxError>,
        F: Future<Output = Result<(), (Code, String)>>,
    {
        if !token.is_some_and(|token| token.is_in(request.headers())) {
            let text = "wrong token or URL: send the header `Authorization: Bearer TOKEN`";
            return answer(StatusCode::UNAUTHORIZED, text);
        }
        if request.method() != Method::POST {
            return answer(StatusCode::METHOD_NOT_ALLOWED, "use POST");
        }
        let body = Body::new(request.into_body());
        let length = body.size_hint().upper().unwrap_or(MAX_BODY as u64);
        if length > MAX_BODY as u64 {
            return too_large();
        }
        let delivered = async {
            let _buffer = self.buffers.acquire_many(length as u32).await;
            let body = match Limited::new(body, MAX_BODY).collect().await {
                Ok(body) => body.to_bytes(),
                Err(error) if error.is::<LengthLimitError>() => return too_large(),
                Err(_) => return answer(StatusCode::BAD_REQUEST, "the body is incomplete"),
            };
            match deliver(body).await {
                Ok(()) => answer(StatusCode::OK, "ok"),
                Err((Code::InvalidArgument, why)) => answer(StatusCode::BAD_REQUEST, &why),
                Err((Code::NotFound, why)) => answer(StatusCode::NOT_FOUND, &why),
                Err((_, why)) => answer(StatusCode::SERVICE_UNAVAILABLE, &why),
            }
        };
        let late = |_| answer(StatusCode::SERVICE_UNAVAILABLE, "timed out: send it again");
        timeout(TIME_LIMIT, delivered).await.unwrap_or_else(late)
    }
}

fn too_large() -> Response<String> {
    let text = "the body is larger than 1 MiB: send fewer events at once";
    answer(StatusCode::PAYLOAD_TOO_LARGE, text)
}

fn answer(status: StatusCode, text: &str) -> Response<String> {
    let mut response = Response::new(format!("{text}\n"));
    *response.status_mut() = status;
    let (name, value) = match status {
        StatusCode::UNAUTHORIZED => (header::WWW_AUTHENTICATE, "Bearer"),
        StatusCode::METHOD_NOT_ALLOWED => (header::ALLOW, "POST"),
        StatusCode::SERVICE_UNAVAILABLE => (header::RETRY_AFTER, "1"),
        _ => return response,
    };
    let headers = response.headers_mut();
    headers.insert(name, HeaderValue::from_static(value));
    response
}
