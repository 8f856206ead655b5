//! Events from a pull subscription of Google Pub/Sub, through its REST API.

use crate::{
    error::Result,
    events::{
        ChangeSource, Delivery, EventKind, Scope,
        queue::{LONG_POLL, Queue},
    },
    http::network::Network,
    object::signing::sign,
};
use async_trait::async_trait;
use bytes::Bytes;
use reqsign_core::Signer;
use reqsign_google::Credential;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;
use tokio::{sync::Mutex, task::JoinSet, time::timeout};

pub(super) const OAUTH_SCOPE: &str = "https://www.googleapis.com/auth/pubsub";

/// Most messages of a request. Their receipts must fit into the 512 KB of an acknowledgement.
const BATCH: usize = 500;

/// How long the service waits for an acknowledgement. Its default of 10 s ends before the retries of a comparison do.
const DEADLINE_SECONDS: u32 = 60;

/// Pulls that wait for messages at the same time.
const PULLS: usize = 4;

/// How many times as long as other requests such a pull may take. Only the service decides when it ends.
const PULL_PATIENCE: u32 = 6;

pub(super) struct PubSub {
    subscription: Arc<Subscription>,
    scope: Scope,
    /// They outlast a call, because the service may still give messages to a pull that was abandoned.
    pulls: Mutex<JoinSet<Result<Bytes>>>,
}

struct Subscription {
    queue: Queue,
    /// `None`: requests are not signed.
    signer: Option<Signer<Credential>>,
    /// What to do if there are no credentials.
    remedy: &'static str,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Pulled {
    received_messages: Vec<Received>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Received {
    ack_id: String,
    message: Message,
}

/// Its payload is optional, and has the ETag of the JSON API, which is not ours.
#[derive(Deserialize)]
struct Message {
    #[serde(default)]
    attributes: Attributes,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Attributes {
    bucket_id: String,
    object_id: String,
    event_type: String,
    overwritten_by_generation: Option<String>,
}

impl PubSub {
    pub(super) fn open(
        mut subscription: String,
        scope: Scope,
        network: &Network,
        signer: Option<Signer<Credential>>,
        remedy: &'static str,
    ) -> Result<Box<dyn ChangeSource>> {
        if subscription.starts_with("projects/") {
            subscription.insert_str(0, "https://pubsub.googleapis.com/v1/");
        }
        let queue = Queue::new(subscription, network, "the role Pub/Sub Subscriber")?;
        Ok(Box::new(PubSub {
            subscription: Arc::new(Subscription {
                queue,
                signer,
                remedy,
            }),
            scope,
            pulls: Mutex::default(),
        }))
    }

    /// The response to the next waiting pull that ends, unless it has failed.
    async fn next_response(&self) -> Option<Bytes> {
        let mut pulls = self.pulls.lock().await;
        while pulls.len() < PULLS {
            pulls.spawn(self.subscription.clone().pull(true));
        }
        pulls.join_next().await?.ok()?.ok()
    }

    async fn pull(&self, wait: bool) -> Result<Bytes> {
        if wait && let Ok(Some(body)) = timeout(LONG_POLL, self.next_response()).await {
            return Ok(body);
        }
        // Shows whether the service is idle or dead.
        self.subscription.clone().pull(false).await
    }
}

impl Subscription {
    async fn call(
        &self,
        method: &str,
        arguments: serde_json::Value,
        patience: u32,
    ) -> Result<Bytes> {
        let path = format!("{}:{method}", self.queue.path);
        let mut request = self.queue.post(&path, "application/json", &arguments)?;
        if let Some(signer) = &self.signer {
            sign(signer, self.queue.endpoint(), &mut request, self.remedy).await?;
        }
        self.queue.send(request.with_patience(patience)).await
    }

    async fn pull(self: Arc<Subscription>, wait: bool) -> Result<Bytes> {
        let arguments = json!({"maxMessages": BATCH, "returnImmediately": !wait});
        self.call("pull", arguments, if wait { PULL_PATIENCE } else { 1 })
            .await
    }
}

#[async_trait]
impl ChangeSource for PubSub {
    async fn receive(&self, wait: bool) -> Result<Delivery> {
        let pulled: Pulled = self.subscription.queue.json(&self.pull(wait).await?)?;
        let mut delivery = Delivery::default();
        for Received { ack_id, message } in pulled.received_messages {
            let said = message.attributes;
            let kind = match (said.event_type.as_str(), said.overwritten_by_generation) {
                ("OBJECT_DELETE" | "OBJECT_ARCHIVE", None) => EventKind::Removed,
                _ => EventKind::written(""),
            };
            delivery.receipts.push(ack_id);
            delivery.malformed += u64::from(said.object_id.is_empty());
            self.scope.add(
                &said.bucket_id,
                said.object_id.as_bytes(),
                kind,
                &mut delivery,
            );
        }
        if !delivery.receipts.is_empty() {
            let longer =
                json!({"ackIds": delivery.receipts, "ackDeadlineSeconds": DEADLINE_SECONDS});
            if let Err(error) = self.subscription.call("modifyAckDeadline", longer, 1).await {
                tracing::debug!(%error, "events may be delivered twice");
            }
        }
        Ok(delivery)
    }

    async fn acknowledge(&self, receipts: &[String]) -> Result<()> {
        self.subscription
            .call("acknowledge", json!({"ackIds": receipts}), 1)
            .await
            .map(drop)
    }
}
