//! Changes to the objects of a bucket.
//!
//! A change whose response was lost is sent again, and then refused because of its own first attempt. So
//! each upload marks its object, which shows whose it is. A [`WriteProtocol`](super::change::WriteProtocol)
//! has the requests of a service, and says whether versions are compared by the store or here.

use super::{
    bucket::fingerprint,
    change::{Change, Expected, Purpose},
    conditional::REFUSALS,
    properties::Origin,
    send::{Refused, Written},
    store::ObjectStore,
    xml::{ChangeDocument, change_document},
};
use crate::{
    description::Description,
    error::{Error, Result},
    location::Location,
    object_api::ObjectApi,
    writer::{
        LargePart, Limits, PROBE_PREFIX, Part, Precondition, Request, StoreWriter, Upload,
        delete_original,
    },
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{Code, Fingerprint};
use http::{HeaderMap, header::ETAG};
use std::{ops::Range, sync::atomic::Ordering::Relaxed};

pub(super) fn new_mark() -> String {
    format!("{:032x}", rand::random::<u128>())
}

impl ObjectStore {
    pub(super) fn incomplete(&self, key: &Bytes, what: &str) -> Error {
        self.bucket.unexpected("write", key, what).error
    }

    pub(super) fn document(&self, key: &Bytes, written: &Written) -> Result<ChangeDocument> {
        change_document(&written.document).map_err(|bad| {
            let text = format!("cannot write {}: bad response", self.bucket.uri(key));
            Error::caused(Code::Unsupported, text, bad)
        })
    }

    /// `old`: the head of the object, if it was just compared.
    async fn put_whole(
        &self,
        key: &Bytes,
        content: &Bytes,
        properties: &HeaderMap,
        (condition, old): (&Precondition, Option<HeaderMap>),
    ) -> Result<Fingerprint> {
        let (mark, replaces) = (&new_mark(), &Expected::Unchecked(condition));
        let put = Change::Put {
            content,
            mark,
            replaces,
            properties,
        };
        match self
            .change(Purpose::Replace, key, condition, put, old)
            .await
        {
            Ok(Some(written)) if written.headers.contains_key(ETAG) => {
                Ok(fingerprint(&written.headers, content.len() as u64))
            }
            Ok(_) => Err(self.incomplete(key, "the response has no etag")),
            Err(refused) => self.made_before(key, mark, refused).await,
        }
    }

    pub(super) async fn start_upload(&self, key: &[u8], properties: &HeaderMap) -> Result<Upload> {
        let (absolute, mark) = (self.bucket.absolute(key), new_mark());
        let create = Change::CreateUpload {
            mark: &mark,
            properties,
        };
        let started = self.bucket.write(&absolute, &create).await;
        let id = match started.map_err(|refused| refused.error)? {
            Some(started) => self.document(&absolute, &started)?.upload,
            None => None,
        };
        let id = id.unwrap_or_else(|| self.bucket.route().writes().upload_id(&mark, properties));
        let key = Bytes::copy_from_slice(key);
        Ok(Upload {
            key,
            id,
            mark,
            original: None,
        })
    }

    async fn send_part(&self, upload: &Upload, number: u32, part: Change<'_>) -> Result<Part> {
        Ok(self.store_part(upload, number, part).await?.0)
    }

    /// Also returns the headers of the response.
    pub(super) async fn store_part(
        &self,
        upload: &Upload,
        number: u32,
        part: Change<'_>,
    ) -> Result<(Part, HeaderMap)> {
        let key = self.bucket.absolute(&upload.key);
        let written = self.bucket.write(&key, &part).await;
        let written = written.map_err(|refused| refused.error)?;
        let route = self.bucket.route();
        let part = written
            .and_then(|w| Some((route.writes().part(upload, number, &w.headers)?, w.headers)));
        part.ok_or_else(|| self.incomplete(&key, "the response has no etag"))
    }

    /// Deletes the version `expected` of the object with an absolute key.
    pub(super) async fn delete_object(&self, key: &Bytes, expected: &Fingerprint) -> Result<()> {
        let condition = Precondition::Version(expected.clone());
        let version = Some(&Expected::Unchecked(&condition));
        let deleted = self
            .change(
                Purpose::Delete,
                key,
                &condition,
                Change::Delete { version },
                None,
            )
            .await;
        match deleted.map_err(|refused| refused.error) {
            // An object that was deleted has changed, too.
            Err(error) if error.code == Code::Stale => match self.bucket.present(key).await? {
                None => Ok(()),
                Some(_) => Err(error),
            },
            deleted => deleted.map(drop).map_err(Error::into_unavailable),
        }
    }

    /// The fingerprint of an object, if this upload has made it. One without room for the mark is known by its `etag`.
    async fn made_by(
        &self,
        key: &Bytes,
        mark: &str,
        etag: Option<&str>,
    ) -> Result<Option<Fingerprint>> {
        let header = self.bucket.route().writes().mark();
        let present = self.bucket.present(key).await?;
        let marked = present.filter(|(object, headers)| match headers.get(header) {
            Some(found) => found == mark,
            None => etag.is_some_and(|etag| {
                etag.trim_matches('"') == object.fingerprint.etag.trim_matches('"')
            }),
        });
        Ok(marked.map(|(object, _)| object.fingerprint))
    }

    /// The fingerprint of the object that an earlier attempt has made, else the error of the last one.
    pub(super) async fn made_before(
        &self,
        key: &Bytes,
        mark: &str,
        refused: Refused,
    ) -> Result<Fingerprint> {
        let Refused { error, retried } = refused;
        if retried
            && matches!(error.code, Code::Stale | Code::NotFound)
            && let Some(made) = self.made_by(key, mark, None).await?
        {
            return Ok(made);
        }
        Err(error)
    }
}

#[async_trait]
impl StoreWriter for ObjectStore {
    fn limits(&self) -> Limits {
        self.bucket.route().writes().limits()
    }

    fn max_copy(&self) -> u64 {
        self.bucket.route().writes().max_copy()
    }

    fn copies_parts_of(&self, original: &Description) -> bool {
        // Only a service with a limit has the request.
        self.max_copy() < u64::MAX && self.has(original)
    }

    fn object_api(&self) -> Option<&dyn ObjectApi> {
        Some(self)
    }

    fn check_key(&self, key: &[u8]) -> Result<()> {
        let key = self.bucket.absolute(key);
        let refusal = self.bucket.route().writes().refuses_key(&key);
        refusal.map_or(Ok(()), |(code, why)| {
            Err(Error::new(
                code,
                format!("cannot create {}: {why}", self.bucket.uri(&key)),
            ))
        })
    }

    fn spares_later_versions(&self, _: Request) -> bool {
        let (route, any) = (
            self.bucket.route(),
            Precondition::Version(Fingerprint::default()),
        );
        // Google compares the generation that was looked up before.
        route.writes().compares(Purpose::Delete, &any) || !route.writes().may_compare()
    }

    fn unanswered(&self) -> u64 {
        self.bucket.counter.unanswered()
    }

    fn drops(&self, original: &Description) -> Vec<&'static str> {
        let mut dropped = original.dropped_by(&self.service, true);
        dropped.extend(
            self.bucket
                .route()
                .writes()
                .properties()
                .drops(&original.headers),
        );
        dropped
    }

    async fn enforces_conditions(&self) -> Result<bool> {
        let absent = Precondition::Absent;
        if self.compared_here(Purpose::Replace, &absent).is_none() {
            return Ok(true);
        }
        let (mark, content) = (new_mark(), Bytes::from_static(b"probe"));
        let name = format!("{PROBE_PREFIX}{mark}");
        let key = self.bucket.absolute(name.as_bytes());
        let properties = self.properties(&key, Origin::New(&key)).await?;
        let created = self.put(name.as_bytes(), content.clone(), &absent).await?;
        let other = Precondition::Version(Fingerprint {
            etag: format!("\"{mark}\""),
            ..created
        });
        let attempts = async {
            for condition in [&absent, &other] {
                let put = Change::Put {
                    content: &content,
                    mark: &mark,
                    replaces: &Expected::Unchecked(condition),
                    properties: &properties,
                };
                match self.bucket.write(&key, &put).await {
                    Err(Refused { error, .. }) if error.code == Code::Stale => {}
                    Err(Refused { error, .. }) if !REFUSALS.contains(&error.code) => {
                        return Err(error);
                    }
                    _ => return Ok(false),
                }
            }
            Ok(true)
        };
        let is_enforced = attempts.await;
        if let Some((object, _)) = self.bucket.present(&key).await? {
            self.delete_object(&key, &object.fingerprint).await?;
        }
        is_enforced
    }

    async fn put(
        &self,
        key: &[u8],
        content: Bytes,
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let key = self.bucket.absolute(key);
        let old = match condition {
            Precondition::Absent => None,
            Precondition::Version(_) => self.bucket.compare(&key, condition).await?,
        };
        let origin = old.as_ref().map_or(Origin::New(&key), Origin::Edit);
        let properties = self.properties(&key, origin).await?;
        self.put_whole(&key, &content, &properties, (condition, old))
            .await
    }

    async fn create_upload(&self, key: &[u8]) -> Result<Upload> {
        let properties = self.properties_at(&self.bucket.absolute(key)).await?;
        self.start_upload(key, &properties).await
    }

    async fn put_with(
        &self,
        key: &[u8],
        content: Bytes,
        original: &Description,
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        if self.takes_nothing_of(original) {
            return self.put(key, content, condition).await;
        }
        let key = self.bucket.absolute(key);
        let properties = self.properties_of_copy(&key, original).await?;
        self.put_whole(&key, &content, &properties, (condition, None))
            .await
    }

    async fn create_upload_with(&self, key: &[u8], original: &Description) -> Result<Upload> {
        let properties = self
            .properties_of_copy(&self.bucket.absolute(key), original)
            .await?;
        let upload = self.start_upload(key, &properties).await?;
        Ok(Upload {
            original: Some(Box::new(original.clone())),
            ..upload
        })
    }

    async fn upload_part(&self, upload: &Upload, number: u32, content: Bytes) -> Result<Part> {
        let part = Change::UploadPart {
            upload,
            number,
            content: &content,
            has_checksum: true,
        };
        self.send_part(upload, number, part).await
    }

    async fn upload_unchecked_part(
        &self,
        upload: &Upload,
        number: u32,
        content: Bytes,
    ) -> Result<Part> {
        if !self.demands_checksums.load(Relaxed) {
            let part = Change::UploadPart {
                upload,
                number,
                content: &content,
                has_checksum: false,
            };
            match self.send_part(upload, number, part).await {
                // Services word the demand differently.
                Err(error) if !error.code.is_transient() => {}
                sent => return sent,
            }
        }
        let part = self.upload_part(upload, number, content).await?;
        self.demands_checksums.store(true, Relaxed);
        Ok(part)
    }

    async fn upload_large_part(
        &self,
        upload: &Upload,
        number: u32,
        content: &dyn LargePart,
    ) -> Result<Part> {
        self.send_part(
            upload,
            number,
            Change::UploadLargePart {
                upload,
                number,
                content,
            },
        )
        .await
    }

    async fn copy_part(
        &self,
        upload: &Upload,
        number: u32,
        version: &Fingerprint,
        range: Range<u64>,
    ) -> Result<Part> {
        let id = self
            .copy_range(upload, number, version, &range)
            .await?
            .content
            .etag;
        Ok(Part { number, id })
    }

    async fn reuse_part(
        &self,
        upload: &Upload,
        number: u32,
        version: &Fingerprint,
        range: Range<u64>,
    ) -> Result<Part> {
        if self.max_copy() == u64::MAX {
            return Err(Error::new(Code::Unsupported, "the store cannot copy parts"));
        }
        let copied = self
            .copy_range_of(
                (&self.bucket.absolute(&upload.key), version),
                &range,
                upload,
                number,
            )
            .await?;
        Ok(Part {
            number,
            id: copied.content.etag,
        })
    }

    async fn complete_upload(
        &self,
        upload: &Upload,
        parts: &[Part],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let key = self.bucket.absolute(&upload.key);
        let mut properties = HeaderMap::new();
        if !self.bucket.route().writes().has_uploads() {
            properties = match &upload.original {
                Some(original) => self.properties_of_copy(&key, original).await?,
                None => self.properties_at(&key).await?,
            };
        }
        let complete = Change::CompleteUpload {
            properties: &properties,
            upload,
            parts,
            replaces: &Expected::Unchecked(condition),
        };
        match self
            .change(Purpose::CompleteUpload, &key, condition, complete, None)
            .await
        {
            // The response has no size, and the etag in another form at some stores.
            Ok(written) => {
                let etag = written.and_then(|it| {
                    self.document(&key, &it)
                        .ok()?
                        .etag
                        .or_else(|| Some(it.headers.get(ETAG)?.to_str().ok()?.to_owned()))
                });
                let made = self.made_by(&key, &upload.mark, etag.as_deref()).await?;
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
        self.look_and_copy((self.bucket.absolute(from), expected), to, condition)
            .await
    }

    async fn rename(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let (old, new) = (self.bucket.absolute(from), self.bucket.absolute(to));
        let (source, replaces) = self
            .look_at((old.clone(), expected), (&new, condition))
            .await?;
        if self
            .bucket
            .route()
            .writes()
            .is_hierarchical(&source.headers)
            && let Some(moved) = self.try_move(&old, expected, &new, condition).await?
        {
            return Ok(moved);
        }
        let copy = self.copy_to(&source, &new, (condition, &replaces)).await?;
        delete_original(self, from, expected).await.map(|()| copy)
    }

    async fn check_copyable(&self, prefix: &[u8]) -> Result<()> {
        self.bucket
            .require_unarchived(&self.bucket.absolute(prefix))
            .await
    }

    async fn rename_directory(&self, from: &[u8], to: &[u8]) -> Result<bool> {
        let route = self.bucket.route();
        if !route.protocol.has_directory_objects() {
            return Ok(false);
        }
        let [old, new] = [from, to].map(|prefix| self.bucket.absolute(&prefix[..prefix.len() - 1]));
        let directory = match self.bucket.head(&old).await {
            Ok((directory, headers)) if route.writes().is_hierarchical(&headers) => directory,
            Err(error) if error.code != Code::NotFound => return Err(error),
            _ => return Ok(false),
        };
        self.remove_directory(to).await?;
        let moved = self.try_move(&old, &directory.fingerprint, &new, &Precondition::Absent);
        Ok(moved.await?.is_some())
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
        self.look_and_copy((from, expected), to, condition).await
    }

    async fn delete(&self, key: &[u8], expected: &Fingerprint) -> Result<()> {
        self.delete_object(&self.bucket.absolute(key), expected)
            .await
    }

    async fn delete_any(&self, key: &[u8], expected: &Fingerprint) -> Result<()> {
        let (key, condition) = (
            self.bucket.absolute(key),
            Precondition::Version(expected.clone()),
        );
        let saves_head = self.compared_here(Purpose::Delete, &condition).is_some()
            && self.bucket.route().writes().may_compare();
        let delete = Change::Delete {
            version: Some(&Expected::Unchecked(&condition)),
        };
        if saves_head && self.bucket.try_write(&key, &delete).await.is_ok() {
            return Ok(());
        }
        self.delete_object(&key, expected).await
    }

    async fn create_directory(&self, prefix: &[u8]) -> Result<()> {
        match self.put(prefix, Bytes::new(), &Precondition::Absent).await {
            Err(error) if error.code != Code::Stale => Err(error),
            _ => Ok(()),
        }
    }

    async fn remove_directory(&self, prefix: &[u8]) -> Result<()> {
        let key = self.bucket.absolute(prefix);
        for folder in self.bucket.folders_of(&key).await? {
            match self.delete_object(&folder.key, &folder.fingerprint).await {
                // Something was stored below it.
                Err(error) if error.code == Code::Stale => {}
                deleted => deleted?,
            }
        }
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
