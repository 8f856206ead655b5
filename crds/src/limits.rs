//! What the tenants of a CacheCluster may use.

use crate::{Priority, Quantity};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Limits for all Datasets of a namespace together. A limit that is not set does not apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct NamespaceLimits {
    /// Name of the namespace, or `*` for each namespace without an entry of its own.
    #[schemars(length(min = 1, max = 63))]
    pub namespace: String,
    /// Cached data on each worker, such as `200Gi`. Beyond it, the namespace's own files are evicted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache: Option<Quantity>,
    /// Pinned data on each worker, such as `50Gi`. Further files are loaded but not pinned. Defaults
    /// to `cache`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned: Option<Quantity>,
    /// Number of files that the masters know. Creating or listing further files fails with `EDQUOT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub files: Option<u64>,
    /// Number of mounts. Further ones are refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mounts: Option<u64>,
    /// Metadata requests per second that reach the masters, at least 10. Further ones wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10))]
    pub requests: Option<u64>,
    /// Highest priority that the cache rules of its Datasets get: `low`, `normal` or `high`. Defaults to `normal`, and to
    /// `high` in the namespace of the CacheCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<Priority>,
}
