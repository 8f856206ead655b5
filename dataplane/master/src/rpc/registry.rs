//! The gRPC service for registrations, heartbeats and the topology.

use super::millis;
use crate::{
    access::{Authorizer, machine_of, node_of, worker_of},
    leader::leadership::Leadership,
    metrics::Metrics,
    raft::proposer::now_ns,
    upgrade::admit_version,
};
use forebay_namespace::error::Error;
use forebay_proto::v1::{self, registry_server::Registry};
use forebay_types::{Code, Level, MountId};
use std::{sync::Arc, time::Instant};
use tonic::{Request, Response, Status};

pub(crate) struct RegistryService {
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) metrics: Arc<Metrics>,
}

#[tonic::async_trait]
impl Registry for RegistryService {
    async fn register(
        &self,
        request: Request<v1::RegisterRequest>,
    ) -> Result<Response<v1::RegisterResponse>, Status> {
        self.metrics.call("Register");
        let node = worker_of(&request);
        let mut request = request.into_inner();
        let term = self.leadership.term().await?;
        self.authorizer.admit_worker(node.as_deref())?;
        if !request.cluster.is_empty() && request.cluster != term.cluster {
            return Err(Error::new(
                Code::InvalidArgument,
                format!(
                    "the worker belongs to cluster {0} and this is cluster {1}: point it at its own \
                     master, or give it an empty data directory; if the masters have lost their metadata, \
                     stop and empty them, and run 'forebay recover {0} --config FILE' for one",
                    request.cluster, term.cluster
                ),
            )
            .into());
        }
        if let Some(worker) = request
            .worker
            .as_mut()
            .filter(|_| request.cluster.is_empty())
        {
            let now_s = (now_ns() / 1_000_000_000).cast_unsigned();
            worker.joined_s = term.workers().join_time(Instant::now(), now_s);
        }
        let worker = request.worker.clone().unwrap_or_default();
        let level = Level(request.level);
        admit_version(level, format!("the worker at {}", worker.address))?;
        if level < term.upgrade.level() {
            tracing::warn!(
                address = worker.address,
                "a worker is older than the feature level of the cluster, and cannot open mounts with newer options: upgrade it"
            );
        }
        let era = term.namespace.meta().era().map_err(Error::from)?;
        let interval = term.workers().register(request, node, Instant::now())?;
        term.publish();
        tracing::info!(
            worker = worker.id,
            address = worker.address,
            "worker registered"
        );
        Ok(Response::new(v1::RegisterResponse {
            cluster: term.cluster.clone(),
            heartbeat_ms: millis(interval),
            level: Level::HIGHEST.0,
            joined_s: worker.joined_s,
            first_ino: era.map_or(0, |era| era.first_ino.0),
            term_first_ino: term.first_ino.0,
            cluster_level: term.namespace.meta().level().0,
        }))
    }

    async fn heartbeat(
        &self,
        request: Request<v1::HeartbeatRequest>,
    ) -> Result<Response<v1::HeartbeatResponse>, Status> {
        self.metrics.call("Heartbeat");
        let node = worker_of(&request);
        let term = self.leadership.term().await?;
        self.authorizer.admit_worker(node.as_deref())?;
        let workers = term.workers();
        let now = Instant::now();
        let interval = workers.heartbeat(request.into_inner(), node.as_deref(), now);
        Ok(Response::new(v1::HeartbeatResponse {
            known: interval.is_some(),
            heartbeat_ms: interval.map_or(0, millis),
            topology: workers.version(now),
            cluster_level: term.namespace.meta().level().0,
        }))
    }

    async fn topology(
        &self,
        request: Request<v1::TopologyRequest>,
    ) -> Result<Response<v1::TopologyResponse>, Status> {
        self.metrics.call("Topology");
        let host = node_of(&request);
        let node = worker_of(&request);
        let term = self.leadership.term().await?;
        self.authorizer.admit_worker(node.as_deref())?;
        term.publish();
        let asked = request.get_ref();
        let mut answer = term.workers().answer(asked, Instant::now());
        // After the version, so that it is not older than that.
        answer.zone = term.workers().zone_of(machine_of(&request));
        let is_unchanged = answer.version.is_some() && answer.version == asked.known;
        if let Some(host) = host.filter(|_| !is_unchanged) {
            (answer.mounts, answer.policy) = (Vec::new(), None);
            answer.local_worker = term.workers().of_node(&host);
        }
        Ok(Response::new(v1::TopologyResponse {
            cluster: term.cluster.clone(),
            ..answer
        }))
    }

    async fn credentials(
        &self,
        request: Request<v1::CredentialsRequest>,
    ) -> Result<Response<v1::CredentialsResponse>, Status> {
        self.metrics.call("Credentials");
        let node = worker_of(&request);
        let id = MountId(request.into_inner().mount);
        let term = self.leadership.term().await?;
        self.authorizer.admit_worker(node.as_deref())?;
        let row = term.mounts.rows().into_iter().find(|(row, _)| *row == id);
        if let Some((_, mount)) = &row {
            self.authorizer
                .admit_to_store(node.as_deref(), &mount.spec)?;
        }
        let sealed = row.and_then(|(_, mount)| mount.spec.credentials.clone());
        let sealed = sealed.ok_or_else(|| {
            let text = format!("mount {id} has no credentials of its own");
            Error::new(Code::NotFound, text)
        })?;
        Ok(Response::new(v1::CredentialsResponse {
            credentials: sealed.0,
        }))
    }
}
