//! Events from a queue of Azure Storage, which Event Grid fills.

use super::{API_VERSION, VERSION};
use crate::{
    error::Result,
    events::{
        ChangeSource, Delivery, Scope,
        queue::{Queue, REDELIVERY_SECONDS},
    },
    http::{encode::encode, network::Network},
    object::signing::sign,
};
use async_trait::async_trait;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use forebay_types::Code;
use futures::future::try_join_all;
use http::Method;
use reqsign_azure_storage::Credential;
use reqsign_core::Signer;
use serde::Deserialize;
use std::time::Duration;
use tokio::time::sleep;

/// Most messages that a request receives.
const BATCH: usize = 32;

/// Pause after the queue was empty: the service has no long polling.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct AzureQueue {
    queue: Queue,
    scope: Scope,
    /// `None`: requests are not signed.
    signer: Option<Signer<Credential>>,
    /// What to do if there are no credentials.
    remedy: &'static str,
}

/// An enum, so that the name of the root element is checked.
#[derive(Deserialize)]
enum Document {
    QueueMessagesList {
        #[serde(default, rename = "QueueMessage")]
        messages: Vec<Message>,
    },
}

#[derive(Deserialize)]
struct Message {
    #[serde(rename = "MessageId")]
    id: String,
    #[serde(rename = "PopReceipt")]
    receipt: String,
    #[serde(default, rename = "MessageText")]
    text: String,
}

impl AzureQueue {
    pub(super) fn open(
        url: String,
        scope: Scope,
        network: &Network,
        signer: Option<Signer<Credential>>,
        remedy: &'static str,
    ) -> Result<Box<dyn ChangeSource>> {
        let queue = Queue::new(
            url,
            network,
            "the role Storage Queue Data Message Processor",
        )?;
        Ok(Box::new(AzureQueue {
            queue,
            scope,
            signer,
            remedy,
        }))
    }

    /// `rest`: what follows the URL of the messages.
    async fn call(&self, method: Method, rest: &str) -> Result<Bytes> {
        let mut request = self
            .queue
            .request(method, &format!("{}/messages{rest}", self.queue.path));
        request.headers.insert(VERSION, API_VERSION);
        if let Some(signer) = &self.signer {
            sign(signer, self.queue.endpoint(), &mut request, self.remedy).await?;
        }
        self.queue.send(request).await
    }

    async fn delete(&self, receipt: &str) -> Result<()> {
        match self.call(Method::DELETE, receipt).await {
            // The receipt is outdated, because the message was delivered again.
            Err(error) if error.code == Code::InvalidArgument => Ok(()),
            deleted => deleted.map(drop),
        }
    }
}

#[async_trait]
impl ChangeSource for AzureQueue {
    async fn receive(&self, wait: bool) -> Result<Delivery> {
        let query = format!("?numofmessages={BATCH}&visibilitytimeout={REDELIVERY_SECONDS}");
        let body = self.call(Method::GET, &query).await?;
        let Document::QueueMessagesList { messages } =
            quick_xml::de::from_reader(&*body).map_err(|_| self.queue.no_queue())?;
        if wait && messages.is_empty() {
            sleep(POLL_INTERVAL).await;
        }
        let mut delivery = Delivery::default();
        for Message { id, receipt, text } in messages {
            let receipt = format!(
                "/{}?popreceipt={}",
                encode(id.as_bytes()),
                encode(receipt.as_bytes())
            );
            // Event Grid encodes its messages; other senders need not.
            let body = BASE64_STANDARD
                .decode(&text)
                .unwrap_or_else(|_| text.into_bytes());
            self.scope.add_message(&body, receipt, &mut delivery);
        }
        Ok(delivery)
    }

    async fn acknowledge(&self, receipts: &[String]) -> Result<()> {
        try_join_all(receipts.iter().map(|receipt| self.delete(receipt)))
            .await
            .map(drop)
    }
}
