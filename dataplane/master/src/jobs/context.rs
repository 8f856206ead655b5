//! What jobs work with.

use crate::{metrics::Metrics, raft::proposer::Proposer, workers::fleet::Fleet};
use forebay_namespace::{jobs::table::Jobs, tree::Namespace};
use std::sync::Arc;
use tokio::sync::RwLock;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct JobContext {
    pub(crate) jobs: Jobs,
    pub(crate) namespace: Namespace,
    pub(crate) fleet: Fleet,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) metrics: Arc<Metrics>,
    /// Read by a drain from its last look at the target of a scratch file until the move is recorded.
    pub(crate) moving_scratch: Arc<RwLock<()>>,
}
