//! Buckets whose objects may be read but not listed.
//!
//! A request for an object is all that can be made, and many stores refuse it with the same status
//! whether the object is missing or forbidden. So a path that is no object is taken for a directory,
//! which makes the files below it reachable, and nothing that was found is ever reported as missing.

use super::store::ObjectStore;
use crate::{
    description::{Description, Detail},
    error::{Error, Result},
    events::ChangeSource,
    under_store::{Body, Depth, ListPage, Object, Requests, UnderStore},
};
use async_trait::async_trait;
use forebay_types::{Code, Fingerprint};
use futures::{FutureExt as _, StreamExt as _, future, stream::BoxStream};
use std::ops::Range;

/// A bucket that is never listed.
pub(super) struct UnlistedStore(pub(super) ObjectStore);

fn accept_refusal(answer: Result<()>) -> Result<()> {
    match answer {
        Err(error) if error.code == Code::PermissionDenied => Ok(()),
        other => other,
    }
}

#[async_trait]
impl UnderStore for UnlistedStore {
    fn list(&self, prefix: &[u8], _depth: Depth) -> BoxStream<'static, Result<ListPage>> {
        let uri = self.0.bucket.uri(&self.0.bucket.absolute(prefix));
        let text = format!("cannot list {uri}: the mount has the option listing=false");
        let refused = Err(Error::new(Code::PermissionDenied, text));
        future::ready(refused).into_stream().boxed()
    }

    async fn stat(&self, key: &[u8]) -> Result<Object> {
        let key = self.0.bucket.absolute(key);
        let found = self.0.bucket.stat(&key).await;
        found.map_err(|error| match error.code {
            // Without a listing, it may as well be a gateway without its backend.
            Code::NotFound => Error {
                code: Code::PermissionDenied,
                ..error
            },
            _ => error,
        })
    }

    async fn has_directory(&self, prefix: &[u8]) -> Result<bool> {
        let Some(key) = prefix.strip_suffix(b"/") else {
            return Ok(true);
        };
        match self.stat(key).await {
            Ok(_) => Ok(false),
            Err(error) if error.code == Code::PermissionDenied => Ok(true),
            Err(error) => Err(error),
        }
    }

    async fn read(&self, key: &[u8], range: Range<u64>, expected: &Fingerprint) -> Result<Body> {
        self.0.read(key, range, expected).await
    }

    async fn describe(
        &self,
        key: &[u8],
        _: Option<&Fingerprint>,
        detail: Detail,
    ) -> Result<Description> {
        match detail {
            Detail::Shown => Ok(Description::default()),
            Detail::All => self.0.describe(key, None, detail).await,
        }
    }

    /// Notices a missing bucket, but not wrong credentials: the store refuses the listing anyway.
    async fn probe(&self) -> Result<()> {
        accept_refusal(self.0.probe().await)
    }

    async fn alive(&self) -> Result<()> {
        accept_refusal(self.0.alive().await)
    }

    fn changes(&self) -> Option<&dyn ChangeSource> {
        self.0.changes()
    }

    fn requests(&self) -> Requests {
        self.0.requests()
    }

    fn take_requests_by_directory(&self) -> Vec<(Vec<u8>, Requests)> {
        self.0.take_requests_by_directory()
    }
}
