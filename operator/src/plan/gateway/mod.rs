//! Plans of the S3 gateway of a CacheCluster: its objects, the keys and buckets of each namespace,
//! and its status (decision 50).

pub mod buckets;
pub mod keys;
pub mod objects;
pub mod status;

use crate::plan::{dataset::mount::Fault, name::Key, secret::SecretState};
use k8s_openapi::api::apps::v1::DaemonSet;
use std::collections::{BTreeMap, BTreeSet};

/// Component of gateways in labels.
pub const GATEWAY: &str = "gateway";

/// What a plan of a CacheCluster knows of its gateway.
#[derive(Clone, Default)]
pub struct Observed<'a> {
    /// Namespaces with a bound claim. Empty without `spec.gateway`.
    pub tenants: BTreeSet<String>,
    /// The Secrets that [`keys::watched`] names.
    pub secrets: BTreeMap<Key, SecretState>,
    /// Uids of all CacheClusters. `None`: one of them cannot be read.
    pub clusters: Option<BTreeSet<String>>,
    /// Certificate in PEM of the authority that certifies gateways.
    pub authority: &'a str,
    /// By the name of the worker group.
    pub sets: BTreeMap<String, &'a DaemonSet>,
    /// Why the masters do not take the keys.
    pub not_delivered: Option<Fault>,
    /// Why Secrets could not be written.
    pub not_written: Vec<Fault>,
    /// Whether the API server is too old for `trafficDistribution: PreferSameNode`.
    pub lacks_same_node: bool,
}
