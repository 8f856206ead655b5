//! The S3 gateway: the S3 protocol in front of [`forebay_vfs::volume::objects`]. It keeps no state, and has no credentials
//! of under stores. Only this crate knows `s3s`.
//!
//! ```text
//! wire      connections: TLS, time limits, sendfile
//! front     refuses what must not reach s3s; budgets; metrics
//! s3s       checks signatures, and parses
//! api       the operations, on the buckets that `access` gives a key
//! ```

mod access;
mod api;
mod error;
mod front;
mod metrics;
mod wire;

pub use access::key_file::KeyFile;

use access::{Directory, follow};
use forebay_client::{Error, Master, Result};
use forebay_config::GatewayConfig;
use forebay_rpc::Dialer;
use forebay_service::{Shutdown, listen};
use forebay_types::Code;
use forebay_vfs::{NodeWorker, Vfs, Volume, volume::objects::Objects};
use front::Front;
use futures::{FutureExt as _, future::BoxFuture};
use metrics::Metrics;
use prometheus_client::registry::Registry;
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::timeout;
use wire::{server::Server, tls::Certificates};

/// How long running requests may take after [`Gateway::drain`] was called.
const DRAIN: Duration = Duration::from_secs(20);
/// Connections that wait to be accepted. The executors of a job connect at once, and one that is dropped waits a second.
const BACKLOG: i32 = 4_096;
/// Bytes of the least `memory`.
const MIN_MEMORY: u64 = 16 << 20;

/// A running gateway.
pub struct Gateway {
    address: SocketAddr,
    directory: Arc<Directory>,
    key: Option<KeyFile>,
    server: Arc<Server>,
}

impl Gateway {
    /// Returns when it listens. `worker` takes the place of `config.worker_socket`.
    pub fn start<'a>(
        config: GatewayConfig,
        worker: Option<NodeWorker>,
        dialer: &'a Dialer,
        registry: &'a mut Registry,
        shutdown: &'a Shutdown,
    ) -> BoxFuture<'a, Result<Gateway>> {
        async move {
            let invalid = |text| Error::new(Code::InvalidArgument, text);
            let memory = config.memory.0;
            if memory < MIN_MEMORY {
                return Err(invalid(format!(
                    "memory of {} is too small: use at least 16MiB",
                    config.memory
                )));
            }
            let key = config.key_file.as_deref().map(KeyFile::open).transpose()?;
            let certificates = match config.https {
                Some(dir) => Some(Certificates::required(dir)?),
                None => config.tls.map(|tls| Certificates::offered(tls.dir)),
            };
            let cannot_listen = |error| {
                invalid(format!(
                    "cannot listen on {} for S3 clients: {error}",
                    config.listen
                ))
            };
            let listener = listen::tcp(&config.listen.to_string())
                .await
                .map_err(cannot_listen)?;
            rustix::net::listen(&listener, BACKLOG).map_err(|errno| cannot_listen(errno.into()))?;
            let address = listener.local_addr().map_err(cannot_listen)?;

            let master = Master::new(dialer, &config.master);
            let worker = worker.or(config.worker_socket.map(NodeWorker::Expected));
            let worker = worker.unwrap_or(NodeWorker::None);
            let vfs =
                Vfs::connect(dialer, master.clone(), worker, memory / 2, shutdown.token()).await?;
            let objects = Objects::new(Volume::new(Arc::new(vfs), None, None));
            let directory = Arc::<Directory>::default();
            match &key {
                Some(key) => {
                    follow::mounts(directory.clone(), master, key.clone(), shutdown).await?;
                }
                None => shutdown.spawn(follow::operator(directory.clone(), master)),
            }
            let front = Front::new(
                objects,
                directory.clone(),
                memory / 2,
                Metrics::register(registry),
            );
            let server = Arc::new(Server::new(front, certificates, memory));
            shutdown.spawn(server.clone().run(listener, shutdown.clone()));
            Ok(Gateway {
                address,
                directory,
                key,
                server,
            })
        }
        .boxed()
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The key of `key_file`.
    pub fn key(&self) -> Option<&KeyFile> {
        self.key.as_ref()
    }

    /// Says why the gateway should get no requests now.
    pub fn readiness(&self) -> forebay_service::http::Readiness {
        let directory = self.directory.clone();
        let server = self.server.clone();
        Arc::new(move || {
            server
                .is_draining()
                .then(|| "stopping".to_owned())
                .or_else(|| directory.obstacle())
        })
    }

    /// Takes no further requests, and waits for those that are running, up to a limit.
    pub async fn drain(&self) {
        if timeout(DRAIN, self.server.drain()).await.is_err() {
            tracing::warn!("stopping although requests are still running");
        }
    }
}
