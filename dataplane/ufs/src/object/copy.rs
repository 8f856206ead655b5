//! Copies and renames within a bucket.

use super::{
    change::{Change, CopyState, Expected, Purpose},
    generation::version_like,
    properties::{Origin, named_encryption},
    send::Refused,
    store::ObjectStore,
};
use crate::{
    description::Description,
    error::{Error, Result},
    writer::{Precondition, unable},
};
use bytes::Bytes;
use forebay_types::{
    Code, Fingerprint,
    object::{Headers, Receipt, TAGGING, is_content},
};
use http::{HeaderMap, HeaderValue, header::ETAG};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a copy may go on after the response, and how often the store is asked about it.
const COPY_TIMEOUT: Duration = Duration::from_mins(10);
const COPY_POLL: Duration = Duration::from_millis(200);

/// A store hides tags from a caller without these permissions, so nothing shows whether they are the cause.
const COPIES_TAGS: &str = "; to copy or rename an object with tags, they also need s3:GetObjectTagging and s3:PutObjectTagging";

/// An object that has the expected version.
pub(super) struct Source<'a> {
    /// Absolute.
    key: Bytes,
    version: &'a Fingerprint,
    pub(super) headers: HeaderMap,
}

impl ObjectStore {
    /// `Stale` unless the object with an absolute key has this version.
    async fn source<'a>(&self, key: Bytes, version: &'a Fingerprint) -> Result<Source<'a>> {
        let condition = Precondition::Version(version.clone());
        let headers = self.bucket.compare(&key, &condition).await?;
        Ok(Source {
            key,
            version,
            headers: headers.unwrap_or_default(),
        })
    }

    /// Compares the source and the target of a copy at the same time.
    pub(super) async fn look_at<'a>(
        &self,
        (from, version): (Bytes, &'a Fingerprint),
        (to, condition): (&Bytes, &'a Precondition),
    ) -> Result<(Source<'a>, Expected<'a>)> {
        let (source, replaces) = futures::join!(
            self.source(from, version),
            self.expect(Purpose::Replace, to, condition)
        );
        Ok((source?, replaces?))
    }

    /// From an absolute key to one of the mount.
    pub(super) async fn look_and_copy(
        &self,
        from: (Bytes, &Fingerprint),
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Receipt> {
        let to = self.bucket.locate(to).await?;
        let (source, replaces) = self.look_at(from, (&to, condition)).await?;
        self.copy_to(&source, &to, (condition, &replaces)).await
    }

    /// Copies to an absolute key.
    pub(super) async fn copy_to(
        &self,
        source: &Source<'_>,
        to: &Bytes,
        (condition, replaces): (&Precondition, &Expected<'_>),
    ) -> Result<Receipt> {
        let properties = self
            .properties(&source.key, Origin::Copy(&source.headers))
            .await?;
        let compared = self.compared_here(Purpose::Replace, condition);
        self.send_copy(source, to, (compared, replaces), &properties)
            .await
    }

    /// Copies for a client, to an absolute key. What stays as it is, is left to the store.
    pub(super) async fn copy_as(
        &self,
        (original, version): (&Description, &Fingerprint),
        to: &Bytes,
        headers: &Headers,
    ) -> Result<Receipt> {
        if !self.has(original) {
            return Err(unable("copy from another bucket"));
        }
        if version_like(version, &original.head, version.size) != *version {
            return Err(Error::new(
                Code::Stale,
                format!(
                    "cannot copy {}: it has changed",
                    self.bucket.uri(&original.key)
                ),
            ));
        }
        let route = self.bucket.route();
        let mut sent = headers.clone();
        let replaces_content = original.key == *to
            || headers
                .iter()
                .filter(|(name, _)| is_content(name))
                .ne(&original.headers);
        if !replaces_content {
            sent.retain(|name, _| !is_content(name));
        }
        let copies_tags = route.writes().tagging().is_some_and(|it| it.is_copied);
        let replaces_tags =
            copies_tags && headers.get(TAGGING).map(String::as_str) != original.tags();
        if copies_tags && !replaces_tags {
            sent.remove(TAGGING);
        }
        let mut properties = self.chosen_properties(to, &sent, Some(original)).await?;
        for (directive, is_needed) in route
            .writes()
            .directives()
            .into_iter()
            .zip([replaces_content, replaces_tags])
        {
            if is_needed {
                properties.insert(
                    directive.ok_or_else(|| unable("give a copy other headers"))?,
                    HeaderValue::from_static("REPLACE"),
                );
            }
        }
        let source = Source {
            key: original.key.clone(),
            version,
            headers: original.head.clone(),
        };
        self.send_copy(&source, to, (None, &Expected::Checked(None)), &properties)
            .await
    }

    /// Whether an object is the current one at its key in this bucket.
    pub(super) fn has(&self, object: &Description) -> bool {
        !object.is_earlier && (&object.service, &object.place) == (&self.service, &self.bucket.root)
    }

    /// `compared`: what has to hold before a retry.
    async fn send_copy(
        &self,
        source: &Source<'_>,
        to: &Bytes,
        (compared, replaces): (Option<&Precondition>, &Expected<'_>),
        properties: &HeaderMap,
    ) -> Result<Receipt> {
        let route = self.bucket.route();
        let writes = route.writes();
        let size = source.version.size;
        if size > writes.max_copy() {
            let uri = self.bucket.uri(&source.key);
            let max = writes.max_copy();
            let text = format!("cannot copy {uri}: it has more than {max} bytes");
            return Err(Error::new(Code::Unsupported, text));
        }
        let copy = Change::Copy {
            from: &source.key,
            version: source.version,
            source: &source.headers,
            replaces,
            properties,
        };
        let copied = match self.bucket.write_while(to, &copy, compared).await {
            Ok(copied) => copied.ok_or_else(|| self.incomplete(to, "the store cannot copy"))?,
            Err(Refused { mut error, .. })
                if error.code == Code::PermissionDenied
                    && writes.tagging().is_some_and(|it| it.is_copied) =>
            {
                error.message.push_str(COPIES_TAGS);
                return Err(error);
            }
            Err(refused) => {
                self.copied_before(source, to, refused).await?;
                return self.finish_copy(to, size).await;
            }
        };
        if writes.copy_state(&copied.headers) != CopyState::Done {
            return self.finish_copy(to, size).await;
        }
        let in_header = || Some(copied.headers.get(ETAG)?.to_str().ok()?.to_owned());
        let etag = self.document(to, &copied)?.etag.or_else(in_header);
        let etag = etag.ok_or_else(|| self.incomplete(to, "the response has no etag"))?;
        Ok(Receipt {
            content: Fingerprint {
                etag,
                ..source.version.clone()
            },
            encryption: named_encryption(&copied.headers),
        })
    }

    /// Succeeds if an earlier attempt has made or begun the copy. That has the mark of its source, so an older copy of the
    /// same upload passes for it: its content is the same.
    async fn copied_before(&self, source: &Source<'_>, to: &Bytes, refused: Refused) -> Result<()> {
        if refused.error.code != Code::Stale || !refused.retried {
            return Err(refused.error);
        }
        self.source(source.key.clone(), source.version).await?;
        let mark = source.headers.get(self.bucket.route().writes().mark());
        if let Some(mark) = mark.and_then(|mark| mark.to_str().ok()) {
            return self.made_before(to, mark, refused).await.map(drop);
        }
        match self.bucket.present(to).await? {
            Some((there, _))
                if !source.version.etag.is_empty() && there.fingerprint == *source.version =>
            {
                Ok(())
            }
            // Another program has stored the source: nothing shows whose the copy is.
            _ => Err(Error {
                code: Code::Unavailable,
                ..refused.error
            }),
        }
    }

    /// Waits for a copy of `size` bytes that may go on after the response. Removes what a failed one leaves.
    async fn finish_copy(&self, to: &Bytes, size: u64) -> Result<Receipt> {
        let deadline = Instant::now() + COPY_TIMEOUT;
        loop {
            let (object, headers) = self.bucket.head(to).await?;
            match self.bucket.route().writes().copy_state(&headers) {
                CopyState::Done if object.fingerprint.size == size => {
                    return Ok(Receipt {
                        content: object.fingerprint,
                        encryption: named_encryption(&headers),
                    });
                }
                CopyState::Pending if Instant::now() < deadline => sleep(COPY_POLL).await,
                state => {
                    if state == CopyState::Failed {
                        self.delete_object(to, &object.fingerprint).await?;
                    }
                    let uri = self.bucket.uri(to);
                    let text = format!("cannot write {uri}: the store has not finished the copy");
                    return Err(Error::new(Code::Unavailable, text));
                }
            }
        }
    }

    /// Renames a file or directory of a hierarchical namespace with one request; both keys are absolute. `None`: it is
    /// still in its place, and has to be copied. The endpoint for this may be blocked, or a proxy may not know it.
    pub(super) async fn try_move(
        &self,
        from: &Bytes,
        version: &Fingerprint,
        to: &Bytes,
        condition: &Precondition,
    ) -> Result<Option<Fingerprint>> {
        let replaces = &Expected::Unchecked(condition);
        let change = Change::Move {
            from,
            version,
            replaces,
        };
        let sent = self.bucket.write(to, &change).await;
        let is_gone = match self.bucket.head(from).await {
            Err(error) if error.code == Code::NotFound => true,
            head => head.map(|_| false)?,
        };
        match sent {
            Ok(_) | Err(Refused { retried: true, .. }) if is_gone => {
                let moved = self.bucket.present(to).await?;
                Ok(moved
                    .map(|(object, _)| object.fingerprint)
                    .filter(|it| it.size == version.size))
            }
            Ok(_) => {
                let (there, headers) = self.bucket.head(to).await?;
                if self.bucket.route().writes().is_hierarchical(&headers)
                    || there.fingerprint.size > 0
                {
                    // Another program has created the old name again.
                    return Ok(Some(there.fingerprint));
                }
                // An emulator has taken the request for an empty upload.
                self.delete_object(to, &there.fingerprint)
                    .await
                    .map(|()| None)
            }
            Err(Refused { error, .. }) => {
                tracing::debug!(%error, "the store cannot rename; copying");
                Ok(None)
            }
        }
    }
}
