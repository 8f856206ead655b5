//! Uploads in parts to a bucket.

use super::{
    bucket::MAX_LISTING,
    change::{Change, Purpose},
    checksum::{CRC32C, announced},
    conditional::ANYTHING,
    properties::named_encryption,
    refusal::Operation,
    request::Draft,
    send::{Refused, Written},
    store::ObjectStore,
    uploads::{self, Page, joined_etag},
    writer::new_mark,
};
use crate::{
    error::{Error, Result},
    http::{encode::push_query, endpoint::Endpoint},
    retry::{Attempts, Failure},
    writer::{
        Checksum, Completed, Content, ListedPart, ListedUpload, MAX_LISTED, PART_SIZE, Part,
        PartContent, Precondition, PropertiesFrom, StoreWriter as _, Upload, too_many_uploads,
        unable,
    },
};
use bytes::Bytes;
use forebay_types::{
    AccessChange, Code, Fingerprint,
    object::{Headers, TAGGING},
};
use http::{HeaderMap, HeaderValue, Method, header::ETAG};
use std::{ops::Range, sync::atomic::Ordering::Relaxed};

/// Amazon copies ranges only of objects with more bytes.
const MIN_COPIED: u64 = 5 << 20;

impl ObjectStore {
    pub(super) async fn start_upload(
        &self,
        key: &[u8],
        from: PropertiesFrom<'_>,
    ) -> Result<Upload> {
        let absolute = self.bucket.locate(key).await?;
        let route = self.bucket.route();
        let mut copy_of = None;
        // Other processes send the parts of a client's upload, and not every store gives a copied part a CRC.
        let mut checksum = Checksum::Md5;
        let properties = match from {
            PropertiesFrom::Replaced => {
                let (properties, old_size) = self.replaced_at(&absolute).await?;
                if old_size <= MIN_COPIED {
                    checksum = self.bucket.checksum_for(PART_SIZE).await;
                }
                properties
            }
            PropertiesFrom::Original(original) => {
                copy_of = Some(Box::new(original.clone()));
                self.properties_of_copy(&absolute, original).await?
            }
            PropertiesFrom::Client { headers, original } => {
                let takes_tags = self.capabilities().has_tags && route.writes().has_uploads();
                if headers.contains_key(TAGGING) && !takes_tags {
                    return Err(unable(
                        "start an upload in parts with tags: set them afterwards",
                    ));
                }
                self.chosen_properties(&absolute, headers, original).await?
            }
        };
        let properties = &announced(properties, checksum);
        let mark = new_mark();
        let create = Change::CreateUpload {
            mark: &mark,
            properties,
        };
        let started = self.bucket.write(&absolute, &create).await;
        let id = match started.map_err(|refused| refused.error)? {
            Some(started) => self.document(&absolute, &started)?.upload,
            None => None,
        };
        Ok(Upload {
            key: Bytes::copy_from_slice(key),
            id: id.unwrap_or_else(|| route.writes().upload_id(&mark, properties)),
            mark: Some(mark),
            original: copy_of,
            access: AccessChange::default(),
            checksum,
        })
    }

    pub(super) async fn store_part(
        &self,
        upload: &Upload,
        number: u32,
        content: PartContent<'_>,
    ) -> Result<Part> {
        match content {
            PartContent::Sent(content) => self.send_part(upload, number, &content, true).await,
            PartContent::Unchecked(bytes) => {
                let content = Content::Whole(bytes);
                if !self.demands_checksums.load(Relaxed) {
                    match self.send_part(upload, number, &content, false).await {
                        // Services word the demand differently.
                        Err(error) if !error.code.is_transient() => {}
                        sent => return sent,
                    }
                }
                let part = self.send_part(upload, number, &content, true).await?;
                self.demands_checksums.store(true, Relaxed);
                Ok(part)
            }
            PartContent::Copied {
                original,
                version,
                range,
            } => {
                let from = match original {
                    None => self.bucket.absolute(&upload.key),
                    Some(original) if self.has(original) => original.key.clone(),
                    Some(_) => return Err(unable("copy parts from another bucket")),
                };
                self.copy_part(upload, number, (&from, version), &range)
                    .await
            }
        }
    }

    async fn send_part(
        &self,
        upload: &Upload,
        number: u32,
        content: &Content<'_>,
        has_checksum: bool,
    ) -> Result<Part> {
        let key = self.bucket.absolute(&upload.key);
        let change = match content {
            Content::Whole(content) => Change::UploadPart {
                upload,
                number,
                content,
                has_checksum,
            },
            &Content::Large(content) => Change::UploadLargePart {
                upload,
                number,
                content,
            },
        };
        let written = self.bucket.write(&key, &change).await;
        let headers = written
            .map_err(|refused| self.bucket.blame_checksum(upload.checksum, refused.error))?
            .map(|it| it.headers);
        let route = self.bucket.route();
        let part = headers.and_then(|headers| {
            let etag = route.writes().etag_of_part(upload, number, &headers)?;
            let crc = headers
                .get(CRC32C)
                .filter(|_| upload.checksum != Checksum::Md5);
            Some(Part {
                crc: crc.and_then(|crc| crc.to_str().ok()).map(str::to_owned),
                encryption: named_encryption(&headers),
                ..Part::new(number, &etag)
            })
        });
        part.ok_or_else(|| self.incomplete(&key, "the response has no etag"))
    }

    async fn copy_part(
        &self,
        upload: &Upload,
        number: u32,
        (from, version): (&[u8], &Fingerprint),
        range: &Range<u64>,
    ) -> Result<Part> {
        let unable = || unable("copy this part");
        if !self.capabilities().copies_parts || version.size <= MIN_COPIED {
            return Err(unable());
        }
        let key = self.bucket.absolute(&upload.key);
        let change = Change::CopyPart {
            upload,
            number,
            from,
            version,
            range,
        };
        let written = self.bucket.write(&key, &change).await;
        let written = written
            .map_err(|refused| refused.error)?
            .ok_or_else(unable)?;
        // A store that takes it for an empty upload sends no document.
        let etag = self.document(&key, &written)?.etag.ok_or_else(unable)?;
        Ok(Part {
            encryption: named_encryption(&written.headers),
            ..Part::new(number, &etag)
        })
    }

    pub(super) async fn join_parts(
        &self,
        upload: &Upload,
        parts: &[Part],
        condition: Option<&Precondition>,
    ) -> Result<Completed> {
        let is_invalid =
            |part: &Part| part.number == 0 || HeaderValue::try_from(&part.etag).is_err();
        if parts.iter().any(is_invalid) {
            let text = "a part has an invalid number or ETag";
            return Err(Error::new(Code::InvalidArgument, text));
        }
        let key = self.bucket.absolute(&upload.key);
        let route = self.bucket.route();
        let properties = &match (&upload.mark, &upload.original) {
            _ if route.writes().has_uploads() => HeaderMap::new(),
            (None, _) => route.writes().properties().chosen(&Headers::new())?,
            (Some(_), Some(original)) => self.properties_of_copy(&key, original).await?,
            (Some(_), None) => self.properties_at(&key).await?,
        };
        let complete = Change::CompleteUpload {
            upload,
            parts,
            replaces: &ANYTHING,
            properties,
        };
        let sent = self
            .send_if(Purpose::CompleteUpload, &key, condition, complete, None)
            .await;
        match (&upload.mark, sent) {
            (Some(mark), Ok(written)) => Ok(self.own_object(&key, mark, written).await?.into()),
            (Some(mark), Err(refused)) => match self.made_before(&key, mark, refused).await {
                Ok(made) => Ok(made.into()),
                Err(error) => Err(self.bucket.blame_checksum(upload.checksum, error)),
            },
            (None, Ok(_)) => self.present_object(upload, parts, None).await,
            (None, Err(Refused { error, .. }))
                if matches!(error.code, Code::Stale | Code::NotFound) =>
            {
                self.present_object(upload, parts, Some(error)).await
            }
            (None, Err(refused)) => Err(refused.error),
        }
    }

    /// What a completion has made. Its response has no size, and the etag in another form at some stores.
    async fn own_object(
        &self,
        key: &Bytes,
        mark: &str,
        written: Option<Written>,
    ) -> Result<Fingerprint> {
        let etag = written.and_then(|written| {
            let in_header = || Some(written.headers.get(ETAG)?.to_str().ok()?.to_owned());
            self.document(key, &written).ok()?.etag.or_else(in_header)
        });
        let made = self.made_by(key, mark, etag.as_deref()).await?;
        made.ok_or_else(|| {
            let uri = self.bucket.uri(key);
            let text = format!("{uri} was replaced right after it was written");
            Error::new(Code::Stale, text)
        })
    }

    /// What the key has after a completion. With a `refusal`, only if an earlier attempt has made that.
    async fn present_object(
        &self,
        upload: &Upload,
        parts: &[Part],
        refusal: Option<Error>,
    ) -> Result<Completed> {
        let key = self.bucket.absolute(&upload.key);
        let Some((object, mut head)) = self.bucket.present(&key).await? else {
            let uri = self.bucket.uri(&key);
            let text = format!("{uri} was deleted right after it was written");
            return Err(refusal.unwrap_or_else(|| Error::new(Code::Busy, text)));
        };
        let route = self.bucket.route();
        let marks = head
            .remove(route.writes().mark())
            .zip(route.writes().mark_of(&upload.id));
        let has_own_mark = marks.is_some_and(|(found, own)| !own.is_empty() && found == own);
        // Without the mark: the upload has ended, and the object is what it would have made.
        if let Some(error) = refusal.filter(|_| !has_own_mark) {
            let is_same = joined_etag(parts).as_ref() == Some(&object.fingerprint.etag);
            let has_ended = |listed: Result<_>| listed.is_err_and(|it| it.code == Code::NotFound);
            if !is_same
                || (error.code == Code::Stale && !has_ended(self.stored_parts(upload).await))
            {
                return Err(error);
            }
        }
        Ok(Completed {
            version: object.fingerprint,
            headers: self.shown(&head),
        })
    }

    async fn page_of_uploads(
        &self,
        key: &Bytes,
        request: impl Fn(&Endpoint) -> Draft,
    ) -> Result<Page> {
        if !self.bucket.route().writes().has_uploads() {
            let text = "the store does not list uploads and their parts";
            return Err(Error::new(Code::Unsupported, text));
        }
        let mut attempts = Attempts::default();
        loop {
            match self.try_page_of_uploads(key, &request).await {
                Ok(page) => return Ok(page),
                Err(failure) => attempts.next(&self.bucket.policy, failure).await?,
            }
        }
    }

    async fn try_page_of_uploads(
        &self,
        key: &Bytes,
        request: &impl Fn(&Endpoint) -> Draft,
    ) -> Result<Page, Failure> {
        let bucket = &self.bucket;
        let route = self.bucket.route();
        bucket.counter.list();
        let response = bucket
            .send(&route, request(route.client.endpoint()))
            .await?;
        if !response.head.status.is_success() {
            return Err(bucket
                .refused(&route, Operation::Write, key, response)
                .await);
        }
        let page = uploads::page(&response.body.collect(MAX_LISTING).await?);
        page.map_err(|_| bucket.unexpected("list", key, "its uploads cannot be read"))
    }

    pub(super) async fn stored_parts(&self, upload: &Upload) -> Result<Vec<ListedPart>> {
        let key = self.bucket.absolute(&upload.key);
        let mut parts = Vec::<ListedPart>::new();
        loop {
            let after = parts.last().map_or(0, |part| part.number);
            // In alphabetical order, as signatures want them.
            let request = |endpoint: &Endpoint| {
                Draft::object(Method::GET, endpoint, &key)
                    .with_query("part-number-marker", after.to_string().as_bytes())
                    .with_query("uploadId", upload.id.as_bytes())
            };
            let page = self.page_of_uploads(&key, request).await?;
            let before = parts.len();
            parts.extend(page.parts.into_iter().filter(|part| part.number > after));
            if !page.is_truncated || parts.len() == before || parts.len() >= MAX_LISTED {
                return Ok(parts);
            }
        }
    }

    pub(super) async fn incomplete_uploads(&self, prefix: &[u8]) -> Result<Vec<ListedUpload>> {
        let prefix = self.bucket.absolute(prefix);
        let mut uploads = Vec::<ListedUpload>::new();
        loop {
            let mut query = String::new();
            if let Some(last) = uploads.last() {
                push_query(&mut query, "key-marker", &last.key);
            }
            push_query(&mut query, "prefix", &prefix);
            if let Some(last) = uploads.last() {
                push_query(&mut query, "upload-id-marker", last.id.as_bytes());
            }
            push_query(&mut query, "uploads", b"");
            let request = |endpoint: &Endpoint| Draft::bucket(endpoint, query.clone());
            let page = self.page_of_uploads(&prefix, request).await?;
            let is_last = !page.is_truncated || page.uploads.is_empty();
            uploads.extend(page.uploads);
            if uploads.len() > MAX_LISTED {
                return Err(too_many_uploads());
            }
            if is_last {
                break;
            }
        }
        uploads.retain(|upload| upload.key.starts_with(&prefix));
        for upload in &mut uploads {
            upload.key = upload.key.slice(self.bucket.base.len()..);
        }
        Ok(uploads)
    }
}
