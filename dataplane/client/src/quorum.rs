//! Changes the members of the quorum.

use crate::{Master, Result};
use forebay_proto::v1::{QuorumRequest, RemoveMasterRequest};
use forebay_types::Code;

impl Master {
    /// Removes a master for good. `NotFound`: it was no member.
    pub async fn remove_master(&self, id: u64) -> Result<()> {
        let quorum = || {
            let mut admin = self.admin();
            async move { admin.quorum(QuorumRequest { of_leader: true }).await }
        };
        let before = self.retrying("remove", quorum).await?.into_inner().members;
        let remove = || {
            let mut admin = self.admin();
            async move { admin.remove_master(RemoveMasterRequest { id }).await }
        };
        match self.retrying("remove", remove).await {
            // An earlier attempt has taken effect, and lost its answer with its leader.
            Err(error)
                if error.code == Code::NotFound && before.iter().any(|member| member.id == id) =>
            {
                Ok(())
            }
            removed => removed.map(drop),
        }
    }
}
