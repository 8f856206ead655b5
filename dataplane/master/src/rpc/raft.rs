//! The gRPC service for the other masters: receives messages for raft, and sends snapshots.

use crate::{
    leader::leadership::Leadership,
    raft::{node_id, proposer::Proposer},
    upgrade::survey::too_old,
};
use forebay_consensus::ChunkError;
use forebay_namespace::error::{Error, Result, blocking};
use forebay_proto::v1::{
    HelloRequest, HelloResponse, RaftMessages, RaftMessagesResponse, RaftPeers,
    SnapshotChunkRequest, SnapshotChunkResponse, raft_server,
};
use forebay_rpc::caller;
use forebay_service::{Shutdown, data_dir::DataDir};
use forebay_types::{Code, Level, Principal};
use parking_lot::Mutex;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;
use tonic::{Request, Response, Status, Streaming};

/// How long messages are accepted after shutdown has begun: running commands need them.
const LAST_MESSAGES: Duration = Duration::from_millis(500);

/// How often the log names masters that are refused for their version. They retry twice a second.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

pub(crate) struct RaftService {
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) data_dir: Arc<DataDir>,
    pub(crate) shutdown: Shutdown,
    /// When the log last named such a master.
    pub(crate) warned: Mutex<Option<Instant>>,
}

#[tonic::async_trait]
impl raft_server::Raft for RaftService {
    async fn hello(
        &self,
        request: Request<HelloRequest>,
    ) -> std::result::Result<Response<HelloResponse>, Status> {
        let HelloRequest { token, to, level } = request.into_inner();
        let node = self.leadership.node();
        Ok(Response::new(HelloResponse {
            master: node_id::master_of(node),
            node,
            cluster: self.data_dir.cluster().unwrap_or_default(),
            // An older master then refuses our messages, and never gets a command that would stop it.
            opened: Level(level) >= self.proposer.level().max(Level::FLOOR)
                && self.leadership.peers().opened(to, &token),
            level: Level::HIGHEST.0,
            disk_percent: self.proposer.disk().percent(),
            restored_index: 0,
        }))
    }

    async fn messages(
        &self,
        request: Request<Streaming<RaftMessages>>,
    ) -> std::result::Result<Response<RaftMessagesResponse>, Status> {
        let caller = caller(&request).cloned();
        let mut stream = request.into_inner();
        let Some(hello) = stream.message().await? else {
            return Ok(Response::new(RaftMessagesResponse {}));
        };
        let peers = hello.peers.unwrap_or_default();
        self.admit(&peers, caller.as_ref())?;
        self.identify(&peers).await?;
        let ending = async {
            self.shutdown.begun().await;
            sleep(LAST_MESSAGES).await;
        };
        tokio::pin!(ending);
        loop {
            let batch = tokio::select! {
                batch = stream.message() => batch?,
                () = &mut ending => None,
            };
            let Some(batch) = batch else {
                return Ok(Response::new(RaftMessagesResponse {}));
            };
            for message in batch.messages {
                self.proposer.raft().receive(peers.from, message);
            }
        }
    }

    async fn snapshot_chunk(
        &self,
        request: Request<SnapshotChunkRequest>,
    ) -> std::result::Result<Response<SnapshotChunkResponse>, Status> {
        let caller = caller(&request).cloned();
        let asked = request.into_inner();
        self.admit(&asked.peers.unwrap_or_default(), caller.as_ref())?;
        let raft = self.proposer.raft().clone();
        let data = blocking(move || {
            raft.snapshot_chunk(&asked.snapshot, &asked.file, asked.offset, asked.length)
        });
        let data = data.await?.map_err(|error| match error {
            ChunkError::Gone => Error::new(Code::NotFound, error.to_string()),
            ChunkError::Failed(_) => Error::new(Code::Internal, error.to_string()),
        })?;
        Ok(Response::new(SnapshotChunkResponse { data }))
    }
}

impl RaftService {
    /// Refuses masters of another cluster, masters with a wrong address for this one, and masters whose certificate
    /// has another ID.
    fn admit(&self, peers: &RaftPeers, caller: Option<&Principal>) -> Result<()> {
        let refuse = |text| Err(Error::new(Code::InvalidArgument, text));
        let RaftPeers {
            from, to, cluster, ..
        } = peers;
        if let Some(Principal::Master { id, .. }) = caller
            && *id != node_id::master_of(*from)
        {
            let text = format!("master {id} may not speak for node {from}");
            return Err(Error::new(Code::PermissionDenied, text));
        }
        let id = self.leadership.node();
        if *from == id {
            return refuse(format!(
                "master {from} sent to itself: correct the addresses in its peers"
            ));
        }
        if *to != id {
            return refuse(format!(
                "master {from} took this one, {id}, for master {to}: correct the addresses in its \
                 peers"
            ));
        }
        match self.data_dir.cluster() {
            Some(own) if !cluster.is_empty() && *cluster != own => refuse(format!(
                "master {from} belongs to cluster {cluster} and this one to cluster {own}: correct \
                 the addresses in its peers, or give it an empty data directory"
            )),
            _ => Ok(()),
        }
    }

    /// Refuses a stream unless the master that it names as the sender confirms it. That master is asked at the
    /// address where this one knows it.
    async fn identify(&self, peers: &RaftPeers) -> Result<()> {
        let RaftPeers { from, address, .. } = peers;
        let master = node_id::master_of(*from);
        let known = if self.proposer.raft().members().is_empty() {
            // A node that joins knows no addresses yet.
            address.parse().ok()
        } else {
            self.leadership.address_of(*from)
        };
        let Some(known) = known else {
            return Err(Error::new(
                Code::PermissionDenied,
                format!(
                    "node {from} at {address} is no member of the quorum that this master knows"
                ),
            ));
        };
        let Some(level) = self.leadership.peers().confirm(peers, &known).await else {
            return Err(Error::new(
                Code::PermissionDenied,
                format!("the master at {known} does not confirm that it sends as node {from}"),
            ));
        };
        if let Some(why) = too_old(master, level, self.proposer.level()) {
            return Err(self.refuse_version(why));
        }
        // This master needs a connection for its answers.
        self.leadership.peers().learn(*from, &known);
        Ok(())
    }

    fn refuse_version(&self, why: String) -> Error {
        let mut warned = self.warned.lock();
        if warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned = Some(Instant::now());
            tracing::warn!(why, "refused a master");
        }
        Error::new(Code::PermissionDenied, why)
    }
}
