//! `DeleteObject` and `DeleteObjects`.

use super::{
    Answer, Api,
    target::{require_null, require_writable},
};
use crate::{
    access::{Key, bucket::Bucket},
    error,
    front::Exchange,
};
use futures::{FutureExt as _, StreamExt as _, stream};
use s3s::{S3ErrorCode, S3Request, S3Response, S3Result, dto, s3_error};

const MAX_KEYS: usize = 1_000;
/// Keys of a request that are deleted at the same time.
const AT_ONCE: usize = 64;

async fn delete(
    api: &Api,
    (bucket, caller): (&Bucket, &Key),
    object: &dto::ObjectIdentifier,
) -> S3Result<()> {
    require_null(object.version_id.as_deref())?;
    if object.e_tag.is_some() || object.size.is_some() || object.last_modified_time.is_some() {
        return Err(conditional());
    }
    let place = match api.to_change(bucket, caller, &object.key).await {
        // No object can have this key.
        Err(refusal) if *refusal.code() == S3ErrorCode::InvalidArgument => return Ok(()),
        place => place?,
    };
    if place.is_top() {
        return Ok(());
    }
    api.require_seen(&place.path).await?;
    let entry = api.audit(caller, "delete", &place);
    let removed = api.objects.remove(&place.path, &place.window.path).await;
    entry.close(&removed);
    removed.map_err(error::from)
}

fn conditional() -> s3s::S3Error {
    s3_error!(NotImplemented, "a deletion takes no conditions")
}

pub(super) async fn one(
    api: &Api,
    request: S3Request<dto::DeleteObjectInput>,
) -> Answer<dto::DeleteObjectOutput> {
    let caller = Exchange::of(&request.extensions).key()?;
    let input = request.input;
    let bucket = api.bucket(caller, &input.bucket).await?;
    if input.if_match.is_some() {
        return Err(conditional());
    }
    let object = dto::ObjectIdentifier {
        key: input.key,
        version_id: input.version_id,
        ..dto::ObjectIdentifier::default()
    };
    delete(api, (&bucket, caller), &object).await?;
    Ok(S3Response::new(dto::DeleteObjectOutput::default()))
}

pub(super) async fn many(
    api: &Api,
    request: S3Request<dto::DeleteObjectsInput>,
) -> Answer<dto::DeleteObjectsOutput> {
    let caller = Exchange::of(&request.extensions).key()?;
    let input = request.input;
    let bucket = &api.bucket(caller, &input.bucket).await?;
    require_writable(caller)?;
    if input.delete.objects.len() > MAX_KEYS {
        return Err(s3_error!(
            MalformedXML,
            "one request deletes at most {MAX_KEYS} keys"
        ));
    }
    let deletions = input.delete.objects.into_iter().map(|object| {
        async move { (delete(api, (bucket, caller), &object).await, object) }.boxed()
    });
    let mut outcomes = stream::iter(deletions.collect::<Vec<_>>()).buffered(AT_ONCE);
    let mut deleted = Vec::new();
    let mut errors = Vec::new();
    while let Some((outcome, object)) = outcomes.next().await {
        let key = Some(object.key);
        let version_id = object.version_id;
        match outcome {
            Ok(()) if input.delete.quiet == Some(true) => {}
            Ok(()) => deleted.push(dto::DeletedObject {
                key,
                version_id,
                ..dto::DeletedObject::default()
            }),
            Err(error) => errors.push(dto::Error {
                code: Some(error.code().as_str().to_owned()),
                key,
                message: error.message().map(str::to_owned),
                version_id,
            }),
        }
    }
    Ok(S3Response::new(dto::DeleteObjectsOutput {
        deleted: Some(deleted),
        errors: Some(errors),
        ..dto::DeleteObjectsOutput::default()
    }))
}
