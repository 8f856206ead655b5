//! What jobs work with.

use super::table::Jobs;
use crate::{
    metrics::Metrics, namespace::tree::Namespace, raft::proposer::Proposer, workers::fleet::Fleet,
};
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
