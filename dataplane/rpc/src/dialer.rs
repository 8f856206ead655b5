//! Opens gRPC channels.

use crate::{
    CONNECTION_WINDOW, MAX_FRAME, STREAM_WINDOW,
    connection::{Connection, Peer, Refusal},
    transport::Transport,
};
use forebay_types::Address;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::{io, sync::Arc, time::Duration};
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint, Uri};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// How often an idle connection is checked, and how long the answer may take. Rarely, because masters
/// have thousands of connections; callers that wait for a master check it sooner.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

/// Opens connections to other processes. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Dialer {
    endpoint: Endpoint,
    transport: Transport,
    /// The cluster of the masters that it was told of, as their certificates say; shared by all who talk to them.
    cluster: Option<Arc<Mutex<Option<String>>>>,
}

impl Dialer {
    /// Connects in clear text.
    #[expect(
        clippy::new_without_default,
        reason = "created once in `main` and handed down, not wherever one is missing"
    )]
    pub fn new() -> Dialer {
        Dialer::over(Transport::Local)
    }

    /// Connects in this way, which is also that of the servers of the process.
    pub fn over(transport: Transport) -> Dialer {
        // The URI only names the authority in requests; the connector ignores it.
        let endpoint = Endpoint::from_static("http://forebay")
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .max_frame_size(MAX_FRAME);
        Dialer {
            endpoint,
            transport,
            cluster: None,
        }
    }

    /// For the masters and workers of one cluster, of which a process talks to several. Masters name other servers:
    /// those of another cluster are refused, where nobody has asked for what they would answer.
    #[must_use]
    pub fn for_one_cluster(&self) -> Dialer {
        let mut dialer = self.clone();
        dialer.cluster.get_or_insert_default();
        dialer
    }

    /// How it connects.
    pub fn transport(&self) -> &Transport {
        &self.transport
    }

    /// A channel that connects on first use, and reconnects after a failure. Must be called within a
    /// tokio runtime. Clones of the channel share the connection.
    pub fn channel(&self, address: &Address) -> Channel {
        self.channel_to(address, false)
    }

    /// Like [`Dialer::channel`], to a server that a master has named.
    pub fn channel_to_named(&self, address: &Address) -> Channel {
        self.channel_to(address, true)
    }

    fn channel_to(&self, address: &Address, named: bool) -> Channel {
        let (dialer, address, refusal) = (self.clone(), address.clone(), Refusal::default());
        let connect = move |_: Uri| {
            let (dialer, address, refusal) = (dialer.clone(), address.clone(), refusal.clone());
            async move {
                let connection = dialer.open(&address, &refusal).await?;
                dialer.check(connection.peer(), named)?;
                io::Result::Ok(TokioIo::new(connection))
            }
        };
        self.endpoint
            .connect_with_connector_lazy(tower::service_fn(connect))
    }

    /// Refuses a server of another cluster.
    fn check(&self, server: &Peer, named: bool) -> io::Result<()> {
        let Peer::Known(server) = server else {
            return Ok(());
        };
        let Some(found) = server.cluster() else {
            return Ok(());
        };
        let wanted = self.transport.cluster().or_else(|| {
            let mut cluster = self.cluster.as_ref()?.lock();
            if !named {
                *cluster = Some(found.to_owned());
            }
            cluster.clone()
        });
        match wanted {
            Some(wanted) if wanted != found => Err(io::Error::other(format!(
                "{server} is of another cluster than {wanted}"
            ))),
            _ => Ok(()),
        }
    }

    pub(crate) async fn open(
        &self,
        address: &Address,
        refusal: &Refusal,
    ) -> io::Result<Connection> {
        match address {
            Address::Tcp(address) => self.transport.connect(address, refusal).await,
            Address::Unix(path) => Ok(Connection::unix(UnixStream::connect(path).await?)),
        }
    }
}
