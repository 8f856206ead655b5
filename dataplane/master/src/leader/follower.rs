//! Answers reads on a master that does not lead, from its own replica of the state. The leader says how far
//! the journal is committed, and the answer waits until that much is applied here.
//!
//! Reads that need an under store are left to the leader.

use super::term::MasterContext;
use crate::{
    metrics::Metrics,
    raft::{proposer::Proposer, state_machine::Machine},
};
use forebay_namespace::{
    error::Result,
    mounts::{Mounts, OpenUnderStore},
    ports::Journal as _,
    sync::Sync,
    tree::Namespace,
};
use forebay_service::Shutdown;
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// Clients ask the leader instead if this master needs longer to apply what is committed.
const MAX_LAG: Duration = Duration::from_millis(500);

/// This master between two leader terms of its own.
pub(crate) struct Follower {
    machine: Arc<Machine>,
    proposer: Arc<Proposer>,
    under_stores: OpenUnderStore,
    metrics: Arc<Metrics>,
    /// Begins when this master becomes the leader.
    pub(crate) shutdown: Shutdown,
    /// Over the state as of the last read; a snapshot replaces it.
    namespace: Mutex<Option<Namespace>>,
}

impl Follower {
    pub(crate) fn new(context: &MasterContext) -> Follower {
        Follower {
            machine: context.machine.clone(),
            proposer: context.proposer.clone(),
            under_stores: context.under_stores.clone(),
            metrics: context.metrics.clone(),
            shutdown: context.shutdown.part(),
            namespace: Mutex::default(),
        }
    }

    /// The namespace, showing everything that was acknowledged before the call.
    pub(crate) async fn ready(&self) -> Result<Namespace> {
        timeout(MAX_LAG, self.proposer.barrier())
            .await
            .unwrap_or_else(|_| Err(self.proposer.not_leader()))?;
        // Only now: a snapshot may have replaced the state while we waited.
        let meta = self.machine.meta();
        let mut current = self.namespace.lock();
        if let Some(namespace) = &*current
            && Arc::ptr_eq(namespace.meta(), &meta)
        {
            return Ok(namespace.clone());
        }
        let mounts = Arc::new(Mounts::new(meta.clone(), self.under_stores.clone(), false));
        let sync = Sync::of_follower(
            meta.clone(),
            self.proposer.clone(),
            mounts.clone(),
            self.metrics.namespace.clone(),
            &self.shutdown,
        );
        let namespace = Namespace::new(meta, mounts, sync, self.proposer.clone());
        *current = Some(namespace.clone());
        Ok(namespace)
    }
}
