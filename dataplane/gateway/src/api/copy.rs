//! `CopyObject` and `UploadPartCopy`. They copy what the under store has now, and no byte passes the gateway.

use super::{
    Answer, Api,
    conditions::Conditions,
    headers,
    put::{new_object, part_number, require_size},
    target::{no_such_key, require_null},
    timestamp,
};
use crate::{error, front::Exchange};
use forebay_client::{commit::Uploads, object::SAME_OBJECT};
use forebay_proto::v1::{ComparedKey, KeyEntry};
use forebay_types::{Code, object::ENCRYPTION};
use forebay_vfs::{Served, volume::objects::Kept};
use s3s::{
    S3ErrorCode, S3Request, S3Response, S3Result,
    dto::{self, CopySource, ETag},
    s3_error,
};
use std::ops::Range;

fn source<'a>(exchange: &Exchange, source: &'a CopySource) -> S3Result<(&'a str, &'a str)> {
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
    if exchange
        .verified
        .get()
        .is_some_and(|it| it.has_wrapped_source)
    {
        let inner = key.strip_prefix('/').unwrap_or(key).split_once('/');
        return inner
            .ok_or_else(|| s3_error!(InvalidArgument, "the source of a copy must be BUCKET/KEY"));
    }
    Ok((bucket, key))
}

/// The bytes to copy, by the header `x-amz-copy-source-range`.
fn choose(object: &KeyEntry, conditions: &Conditions, range: Option<&str>) -> S3Result<Range<u64>> {
    let checked = conditions.check(
        &object.etag,
        forebay_types::Ino(object.ino),
        object.mtime_ns,
    );
    checked.map_err(|_| {
        s3_error!(
            PreconditionFailed,
            "the condition on the source does not hold"
        )
    })?;
    let range = match range.map(dto::Range::parse) {
        None => 0..object.size,
        Some(Ok(dto::Range::Int {
            first,
            last: Some(last),
        })) if last < object.size => first..last + 1,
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

/// The source of a copy, as its under store has it now.
struct Original {
    /// Bucket and key.
    name: (String, String),
    path: String,
    entry: KeyEntry,
    was_outdated: bool,
}

impl Original {
    /// Refuses a copy to another name of its source, after which a move would delete both.
    fn apart_from(self, (bucket, key): (&str, &str), path: &str) -> S3Result<Original> {
        if self.path == path && (&*self.name.0, &*self.name.1) != (bucket, key) {
            return Err(s3_error!(InvalidRequest, "{SAME_OBJECT}"));
        }
        Ok(self)
    }
}

impl Api {
    /// In `x-amz-copy-source`, `+` is a blank for Amazon and s5cmd, and itself for other clients.
    async fn original<T: Sync>(
        &self,
        request: &S3Request<T>,
        literal: &CopySource,
    ) -> S3Result<Original> {
        let exchange = Exchange::of(&request.extensions);
        let header = request
            .headers
            .get("x-amz-copy-source")
            .and_then(|it| it.to_str().ok())
            .filter(|it| it.contains('+'));
        if let Some(Ok(with_blanks)) = header.map(|it| CopySource::parse(&it.replace('+', "%20"))) {
            match self
                .compare(exchange, source(exchange, &with_blanks)?)
                .await
            {
                Err(error)
                    if matches!(
                        error.code(),
                        S3ErrorCode::NoSuchKey | S3ErrorCode::NoSuchBucket
                    ) => {}
                found => return found,
            }
        }
        self.compare(exchange, source(exchange, literal)?).await
    }

    /// Refuses a copy whose client may have taken its headers from an answer that lacked them.
    fn require_described(&self, path: &str) -> S3Result<()> {
        if self.reads.swap_provisional(path, false) {
            return Err(s3_error!(
                PreconditionFailed,
                "the headers of the source were not known when it was last read: start the copy again"
            ));
        }
        Ok(())
    }

    async fn compare(
        &self,
        exchange: &Exchange,
        (bucket, key): (&str, &str),
    ) -> S3Result<Original> {
        let name = (bucket.to_owned(), key.to_owned());
        let bucket = self.bucket(exchange.key()?, bucket).await?;
        let place = bucket.place(key, false).map_err(|_| no_such_key())?;
        if place.is_directory() {
            let (path, found) = self.object(&bucket, exchange.key()?, key).await?;
            let entry = KeyEntry {
                etag: found.etag,
                mtime_ns: found.attr.ctime_ns,
                ..KeyEntry::default()
            };
            return Ok(Original {
                name,
                path,
                entry,
                was_outdated: false,
            });
        }
        let ComparedKey {
            entry,
            was_outdated,
            ..
        } = self
            .objects
            .compare(&place.path, None)
            .await
            .map_err(error::from)?;
        Ok(Original {
            name,
            path: place.path,
            entry: entry.unwrap_or_default(),
            was_outdated,
        })
    }
}

pub(super) async fn object(
    api: &Api,
    request: S3Request<dto::CopyObjectInput>,
) -> Answer<dto::CopyObjectOutput> {
    let exchange = Exchange::of(&request.extensions);
    let input = &request.input;
    let bucket = api.bucket(exchange.key()?, &input.bucket).await?;
    let place = api.to_change(&bucket, exchange.key()?, &input.key).await?;
    let from = source(exchange, &input.copy_source)?;
    let replaces = |directive| {
        request
            .headers
            .get(directive)
            .is_some_and(|it| it == "REPLACE")
    };
    let kept = Kept {
        headers: !replaces("x-amz-metadata-directive"),
        tags: !replaces("x-amz-tagging-directive"),
    };
    let new = new_object(&request, &place)?;
    if kept.headers
        && !new.headers.contains_key(ENCRYPTION[0])
        && from == (&input.bucket, &input.key)
    {
        return Err(s3_error!(
            InvalidRequest,
            "a copy of an object to itself must replace its metadata or encryption"
        ));
    }
    let conditions = Conditions {
        if_match: input.copy_source_if_match.clone(),
        if_none_match: input.copy_source_if_none_match.clone(),
        if_modified_since: input.copy_source_if_modified_since.clone(),
        if_unmodified_since: input.copy_source_if_unmodified_since.clone(),
    };
    let mut attempts = Uploads::default();
    let stored = loop {
        let Original { path, entry, .. } = api
            .original(&request, &input.copy_source)
            .await?
            .apart_from((&input.bucket, &input.key), &place.path)?;
        choose(&entry, &conditions, None)?;
        if !kept.headers {
            api.require_described(&path)?;
        }
        if place.is_directory() || path.ends_with('/') {
            let empty = api.start_object(&place, entry.size, new).await?;
            break api.finish_object(&place, empty).await?;
        }
        if path != place.path {
            api.require_seen(&place.path).await?;
        }
        let audited = api.audit(exchange.key()?, "write", &place);
        let copied = api
            .objects
            .copy((&path, &entry), &place.path, new.clone(), kept)
            .await;
        audited.close(&copied);
        match copied {
            Err(error) if attempts.repeats(error.code) => {}
            Err(error) => {
                return Err(api
                    .unmet(error::of_change(error), &request.headers, &place.path)
                    .await);
            }
            Ok(copied) => {
                api.reads.served.forget(&path, Served::ANYBODY);
                break copied;
            }
        }
    };
    let output = dto::CopyObjectOutput {
        copy_object_result: Some(dto::CopyObjectResult {
            e_tag: Some(ETag::Strong(stored.etag)),
            last_modified: Some(timestamp(stored.mtime_ns)),
            ..dto::CopyObjectResult::default()
        }),
        ..dto::CopyObjectOutput::default()
    };
    Ok(S3Response::with_headers(
        output,
        headers::shown(&stored.encryption),
    ))
}

pub(super) async fn part(
    api: &Api,
    request: S3Request<dto::UploadPartCopyInput>,
) -> Answer<dto::UploadPartCopyOutput> {
    let exchange = Exchange::of(&request.extensions);
    let input = &request.input;
    let bucket = api.bucket(exchange.key()?, &input.bucket).await?;
    let place = api.to_change(&bucket, exchange.key()?, &input.key).await?;
    let part = (input.upload_id.as_str(), part_number(input.part_number)?);
    let conditions = Conditions {
        if_match: input.copy_source_if_match.clone(),
        if_none_match: input.copy_source_if_none_match.clone(),
        if_modified_since: input.copy_source_if_modified_since.clone(),
        if_unmodified_since: input.copy_source_if_unmodified_since.clone(),
    };
    let Original {
        path,
        entry,
        was_outdated,
        ..
    } = api
        .original(&request, &input.copy_source)
        .await?
        .apart_from((&input.bucket, &input.key), &place.path)?;
    // The client has cut its ranges to the size of another version, and may have copied parts of that.
    let changed = || {
        s3_error!(
            PreconditionFailed,
            "the source has changed in the under store: start the copy again"
        )
    };
    if was_outdated && input.copy_source_range.is_some() && conditions.if_match.is_none() {
        return Err(changed());
    }
    api.require_described(&path)?;
    let range = choose(&entry, &conditions, input.copy_source_range.as_deref())?;
    let stored = match api
        .objects
        .copy_part((&path, &entry), range, &place.path, part)
        .await
    {
        Err(error) if error.code == Code::Unconfirmed => return Err(changed()),
        copied => copied.map_err(error::of_upload)?,
    };
    api.reads.served.forget(&path, Served::ANYBODY);
    let output = dto::UploadPartCopyOutput {
        copy_part_result: Some(dto::CopyPartResult {
            e_tag: Some(ETag::Strong(stored.etag)),
            last_modified: Some(timestamp(stored.mtime_ns)),
            ..dto::CopyPartResult::default()
        }),
        ..dto::UploadPartCopyOutput::default()
    };
    Ok(S3Response::with_headers(
        output,
        headers::shown(&stored.encryption),
    ))
}
