//! What all volumes of the node share.

use super::cluster::Clusters;
use crate::{
    keeper::KeeperClient, kernel::cpu_latency::CpuLatencyGuard, metrics::Metrics, mounter::Mounter,
};
use forebay_service::Shutdown;
use std::sync::Arc;

pub(super) struct NodeContext {
    pub(super) clusters: Clusters,
    pub(super) mounter: Mounter,
    pub(super) passthrough: bool,
    pub(super) metrics: Metrics,
    pub(super) cpu_latency: Arc<CpuLatencyGuard>,
    /// Without a keeper, mounts end with this process.
    pub(super) keeper: Option<Arc<KeeperClient>>,
    pub(super) shutdown: Shutdown,
}
