//! Changes to the objects of a bucket.
//!
//! A change whose response was lost is sent again, and then refused because of its own first attempt. So
//! each upload marks its object, which shows whose it is. A [`WriteProtocol`](super::change::WriteProtocol)
//! has the requests of a service, and says whether versions are compared by the store or here.

use super::{
    bucket::{Bucket, MAX_ERROR_DOCUMENT, fingerprint},
    change::{Change, Expected, Purpose},
    conditions::MAX_SMALL,
    refusal::Operation,
    store::ObjectStore,
    xml::{self, ChangeDocument, change_document},
};
use crate::{
    error::{Error, Result},
    location::Location,
    retry::{Attempts, Failure, Retry},
    under_store::Object,
    writer::{Part, Precondition, StoreWriter, Upload},
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{Code, Fingerprint};
use http::{
    HeaderMap,
    header::{ETAG, HeaderValue},
};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a copy may go on after the response, and how often the store is asked about it.
const COPY_TIMEOUT: Duration = Duration::from_mins(10);
const COPY_POLL: Duration = Duration::from_millis(200);

/// How stores refuse a condition, whether it fails or they do not support it.
const REFUSALS: [Code; 3] = [Code::Stale, Code::Unsupported, Code::InvalidArgument];

/// The response to a change that was made.
struct Written {
    headers: HeaderMap,
    document: Bytes,
}

/// A change that the store has not made, or not at the last attempt.
struct Refused {
    error: Error,
    /// An earlier attempt had no response: it may have succeeded.
    retried: bool,
}

impl Bucket {
    /// The head of an object that should exist. `None` only if a listing confirms that it does not: a gateway without
    /// its backend answers HEAD with 404, too.
    async fn present(&self, key: &Bytes) -> Result<Option<(Object, HeaderMap)>> {
        match self.head(key).await {
            Err(error) if error.code == Code::NotFound => {}
            found => return found.map(Some),
        }
        if self.listed(key).await?.is_none() {
            return Ok(None);
        }
        self.head(key)
            .await
            .map(Some)
            .map_err(Error::into_unavailable)
    }

    /// Sends a change until the store has made or refused it. `None`: the service needs no request for it.
    async fn write(&self, key: &Bytes, change: &Change<'_>) -> Result<Option<Written>, Refused> {
        let mut attempts = Attempts::default();
        loop {
            let failure = match self.try_write(key, change).await {
                Ok(written) => {
                    self.policy.succeeded();
                    return Ok(written);
                }
                Err(failure) => failure,
            };
            let retried = attempts.tried() > 0;
            let next = attempts.next(&self.policy, failure).await;
            next.map_err(|error| Refused { error, retried })?;
            self.counter.retried();
        }
    }

    async fn try_write(
        &self,
        key: &Bytes,
        change: &Change<'_>,
    ) -> Result<Option<Written>, Failure> {
        let route = self.route();
        let request = route.writes();
        let request = request.request(route.client.endpoint(), key, change);
        let Some(mut request) = request.map_err(Failure::permanent)? else {
            return Ok(None);
        };
        if !request.body.is_empty() && !route.writes().verifies_signed_body() {
            request = request.with_checksum().await.map_err(Failure::permanent)?;
        }
        self.counter.write();
        let response = self.send(&route, request).await?;
        if !response.head.status.is_success() {
            return Err(self.refused(&route, Operation::Write, key, response).await);
        }
        let headers = response.head.headers;
        let document = response.body.collect(MAX_ERROR_DOCUMENT).await?;
        // A copy can fail after the store has sent the status.
        let error = xml::error_document(&document);
        if error.code.is_empty() {
            return Ok(Some(Written { headers, document }));
        }
        let (uri, code) = (self.uri(key), error.code.escape_debug());
        let message = format!("cannot write {uri}: the store returned {code}");
        let error = Error::new(Code::Unavailable, message);
        Err(Failure {
            error,
            retry: Retry::Backoff,
        })
    }
}

fn text(value: &HeaderValue) -> Option<&str> {
    value.to_str().ok()
}

fn new_mark() -> String {
    format!("{:032x}", rand::random::<u128>())
}

impl ObjectStore {
    fn incomplete(&self, key: &Bytes, what: &str) -> Error {
        self.bucket.unexpected("write", key, what).error
    }

    fn document(&self, key: &Bytes, written: &Written) -> Result<ChangeDocument> {
        change_document(&written.document).map_err(|bad| {
            let text = format!("cannot write {}: bad response", self.bucket.uri(key));
            Error::caused(Code::Unsupported, text, bad)
        })
    }

    /// Compares the version of an object before it is changed, unless the store does that itself.
    async fn expect<'a>(
        &self,
        purpose: Purpose,
        key: &Bytes,
        condition: &'a Precondition,
    ) -> Result<Expected<'a>> {
        let route = self.bucket.route();
        if route.writes().compares(purpose, condition) {
            return Ok(Expected::Unchecked(condition));
        }
        let (expected, present) = match condition {
            Precondition::Version(expected) => (Some(expected), self.bucket.present(key).await?),
            // No listing for each new file: a gateway that is down refuses the change, too.
            Precondition::Absent => match self.bucket.head(key).await {
                Err(error) if error.code == Code::NotFound => (None, None),
                found => (None, Some(found?)),
            },
        };
        if present.as_ref().map(|(object, _)| &object.fingerprint) == expected {
            return Ok(Expected::Checked(present.map(|(_, headers)| headers)));
        }
        let text = format!("cannot write {}: it has changed", self.bucket.uri(key));
        Err(Error::new(Code::Stale, text))
    }

    /// Sends an upload that has `condition` as its expectation.
    ///
    /// A store that may ignore conditions gets them all the same, after the comparison: only they keep a slow upload from
    /// replacing a later one. If it refuses a condition that holds, the upload is repeated without.
    async fn upload(
        &self,
        purpose: Purpose,
        key: &Bytes,
        condition: &Precondition,
        upload: Change<'_>,
    ) -> Result<Option<Written>, Refused> {
        let compare = |retried| async move {
            let expected = self.expect(purpose, key, condition).await;
            expected.map_err(|error| Refused { error, retried })
        };
        let size = match upload {
            Change::Put { content, .. } => content.len(),
            _ => 0,
        };
        let (has_body, now) = (size > 0, Instant::now().into_std());
        let is_small_and_new =
            has_body && size <= MAX_SMALL && matches!(condition, Precondition::Absent);
        if !(is_small_and_new && self.conditions.lock().are_enforced(now)) {
            let expected = compare(false).await?;
            if matches!(expected, Expected::Unchecked(_))
                || !self.bucket.route().writes().may_compare()
                || (has_body && self.conditions.lock().are_refused())
            {
                return self.bucket.write(key, &upload.replacing(&expected)).await;
            }
        }
        let retried = match self.bucket.write(key, &upload).await {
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
        let written = self.bucket.write(key, &upload.replacing(&expected)).await?;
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

    /// The fingerprint of an object, if this upload has made it.
    async fn made_by(&self, key: &Bytes, mark: &str) -> Result<Option<Fingerprint>> {
        let header = self.bucket.route().writes().mark();
        let present = self.bucket.present(key).await?;
        let marked =
            present.filter(|(_, headers)| headers.get(header).is_some_and(|found| found == mark));
        Ok(marked.map(|(object, _)| object.fingerprint))
    }

    /// The fingerprint of the object that an earlier attempt has made, else the error of the last one.
    async fn made_before(&self, key: &Bytes, mark: &str, refused: Refused) -> Result<Fingerprint> {
        let Refused { error, retried } = refused;
        if retried
            && matches!(error.code, Code::Stale | Code::NotFound)
            && let Some(made) = self.made_by(key, mark).await?
        {
            return Ok(made);
        }
        Err(error)
    }

    /// The same for a copy. It has the mark of its source, so an older copy of the same upload passes for it: its
    /// content is the same.
    async fn copied_before(
        &self,
        from: &Bytes,
        expected: &Fingerprint,
        to: &Bytes,
        refused: Refused,
    ) -> Result<Fingerprint> {
        if refused.error.code != Code::Stale || !refused.retried {
            return Err(refused.error);
        }
        let (source, headers) = self.bucket.head(from).await?;
        if source.fingerprint != *expected {
            return Err(refused.error);
        }
        let mark = headers.get(self.bucket.route().writes().mark());
        match mark.and_then(text) {
            Some(mark) => self.made_before(to, mark, refused).await,
            // Another program has stored the source: nothing shows whose the copy is.
            None => Err(Error {
                code: Code::Unavailable,
                ..refused.error
            }),
        }
    }

    /// Copies between absolute keys.
    async fn copy_object(
        &self,
        from: Bytes,
        expected: &Fingerprint,
        to: Bytes,
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let max = self.bucket.route().writes().max_copy();
        if expected.size > max {
            let uri = self.bucket.uri(&from);
            let text = format!("cannot copy {uri}: it has more than {max} bytes");
            return Err(Error::new(Code::Unsupported, text));
        }
        let version = Precondition::Version(expected.clone());
        let copy = Change::Copy {
            from: &from,
            version: expected,
            source: &self.expect(Purpose::Copy, &from, &version).await?,
            replaces: &self.expect(Purpose::Replace, &to, condition).await?,
        };
        let copied = match self.bucket.write(&to, &copy).await {
            Ok(Some(copied)) => copied,
            Ok(None) => return Err(self.incomplete(&to, "no request was sent")),
            Err(refused) => return self.copied_before(&from, expected, &to, refused).await,
        };
        if self.bucket.route().writes().is_copying(&copied.headers) {
            return self.finish_copy(&to, expected.size).await;
        }
        let etag = match self.document(&to, &copied)?.etag {
            Some(etag) => Some(etag),
            None => copied.headers.get(ETAG).and_then(text).map(str::to_owned),
        };
        let etag = etag.ok_or_else(|| self.incomplete(&to, "the response has no etag"))?;
        Ok(Fingerprint {
            etag,
            ..expected.clone()
        })
    }

    /// Waits for a copy of `size` bytes that goes on after the response. Until then it is empty.
    async fn finish_copy(&self, to: &Bytes, size: u64) -> Result<Fingerprint> {
        let deadline = Instant::now() + COPY_TIMEOUT;
        loop {
            let (object, headers) = self.bucket.head(to).await?;
            let is_copying = self.bucket.route().writes().is_copying(&headers);
            if !is_copying && object.fingerprint.size == size {
                return Ok(object.fingerprint);
            }
            if !is_copying || Instant::now() > deadline {
                let uri = self.bucket.uri(to);
                let text = format!("cannot write {uri}: the store has not finished the copy");
                return Err(Error::new(Code::Unavailable, text));
            }
            sleep(COPY_POLL).await;
        }
    }
}

#[async_trait]
impl StoreWriter for ObjectStore {
    async fn put(
        &self,
        key: &[u8],
        content: Bytes,
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let (key, mark) = (self.bucket.absolute(key), new_mark());
        let put = Change::Put {
            content: &content,
            mark: &mark,
            replaces: &Expected::Unchecked(condition),
        };
        match self.upload(Purpose::Replace, &key, condition, put).await {
            Ok(Some(written)) if written.headers.contains_key(ETAG) => {
                Ok(fingerprint(&written.headers, content.len() as u64))
            }
            Ok(_) => Err(self.incomplete(&key, "the response has no etag")),
            Err(refused) => self.made_before(&key, &mark, refused).await,
        }
    }

    async fn create_upload(&self, key: &[u8]) -> Result<Upload> {
        let (absolute, mark) = (self.bucket.absolute(key), new_mark());
        let create = Change::CreateUpload { mark: &mark };
        let started = self.bucket.write(&absolute, &create).await;
        let id = match started.map_err(|refused| refused.error)? {
            Some(started) => {
                let id = self.document(&absolute, &started)?.upload;
                id.ok_or_else(|| self.incomplete(&absolute, "the response has no upload id"))?
            }
            None => mark.clone(),
        };
        let key = Bytes::copy_from_slice(key);
        Ok(Upload { key, id, mark })
    }

    async fn upload_part(&self, upload: &Upload, number: u32, content: Bytes) -> Result<Part> {
        let key = self.bucket.absolute(&upload.key);
        let part = Change::UploadPart {
            upload,
            number,
            content: &content,
        };
        let written = self.bucket.write(&key, &part).await;
        let written = written.map_err(|refused| refused.error)?;
        let route = self.bucket.route();
        let part = written.and_then(|w| route.writes().part(upload, number, &w.headers));
        part.ok_or_else(|| self.incomplete(&key, "the response has no etag"))
    }

    async fn complete_upload(
        &self,
        upload: &Upload,
        parts: &[Part],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let key = self.bucket.absolute(&upload.key);
        let complete = Change::CompleteUpload {
            upload,
            parts,
            replaces: &Expected::Unchecked(condition),
        };
        match self
            .upload(Purpose::CompleteUpload, &key, condition, complete)
            .await
        {
            // The response has no size, and the etag in another form at some stores.
            Ok(_) => {
                let made = self.made_by(&key, &upload.mark).await?;
                made.ok_or_else(|| {
                    let uri = self.bucket.uri(&key);
                    let text = format!("{uri} was replaced right after it was written");
                    Error::new(Code::Stale, text)
                })
            }
            Err(refused) => self.made_before(&key, &upload.mark, refused).await,
        }
    }

    async fn abort_upload(&self, upload: &Upload) -> Result<()> {
        let key = self.bucket.absolute(&upload.key);
        let abort = Change::AbortUpload { upload };
        match self.bucket.write(&key, &abort).await {
            Err(refused) if refused.error.code != Code::NotFound => Err(refused.error),
            _ => Ok(()),
        }
    }

    async fn copy(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let (from, to) = (self.bucket.absolute(from), self.bucket.absolute(to));
        self.copy_object(from, expected, to, condition).await
    }

    async fn import(
        &self,
        uri: &str,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let source = Location::parse(uri)?;
        if source.root() != self.bucket.root {
            return Err(Error::new(
                Code::Unsupported,
                format!("{uri} is in another bucket"),
            ));
        }
        let from = [source.prefix.as_bytes(), from].concat().into();
        self.copy_object(from, expected, self.bucket.absolute(to), condition)
            .await
    }

    async fn delete(&self, key: &[u8], expected: &Fingerprint) -> Result<()> {
        let key = self.bucket.absolute(key);
        let version = Precondition::Version(expected.clone());
        let deleted = match self.expect(Purpose::Delete, &key, &version).await {
            Ok(version) => {
                let version = Some(&version);
                let deleted = self.bucket.write(&key, &Change::Delete { version }).await;
                deleted.map(drop).map_err(|refused| refused.error)
            }
            Err(error) => Err(error),
        };
        match deleted {
            // An object that was deleted has changed, too.
            Err(error) if error.code == Code::Stale => match self.bucket.present(&key).await? {
                None => Ok(()),
                Some(_) => Err(error),
            },
            deleted => deleted.map_err(Error::into_unavailable),
        }
    }

    async fn create_directory(&self, prefix: &[u8]) -> Result<()> {
        match self.put(prefix, Bytes::new(), &Precondition::Absent).await {
            Err(error) if error.code != Code::Stale => Err(error),
            _ => Ok(()),
        }
    }

    async fn remove_directory(&self, prefix: &[u8]) -> Result<()> {
        let key = self.bucket.absolute(prefix);
        let delete = Change::Delete { version: None };
        match self.bucket.write(&key, &delete).await {
            Err(Refused { error, .. }) if error.code == Code::NotFound => {
                match self.bucket.present(&key).await? {
                    None => Ok(()),
                    Some(_) => Err(error.into_unavailable()),
                }
            }
            Err(Refused { error, .. }) if error.code != Code::Stale => Err(error),
            _ => Ok(()),
        }
    }
}
