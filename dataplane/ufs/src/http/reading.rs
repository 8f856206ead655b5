//! A ranged read, which requests the rest again after a failure.

use super::client::Body as HttpBody;
use crate::{
    counter::Counter,
    error::{Error, Result},
    retry::{Attempts, Failure, Retry, RetryPolicy},
    under_store::Body,
};
use bytes::Bytes;
use forebay_types::{Code, Fingerprint};
use futures::{StreamExt as _, stream};
use std::{ops::Range, sync::Arc};

/// A service that sends ranges of objects.
pub(crate) trait Ranges: Send + Sync + 'static {
    /// One attempt to get a response that has exactly these bytes of this version.
    fn request(
        &self,
        key: &Bytes,
        range: &Range<u64>,
        expected: &Fingerprint,
    ) -> impl Future<Output = Result<HttpBody, Failure>> + Send;

    /// The URI of a key, for messages.
    fn name(&self, key: &[u8]) -> String;

    fn policy(&self) -> &RetryPolicy;

    fn counter(&self) -> &Counter;
}

struct Reading<S> {
    service: Arc<S>,
    key: Bytes,
    left: Range<u64>,
    expected: Fingerprint,
    attempts: Attempts,
}

/// See [`UnderStore::read`](crate::UnderStore::read).
pub(crate) async fn read(
    service: Arc<impl Ranges>,
    key: Bytes,
    range: Range<u64>,
    expected: &Fingerprint,
) -> Result<Body> {
    if range.start >= range.end || range.end > expected.size {
        return Err(Error::new(
            Code::InvalidArgument,
            format!(
                "range {}..{} is not within {} bytes",
                range.start, range.end, expected.size
            ),
        ));
    }
    let mut reading = Reading {
        service,
        key,
        left: range,
        expected: expected.clone(),
        attempts: Attempts::default(),
    };
    let body = reading.request().await?;
    let pieces = stream::try_unfold((reading, body), |(mut reading, mut body)| async move {
        Ok(reading
            .piece(&mut body)
            .await?
            .map(|piece| (piece, (reading, body))))
    });
    Ok(Body {
        fingerprint: expected.clone(),
        bytes: pieces.boxed(),
    })
}

impl<S: Ranges> Reading<S> {
    async fn request(&mut self) -> Result<HttpBody> {
        loop {
            match self
                .service
                .request(&self.key, &self.left, &self.expected)
                .await
            {
                Ok(body) => {
                    self.service.policy().succeeded();
                    return Ok(body);
                }
                Err(failure) => self.pause(failure).await?,
            }
        }
    }

    async fn pause(&mut self, failure: Failure) -> Result<()> {
        self.attempts.next(self.service.policy(), failure).await?;
        self.service.counter().retried();
        Ok(())
    }

    /// The next piece; `None` at the end.
    async fn piece(&mut self, body: &mut HttpBody) -> Result<Option<Bytes>> {
        while !self.left.is_empty() {
            let failure = match body.piece().await {
                Some(Ok(piece)) => {
                    let length = piece.len() as u64;
                    if length > self.left.end - self.left.start {
                        return Err(Error::new(
                            Code::Unsupported,
                            format!(
                                "cannot read {}: more bytes than requested",
                                self.service.name(&self.key)
                            ),
                        ));
                    }
                    self.left.start += length;
                    self.service.counter().bytes(piece.len());
                    self.attempts.progressed();
                    return Ok(Some(piece));
                }
                Some(Err(failure)) => failure,
                None => Failure {
                    error: Error::new(
                        Code::Unavailable,
                        format!("the body of {} ended early", self.service.name(&self.key)),
                    ),
                    retry: Retry::Backoff,
                },
            };
            self.pause(failure).await?;
            *body = Box::pin(self.request()).await?;
        }
        Ok(None)
    }
}
