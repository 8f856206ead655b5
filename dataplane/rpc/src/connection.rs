//! A byte stream between two processes, and who is at its other end.

use crate::{per_address::Place, read_buffer::ReadBuffer};
use forebay_types::Principal;
use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpStream, UnixStream},
};
use tokio_rustls::TlsStream;
use tonic::{Request, transport::server::Connected};

/// Who is at the other end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Peer {
    /// Somebody who needs no name: at a Unix socket, or where clear text is allowed.
    Unnamed,
    /// Somebody without a certificate.
    Stranger,
    /// The process that a certificate names.
    Known(Arc<Principal>),
}

/// The process that sent a request, if connections are protected.
pub fn caller<T>(request: &Request<T>) -> Option<&Principal> {
    match request.extensions().get::<Peer>()? {
        Peer::Known(principal) => Some(principal),
        Peer::Unnamed | Peer::Stranger => None,
    }
}

/// The caller, for the audit log.
pub fn caller_name<T>(request: &Request<T>) -> String {
    caller(request).map_or(
        "somebody without a certificate".to_owned(),
        ToString::to_string,
    )
}

#[derive(Debug)]
pub(crate) struct Connection {
    stream: Stream,
    peer: Peer,
    /// A server that has said nothing yet; where to note that it refuses clear text.
    silent: Option<Refusal>,
    /// What it takes of a server that lets in everybody.
    _place: Option<Place>,
}

/// Whether a server has refused clear text. It would refuse it again.
pub(crate) type Refusal = Arc<AtomicBool>;

/// What it means.
pub(crate) fn refused() -> io::Error {
    let text = "it accepts only processes with a certificate, and this one has none";
    io::Error::new(io::ErrorKind::PermissionDenied, text)
}

#[derive(Debug)]
enum Stream {
    Tcp(TcpStream),
    Tls(Box<TlsStream<ReadBuffer>>),
    Unix(UnixStream),
}

/// How a server that speaks TLS refuses clear text: by an alert (RFC 8446, section 5.1).
const TLS_ALERT: [u8; 2] = [21, 3];

impl Connection {
    pub(crate) fn tcp(stream: TcpStream) -> Connection {
        Connection {
            stream: Stream::Tcp(stream),
            peer: Peer::Unnamed,
            silent: None,
            _place: None,
        }
    }

    /// To a server that may refuse it.
    pub(crate) fn clear(stream: TcpStream, refusal: &Refusal) -> Connection {
        Connection {
            silent: Some(Arc::clone(refusal)),
            ..Connection::tcp(stream)
        }
    }

    /// With the place that it keeps.
    pub(crate) fn at(self, place: Place) -> Connection {
        Connection {
            _place: Some(place),
            ..self
        }
    }

    pub(crate) fn peer(&self) -> &Peer {
        &self.peer
    }

    pub(crate) fn unix(stream: UnixStream) -> Connection {
        Connection {
            stream: Stream::Unix(stream),
            peer: Peer::Unnamed,
            silent: None,
            _place: None,
        }
    }

    pub(crate) fn tls(stream: TlsStream<ReadBuffer>, peer: Peer) -> Connection {
        Connection {
            stream: Stream::Tls(Box::new(stream)),
            peer,
            silent: None,
            _place: None,
        }
    }
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

/// Does the same with each kind of stream.
macro_rules! each {
    ($connection:expr, $stream:ident => $what:expr) => {
        match &mut $connection.stream {
            Stream::Tcp($stream) => $what,
            Stream::Tls($stream) => $what,
            Stream::Unix($stream) => $what,
        }
    };
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let read = each!(this, stream => Pin::new(stream).poll_read(cx, buffer));
        if read.is_ready()
            && let Some(refusal) = this.silent.take()
            && buffer.filled().starts_with(&TLS_ALERT)
        {
            refusal.store(true, Ordering::Relaxed);
            return Poll::Ready(Err(refused()));
        }
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        each!(self.get_mut(), stream => Pin::new(stream).poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        each!(self.get_mut(), stream => Pin::new(stream).poll_write_vectored(cx, slices))
    }

    /// True for all kinds: headers and data leave together.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        each!(self.get_mut(), stream => Pin::new(stream).poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        each!(self.get_mut(), stream => Pin::new(stream).poll_shutdown(cx))
    }
}
