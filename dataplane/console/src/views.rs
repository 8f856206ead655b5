//! The answers of the JSON API. Names are printable text; an `id` is the same path as the value of a parameter.

use crate::scope::Pod;
use forebay_proto::v1::Traffic;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
#[serde(remote = "Traffic")]
struct Counters {
    opens: u64,
    opens_whole: u64,
    bytes_opened: u64,
    bytes_from_peers: u64,
    bytes_from_store: u64,
    gets: u64,
    heads: u64,
    lists: u64,
    writes: u64,
    #[serde(default)]
    bytes_read: u64,
    #[serde(default)]
    bytes_missed: u64,
}

/// One page of a list.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Paged<T> {
    pub rows: Vec<T>,
    pub total: usize,
    /// From 1.
    pub page: usize,
    pub pages: usize,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Overview {
    pub problems: Paged<Finding>,
    /// `None`: the caller may see no whole cluster.
    pub capacity_bytes: Option<u64>,
    pub cached_bytes: u64,
    pub history: Vec<Minute>,
    pub datasets: Paged<DatasetRow>,
    #[serde(default)]
    pub limits: Vec<LimitRow>,
}

/// One limit of a namespace.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LimitRow {
    pub namespace: String,
    pub cluster: String,
    /// As in `spec.limits` of the CacheCluster.
    pub name: String,
    pub limit: u64,
    /// Bytes are those of the worker that has most. Requests are only known while they reach the limit.
    pub used: Option<u64>,
}

/// A problem with its remedy.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Finding {
    pub subject: String,
    /// Of its Dataset, if it has one.
    pub id: String,
    pub reason: String,
    pub message: String,
    pub remedy: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Minute {
    pub end_ns: i64,
    pub seconds: u32,
    #[serde(with = "Counters")]
    pub traffic: Traffic,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DatasetRow {
    pub name: String,
    pub id: String,
    pub problems: usize,
    pub files: u64,
    pub bytes: u64,
    /// Otherwise it has more files.
    pub is_listed: bool,
    /// Those of `bytes` that are cached.
    pub unique_bytes: u64,
    /// With every copy.
    pub cached_bytes: u64,
    /// Since the present master leads.
    #[serde(with = "Counters")]
    pub traffic: Traffic,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DatasetDetails {
    pub summary: DatasetRow,
    pub problems: Vec<Finding>,
    pub history: Vec<Minute>,
    pub mounts: Vec<MountRow>,
    pub pods: Paged<Pod>,
    pub warmups: Vec<JobRow>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MountRow {
    pub path: String,
    pub uri: String,
    /// Write mode, rules, events and moves, for people.
    pub facts: Vec<(String, String)>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Files {
    pub path: String,
    pub id: String,
    /// The name and id of its Dataset, and of each directory down to itself.
    pub above: Vec<(String, String)>,
    pub entries: Vec<FileRow>,
    /// Encoded. Empty: there are no more.
    pub cursor: String,
    /// Of a search: names that it has looked at.
    pub scanned: u64,
    /// Directories that were never listed.
    pub unlisted: u64,
    /// What listing those costs at least.
    pub listing_dollars: f64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FileRow {
    pub name: String,
    pub id: String,
    pub is_directory: bool,
    /// Of a directory with `cached_bytes`: that of the files below it.
    pub size: u64,
    pub mtime_ns: i64,
    pub cached_bytes: Option<u64>,
    /// A directory has more files than these figures count.
    #[serde(default)]
    pub is_partial: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Explained {
    pub subject: String,
    /// Of a file.
    pub id: String,
    pub summary: String,
    pub rule: String,
    /// Whether the metadata of a path is strict, and why.
    #[serde(default)]
    pub strict: String,
    pub places: Vec<Place>,
    pub advice: String,
}

/// A worker for a file, or a volume of a pod.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Place {
    pub name: String,
    pub state: String,
}

/// Counters, of which `top` shows the growth.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Top {
    pub time_ns: i64,
    pub datasets: Vec<TopRow>,
    pub workers: Vec<TopRow>,
    pub files: Vec<TopRow>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TopRow {
    pub name: String,
    #[serde(with = "Counters")]
    pub traffic: Traffic,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct WorkerRow {
    pub name: String,
    pub cluster: String,
    /// Equal to `name`.
    #[serde(default)]
    pub node: String,
    #[serde(default)]
    pub address: String,
    /// Empty if the worker does not answer.
    #[serde(default)]
    pub version: String,
    pub state: String,
    pub tiers: Vec<TierRow>,
    pub scrub: String,
    pub corrupt_pages: u64,
    #[serde(with = "Counters")]
    pub traffic: Traffic,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MasterRow {
    pub id: u64,
    pub cluster: String,
    pub state: String,
    /// `leader`, `follower` or `learner`.
    pub role: String,
    pub address: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TierRow {
    pub medium: String,
    #[serde(default)]
    pub dir: String,
    pub used_bytes: u64,
    pub quota_bytes: u64,
    pub fault: String,
    /// What has filled it before its quota.
    #[serde(default)]
    pub bound: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct JobRow {
    pub kind: String,
    pub subject: String,
    pub state: String,
    pub started_ns: i64,
    pub files_done: u64,
    pub files_total: u64,
    pub bytes_done: u64,
    pub errors: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Usage {
    pub total: UsageRow,
    pub days: Vec<UsageRow>,
    /// The 50 that have spent most.
    pub namespaces: Vec<UsageRow>,
    pub datasets: Paged<UsageRow>,
    /// The 50 largest.
    pub unread: Vec<Unread>,
    pub predictions: Vec<Prediction>,
    #[serde(default)]
    pub limits: Vec<LimitRow>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct UsageRow {
    pub name: String,
    #[serde(with = "Counters")]
    pub traffic: Traffic,
    pub cached_byte_hours: u64,
    pub spent_dollars: f64,
    pub saved_at_most_dollars: f64,
}

/// A Dataset that holds cache, and whose files nobody has opened.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Unread {
    pub name: String,
    pub cached_bytes: u64,
    /// Of the last 30, those on which it held cache.
    pub days: usize,
    pub remedy: String,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Prediction {
    pub cluster: String,
    /// Of the present capacity.
    pub percent: u32,
    /// The share of opens that need no fetch from the store.
    pub hit_ratio: f64,
}

/// What an action has done.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Outcome {
    pub message: String,
    /// Otherwise it goes on in the background.
    pub is_finished: bool,
}

/// Why a request was refused.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Message {
    pub message: String,
}
