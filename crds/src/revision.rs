//! Which state of its store a mount keeps.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The commit or the frozen list of a mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct RevisionStatus {
    /// Path of the mount.
    pub path: String,
    /// URI of the mount.
    pub uri: String,
    /// For `hf://`: the commit that pods read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// With `frozen`: the list that pods read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub frozen: Option<FrozenStatus>,
}

/// The list of a frozen mount.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct FrozenStatus {
    /// The value of `frozen`.
    pub name: String,
    /// `Freezing`, `Frozen`, or `Lost` if the masters have lost the list with their metadata.
    pub state: String,
    /// When the listing started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub start_time: Option<Time>,
    /// Number of files; while it is freezing, those listed so far.
    pub files: u64,
    /// Their total size in bytes.
    pub bytes: u64,
    /// Digest of all names and versions. Equal lists have equal digests, in any cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// Number of files that could not be read because the store no longer has their version; at most 10,000.
    pub changed_files: u64,
}
