//! Serves the services until shutdown.

use super::{
    admin::AdminService, hello::HelloService, insight::InsightService, keys::KeyService,
    leader_hint, locations::LocationService, locks::LockService, metadata::MetadataService,
    raft::RaftService, registry::RegistryService, scratch::ScratchService,
    write_back::WriteBackService,
};
use crate::{leader::leadership::Leadership, raft::transport::MAX_MESSAGE};
use forebay_proto::v1::{
    admin_server::AdminServer, gateways_server::GatewaysServer, insight_server::InsightServer,
    keys_server::KeysServer, locations_server::LocationsServer, locks_server::LocksServer,
    metadata_server::MetadataServer, raft_server::RaftServer, registry_server::RegistryServer,
    scratch_server::ScratchServer, write_back_server::WriteBackServer,
};
use forebay_rpc::Server;
use forebay_service::Shutdown;
use std::{convert::Infallible, sync::Arc, time::Duration};
use tonic::service::Routes;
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
    leadership: Arc<Leadership>,
    shutdown: &Shutdown,
) {
    let write_back = WriteBackService {
        authorizer: admin.authorizer.clone(),
        leadership: leadership.clone(),
        proposer: admin.proposer.clone(),
        metrics: admin.metrics.clone(),
    };
    let scratch = ScratchService {
        authorizer: admin.authorizer.clone(),
        leadership: leadership.clone(),
        proposer: admin.proposer.clone(),
        metrics: admin.metrics.clone(),
    };
    let locks = LockService {
        authorizer: admin.authorizer.clone(),
        leadership: leadership.clone(),
        proposer: admin.proposer.clone(),
        metrics: admin.metrics.clone(),
    };
    let keys = KeyService {
        authorizer: admin.authorizer.clone(),
        leadership: leadership.clone(),
        metrics: admin.metrics.clone(),
    };
    let locations = LocationService {
        authorizer: admin.authorizer.clone(),
        leadership: leadership.clone(),
        metrics: admin.metrics.clone(),
    };
    let routes = Routes::new(RaftServer::new(raft).max_decoding_message_size(MAX_MESSAGE))
        .add_service(
            MetadataServer::from_arc(metadata)
                .max_decoding_message_size(forebay_proto::MAX_BATCH_BYTES as usize),
        )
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

/// Serves only what another master asks one that is starting.
pub(crate) fn serve_hello(server: Server, hello: HelloService, shutdown: &Shutdown) {
    server.serve(Routes::new(RaftServer::new(hello)), LAST_ANSWERS, shutdown);
}

/// Adds the leader's address to refusals of calls that only the leader answers.
fn with_hint(routes: Routes, leadership: Arc<Leadership>) -> Routes {
    let hint = AndThenLayer::new(move |response| {
        let leadership = leadership.clone();
        async move { Ok::<_, Infallible>(leader_hint::add(response, &leadership).await) }
    });
    routes.into_axum_router().layer(hint).into()
}
