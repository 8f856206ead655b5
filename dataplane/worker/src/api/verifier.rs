//! Decides whether another process may read a file from this worker.

use forebay_client::Topology;
use forebay_proto::convert::status;
use forebay_rpc::Transport;
use forebay_seal::reference::is_signed;
use forebay_types::{Code, FileRef, Principal};
use quick_cache::sync::Cache;
use tonic::Status;

/// Verified references that are remembered: a large file is read with many requests.
const REMEMBERED: usize = 1_024;

#[derive(Debug)]
pub(crate) struct Verifier {
    transport: Transport,
    verified: Cache<FileRef, ()>,
}

impl Verifier {
    pub(crate) fn new(transport: Transport) -> Verifier {
        Verifier {
            transport,
            verified: Cache::new(REMEMBERED),
        }
    }

    /// Refuses references that the masters have not signed, and isolated files to other nodes.
    pub(crate) fn check(
        &self,
        caller: &Principal,
        file: &FileRef,
        topology: &Topology,
    ) -> Result<(), Status> {
        if topology.cluster.is_empty() {
            return Err(status(
                Code::Unavailable,
                "the worker has not registered yet",
            ));
        }
        let Some(policy) = &topology.policy else {
            return Ok(());
        };
        if self.verified.get(file).is_none() {
            if !is_signed(file, &policy.public_key) {
                return Err(self.refuse(caller, "the masters have not signed its reference"));
            }
            self.verified.insert(file.clone().compact(), ());
        }
        if file.is_isolated && !self.is_local(caller) {
            return Err(self.refuse(caller, "its Dataset is isolated"));
        }
        Ok(())
    }

    fn is_local(&self, caller: &Principal) -> bool {
        matches!((caller, self.transport.principal().as_deref()), (Principal::Node(theirs), Some(Principal::Worker { node, .. })) if theirs == node)
    }

    fn refuse(&self, caller: &Principal, why: &str) -> Status {
        self.transport.count_refusal();
        status(
            Code::PermissionDenied,
            format!("{caller} may not read the file: {why}"),
        )
    }
}
