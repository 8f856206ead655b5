//! PersistentVolumeClaims as under stores.

use crate::Access;
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// A claim that all masters and workers mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
pub struct SourceClaim {
    /// Name of a PersistentVolumeClaim in the namespace of the CacheCluster. Several nodes must be able to mount it.
    #[schemars(length(max = 253))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$')").message("must be the name of a PersistentVolumeClaim, such as shared-data"))]
    pub name: String,
    /// Namespaces whose Datasets may use any directory of the claim, in addition to the cluster's own. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,
    /// Whether Datasets with `write` may change it, as user 65532. Masters then start with an init container that runs as
    /// root. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub writable: bool,
    /// Number of a group that masters and workers join, for files that only their group may use. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub group: Option<i32>,
}
