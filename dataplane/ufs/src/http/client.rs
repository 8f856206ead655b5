//! A lean HTTP/1.1 client for one host.
//!
//! It exists for two reasons. Paths are sent exactly as given: general clients normalize `..` and
//! `//`, which are parts of keys. And a connection is driven by the task that reads its body, so
//! no byte is passed from one task to another, and none is copied after the socket (except by TLS).

use super::{
    connect::{Connector, Socket},
    early_response::ReadToEnd,
    endpoint::Endpoint,
    network::{Limits, Network},
};
use crate::{
    error::Error,
    retry::{Failure, Retry},
};
use bytes::{Bytes, BytesMut};
use forebay_types::Code;
use http::{HeaderValue, Request, response::Parts};
use http_body_util::{Either, Full, combinators::BoxBody};
use hyper::{
    body::{Body as _, Incoming},
    client::conn::http1,
};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::{
    future::poll_fn,
    io,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, Sleep, sleep_until, timeout},
};

/// Largest read from a socket, and so the largest piece of a body.
const READ_BUFFER: usize = 512 << 10;
/// An idle connection older than this is not used again: servers drop them after some time.
const IDLE: Duration = Duration::from_secs(20);

/// Bytes in memory, or pieces as they come.
pub(crate) type RequestBody = Either<Full<Bytes>, BoxBody<Bytes, std::convert::Infallible>>;

/// A client of one host.
pub(crate) struct Client {
    connector: Connector,
    host: HeaderValue,
    limits: Limits,
    #[expect(
        clippy::vec_box,
        reason = "moves between here and the bodies as a pointer"
    )]
    idle: Mutex<Vec<Box<Link>>>,
    permits: Arc<Semaphore>,
}

/// A response whose body has not been read.
pub(crate) struct Response {
    pub(crate) head: Parts,
    pub(crate) body: Body,
}

impl Client {
    pub(crate) fn new(endpoint: Endpoint, network: &Network) -> Result<Client, Error> {
        let authority = endpoint.authority();
        let host = HeaderValue::try_from(&authority).map_err(|e| {
            let text = format!("invalid host '{authority}'");
            Error::caused(Code::InvalidArgument, text, e)
        })?;
        Ok(Client {
            host,
            connector: Connector::new(endpoint, network)?,
            limits: network.limits,
            idle: Mutex::default(),
            permits: Arc::new(Semaphore::new(network.connections)),
        })
    }

    /// The host.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        self.connector.endpoint()
    }

    /// Its Host header.
    pub(crate) fn host(&self) -> &HeaderValue {
        &self.host
    }

    /// Sends `request` (origin form, with its Host header) and waits for the head of the response,
    /// `patience` times as long as usual.
    pub(crate) async fn send(
        self: &Arc<Self>,
        mut request: Request<RequestBody>,
        patience: u32,
    ) -> Result<Response, Failure> {
        let prepared = self.connector.prepare(&mut request);
        prepared.map_err(Failure::permanent)?;
        let permit = self
            .permits
            .clone()
            .acquire_owned()
            .await
            .expect("never closed");
        let (mut link, used) = match self.idle_link() {
            Some(link) => (link, true),
            None => (Box::new(Box::pin(self.connect()).await?), false),
        };
        let limit = self.limits.response * patience;
        let (head, incoming) = match timeout(limit, link.exchange(request)).await {
            Ok(Ok(response)) => response.into_parts(),
            // Retried at once on a new connection; the other idle ones are of the same age.
            Ok(Err(error)) if used => {
                self.idle.lock().clear();
                return Err(self.failure(
                    "no response from",
                    Code::Unavailable,
                    Retry::Immediately,
                    error,
                ));
            }
            Ok(Err(error)) => {
                return Err(self.failure(
                    "no response from",
                    Code::Unavailable,
                    Retry::Backoff,
                    error,
                ));
            }
            Err(late) => {
                return Err(self.failure(
                    "no response in time from",
                    Code::Timeout,
                    Retry::Backoff,
                    late,
                ));
            }
        };
        let mut body = Body {
            client: self.clone(),
            link: Some(link),
            incoming,
            silent_since: Instant::now(),
            // A store sends the status of a long change first, and the result when it is done.
            idle: self.limits.idle * patience,
            alarm: Box::pin(sleep_until(Instant::now() + self.limits.idle)),
            permit: Some(permit),
        };
        if body.incoming.is_end_stream() {
            poll_fn(|cx| {
                body.release(cx);
                Poll::Ready(())
            })
            .await;
        }
        Ok(Response { head, body })
    }

    /// An idle connection that is still open, the youngest first.
    fn idle_link(&self) -> Option<Box<Link>> {
        let mut idle = self.idle.lock();
        let link = idle.pop()?;
        if link.since.elapsed() < IDLE {
            return Some(link);
        }
        // The youngest is too old: so are all.
        idle.clear();
        None
    }

    async fn connect(&self) -> Result<Link, Failure> {
        match timeout(self.limits.connect, self.open()).await {
            Ok(Ok(link)) => Ok(link),
            // Refused by the connector, not by the system.
            Ok(Err(error))
                if error.kind() == io::ErrorKind::InvalidInput
                    && error.raw_os_error().is_none() =>
            {
                Err(self.failure(
                    "cannot connect to",
                    Code::InvalidArgument,
                    Retry::Never,
                    error,
                ))
            }
            Ok(Err(error)) => Err(self.failure(
                "cannot connect to",
                Code::Unavailable,
                Retry::Backoff,
                error,
            )),
            Err(late) => Err(self.failure(
                "cannot connect in time to",
                Code::Timeout,
                Retry::Backoff,
                late,
            )),
        }
    }

    async fn open(&self) -> io::Result<Link> {
        let socket = self.connector.connect().await?;
        let (sender, driver) = http1::Builder::new()
            .max_buf_size(READ_BUFFER)
            // Each entry of user metadata is one.
            .max_headers(1_024)
            .handshake(TokioIo::new(ReadToEnd(socket)))
            .await
            .map_err(io::Error::other)?;
        Ok(Link {
            sender,
            driver: Some(driver),
            since: Instant::now(),
        })
    }

    fn failure(
        &self,
        what: &str,
        code: Code,
        retry: Retry,
        source: impl std::error::Error + Send + Sync + 'static,
    ) -> Failure {
        let error = Error::caused(code, format!("{what} {}", self.endpoint()), source);
        Failure { error, retry }
    }
}

/// A connection, driven by whoever holds it.
struct Link {
    sender: http1::SendRequest<RequestBody>,
    /// Dropped once the connection is closed: only that fails the requests that wait for it.
    driver: Option<http1::Connection<TokioIo<ReadToEnd<Socket>>, RequestBody>>,
    /// When it became idle.
    since: Instant,
}

impl Link {
    /// Moves bytes between socket and buffers.
    fn drive(&mut self, cx: &mut Context<'_>) {
        if let Some(driver) = &mut self.driver
            && Pin::new(driver).poll(cx).is_ready()
        {
            self.driver = None;
        }
    }

    async fn exchange(
        &mut self,
        request: Request<RequestBody>,
    ) -> hyper::Result<http::Response<Incoming>> {
        // Notices, too, that the server has closed the connection in the meantime.
        poll_fn(|cx| {
            self.drive(cx);
            self.sender.poll_ready(cx)
        })
        .await?;
        let mut response = pin!(self.sender.send_request(request));
        poll_fn(|cx| {
            self.drive(cx);
            response.as_mut().poll(cx)
        })
        .await
    }
}

/// The body of a response.
pub(crate) struct Body {
    client: Arc<Client>,
    /// Until the body is at its end.
    link: Option<Box<Link>>,
    incoming: Incoming,
    silent_since: Instant,
    /// The longest pause.
    idle: Duration,
    alarm: Pin<Box<Sleep>>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Body {
    /// The next piece; `None` at the end.
    pub(crate) async fn piece(&mut self) -> Option<Result<Bytes, Failure>> {
        poll_fn(|cx| self.poll_piece(cx)).await
    }

    /// The whole body, up to `most` bytes.
    pub(crate) async fn collect(mut self, most: usize) -> Result<Bytes, Failure> {
        let Some(first) = self.piece().await else {
            return Ok(Bytes::new());
        };
        let first = first?;
        let Some(second) = self.piece().await else {
            return Ok(first);
        };
        let mut whole = BytesMut::from(first);
        let mut next = Some(second);
        while let Some(piece) = next {
            whole.extend_from_slice(&piece?);
            if whole.len() > most {
                let message = format!(
                    "the response of {} exceeds {most} bytes",
                    self.client.endpoint()
                );
                let error = Error::new(Code::Unsupported, message);
                return Err(Failure {
                    error,
                    retry: Retry::Never,
                });
            }
            next = self.piece().await;
        }
        Ok(whole.freeze())
    }

    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Failure>>> {
        let mut driven = false;
        loop {
            match Pin::new(&mut self.incoming).poll_frame(cx) {
                Poll::Ready(None) => {
                    self.release(cx);
                    return Poll::Ready(None);
                }
                Poll::Ready(Some(Err(error))) => {
                    self.abandon();
                    let failure = self.client.failure(
                        "response interrupted by",
                        Code::Unavailable,
                        Retry::Backoff,
                        error,
                    );
                    return Poll::Ready(Some(Err(failure)));
                }
                Poll::Ready(Some(Ok(frame))) => {
                    let Ok(piece) = frame.into_data() else {
                        continue;
                    };
                    if self.incoming.is_end_stream() {
                        self.release(cx);
                    } else {
                        self.silent_since = Instant::now();
                    }
                    return Poll::Ready(Some(Ok(piece)));
                }
                Poll::Pending if driven => {
                    ready!(self.poll_silence(cx));
                    self.abandon();
                    let late = io::Error::from(io::ErrorKind::TimedOut);
                    let failure = self.client.failure(
                        "response stalled at",
                        Code::Timeout,
                        Retry::Backoff,
                        late,
                    );
                    return Poll::Ready(Some(Err(failure)));
                }
                Poll::Pending => {
                    if let Some(link) = &mut self.link {
                        link.drive(cx);
                    }
                    driven = true;
                }
            }
        }
    }

    /// Ready once nothing has come for too long. The timer is set again only when it fires, so
    /// that a piece costs no timer.
    fn poll_silence(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.alarm.as_mut().poll(cx));
            let deadline = self.silent_since + self.idle;
            if Instant::now() >= deadline {
                return Poll::Ready(());
            }
            self.alarm.as_mut().reset(deadline);
        }
    }

    /// Closes the connection after a failure. The permit is returned now: whoever reads on needs another
    /// one while this body still exists.
    fn abandon(&mut self) {
        self.link = None;
        self.permit = None;
    }

    /// Gives the connection back once the body is at its end.
    fn release(&mut self, cx: &mut Context<'_>) {
        let Some(mut link) = self.link.take() else {
            return;
        };
        link.drive(cx);
        if link.driver.is_some() && link.sender.is_ready() {
            link.since = Instant::now();
            self.client.idle.lock().push(link);
        }
        self.permit = None;
    }
}
