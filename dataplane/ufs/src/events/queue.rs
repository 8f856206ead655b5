//! Requests to the queue of a cloud, under the same network rules as those to the store.

use crate::{
    error::{Error, Result},
    http::{
        client::Client,
        endpoint::{self, Endpoint},
        network::Network,
    },
    object::{request::Draft, xml},
};
use bytes::Bytes;
use forebay_types::Code;
use http::{Method, StatusCode, header::CONTENT_TYPE};
use serde::{Deserialize, de::DeserializeOwned};
use std::{sync::Arc, time::Duration};

/// How long a request waits for messages.
pub(crate) const LONG_POLL: Duration = Duration::from_secs(20);

/// Seconds after which a message is delivered again unless it was acknowledged.
pub(crate) const REDELIVERY_SECONDS: u32 = 30;

/// Largest response, in bytes. SQS and Pub/Sub send at most 10 MiB of messages.
const MAX_RESPONSE: usize = 16 << 20;

pub(crate) struct Queue {
    client: Arc<Client>,
    pub(crate) url: String,
    /// That of the URL, with its leading `/`.
    pub(crate) path: String,
    /// What the credentials need, for messages.
    permissions: &'static str,
}

/// The body of a refusal by SQS or Pub/Sub.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Refusal {
    #[serde(rename = "__type", alias = "status")]
    code: String,
    error: Option<Box<Refusal>>,
}

impl Queue {
    /// Sends no request.
    pub(crate) fn new(url: String, network: &Network, permissions: &'static str) -> Result<Queue> {
        let path_at = url
            .match_indices('/')
            .nth(2)
            .map_or(url.len(), |(at, _)| at);
        let (service, path) = url.split_at(path_at);
        let mut network = network.clone();
        network.limits.response += LONG_POLL;
        Ok(Queue {
            client: Arc::new(Client::new(endpoint::parse(service)?, &network)?),
            path: path.to_owned(),
            url,
            permissions,
        })
    }

    pub(crate) fn endpoint(&self) -> &Endpoint {
        self.client.endpoint()
    }

    /// `target`: path and query, both encoded.
    pub(crate) fn request(&self, method: Method, target: &str) -> Draft {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let mut request = Draft::bucket(self.endpoint(), query.to_owned());
        (request.method, request.path) = (method, path.to_owned());
        request
    }

    pub(crate) fn post(
        &self,
        path: &str,
        media_type: &str,
        body: &serde_json::Value,
    ) -> Result<Draft> {
        let request = self
            .request(Method::POST, path)
            .with_body(body.to_string().into());
        request.with_header(CONTENT_TYPE, media_type)
    }

    /// Sends a signed request once, and returns the body of a success.
    pub(crate) async fn send(&self, request: Draft) -> Result<Bytes> {
        let patience = request.patience;
        let sent = self
            .client
            .send(request.finish(self.client.host())?, patience)
            .await;
        let response = sent.map_err(|failure| failure.error)?;
        let body = response.body.collect(MAX_RESPONSE).await;
        let body = body.map_err(|failure| failure.error)?;
        if response.head.status.is_success() {
            return Ok(body);
        }
        Err(self.refused(response.head.status, &body))
    }

    pub(crate) fn json<T: DeserializeOwned>(&self, body: &[u8]) -> Result<T> {
        serde_json::from_slice(body).map_err(|_| self.no_queue())
    }

    pub(crate) fn no_queue(&self) -> Error {
        let text = format!(
            "{} does not answer like a queue: check the option events",
            self.url
        );
        Error::new(Code::Unsupported, text)
    }

    fn refused(&self, status: StatusCode, body: &[u8]) -> Error {
        let said = match serde_json::from_slice::<Refusal>(body) {
            Ok(refusal) => refusal.error.map_or(refusal.code, |inner| inner.code),
            Err(_) => xml::error_document(body).code,
        };
        let said = said.rsplit('#').next().unwrap_or_default();
        let said: String = said
            .chars()
            .filter(char::is_ascii_graphic)
            .take(80)
            .collect();
        let status = status.as_u16();
        let (code, remedy) = if matches!(status, 401 | 403) || said.contains("AccessDenied") {
            (
                Code::PermissionDenied,
                format!("the credentials need {}", self.permissions),
            )
        } else if matches!(status, 408 | 429 | 500..) || said.contains("Throttl") {
            (
                Code::Unavailable,
                "check the state of the service".to_owned(),
            )
        } else {
            (
                Code::InvalidArgument,
                "check that the queue exists".to_owned(),
            )
        };
        Error::new(
            code,
            format!("{} returned {status} {said}: {remedy}", self.url),
        )
    }
}
