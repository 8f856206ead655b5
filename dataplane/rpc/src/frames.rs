//! gRPC calls whose bytes are frames of the HTTP body, without the copies of a codec (`docs/internals/reading.md`).
//!
//! On the wire they are ordinary streams of messages, whose field 1 has the bytes. So either side may use generated code
//! instead.

use bytes::{Buf as _, Bytes};
use futures::{
    Stream, StreamExt as _,
    future::{BoxFuture, Either},
    stream,
};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::{
    HeaderMap, Request, Response,
    body::Frame,
    header::{CONTENT_TYPE, HeaderValue, TE},
};
use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};
use tonic::{Code, Status, server::NamedService, transport::Channel};
use tower::Service;

pub use tonic::body::Body;

/// Bytes before each message: a flag for compression, and its length.
const PREFIX: usize = 5;
/// Field 1, with a length.
const TAG: u8 = 0x0a;
const GRPC: HeaderValue = HeaderValue::from_static("application/grpc");
/// The longest message without bytes.
const MAX_OTHER: usize = 64 << 10;

/// What a stream consists of.
#[derive(Debug, PartialEq, Eq)]
pub enum Part {
    /// The first field of a message, or some of it.
    Bytes(Bytes),
    /// An encoded message that lacks this field.
    Other(Bytes),
}

/// A message as gRPC sends it, of which `more` bytes follow.
fn prefixed(message: &[u8], more: usize) -> Bytes {
    let length = (message.len() + more) as u32;
    [&[0][..], &length.to_be_bytes(), message].concat().into()
}

/// What precedes so many bytes.
fn header(length: usize) -> Bytes {
    let mut field = vec![TAG];
    let mut rest = length;
    while rest >= 0x80 {
        field.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    field.push(rest as u8);
    prefixed(&field, length)
}

fn frames(part: Part) -> Vec<Frame<Bytes>> {
    match part {
        Part::Bytes(piece) => vec![Frame::data(header(piece.len())), Frame::data(piece)],
        Part::Other(message) => vec![Frame::data(prefixed(&message, 0))],
    }
}

fn malformed() -> Status {
    Status::internal("a stream of bytes is malformed or incomplete")
}

/// Finds the parts in frames that are cut anywhere. Pure.
#[derive(Default)]
struct Parser {
    header: Vec<u8>,
    /// What is left of the bytes of the message, and of further fields, which a later version may add.
    left: usize,
    skipped: usize,
}

impl Parser {
    /// `None`: the frame is used up.
    fn next(&mut self, frame: &mut Bytes) -> Result<Option<Part>, Status> {
        while !frame.is_empty() {
            if self.left > 0 {
                let piece = frame.split_to(self.left.min(frame.len()));
                self.left -= piece.len();
                return Ok(Some(Part::Bytes(piece)));
            }
            let byte = frame.get_u8();
            if self.skipped > 0 {
                self.skipped -= 1;
                continue;
            }
            self.header.push(byte);
            let Some(([is_compressed, length @ ..], field)) =
                self.header.split_first_chunk::<PREFIX>()
            else {
                continue;
            };
            let rest = (u32::from_be_bytes(*length) as usize)
                .checked_sub(field.len())
                .filter(|_| *is_compressed == 0)
                .ok_or_else(malformed)?;
            self.left = match field {
                [] if rest == 0 => 0,
                [TAG, ..] if field.len() > PREFIX => return Err(malformed()),
                [] | [TAG] | [TAG, .., 0x80..=0xff] => continue,
                [TAG, digits @ ..] => digits
                    .iter()
                    .rev()
                    .fold(0, |sum, digit| sum << 7 | usize::from(digit & 0x7f)),
                _ if field.len() + rest > MAX_OTHER => return Err(malformed()),
                _ if rest > 0 => continue,
                _ => {
                    let message = Bytes::copy_from_slice(field);
                    self.header.clear();
                    return Ok(Some(Part::Other(message)));
                }
            };
            self.skipped = rest.checked_sub(self.left).ok_or_else(malformed)?;
            self.header.clear();
        }
        Ok(None)
    }

    fn finish(&self) -> Result<(), Status> {
        if self.header.len() + self.left + self.skipped == 0 {
            Ok(())
        } else {
            Err(malformed())
        }
    }
}

fn check(headers: &HeaderMap) -> Result<(), Status> {
    Status::from_header_map(headers)
        .filter(|status| status.code() != Code::Ok)
        .map_or(Ok(()), Err)
}

/// The bytes of a body that has nothing else, as they arrive. Only the caller knows whether they are all.
pub fn pieces(body: Body) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    parts(body).map(|part| match part? {
        Part::Bytes(piece) => Ok(piece),
        Part::Other(_) => Err(malformed()),
    })
}

/// The parts of a body as they arrive.
pub fn parts(body: Body) -> impl Stream<Item = Result<Part, Status>> + Send {
    stream::try_unfold(
        (body, Parser::default(), Bytes::new()),
        |(mut body, mut parser, mut frame)| async move {
            loop {
                if let Some(part) = parser.next(&mut frame)? {
                    return Ok(Some((part, (body, parser, frame))));
                }
                match body.frame().await.transpose()?.map(Frame::into_data) {
                    Some(Ok(data)) => frame = data,
                    Some(Err(end)) => end.trailers_ref().map_or(Ok(()), check)?,
                    None => return parser.finish().map(|()| None),
                }
            }
        },
    )
}

/// A request of encoded messages.
pub fn with_messages(messages: impl Stream<Item = Vec<u8>> + Send + 'static) -> Body {
    let frame = |message: Vec<u8>| Ok::<_, Status>(Frame::data(prefixed(&message, 0)));
    Body::new(StreamBody::new(messages.map(frame)))
}

/// A request of bytes.
pub fn with_bytes(bytes: Bytes) -> Body {
    Body::new(StreamBody::new(
        stream::iter(frames(Part::Bytes(bytes))).map(Ok::<_, Status>),
    ))
}

/// Calls the method at `path`, and returns the body of its response.
pub async fn call(
    mut channel: Channel,
    path: &'static str,
    request: tonic::Request<Body>,
) -> Result<Body, Status> {
    let (metadata, _, body) = request.into_parts();
    let mut request = Request::new(body);
    *request.method_mut() = hyper::Method::POST;
    *request.uri_mut() = hyper::Uri::from_static(path);
    *request.version_mut() = hyper::Version::HTTP_2;
    *request.headers_mut() = metadata.into_headers();
    request.headers_mut().extend([
        (CONTENT_TYPE, GRPC),
        (TE, HeaderValue::from_static("trailers")),
    ]);
    let failed = |error| Status::from_error(Box::new(error));
    std::future::poll_fn(|context| channel.poll_ready(context))
        .await
        .map_err(failed)?;
    let response = channel.call(request).await.map_err(failed)?;
    check(response.headers())?;
    if !response.status().is_success() {
        return Err(Status::unavailable(format!(
            "HTTP status {}",
            response.status()
        )));
    }
    Ok(response.into_body())
}

/// A method that gets the body of its request, and answers with bytes.
pub trait Method: Send + Sync + 'static {
    const PATH: &str;

    fn answer(
        &self,
        request: tonic::Request<Body>,
    ) -> impl Future<Output = Result<stream::BoxStream<'static, Result<Part, Status>>, Status>> + Send;
}

fn response(pieces: stream::BoxStream<'static, Result<Part, Status>>) -> Response<Body> {
    let all = stream::unfold(Some(pieces), |pieces| async move {
        let mut pieces = pieces?;
        let status = match pieces.next().await {
            Some(Ok(piece)) => return Some((frames(piece), Some(pieces))),
            Some(Err(status)) => status,
            None => Status::ok(""),
        };
        let mut trailers = status.into_http::<()>().into_parts().0.headers;
        trailers.remove(CONTENT_TYPE);
        Some((vec![Frame::trailers(trailers)], None))
    });
    let mut response = Response::new(Body::new(StreamBody::new(
        all.flat_map(stream::iter).map(Ok::<_, Status>),
    )));
    response.headers_mut().insert(CONTENT_TYPE, GRPC);
    response
}

/// A generated service, of which a [`Method`] takes one path over.
pub struct Framed<S, M>(pub S, pub Arc<M>);

impl<S: Clone, M> Clone for Framed<S, M> {
    fn clone(&self) -> Self {
        Framed(self.0.clone(), self.1.clone())
    }
}

impl<S: NamedService, M> NamedService for Framed<S, M> {
    const NAME: &'static str = S::NAME;
}

impl<S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>, M: Method>
    Service<Request<Body>> for Framed<S, M>
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if request.uri().path() != M::PATH {
            return Either::Left(self.0.call(request));
        }
        let method = self.1.clone();
        Either::Right(Box::pin(async move {
            Ok(method
                .answer(tonic::Request::from_http(request))
                .await
                .map_or_else(Status::into_http, response))
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(wire: &[u8], cut: usize) -> Result<Vec<u8>, Status> {
        let mut parser = Parser::default();
        let mut all = Vec::new();
        for mut frame in wire.chunks(cut).map(Bytes::copy_from_slice) {
            while let Some(part) = parser.next(&mut frame)? {
                match part {
                    Part::Bytes(piece) => all.extend(piece),
                    Part::Other(message) => all.extend([b"<", &message[..], b">"].concat()),
                }
            }
        }
        parser.finish().map(|()| all)
    }

    #[test]
    fn frames_may_be_cut_anywhere() {
        // An empty message, and one with a second field.
        let mut wire = vec![0, 0, 0, 0, 0, 0, 0, 0, 0, 5, TAG, 1, 7, 0x10, 1];
        let mut all = vec![7];
        for length in [0, 1, 127, 128, 16_384] {
            let piece: Vec<_> = (0..length).map(|at| at as u8).collect();
            wire.extend(header(length));
            wire.extend(&piece);
            all.extend(piece);
            wire.extend(prefixed(b"\x10\x01\x1a\x03why", 0));
            all.extend(b"<\x10\x01\x1a\x03why>");
        }
        for cut in [1, 2, 3, 7, 100, 100_000] {
            assert_eq!(parse(&wire, cut).unwrap(), all);
        }
    }

    #[test]
    fn malformed_messages_are_refused() {
        for wire in [
            &[0, 0][..],
            &[0, 0, 0, 0, 3, TAG, 1],
            &[0, 0, 0, 0, 3, TAG, 2, 7, 7],
            &[1, 0, 0, 0, 3, TAG, 1, 7],
            &[0, 0, 0, 0, 3, 0x12, 1],
            &[0, 0, 2, 0, 0, 0x12],
            &[0, 0, 0, 0, 7, TAG, 0x80, 0x80, 0x80, 0x80, 0x80, 0],
        ] {
            assert!(parse(wire, 1).is_err(), "{wire:?}");
        }
    }
}
