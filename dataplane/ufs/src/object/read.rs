//! Reads a range of one version of an object.

use super::{
    bucket::Bucket,
    generation::{self, version_like},
    headers::{content_range, is_weak, text},
    refusal::Operation,
    request::Draft,
    versions::Version,
};
use crate::{
    counter::Counter,
    error::Result,
    http::{client::Body as HttpBody, reading::Ranges},
    retry::{Failure, Retry, RetryPolicy},
};
use bytes::Bytes;
use forebay_types::Fingerprint;
use http::{
    Method, StatusCode,
    header::{CONTENT_LENGTH, CONTENT_RANGE},
};
use std::{ops::Range, sync::atomic::Ordering::Relaxed};

impl Bucket {
    /// The bytes `range` of an object, if the response proves that it has the expected version.
    pub(super) async fn try_read(
        &self,
        key: &Bytes,
        version: Option<&Version>,
        range: &Range<u64>,
        expected: &Fingerprint,
    ) -> Result<HttpBody, Failure> {
        self.counter.read();
        self.counter.attribute(key, |it| &mut it.read);
        let route = self.route();
        // In a frozen mount the response is proof enough, and a refusal would cost a HEAD.
        let condition = if self.versions.is_some()
            || generation::of(expected).is_some()
            || self.rejects_conditions.load(Relaxed)
        {
            ""
        } else {
            &expected.etag
        };
        let request = || {
            let request = Draft::object(Method::GET, route.client.endpoint(), key);
            let request = route.of_version(request, version).part(range, condition);
            request.map_err(Failure::permanent)
        };
        let mut response = self.send(&route, request()?).await?;
        if is_weak(&response.head.headers) && !expected.etag.starts_with("W/") {
            drop(response);
            response = self.send(&route, request()?.accepting_gzip()).await?;
        }
        let headers = &response.head.headers;
        if response.head.status == StatusCode::OK {
            self.check_origin(&route, "read", key, headers)?;
        }
        let total = match response.head.status {
            StatusCode::PARTIAL_CONTENT => {
                let content = text(headers, CONTENT_RANGE).and_then(content_range);
                let Some((sent, total)) = content else {
                    return Err(self.unexpected("read", key, "the response has no Content-Range"));
                };
                // A store that ignores If-Match and has a shorter object now sends less.
                if sent != *range {
                    return Err(self.stale(key));
                }
                total
            }
            StatusCode::OK if *range == (0..expected.size) => {
                text(headers, CONTENT_LENGTH).and_then(|length| length.parse().ok())
            }
            StatusCode::OK => {
                return Err(self.unexpected("read", key, "the store does not support ranges"));
            }
            status => {
                let refused = self.refused(&route, Operation::Read, key, response);
                let mut failure = refused.await;
                if status == StatusCode::PRECONDITION_FAILED
                    && self.rejects_condition(key, expected).await
                {
                    failure.retry = Retry::Immediately;
                }
                return Err(failure);
            }
        };
        let seen = version_like(expected, headers, total.unwrap_or(expected.size));
        if seen.etag.is_empty() != expected.etag.is_empty() {
            return Err(self.unexpected("read", key, "the store does not always send an etag"));
        }
        if seen != *expected {
            return Err(self.stale(key));
        }
        Ok(response.body)
    }

    /// Finds out, after a refusal, whether the store rejects `If-Match` although the object still has the
    /// expected version.
    async fn rejects_condition(&self, key: &Bytes, expected: &Fingerprint) -> bool {
        let seen = self.try_stat(key).await;
        let rejects = seen.is_ok_and(|seen| seen.fingerprint == *expected);
        if rejects && !self.rejects_conditions.swap(true, Relaxed) {
            tracing::info!(
                uri = self.uri(key),
                "the store rejects If-Match: comparing responses instead"
            );
        }
        rejects
    }
}

impl Ranges for Bucket {
    async fn request(
        &self,
        key: &Bytes,
        range: &Range<u64>,
        expected: &Fingerprint,
    ) -> Result<HttpBody, Failure> {
        match &self.versions {
            Some(versions) => Box::pin(versions.read(self, key, range, expected)).await,
            None => self.try_read(key, None, range, expected).await,
        }
    }

    fn name(&self, key: &[u8]) -> String {
        self.uri(key)
    }

    fn policy(&self) -> &RetryPolicy {
        &self.policy
    }

    fn counter(&self) -> &Counter {
        &self.counter
    }
}
