//! Who answers reads: this master as the leader, or as a follower from its own replica of the state.

use super::{follower::Follower, term::LeaderTerm};
use forebay_namespace::error::Error;
use forebay_namespace::{
    change::{Origin, WriteThrough},
    error::Result,
    tree::Namespace,
};
use forebay_proto::v1::OpenFileRequest;
use forebay_proto::v1::{call::What, operation};
use forebay_service::Shutdown;
use forebay_types::{Code, ScratchContent};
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
        let (Source::Leader(term), Some(request), ino) = (self, asked.lease, Ino(asked.ino)) else {
            return Ok(());
        };
        let dir = if asked.write {
            term.namespace.meta().parent(ino)?.map(|(dir, _)| dir)
        } else {
            Some(ino)
        };
        dir.map_or(Ok(()), |dir| term.stores.through.leases.grant(request, dir))
    }

    /// Lets the leader send at once what a client waits for.
    pub(crate) fn urge(&self, asked: &forebay_proto::v1::RenamesRequest) -> Result<()> {
        match (self, &asked.flush) {
            (Source::Leader(term), Some(flush)) => {
                term.stores.through.outbox.urge_for(Ino(asked.ino), flush)
            }
            _ => Ok(()),
        }
    }

    /// Refuses a node that publishes a scratch content which is not its worker's. It would become the owner of another file's
    /// content, and could have that deleted.
    pub(crate) fn check_holder(&self, node: &str, call: &What) -> Result<()> {
        let (Source::Leader(term), What::Operation(operation)) = (self, call) else {
            return Ok(());
        };
        let Some(operation::Op::Publish(publish)) = &operation.op else {
            return Ok(());
        };
        let meta = term.namespace.meta();
        let is_held = publish.key.as_deref() == Some(forebay_types::SCRATCH_PREFIX);
        let content = publish
            .content
            .clone()
            .and_then(|it| ScratchContent::of(&it.into()));
        let Some(content) = content.filter(|_| is_held || publish.content != publish.replaces)
        else {
            return Ok(());
        };
        let parent = Ino(publish.file.as_ref().map_or(0, |file| file.parent));
        let mount = meta
            .dir_state(parent)?
            .and_then(|dir| meta.mount(dir.mount?));
        if !is_held && !mount.is_some_and(|mount| mount.spec.is_scratch()) {
            return Ok(());
        }
        let (code, why) = match term.workers().of_node(node) {
            Some(worker) if worker.id == content.worker.0 => return Ok(()),
            Some(_) => (Code::PermissionDenied, "another worker holds it"),
            None => (Code::Unavailable, "its worker is not registered"),
        };
        let text = format!("node {node} cannot publish a scratch file: {why}");
        Err(Error::new(code, text))
    }

    /// Begins when another master must be asked.
    pub(crate) fn shutdown(&self) -> &Shutdown {
        match self {
            Source::Leader(term) => &term.shutdown,
            Source::Follower(follower) => &follower.shutdown,
        }
    }
}
