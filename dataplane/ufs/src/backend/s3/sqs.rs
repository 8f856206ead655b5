//! Events from Amazon SQS, through its JSON protocol.

use super::{Service, credentials::Keys, sign::Signer};
use crate::{
    error::{Error, Result},
    events::{
        ChangeSource, Delivery, Scope,
        queue::{LONG_POLL, Queue, REDELIVERY_SECONDS},
    },
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::Code;
use http::HeaderName;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;

/// Most messages that a request receives or deletes.
const BATCH: usize = 10;

const TARGET: HeaderName = HeaderName::from_static("x-amz-target");

pub(super) struct Sqs {
    queue: Queue,
    scope: Scope,
    signer: Signer,
    /// `None`: requests are not signed.
    keys: Option<Arc<Keys>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Received {
    messages: Option<Vec<Message>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Message {
    body: String,
    receipt_handle: String,
}

impl Sqs {
    pub(super) fn open(
        url: String,
        scope: Scope,
        service: &Service,
    ) -> Result<Box<dyn ChangeSource>> {
        let queue = Queue::new(
            url,
            &service.network,
            "sqs:ReceiveMessage and sqs:DeleteMessage",
        )?;
        let region = region_of(&queue.endpoint().host).unwrap_or(&service.region);
        Ok(Box::new(Sqs {
            signer: Signer::new(region, queue.endpoint().authority(), false).for_service("sqs"),
            keys: service.keys.clone(),
            queue,
            scope,
        }))
    }

    async fn call(&self, action: &str, arguments: &serde_json::Value) -> Result<Bytes> {
        let request = self
            .queue
            .post("/", "application/x-amz-json-1.0", arguments)?;
        let mut request = request.with_header(TARGET, &format!("AmazonSQS.{action}"))?;
        let Some(keys) = &self.keys else {
            return self.queue.send(request).await;
        };
        let (credential, now) = (keys.get().await?, Timestamp::now());
        self.signer
            .sign(
                &mut request.headers,
                &credential,
                "POST",
                "/",
                "",
                Some(&request.body),
                now,
            )
            .map_err(|e| Error::caused(Code::InvalidArgument, "cannot sign a request", e))?;
        let response = self.queue.send(request).await;
        if response
            .as_ref()
            .is_err_and(|error| !error.code.is_transient())
        {
            // For the next attempt: the keys may have been replaced.
            keys.renew().await;
        }
        response
    }
}

/// The region in a host name of Amazon.
fn region_of(host: &str) -> Option<&str> {
    let (service, _) = host
        .split_once(".amazonaws.")
        .or(host.split_once(".api.aws"))?;
    match service.split('.').collect::<Vec<_>>()[..] {
        ["queue"] => Some("us-east-1"),
        [region, "queue"] | ["sqs" | "sqs-fips", region] | [_, "sqs", region, "vpce"] => {
            Some(region)
        }
        _ => None,
    }
}

#[async_trait]
impl ChangeSource for Sqs {
    async fn receive(&self, wait: bool) -> Result<Delivery> {
        let arguments = json!({
            "QueueUrl": self.queue.url,
            "MaxNumberOfMessages": BATCH,
            "VisibilityTimeout": REDELIVERY_SECONDS,
            "WaitTimeSeconds": if wait { LONG_POLL.as_secs() } else { 0 },
        });
        let received: Received = self
            .queue
            .json(&self.call("ReceiveMessage", &arguments).await?)?;
        let mut delivery = Delivery::default();
        for message in received.messages.unwrap_or_default() {
            self.scope.add_message(
                message.body.as_bytes(),
                message.receipt_handle,
                &mut delivery,
            );
        }
        Ok(delivery)
    }

    /// Single entries may fail. Their messages are delivered again, which does no harm.
    async fn acknowledge(&self, receipts: &[String]) -> Result<()> {
        for receipts in receipts.chunks(BATCH) {
            let entry = |(id, receipt): (usize, &String)| json!({"Id": id.to_string(), "ReceiptHandle": receipt});
            let entries: Vec<_> = receipts.iter().enumerate().map(entry).collect();
            let arguments = json!({"QueueUrl": self.queue.url, "Entries": entries});
            self.call("DeleteMessageBatch", &arguments).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_of_a_queue_names_its_region() {
        for host in [
            "sqs.eu-west-1.amazonaws.com",
            "sqs.eu-west-1.api.aws",
            "eu-west-1.queue.amazonaws.com",
            "vpce-1-a.sqs.eu-west-1.vpce.amazonaws.com",
        ] {
            assert_eq!(region_of(host), Some("eu-west-1"), "{host}");
        }
        assert_eq!(region_of("sqs.example.org"), None);
    }
}
