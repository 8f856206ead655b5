//! What the parts of a leader's namespace are made from.

use crate::{
    metrics::Metrics,
    mounts::Mounts,
    ports::{Journal, Workers},
};
use forebay_meta::Meta;
use forebay_service::Shutdown;
use std::sync::Arc;

/// What a term starts with. The whole journal is applied to `meta`.
pub struct Start {
    pub meta: Arc<Meta>,
    pub mounts: Arc<Mounts>,
    pub journal: Arc<dyn Journal>,
    pub workers: Arc<dyn Workers>,
    pub metrics: Arc<Metrics>,
    /// The cluster has had a leader before.
    pub has_predecessor: bool,
    /// Begins when the term ends.
    pub shutdown: Shutdown,
}
