//! The CSI driver of a node: stages and publishes volumes for the kubelet, which the node's FUSE
//! host serves.
//!
//! There is no Controller service, because the operator creates the volumes. The file systems are
//! served by the FUSE host, another process, so the driver can restart under running pods. Every
//! request of the kubelet is recorded on disk before it is executed, and the node is continuously
//! reconciled with these records. No asynchronous task ever touches a path of a FUSE file system:
//! see [`fuse_call`].

pub mod api_server;
pub mod config;
pub mod driver;
pub mod error;
pub mod fuse_call;
pub mod host;
pub mod kubelet;
pub mod lock;
pub mod metrics;
pub mod mounter;
pub mod plan;
pub mod reconcile;
pub mod volume;

use crate::{
    api_server::ApiServer,
    config::CsiConfig,
    driver::Driver,
    fuse_call::FuseCalls,
    host::Host,
    kubelet::{
        identity::IdentityService,
        node::NodeService,
        proto::{
            csi::{identity_server::IdentityServer, node_server::NodeServer},
            registration::registration_server::RegistrationServer,
        },
        registration::Registrar,
    },
    lock::Locks,
    metrics::Metrics,
    reconcile::Reconciler,
    volume::store::Store,
};
use forebay_rpc::{Dialer, Server};
use forebay_service::{Shutdown, config::ConfigError, http};
use prometheus_client::registry::Registry;
use std::{sync::Arc, time::Duration};
use tonic::service::Routes;

/// The driver's name in CSIDriver and PersistentVolumes.
pub const DRIVER: &str = "csi.forebay.io";

/// How long shutdown waits for calls in progress.
const LAST_ANSWERS: Duration = Duration::from_secs(10);

/// Starts the driver, which runs until `shutdown`.
pub async fn start(
    config: &CsiConfig,
    dialer: &Dialer,
    shutdown: &Shutdown,
) -> Result<(), ConfigError> {
    config.check()?;
    let mut registry = Registry::default();
    let host = Host::new(
        dialer,
        config.host_socket.clone(),
        config.sockets_dir.clone(),
    );
    let driver = Driver {
        host: host.clone(),
        store: Arc::new(Store::open(&config.state_dir)?),
        locks: Locks::default(),
        fuse: FuseCalls::default(),
        api: ApiServer::new(&config.node_name),
        metrics: Metrics::register(&mut registry),
    };
    let services = Routes::new(IdentityServer::new(IdentityService { host })).add_service(
        NodeServer::new(NodeService {
            driver: driver.clone(),
            node_name: config.node_name.clone(),
        }),
    );
    Server::take_over(&config.endpoint)?.serve(services, LAST_ANSWERS, shutdown);
    let reconciler = Reconciler::new(driver);
    if let Some(listen) = config.http {
        let fault = reconciler.fault();
        let readiness: http::Readiness = Arc::new(move || fault.lock().clone());
        http::serve(listen, Arc::new(registry), readiness, shutdown).await?;
    }
    shutdown.spawn(reconciler.run());
    // Last, because the kubelet starts calling as soon as it finds this socket.
    let registrar = Routes::new(RegistrationServer::new(Registrar {
        endpoint: config.seen_by_kubelet().display().to_string(),
    }));
    let registration = config.registration_socket(DRIVER);
    Server::take_over(&registration)?.serve(registrar, LAST_ANSWERS, shutdown);
    Ok(())
}
