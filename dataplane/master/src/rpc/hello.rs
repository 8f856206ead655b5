//! Answers other masters while this one decides how to start, and has no journal yet.

use forebay_proto::v1::{
    HelloRequest, HelloResponse, RaftMessages, RaftMessagesResponse, SnapshotChunkRequest,
    SnapshotChunkResponse, raft_server,
};
use forebay_types::{Code, Level};
use tonic::{Request, Response, Status, Streaming};

pub(crate) struct HelloService {
    master: u64,
    restored_index: u64,
}

impl HelloService {
    /// `master`: the number of this master, whose data directory is empty.
    pub(crate) fn empty(master: u64) -> HelloService {
        HelloService::restored(master, 0)
    }

    /// A master whose disk was written for another CacheCluster.
    pub(crate) fn restored(master: u64, restored_index: u64) -> HelloService {
        HelloService {
            master,
            restored_index,
        }
    }
}

#[tonic::async_trait]
impl raft_server::Raft for HelloService {
    async fn hello(
        &self,
        _request: Request<HelloRequest>,
    ) -> Result<Response<HelloResponse>, Status> {
        Ok(Response::new(HelloResponse {
            master: self.master,
            node: 0,
            restored_index: self.restored_index,
            level: Level::HIGHEST.0,
            ..HelloResponse::default()
        }))
    }

    async fn messages(
        &self,
        _request: Request<Streaming<RaftMessages>>,
    ) -> Result<Response<RaftMessagesResponse>, Status> {
        Err(too_early())
    }

    async fn snapshot_chunk(
        &self,
        _request: Request<SnapshotChunkRequest>,
    ) -> Result<Response<SnapshotChunkResponse>, Status> {
        Err(too_early())
    }
}

fn too_early() -> Status {
    forebay_proto::convert::status(Code::Unavailable, "this master is starting")
}
