//! Accepts connections, and serves HTTP/1.1 on them.

use super::{
    line::{Line, Stream},
    phase::{HEAD, MAX_HEAD, STALL},
    tls::Certificates,
};
use crate::front::{Front, QUEUE_TIME};
use forebay_rpc::accept;
use forebay_service::{Shutdown, limits::raise_open_files};
use futures::{FutureExt as _, future::poll_fn};
use hyper::{
    body::Body as _,
    header::{CONNECTION, EXPECT, HeaderValue},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use rustix::net::sockopt::set_tcp_user_timeout;
use std::{
    convert::Infallible,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};
use tokio::{
    io::AsyncWriteExt as _,
    net::{TcpListener, TcpStream},
    sync::{Semaphore, SemaphorePermit},
    time::timeout,
};
use tokio_util::{either::Either, sync::CancellationToken, task::TaskTracker};

/// A connection is served for each this many bytes of the budget, but no fewer than these.
const CONNECTION_BYTES: u64 = 32 << 10;
const MIN_CONNECTIONS: u64 = 4_096;
/// Further ones that wait for a place. Others wait in the backlog of the socket.
const WAITING: usize = 1_024;
/// Bytes that hyper buffers in each direction.
const BUFFER: usize = 128 << 10;

pub(crate) struct Server {
    front: Arc<Front>,
    certificates: Option<Certificates>,
    connections: usize,
    served: Semaphore,

    /// Those that wait.
    crowd: AtomicUsize,
    draining: CancellationToken,
    /// Counts the connections that may still have a request to answer.
    active: TaskTracker,
}

impl Server {
    pub(crate) fn new(front: Front, certificates: Option<Certificates>, memory: u64) -> Server {
        // An eighth of the descriptors is for files.
        let connections = (memory / CONNECTION_BYTES)
            .min((raise_open_files() / 8 * 7).saturating_sub(WAITING as u64))
            .max(MIN_CONNECTIONS) as usize;
        Server {
            front: Arc::new(front),
            certificates,
            connections,
            served: Semaphore::new(connections),
            crowd: AtomicUsize::new(0),
            draining: CancellationToken::new(),
            active: TaskTracker::new(),
        }
    }

    pub(crate) async fn run(self: Arc<Self>, listener: TcpListener, shutdown: Shutdown) {
        let open = Arc::new(Semaphore::new(self.connections + WAITING));
        let accepting = async {
            while let Ok(permit) = open.clone().acquire_owned().await {
                let (socket, _) = accept::next(|| listener.accept()).await;
                let server = self.clone();
                shutdown.spawn(async move {
                    if let Err(error) = server.connection(socket).await {
                        tracing::debug!(%error, "a connection has failed");
                    }
                    drop(permit);
                });
            }
        };
        self.draining.run_until_cancelled(accepting).await;
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.draining.is_cancelled()
    }

    pub(crate) async fn drain(&self) {
        self.draining.cancel();
        self.active.close();
        self.active.wait().await;
    }

    async fn connection(&self, socket: TcpStream) -> io::Result<()> {
        socket.set_nodelay(true)?;
        set_tcp_user_timeout(&socket, STALL.as_millis() as u32)?;
        let stream: Stream = match &self.certificates {
            None => Either::Left(socket),
            Some(certificates) => timeout(HEAD, certificates.accept(socket)).await??,
        };
        let place = self.place().await;
        let line = Line::new(stream, self.front.metrics.clone());
        let shared = line.shared.clone();
        tokio::select! {
            biased;
            done = self.converse(line, place.is_some()) => done,
            () = shared.overdue(|| self.crowd.load(Relaxed) > 0) => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    async fn place(&self) -> Option<SemaphorePermit<'_>> {
        if let Ok(permit) = self.served.try_acquire() {
            return Some(permit);
        }
        self.crowd.fetch_add(1, Relaxed);
        let permit = timeout(QUEUE_TIME, self.served.acquire()).await;
        self.crowd.fetch_sub(1, Relaxed);
        permit.ok()?.ok()
    }

    async fn converse(&self, mut line: Line, is_served: bool) -> io::Result<()> {
        let refusal = if is_served {
            self.serve(&mut line).await?;
            let text = || format!("the headers of a request may have {MAX_HEAD} bytes");
            let is_full = line.shared.is_head_full();
            is_full.then(|| refusal("400 Bad Request", "RequestHeaderSectionTooLarge", &text()))
        } else {
            let text = format!(
                "the gateway serves at most {} connections",
                self.connections
            );
            Some(refusal("503 Service Unavailable", "SlowDown", &text))
        };
        line.start_closing();
        line.write_all(refusal.unwrap_or_default().as_bytes())
            .await?;
        line.shutdown().await?;
        tokio::io::copy(&mut line, &mut tokio::io::sink())
            .await
            .map(drop)
    }

    async fn serve(&self, line: &mut Line) -> io::Result<()> {
        let _active = self.active.token();
        let shared = line.shared.clone();
        let service = service_fn(|request: hyper::Request<hyper::body::Incoming>| {
            let may_keep_body = request.headers().contains_key(EXPECT);
            if may_keep_body && request.body().is_end_stream() {
                shared.owe_continue();
            }
            // Connections take turns while others wait.
            let is_last = self.crowd.load(Relaxed) > 0;
            let front = self.front.clone();
            let busy = shared.start_request();
            async move {
                let mut response = front.answer(request, busy).await;
                if is_last || may_keep_body && !response.status().is_success() {
                    // Or the start of the next request would be taken for the body that the client has not sent.
                    response
                        .headers_mut()
                        .insert(CONNECTION, HeaderValue::from_static("close"));
                }
                Ok::<_, Infallible>(response)
            }
            .boxed()
        });
        let mut builder = http1::Builder::new();
        // `writev` keeps hyper from copying placeholders. The time of headers is limited by the line.
        builder
            .writev(true)
            .max_buf_size(BUFFER)
            .header_read_timeout(None);
        let mut connection = builder.serve_connection(TokioIo::new(line), service);
        let served = poll_fn(|cx| connection.poll_without_shutdown(cx));
        let served = if let Some(served) = self.draining.run_until_cancelled(served).await {
            served
        } else {
            Pin::new(&mut connection).graceful_shutdown();
            poll_fn(|cx| connection.poll_without_shutdown(cx)).await
        };
        match served {
            Err(error) if !shared.is_head_full() && !error.is_parse() => {
                Err(io::Error::other(error))
            }
            _ => Ok(()),
        }
    }
}

/// A response that is sent without hyper.
fn refusal(status: &str, code: &str, message: &str) -> String {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    let length = body.len();
    format!(
        "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-type: application/xml\r\ncontent-length: {length}\r\n\r\n{body}"
    )
}
