//! What jobs work with.

use crate::{metrics::Metrics, raft::proposer::Proposer, workers::fleet::Fleet};
use forebay_namespace::{jobs::table::Jobs, tree::Namespace};
use std::sync::Arc;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct JobContext {
    pub(crate) jobs: Jobs,
    pub(crate) namespace: Namespace,
    pub(crate) fleet: Fleet,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) metrics: Arc<Metrics>,
}
