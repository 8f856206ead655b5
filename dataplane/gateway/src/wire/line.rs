//! A connection as hyper reads and writes it.

use super::{
    phase::Phase,
    sendfile::{Files, is_placeholder},
};
use crate::metrics::Metrics;
use parking_lot::Mutex;
use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, Interest, ReadBuf},
    net::TcpStream,
    time::sleep,
};
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

pub(super) type Stream = Either<TcpStream, Box<TlsStream<TcpStream>>>;

/// How often a connection is checked against its time limits.
const TICK: Duration = Duration::from_secs(1);

const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";

/// What a connection shares with its requests.
pub(crate) struct Shared {
    /// With the time since when writes have been blocked.
    state: Mutex<(Phase, Option<Instant>)>,
    /// The bytes of [`CONTINUE`] that have to precede the next response.
    owed: AtomicUsize,
    /// `None` with TLS.
    pub(crate) files: Option<Arc<Files>>,
}

/// Lives from the headers of a request to the end of its response.
pub(crate) struct Busy(pub(crate) Arc<Shared>);

pub(super) struct Line {
    stream: Stream,
    pub(super) shared: Arc<Shared>,
    metrics: Metrics,
}

impl Shared {
    pub(super) fn start_request(self: &Arc<Self>) -> Busy {
        self.state.lock().0 = Phase::Busy;
        if let Some(files) = &self.files {
            files.release();
        }
        Busy(self.clone())
    }

    /// hyper does not ask for an empty body. Older versions of botocore then misread the next response.
    pub(super) fn owe_continue(&self) {
        self.owed.store(CONTINUE.len(), Relaxed);
    }

    /// Whether the client has sent all that headers may have.
    pub(super) fn is_head_full(&self) -> bool {
        self.state.lock().0.room() == 0
    }

    /// Returns when the connection has exceeded a time limit.
    pub(super) async fn overdue(&self, is_in_the_way: impl Fn() -> bool) {
        loop {
            sleep(TICK).await;
            let (phase, blocked) = *self.state.lock();
            let now = Instant::now();
            if phase.is_late(blocked, now) || is_in_the_way() && phase.is_dispensable(blocked, now)
            {
                return;
            }
        }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        let phase = &mut self.0.state.lock().0;
        if *phase == Phase::Busy {
            *phase = Phase::Idle(Instant::now());
        }
    }
}

impl Line {
    pub(super) fn new(stream: Stream, metrics: Metrics) -> Line {
        let shared = Arc::new(Shared {
            state: Mutex::new((Phase::Idle(Instant::now()), None)),
            owed: AtomicUsize::new(0),
            files: matches!(stream, Either::Left(_)).then(Arc::default),
        });
        metrics.connections.inc();
        Line {
            stream,
            shared,
            metrics,
        }
    }

    /// From now on, what the client sends is not limited, but its time is.
    pub(super) fn start_closing(&self) {
        *self.shared.state.lock() = (Phase::Closing(Instant::now()), None);
    }

    fn poll_send(
        &mut self,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        while let owed @ 1.. = self.shared.owed.load(Relaxed) {
            match ready!(
                Pin::new(&mut self.stream).poll_write(cx, &CONTINUE[CONTINUE.len() - owed..])
            )? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => self.shared.owed.store(owed - sent, Relaxed),
            }
        }
        let (Either::Left(socket), Some(files)) = (&mut self.stream, &self.shared.files) else {
            return match &mut self.stream {
                Either::Left(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
                Either::Right(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            };
        };
        files.check()?;
        let at = slices.iter().position(|slice| is_placeholder(slice));
        let (before, rest) = slices.split_at(at.unwrap_or(slices.len()));
        let Some(placeholder) = rest
            .first()
            .filter(|_| before.iter().all(|slice| slice.is_empty()))
        else {
            return Pin::new(socket).poll_write_vectored(cx, before);
        };
        loop {
            ready!(socket.poll_write_ready(cx))?;
            match socket.try_io(Interest::WRITABLE, || files.send(&*socket, placeholder)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => return Poll::Ready(sent),
            }
        }
    }

    /// Records whether the client takes what is written.
    fn note<T>(&self, outcome: Poll<T>) -> Poll<T> {
        let (phase, blocked) = &mut *self.shared.state.lock();
        if outcome.is_pending() {
            blocked.get_or_insert_with(Instant::now);
        } else if blocked.take().is_some()
            && let Phase::Idle(since) = phase
        {
            *since = Instant::now();
        }
        outcome
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        self.metrics.connections.dec();
    }
}

impl AsyncRead for Line {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (room, before) = (self.shared.state.lock().0.room(), buffer.filled().len());
        if room == 0 {
            return Poll::Ready(Err(io::Error::other("the headers are too large")));
        }
        if room < buffer.remaining() {
            let mut part = ReadBuf::new(buffer.initialize_unfilled_to(room));
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut part))?;
            let read = part.filled().len();
            buffer.advance(read);
        } else {
            ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        }
        let read = buffer.filled().len() - before;
        self.metrics.received.inc_by(read as u64);
        let phase = &mut self.shared.state.lock().0;
        *phase = phase.after_reading(read, Instant::now);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Line {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let sent = self.poll_send(cx, slices);
        if let Poll::Ready(Ok(bytes)) = sent {
            self.metrics.sent.inc_by(bytes as u64);
        }
        self.note(sent)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.note(flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
