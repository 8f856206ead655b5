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
use tokio::time::timeout;

pub(super) const OAUTH_SCOPE: &str = "https://www.googleapis.com/auth/pubsub";

/// Most messages of a request. Their receipts must fit into the 512 KB of an acknowledgement.
const BATCH: usize = 500;

pub(super) struct PubSub {
    queue: Queue,
    scope: Scope,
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
            queue,
            scope,
            signer,
            remedy,
        }))
    }

    async fn call(&self, method: &str, arguments: serde_json::Value) -> Result<Bytes> {
        let path = format!("{}:{method}", self.queue.path);
        let mut request = self.queue.post(&path, "application/json", &arguments)?;
        if let Some(signer) = &self.signer {
            sign(signer, self.queue.endpoint(), &mut request, self.remedy).await?;
        }
        self.queue.send(request).await
    }

    async fn pull(&self, wait: bool) -> Result<Bytes> {
        let pull = |wait: bool| {
            self.call(
                "pull",
                json!({"maxMessages": BATCH, "returnImmediately": !wait}),
            )
        };
        // A pull has no parameter for its time. One that must not wait shows whether the service is idle or dead.
        if wait && let Ok(Ok(body)) = timeout(LONG_POLL, pull(true)).await {
            return Ok(body);
        }
        pull(false).await
    }
}

#[async_trait]
impl ChangeSource for PubSub {
    async fn receive(&self, wait: bool) -> Result<Delivery> {
        let pulled: Pulled = self.queue.json(&self.pull(wait).await?)?;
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
        Ok(delivery)
    }

    async fn acknowledge(&self, receipts: &[String]) -> Result<()> {
        self.call("acknowledge", json!({"ackIds": receipts}))
            .await
            .map(drop)
    }
}
