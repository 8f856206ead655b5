//! Scheduled backups of the metadata.

use crate::{Auth, OptionValue, Schedule, Store, mount_option};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// When and where the metadata is backed up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = mount_option::add_rules)]
#[x_kube(validation = Rule::new("has(self.auth) || self.uri.startsWith('hdfs://')").message("auth is required for a bucket"))]
#[x_kube(validation = Rule::new("!self.uri.startsWith('pvc://') && !self.uri.startsWith('hf://')")
    .message("uri must name a bucket or HDFS"))]
pub struct Backup {
    /// When to take a backup. The first one is taken at once.
    pub schedule: Schedule,
    /// Where to keep them, such as `s3://backups/forebay`. They have the file names of all Datasets, so
    /// no Dataset should reach that place.
    #[schemars(schema_with = "mount_option::uri")]
    pub uri: String,
    /// Options of the store, as in the mount of a Dataset.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "mount_option::options")]
    pub options: BTreeMap<String, OptionValue>,
    /// How to authenticate to the store, with a Secret or ServiceAccount in the namespace of the CacheCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<Auth>,
    /// Number of backups to keep. Those from before a loss stay until it is released. Defaults to 7.
    #[serde(default = "seven")]
    #[schemars(range(min = 1, max = 1000))]
    pub keep: u32,
}

fn seven() -> u32 {
    7
}

impl Backup {
    /// URI, options and authentication.
    pub fn store(&self) -> Store<'_> {
        Store {
            uri: &self.uri,
            options: &self.options,
            auth: self.auth.as_ref(),
            secret_ref: None,
        }
    }
}

/// The backups of another cluster, from which a new one starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(transform = mount_option::add_rules)]
#[x_kube(validation = Rule::new("has(self.auth) || self.uri.startsWith('hdfs://')").message("auth is required for a bucket"))]
#[x_kube(validation = Rule::new("!self.uri.startsWith('pvc://') && !self.uri.startsWith('hf://')")
    .message("uri must name a bucket or HDFS"))]
pub struct RestoreFrom {
    /// ID of that cluster: its `status.masters.clusterId`, which is also the name of its directory below `uri`.
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$')")
        .message("must be the ID of a cluster, such as 0b9c3c1e-6f0a-4c1b-9d53-2a7e5f8d4c10: list the directories below uri"))]
    pub cluster: String,
    /// Its `spec.masters.backup.uri`, such as `s3://backups/forebay`.
    #[schemars(schema_with = "mount_option::uri")]
    pub uri: String,
    /// Options of the store, as in the mount of a Dataset.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "mount_option::options")]
    pub options: BTreeMap<String, OptionValue>,
    /// How to authenticate to the store, with a Secret or ServiceAccount in the namespace of the CacheCluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<Auth>,
}

impl RestoreFrom {
    /// URI, options and authentication.
    pub fn store(&self) -> Store<'_> {
        Store {
            uri: &self.uri,
            options: &self.options,
            auth: self.auth.as_ref(),
            secret_ref: None,
        }
    }
}

/// The last backup that has succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct BackupStatus {
    /// When it was started.
    pub time: Time,
    /// `spec.masters.backup.uri` at that time.
    pub uri: String,
    /// Its directory below `uri`.
    pub name: String,
    /// Its size in bytes.
    pub bytes: u64,
    /// IDs of up to ten other clusters that have backups below `uri`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_clusters: Vec<String>,
}
