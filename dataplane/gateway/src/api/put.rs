//! `PutObject` and `UploadPart`. A body is stored only after all of it has come and was verified.

use super::{Answer, Api, checksum::Checksums, conditions, headers};
use crate::{access::bucket::Place, error, front::Exchange};
use forebay_client::object::EMPTY_ETAG;
use forebay_proto::v1::{KeyCondition, KeyEntry};
use forebay_types::Code;
use forebay_vfs::volume::objects::{NewObject, ObjectDraft};
use futures::TryStreamExt as _;
use http::HeaderMap;
use ring::digest::{SHA256, digest};
use s3s::{
    S3Error, S3Request, S3Response, S3Result, StdError,
    dto::{self, ETag, StreamingBlob},
    s3_error,
};

/// Most bytes of a request, and most parts of an upload.
const MAX_BODY: u64 = 5 << 30;
pub(super) const MAX_PARTS: u32 = 10_000;

pub(super) fn require_size(size: u64) -> S3Result<u64> {
    if size > MAX_BODY {
        return Err(s3_error!(
            EntityTooLarge,
            "one request takes at most 5 GiB: use a multipart upload with smaller parts"
        ));
    }
    Ok(size)
}

pub(super) fn part_number(number: i32) -> S3Result<u32> {
    let number = u32::try_from(number)
        .ok()
        .filter(|number| (1..=MAX_PARTS).contains(number));
    number.ok_or_else(|| {
        s3_error!(
            InvalidArgument,
            "the number of a part must be between 1 and {MAX_PARTS}"
        )
    })
}

fn announced_size(headers: &HeaderMap) -> S3Result<u64> {
    let size = headers
        .get("x-amz-decoded-content-length")
        .or(headers.get("content-length"));
    let size = size.and_then(|size| size.to_str().ok()?.parse().ok());
    let is_streamed = headers.contains_key("transfer-encoding");
    let size = size.or((!is_streamed).then_some(0));
    require_size(
        size.ok_or_else(|| s3_error!(MissingContentLength, "the request needs Content-Length"))?,
    )
}

/// The types of these errors are private to `s3s`.
fn damaged(error: &StdError) -> S3Error {
    match error.to_string() {
        text if text.ends_with("Sha256Mismatch") => error::wrong_hash(),
        text if text.ends_with("SignatureMismatch") => s3_error!(
            SignatureDoesNotMatch,
            "a chunk of the body has a wrong signature"
        ),
        _ => s3_error!(IncompleteBody, "the body is incomplete or malformed"),
    }
}

/// Writes a body to a draft, if there is one. Returns the checksums that the response repeats.
async fn receive<T>(
    request: &S3Request<T>,
    (body, size): (Option<StreamingBlob>, u64),
    mut checksums: Checksums,
    mut draft: Option<&mut ObjectDraft>,
) -> S3Result<HeaderMap> {
    let inflow = &Exchange::of(&request.extensions).inflow;
    let mut received = 0;
    let wrong_size = || {
        s3_error!(
            IncompleteBody,
            "the body does not have the {size} bytes that were announced"
        )
    };
    if let Some(mut body) = body {
        while let Some(piece) = body.try_next().await.map_err(|error| damaged(&error))? {
            received += piece.len() as u64;
            if received > size {
                return Err(wrong_size());
            }
            checksums.add(&piece);
            if let Some(draft) = &mut draft {
                draft.write(&piece).await.map_err(error::from)?;
            }
            inflow.stored(piece.len());
        }
    }
    if received < size {
        return Err(wrong_size());
    }
    let verified = Exchange::of(&request.extensions).verified.get();
    let trailers = verified
        .map_or(&request.trailing_headers, |it| &it.trailers)
        .as_ref()
        .and_then(s3s::TrailingHeaders::take);
    checksums.verify(&request.headers, &trailers.unwrap_or_default())
}

/// How a request wants its object to be written.
pub(super) fn new_object<T>(request: &S3Request<T>, place: &Place<'_>) -> S3Result<NewObject> {
    // The SDKs of AWS send the same ID with each attempt.
    let attempt = request.headers.get("amz-sdk-invocation-id").and_then(|id| {
        let hash = digest(&SHA256, &[id.as_bytes(), place.path.as_bytes()].concat());
        Some(u128::from_be_bytes(*hash.as_ref().first_chunk()?))
    });
    Ok(NewObject {
        headers: headers::of_request(request)?,
        condition: conditions::of_write(&request.headers)?,
        attempt,
    })
}

impl Api {
    /// Starts the object that a request writes. `None`: the key is that of a directory.
    pub(super) async fn start_object(
        &self,
        place: &Place<'_>,
        size: u64,
        new: NewObject,
    ) -> S3Result<Option<ObjectDraft>> {
        if place.is_directory() && size == 0 {
            return Ok(None);
        }
        require_file(place)?;
        if new.condition == KeyCondition::default() {
            self.require_seen(&place.path).await?;
        }
        let draft = self.objects.put(&place.path, size, new).await;
        draft.map(Some).map_err(|error| match error.code {
            Code::Stale => super::target::no_such_key(),
            _ => error::from(error),
        })
    }

    /// Stores it.
    pub(super) async fn finish_object(
        &self,
        place: &Place<'_>,
        draft: Option<ObjectDraft>,
    ) -> S3Result<KeyEntry> {
        if let Some(draft) = draft {
            return draft.commit().await.map_err(error::of_change);
        }
        if !place.is_top() {
            self.objects
                .create_directory(&place.path)
                .await
                .map_err(error::from)?;
        }
        Ok(KeyEntry {
            etag: EMPTY_ETAG.to_owned(),
            mtime_ns: forebay_vfs::now_ns(),
            ..KeyEntry::default()
        })
    }
}

pub(super) fn require_file(place: &Place<'_>) -> S3Result<()> {
    if place.is_directory() {
        return Err(s3_error!(
            InvalidArgument,
            "a key that ends in '/' is a directory, and takes no content"
        ));
    }
    Ok(())
}

pub(super) async fn object(
    api: &Api,
    mut request: S3Request<dto::PutObjectInput>,
) -> Answer<dto::PutObjectOutput> {
    let body = request.input.body.take();
    let caller = Exchange::of(&request.extensions).key()?;
    let input = &request.input;
    let bucket = api.bucket(caller, &input.bucket).await?;
    let place = api.to_change(&bucket, caller, &input.key).await?;
    let size = announced_size(&request.headers)?;
    let checksums = Checksums::announced(&request.headers)?;
    let mut draft = api
        .start_object(&place, size, new_object(&request, &place)?)
        .await?;
    let mut verified = receive(&request, (body, size), checksums, draft.as_mut()).await?;
    let entry = api.audit(caller, "write", &place);
    let stored = api.finish_object(&place, draft).await;
    entry.close(&stored);
    let stored = stored?;
    let output = dto::PutObjectOutput {
        e_tag: Some(ETag::Strong(stored.etag)),
        ..dto::PutObjectOutput::default()
    };
    verified.extend(headers::shown(&stored.encryption));
    Ok(S3Response::with_headers(output, verified))
}

pub(super) async fn part(
    api: &Api,
    mut request: S3Request<dto::UploadPartInput>,
) -> Answer<dto::UploadPartOutput> {
    let body = request.input.body.take();
    let caller = Exchange::of(&request.extensions).key()?;
    let input = &request.input;
    let bucket = api.bucket(caller, &input.bucket).await?;
    let place = api.to_change(&bucket, caller, &input.key).await?;
    let size = announced_size(&request.headers)?;
    let checksums = Checksums::announced(&request.headers)?;
    let part = (input.upload_id.as_str(), part_number(input.part_number)?);
    let mut draft = api
        .objects
        .put_part(&place.path, part, size)
        .await
        .map_err(error::of_upload)?;
    let mut verified = receive(&request, (body, size), checksums, Some(&mut draft)).await?;
    let stored = draft.commit().await.map_err(error::of_upload)?;
    let output = dto::UploadPartOutput {
        e_tag: Some(ETag::Strong(stored.etag)),
        ..dto::UploadPartOutput::default()
    };
    verified.extend(headers::shown(&stored.encryption));
    Ok(S3Response::with_headers(output, verified))
}
