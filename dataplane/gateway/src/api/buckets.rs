//! The operations on buckets. Only a key that has the whole tree can create and delete them.

use super::{Answer, Api, list::owner, target::require_writable, timestamp};
use crate::{access::Key, error, front::Exchange};
use forebay_proto::v1::ListKeysRequest;
use s3s::{S3ErrorCode, S3Request, S3Response, S3Result, dto, s3_error};
use std::collections::BTreeSet;

/// Most buckets of a page.
const MAX_PAGE: usize = 10_000;

fn require_tree(caller: &Key) -> S3Result<()> {
    require_writable(caller)?;
    let claims = || {
        s3_error!(
            AccessDenied,
            "a bucket is a claim: create or delete a Dataset or a claim instead"
        )
    };
    caller.tenant.tree.as_ref().map(drop).ok_or_else(claims)
}

pub(super) async fn head(
    api: &Api,
    request: S3Request<dto::HeadBucketInput>,
) -> Answer<dto::HeadBucketOutput> {
    api.bucket(
        Exchange::of(&request.extensions).key()?,
        &request.input.bucket,
    )
    .await?;
    Ok(S3Response::new(dto::HeadBucketOutput {
        bucket_region: request.region.map(|region| region.as_str().to_owned()),
        ..dto::HeadBucketOutput::default()
    }))
}

/// A bucket is in whatever region the client has signed for.
pub(super) async fn location(
    api: &Api,
    request: S3Request<dto::GetBucketLocationInput>,
) -> Answer<dto::GetBucketLocationOutput> {
    api.bucket(
        Exchange::of(&request.extensions).key()?,
        &request.input.bucket,
    )
    .await?;
    let region = request
        .region
        .filter(|region| region.as_str() != "us-east-1");
    Ok(S3Response::new(dto::GetBucketLocationOutput {
        location_constraint: region.map(|region| region.as_str().to_owned().into()),
    }))
}

/// Versioning is off, as far as a client can use it.
pub(super) async fn versioning(
    api: &Api,
    request: S3Request<dto::GetBucketVersioningInput>,
) -> Answer<dto::GetBucketVersioningOutput> {
    api.bucket(
        Exchange::of(&request.extensions).key()?,
        &request.input.bucket,
    )
    .await?;
    Ok(S3Response::new(dto::GetBucketVersioningOutput::default()))
}

/// Succeeds for a bucket that exists, as S3 does in `us-east-1`. Clients such as rclone send it before they write.
pub(super) async fn create(
    api: &Api,
    request: S3Request<dto::CreateBucketInput>,
) -> Answer<dto::CreateBucketOutput> {
    let (caller, name) = (
        Exchange::of(&request.extensions).key()?,
        &request.input.bucket,
    );
    match api.bucket(caller, name).await {
        Err(error) if *error.code() == S3ErrorCode::NoSuchBucket => {
            require_tree(caller)?;
            if !s3s::path::check_bucket_name(name) {
                return Err(s3_error!(
                    InvalidBucketName,
                    "use 3 to 63 lower-case letters, digits, '.' and '-'"
                ));
            }
            api.objects
                .create_directory(&format!("/{name}"))
                .await
                .map_err(error::from)?;
        }
        found => drop(found?),
    }
    Ok(S3Response::new(dto::CreateBucketOutput::default()))
}

pub(super) async fn delete(
    api: &Api,
    request: S3Request<dto::DeleteBucketInput>,
) -> Answer<dto::DeleteBucketOutput> {
    let (caller, name) = (
        Exchange::of(&request.extensions).key()?,
        &request.input.bucket,
    );
    let bucket = api.bucket(caller, name).await?;
    require_tree(caller)?;
    let path = format!("/{name}");
    if !bucket.windows("").all(|window| window.path == path) {
        return Err(s3_error!(AccessDenied, "the bucket is that of a mount"));
    }
    let any = ListKeysRequest {
        path: path.clone().into(),
        is_for_writer: true,
        ..ListKeysRequest::default()
    };
    if api
        .objects
        .list(any)
        .await
        .map_err(error::from)?
        .is_truncated
    {
        return Err(s3_error!(
            BucketNotEmpty,
            "the bucket has objects: delete them first"
        ));
    }
    api.objects
        .remove(&format!("{path}/"), "/")
        .await
        .map_err(error::from)?;
    api.objects.catch_up().await.map_err(error::from)?;
    Ok(S3Response::new(dto::DeleteBucketOutput::default()))
}

/// The names of top-level directories after a name, until there are more than `limit`.
async fn directories(api: &Api, prefix: &str, after: &str, limit: usize) -> S3Result<Vec<String>> {
    let mut request = ListKeysRequest {
        path: "/".into(),
        prefix: prefix.to_owned().into(),
        delimiter: "/".into(),
        after: after.to_owned().into(),
        limit: u32::MAX,
        ..ListKeysRequest::default()
    };
    let mut names = Vec::new();
    loop {
        let page = api
            .objects
            .list(request.clone())
            .await
            .map_err(error::from)?;
        let directories = page.entries.iter().filter(|entry| entry.is_prefix);
        names.extend(directories.map(|entry| String::from_utf8_lossy(&entry.key).into_owned()));
        match page.entries.last() {
            Some(last) if page.is_truncated && names.len() <= limit => {
                request.after = last.key.clone();
            }
            _ => return Ok(names),
        }
    }
}

pub(super) async fn list(
    api: &Api,
    request: S3Request<dto::ListBucketsInput>,
) -> Answer<dto::ListBucketsOutput> {
    let (caller, input) = (Exchange::of(&request.extensions).key()?, request.input);
    let (prefix, after) = (
        input.prefix.clone().unwrap_or_default(),
        input.continuation_token.unwrap_or_default(),
    );
    let limit = input
        .max_buckets
        .map_or(MAX_PAGE, |asked| (asked.max(1) as usize).min(MAX_PAGE));
    // With a final `/`, as a listing has directories.
    let mut names: BTreeSet<_> = caller
        .tenant
        .buckets
        .keys()
        .map(|name| format!("{name}/"))
        .collect();
    if caller.tenant.tree.is_some() && !prefix.contains('/') {
        names.extend(directories(api, &prefix, &after, limit).await?);
    }
    names.retain(|name| name.starts_with(&prefix) && *name > after);
    let buckets = names.iter().take(limit).map(|name| dto::Bucket {
        name: Some(name.trim_end_matches('/').to_owned()),
        creation_date: Some(timestamp(0)),
        ..dto::Bucket::default()
    });
    Ok(S3Response::new(dto::ListBucketsOutput {
        buckets: Some(buckets.collect()),
        continuation_token: names
            .iter()
            .nth(limit - 1)
            .filter(|_| names.len() > limit)
            .cloned(),
        owner: Some(owner(caller)),
        prefix: input.prefix,
    }))
}
