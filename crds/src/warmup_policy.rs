//! WarmupPolicy: loads files into the cache before they are read.

use crate::{Duration, Percent, Quantity};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Files to load, and when and where to load them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, CustomResource, KubeSchema)]
#[kube(
    group = "forebay.io",
    version = "v1alpha1",
    kind = "WarmupPolicy",
    plural = "warmuppolicies",
    namespaced,
    status = "WarmupPolicyStatus",
    derive = "PartialEq",
    shortname = "warmup",
    category = "forebay",
    doc = "WarmupPolicy loads files of a Dataset into the cache before they are read, once or on a schedule.",
    validation = Rule::new("self.metadata.name.size() <= 63").message("metadata.name: must be at most 63 characters"),
    printcolumn(
        name = "Dataset",
        type_ = "string",
        json_path = ".spec.datasetRef.name",
        description = "Dataset whose files are loaded."
    ),
    printcolumn(
        name = "Complete",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Complete\")].status",
        description = "Whether the last run loaded all files."
    ),
    printcolumn(
        name = "Progress",
        type_ = "string",
        json_path = ".status.summary.progress",
        description = "Loaded share of the data."
    ),
    printcolumn(
        name = "Files",
        type_ = "string",
        json_path = ".status.summary.files",
        description = "Loaded files and all files of the run."
    ),
    printcolumn(
        name = "Failed",
        type_ = "integer",
        json_path = ".status.run.files.failed",
        description = "Number of files that could not be loaded."
    ),
    printcolumn(
        name = "ETA",
        type_ = "string",
        json_path = ".status.summary.eta",
        description = "Estimated remaining time of the run."
    ),
    printcolumn(
        name = "Last success",
        type_ = "date",
        json_path = ".status.lastSuccessTime",
        description = "Time at which a run last completed with all files loaded."
    ),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Complete\")].reason",
        description = "Reason of the condition Complete.",
        priority = 1
    )
)]
#[serde(rename_all = "camelCase")]
pub struct WarmupPolicySpec {
    /// Dataset whose files are loaded. Cannot be changed.
    #[x_kube(validation = Rule::new("self == oldSelf").message("cannot be changed: create another WarmupPolicy"))]
    pub dataset_ref: DatasetRef,
    /// Files to load, as glob patterns relative to the root of the Dataset, such as `train/**` or
    /// `*.parquet`; `**` matches any number of directories. Defaults to all files.
    #[serde(default = "everything")]
    #[schemars(length(min = 1, max = 64), inner(length(min = 1, max = 1024)))]
    #[x_kube(
        merge_strategy = ListMerge::Set,
        validation = Rule::new("self.all(glob, !glob.startsWith('/'))").message("patterns must not start with /: use train/** instead of /train/**"),
    )]
    pub include: Vec<String>,
    /// Loads only the files that this text file in the Dataset names, such as `lists/hot.txt`: one on each line, relative to
    /// the root of the Dataset or as a URI of its store. With `follow`, each change of the list is loaded, and files that have
    /// left it are released. Defaults to all files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    #[x_kube(validation = Rule::new("self.matches('^[^/]+(/[^/]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')")
        .message("must be a path relative to the root of the Dataset, without . and .., such as lists/hot.txt"))]
    pub file_list: Option<String>,
    /// Starts each run only when the store has this file, such as `day=31/_SUCCESS`, relative to the root of the Dataset.
    /// Defaults to starting at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    #[x_kube(validation = Rule::new("self.matches('^[^/]+(/[^/]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')")
        .message("must be a path relative to the root of the Dataset, without . and .., such as day=31/_SUCCESS"))]
    pub wait_for: Option<String>,
    /// Loads only files that were modified within this time before the run, such as `14d` or `12h`.
    /// Defaults to files of any age.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newer_than: Option<Duration>,
    /// When to run. Defaults to one run when the policy is created, and another after each change
    /// of its spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<Schedule>,
    /// Nodes on which to cache the files: `{everyNode: {}}` or `{replicas: 2}`. Defaults to one
    /// copy in the cluster.
    // Without a default in the schema: it would be stored, and stand beside an everyNode that comes
    // later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<Placement>,
    /// Whether to protect the files from eviction until the policy is changed or deleted. With `newerThan`, each run
    /// releases the files that have become too old. Defaults to false.
    #[serde(default)]
    pub pin: bool,
    /// Whether to go on after a run: loads new files as the `sync` setting of their mount finds them, and every hour
    /// releases pinned files that have become older than `newerThan`. Defaults to false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follow: bool,
    /// Limits on resources that a run uses. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<WarmupLimits>,
    /// How long a pod with the scheduling gate `forebay.io/warmup` waits for this policy at most, counted from its
    /// creation. Defaults to `1h`, and to no limit with `waitFor`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gate_timeout: Option<Duration>,
}

fn everything() -> Vec<String> {
    vec!["**".to_owned()]
}

/// Reference to a Dataset in the same namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct DatasetRef {
    /// Name of the Dataset.
    #[schemars(length(min = 1, max = 63))]
    pub name: String,
}

/// When to run. A run is skipped if the previous one is still in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Schedule {
    /// Schedule in cron format: `0 3 * * *` runs daily at 3:00, `*/30 8-18 * * MON-FRI` every 30
    /// minutes during working hours. The fields are minute, hour, day of the month, month and day
    /// of the week.
    #[schemars(length(max = 100))]
    #[x_kube(validation = Rule::new(format!("self.matches('{}')", cron()))
        .message("must have five fields (minute, hour, day of the month, month, day of the week), such as \"0 3 * * *\""))]
    pub cron: String,
    /// IANA name of the time zone of `cron`, such as `Europe/Berlin`. Defaults to UTC.
    #[serde(default = "utc")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Z][A-Za-z0-9_+-]*(/[A-Za-z0-9_+-]+)*$') && self != 'Local'")
        .message("must be the IANA name of a time zone, such as Europe/Berlin or UTC"))]
    pub time_zone: String,
}

fn utc() -> String {
    "UTC".to_owned()
}

/// The pattern of five fields of cron.
fn cron() -> String {
    let field = |value: &str| {
        let item = format!("([*]|({value})(-({value}))?)(/[1-9][0-9]?)?");
        format!("{item}(,{item})*")
    };
    let fields = [
        "[0-5]?[0-9]",
        "[01]?[0-9]|2[0-3]",
        "0?[1-9]|[12][0-9]|3[01]",
        "0?[1-9]|1[0-2]|JAN|FEB|MAR|APR|MAY|JUN|JUL|AUG|SEP|OCT|NOV|DEC",
        "[0-7]|SUN|MON|TUE|WED|THU|FRI|SAT",
    ];
    format!("^{}$", fields.map(field).join(" "))
}

/// Nodes on which to cache files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.everyNode) != has(self.replicas)").message("requires exactly one of everyNode and replicas"))]
pub struct Placement {
    /// `{}` caches a copy on every node that has a worker, including nodes that are added later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every_node: Option<EveryNode>,
    /// Number of copies on different nodes, 1 to 64.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 64))]
    pub replicas: Option<u32>,
}

/// Every node that has a worker; has no fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct EveryNode {}

/// Limits on resources that a run uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct WarmupLimits {
    /// Maximum bytes per second read from the under stores by all workers together, such as
    /// `200Mi`. Defaults to no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<Quantity>,
}

/// Most recently observed state of the WarmupPolicy.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct WarmupPolicyStatus {
    /// The `metadata.generation` that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// `Ready`: the policy can run. `Progressing`: a run is in progress. `Complete`: the last run
    /// loaded all files. `Degraded`: some files could not be loaded. `Reconciling` or `Stalled`: the policy
    /// cannot run yet, or not at all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(merge_strategy = ListMerge::Map(vec!["type".into()]))]
    pub conditions: Vec<Condition>,
    /// Current run, or the last one if none is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<RunStatus>,
    /// Time at which a run last completed with all files loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_success_time: Option<Time>,
    /// All files that the store had at this time were loaded. Pods that were created before it may pass their gate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loaded_as_of: Option<Time>,
    /// Time of the next scheduled run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_run_time: Option<Time>,
    /// Number of pods that wait for this policy behind the scheduling gate. Absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting_pods: Option<u32>,
    /// Summary for `kubectl get`. Its format may change: programs should read the other fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<WarmupPolicySummary>,
}

/// A run of the policy.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct RunStatus {
    /// The `metadata.generation` of the policy that the run carries out.
    pub generation: i64,
    /// Time at which the run started.
    pub start_time: Time,
    /// Time at which the run completed. Absent while it is in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub completion_time: Option<Time>,
    /// Whether all files of the run are known. Until then, `total` grows.
    pub listed: bool,
    /// Progress in files.
    pub files: FileProgress,
    /// Progress in bytes.
    pub bytes: ByteProgress,
    /// Estimated time of completion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub estimated_completion_time: Option<Time>,
    /// The first 20 files that could not be loaded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 20))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    failed: Vec<FailedFile>,
}

impl RunStatus {
    /// Maximum number of failed files in the status.
    pub const MOST_FAILED: usize = 20;

    /// A run that has just started.
    pub fn started(generation: i64, start_time: Time) -> RunStatus {
        RunStatus {
            generation,
            start_time,
            completion_time: None,
            listed: false,
            files: FileProgress::default(),
            bytes: ByteProgress::default(),
            estimated_completion_time: None,
            failed: Vec::new(),
        }
    }

    /// Sets the files that could not be loaded; only the first ones are kept.
    pub fn set_failed(&mut self, files: impl IntoIterator<Item = FailedFile>) {
        self.failed = files.into_iter().take(RunStatus::MOST_FAILED).collect();
    }

    /// The first files that could not be loaded.
    pub fn failed(&self) -> &[FailedFile] {
        &self.failed
    }

    /// Share of the data that is loaded; 100 only if all files are. None until all files are known.
    pub fn percent(&self) -> Option<Percent> {
        if !self.listed {
            return None;
        }
        // Empty files count, too: bytes alone would be all in place before the last of them is.
        let bytes = Percent::of(self.bytes.done, self.bytes.total);
        let files = Percent::of(self.files.done, self.files.total);
        match (bytes, files) {
            (Some(bytes), Some(files)) if files.get() < 100 => {
                Percent::try_from(bytes.get().min(99)).ok()
            }
            (bytes, files) => bytes.or(files),
        }
    }
}

/// Progress of a run in files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct FileProgress {
    /// Number of files.
    pub total: u64,
    /// Number of files that are completely cached on all nodes of the placement.
    pub done: u64,
    /// Number of files that could not be loaded.
    pub failed: u64,
}

/// Progress of a run in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct ByteProgress {
    /// Total size of the files in bytes, not counting further copies.
    pub total: u64,
    /// Loaded bytes, including those of incomplete files.
    pub done: u64,
}

/// A file that could not be loaded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct FailedFile {
    /// Path of the file in the Dataset.
    pub path: String,
    /// Why loading failed, and what to do.
    pub reason: String,
}

/// Summary for `kubectl get`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct WarmupPolicySummary {
    /// Loaded share of the data, such as `57%`, or loaded bytes, such as `12.4Gi`, until all files
    /// are known.
    pub progress: String,
    /// Loaded files and all files, such as `1140/2000`, or `1140/>2000` until all files are known.
    pub files: String,
    /// Estimated remaining time, such as `3m`. Absent if the run has completed or there is no
    /// estimate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub eta: Option<String>,
}

impl WarmupPolicySummary {
    /// Summarizes `run` at the time `now`.
    pub fn of(run: &RunStatus, now: &Time) -> WarmupPolicySummary {
        let more = if run.listed { "" } else { ">" };
        let end = run.estimated_completion_time.as_ref();
        let end = end.filter(|_| run.completion_time.is_none());
        WarmupPolicySummary {
            progress: match run.percent() {
                Some(percent) => percent.to_string(),
                None => Quantity::rounded(run.bytes.done),
            },
            files: format!("{}/{more}{}", run.files.done, run.files.total),
            eta: end.map(|end| coarse(end.0.as_second() - now.0.as_second())),
        }
    }
}

/// A duration with one unit, as `kubectl get` prints ages.
fn coarse(seconds: i64) -> String {
    match seconds.max(0) {
        s @ 0..120 => format!("{s}s"),
        s @ 120..7_200 => format!("{}m", s / 60),
        s @ 7_200..172_800 => format!("{}h", s / 3_600),
        s => format!("{}d", s / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(time: &str) -> Time {
        serde_json::from_value(time.into()).unwrap()
    }

    fn run(listed: bool, files: (u64, u64), bytes: (u64, u64)) -> RunStatus {
        RunStatus {
            listed,
            files: FileProgress {
                done: files.0,
                total: files.1,
                failed: 0,
            },
            bytes: ByteProgress {
                done: bytes.0,
                total: bytes.1,
            },
            ..RunStatus::started(1, at("2026-11-21T03:00:00Z"))
        }
    }

    #[test]
    fn complete_means_every_file() {
        let percent = |run: RunStatus| run.percent().map(Percent::get);
        assert_eq!(percent(run(false, (2, 2), (8, 8))), None);
        assert_eq!(percent(run(true, (1, 2), (4, 8))), Some(50));
        assert_eq!(percent(run(true, (1, 2), (8, 8))), Some(99));
        assert_eq!(percent(run(true, (2, 2), (9, 8))), Some(100));
        assert_eq!(percent(run(true, (1, 2), (0, 0))), Some(50));
        assert_eq!(percent(run(true, (0, 0), (0, 0))), None);
    }

    #[test]
    fn the_summary_tells_how_far_it_is() {
        let mut going = run(true, (1140, 2000), (57, 100));
        going.estimated_completion_time = Some(at("2026-11-21T03:10:30Z"));
        let now = at("2026-11-21T03:05:00Z");
        let summary = WarmupPolicySummary::of(&going, &now);
        assert_eq!(
            (summary.progress.as_str(), summary.files.as_str()),
            ("57%", "1140/2000")
        );
        assert_eq!(summary.eta.as_deref(), Some("5m"));
        going.completion_time = Some(now.clone());
        assert_eq!(WarmupPolicySummary::of(&going, &now).eta, None);
        let listing = WarmupPolicySummary::of(&run(false, (1, 5), (2048, 9000)), &now);
        assert_eq!(
            (listing.progress.as_str(), listing.files.as_str()),
            ("2.00Ki", "1/>5")
        );
        assert_eq!(
            ["-5", "119", "120", "7200", "172800"].map(|s| coarse(s.parse().unwrap())),
            ["0s", "119s", "2m", "2h", "2d"]
        );
    }

    #[test]
    fn failed_files_are_bounded() {
        let mut run = run(true, (0, 1), (0, 1));
        let file = |n: u32| FailedFile {
            path: format!("f{n}"),
            reason: "not found".to_owned(),
        };
        run.set_failed((0..1000).map(file));
        assert_eq!(run.failed().len(), RunStatus::MOST_FAILED);
    }
}
