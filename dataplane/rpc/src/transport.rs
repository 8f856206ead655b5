//! How connections over the network are protected.

use crate::{
    connection::{Connection, Peer, Refusal, refused},
    identity::{Identity, Refused, Shown, principal},
    loopback,
    per_address::PerAddress,
    read_buffer::ReadBuffer,
};
use forebay_types::Principal;
use prometheus_client::registry::Registry;
use rustls::pki_types::{CertificateDer, ServerName};
use std::{
    io,
    net::IpAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

/// Encrypted bytes that a server writes at once. With the 64 KiB of rustls, a small file takes two writes and two wake-ups.
const SEND_BUFFER: usize = 256 << 10;

/// How long a client may take to show its certificate.
const HANDSHAKE: Duration = Duration::from_secs(5);

/// How connections over the network are protected. Those through Unix sockets need no protection: the kernel says
/// who may use them.
#[derive(Clone, Debug, Default)]
pub enum Transport {
    /// In clear text, and only for root and the user of this process: serving on another address than loopback is refused.
    #[default]
    Local,
    /// In clear text.
    Insecure,
    /// TLS, with a certificate on both sides.
    Tls(Arc<Identity>),
}

/// Whether callers need a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Known,
    Anybody,
}

impl Transport {
    /// Registers counters of what servers of this process refused.
    pub fn register(&self, registry: &mut Registry) {
        let Transport::Tls(identity) = self else {
            return;
        };
        let Refused { calls, connections } = identity.refused.clone();
        registry.register(
            "forebay_refused_calls",
            "Calls refused because the caller lacks permission.",
            calls,
        );
        registry.register(
            "forebay_refused_connections",
            "Connections refused for lack of a valid certificate.",
            connections,
        );
    }

    /// Counts a call that a service has refused because of who made it.
    pub fn count_refusal(&self) {
        if let Transport::Tls(identity) = self {
            identity.refused.calls.inc();
        }
    }

    /// Who this process is, if it has a certificate.
    pub fn principal(&self) -> Option<Arc<Principal>> {
        let Transport::Tls(identity) = self else {
            return None;
        };
        identity.principal()
    }

    /// The cluster that this process belongs to, if it has a certificate that says so.
    pub(crate) fn cluster(&self) -> Option<String> {
        self.principal()?.cluster().map(str::to_owned)
    }

    /// Resolves when others can know who this process is.
    pub async fn ready(&self) {
        if let Transport::Tls(identity) = self {
            identity.ready().await;
        }
    }

    /// Connects to `address`: host and port.
    pub(crate) async fn connect(&self, address: &str, refusal: &Refusal) -> io::Result<Connection> {
        let Transport::Tls(identity) = self else {
            if refusal.load(Ordering::Relaxed) {
                return Err(refused());
            }
            return Ok(Connection::clear(open(address).await?, refusal));
        };
        let shown = identity.shown().await;
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        let connector = TlsConnector::from(Arc::clone(&shown.client));
        let stream = ReadBuffer::new(open(address).await?);
        match connector.connect(name, stream).await {
            Ok(stream) => {
                let server = peer(stream.get_ref().1.peer_certificates())?;
                Ok(Connection::tls(TlsStream::Client(stream), server))
            }
            Err(error) if is_clear_text(&error) => Err(io::Error::other(
                "it answers without TLS: give it a certificate",
            )),
            Err(error) => Err(error),
        }
    }

    /// Finds out who has connected.
    pub(crate) async fn accept(
        &self,
        stream: TcpStream,
        from: IpAddr,
        places: &Arc<PerAddress>,
        admission: Admission,
    ) -> io::Result<Connection> {
        stream.set_nodelay(true)?;
        if matches!(self, Transport::Local) {
            loopback::require_own_user(&stream)?;
        }
        let Transport::Tls(identity) = self else {
            return Ok(Connection::tcp(stream));
        };
        let shaken = async {
            let place = places.enter(from);
            let place = place.ok_or_else(|| io::Error::other("too many connections"))?;
            let shown = identity.shown().await;
            let connection = shake_hands(stream, &shown, admission).await?;
            Ok(match admission {
                Admission::Known => connection,
                Admission::Anybody => connection.at(place),
            })
        };
        let connection = timeout(HANDSHAKE, shaken).await;
        let connection = connection.map_err(io::Error::from).flatten();
        connection.inspect_err(|_| {
            identity.refused.connections.inc();
        })
    }
}

async fn shake_hands(
    stream: TcpStream,
    shown: &Shown,
    admission: Admission,
) -> io::Result<Connection> {
    let servers = shown.server.as_ref();
    let servers = servers.ok_or_else(|| io::Error::other("this process has no certificate"))?;
    let config = match admission {
        Admission::Known => &servers.strict,
        Admission::Anybody => &servers.open,
    };
    let acceptor = TlsAcceptor::from(Arc::clone(config));
    let stream = ReadBuffer::new(stream);
    let accepting = acceptor.accept_with(stream, |tls| tls.set_buffer_limit(Some(SEND_BUFFER)));
    let stream = match accepting.into_fallible().await {
        Ok(stream) => stream,
        Err((error, stream)) => {
            dismiss(stream).await;
            return Err(error);
        }
    };
    let client = peer(stream.get_ref().1.peer_certificates())?;
    Ok(Connection::tls(TlsStream::Server(stream), client))
}

/// Whom a verified certificate names.
fn peer(certificates: Option<&[CertificateDer<'_>]>) -> io::Result<Peer> {
    let Some(certificate) = certificates.and_then(|all| all.first()) else {
        return Ok(Peer::Stranger);
    };
    let principal = principal(certificate).map_err(io::Error::other)?;
    Ok(Peer::Known(Arc::new(principal)))
}

/// Waits until the client has read why it is refused: closing a connection with unread bytes discards what was sent.
async fn dismiss(mut stream: ReadBuffer) {
    let mut rest = [0; 1024];
    // He is gone, or about to be.
    let _ = stream.shutdown().await;
    while matches!(stream.read(&mut rest).await, Ok(1..)) {}
}

/// Small messages must not wait for the acknowledgement of earlier ones.
async fn open(address: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Whether the other side has sent something that is not TLS.
fn is_clear_text(error: &io::Error) -> bool {
    let error = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(error, Some(rustls::Error::InvalidMessage(_)))
}
