//! S3 operations over a backend.

use super::{
    After, Backend, Content, Effect, Faults, Listing, Meta, Missing, Op, Query, body::Body,
    fault::Struck, stats::Counters, uploads::Uploads,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use http::StatusCode;
use md5::{Digest as _, Md5};
use parking_lot::Mutex;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use s3s::{
    S3, S3Error, S3ErrorCode, S3Request, S3Response, S3Result, StdError,
    dto::{
        AbortMultipartUploadInput, AbortMultipartUploadOutput, Bucket, CommonPrefix,
        CompleteMultipartUploadInput, CompleteMultipartUploadOutput, CopyObjectInput,
        CopyObjectOutput, CopyObjectResult, CopyPartResult, CopySource, CreateMultipartUploadInput,
        CreateMultipartUploadOutput, DeleteObjectInput, DeleteObjectOutput, ETag, ETagCondition,
        EncodingType, GetObjectInput, GetObjectOutput, HeadBucketInput, HeadBucketOutput,
        HeadObjectInput, HeadObjectOutput, ListBucketsInput, ListBucketsOutput, ListObjectsV2Input,
        ListObjectsV2Output, Metadata, Object, PutObjectInput, PutObjectOutput, StreamingBlob,
        UploadPartCopyInput, UploadPartCopyOutput, UploadPartInput, UploadPartOutput,
    },
};
use std::{io, sync::Arc, time::Duration};
use tokio::net::unix::pipe::Receiver;

/// Most keys in one page, as S3 has it.
const PAGE: i32 = 1_000;

pub(super) struct Service {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) faults: Arc<Faults>,
    pub(super) counters: Arc<Counters>,
    pub(super) uploads: Arc<Uploads>,
    /// Held from the check of an upload's condition until the object is stored.
    pub(super) replacing: Mutex<()>,
}

impl Service {
    /// Counts the request and lets the faults have it; what is left concerns the body.
    async fn admit(&self, op: Op, key: &str) -> S3Result<Struck> {
        self.counters.request(op);
        let Some(mut struck) = self.faults.strike(op, key) else {
            return Ok(Struck::default());
        };
        self.counters.struck();
        if !struck.delay.is_zero() {
            sleep_exactly(struck.delay)
                .await
                .map_err(S3Error::internal_error)?;
        }
        if let Some(gate) = &mut struck.hold {
            gate.opened().await;
        }
        match struck.refuse {
            Some(Effect::SlowDown) => Err(S3Error::with_message(
                S3ErrorCode::SlowDown,
                "please reduce your request rate",
            )),
            Some(Effect::AccessDenied) => Err(S3ErrorCode::AccessDenied.into()),
            Some(Effect::ExpiredToken) => Err(S3ErrorCode::ExpiredToken.into()),
            Some(Effect::InvalidRequest) => Err(S3ErrorCode::InvalidRequest.into()),
            Some(Effect::NoSuchBucket) => Err(S3ErrorCode::NoSuchBucket.into()),
            Some(Effect::Garbage) => Err(garbage()),
            Some(_) => Err(S3ErrorCode::InternalError.into()),
            None => Ok(struck),
        }
    }

    /// Stores an object.
    fn store(
        &self,
        (bucket, key): (String, String),
        content: Content,
        metadata: Option<Metadata>,
    ) -> S3Result<ETag> {
        let put = self.backend.put(&bucket, &key, content);
        let etag = put.map_err(refusal)?.etag;
        self.uploads.describe(&etag, metadata);
        Ok(ETag::Strong(etag))
    }

    /// Checks the conditions of a change.
    fn replaceable(
        &self,
        (bucket, key): &(String, String),
        if_match: Option<&ETagCondition>,
        if_none_match: Option<&ETagCondition>,
    ) -> S3Result<()> {
        let present = match self.backend.head(bucket, key).map_err(refusal) {
            Ok(meta) => Some(meta),
            Err(error) if *error.code() == S3ErrorCode::NoSuchKey => None,
            Err(error) => return Err(error),
        };
        match present {
            None if if_match.is_some() => Err(S3ErrorCode::NoSuchKey.into()),
            None => Ok(()),
            Some(_) if if_none_match.is_some() => Err(S3ErrorCode::PreconditionFailed.into()),
            Some(meta) => check(&meta, if_match, None),
        }
    }

    /// Lists, on another thread if that may take long.
    async fn list(&self, bucket: String, query: Query) -> S3Result<Listing> {
        if !self.backend.lists_slowly() {
            return self.backend.list(&bucket, &query).map_err(refusal);
        }
        let backend = Arc::clone(&self.backend);
        let listing = tokio::task::spawn_blocking(move || backend.list(&bucket, &query))
            .await
            .map_err(S3Error::internal_error)?;
        listing.map_err(refusal)
    }
}

/// The timers of tokio are up to 2 ms late, which is a tenth of the delay in benchmarks. `delay` is not zero.
async fn sleep_exactly(delay: Duration) -> io::Result<()> {
    let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC)?;
    let once = Itimerspec {
        it_interval: Timespec::default(),
        it_value: delay.try_into().map_err(io::Error::other)?,
    };
    timerfd_settime(&timer, TimerfdTimerFlags::empty(), &once)?;
    // The only safe wrapper of tokio for any descriptor.
    Receiver::from_owned_fd_unchecked(timer)?.readable().await
}

/// Reads a body, and compares it with its `Content-MD5`.
async fn collect(body: Option<StreamingBlob>, md5: Option<String>) -> S3Result<Bytes> {
    let mut bytes = BytesMut::new();
    if let Some(mut body) = body {
        while let Some(piece) = body.try_next().await.map_err(broken)? {
            bytes.extend_from_slice(&piece);
        }
    }
    if md5.is_some_and(|md5| md5 != STANDARD.encode(Md5::digest(&bytes))) {
        return Err(S3ErrorCode::BadDigest.into());
    }
    Ok(bytes.freeze())
}

fn broken(error: StdError) -> S3Error {
    S3Error::with_source(S3ErrorCode::IncompleteBody, error)
}

/// A document that no client has asked for, with the status of success.
fn garbage() -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::ServiceUnavailable, "please log in");
    error.set_status_code(StatusCode::OK);
    error
}

fn refusal(missing: Missing) -> S3Error {
    match missing {
        Missing::Bucket => S3ErrorCode::NoSuchBucket.into(),
        Missing::Key => S3ErrorCode::NoSuchKey.into(),
        Missing::ReadOnly => S3ErrorCode::MethodNotAllowed.into(),
    }
}

/// `If-Match` and `If-None-Match`.
fn check(
    meta: &Meta,
    if_match: Option<&ETagCondition>,
    if_none_match: Option<&ETagCondition>,
) -> S3Result<()> {
    let has = |condition: &ETagCondition| {
        condition
            .as_etag()
            .is_none_or(|etag| etag.value() == meta.etag)
    };
    if if_match.is_some_and(|condition| !has(condition)) {
        return Err(S3ErrorCode::PreconditionFailed.into());
    }
    if if_none_match.is_some_and(has) {
        return Err(S3ErrorCode::NotModified.into());
    }
    Ok(())
}

#[async_trait::async_trait]
impl S3 for Service {
    async fn get_object(
        &self,
        req: S3Request<GetObjectInput>,
    ) -> S3Result<S3Response<GetObjectOutput>> {
        let input = req.input;
        let struck = self.admit(Op::Get, &input.key).await?;
        let found = self
            .backend
            .open(&input.bucket, &input.key)
            .map_err(refusal)?;
        check(
            &found.meta,
            input.if_match.as_ref(),
            input.if_none_match.as_ref(),
        )?;
        let size = found.meta.size;
        let range = match &input.range {
            Some(range) => range.check(size)?,
            None => 0..size,
        };
        let content_range = input
            .range
            .is_some()
            .then(|| format!("bytes {}-{}/{size}", range.start, range.end - 1));
        let length = range.end - range.start;
        let body = Body::new(
            found.content,
            range.clone(),
            struck
                .hold_body
                .map(|(after, gate)| (range.start + after, gate)),
            struck.cut_body.map(|after| range.start + after),
            Arc::clone(&self.counters),
        );
        Ok(S3Response::new(GetObjectOutput {
            accept_ranges: Some("bytes".to_owned()),
            body: Some(StreamingBlob::new(body)),
            content_length: Some(length as i64),
            content_range,
            e_tag: Some(ETag::Strong(found.meta.etag)),
            last_modified: Some(found.meta.mtime.into()),
            ..GetObjectOutput::default()
        }))
    }

    async fn head_object(
        &self,
        req: S3Request<HeadObjectInput>,
    ) -> S3Result<S3Response<HeadObjectOutput>> {
        let input = req.input;
        self.admit(Op::Head, &input.key).await?;
        let bucket = input.bucket;
        let key = input.key;
        let meta = self.backend.head(&bucket, &key).map_err(refusal)?;
        check(&meta, input.if_match.as_ref(), input.if_none_match.as_ref())?;
        let metadata = self.uploads.metadata(&meta.etag);
        Ok(S3Response::new(HeadObjectOutput {
            metadata,
            accept_ranges: Some("bytes".to_owned()),
            content_length: Some(meta.size as i64),
            e_tag: Some(ETag::Strong(meta.etag)),
            last_modified: Some(meta.mtime.into()),
            ..HeadObjectOutput::default()
        }))
    }

    async fn list_objects_v2(
        &self,
        req: S3Request<ListObjectsV2Input>,
    ) -> S3Result<S3Response<ListObjectsV2Output>> {
        let input = req.input;
        let prefix = input.prefix.unwrap_or_default();
        let after = match &input.continuation_token {
            Some(token) => {
                let after = After::from_token(token).ok_or_else(|| {
                    S3Error::with_message(S3ErrorCode::InvalidArgument, "bad continuation token")
                })?;
                Some(after)
            }
            None => input.start_after.clone().map(After::Key),
        };
        let max_keys = input.max_keys.unwrap_or(PAGE).clamp(0, PAGE);
        let delimiter = input.delimiter.filter(|delimiter| !delimiter.is_empty());
        let query = Query {
            prefix: prefix.clone(),
            delimiter: delimiter.clone(),
            after,
            limit: max_keys as usize,
        };
        let bucket = input.bucket.clone();
        let listing = self.list(bucket, query).await;
        // In this order, a listing that is delayed describes the past.
        self.admit(Op::List, &prefix).await?;
        let listing = listing?;
        let url = input
            .encoding_type
            .as_ref()
            .is_some_and(|kind| kind.as_str() == EncodingType::URL);
        let text = |text: String| if url { url_encode(&text) } else { text };
        let count = listing.objects.len() + listing.prefixes.len();
        let contents = listing.objects.into_iter().map(|(key, meta)| Object {
            key: Some(text(key)),
            size: Some(meta.size as i64),
            e_tag: Some(ETag::Strong(meta.etag)),
            last_modified: Some(meta.mtime.into()),
            ..Object::default()
        });
        let common_prefixes = listing.prefixes.into_iter().map(|prefix| CommonPrefix {
            prefix: Some(text(prefix)),
        });
        Ok(S3Response::new(ListObjectsV2Output {
            contents: Some(contents.collect()),
            common_prefixes: Some(common_prefixes.collect()),
            name: Some(input.bucket),
            prefix: Some(text(prefix)),
            delimiter: delimiter.map(text),
            start_after: input.start_after.map(text),
            encoding_type: input.encoding_type,
            max_keys: Some(max_keys),
            key_count: Some(count as i32),
            continuation_token: input.continuation_token,
            is_truncated: Some(listing.next.is_some()),
            next_continuation_token: listing.next.map(|next| next.to_token()),
            ..ListObjectsV2Output::default()
        }))
    }

    async fn put_object(
        &self,
        req: S3Request<PutObjectInput>,
    ) -> S3Result<S3Response<PutObjectOutput>> {
        let input = req.input;
        let struck = self.admit(Op::Put, &input.key).await?;
        let mut content = Content::from(collect(input.body, input.content_md5).await?);
        if struck.corrupts {
            content = super::synthetic(u64::MAX, content.size());
        }
        let is_conditional = input.if_match.is_some() || input.if_none_match.is_some();
        if is_conditional && struck.refuses_conditions {
            return Err(S3ErrorCode::NotImplemented.into());
        }
        let object = (input.bucket, input.key);
        let _alone = self.replacing.lock();
        if !struck.ignores_conditions {
            self.replaceable(
                &object,
                input.if_match.as_ref(),
                input.if_none_match.as_ref(),
            )?;
        }
        struck.answer(PutObjectOutput {
            e_tag: Some(self.store(object, content, input.metadata)?),
            ..PutObjectOutput::default()
        })
    }

    async fn copy_object(
        &self,
        req: S3Request<CopyObjectInput>,
    ) -> S3Result<S3Response<CopyObjectOutput>> {
        let input = req.input;
        let struck = self.admit(Op::Put, &input.key).await?;
        let CopySource::Bucket { bucket, key, .. } = input.copy_source else {
            return Err(S3ErrorCode::InvalidArgument.into());
        };
        let source = self.backend.open(&bucket, &key).map_err(refusal)?;
        check(&source.meta, input.copy_source_if_match.as_ref(), None)?;
        let replaces = input
            .metadata_directive
            .is_some_and(|it| it.as_str() == "REPLACE");
        let metadata = if replaces {
            input.metadata
        } else {
            self.uploads.metadata(&source.meta.etag)
        };
        let object = (input.bucket, input.key);
        let _alone = self.replacing.lock();
        let etag = self.store(object, source.content, metadata)?;
        let copied = CopyObjectResult {
            e_tag: Some(etag),
            ..CopyObjectResult::default()
        };
        struck.answer(CopyObjectOutput {
            copy_object_result: Some(copied),
            ..CopyObjectOutput::default()
        })
    }

    async fn create_multipart_upload(
        &self,
        req: S3Request<CreateMultipartUploadInput>,
    ) -> S3Result<S3Response<CreateMultipartUploadOutput>> {
        let input = req.input;
        self.admit(Op::Put, &input.key).await?;
        Ok(S3Response::new(CreateMultipartUploadOutput {
            upload_id: Some(self.uploads.start(input.key, input.metadata)),
            ..CreateMultipartUploadOutput::default()
        }))
    }

    async fn upload_part(
        &self,
        req: S3Request<UploadPartInput>,
    ) -> S3Result<S3Response<UploadPartOutput>> {
        let input = req.input;
        self.admit(Op::Put, &input.key).await?;
        let number = input.part_number;
        let content = collect(input.body, input.content_md5).await?;
        self.counters.received_part(content.len());
        if !self.uploads.add(&input.upload_id, number, content) {
            return Err(S3ErrorCode::NoSuchUpload.into());
        }
        Ok(S3Response::new(UploadPartOutput {
            e_tag: Some(ETag::Strong(format!("part-{number}"))),
            ..UploadPartOutput::default()
        }))
    }

    async fn list_parts(
        &self,
        req: S3Request<s3s::dto::ListPartsInput>,
    ) -> S3Result<S3Response<s3s::dto::ListPartsOutput>> {
        self.admit(Op::List, &req.input.key).await?;
        let sizes = self
            .uploads
            .sizes(&req.input.upload_id)
            .ok_or(S3ErrorCode::NoSuchUpload)?;
        let part = |(number, size): (i32, u64)| s3s::dto::Part {
            part_number: Some(number),
            size: Some(size.cast_signed()),
            e_tag: Some(ETag::Strong(format!("part-{number}"))),
            ..Default::default()
        };
        Ok(S3Response::new(s3s::dto::ListPartsOutput {
            parts: Some(sizes.into_iter().map(part).collect()),
            is_truncated: Some(false),
            ..Default::default()
        }))
    }

    async fn list_multipart_uploads(
        &self,
        req: S3Request<s3s::dto::ListMultipartUploadsInput>,
    ) -> S3Result<S3Response<s3s::dto::ListMultipartUploadsOutput>> {
        let prefix = req.input.prefix.unwrap_or_default();
        self.admit(Op::List, &prefix).await?;
        let below = self
            .uploads
            .all()
            .into_iter()
            .filter(|(key, _)| key.starts_with(&prefix));
        let uploads = below.map(|(key, id)| s3s::dto::MultipartUpload {
            key: Some(key),
            upload_id: Some(id),
            ..Default::default()
        });
        Ok(S3Response::new(s3s::dto::ListMultipartUploadsOutput {
            uploads: Some(uploads.collect()),
            is_truncated: Some(false),
            ..Default::default()
        }))
    }

    async fn upload_part_copy(
        &self,
        req: S3Request<UploadPartCopyInput>,
    ) -> S3Result<S3Response<UploadPartCopyOutput>> {
        let input = req.input;
        self.admit(Op::Put, &input.key).await?;
        let range = input.copy_source_range.and_then(|text| {
            let (first, last) = text.strip_prefix("bytes=")?.split_once('-')?;
            Some(first.parse().ok()?..last.parse::<u64>().ok()? + 1)
        });
        let (CopySource::Bucket { bucket, key, .. }, Some(range)) = (input.copy_source, range)
        else {
            return Err(S3ErrorCode::InvalidArgument.into());
        };
        let source = self.backend.open(&bucket, &key).map_err(refusal)?;
        check(&source.meta, input.copy_source_if_match.as_ref(), None)?;
        if !self
            .uploads
            .add_copy(&input.upload_id, input.part_number, (source.content, range))
        {
            return Err(S3ErrorCode::NoSuchUpload.into());
        }
        let copied = CopyPartResult {
            e_tag: Some(ETag::Strong(format!("part-{}", input.part_number))),
            ..CopyPartResult::default()
        };
        Ok(S3Response::new(UploadPartCopyOutput {
            copy_part_result: Some(copied),
            ..UploadPartCopyOutput::default()
        }))
    }

    async fn complete_multipart_upload(
        &self,
        req: S3Request<CompleteMultipartUploadInput>,
    ) -> S3Result<S3Response<CompleteMultipartUploadOutput>> {
        let input = req.input;
        self.admit(Op::Put, &input.key).await?;
        let object = (input.bucket, input.key);
        let _alone = self.replacing.lock();
        self.replaceable(
            &object,
            input.if_match.as_ref(),
            input.if_none_match.as_ref(),
        )?;
        let upload = self.uploads.take(&input.upload_id);
        let upload = upload.ok_or(S3ErrorCode::NoSuchUpload)?;
        let content = upload.content();
        Ok(S3Response::new(CompleteMultipartUploadOutput {
            e_tag: Some(self.store(object, content, upload.metadata)?),
            ..CompleteMultipartUploadOutput::default()
        }))
    }

    async fn abort_multipart_upload(
        &self,
        req: S3Request<AbortMultipartUploadInput>,
    ) -> S3Result<S3Response<AbortMultipartUploadOutput>> {
        let input = req.input;
        self.admit(Op::Delete, &input.key).await?;
        match self.uploads.take(&input.upload_id) {
            Some(_) => Ok(S3Response::new(AbortMultipartUploadOutput::default())),
            None => Err(S3ErrorCode::NoSuchUpload.into()),
        }
    }

    async fn delete_object(
        &self,
        req: S3Request<DeleteObjectInput>,
    ) -> S3Result<S3Response<DeleteObjectOutput>> {
        let DeleteObjectInput { bucket, key, .. } = req.input;
        let struck = self.admit(Op::Delete, &key).await?;
        self.backend.delete(&bucket, &key).map_err(refusal)?;
        struck.answer(DeleteObjectOutput::default())
    }

    async fn head_bucket(
        &self,
        req: S3Request<HeadBucketInput>,
    ) -> S3Result<S3Response<HeadBucketOutput>> {
        self.admit(Op::Bucket, "").await?;
        if !self.backend.buckets().contains(&req.input.bucket) {
            return Err(S3ErrorCode::NoSuchBucket.into());
        }
        Ok(S3Response::new(HeadBucketOutput::default()))
    }

    async fn list_buckets(
        &self,
        _: S3Request<ListBucketsInput>,
    ) -> S3Result<S3Response<ListBucketsOutput>> {
        self.admit(Op::Bucket, "").await?;
        let buckets = self.backend.buckets().into_iter().map(|name| Bucket {
            name: Some(name),
            ..Bucket::default()
        });
        Ok(S3Response::new(ListBucketsOutput {
            buckets: Some(buckets.collect()),
            ..ListBucketsOutput::default()
        }))
    }
}

/// As S3 does it for `encoding-type=url`: form encoding (a space becomes `+`), but `/` stays.
fn url_encode(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 8);
    for byte in text.bytes() {
        match byte {
            b'A'..=b'Z' | b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'*' | b'/' => {
                out.push(byte as char);
            }
            b' ' => out.push('+'),
            _ => {
                const HEX: &[u8; 16] = b"0123456789ABCDEF";
                out.push('%');
                out.push(HEX[usize::from(byte >> 4)] as char);
                out.push(HEX[usize::from(byte & 15)] as char);
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_encoded_as_s3_encodes_them() {
        assert_eq!(url_encode("a b/ü+%\u{1}"), "a+b/%C3%BC%2B%25%01");
    }
}
