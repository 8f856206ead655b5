//! Enforces the access policy (decision 23): a node reaches only the volumes for which it has tickets,
//! and a tenant makes only as many requests as its limit allows.
//!
//! Callers without the certificate of a node or a worker are not restricted here, and neither is anybody
//! in a cluster that has no policy.

pub(crate) mod announced;
pub(crate) mod changes;
pub(crate) mod node;
mod rate;
pub(crate) mod shares;
pub(crate) mod watch;

use crate::raft::state_machine::Machine;
use forebay_client::DraftRecord;
use forebay_namespace::error::{Error, Result};
use forebay_rpc::{Transport, caller};
use forebay_service::audit::{Entry, FileChanges};
use forebay_types::{Code, MountSpec, Principal, policy::GATEWAYS};
use node::{Need, NodeAccess};
use rate::RateLimiter;
use std::{sync::Arc, time::Instant};
use tonic::Request;

pub(crate) struct Authorizer {
    machine: Arc<Machine>,
    /// Counts refusals.
    transport: Transport,
    /// Requests by tenant.
    requests: RateLimiter,
    /// New sessions and watches by node.
    openings: RateLimiter,
    file_changes: FileChanges,
}

/// The node whose FUSE host sent a request; for a gateway, [`GATEWAYS`] followed by its node.
pub(crate) fn node_of<T>(request: &Request<T>) -> Option<String> {
    match caller(request)? {
        Principal::Node(node) => Some(node.clone()),
        Principal::Gateway { node, .. } => Some(format!("{GATEWAYS}{node}")),
        _ => None,
    }
}

/// The node on which the sender of a request runs, whatever it is.
pub(crate) fn machine_of<T>(request: &Request<T>) -> Option<&str> {
    match caller(request)? {
        Principal::Node(node)
        | Principal::Gateway { node, .. }
        | Principal::Worker { node, .. } => Some(node),
        Principal::Master { .. } | Principal::Operator => None,
    }
}

/// The node whose worker sent a request.
pub(crate) fn worker_of<T>(request: &Request<T>) -> Option<String> {
    match caller(request)? {
        Principal::Worker { node, .. } => Some(node.clone()),
        _ => None,
    }
}

impl Authorizer {
    pub(crate) fn new(machine: Arc<Machine>, transport: Transport) -> Authorizer {
        Authorizer {
            machine,
            transport,
            requests: RateLimiter::default(),
            openings: RateLimiter::default(),
            file_changes: FileChanges::default(),
        }
    }

    /// What a node may do now. `None`: the caller is not restricted.
    pub(crate) fn restrict<'a>(&'a self, node: Option<&'a str>) -> Option<NodeAccess<'a>> {
        let name = node?;
        let meta = self.machine.meta();
        let policy = meta.policy()?;
        let nodes = &policy.access.nodes;
        let own = match name.strip_prefix(GATEWAYS) {
            // So the certificate of a gateway ends with its node, like that of a worker.
            Some(node) if nodes.get(node).is_some_and(|node| node.has_worker) => {
                nodes.get(GATEWAYS)
            }
            Some(_) => None,
            None => nodes.get(name),
        };
        let own = own.cloned().unwrap_or_default();
        Some(NodeAccess {
            authorizer: self,
            name,
            meta,
            policy,
            own,
        })
    }

    /// Refuses a worker whose pod no longer exists. The error is transient, because a new worker may
    /// call before the operator does.
    pub(crate) fn admit_worker(&self, node: Option<&str>) -> Result<()> {
        match self.restrict(node) {
            Some(NodeAccess { name, own, .. }) if !own.has_worker => {
                let text = format!("the operator has not admitted a worker on node {name}");
                Err(self.refuse(Code::Unavailable, text))
            }
            _ => Ok(()),
        }
    }

    /// Refuses a gateway on a node without a worker. `name`: from [`node_of`].
    pub(crate) fn admit_gateway(&self, name: Option<&str>) -> Result<()> {
        if let Some(gateway) = self.restrict(name) {
            gateway.require_policy()?;
        }
        let admitted = self.admit_worker(name.and_then(|name| name.strip_prefix(GATEWAYS)));
        admitted.map_err(|error| Error::new(Code::PermissionDenied, error.message))
    }

    /// Refuses the credentials of an isolated mount to the worker of a node that does not use it.
    pub(crate) fn admit_to_store(&self, node: Option<&str>, mount: &MountSpec) -> Result<()> {
        match self.restrict(node) {
            Some(node) if mount.is_isolated() => node.check(Need::Traverse, mount.path.as_bytes()),
            _ => Ok(()),
        }
    }

    /// Begins the entry in the audit log of a file that a worker publishes, because its writer has gone.
    pub(crate) fn audit_left_file(&self, node: Option<&str>, record: &DraftRecord) -> Entry {
        let (Some(node), Some(mount)) = (node, self.machine.meta().mount(record.mount)) else {
            return Entry::default();
        };
        let path = format!(
            "{}/{}",
            mount.spec.path.trim_end_matches('/'),
            String::from_utf8_lossy(&record.key)
        );
        self.file_changes.begin(
            &mount.spec.path,
            format!("worker on node {node}"),
            "write",
            path,
        )
    }

    /// Whether requests of a tenant were delayed recently.
    pub(crate) fn is_throttled(&self, tenant: &str) -> bool {
        self.requests.has_delayed(tenant, Instant::now())
    }

    fn refuse(&self, code: Code, reason: String) -> Error {
        self.transport.count_refusal();
        tracing::debug!(reason, "refused a call");
        Error::new(code, reason)
    }
}
