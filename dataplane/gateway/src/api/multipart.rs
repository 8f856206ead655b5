//! Starts, completes, aborts and lists multipart uploads. They are those of the under store.

use super::{
    Answer, Api, conditions, headers,
    list::{Query, owner, page_size},
    put::{part_number, require_file},
    timestamp,
};
use crate::{error, front::Exchange};
use forebay_proto::v1::{KeyCondition, UploadedPart};
use forebay_types::Code;
use s3s::{
    S3Request, S3Response, S3Result,
    dto::{self, ETag},
    s3_error,
};
use std::collections::BTreeSet;

/// Fewest bytes of a part other than the last.
const MIN_PART: u64 = 5 << 20;

pub(super) async fn create(
    api: &Api,
    request: S3Request<dto::CreateMultipartUploadInput>,
) -> Answer<dto::CreateMultipartUploadOutput> {
    let headers = headers::of_request(&request)?;
    let caller = Exchange::of(&request.extensions).key()?;
    let input = request.input;
    let bucket = api.bucket(caller, &input.bucket).await?;
    let place = api.to_change(&bucket, caller, &input.key).await?;
    require_file(&place)?;
    let id = api.objects.create_upload(&place.path, headers).await;
    Ok(S3Response::new(dto::CreateMultipartUploadOutput {
        upload_id: Some(id.map_err(error::from)?),
        bucket: Some(input.bucket),
        key: Some(input.key),
        ..dto::CreateMultipartUploadOutput::default()
    }))
}

/// The parts that a request names.
fn named(document: Option<dto::CompletedMultipartUpload>) -> S3Result<Vec<UploadedPart>> {
    let malformed = || {
        s3_error!(
            MalformedXML,
            "the request must name the number and the ETag of each part"
        )
    };
    let parts = document
        .and_then(|it| it.parts)
        .filter(|parts| !parts.is_empty());
    let parts = parts.ok_or_else(malformed)?.into_iter().map(|part| {
        Ok(UploadedPart {
            number: part_number(part.part_number.ok_or_else(malformed)?)?,
            etag: part.e_tag.ok_or_else(malformed)?.into_value(),
            ..UploadedPart::default()
        })
    });
    let parts = parts.collect::<S3Result<Vec<_>>>()?;
    if !parts.is_sorted_by(|a, b| a.number < b.number) {
        return Err(s3_error!(
            InvalidPartOrder,
            "the parts must be in the order of their numbers"
        ));
    }
    Ok(parts)
}

/// Gives the named parts the sizes of the uploaded ones. Not every store checks them.
fn compare(named: &mut [UploadedPart], uploaded: &[UploadedPart]) -> S3Result<()> {
    for part in &mut *named {
        let at = uploaded.binary_search_by_key(&part.number, |it| it.number);
        let found = at
            .ok()
            .map(|at| &uploaded[at])
            .filter(|found| found.etag == part.etag);
        let number = part.number;
        part.size = found
            .ok_or_else(|| s3_error!(InvalidPart, "part {number} was not uploaded with this ETag"))?
            .size;
    }
    match named.iter().rev().skip(1).find(|part| part.size < MIN_PART) {
        Some(part) => Err(s3_error!(
            EntityTooSmall,
            "part {} has less than 5 MiB, and is not the last",
            part.number
        )),
        None => Ok(()),
    }
}

pub(super) async fn complete(
    api: &Api,
    request: S3Request<dto::CompleteMultipartUploadInput>,
) -> Answer<dto::CompleteMultipartUploadOutput> {
    let caller = Exchange::of(&request.extensions).key()?;
    let input = request.input;
    let bucket = api.bucket(caller, &input.bucket).await?;
    let place = api.to_change(&bucket, caller, &input.key).await?;
    let mut parts = named(input.multipart_upload)?;
    let condition = conditions::of_write(&request.headers)?;
    match api.objects.parts(&place.path, &input.upload_id).await {
        Ok(uploaded) => compare(&mut parts, &uploaded)?,
        // An earlier attempt may have completed it, or the store does not say.
        Err(error)
            if matches!(
                error.code,
                Code::NotFound | Code::Unsupported | Code::PermissionDenied
            ) => {}
        Err(error) => return Err(error::from(error)),
    }
    if condition == KeyCondition::default() {
        api.require_seen(&place.path).await?;
    }
    let entry = api.audit(caller, "write", &place);
    let made = api
        .objects
        .complete_upload((&place.path, &input.upload_id), parts, condition)
        .await;
    entry.close(&made);
    let made = match made {
        Ok(made) => made,
        Err(error) => {
            return Err(api
                .unmet(error::of_upload(error), &request.headers, &place.path)
                .await);
        }
    };
    let output = dto::CompleteMultipartUploadOutput {
        e_tag: Some(ETag::Strong(made.etag)),
        location: Some(request.uri.path().to_owned()),
        bucket: Some(input.bucket),
        key: Some(input.key),
        ..dto::CompleteMultipartUploadOutput::default()
    };
    Ok(S3Response::with_headers(
        output,
        headers::shown(&made.encryption),
    ))
}

pub(super) async fn abort(
    api: &Api,
    request: S3Request<dto::AbortMultipartUploadInput>,
) -> Answer<dto::AbortMultipartUploadOutput> {
    let caller = Exchange::of(&request.extensions).key()?;
    let input = request.input;
    let bucket = api.bucket(caller, &input.bucket).await?;
    let place = api.to_change(&bucket, caller, &input.key).await?;
    api.objects
        .abort_upload(&place.path, &input.upload_id)
        .await
        .map_err(error::of_upload)?;
    Ok(S3Response::new(dto::AbortMultipartUploadOutput::default()))
}

pub(super) async fn list_parts(
    api: &Api,
    request: S3Request<dto::ListPartsInput>,
) -> Answer<dto::ListPartsOutput> {
    let caller = Exchange::of(&request.extensions).key()?;
    let input = request.input;
    let bucket = api.bucket(caller, &input.bucket).await?;
    let place = api.to_change(&bucket, caller, &input.key).await?;
    let limit = page_size(input.max_parts)?;
    let after = input.part_number_marker.unwrap_or(0);
    let mut parts = api
        .objects
        .parts(&place.path, &input.upload_id)
        .await
        .map_err(error::of_upload)?;
    parts.retain(|part| i64::from(part.number) > i64::from(after));
    let is_truncated = parts.len() > limit as usize;
    parts.truncate(limit as usize);
    let shown = parts.iter().map(|part| dto::Part {
        part_number: Some(part.number as i32),
        e_tag: Some(ETag::Strong(part.etag.clone())),
        size: Some(part.size as i64),
        last_modified: Some(timestamp(part.mtime_ns)),
        ..dto::Part::default()
    });
    Ok(S3Response::new(dto::ListPartsOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(input.upload_id),
        owner: Some(owner(caller)),
        max_parts: Some(limit),
        part_number_marker: Some(after),
        next_part_number_marker: parts.last().map(|part| part.number as i32),
        is_truncated: Some(is_truncated),
        parts: Some(shown.collect()),
        ..dto::ListPartsOutput::default()
    }))
}

pub(super) async fn list(
    api: &Api,
    request: S3Request<dto::ListMultipartUploadsInput>,
) -> Answer<dto::ListMultipartUploadsOutput> {
    let caller = Exchange::of(&request.extensions).key()?;
    let input = request.input;
    let bucket = api.bucket(caller, &input.bucket).await?;
    let query = Query::new(
        input.prefix,
        input.delimiter,
        input.max_uploads,
        input.encoding_type,
    )?;
    // Key, ID and start; a common prefix has neither of the last two.
    let mut all = BTreeSet::new();
    let windows: Vec<_> = bucket.windows(&query.prefix).collect();
    for window in windows {
        let prefix = query
            .prefix
            .strip_prefix(&window.prefix)
            .unwrap_or_default();
        for upload in api
            .objects
            .uploads(&window.path, prefix)
            .await
            .map_err(error::from)?
        {
            let name = upload.name.unwrap_or_default();
            let below = &name.path[window.path.trim_end_matches('/').len() + 1..];
            let key = format!("{}{}", window.prefix, String::from_utf8_lossy(below));
            let rest = key.strip_prefix(&query.prefix).unwrap_or_default();
            all.insert(
                match query
                    .delimiter
                    .as_ref()
                    .and_then(|it| Some(rest.find(it)? + it.len()))
                {
                    Some(end) => (key[..query.prefix.len() + end].to_owned(), None),
                    None => (key, Some((name.upload, upload.started_ns))),
                },
            );
        }
    }
    let after = input.key_marker.clone().unwrap_or_default();
    let after_id = input.upload_id_marker.as_ref().filter(|id| !id.is_empty());
    let mut rest = all.into_iter().filter(|(key, upload)| {
        *key > after
            || (*key == after
                && upload
                    .as_ref()
                    .zip(after_id)
                    .is_some_and(|((id, _), after)| id > after))
    });
    let page: Vec<_> = rest.by_ref().take(query.limit as usize).collect();
    let last = page.last().filter(|_| rest.next().is_some());
    let uploads = page.iter().filter_map(|(key, upload)| {
        let (id, started_ns) = upload.clone()?;
        Some(dto::MultipartUpload {
            key: Some(query.encode(key)),
            upload_id: Some(id),
            initiated: Some(timestamp(started_ns)),
            owner: Some(owner(caller)),
            ..dto::MultipartUpload::default()
        })
    });
    let prefixes = page
        .iter()
        .filter(|(_, upload)| upload.is_none())
        .map(|(key, _)| dto::CommonPrefix {
            prefix: Some(query.encode(key)),
        });
    Ok(S3Response::new(dto::ListMultipartUploadsOutput {
        bucket: Some(input.bucket),
        prefix: Some(query.encode(&query.prefix)),
        delimiter: query.shown_delimiter(),
        key_marker: Some(query.encode(&after)),
        upload_id_marker: input.upload_id_marker.clone(),
        max_uploads: Some(query.limit),
        is_truncated: Some(last.is_some()),
        next_key_marker: last.map(|(key, _)| query.encode(key)),
        next_upload_id_marker: last.and_then(|(_, upload)| Some(upload.clone()?.0)),
        uploads: Some(uploads.collect()),
        common_prefixes: Some(prefixes.collect()),
        encoding_type: query.encoding.clone(),
        ..dto::ListMultipartUploadsOutput::default()
    }))
}
