//! Serves gRPC on a TCP port or a Unix socket.

use crate::{
    CONNECTION_WINDOW, MAX_FRAME, STREAM_WINDOW, accept,
    connection::Connection,
    guard::{Guard, Rule},
    per_address::PerAddress,
    transport::{Admission, Transport},
    unix::{MAX_PATH, SocketFile, bind_private},
};
use forebay_service::{Shutdown, config::ConfigError};
use forebay_types::Address;
use futures::{
    FutureExt, StreamExt,
    future::{Either, ready},
    stream,
};
use std::{fs, io, net::IpAddr, os::fd::AsFd, path::Path, sync::Arc, time::Duration};
use tokio::{
    net::{TcpListener, TcpStream, UnixListener, UnixStream},
    time::sleep,
};
use tokio_util::task::AbortOnDropHandle;
use tonic::service::Routes;

/// How often a silent TCP connection is checked: rarely, because there may be thousands. Unix sockets need
/// no check, because the kernel reports the end of a local process.
const KEEP_ALIVE: Duration = Duration::from_mins(1);

/// How long the answer to that check may take.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// Clients that may be shown certificates at the same time. Others wait.
const HANDSHAKES: usize = 1024;

/// What a client without a certificate may have at most: parallel calls, bytes of each, and time.
const STRANGER: (u32, u32, Duration) = (4, 64 << 10, Duration::from_mins(1));

/// A bound address, ready to serve.
#[derive(Debug)]
pub struct Server {
    listener: Listener,
    address: Address,
    transport: Transport,
    admission: Admission,
    rule: Rule,
}

#[derive(Debug)]
enum Listener {
    Tcp(TcpListener),
    Unix {
        /// Owned by the first of several listeners on a socket, and dropped before the listener.
        _file: Option<SocketFile>,
        listener: UnixListener,
    },
}

/// What came through a listener.
enum Accepted {
    Tcp(TcpStream, IpAddr),
    Unix(UnixStream),
}

impl Server {
    /// Binds `address`. Fails if another process serves there, and if others could connect over the network in clear
    /// text although `transport` does not say so. With certificates, nobody may call anything before
    /// [`Server::guarded`] says who.
    pub async fn bind(address: &Address, transport: &Transport) -> Result<Server, ConfigError> {
        let refuse = |error: io::Error| ConfigError(explain(address, &error));
        match address {
            Address::Tcp(text) => {
                if matches!(transport, Transport::Local) && !is_local(text) {
                    return Err(ConfigError(format!(
                        "cannot serve on {address}: connections would be in clear text, for anybody: give certificates \
                         (tls), or set insecure = true in a network that you trust"
                    )));
                }
                let listener = forebay_service::listen::tcp(text).await.map_err(refuse)?;
                let port = listener.local_addr().map_err(refuse)?.port();
                let host = text
                    .rsplit_once(':')
                    .map_or(text.as_str(), |(host, _)| host);
                let address = Address::Tcp(format!("{host}:{port}"));
                Ok(Server {
                    transport: transport.clone(),
                    ..Server::new(Listener::Tcp(listener), address)
                })
            }
            Address::Unix(path) => {
                if UnixStream::connect(path).await.is_ok() {
                    return Err(refuse(io::ErrorKind::AddrInUse.into()));
                }
                Server::bind_unix(path).map_err(refuse)
            }
        }
    }

    /// Binds a Unix socket that has one owner on a node, and creates its directory. Replaces the socket of
    /// a predecessor even if that still accepts connections: a process that hangs in the kernel does so
    /// until the node restarts.
    pub fn take_over(path: &Path) -> Result<Server, ConfigError> {
        let bind = || {
            fs::create_dir_all(path.parent().ok_or(io::ErrorKind::InvalidInput)?)?;
            Server::bind_unix(path)
        };
        bind().map_err(|error| ConfigError(explain(&Address::Unix(path.to_owned()), &error)))
    }

    fn bind_unix(path: &Path) -> io::Result<Server> {
        let listener = bind_private(path, |path| UnixListener::bind(path))?;
        let listener = Listener::Unix {
            _file: Some(SocketFile::new(path)?),
            listener,
        };
        Ok(Server::new(listener, Address::Unix(path.to_owned())))
    }

    fn new(listener: Listener, address: Address) -> Server {
        Server {
            listener,
            address,
            transport: Transport::Local,
            admission: Admission::Known,
            rule: |_, _, _| false,
        }
    }

    /// With a rule that says who may call what. It counts only where certificates do: on a Unix socket, and in clear
    /// text, everybody may call everything.
    #[must_use]
    pub fn guarded(self, rule: Rule) -> Server {
        Server { rule, ..self }
    }

    /// Lets callers without a certificate in, too. The rule decides what they may call.
    #[must_use]
    pub fn open(self) -> Server {
        Server {
            admission: Admission::Anybody,
            ..self
        }
    }

    /// The address that was bound, with the real port.
    pub fn address(&self) -> &Address {
        &self.address
    }

    /// Another server on the same address. Either accepts any connection, so stop one before the other
    /// starts.
    pub fn twin(&self) -> io::Result<Server> {
        let listener = match &self.listener {
            Listener::Tcp(listener) => {
                let twin = listener.as_fd().try_clone_to_owned()?;
                Listener::Tcp(TcpListener::from_std(twin.into())?)
            }
            Listener::Unix { listener, .. } => {
                let twin = listener.as_fd().try_clone_to_owned()?;
                Listener::Unix {
                    _file: None,
                    listener: UnixListener::from_std(twin.into())?,
                }
            }
        };
        Ok(Server {
            transport: self.transport.clone(),
            admission: self.admission,
            rule: self.rule,
            ..Server::new(listener, self.address.clone())
        })
    }

    /// Serves in the background until shutdown. New connections are refused from then on; calls in
    /// progress have `grace` to finish.
    pub fn serve(self, routes: Routes, grace: Duration, shutdown: &Shutdown) {
        let Server {
            listener,
            address,
            transport,
            admission,
            rule,
        } = self;
        let routes = match &transport {
            Transport::Tls(identity) => {
                let identity = identity.clone();
                let guard = Guard { rule, identity };
                routes.into_axum_router().layer(guard).into()
            }
            Transport::Local | Transport::Insecure => routes,
        };
        let keep_alive = matches!(listener, Listener::Tcp(_)).then_some(KEEP_ALIVE);
        let server = tonic::transport::Server::builder()
            .http2_keepalive_interval(keep_alive)
            .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT));
        let mut server = match admission {
            Admission::Known => server
                .initial_stream_window_size(STREAM_WINDOW)
                .initial_connection_window_size(CONNECTION_WINDOW)
                .max_frame_size(MAX_FRAME),
            Admission::Anybody => {
                let (calls, bytes, age) = STRANGER;
                server
                    .max_concurrent_streams(calls)
                    .initial_stream_window_size(bytes)
                    .initial_connection_window_size(calls * bytes)
                    .max_connection_age(age)
                    // Closes connections with unfinished requests, too.
                    .max_connection_age_grace(age)
            }
        };
        let server = server.add_routes(routes);
        let places = Arc::new(PerAddress::default());
        shutdown.spawn_graceful(|token| async move {
            let accepted = stream::unfold(listener, async |listener| {
                let accepted = accept::next(|| listener.accept()).await;
                Some((accepted, listener))
            });
            let connections = accepted.map(|accepted| match accepted {
                Accepted::Unix(stream) => Either::Left(ready(Ok(Connection::unix(stream)))),
                Accepted::Tcp(stream, from) => {
                    let (transport, places) = (transport.clone(), places.clone());
                    // On all cores: the arithmetic of a handshake takes a while.
                    let accepting = tokio::spawn(async move {
                        transport.accept(stream, from, &places, admission).await
                    });
                    let accepted = AbortOnDropHandle::new(accepting);
                    Either::Right(accepted.map(|done| done.map_err(io::Error::other).flatten()))
                }
            });
            let incoming = connections
                .buffer_unordered(HANDSHAKES)
                .filter_map(|connection| ready(admitted(connection)));
            let served = server.serve_with_incoming_shutdown(incoming, token.cancelled());
            let expired = async {
                token.cancelled().await;
                sleep(grace).await;
            };
            tokio::select! {
                served = served => if let Err(error) = served {
                    tracing::error!(%address, %error, "the gRPC server failed");
                },
                () = expired => {}
            }
        });
    }
}

impl Listener {
    async fn accept(&self) -> io::Result<Accepted> {
        match self {
            Listener::Tcp(listener) => {
                let (stream, from) = listener.accept().await?;
                Ok(Accepted::Tcp(stream, from.ip().to_canonical()))
            }
            Listener::Unix { listener, .. } => Ok(Accepted::Unix(listener.accept().await?.0)),
        }
    }
}

/// A client that is not let in is its own problem: the server goes on.
fn admitted(connection: io::Result<Connection>) -> Option<io::Result<Connection>> {
    match connection {
        Ok(connection) => Some(Ok(connection)),
        Err(error) => {
            tracing::debug!(%error, "refused a connection");
            None
        }
    }
}

/// Whether only processes of this machine can connect to host and port.
fn is_local(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let ip = host.parse::<IpAddr>();
    host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback())
}

fn explain(address: &Address, error: &io::Error) -> String {
    let remedy = match (address, error.kind()) {
        (Address::Tcp(_), io::ErrorKind::AddrInUse) => {
            ": the port is in use: stop its owner, or choose another port (0 picks a free one)"
        }
        (Address::Unix(_), io::ErrorKind::AddrInUse) => {
            ": another process serves there: stop it, or choose another path"
        }
        (_, io::ErrorKind::AddrNotAvailable) => ": no interface has this address",
        (Address::Unix(_), io::ErrorKind::NotFound) => ": create its directory first",
        (Address::Unix(_), io::ErrorKind::InvalidInput) => {
            return format!(
                "cannot serve on {address}: the path of a Unix socket may have at most {MAX_PATH} bytes: \
                 choose a shorter one"
            );
        }
        _ => return format!("cannot serve on {address}: {error}"),
    };
    format!("cannot serve on {address}{remedy}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Dialer, connection::Refusal};
    use std::path::PathBuf;
    use tonic::{Code, Request, codegen::http};
    use tonic_prost::ProstCodec;

    const LOCAL: Transport = Transport::Local;

    #[tokio::test]
    async fn clear_text_leaves_the_machine_only_if_it_is_wanted() {
        for address in ["0.0.0.0:0", "[::]:0"] {
            let address = address.parse().unwrap();
            let error = Server::bind(&address, &LOCAL).await.err().unwrap();
            assert!(error.0.contains("insecure = true"), "{error}");
            Server::bind(&address, &Transport::Insecure).await.unwrap();
        }
        for address in ["localhost:0", "127.9.9.9:0", "[::1]:0"] {
            assert!(is_local(address), "{address}");
        }
    }

    #[tokio::test]
    async fn reports_the_real_port() {
        let server = Server::bind(&"127.0.0.1:0".parse().unwrap(), &LOCAL)
            .await
            .unwrap();
        assert!(!server.address().to_string().ends_with(":0"));
        let error = Server::bind(server.address(), &LOCAL).await.err().unwrap();
        assert!(error.0.contains("in use"), "{error}");
    }

    #[tokio::test]
    async fn replaces_the_socket_of_a_dead_process_only() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("s");
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let address = Address::Unix(path.clone());
        let server = Server::bind(&address, &LOCAL).await.unwrap();
        let error = Server::bind(&address, &LOCAL).await.err().unwrap();
        assert!(error.0.contains("another process"), "{error}");
        let successor = Server::take_over(&path).unwrap();
        drop(server);
        assert!(path.exists());
        drop(successor);
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn explains_that_a_path_is_too_long() {
        let path =
            |length| Address::Unix(PathBuf::from(format!("/tmp/{}", "x".repeat(length - 5))));
        let error = Server::bind(&path(MAX_PATH + 1), &LOCAL)
            .await
            .err()
            .unwrap();
        assert!(error.0.contains("106 bytes"), "{error}");
        Server::bind(&path(MAX_PATH), &LOCAL).await.unwrap();
    }

    #[tokio::test]
    async fn answers_until_shutdown_and_then_waits_a_bounded_time() {
        let dir = tempfile::tempdir().unwrap();
        let tcp = "127.0.0.1:0".parse().unwrap();
        for address in [tcp, Address::Unix(dir.path().join("s"))] {
            let server = Server::bind(&address, &LOCAL).await.unwrap();
            let address = server.address().clone();
            let shutdown = Shutdown::new();
            server.serve(Routes::default(), Duration::from_millis(200), &shutdown);
            let mut client = tonic::client::Grpc::new(Dialer::new().channel(&address));
            client.ready().await.unwrap();
            let path = http::uri::PathAndQuery::from_static("/no/service");
            let codec = ProstCodec::<(), ()>::default();
            let answer = client.unary(Request::new(()), path, codec).await;
            assert_eq!(answer.unwrap_err().code(), Code::Unimplemented);
            // A client that says nothing does not hold up the end.
            let _silent = Dialer::new()
                .open(&address, &Refusal::default())
                .await
                .unwrap();
            tokio::time::pause();
            let started = tokio::time::Instant::now();
            shutdown.finish().await;
            assert!(started.elapsed() < Duration::from_secs(2));
            tokio::time::resume();
            assert!(
                Dialer::new()
                    .open(&address, &Refusal::default())
                    .await
                    .is_err()
            );
        }
    }
}
