//! Who answers reads: this master as the leader, or as a follower from its own replica of the state.

use super::{follower::Follower, term::LeaderTerm};
use crate::{
    error::Result,
    namespace::{through::WriteThrough, tree::Namespace},
};
use forebay_service::Shutdown;
use forebay_types::Op;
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
    pub(crate) fn through(&self, op: &Op) -> Option<WriteThrough> {
        match self {
            Source::Leader(term) => term.through.concerns(op).then(|| term.through.clone()),
            Source::Follower(_) => None,
        }
    }

    /// Begins when another master must be asked.
    pub(crate) fn shutdown(&self) -> &Shutdown {
        match self {
            Source::Leader(term) => &term.shutdown,
            Source::Follower(follower) => &follower.shutdown,
        }
    }
}
