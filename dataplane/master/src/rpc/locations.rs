//! The gRPC service that says where the tasks that read a file should run.

use crate::{
    access::{Authorizer, node::Need, node_of},
    leader::leadership::Leadership,
    metrics::Metrics,
};
use forebay_client::placement::EXTENT_SIZE;
use forebay_proto::v1::{Host, HostsRequest, HostsResponse, locations_server::Locations};
use forebay_types::Ino;
use std::{collections::BTreeMap, sync::Arc, time::Instant};
use tonic::{Request, Response, Status};

/// Extents of a file that get a host. With these limits, the answer fits into an extended attribute.
const MAX_EXTENTS: u64 = 1_024;
const MAX_HOSTS: usize = 64;
const MAX_ADDRESSES: usize = 16;

pub(crate) struct LocationService {
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) metrics: Arc<Metrics>,
}

#[tonic::async_trait]
impl Locations for LocationService {
    /// The host of an extent is the first of its homes that has a pod of the volume. A task that reads it there leaves it
    /// cached there, and the next one is sent to the same node.
    async fn hosts(
        &self,
        request: Request<HostsRequest>,
    ) -> Result<Response<HostsResponse>, Status> {
        self.metrics.call("Hosts");
        let (node, asked) = (node_of(&request), request.into_inner());
        let term = self.leadership.confirmed_term().await?;
        if let Some(node) = self.authorizer.restrict(node.as_deref()) {
            node.admit(Need::Read, &node.path(Ino(asked.ino))?).await?;
            if !node.has_ticket(&asked.volume) {
                return Err(node.refusal().into());
            }
        }
        let file = term.namespace.file(Ino(asked.ino), true)?;
        let pods = term.announced.hosts(&asked.volume).into_iter();
        let pods: BTreeMap<_, _> = pods.map(|host| (host.node, host.addresses)).collect();
        let is_wanted = |node: &str| asked.volume.is_empty() || pods.contains_key(node);
        let topology = term.workers().topology_of(is_wanted, Instant::now());
        let mut answer = HostsResponse::default();
        for extent in 0..file.size().div_ceil(EXTENT_SIZE).clamp(1, MAX_EXTENTS) {
            let home = topology
                .homes(file.id, extent * EXTENT_SIZE)
                .first()
                .copied();
            let Some(node) = home.and_then(|home| term.workers().node_of(home.id)) else {
                break;
            };
            let known = answer.hosts.iter().position(|host| host.node == node);
            if known.is_none() && answer.hosts.len() == MAX_HOSTS {
                break;
            }
            answer
                .extents
                .push(known.unwrap_or(answer.hosts.len()) as u32);
            if known.is_none() {
                let addresses = pods.get(&node).into_iter().flatten();
                let addresses = addresses.take(MAX_ADDRESSES).cloned().collect();
                answer.hosts.push(Host { node, addresses });
            }
        }
        Ok(Response::new(answer))
    }
}
