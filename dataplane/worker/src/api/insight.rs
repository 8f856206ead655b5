//! The gRPC service `WorkerInsight`, for the leader.

use crate::engine::Engine;
use forebay_proto::v1::{
    InspectRequest, InspectResponse, WorkerFacts,
    worker_insight_server::{WorkerInsight, WorkerInsightServer},
};
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub(crate) struct InsightService(Arc<Engine>);

pub(crate) fn service(engine: Arc<Engine>) -> WorkerInsightServer<InsightService> {
    WorkerInsightServer::new(InsightService(engine))
}

#[tonic::async_trait]
impl WorkerInsight for InsightService {
    async fn inspect(
        &self,
        _: Request<InspectRequest>,
    ) -> Result<Response<InspectResponse>, Status> {
        let engine = &self.0;
        let store = self.0.store.clone();
        let mark = engine.disk.blocking(move || store.scrub_mark()).await;
        let facts = Some(WorkerFacts {
            kernel: rustix::system::uname()
                .release()
                .to_string_lossy()
                .into_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            scrubs: engine.metrics.scrub_passes.get(),
            is_scrubbing: mark.is_some_and(|mark| mark.next.is_some()),
        });
        Ok(Response::new(InspectResponse {
            facts,
            ..engine.sources.activity.inspect()
        }))
    }
}
