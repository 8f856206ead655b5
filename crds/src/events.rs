//! How a mount learns that its store has changed.

use crate::{SecretRef, schema};
use forebay_ufs_spec::EventSource;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

/// Longest URL, subscription or prefix.
const LONGEST: u32 = 512;

/// Exactly one source of events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("[has(self.sqs), has(self.pubsub), has(self.azureQueue), has(self.webhook), has(self.feed)].exists_one(x, x)")
        .message("requires exactly one of sqs, pubsub, azureQueue, webhook and feed"),
)]
pub struct Events {
    /// SQS queue that receives the notifications of an S3 bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sqs: Option<Sqs>,
    /// Pub/Sub subscription that receives the notifications of a bucket of Google Cloud Storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pubsub: Option<PubSub>,
    /// Storage queue to which Event Grid delivers the events of an Azure container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure_queue: Option<AzureQueue>,
    /// The store posts its events to the URL in `status.events`. For MinIO, Ceph and HDFS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook: Option<Webhook>,
    /// Clusters that share the store exchange their own changes through a log in it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub feed: Option<Feed>,
}

/// A queue of SQS.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct Sqs {
    /// URL of a queue that nothing else reads, such as `https://sqs.eu-central-1.amazonaws.com/123456789012/lake`.
    #[schemars(schema_with = "queue_url")]
    pub queue_url: String,
}

/// A subscription of Pub/Sub.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct PubSub {
    /// Full name of a pull subscription that nothing else reads: `projects/PROJECT/subscriptions/NAME`.
    #[schemars(schema_with = "subscription")]
    pub subscription: String,
}

/// A queue of Azure Storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct AzureQueue {
    /// URL of a queue that nothing else reads, such as `https://ACCOUNT.queue.core.windows.net/lake`.
    #[schemars(schema_with = "queue_url")]
    pub url: String,
}

/// The webhook of a mount.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct Webhook {
    /// Secret in the namespace of the Dataset. Its key `token` has the bearer token that senders must show: 16 to 1,024
    /// characters.
    pub secret_ref: SecretRef,
}

/// A change log in the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(inline)]
pub struct Feed {
    /// Directory of the log below `uri`, the same in every cluster. Pods do not see it. Defaults to `_forebay/changes`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(schema_with = "prefix")]
    pub prefix: String,
}

fn queue_url(_: &mut SchemaGenerator) -> Schema {
    schema::text(
        LONGEST,
        "self.matches('^https?://[^/@?# ]+(/[A-Za-z0-9._~+:%-]+)+/?$')",
        "must be the URL of a queue, such as https://host/name, without user and query",
    )
}

fn subscription(_: &mut SchemaGenerator) -> Schema {
    schema::text(
        LONGEST,
        "self.matches('^(https?://[^/@?# ]+/v1/)?projects/[A-Za-z0-9.:-]+/subscriptions/[A-Za-z0-9._~+%-]+$')",
        "must be projects/PROJECT/subscriptions/NAME",
    )
}

fn prefix(_: &mut SchemaGenerator) -> Schema {
    schema::text(
        LONGEST,
        "self.matches('^/?([A-Za-z0-9._-]+/?)+$') && !self.matches('(^|/)[.][.]?(/|$)')",
        "must be a path of letters, digits, '.', '_' and '-', such as _forebay/changes",
    )
}

impl Events {
    /// The value of the mount option, spelled as the masters report it.
    pub(crate) fn option(&self) -> Option<String> {
        let sources = [
            self.sqs.clone().map(|it| EventSource::Sqs(it.queue_url)),
            self.pubsub
                .clone()
                .map(|it| EventSource::PubSub(it.subscription)),
            self.azure_queue
                .clone()
                .map(|it| EventSource::AzureQueue(it.url)),
            self.webhook.as_ref().map(|_| EventSource::Webhook),
            self.feed.clone().map(|it| EventSource::Feed(it.prefix)),
        ];
        let text = sources.into_iter().flatten().next()?.to_string();
        Some(
            text.parse::<EventSource>()
                .map_or(text, |source| source.to_string()),
        )
    }
}

/// How a mount follows its store. The numbers start at 0 with each leader of the masters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(inline)]
pub struct EventsStatus {
    /// Path of the mount.
    pub path: String,
    /// `Waiting`: the source has not answered or posted yet. `Healthy`: events arrive. `Failed`: the source has failed for a
    /// minute. `MissingEvents`: within the last hour, a listing has found a change for which no event came.
    pub state: String,
    /// URL to which the store posts, if the source is a webhook.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Number of received events.
    pub received_events: u64,
    /// Number of changes for which no event came.
    pub missed_events: u64,
    /// Number of messages that could not be read.
    pub malformed_messages: u64,
    /// When the last event was received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_event_time: Option<Time>,
}
