//! What stores charge, for the usage report.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Prices of some stores, in dollars. Those that are not set are the list prices of Amazon S3 for buckets, and 0 for HDFS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct Price {
    /// Start of the URIs to which they apply, such as `s3://` or `s3://far-away`. The longest match wins.
    #[schemars(length(max = 1024))]
    pub uri: String,
    /// Price of a million GET or HEAD requests, in quotes, such as `"0.40"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 19), regex(pattern = DOLLARS))]
    pub million_gets: Option<String>,
    /// Price of a million listings or writes, in quotes, such as `"5"`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 19), regex(pattern = DOLLARS))]
    pub million_lists: Option<String>,
    /// Price of a GiB that is read from the store, in quotes, such as `"0.09"`. Defaults to 0.
    #[serde(
        default,
        rename = "egressPerGiB",
        skip_serializing_if = "Option::is_none"
    )]
    #[schemars(length(max = 19), regex(pattern = DOLLARS))]
    pub egress_per_gib: Option<String>,
}

const DOLLARS: &str = r"^[0-9]{1,9}(\.[0-9]{1,9})?$";
