//! The tags of objects. They are not cached.

use super::{
    Answer, Api,
    target::{no_such_key, require_null},
};
use crate::{
    error,
    front::{Exchange, parameters},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::{S3Request, S3Response, S3Result, dto, s3_error};
use std::collections::HashSet;

/// Most tags of an object, and most characters of a key and of a value.
const MAX_TAGS: usize = 10;
const MAX_KEY: usize = 128;
const MAX_VALUE: usize = 256;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');

/// Reads a query string.
pub(super) fn decode(query: &str) -> Vec<dto::Tag> {
    parameters(query)
        .map(|[key, value]| dto::Tag {
            key: Some(key.into()),
            value: Some(value.into()),
        })
        .collect()
}

/// The reverse, within the limits of S3.
pub(super) fn encode(tags: &[dto::Tag]) -> S3Result<String> {
    if tags.len() > MAX_TAGS {
        return Err(error::custom(
            "BadRequest",
            http::StatusCode::BAD_REQUEST,
            format!("an object may have {MAX_TAGS} tags"),
        ));
    }
    let (mut keys, mut pairs) = (HashSet::new(), Vec::new());
    for tag in tags {
        let [key, value] = [&tag.key, &tag.value].map(|text| text.as_deref().unwrap_or_default());
        if !(1..=MAX_KEY).contains(&key.chars().count())
            || value.chars().count() > MAX_VALUE
            || !keys.insert(key)
        {
            return Err(s3_error!(
                InvalidTag,
                "a tag needs a key of its own with up to {MAX_KEY} characters, and a value with up to {MAX_VALUE}"
            ));
        }
        pairs.push(format!(
            "{}={}",
            utf8_percent_encode(key, ESCAPED),
            utf8_percent_encode(value, ESCAPED)
        ));
    }
    Ok(pairs.join("&"))
}

pub(super) async fn get(
    api: &Api,
    request: S3Request<dto::GetObjectTaggingInput>,
) -> Answer<dto::GetObjectTaggingOutput> {
    let (caller, input) = (Exchange::of(&request.extensions).key()?, request.input);
    require_null(input.version_id.as_deref())?;
    let bucket = api.bucket(caller, &input.bucket).await?;
    let (place, mut tag_set) = (
        bucket.place(&input.key, false).map_err(|_| no_such_key())?,
        Vec::new(),
    );
    if place.is_directory() {
        api.object(&bucket, caller, &input.key).await?;
    } else {
        tag_set = decode(&api.objects.tags(&place.path).await.map_err(error::from)?);
    }
    Ok(S3Response::new(dto::GetObjectTaggingOutput {
        tag_set,
        version_id: None,
    }))
}

async fn set(
    api: &Api,
    exchange: &Exchange,
    (bucket, key): (&str, &str),
    tags: &[dto::Tag],
) -> S3Result<()> {
    let bucket = api.bucket(exchange.key()?, bucket).await?;
    let place = api.to_change(&bucket, exchange.key()?, key).await?;
    if place.is_directory() {
        return Err(s3_error!(
            NotImplemented,
            "a key that ends in '/' is a directory, and takes no tags"
        ));
    }
    api.objects
        .set_tags(&place.path, encode(tags)?)
        .await
        .map_err(error::from)
}

pub(super) async fn put(
    api: &Api,
    request: S3Request<dto::PutObjectTaggingInput>,
) -> Answer<dto::PutObjectTaggingOutput> {
    let (exchange, input) = (Exchange::of(&request.extensions), request.input);
    require_null(input.version_id.as_deref())?;
    set(
        api,
        exchange,
        (&input.bucket, &input.key),
        &input.tagging.tag_set,
    )
    .await?;
    Ok(S3Response::new(dto::PutObjectTaggingOutput::default()))
}

pub(super) async fn delete(
    api: &Api,
    request: S3Request<dto::DeleteObjectTaggingInput>,
) -> Answer<dto::DeleteObjectTaggingOutput> {
    let (exchange, input) = (Exchange::of(&request.extensions), request.input);
    require_null(input.version_id.as_deref())?;
    set(api, exchange, (&input.bucket, &input.key), &[]).await?;
    Ok(S3Response::new(dto::DeleteObjectTaggingOutput::default()))
}
