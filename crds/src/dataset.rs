//! Dataset: remote data as a directory.

use crate::{
    Access, Auth, Cache, EventsStatus, Mount, MoveStatus, ObjectRef, Percent, Quantity,
    RevisionStatus,
};
use forebay_types::mount_option::{
    COPIES, DIR_MODE, FILE_MODE, LIVE, LOCKS, LOCKS_CLUSTER, LOCKS_LOCAL, READERS,
    READERS_SNAPSHOT, WRITE, WRITE_BACK, WRITE_THROUGH,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Desired mounts and the CacheCluster that caches them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, CustomResource, KubeSchema)]
#[kube(
    group = "forebay.io",
    version = "v1alpha1",
    kind = "Dataset",
    namespaced,
    status = "DatasetStatus",
    derive = "PartialEq",
    shortname = "fbds",
    shortname = "dset",
    category = "forebay",
    doc = "Dataset makes one or more buckets available to pods as a directory, cached by a CacheCluster. Pods mount the PersistentVolumeClaim of the same name.",
    validation = Rule::new("self.metadata.name.size() <= 63").message("metadata.name: must be at most 63 characters"),
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status",
        description = "Whether pods can read the Dataset."
    ),
    printcolumn(
        name = "Degraded",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Degraded\")].status",
        description = "Whether a mount has failed."
    ),
    printcolumn(
        name = "Files",
        type_ = "integer",
        json_path = ".status.underStore.files",
        description = "Number of files in the under stores."
    ),
    printcolumn(
        name = "Size",
        type_ = "string",
        json_path = ".status.summary.size",
        description = "Total size of the files in the under stores."
    ),
    printcolumn(
        name = "Cached",
        type_ = "string",
        json_path = ".status.summary.cached",
        description = "Cached share of the Dataset."
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.clusterRef.name",
        description = "CacheCluster that caches the Dataset.",
        priority = 1
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason",
        description = "Reason of the condition Ready."
    ),
    printcolumn(
        name = "Byte hits",
        type_ = "string",
        json_path = ".status.summary.byteHits",
        description = "Share of the bytes read that did not come from an under store.",
        priority = 1
    ),
    printcolumn(
        name = "Hits",
        type_ = "string",
        json_path = ".status.summary.hits",
        description = "Share of opens that found their file in the cache of the node.",
        priority = 1
    )
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.isolated) || !self.isolated || !has(self.write) || self.write.mode != 'back'")
    .message("write.mode must be through in an isolated Dataset, whose files stay on their nodes"))]
#[x_kube(validation = Rule::new("!has(self.cache) || !has(self.cache.media) || self.cache.media.exists(medium, medium != 'MEM') || !has(self.write) || self.write.mode != 'back'")
    .message("write.mode must be through with cache.media [MEM]: in mode back, fsync promises a disk"))]
#[x_kube(validation = Rule::new("!has(self.isolated) || !self.isolated || !has(self.cache) || !has(self.cache.replicas)")
    .message("cache.replicas must not be set in an isolated Dataset, whose files stay on their nodes"))]
#[x_kube(validation = Rule::new("has(self.write) || !has(self.mounts) || self.mounts.all(m, !has(m.move))")
    .message("move changes the stores of its mount: set write, such as {mode: through}"))]
#[x_kube(validation = Rule::new("!has(self.write) || !has(self.mounts) || self.mounts.all(m, !has(m.frozen) && !m.uri.startsWith('hf://'))")
    .message("write cannot be used with frozen or hf://, which are read-only: write to another Dataset"))]
#[x_kube(validation = Rule::new("!has(self.isolated) || !self.isolated || !has(self.mounts) || self.mounts.all(m, !m.uri.startsWith('pvc://') && !(has(m.secondary) && m.secondary.uri.startsWith('pvc://')))")
    .message("isolated cannot be used with pvc://, because every worker mounts the claim"))]
#[x_kube(validation = Rule::new("!has(self.mounts) || self.mounts.all(m, m.uri != 'scratch:') || has(self.write) && has(self.write.quota)")
    .message("a scratch mount needs a quota: set write, such as {mode: through, quota: 100Gi}"))]
#[x_kube(validation = Rule::new("!has(self.mounts) || self.mounts.all(m, m.uri != 'scratch:') || !(has(self.isolated) && self.isolated || has(self.provision))")
    .message("a scratch mount cannot be used with isolated or provision: give it another Dataset"))]
pub struct DatasetSpec {
    /// CacheCluster that caches the Dataset. Cannot be changed. Defaults to the one with the name
    /// `default` in the namespace of the Dataset, or else to one with `isDefault` that allows this namespace.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self == oldSelf").message("cannot be changed: create another Dataset"))]
    pub cluster_ref: ClusterRef,
    /// Under stores that form the directory tree: 1 to 64, each at a different path.
    #[schemars(length(min = 1, max = 64))]
    #[x_kube(
        merge_strategy = ListMerge::Atomic,
        validation = Rule::new("self.all(a, self.exists_one(b, (has(a.path) ? a.path : '/') == (has(b.path) ? b.path : '/')))")
            .message("each mount must have its own path"),
        validation = Rule::new("self.all(a, !has(a.frozen) || (!has(a.path) || a.path == '/' ? self.size() == 1 : !self.exists(b, has(b.path) && b.path.startsWith(a.path + '/'))))")
            .message("a frozen mount cannot contain another one: give them paths side by side"),
    )]
    pub mounts: Vec<Mount>,
    /// How mounts authenticate to their stores, unless they have an `auth` of their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<Auth>,
    /// Namespaces whose PersistentVolumeClaims may use this Dataset, in addition to the Dataset's
    /// own. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,
    /// Namespaces whose PersistentVolumeClaims may get a directory of their own in this Dataset, through a StorageClass whose
    /// parameter `dataset` names it, in addition to the Dataset's own. Needs `write`. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provision: Option<Access>,
    /// Lets pods change files, whatever user they run as, unless the options of a mount say otherwise. Defaults to a
    /// read-only Dataset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub write: Option<Write>,
    /// Quota, replicas, media and rules for the cached files. Defaults to none, which suits training and model serving.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache: Option<Cache>,
    /// Keeps data and credentials on the nodes whose pods use the Dataset, so that a compromised worker
    /// elsewhere can neither read nor falsify them. Each node then reads from the under store itself,
    /// and needs a worker. Cannot be changed. Defaults to false.
    #[serde(default)]
    #[x_kube(validation = Rule::new("self == oldSelf").message("cannot be changed: create another Dataset"))]
    pub isolated: bool,
}

/// How pods change files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Write {
    /// When a changed file is stored. `through`: the under store has it when `close` returns. `back`: workers have it then,
    /// and the under store some seconds later.
    pub mode: WriteMode,
    /// In mode `back`, the number of workers that have a file when `close` returns: 1 to 3. While fewer are reachable,
    /// `close` waits for the under store. Defaults to 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3))]
    pub copies: Option<u32>,
    /// Where `flock` and `fcntl` locks count. `local`: on their node. `cluster`: on all nodes. Defaults to `cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locks: Option<LockScope>,
    /// What a reader sees of later writes on its node. `current`: all of them. `snapshot`: it may keep its version, and
    /// reads at the speed of the disk, which suits checkpoints and tables. Defaults to `current`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub readers: Option<Readers>,
    /// Glob patterns of logs, relative to each mount, such as `**/*.log`: at most 16. In either mode, these files are
    /// uploaded every 15 s while they change, open or not, and readers on other nodes follow their appends.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(
        length(max = 16),
        inner(length(min = 1, max = 256), pattern("^[^;]*$"))
    )]
    pub live: Vec<String>,
    /// Maximum total size of the files in each mount, such as `10Ti`. Writes beyond it fail with `EDQUOT`. Defaults to no
    /// limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quantity>,
}

/// When a changed file is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum WriteMode {
    /// With `close`.
    Through,
    /// After `close`.
    Back,
}

/// Where file locks count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum LockScope {
    /// On their node.
    Local,
    /// On all nodes.
    Cluster,
}

/// What a reader sees of later writes on its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum Readers {
    /// All of them.
    Current,
    /// None, unless it opens the file during a write or seconds after one.
    Snapshot,
}

impl Write {
    /// Options of the mounts, unless they are set. Whoever may mount the Dataset may write: nothing is known of the users of
    /// pods.
    pub fn options(&self) -> Vec<(String, String)> {
        let mode = match self.mode {
            WriteMode::Through => WRITE_THROUGH,
            WriteMode::Back => WRITE_BACK,
        };
        let options = [(WRITE, mode), (DIR_MODE, "0777"), (FILE_MODE, "0666")];
        let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let copies = self
            .copies
            .map(|copies| (COPIES.to_owned(), copies.to_string()));
        let locks = self.locks.map(|scope| match scope {
            LockScope::Local => (LOCKS.to_owned(), LOCKS_LOCAL.to_owned()),
            LockScope::Cluster => (LOCKS.to_owned(), LOCKS_CLUSTER.to_owned()),
        });
        let readers = (self.readers == Some(Readers::Snapshot))
            .then(|| (READERS.to_owned(), READERS_SNAPSHOT.to_owned()));
        let live = (!self.live.is_empty()).then(|| (LIVE.to_owned(), self.live.join(";")));
        options
            .into_iter()
            .chain(copies)
            .chain(locks)
            .chain(readers)
            .chain(live)
            .collect()
    }
}

/// Reference to a CacheCluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct ClusterRef {
    /// Name of the CacheCluster.
    #[schemars(length(min = 1, max = 40))]
    pub name: String,
    /// Namespace of the CacheCluster, which must allow the Dataset's namespace in `spec.access`.
    /// Defaults to the namespace of the Dataset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub namespace: Option<String>,
}

impl Default for ClusterRef {
    fn default() -> ClusterRef {
        ClusterRef {
            name: "default".to_owned(),
            namespace: None,
        }
    }
}

/// Most recently observed state of the Dataset.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct DatasetStatus {
    /// The `metadata.generation` that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// `Ready`: pods can read the Dataset. `Progressing`: a change is being applied. `Degraded`:
    /// pods can read the Dataset, but a mount has failed. The message names the mount and what to
    /// do. `Reconciling` or `Stalled`: the spec is not in effect yet, or cannot be.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
    /// The CacheCluster with `isDefault` that the Dataset has got, and keeps. Absent if `spec.clusterRef` names its cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_cluster: Option<ObjectRef>,
    /// Files in the under stores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub under_store: Option<UnderStoreStatus>,
    /// Cached data of the Dataset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cache: Option<CacheStatus>,
    /// How pods have opened files since the workers started. Updated every ten minutes at most; the metrics of the
    /// masters are current.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub opens: Option<OpensStatus>,
    /// Files that were written in mode `back`, and that the under store does not have yet. Absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dirty: Option<DirtyStatus>,
    /// Number of files in scratch mounts whose worker is gone. They cannot be read unless it returns. Absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_files: Option<u64>,
    /// The mounts that have `frozen` or a `hf://` URI.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revisions: Vec<RevisionStatus>,
    /// The mounts that have `events`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<EventsStatus>,
    /// Certificate in PEM that a store must trust to post to a URL in `events`.
    #[serde(rename = "webhookCA", default, skip_serializing_if = "Option::is_none")]
    pub webhook_ca: Option<String>,
    /// The mounts that have `move`.
    #[serde(rename = "move", default, skip_serializing_if = "Vec::is_empty")]
    pub moving: Vec<MoveStatus>,
    /// Summary for `kubectl get`. Its format may change: programs should read the other fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<DatasetSummary>,
}

/// Files in the under stores.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct UnderStoreStatus {
    /// Number of known files.
    pub files: u64,
    /// Total size of the known files in bytes.
    pub bytes: u64,
    /// Whether all directories have been listed. Until then, there are more files than `files`.
    pub complete: bool,
    /// Time of the last comparison with an under store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_sync_time: Option<Time>,
}

/// Files that the under store does not have yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct DirtyStatus {
    /// Number of files.
    pub files: u64,
    /// Their total size in bytes.
    pub bytes: u64,
    /// Since when the oldest has waited.
    pub since: Time,
    /// Number of files whose last upload failed. They are retried.
    pub failed_files: u64,
}

/// Cached data of a Dataset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct CacheStatus {
    /// Cached bytes of the Dataset, not counting further copies on other nodes.
    pub unique_bytes: u64,
    /// Bytes used by further copies.
    pub replica_bytes: u64,
    /// Cached share of the under stores in percent, rounded down. Absent until all directories have
    /// been listed, and if there are no files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    percent: Option<Percent>,
}

impl CacheStatus {
    /// Cached data of the files in `of`.
    pub fn new(unique_bytes: u64, replica_bytes: u64, of: &UnderStoreStatus) -> CacheStatus {
        CacheStatus {
            unique_bytes,
            replica_bytes,
            percent: Percent::of(unique_bytes, of.bytes).filter(|_| of.complete),
        }
    }

    /// Cached share of the under stores.
    pub fn percent(&self) -> Option<Percent> {
        self.percent
    }
}

/// How pods have opened the files of a Dataset.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct OpensStatus {
    /// Share of the bytes read that did not come from an under store, in percent and rounded down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    byte_hit_percent: Option<Percent>,
    /// Number of opens.
    pub count: u64,
    /// Number of opens that found the whole file in the cache of the node.
    pub hits: u64,
    /// Share of the opens that were hits, in percent and rounded down. Absent before the first open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    hit_percent: Option<Percent>,
    /// When these figures last changed. Absent before the first open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_update_time: Option<Time>,
}

impl OpensStatus {
    /// `hits` of `count` opens, as of `now`.
    pub fn new(count: u64, hits: u64, now: Time) -> OpensStatus {
        OpensStatus {
            byte_hit_percent: None,
            count,
            hits,
            hit_percent: Percent::of(hits, count),
            last_update_time: (count > 0).then_some(now),
        }
    }

    /// Adds how many bytes were read, and how many were fetched from under stores for that.
    #[must_use]
    pub fn with_bytes(self, read: u64, missed: u64) -> OpensStatus {
        OpensStatus {
            byte_hit_percent: Percent::of(read.saturating_sub(missed), read),
            ..self
        }
    }

    /// Whether the two differ at most in their time.
    pub fn has_figures_of(&self, other: &OpensStatus) -> bool {
        self.count == other.count
            && self.hits == other.hits
            && self.byte_hit_percent == other.byte_hit_percent
    }
}

/// Summary for `kubectl get`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct DatasetSummary {
    /// Total size of the files, such as `138Gi`, or `>138Gi` until all directories have been
    /// listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<String>,
    /// Cached share of the Dataset, such as `96%`, or cached bytes, such as `12.4Gi`, until all
    /// directories have been listed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cached: Option<String>,
    /// Share of the bytes read that did not come from an under store, such as `99%`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub byte_hits: Option<String>,
    /// Share of opens that found the whole file in the cache of the node, such as `99%`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hits: Option<String>,
}

impl DatasetSummary {
    /// Summarizes the rest of `status`.
    pub fn of(status: &DatasetStatus) -> DatasetSummary {
        let size = |store: &UnderStoreStatus| match (store.complete, store.bytes) {
            (true, bytes) => Quantity::rounded(bytes),
            (false, 0) => "unlisted".to_owned(),
            (false, bytes) => format!(">{}", Quantity::rounded(bytes)),
        };
        let cached = |cache: &CacheStatus| match cache.percent {
            Some(percent) => percent.to_string(),
            None => Quantity::rounded(cache.unique_bytes),
        };
        let hits = status.opens.as_ref().and_then(|opens| opens.hit_percent);
        let byte_hits = status.opens.as_ref().and_then(|it| it.byte_hit_percent);
        DatasetSummary {
            byte_hits: byte_hits.map(|percent| percent.to_string()),
            size: status.under_store.as_ref().map(size),
            cached: status.cache.as_ref().map(cached),
            hits: hits.map(|percent| percent.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentages_are_of_what_is_known_to_be_all() {
        let store = |complete| UnderStoreStatus {
            files: 3,
            bytes: 1 << 30,
            complete,
            last_sync_time: None,
        };
        let status = |complete, unique| DatasetStatus {
            under_store: Some(store(complete)),
            cache: Some(CacheStatus::new(unique, 0, &store(complete))),
            ..DatasetStatus::default()
        };
        let summary = |status: &DatasetStatus| {
            let summary = DatasetSummary::of(status);
            [summary.size, summary.cached].map(Option::unwrap_or_default)
        };
        assert_eq!(summary(&status(true, 1 << 29)), ["1.00Gi", "50%"]);
        assert_eq!(summary(&status(true, 1 << 31)), ["1.00Gi", "100%"]);
        assert_eq!(summary(&status(false, 1 << 29)), [">1.00Gi", "512Mi"]);
        let unlisted = DatasetStatus {
            under_store: Some(UnderStoreStatus::default()),
            ..DatasetStatus::default()
        };
        assert_eq!(summary(&unlisted), ["unlisted", ""]);
        assert_eq!(summary(&DatasetStatus::default()), ["", ""]);
    }
}
