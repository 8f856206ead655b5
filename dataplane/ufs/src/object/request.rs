//! Requests to a bucket.

use crate::{
    error::{Error, Result},
    http::{
        client::RequestBody,
        encode::{push_path, push_query},
        endpoint::Endpoint,
    },
    writer::{LargePart, Precondition},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::{Bytes, BytesMut};
use forebay_types::Code;
use futures::{StreamExt, TryStreamExt as _, channel::mpsc};
use http::{
    HeaderMap, HeaderValue, Method, Request, Uri,
    header::{
        ACCEPT_ENCODING, CONTENT_LENGTH, HOST, HeaderName, IF_MATCH, IF_NONE_MATCH, RANGE,
        USER_AGENT,
    },
};
use http_body_util::{BodyExt, Either, Full, StreamBody};
use hyper::body::Frame;
use md5::{Digest as _, Md5};
use std::{fmt::Write as _, ops::Range};

pub(crate) const CONTENT_MD5: HeaderName = HeaderName::from_static("content-md5");

/// Bytes whose checksum takes less time than waking another thread.
const HASHED_INLINE: usize = 32 << 10;

/// A request that can still be changed.
pub(crate) struct Draft {
    pub(crate) method: Method,
    /// Percent-encoded; starts with `/`.
    pub(crate) path: String,
    /// Percent-encoded; may be empty.
    pub(crate) query: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// Whether a signature has to cover the bytes of the body.
    signs_body: bool,
    /// In place of the body: its pieces. Content-Length is set.
    stream: Option<mpsc::Receiver<Bytes>>,
    /// How many times as long as usual the response may take.
    pub(crate) patience: u32,
}

/// One page of a listing.
#[derive(Clone, Debug, Default)]
pub(crate) struct ListQuery<'a> {
    pub(crate) prefix: &'a [u8],
    /// Fold what lies below the next `/`.
    pub(crate) delimiter: bool,
    pub(crate) token: Option<&'a str>,
    pub(crate) start_after: Option<&'a [u8]>,
    pub(crate) max_keys: Option<u32>,
}

async fn apart<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|_| Error::new(Code::Unavailable, "this process is stopping"))
}

impl Draft {
    /// This request with `patience` times the usual time.
    pub(crate) fn with_patience(self, patience: u32) -> Draft {
        Draft { patience, ..self }
    }

    /// Concerns the whole bucket.
    pub(crate) fn bucket(endpoint: &Endpoint, query: String) -> Draft {
        let path = match endpoint.base.trim_end_matches('/') {
            "" => "/",
            path => path,
        };
        Draft {
            method: Method::GET,
            path: path.to_owned(),
            query,
            headers: HeaderMap::with_capacity(8),
            body: Bytes::new(),
            signs_body: true,
            stream: None,
            patience: 1,
        }
    }

    /// Concerns an object.
    pub(crate) fn object(method: Method, endpoint: &Endpoint, key: &[u8]) -> Draft {
        Draft {
            method,
            path: Draft::path(&endpoint.base, key),
            query: String::new(),
            headers: HeaderMap::with_capacity(8),
            body: Bytes::new(),
            signs_body: true,
            stream: None,
            patience: 1,
        }
    }

    /// The path of an object in the bucket at `base`.
    pub(crate) fn path(base: &str, key: &[u8]) -> String {
        let mut path = String::with_capacity(base.len() + key.len() + 16);
        path.push_str(base);
        push_path(&mut path, key);
        path
    }

    /// Requests the bytes `range` if the object still has `etag`. An empty one is no condition.
    pub(crate) fn part(mut self, range: &Range<u64>, etag: &str) -> Result<Draft> {
        let mut text = BytesMut::with_capacity(48);
        write!(text, "bytes={}-{}", range.start, range.end - 1).expect("a buffer has room");
        let value = HeaderValue::from_maybe_shared(text.freeze());
        self.headers.insert(RANGE, value.expect("digits"));
        // A weak tag never matches here (RFC 9110, 13.1.1): only the tag of the response can be compared.
        if !etag.is_empty() && !etag.starts_with("W/") {
            let value = HeaderValue::from_bytes(etag.as_bytes()).map_err(|_| {
                Error::new(
                    Code::InvalidArgument,
                    "the etag contains characters that are invalid in a header",
                )
            })?;
            self.headers.insert(IF_MATCH, value);
        }
        Ok(self)
    }

    /// Asks for an object with `Content-Encoding: gzip` as it is stored. A proxy may then compress other objects.
    pub(crate) fn accepting_gzip(mut self) -> Draft {
        self.headers
            .insert(ACCEPT_ENCODING, HeaderValue::from_static("gzip"));
        self
    }

    /// Adds a parameter. Signatures want their names in order: the caller keeps it.
    pub(crate) fn with_query(mut self, name: &str, value: &[u8]) -> Draft {
        push_query(&mut self.query, name, value);
        self
    }

    /// Adds a body. Sending it may take as long as a response for each MiB.
    pub(crate) fn with_body(mut self, body: Bytes) -> Draft {
        self.patience = 1 + (body.len() >> 20) as u32;
        self.body = body;
        self
    }

    /// Adds `Content-MD5` (RFC 1864), the one checksum of a body that all services verify. Takes 2 ms for each MiB.
    pub(crate) async fn with_checksum(self) -> Result<Draft> {
        let body = self.body.clone();
        let digest = if body.len() <= HASHED_INLINE {
            Md5::digest(body)
        } else {
            apart(move || Md5::digest(body)).await?
        };
        self.with_header(CONTENT_MD5, &STANDARD.encode(digest))
    }

    /// Leaves it to the caller to verify what the store has received.
    pub(crate) fn unchecked(self) -> Draft {
        Draft {
            signs_body: false,
            ..self
        }
    }

    /// The body, if it needs a hash in the signature.
    pub(crate) fn signed_body(&self) -> Option<Bytes> {
        self.signs_body.then(|| self.body.clone())
    }

    /// Adds `Content-MD5` for a body that is not in memory.
    pub(crate) async fn with_checksum_of(self, content: &dyn LargePart) -> Result<Draft> {
        let add = |digest: Md5, piece: Bytes| apart(move || digest.chain_update(piece));
        let digest = content.pieces().try_fold(Md5::new(), add).await?.finalize();
        self.with_header(CONTENT_MD5, &STANDARD.encode(digest))
    }

    /// Adds a body of `length` bytes that will arrive at `pieces`.
    pub(crate) fn with_stream(mut self, length: u64, pieces: mpsc::Receiver<Bytes>) -> Draft {
        self.patience = 1 + (length >> 20) as u32;
        self.headers.insert(CONTENT_LENGTH, length.into());
        self.stream = Some(pieces);
        self
    }

    /// Adds a header.
    pub(crate) fn with_header(mut self, name: HeaderName, value: &str) -> Result<Draft> {
        let value = HeaderValue::from_bytes(value.as_bytes()).map_err(|_| {
            let text =
                format!("the value of {name} contains characters that are invalid in a header");
            Error::new(Code::InvalidArgument, text)
        })?;
        self.headers.insert(name, value);
        Ok(self)
    }

    /// Makes the change only if the key holds what is expected.
    pub(crate) fn with_precondition(self, condition: &Precondition) -> Result<Draft> {
        match condition {
            Precondition::Absent => self.with_header(IF_NONE_MATCH, "*"),
            Precondition::Version(expected) => self.with_header(IF_MATCH, &expected.etag),
        }
    }

    /// The request as it is sent.
    pub(crate) fn finish(mut self, host: &HeaderValue) -> Result<Request<RequestBody>> {
        self.headers.insert(HOST, host.clone());
        self.headers.insert(
            USER_AGENT,
            HeaderValue::from_static(concat!("forebay/", env!("CARGO_PKG_VERSION"))),
        );
        if self.body.is_empty()
            && self.stream.is_none()
            && matches!(self.method, Method::PUT | Method::POST)
        {
            // Some stores insist on it, and it is not sent by itself.
            self.headers.insert(CONTENT_LENGTH, HeaderValue::from(0));
        }
        let target = if self.query.is_empty() {
            Uri::try_from(self.path)
        } else {
            Uri::try_from(format!("{}?{}", self.path, self.query))
        };
        // Longer than 64 KiB, which no key is.
        let target = target.map_err(|e| {
            Error::caused(
                Code::InvalidArgument,
                "the key is too long for a request",
                e,
            )
        })?;
        let mut request = Request::new(match self.stream {
            None => Either::Left(Full::new(self.body)),
            Some(pieces) => Either::Right(BodyExt::boxed(StreamBody::new(StreamExt::map(
                pieces,
                |piece| Ok(Frame::data(piece)),
            )))),
        });
        *request.method_mut() = self.method;
        *request.uri_mut() = target;
        *request.headers_mut() = self.headers;
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::endpoint::parse;
    use forebay_types::Fingerprint;

    fn host() -> HeaderValue {
        HeaderValue::from_static("h:1")
    }

    #[test]
    fn keys_are_sent_as_they_are() {
        let endpoint = parse("http://h:1").unwrap().bucket("buck", true);
        for (key, path) in [
            ("a/../b//c/", "/buck/a/../b//c/"),
            ("./.", "/buck/./."),
            ("", "/buck/"),
            ("//", "/buck///"),
            ("a%2F+ ?#", "/buck/a%252F%2B%20%3F%23"),
        ] {
            let draft = Draft::object(Method::HEAD, &endpoint, key.as_bytes());
            let request = draft.finish(&host()).unwrap();
            assert_eq!(request.uri().to_string(), path);
            assert_eq!(request.headers()[HOST], "h:1");
        }
        let listing = Draft::bucket(&endpoint, "a=b".to_owned());
        assert_eq!(listing.finish(&host()).unwrap().uri(), "/buck?a=b");
    }

    #[test]
    fn changes_say_what_they_replace() {
        let endpoint = parse("http://h").unwrap();
        let put = |condition: &Precondition| {
            let draft = Draft::object(Method::PUT, &endpoint, b"k");
            draft
                .with_precondition(condition)
                .unwrap()
                .finish(&host())
                .unwrap()
        };
        let new = put(&Precondition::Absent);
        assert_eq!(new.headers()[IF_NONE_MATCH], "*");
        assert_eq!(new.headers()[CONTENT_LENGTH], "0");
        let version = Fingerprint {
            etag: "\"e\"".to_owned(),
            ..Fingerprint::default()
        };
        let other = put(&Precondition::Version(version));
        assert_eq!(other.headers()[IF_MATCH], "\"e\"");
    }

    #[test]
    fn a_weak_tag_is_no_condition() {
        let endpoint = parse("http://h").unwrap();
        let get = |etag| {
            let draft = Draft::object(Method::GET, &endpoint, b"k");
            draft.part(&(5..10), etag).unwrap().headers
        };
        assert_eq!(get("\"e\"")[RANGE], "bytes=5-9");
        assert_eq!(get("\"e\"")[IF_MATCH], "\"e\"");
        assert!(!get("W/\"e\"").contains_key(IF_MATCH));
    }
}
