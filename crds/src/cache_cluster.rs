//! CacheCluster: a distributed cache on the nodes of a Kubernetes cluster.

use crate::{
    Access, Backup, CacheClusterStatus, Duration, Gateway, NamespaceLimits, PodSettings, Quantity,
    RestoreFrom, SecretRef, SourceClaim, Tier, schema,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::{CustomResource, KubeSchema};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

/// Desired masters and workers.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, CustomResource, KubeSchema)]
#[kube(
    group = "forebay.io",
    version = "v1alpha1",
    kind = "CacheCluster",
    namespaced,
    status = "CacheClusterStatus",
    derive = "PartialEq",
    shortname = "fbcc",
    shortname = "cc",
    category = "forebay",
    doc = "CacheCluster is a distributed cache for remote data in the memory and on the disks of nodes. Masters manage metadata, workers store cached data. Datasets define what is cached.",
    validation = Rule::new("self.metadata.name.size() <= 40 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name: must be at most 40 lower-case letters, digits and -, starting with a letter, because Service names contain it"),
    scale(
        spec_replicas_path = ".spec.masters.replicas",
        status_replicas_path = ".status.masters.replicas",
    ),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status",
        description = "Whether masters and workers are available."
    ),
    printcolumn(
        name = "Degraded",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Degraded\")].status",
        description = "Whether a part of the cluster has failed."
    ),
    printcolumn(
        name = "Masters",
        type_ = "string",
        json_path = ".status.summary.masters",
        description = "Ready and desired masters."
    ),
    printcolumn(
        name = "Workers",
        type_ = "string",
        json_path = ".status.summary.workers",
        description = "Ready and desired workers."
    ),
    printcolumn(
        name = "Capacity",
        type_ = "string",
        json_path = ".status.summary.capacity",
        description = "Total capacity of all tiers."
    ),
    printcolumn(
        name = "Used",
        type_ = "string",
        json_path = ".status.summary.used",
        description = "Share of the capacity in use."
    ),
    printcolumn(
        name = "Datasets",
        type_ = "integer",
        json_path = ".status.usedBy.count",
        description = "Number of Datasets that use the cluster."
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason",
        description = "Reason of the condition Ready."
    )
)]
#[serde(rename_all = "camelCase")]
pub struct CacheClusterSpec {
    /// Container image of masters and workers, such as `registry.example/forebay:0.6.0`. Changing
    /// it starts a rolling update. Defaults to the operator's own image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// Settings of the masters, which manage metadata. Defaults to one master with a 10Gi volume of
    /// the default StorageClass.
    #[serde(default)]
    pub masters: Masters,
    /// Groups of workers, which store cached data. One worker runs on every node that a group
    /// selects. Groups must select different nodes; otherwise the condition `Degraded` names the
    /// node.
    #[schemars(length(min = 1, max = 32))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub workers: Vec<WorkerGroup>,
    /// Where a file is cached. With `zone`, each zone caches what its pods read, so that no read crosses zones. The label
    /// `topology.kubernetes.io/zone` of a node names its zone. Defaults to `cluster`: once for all zones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<FilePlacement>,
    /// Namespaces whose Datasets may use this cluster, in addition to the cluster's own. Defaults
    /// to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,
    /// Serves the Datasets without `clusterRef` in the namespaces of `access` that have no CacheCluster `default` of their
    /// own. Setting it needs the right to update CacheClusters in all namespaces. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_default: bool,
    /// Limits per namespace. A Dataset whose namespace has reached one has the condition `Degraded`.
    /// Defaults to none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["namespace".into()]))]
    pub limits: Vec<NamespaceLimits>,
    /// Internal hosts and address ranges at which Datasets may have their stores, such as
    /// `minio.storage.svc` or `10.20.0.0/16`. Public addresses are always allowed, and private ones for
    /// Datasets in the cluster's own namespace. Defaults to none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 64),
        inner(length(max = 253), regex(pattern = "^[-.:a-zA-Z0-9]+(/[0-9]{1,3})?$"))
    )]
    pub allowed_endpoints: Vec<String>,
    /// Claims that Datasets can cache as `pvc://CLAIM/DIRECTORY`, such as those of NFS, Lustre or CephFS: at most 8. A
    /// change restarts masters and workers, which cannot start while a claim cannot be mounted. Defaults to none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["name".into()]))]
    pub claims: Vec<SourceClaim>,
    /// Grants the EKS Pod Identity of masters and workers to mounts with the option `podIdentity`. Removing an entry refuses
    /// new and changed mounts, and does not interrupt existing ones. Defaults to none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub pod_identity: Vec<crate::PodIdentityGrant>,
    /// Kerberos identity of masters and workers, for HDFS. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kerberos: Option<Kerberos>,
    /// Serves the claims of this cluster as S3 buckets, with a gateway beside each worker; `{}` is enough.
    /// Each namespace with a claim gets keys in the Secrets `NAME-s3` and `NAME-s3-read`. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<Gateway>,
    /// What the stores charge, for `kubectl forebay usage`. Defaults to the list prices of Amazon S3.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub prices: Vec<crate::Price>,
}

/// Kerberos identity of masters and workers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct Kerberos {
    /// Secret in the namespace of the CacheCluster with the keys `keytab` and `krb5.conf`. All Datasets
    /// of the cluster use HDFS as the first principal of the keytab.
    pub secret_ref: SecretRef,
}

/// Settings of the masters.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.storage) || !has(self.storage.memory) || !self.storage.memory || has(self.replicas) && self.replicas >= 3")
    .message("storage.memory needs 3 or 5 replicas: a single master would lose all metadata with its pod"))]
pub struct Masters {
    /// Number of masters: 1, 3 or 5. Three masters tolerate the failure of one, five the failure of
    /// two. Can be changed while the cluster is in use. Defaults to 1.
    #[serde(default = "one")]
    #[x_kube(validation = Rule::new("self in [1, 3, 5]").message("must be 1, 3 or 5: an even number tolerates no more failures than the odd number below it"))]
    pub replicas: u32,
    /// Volume of each master. It stores the journal and the metadata, about 1 KiB per file.
    /// Defaults to 10Gi of the default StorageClass.
    #[serde(default)]
    pub storage: MasterStorage,
    /// Backups of the metadata, from which masters that have lost it start. Defaults to none: they start empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,
    /// Starts the cluster from the newest backup of another one. It has no effect once the cluster has run, so it can stay in
    /// the manifest. Defaults to starting empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_from: Option<RestoreFrom>,
    /// Where they run and what they get.
    #[serde(flatten)]
    pub pods: PodSettings,
}

impl Default for Masters {
    fn default() -> Masters {
        Masters {
            replicas: one(),
            storage: MasterStorage::default(),
            backup: None,
            restore_from: None,
            pods: PodSettings::default(),
        }
    }
}

fn one() -> u32 {
    1
}

/// Volume of each master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.memory) && self.memory || has(self.storageClassName) == has(oldSelf.storageClassName) && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)")
        .message("storageClassName cannot be changed: restore a backup into a new CacheCluster"),
    validation = Rule::new("(has(self.memory) && self.memory) == (has(oldSelf.memory) && oldSelf.memory)")
        .message("memory cannot be changed: create another CacheCluster"),
    validation = Rule::new("!has(self.memory) || !self.memory || !has(self.storageClassName)")
        .message("memory excludes storageClassName"),
)]
pub struct MasterStorage {
    /// Size of the volume, at least 1Gi. Can be increased if the StorageClass allows volume
    /// expansion, and cannot be decreased. Defaults to 10Gi.
    #[serde(default = "ten_gibibytes")]
    #[x_kube(
        validation = Rule::new("!isQuantity(self) || quantity(self).compareTo(quantity('1Gi')) >= 0").message("must be at least 1Gi"),
        validation = Rule::new("!isQuantity(self) || quantity(self).compareTo(quantity(oldSelf)) >= 0").message("cannot be decreased"),
    )]
    pub size: Quantity,
    /// Name of the StorageClass; `""` binds existing volumes. Cannot be changed. Defaults to the
    /// default StorageClass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,
    /// Keeps journal and metadata in memory instead of a volume, so that no file name reaches a disk. `size` is added to the
    /// memory requests and limits of the pods. If most masters lose their pods at once, the metadata is lost
    /// as with their volumes. Needs 3 or 5 replicas, and cannot be changed. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub memory: bool,
}

impl Default for MasterStorage {
    fn default() -> MasterStorage {
        MasterStorage {
            size: ten_gibibytes(),
            storage_class_name: None,
            memory: false,
        }
    }
}

fn ten_gibibytes() -> Quantity {
    "10Gi".parse().expect("a size")
}

/// Workers with the same settings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct WorkerGroup {
    /// Name of the group, such as `default` or `gpu`: at most 20 lower-case letters, digits and
    /// `-`, starting with a letter.
    #[schemars(length(max = 20))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("must be lower-case letters, digits and -, starting with a letter, such as gpu"))]
    pub name: String,
    /// Cache storage of each worker: at least one tier. Changing it starts a rolling update, except for
    /// `quota` and `minFreePercent` with `hostPath`, which running workers follow within two minutes.
    /// Cached files in directories that remain are kept.
    #[schemars(length(min = 1, max = 16))]
    #[x_kube(
        merge_strategy = ListMerge::Atomic,
        validation = Rule::new("self.all(a, !has(a.hostPath) || self.filter(b, has(b.hostPath) && (b.hostPath + '/').startsWith(a.hostPath + '/')).size() == 1)")
            .message("each tier must have its own hostPath, and none may be inside another"),
    )]
    pub tiers: Vec<Tier>,
    /// How pods are replaced when the group changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub update_strategy: Option<UpdateStrategy>,
    /// Eviction policy of full tiers: `STEADY` (keeps its files until another one proves to be used more, which suits
    /// shuffled epochs), `S3FIFO`, `LRU` (least recently used) or `LFU` (least frequently used). Defaults to `STEADY`.
    // The default is not stored, so that an operator that does not know it can read the object after a rollback.
    #[serde(default, skip_serializing_if = "Eviction::is_default")]
    pub eviction: Eviction,
    /// Regular check of all cached data against its checksums. Defaults to once a week at 20Mi per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scrub: Option<Scrub>,
    /// Fill levels at which eviction starts and stops. Defaults to 95% and 90%.
    #[serde(default)]
    pub watermarks: Watermarks,
    /// Which nodes it has and what its pods get.
    #[serde(flatten)]
    pub pods: PodSettings,
}

/// How pods are replaced, as in a DaemonSet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct UpdateStrategy {
    /// `RollingUpdate` replaces pods automatically, `OnDelete` only those that are deleted: it pauses
    /// an update. Defaults to `RollingUpdate`.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub kind: Option<UpdateStrategyType>,
    /// Settings of `RollingUpdate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rolling_update: Option<RollingUpdate>,
}

/// When pods are replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub enum UpdateStrategyType {
    /// Automatically.
    #[default]
    RollingUpdate,
    /// After somebody has deleted them.
    OnDelete,
}

/// Settings of a rolling update.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct RollingUpdate {
    /// Number or percentage of workers that may be unavailable during an update, such as `2` or
    /// `"10%"`. Workers of failed nodes count. Defaults to 10%, but at least one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "count_or_percent")]
    pub max_unavailable: Option<IntOrString>,
}

fn count_or_percent(_: &mut SchemaGenerator) -> Schema {
    let mut schema = schema::positive_int_or_string(4, "^([1-9][0-9]{0,3}|([1-9][0-9]?|100)%)$");
    schema.insert("maximum".to_owned(), 9999.into());
    schema
}

/// The workers among which a file has one home.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub enum FilePlacement {
    /// All of them.
    Cluster,
    /// Those of a zone.
    Zone,
}

/// An eviction policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
#[schemars(inline)]
pub enum Eviction {
    /// Least recently used.
    Lru,
    /// Least frequently used, with aging.
    Lfu,
    /// S3-FIFO.
    S3Fifo,
    /// Keeps its files until another one proves to be used more.
    #[default]
    Steady,
}

impl Eviction {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it so")]
    fn is_default(&self) -> bool {
        *self == Eviction::default()
    }
}

/// Regular check of all cached data. Damaged pages are dropped, and fetched again if their file is pinned or open.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Scrub {
    /// `false` turns it off. Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
    /// Time from the start of one pass to that of the next, such as `30d`. Defaults to `7d`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interval: Option<Duration>,
    /// Maximum bytes per second that each worker reads for it; at least 1Mi. Defaults to `20Mi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Rule::new("!isQuantity(self) || quantity(self).compareTo(quantity('1Mi')) >= 0").message("must be at least 1Mi"))]
    pub bandwidth: Option<Quantity>,
}

/// Fill levels at which eviction starts and stops, in percent of a tier's quota.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("(has(self.low) ? self.low : 90) < (has(self.high) ? self.high : 95)").message("low must be less than high"))]
pub struct Watermarks {
    /// Eviction starts above this percentage of the tier's quota: 2 to 100. Defaults to 95.
    #[serde(default = "high")]
    #[schemars(range(min = 2, max = 100))]
    pub high: u8,
    /// Eviction stops below this percentage of the tier's quota: 1 to 99, less than `high`.
    /// Defaults to 90.
    #[serde(default = "low")]
    #[schemars(range(min = 1, max = 99))]
    pub low: u8,
}

impl Default for Watermarks {
    fn default() -> Watermarks {
        Watermarks {
            high: high(),
            low: low(),
        }
    }
}

fn high() -> u8 {
    95
}

fn low() -> u8 {
    90
}
