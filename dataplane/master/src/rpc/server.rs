//! Serves the services until shutdown.

use super::{
    admin::AdminService, healing::HealingService, hello::HelloService, insight::InsightService,
    keys::KeyService, leader_hint, locations::LocationService, locks::LockService,
    metadata::MetadataService, raft::RaftService, recovery::RecoveryService,
    registry::RegistryService, scratch::ScratchService, write_back::WriteBackService,
};
use crate::{leader::leadership::Leadership, raft::transport::MAX_MESSAGE};
use forebay_proto::v1::{
    admin_server::AdminServer, gateways_server::GatewaysServer, healing_server::HealingServer,
    insight_server::InsightServer, keys_server::KeysServer, locations_server::LocationsServer,
    locks_server::LocksServer, metadata_server::MetadataServer, raft_server::RaftServer,
    recovery_server::RecoveryServer, registry_server::RegistryServer,
    scratch_server::ScratchServer, write_back_server::WriteBackServer,
};
use forebay_rpc::Server;
use forebay_service::Shutdown;
use std::{convert::Infallible, sync::Arc, time::Duration};
use tonic::{Status, body::Body, service::Routes};
use tower::util::AndThenLayer;

/// How long shutdown waits for calls that are being answered.
const LAST_ANSWERS: Duration = Duration::from_secs(5);

/// Starts to serve; `shutdown` owns the task.
pub(crate) fn serve(
    server: Server,
    metadata: Arc<MetadataService>,
    registry: RegistryService,
    admin: AdminService,
    raft: RaftService,
    recovery: RecoveryService,
    shutdown: &Shutdown,
) {
    let leadership = admin.leadership.clone();
    let write_back = WriteBackService {
        authorizer: admin.reporter.authorizer.clone(),
        leadership: leadership.clone(),
        proposer: admin.proposer.clone(),
        metrics: admin.metrics.clone(),
    };
    let scratch = ScratchService {
        authorizer: admin.reporter.authorizer.clone(),
        leadership: leadership.clone(),
        proposer: admin.proposer.clone(),
        metrics: admin.metrics.clone(),
    };
    let locks = LockService {
        authorizer: admin.reporter.authorizer.clone(),
        leadership: leadership.clone(),
        proposer: admin.proposer.clone(),
        metrics: admin.metrics.clone(),
    };
    let keys = KeyService {
        authorizer: admin.reporter.authorizer.clone(),
        leadership: leadership.clone(),
        metrics: admin.metrics.clone(),
    };
    let locations = LocationService {
        authorizer: admin.reporter.authorizer.clone(),
        leadership: leadership.clone(),
        metrics: admin.metrics.clone(),
    };
    let routes = Routes::new(RaftServer::new(raft).max_decoding_message_size(MAX_MESSAGE))
        .add_service(
            MetadataServer::from_arc(metadata)
                .max_decoding_message_size(forebay_proto::MAX_BATCH_BYTES as usize),
        )
        .add_service(RecoveryServer::new(recovery))
        .add_service(RegistryServer::new(registry))
        .add_service(WriteBackServer::new(write_back))
        .add_service(ScratchServer::new(scratch))
        .add_service(LocksServer::new(locks))
        .add_service(KeysServer::new(keys.clone()))
        .add_service(GatewaysServer::new(keys))
        .add_service(LocationsServer::new(locations))
        .add_service(InsightServer::new(InsightService::beside(&admin)))
        .add_service(AdminServer::new(admin).max_decoding_message_size(forebay_rpc::MAX_MESSAGE));
    server.serve(with_hint(routes, leadership), LAST_ANSWERS, shutdown);
}

/// Serves only what others ask a master that is empty.
pub(crate) fn serve_hello(
    server: Server,
    hello: HelloService,
    healing: HealingService,
    shutdown: &Shutdown,
) {
    // Callers would take `Unimplemented` for an older version, and give up.
    let starting = async || Status::unavailable("the master is starting").into_http::<Body>();
    let routes = Routes::new(RaftServer::new(hello))
        .add_service(HealingServer::new(healing))
        .into_axum_router();
    server.serve(routes.fallback(starting).into(), LAST_ANSWERS, shutdown);
}

/// Adds the leader's address to refusals of calls that only the leader answers.
fn with_hint(routes: Routes, leadership: Arc<Leadership>) -> Routes {
    let hint = AndThenLayer::new(move |response| {
        let leadership = leadership.clone();
        async move { Ok::<_, Infallible>(leader_hint::add(response, &leadership).await) }
    });
    routes.into_axum_router().layer(hint).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_proto::v1::{RegisterRequest, registry_client::RegistryClient};
    use forebay_rpc::Dialer;

    #[tokio::test]
    async fn a_starting_master_tells_a_worker_to_try_again() {
        let dialer = Dialer::new();
        let shutdown = Shutdown::new();
        let server = Server::bind(&"127.0.0.1:0".parse().unwrap(), dialer.transport())
            .await
            .unwrap();
        let mut registry = RegistryClient::new(dialer.channel(server.address()));
        let healing = HealingService(tokio::sync::mpsc::channel(1).0);
        serve_hello(server, HelloService::empty(1), healing, &shutdown);
        let refusal = registry
            .register(RegisterRequest::default())
            .await
            .unwrap_err();
        assert_eq!(refusal.message(), "the master is starting");
        shutdown.finish().await;
    }
}
