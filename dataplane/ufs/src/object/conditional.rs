//! Sends changes that depend on the version of an object, also to stores that ignore or refuse conditions.

use super::{
    change::{Change, Expected, Purpose},
    conditions::MAX_SMALL,
    send::{Refused, Written},
    store::ObjectStore,
};
use crate::{error::Result, retry::Failure, writer::Precondition};
use bytes::Bytes;
use forebay_types::Code;
use http::HeaderMap;
use tokio::time::Instant;

/// How stores refuse a condition, whether it fails or they do not support it.
pub(super) const REFUSALS: [Code; 3] = [Code::Stale, Code::Unsupported, Code::InvalidArgument];

/// What a request for [`ObjectStore::send_if`] expects until that gives it its condition.
pub(super) const ANYTHING: Expected<'static> = Expected::Checked(None);

impl ObjectStore {
    /// Sends an upload that expects [`ANYTHING`], with a condition if there is one. `head`: as for [`ObjectStore::change`].
    pub(super) async fn send_if(
        &self,
        purpose: Purpose,
        key: &Bytes,
        condition: Option<&Precondition>,
        upload: Change<'_>,
        head: Option<HeaderMap>,
    ) -> Result<Option<Written>, Refused> {
        let Some(condition) = condition else {
            return self.bucket.write(key, &upload).await;
        };
        let expected = Expected::Unchecked(condition);
        let upload = upload.replacing(&expected);
        self.change(purpose, key, condition, upload, head).await
    }

    /// The condition, unless the store is known to compare it.
    pub(super) fn compared_here<'a>(
        &self,
        purpose: Purpose,
        condition: &'a Precondition,
    ) -> Option<&'a Precondition> {
        (!self.bucket.route().writes().compares(purpose, condition)).then_some(condition)
    }

    /// Compares the version of an object before it is changed, unless the store does that itself.
    pub(super) async fn expect<'a>(
        &self,
        purpose: Purpose,
        key: &Bytes,
        condition: &'a Precondition,
    ) -> Result<Expected<'a>> {
        Ok(match self.compared_here(purpose, condition) {
            Some(_) => Expected::Checked(self.bucket.compare(key, condition).await?),
            None => Expected::Unchecked(condition),
        })
    }

    /// Sends an upload or a deletion that has `condition` as its expectation. `head`: of the object, if it was just compared.
    ///
    /// A store that may ignore conditions gets them all the same, after the comparison: only they keep a slow upload from
    /// replacing a later one. If it refuses a condition that holds, the upload is repeated without.
    pub(super) async fn change(
        &self,
        purpose: Purpose,
        key: &Bytes,
        condition: &Precondition,
        upload: Change<'_>,
        head: Option<HeaderMap>,
    ) -> Result<Option<Written>, Refused> {
        let here = self.compared_here(purpose, condition);
        let compare = |retried| async move {
            let expected = self.expect(purpose, key, condition).await;
            expected.map_err(|error| Refused { error, retried })
        };
        let size = match upload {
            Change::Put { content, .. } => content.len(),
            _ => 0,
        };
        let has_body = size > 0;
        let now = Instant::now().into_std();
        let is_small_and_new =
            has_body && size <= MAX_SMALL && matches!(condition, Precondition::Absent);
        if !(is_small_and_new && self.conditions.lock().are_enforced(now)) {
            let expected = match head {
                Some(head) if here.is_some() => Expected::Checked(Some(head)),
                _ => compare(false).await?,
            };
            if matches!(expected, Expected::Unchecked(_))
                || !self.bucket.route().writes().may_compare()
                || (has_body && self.conditions.lock().are_refused())
            {
                return self
                    .bucket
                    .write_while(key, &upload.replacing(&expected), here)
                    .await;
            }
        }
        let retried = match self.bucket.write_while(key, &upload, here).await {
            Err(Refused { error, retried }) if REFUSALS.contains(&error.code) => retried,
            Ok(written) if has_body => {
                if self.conditions.lock().accepted(is_small_and_new, now) {
                    return Ok(self.probe(key, &upload).await.or(written));
                }
                return Ok(written);
            }
            done => return done,
        };
        let expected = compare(retried).await?;
        let written = self
            .bucket
            .write_while(key, &upload.replacing(&expected), here)
            .await?;
        if has_body && self.conditions.lock().refused() {
            let root = &self.bucket.root;
            tracing::warn!(%root, "the store does not support conditional uploads: of two simultaneous changes to a file, one may be lost");
        }
        Ok(written)
    }

    /// Repeats an upload that has just created its object. Returns the response if it was stored again.
    async fn probe(&self, key: &Bytes, upload: &Change<'_>) -> Option<Written> {
        match self.bucket.try_write(key, upload).await {
            Ok(written) => {
                self.conditions.lock().ignored();
                return written;
            }
            Err(Failure { error, .. }) if error.code == Code::Stale => {
                self.conditions.lock().enforced(Instant::now().into_std());
            }
            Err(Failure { error, .. }) => {
                tracing::debug!(%error, "cannot find out whether the store enforces conditions");
            }
        }
        None
    }
}
