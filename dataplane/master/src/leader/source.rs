//! Who answers reads: this master as the leader, or as a follower from its own replica of the state.

use super::{follower::Follower, term::LeaderTerm};
use forebay_namespace::{
    change::{Origin, WriteThrough},
    error::Result,
    tree::Namespace,
};
use forebay_proto::v1::OpenFileRequest;
use forebay_service::Shutdown;
use forebay_types::{Ino, Op};
use std::sync::Arc;

#[derive(Clone)]
pub(crate) enum Source {
    Leader(Arc<LeaderTerm>),
    Follower(Arc<Follower>),
}

impl Source {
    /// The namespace, showing everything that was acknowledged before the call.
    pub(crate) async fn ready(&self) -> Result<Namespace> {
        match self {
            Source::Leader(term) => {
                term.namespace.barrier().await?;
                Ok(term.namespace.clone())
            }
            Source::Follower(follower) => follower.ready().await,
        }
    }

    /// The namespace of a leader. It shows the operations that this master has applied, but may lack later ones.
    pub(crate) fn of_leader(&self) -> Option<&Namespace> {
        match self {
            Source::Leader(term) => Some(&term.namespace),
            Source::Follower(_) => None,
        }
    }

    /// What applies an operation that has to change an under store; `None` if the journal alone does.
    pub(crate) fn through(&self, op: &Op, origin: Origin) -> Option<WriteThrough> {
        match self {
            Source::Leader(term) => term
                .stores
                .through
                .concerns(op, origin)
                .then(|| term.stores.through.clone()),
            Source::Follower(_) => None,
        }
    }

    /// Grants the write lease that comes with the key of a file, if one is asked for.
    pub(crate) fn grant(&self, asked: &OpenFileRequest) -> Result<()> {
        let (Source::Leader(term), Some(request), ino) =
            (self, asked.lease.as_deref().copied(), Ino(asked.ino))
        else {
            return Ok(());
        };
        let dir = if asked.write {
            term.namespace.meta().parent(ino)?.map(|(dir, _)| dir)
        } else {
            Some(ino)
        };
        dir.map_or(Ok(()), |dir| term.stores.through.leases.grant(request, dir))
    }

    /// Begins when another master must be asked.
    pub(crate) fn shutdown(&self) -> &Shutdown {
        match self {
            Source::Leader(term) => &term.shutdown,
            Source::Follower(follower) => &follower.shutdown,
        }
    }
}
