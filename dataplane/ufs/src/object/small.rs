//! Reads a small object of any version with one request.

use super::{bucket::Bucket, headers::text, refusal::Operation, request::Draft};
use crate::{
    error::Result,
    retry::{Attempts, Failure},
    under_store::too_large,
};
use bytes::Bytes;
use forebay_types::Code;
use http::{Method, StatusCode, header::CONTENT_LENGTH};

impl Bucket {
    /// [`crate::UnderStore::get_small`] for an absolute key.
    pub(super) async fn get_small(&self, key: &[u8], limit: usize) -> Result<Option<Bytes>> {
        let mut attempts = Attempts::default();
        loop {
            match self.try_get_small(key, limit).await {
                Ok(content) => {
                    self.policy.succeeded();
                    return Ok(content);
                }
                Err(failure) => attempts.next(&self.policy, failure).await?,
            }
            self.counter.retried();
        }
    }

    async fn try_get_small(&self, key: &[u8], limit: usize) -> Result<Option<Bytes>, Failure> {
        self.counter.read();
        self.counter.attribute(key, |it| &mut it.read);
        let route = self.route();
        let request = Draft::object(Method::GET, route.client.endpoint(), key);
        let response = self.send(&route, request).await?;
        if response.head.status != StatusCode::OK {
            return match self.refused(&route, Operation::Read, key, response).await {
                // The error document proves that there is no such key.
                refused if refused.error.code == Code::Stale => Ok(None),
                refused => Err(refused),
            };
        }
        let headers = &response.head.headers;
        self.check_origin(&route, "read", key, headers)?;
        if text(headers, CONTENT_LENGTH).and_then(|length| length.parse().ok()) > Some(limit) {
            return Err(Failure::permanent(too_large(key, limit)));
        }
        let content = response.body.collect(limit).await?;
        self.counter.bytes(content.len());
        Ok(Some(content))
    }
}
