//! How workers cache a Dataset.

use crate::{Duration, Medium, Quantity, schema};
use forebay_types::{
    caching::{self, MAX_GLOB, MAX_GLOBS, MAX_REPLICAS, MAX_RULES},
    mount_option::{CACHE_MAX_REPLICAS, CACHE_MEDIA, CACHE_MIN_REPLICAS, CACHE_QUOTA, CACHE_RULES},
};
use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// How workers cache the files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Cache {
    /// Maximum size of the cached data on each worker, such as `200Gi`. Beyond it, the Dataset's own files are evicted.
    /// Defaults to no limit but that of the namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quantity>,
    /// Limits on the number of workers that cache a file. Defaults to one, and all that use it often.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<Replicas>,
    /// Media of the tiers that may hold the files. With `[MEM]`, neither their contents nor their names reach the disks of
    /// workers, and a write that does not fit into memory fails. Defaults to all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 3))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub media: Vec<Medium>,
    /// Exceptions for some files: at most 64. The first rule that matches a file applies, and no other. Changes apply to
    /// cached files, too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_RULES))]
    #[x_kube(merge_strategy = ListMerge::Atomic)]
    pub rules: Vec<CacheRule>,
}

/// Limits on the number of workers that cache a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("!has(self.min) || !has(self.max) || self.min <= self.max").message("min must not exceed max"))]
pub struct Replicas {
    /// Every cached file is copied to this many workers in the background: 1 to 64. Defaults to 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_REPLICAS))]
    pub min: Option<u32>,
    /// Copies on further workers are the first to be evicted: 1 to 64. Defaults to no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = MAX_REPLICAS))]
    pub max: Option<u32>,
}

/// Settings for the files that match `include` and `largerThan`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.admit) || has(self.priority) || has(self.prefetch) || has(self.ttl)")
    .message("has no effect: set admit, priority, prefetch or ttl"))]
pub struct CacheRule {
    /// Glob patterns relative to the root of the Dataset, such as `tmp/**` or `**/*.log`: at most 8. Defaults to all files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "globs")]
    pub include: Vec<String>,
    /// Only files larger than this, such as `10Gi`. Defaults to any size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub larger_than: Option<Quantity>,
    /// `false` reads files straight from the under store, and frees them at their last close. Defaults to true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admit: Option<bool>,
    /// `low`, `normal` or `high`: a full tier evicts all files of a lower priority first. Outside the namespace of the
    /// CacheCluster, `high` must be allowed in its `spec.limits`. Defaults to `normal`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<Priority>,
    /// `whole` fetches all of a file while it is open, `auto` what its reads suggest. Defaults to `whole` for
    /// `.safetensors` and `.gguf`, and otherwise to `auto`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefetch: Option<Prefetch>,
    /// Frees files this long after they were cached, such as `12h` or `7d`, unless they are pinned. The under store keeps
    /// them. Defaults to never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl: Option<Duration>,
}

pub(crate) fn globs(_: &mut SchemaGenerator) -> Schema {
    let glob = schema::text(
        MAX_GLOB as u32,
        r"!self.startsWith('/') && self.matches(r'^([^\[{}\\]|\\.|\[[^\]]+\]|\{[^{}]*\})+$')",
        "must be a pattern such as train/** or *.{jpg,png}: not empty, without a leading /, with every [ and { closed",
    );
    json_schema!({"type": "array", "maxItems": MAX_GLOBS, "items": glob})
}

/// The order of eviction.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum Priority {
    /// Evicted first.
    Low,
    /// The default.
    Normal,
    /// Evicted last.
    High,
}

/// What is fetched ahead of a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum Prefetch {
    /// What its reads suggest.
    Auto,
    /// All of the file.
    Whole,
}

impl Cache {
    /// The options of the mounts. No rule gets a priority above `highest`.
    pub fn options(&self, highest: Priority) -> Vec<(String, String)> {
        let replicas =
            |limit: fn(&Replicas) -> Option<u32>| Some(limit(self.replicas.as_ref()?)?.to_string());
        let media = self
            .media
            .iter()
            .map(|medium| forebay_types::Medium::from(*medium).as_str());
        let rules = self
            .rules
            .iter()
            .map(|rule| rule.at_most(highest).to_string());
        let options = [
            (
                CACHE_QUOTA,
                self.quota.as_ref().map(|quota| quota.bytes().to_string()),
            ),
            (CACHE_MIN_REPLICAS, replicas(|it| it.min)),
            (CACHE_MAX_REPLICAS, replicas(|it| it.max)),
            (CACHE_MEDIA, Some(media.collect::<Vec<_>>().join(","))),
            (CACHE_RULES, Some(rules.collect())),
        ];
        let given = |(key, value): (&str, Option<String>)| {
            Some((key.to_owned(), value.filter(|it| !it.is_empty())?))
        };
        options.into_iter().filter_map(given).collect()
    }
}

impl CacheRule {
    fn at_most(&self, highest: Priority) -> caching::Rule {
        caching::Rule {
            include: self.include.clone(),
            larger_than: self.larger_than.as_ref().map(Quantity::bytes),
            admit: self.admit,
            priority: self.priority.map(|priority| match priority.min(highest) {
                Priority::Low => caching::Priority::Low,
                Priority::Normal => caching::Priority::Normal,
                Priority::High => caching::Priority::High,
            }),
            prefetch: self.prefetch.map(|prefetch| match prefetch {
                Prefetch::Auto => caching::Prefetch::Auto,
                Prefetch::Whole => caching::Prefetch::Whole,
            }),
            ttl: self.ttl.as_ref().map(Duration::length),
        }
    }
}
