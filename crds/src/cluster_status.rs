//! The status of a CacheCluster.

use crate::{BackupStatus, GatewayStatus, Medium, ObjectRef, Percent, Quantity};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Most recently observed state of the CacheCluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct CacheClusterStatus {
    /// The `metadata.generation` that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// `Ready`: masters and workers are available. `Progressing`: a change is being rolled out, or a node drained.
    /// `Degraded`: the cluster is available, but a component has failed. `DeletionBlocked`: the
    /// cluster cannot be deleted because Datasets use it. `GatewayReady`, with `spec.gateway`: a gateway serves S3 clients.
    /// `Reconciling` or `Stalled`: the spec is not in effect yet, or cannot be.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
    /// State of the masters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub masters: Option<MastersStatus>,
    /// State of each group of workers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub workers: Vec<WorkerGroupStatus>,
    /// State of the S3 gateway.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<GatewayStatus>,
    /// Capacity and usage of each medium, summed over all ready workers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["medium".into()]))]
    pub tiers: Vec<TierStatus>,
    /// The first 100 nodes that are cordoned or about to be removed, whose cached files are copied to other workers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = DrainStatus::MOST))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["node".into()]))]
    pub drains: Vec<DrainStatus>,
    /// Datasets that use this cluster. The cluster is not deleted while there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_by: Option<UsedBy>,
    /// Summary for `kubectl get`. Its format may change: programs should read the other fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<CacheClusterSummary>,
}

/// State of the masters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct MastersStatus {
    /// Desired number of masters.
    pub replicas: u32,
    /// Number of ready masters.
    pub ready: u32,
    /// Pod of the leader. Absent while no leader is elected; metadata cannot be changed until then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Raft term of the leader. Every election increases it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,
    /// The identity by which workers know the masters. It stays when these lose their metadata.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Feature level of the cluster. Absent while it is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feature_level: Option<u32>,
    /// The last backup that has succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<BackupStatus>,
    /// Whether the cluster has never run, and waits for the backup of `spec.masters.restoreFrom`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub restoring: bool,
}

/// State of a group of workers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct WorkerGroupStatus {
    /// Name of the group.
    pub name: String,
    /// Desired number of workers: one for each selected node.
    pub replicas: u32,
    /// Number of ready workers.
    pub ready: u32,
}

/// Progress of copying the cached files of a node to other workers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct DrainStatus {
    /// Name of the node.
    pub node: String,
    /// Whether the node may be removed: other workers have all its files, and the masters keep a majority without it.
    pub complete: bool,
    /// Number of cached files.
    pub files: u64,
    /// Number of those that other workers have.
    pub copied_files: u64,
    /// Total size of the cached files in bytes.
    pub bytes: u64,
    /// Bytes that other workers have.
    pub copied_bytes: u64,
    /// What keeps the drain from completing, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

impl DrainStatus {
    /// Maximum number of nodes in the status.
    pub const MOST: usize = 100;
}

/// Capacity and usage of a medium.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct TierStatus {
    /// Medium of the tiers: `MEM`, `SSD` or `HDD`.
    pub medium: Medium,
    /// Total capacity in bytes.
    pub capacity_bytes: u64,
    /// Bytes in use.
    pub used_bytes: u64,
}

/// Objects that refer to an object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct UsedBy {
    /// Number of Datasets.
    count: u32,
    /// The first 100 Datasets, ordered by namespace and name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["namespace".into(), "name".into()]))]
    first: Vec<ObjectRef>,
}

impl UsedBy {
    /// Counts the users, which can be in any order.
    pub fn new(mut users: Vec<ObjectRef>) -> UsedBy {
        users.sort();
        users.dedup();
        let count = users.len() as u32;
        users.truncate(100);
        UsedBy {
            count,
            first: users,
        }
    }

    /// Number of users.
    pub fn count(&self) -> u32 {
        self.count
    }

    /// The first 100 users, ordered by namespace and name.
    pub fn first(&self) -> &[ObjectRef] {
        &self.first
    }
}

/// Summary for `kubectl get`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct CacheClusterSummary {
    /// Ready and desired masters, such as `3/3`.
    pub masters: String,
    /// Ready and desired workers, such as `12/12`.
    pub workers: String,
    /// Total capacity of all tiers, such as `1.20Ti`.
    pub capacity: String,
    /// Share of the capacity in use, such as `87%`. Absent if there is no capacity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used: Option<String>,
}

impl CacheClusterSummary {
    /// Summarizes the rest of `status`.
    pub fn of(status: &CacheClusterStatus) -> CacheClusterSummary {
        let masters = status.masters.clone().unwrap_or_default();
        let sum =
            |count: fn(&WorkerGroupStatus) -> u32| status.workers.iter().map(count).sum::<u32>();
        let bytes = |of: fn(&TierStatus) -> u64| {
            let tiers = status.tiers.iter().map(of);
            tiers.fold(0, u64::saturating_add)
        };
        let capacity = bytes(|t| t.capacity_bytes);
        let used = bytes(|t| t.used_bytes);
        CacheClusterSummary {
            masters: format!("{}/{}", masters.ready, masters.replicas),
            workers: format!("{}/{}", sum(|g| g.ready), sum(|g| g.replicas)),
            capacity: Quantity::rounded(capacity),
            used: Percent::of(used, capacity).map(|percent| percent.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_adds_up() {
        let status = CacheClusterStatus {
            masters: Some(MastersStatus {
                replicas: 3,
                ready: 2,
                ..MastersStatus::default()
            }),
            workers: [("a", 4, 4), ("b", 2, 1)]
                .map(|(name, replicas, ready)| WorkerGroupStatus {
                    name: name.to_owned(),
                    replicas,
                    ready,
                })
                .into(),
            tiers: [(Medium::Mem, 1, 1), (Medium::Ssd, 3, 2)]
                .map(|(medium, capacity, used)| TierStatus {
                    medium,
                    capacity_bytes: capacity << 40,
                    used_bytes: used << 40,
                })
                .into(),
            ..CacheClusterStatus::default()
        };
        let text = |text: &str| text.to_owned();
        let expected = CacheClusterSummary {
            masters: text("2/3"),
            workers: text("5/6"),
            capacity: text("4.00Ti"),
            used: Some(text("75%")),
        };
        assert_eq!(CacheClusterSummary::of(&status), expected);
        let nothing = CacheClusterSummary::of(&CacheClusterStatus::default());
        assert_eq!((nothing.masters, nothing.used), (text("0/0"), None));
    }

    #[test]
    fn users_are_counted_all_and_named_in_part() {
        let user = |n: u32| ObjectRef {
            namespace: format!("ns-{:03}", n % 150),
            name: "d".to_owned(),
        };
        let used = UsedBy::new((0..300).rev().map(user).collect());
        assert_eq!((used.count(), used.first().len()), (150, 100));
        assert_eq!(used.first()[99], user(99));
    }
}
