//! Cache tiers of a worker.

use crate::Quantity;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Storage medium of a tier, fastest first.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "UPPERCASE")]
#[schemars(inline)]
pub enum Medium {
    /// Memory.
    Mem,
    /// Flash.
    Ssd,
    /// Spinning disk.
    Hdd,
}

impl From<Medium> for forebay_types::Medium {
    fn from(medium: Medium) -> forebay_types::Medium {
        match medium {
            Medium::Mem => forebay_types::Medium::Mem,
            Medium::Ssd => forebay_types::Medium::Ssd,
            Medium::Hdd => forebay_types::Medium::Hdd,
        }
    }
}

/// Cache storage on one medium. Tiers of medium SSD or HDD require exactly one of `hostPath`,
/// `emptyDir` and `volumeClaim`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.medium != 'MEM' || !(has(self.hostPath) || has(self.emptyDir) || has(self.volumeClaim))")
        .message("a MEM tier does not accept hostPath, emptyDir and volumeClaim"),
    validation = Rule::new("self.medium == 'MEM' || [has(self.hostPath), has(self.emptyDir), has(self.volumeClaim)].exists_one(given, given)")
        .message("an SSD or HDD tier requires exactly one of hostPath, emptyDir and volumeClaim"),
    validation = Rule::new("!has(self.requireMountPoint) || !self.requireMountPoint || has(self.hostPath)")
        .message("requireMountPoint needs hostPath"),
    validation = Rule::new("!isQuantity(self.quota) || quantity(self.quota).compareTo(quantity('64Mi')) >= 0")
        .message("quota must be at least 64Mi"),
)]
pub struct Tier {
    /// Storage medium: `MEM`, `SSD` or `HDD`. New files are cached in the fastest tier that has
    /// space.
    pub medium: Medium,
    /// Maximum size of the cached data per worker, such as `500Gi`; at least 64Mi. The quota of a
    /// MEM tier is added to the memory requests and limits of the pod.
    pub quota: Quantity,
    /// Percentage of the file system that stays free, also if that leaves less than `quota` for the
    /// cache: 0 to 90. The kubelet evicts pods when the disks of a node are nearly full. Defaults to
    /// 20; with `volumeClaim` and for MEM to 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 90))]
    pub min_free_percent: Option<u8>,
    /// Directory of the node, such as `/var/lib/forebay`, which is created if it does not exist.
    /// Cached files survive restarts of the pod. Each cluster uses its own subdirectory. The
    /// operator must allow the directory (`--host-paths`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 256))]
    #[x_kube(validation = Rule::new(r"self.matches('^(/[^/]+)+$') && !self.matches('/[.][.]?(/|$)') && !self.matches('^/(proc|sys|dev)(/|$)')")
        .message("must be an absolute path without . and .., such as /var/lib/forebay, and not /, /proc, /sys or /dev"))]
    pub host_path: Option<String>,
    /// Requires that a disk is mounted at `hostPath` itself, so that the cache does not fill the root
    /// disk of a node while its own disk is missing. Workers start within minutes after it is mounted.
    /// Bind mounts and subvolumes do not count. Defaults to `false`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub require_mount_point: bool,
    /// `{}` uses ephemeral storage of the node, which the pod requests. Cached files are lost when the
    /// pod is replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub empty_dir: Option<EmptyDir>,
    /// Creates a volume of size `quota` for each pod. The volume and its cached files are deleted
    /// with the pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_claim: Option<VolumeClaim>,
}

/// Ephemeral storage; has no fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct EmptyDir {}

/// Volume of each pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct VolumeClaim {
    /// Name of the StorageClass, which should provide local disks. Defaults to the default
    /// StorageClass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,
}
