//! Renames directories of under stores.

use crate::{
    error::Result,
    same_bytes::has_same_bytes,
    under_store::{Depth, Object, UnderStore},
    writer::{CopySource, Precondition, writer_of},
};
use forebay_types::{Code, Fingerprint, escape::MARK};
use futures::{
    StreamExt as _, TryStreamExt as _,
    future::{BoxFuture, OptionFuture, join},
    stream,
};
use std::{
    cmp::Reverse,
    future::ready,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};
use tokio::time::timeout;

/// Most objects below a directory that [`rename_directory`] copies.
pub const MAX_RENAMED: usize = 1_000;
/// How long the rest of a larger directory is listed: the program waits.
const LOOK: Duration = Duration::from_secs(2);
/// Objects that are copied or deleted at the same time.
const PARALLEL: usize = 32;

/// Deletes a marker, or a version of an object, which is an original if it comes with its copy. [`Code::Stale`]: it has changed, and stays.
type Delete<'a> = &'a (dyn Fn(Object, Option<Object>) -> BoxFuture<'a, Result<()>> + Sync);

/// An object that was copied to another key.
#[derive(Clone, Debug)]
pub struct Copied {
    pub original: Object,
    pub copy: Object,
}

/// Renames a directory. If the store can only copy objects, all are copied before the first is deleted. Both names end in `/`;
/// under the new one is nothing but, possibly, an empty directory.
///
/// Returns the copies, of which there are none if the store has renamed the directory itself.
/// `None`: there are more than [`MAX_RENAMED`] objects to copy, or one that needs parts, and nothing was changed.
/// [`Code::Unsupported`]: the store cannot copy one of them. After an error, no new copy is left.
pub async fn rename_directory(
    store: &dyn UnderStore,
    from: &[u8],
    to: &[u8],
    delete: Delete<'_>,
) -> Result<Option<Vec<Copied>>> {
    let writer = writer_of(store)?;
    if writer.rename_directory(from, to).await? {
        return Ok(Some(Vec::new()));
    }
    let mut objects = Vec::new();
    let mut pages = store.list(from, Depth::Recursive);
    while let Some(page) = pages.next().await {
        objects.extend(page?.objects);
        if objects.len() > MAX_RENAMED {
            // For `check_copyable`.
            let _unfinished = timeout(LOOK, pages.try_for_each(|_| ready(Ok(())))).await;
            return Ok(None);
        }
    }
    writer.check_copyable(from).await?;
    if objects
        .iter()
        .any(|object| object.fingerprint.size > writer.capabilities().max_copy)
    {
        return Ok(None);
    }
    // The marker of the directory itself. Those below are copied as any object.
    objects.retain(|object| object.key != from);
    // An object with content may be in its place.
    let content = [from, MARK.as_bytes()].concat();
    let has_marker = objects.iter().all(|object| object.key != content);
    let marking = OptionFuture::from(has_marker.then(|| writer.create_directory(to)));
    let copies = match join(marking, copy_all(store, &objects, from.len(), to, delete)).await {
        // Otherwise the copies keep the directory in the store.
        (Some(Err(error)), _) if objects.is_empty() => return Err(error),
        (_, Ok(copies)) => copies,
        (_, Err(error)) => {
            delete(marker(to), None).await?;
            return Err(error);
        }
    };
    if let Err(error) = delete_all(from, &copies, delete).await {
        tracing::warn!(%error, "a directory was renamed, and some of its files have the old names, too");
    }
    Ok(Some(copies))
}

/// Copies objects; `start`: where the part of their keys begins that stays. After an error, no new copy is left.
async fn copy_all(
    store: &dyn UnderStore,
    objects: &[Object],
    start: usize,
    to: &[u8],
    delete: Delete<'_>,
) -> Result<Vec<Copied>> {
    let failed = &AtomicBool::new(false);
    let copies = stream::iter(0..objects.len()).map(|at| async move {
        let object = &objects[at];
        if failed.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let key = [to, &object.key[start..]].concat();
        let copied = copy_or_find(store, object, &key).await;
        failed.fetch_or(copied.is_err(), Ordering::Relaxed);
        copied.map(|(fingerprint, is_new)| {
            let copy = Object {
                key: key.into(),
                fingerprint,
                ..object.clone()
            };
            let original = object.clone();
            Some((Copied { original, copy }, is_new))
        })
    });
    // Wait for all of them: the store may still make a copy whose request was cancelled.
    let copies: Vec<Result<_>> = copies.buffer_unordered(PARALLEL).collect().await;
    let (made, errors): (Vec<_>, Vec<_>) = copies.into_iter().partition(Result::is_ok);
    let made: Vec<_> = made.into_iter().flatten().flatten().collect();
    let Some(error) = errors.into_iter().find_map(Result::err) else {
        return Ok(made.into_iter().map(|(copied, _)| copied).collect());
    };
    // An earlier attempt may be about to delete the originals of its copies.
    for (Copied { copy, .. }, _) in made.into_iter().filter(|(_, is_new)| *is_new) {
        delete(copy, None).await?;
    }
    Err(error)
}

/// Copies an object to a key that is free, or has a copy from an earlier attempt.
/// [`Code::Stale`]: the object has changed, or the key has another one.
pub async fn copy_object(
    store: &dyn UnderStore,
    object: &Object,
    key: &[u8],
) -> Result<Fingerprint> {
    Ok(copy_or_find(store, object, key).await?.0)
}

/// Copies an object as `copy_object` does. Also returns whether this call has made the copy.
async fn copy_or_find(
    store: &dyn UnderStore,
    object: &Object,
    key: &[u8],
) -> Result<(Fingerprint, bool)> {
    let writer = writer_of(store)?;
    if is_marker(object) {
        writer.create_directory(key).await?;
        return Ok((object.fingerprint.clone(), true));
    }
    let copied = writer.copy(
        CopySource::Key(&object.key, &Precondition::Absent),
        &object.fingerprint,
        key,
    );
    match copied.await {
        Err(error) if matches!(error.code, Code::Stale | Code::Unsupported) => {
            Ok((earlier_copy(store, object, key).await?.ok_or(error)?, false))
        }
        copied => Ok((copied?.content, true)),
    }
}

/// The version under a key, if that has the bytes of an object.
pub async fn earlier_copy(
    store: &dyn UnderStore,
    object: &Object,
    key: &[u8],
) -> Result<Option<Fingerprint>> {
    match store.stat(key).await {
        Ok(there) if is_copy(store, &there, object).await? => Ok(Some(there.fingerprint)),
        Err(error) if error.code != Code::NotFound => Err(error),
        _ => Ok(None),
    }
}

/// Whether an object only says that there is a directory. Not all stores can copy it.
pub fn is_marker(object: &Object) -> bool {
    object.key.ends_with(b"/") && object.fingerprint.size == 0
}

fn marker(prefix: &[u8]) -> Object {
    Object {
        key: prefix.to_vec().into(),
        fingerprint: Fingerprint::default(),
        mtime_ns: 0,
        access: None,
    }
}

/// Whether an object has the content of another.
async fn is_copy(store: &dyn UnderStore, copy: &Object, of: &Object) -> Result<bool> {
    let ours = &copy.fingerprint;
    let theirs = &of.fingerprint;
    if ours.size != theirs.size {
        return Ok(false);
    }
    if ours.etag == theirs.etag && !ours.etag.is_empty() {
        return Ok(true);
    }
    has_same_bytes((store, &copy.key, ours), (store, &of.key, theirs)).await
}

/// Deletes a directory that was copied. What others have stored there since stays.
async fn delete_all(prefix: &[u8], copies: &[Copied], delete: Delete<'_>) -> Result<()> {
    // A hierarchical namespace removes only empty directories: files first, then markers from the deepest.
    let turn = |Copied {
                    original: object, ..
                }: &Copied| {
        is_marker(object).then(|| Reverse(object.key.split(|b| *b == b'/').count()))
    };
    let mut objects = copies.to_vec();
    objects.sort_by_cached_key(|copied| (turn(copied), copied.original.key.clone()));
    let together: Vec<_> = objects.chunk_by(|a, b| turn(a) == turn(b)).collect();
    for objects in together {
        let deletions = stream::iter(0..objects.len()).map(|at| async move {
            let Copied { original, copy } = &objects[at];
            match delete(original.clone(), Some(copy.clone())).await {
                Err(error) if error.code != Code::Stale => Err(error),
                _ => Ok(()),
            }
        });
        deletions
            .buffer_unordered(PARALLEL)
            .try_collect::<()>()
            .await?;
    }
    delete(marker(prefix), None).await
}
