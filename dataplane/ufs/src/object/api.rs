//! The [`ObjectApi`] of a bucket.

use super::{
    bucket::{MAX_LISTING, fingerprint},
    change::{Change, Expected, Purpose},
    properties::named_encryption,
    refusal::Operation,
    request::Draft,
    send::{Refused, Written},
    store::ObjectStore,
    uploads::{self, Page, joined_etag},
    xml,
};
use crate::{
    description::Description,
    error::{Error, Result},
    http::{encode::push_query, endpoint::Endpoint},
    object_api::{
        Content, Headers, ListedPart, ListedUpload, MAX_LISTED, NewObject, ObjectApi, UploadId,
        too_many_uploads, unable,
    },
    retry::{Attempts, Failure},
    writer::{Precondition, StoreWriter as _, Upload},
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{
    Code, Fingerprint,
    object::{Receipt, TAGGING},
};
use http::{HeaderMap, HeaderValue, Method, header::ETAG};
use std::ops::Range;

const ANYTHING: Expected<'static> = Expected::Checked(None);

impl ObjectStore {
    fn upload_of(&self, upload: UploadId<'_>) -> Upload {
        let route = self.bucket.route();
        let mark = route.writes().mark_of(upload.id);
        Upload {
            key: Bytes::copy_from_slice(upload.key),
            id: upload.id.to_owned(),
            mark: mark.unwrap_or_default().to_owned(),
            original: None,
        }
    }

    /// Sends an upload that expects [`ANYTHING`], with a condition if there is one.
    async fn send_if(
        &self,
        (purpose, condition): (Purpose, Option<&Precondition>),
        key: &Bytes,
        upload: Change<'_>,
    ) -> Result<Option<Written>, Refused> {
        let Some(condition) = condition else {
            return self.bucket.write(key, &upload).await;
        };
        let expected = Expected::Unchecked(condition);
        let upload = upload.replacing(&expected);
        self.change(purpose, key, condition, upload, None).await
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
        let (bucket, route) = (&self.bucket, self.bucket.route());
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
}

#[async_trait]
impl ObjectApi for ObjectStore {
    async fn put_object(&self, object: NewObject<'_>) -> Result<Receipt> {
        let key = self.bucket.absolute(object.key);
        let properties = &self
            .chosen_properties(&key, object.headers, object.original)
            .await?;
        let (mark, replaces) = (object.mark, &ANYTHING);
        let put = match object.content {
            Content::Whole(content) => Change::Put {
                content,
                mark,
                replaces,
                properties,
            },
            Content::Large(content) => Change::PutLarge {
                content,
                mark,
                replaces,
                properties,
            },
        };
        let condition = (Purpose::Replace, object.condition);
        match self.send_if(condition, &key, put).await {
            Ok(Some(written)) if written.headers.contains_key(ETAG) => Ok(Receipt {
                content: fingerprint(&written.headers, object.content.length()),
                encryption: named_encryption(&written.headers),
            }),
            Ok(_) => Err(self.incomplete(&key, "the response has no etag")),
            Err(refused) => {
                // The earlier attempt may have been that of another process.
                let refused = Refused {
                    retried: true,
                    ..refused
                };
                let content = self.made_before(&key, mark, refused).await?;
                let encryption = named_encryption(&self.bucket.head(&key).await?.1);
                Ok(Receipt {
                    content,
                    encryption,
                })
            }
        }
    }

    fn copies(&self, original: &Description) -> bool {
        self.has(original)
    }

    fn leads_to(&self, key: &[u8], object: &Description) -> bool {
        self.has(object) && self.bucket.absolute(key) == object.key
    }

    async fn copy_object(
        &self,
        original: (&Description, &Fingerprint),
        key: &[u8],
        headers: &Headers,
    ) -> Result<Receipt> {
        self.copy_as(original, &self.bucket.absolute(key), headers)
            .await
    }

    async fn copy_to_part(
        &self,
        (original, version): (&Description, &Fingerprint),
        range: Range<u64>,
        (upload, number): (UploadId<'_>, u32),
    ) -> Result<Receipt> {
        // Amazon takes ranges only of larger objects.
        if !self.copies_parts_of(original) || version.size <= 5 << 20 {
            return Err(unable("copy this part"));
        }
        let upload = Upload {
            original: Some(Box::new(original.clone())),
            ..self.upload_of(upload)
        };
        let mut copied = self
            .copy_range(&upload, number.saturating_sub(1), version, &range)
            .await?;
        // Some stores ignore the conditions of parts.
        self.source(original.key.clone(), version).await?;
        copied.content.etag.retain(|letter| letter != '"');
        Ok(copied)
    }

    fn has_tags(&self) -> bool {
        self.bucket.route().writes().tagging().is_some()
    }

    async fn set_tags(&self, key: &[u8], tags: &str) -> Result<()> {
        if !self.has_tags() {
            return Err(unable("keep tags"));
        }
        let key = self.bucket.absolute(key);
        // A store that does not know the request would take it for an upload.
        self.read_tags(&key, None).await?;
        self.bucket
            .write(&key, &Change::Tag { tags })
            .await
            .map(drop)
            .map_err(|refused| refused.error)
    }

    async fn start_parts(&self, key: &[u8], headers: &Headers) -> Result<String> {
        if headers.contains_key(TAGGING)
            && !(self.has_tags() && self.bucket.route().writes().has_uploads())
        {
            return Err(unable(
                "start an upload in parts with tags: set them afterwards",
            ));
        }
        let properties = self
            .chosen_properties(&self.bucket.absolute(key), headers, None)
            .await?;
        Ok(self.start_upload(key, &properties).await?.id)
    }

    async fn put_part(
        &self,
        upload: UploadId<'_>,
        number: u32,
        content: Content<'_>,
    ) -> Result<Receipt> {
        let (upload, number) = (&self.upload_of(upload), number.saturating_sub(1));
        let change = match content {
            Content::Whole(content) => Change::UploadPart {
                upload,
                number,
                content,
                has_checksum: true,
            },
            Content::Large(content) => Change::UploadLargePart {
                upload,
                number,
                content,
            },
        };
        let (part, response) = self.store_part(upload, number, change).await?;
        Ok(Receipt {
            encryption: named_encryption(&response),
            ..Receipt::of_part(part.id.trim_matches('"').to_owned())
        })
    }

    async fn join_parts(
        &self,
        upload: UploadId<'_>,
        named: &[(u32, String)],
        condition: Option<&Precondition>,
    ) -> Result<(Fingerprint, Headers)> {
        let (upload, route) = (&self.upload_of(upload), self.bucket.route());
        let (key, writes) = (self.bucket.absolute(&upload.key), route.writes());
        let parts = named.iter().map(|(number, etag)| {
            let response =
                HeaderMap::from_iter([(ETAG, HeaderValue::try_from(xml::etag(etag)).ok()?)]);
            writes.part(upload, number.checked_sub(1)?, &response)
        });
        let parts = parts.collect::<Option<Vec<_>>>();
        let invalid = || {
            Error::new(
                Code::InvalidArgument,
                "a part has an invalid number or ETag",
            )
        };
        let mut properties = HeaderMap::new();
        if !writes.has_uploads() {
            properties = writes.properties().chosen(&Headers::new())?;
        }
        let complete = Change::CompleteUpload {
            upload,
            parts: &parts.ok_or_else(invalid)?,
            replaces: &ANYTHING,
            properties: &properties,
        };
        let condition = (Purpose::CompleteUpload, condition);
        let refusal = match self.send_if(condition, &key, complete).await {
            Ok(_) => None,
            Err(Refused { error, .. }) if matches!(error.code, Code::Stale | Code::NotFound) => {
                Some(error)
            }
            Err(Refused { error, .. }) => return Err(error),
        };
        let Some((object, mut head)) = self.bucket.present(&key).await? else {
            let text = format!(
                "{} was deleted right after it was written",
                self.bucket.uri(&key)
            );
            return Err(refusal.unwrap_or_else(|| Error::new(Code::Busy, text)));
        };
        let mark = head.remove(writes.mark());
        match refusal {
            None => {}
            // An earlier attempt has succeeded: the upload has ended, and the object is what it would have made.
            Some(_) if mark.is_some_and(|mark| !mark.is_empty() && mark == upload.mark) => {}
            Some(error) => {
                let is_same = joined_etag(named).as_ref() == Some(&object.fingerprint.etag);
                let id = UploadId {
                    key: &upload.key,
                    id: &upload.id,
                };
                let has_ended =
                    |listed: Result<_>| listed.is_err_and(|it| it.code == Code::NotFound);
                if !is_same || (error.code == Code::Stale && !has_ended(self.list_parts(id).await))
                {
                    return Err(error);
                }
            }
        }
        let mut headers = writes.properties().shown(&head);
        headers.extend(named_encryption(&head));
        Ok((object.fingerprint, headers))
    }

    async fn drop_parts(&self, upload: UploadId<'_>) -> Result<()> {
        let (key, upload) = (self.bucket.absolute(upload.key), &self.upload_of(upload));
        match self
            .bucket
            .write(&key, &Change::AbortUpload { upload })
            .await
        {
            Err(Refused { error, retried }) if !retried || error.code != Code::NotFound => {
                Err(error)
            }
            _ => Ok(()),
        }
    }

    async fn list_parts(&self, upload: UploadId<'_>) -> Result<Vec<ListedPart>> {
        let (key, mut parts) = (self.bucket.absolute(upload.key), Vec::<ListedPart>::new());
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

    async fn list_uploads(&self, prefix: &[u8]) -> Result<Vec<ListedUpload>> {
        let (prefix, mut uploads) = (self.bucket.absolute(prefix), Vec::<ListedUpload>::new());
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

    async fn prune(&self, prefix: &[u8]) -> Result<()> {
        self.remove_directory(prefix).await
    }
}
