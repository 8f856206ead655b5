//! `CopyObject` and `UploadPartCopy`. The bytes go through the cache, so source and copy may be in different stores.

use super::{
    Answer, Api,
    conditions::Conditions,
    get::Pieces,
    headers,
    put::{part_number, require_size},
    target::{require_null, to_change},
    timestamp,
};
use crate::{error, front::Exchange};
use forebay_vfs::volume::objects::{Object, ObjectDraft};
use futures::TryStreamExt as _;
use s3s::{
    S3ErrorCode, S3Request, S3Response, S3Result,
    dto::{self, CopySource, ETag},
    s3_error,
};
use std::ops::Range;

fn source(source: &CopySource) -> S3Result<(&str, &str)> {
    let CopySource::Bucket {
        bucket,
        key,
        version_id,
    } = source
    else {
        return Err(s3_error!(
            NotImplemented,
            "the source of a copy must be BUCKET/KEY"
        ));
    };
    require_null(version_id.as_deref())?;
    Ok((bucket, key))
}

/// The bytes to copy, by the header `x-amz-copy-source-range`.
fn choose(object: &Object, conditions: &Conditions, range: Option<&str>) -> S3Result<Range<u64>> {
    let checked = conditions.check(object);
    checked.map_err(|_| {
        s3_error!(
            PreconditionFailed,
            "the condition on the source does not hold"
        )
    })?;
    let range = match range.map(dto::Range::parse) {
        None => 0..object.attr.size,
        Some(Ok(dto::Range::Int {
            first,
            last: Some(last),
        })) if last < object.attr.size => first..last + 1,
        Some(Ok(dto::Range::Int { last: Some(_), .. })) => {
            return Err(S3ErrorCode::InvalidRange.into());
        }
        Some(_) => {
            return Err(s3_error!(
                InvalidArgument,
                "the range of the source must be bytes=FIRST-LAST"
            ));
        }
    };
    require_size(range.end - range.start)?;
    Ok(range)
}

async fn transfer(mut pieces: Pieces, draft: &mut ObjectDraft) -> S3Result<()> {
    while let Some(piece) = pieces.try_next().await.map_err(error::from)? {
        draft.write(&piece).await.map_err(error::from)?;
        // Neither of the two waits while the source is cached.
        tokio::task::yield_now().await;
    }
    Ok(())
}

pub(super) async fn object(
    api: &Api,
    request: S3Request<dto::CopyObjectInput>,
) -> Answer<dto::CopyObjectOutput> {
    let (exchange, input) = (Exchange::of(&request.extensions), &request.input);
    let bucket = api.bucket(exchange.key()?, &input.bucket).await?;
    let (place, from) = (
        to_change(&bucket, exchange.key()?, &input.key)?,
        source(&input.copy_source)?,
    );
    let replaces = input
        .metadata_directive
        .as_ref()
        .is_some_and(|it| it.as_str() == dto::MetadataDirective::REPLACE);
    if !replaces && from == (&input.bucket, &input.key) {
        return Err(s3_error!(
            InvalidRequest,
            "a copy of an object to itself must replace its metadata"
        ));
    }
    let conditions = Conditions {
        if_match: input.copy_source_if_match.clone(),
        if_none_match: input.copy_source_if_none_match.clone(),
        if_modified_since: input.copy_source_if_modified_since.clone(),
        if_unmodified_since: input.copy_source_if_unmodified_since.clone(),
    };
    let (original, range, pieces) = api
        .read(exchange, from, |it| choose(it, &conditions, None), None)
        .await?;
    let headers = if replaces {
        headers::of_request(&request.headers)?
    } else {
        let kept = headers::kept(original.headers.as_deref());
        kept.map(|(name, value)| (name.clone(), value.clone()))
            .collect()
    };
    let mut draft = api
        .start_object(&request, &place, range.end, headers)
        .await?;
    if let Some(draft) = &mut draft {
        transfer(pieces, draft).await?;
    }
    let (etag, mtime_ns) = api.finish_object(&place, draft).await?;
    Ok(S3Response::new(dto::CopyObjectOutput {
        copy_object_result: Some(dto::CopyObjectResult {
            e_tag: Some(etag),
            last_modified: Some(timestamp(mtime_ns)),
            ..dto::CopyObjectResult::default()
        }),
        ..dto::CopyObjectOutput::default()
    }))
}

pub(super) async fn part(
    api: &Api,
    request: S3Request<dto::UploadPartCopyInput>,
) -> Answer<dto::UploadPartCopyOutput> {
    let (exchange, input) = (Exchange::of(&request.extensions), request.input);
    let bucket = api.bucket(exchange.key()?, &input.bucket).await?;
    let (place, from) = (
        to_change(&bucket, exchange.key()?, &input.key)?,
        source(&input.copy_source)?,
    );
    let part = (input.upload_id.as_str(), part_number(input.part_number)?);
    let conditions = Conditions {
        if_match: input.copy_source_if_match,
        if_none_match: input.copy_source_if_none_match,
        if_modified_since: input.copy_source_if_modified_since,
        if_unmodified_since: input.copy_source_if_unmodified_since,
    };
    let choose = |object: &Object| choose(object, &conditions, input.copy_source_range.as_deref());
    let (_, range, pieces) = api.read(exchange, from, choose, None).await?;
    let draft = api
        .objects
        .put_part(&place.path, part, range.end - range.start)
        .await;
    let mut draft = draft.map_err(error::of_upload)?;
    transfer(pieces, &mut draft).await?;
    let stored = draft.commit().await.map_err(error::of_upload)?;
    Ok(S3Response::new(dto::UploadPartCopyOutput {
        copy_part_result: Some(dto::CopyPartResult {
            e_tag: Some(ETag::Strong(stored.etag)),
            last_modified: Some(timestamp(stored.mtime_ns)),
            ..dto::CopyPartResult::default()
        }),
        ..dto::UploadPartCopyOutput::default()
    }))
}
