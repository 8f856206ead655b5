//! The checks of a [`StoreWriter`].

use super::{
    Pieces,
    listing::listed,
    reading::{pattern, read_all},
    verdict::{fails, require, same},
};
use crate::{
    Content, CopySource, Deletion, Leftovers, NewObject, PartContent, PropertiesFrom,
    directory::rename_directory,
    error::Result,
    object::conditions::{MAX_SMALL, PROBE_AFTER},
    under_store::{Depth, UnderStore},
    writer::{Limits, PART_SIZE, Precondition, StoreWriter, Upload},
};
use Precondition::{Absent, Version};
use bytes::Bytes;
use forebay_types::{Code, Fingerprint};

/// Stores an object, and returns its version.
pub(super) async fn put(
    writer: &dyn StoreWriter,
    key: &str,
    content: impl Into<Bytes>,
    condition: Precondition,
) -> Result<Fingerprint> {
    let object = NewObject::new(key.as_bytes(), content.into(), &condition);
    Ok(writer.put(object).await?.content)
}

/// Runs the steps of an upload, and aborts it if they fail.
pub(super) async fn or_abort<T>(
    writer: &dyn StoreWriter,
    upload: &Upload,
    steps: impl Future<Output = Result<T>>,
) -> Result<T> {
    let mut result = steps.await;
    if let Err(error) = &mut result
        && writer.abort_upload(upload).await.is_err()
    {
        error
            .message
            .insert_str(0, "an incomplete upload stays in the store; ");
    }
    result
}

/// Fails unless a change was refused because the object is another one.
fn refused<T>(change: Result<T>) -> Result<()> {
    fails(
        change,
        Code::Stale,
        "a change is refused if its condition does not hold",
    )
}

/// Fails unless an object has this version, also in listings, and this content.
pub(super) async fn written(
    store: &dyn UnderStore,
    key: &str,
    version: &Fingerprint,
    content: impl AsRef<[u8]>,
) -> Result<()> {
    let object = store.stat(key.as_bytes()).await?;
    same(
        &object.fingerprint,
        version,
        &format!("'{key}' has the version that was written"),
    )?;
    let (listed, _) = listed(store, "written/", Depth::Recursive).await?;
    require(
        listed.contains(&object),
        &format!("'{key}' is listed right after it was written"),
    )?;
    require(
        read_all(store, &object).await? == content.as_ref(),
        &format!("'{key}' has the bytes that were written"),
    )
}

/// A store that limits the number of parts takes parts that are read while they are sent.
pub(super) async fn large_parts(store: &dyn UnderStore, writer: &dyn StoreWriter) -> Result<()> {
    if writer.capabilities().limits == Limits::NONE {
        return Ok(());
    }
    fails(
        writer.check_key(&[b'k'; 1025]),
        Code::NameTooLong,
        "a key of 1,025 bytes is refused",
    )?;
    let key = b"large-parts";
    let upload = writer.create_upload(key, PropertiesFrom::Replaced).await?;
    let content = PartContent::Sent(Content::Large(&Pieces));
    let store_it = async {
        let parts = [writer.upload_part(&upload, 1, content).await?];
        writer.complete_upload(&upload, &parts, Some(&Absent)).await
    };
    let version = or_abort(writer, &upload, store_it).await?.version;
    let bytes = crate::same_bytes::read_part(store, key, &version, 0).await?;
    writer.delete(key, Deletion::Only(&version)).await?;
    let sent = [0, 1, 2].map(|byte| vec![byte; 3 << 20]).concat();
    require(
        bytes == sent,
        "a streamed part has the bytes that were sent",
    )
}

pub(super) async fn writing(store: &dyn UnderStore, writer: &dyn StoreWriter) -> Result<()> {
    let key = "written/späce and %25+&=?#";
    let first = put(writer, key, "first", Absent).await?;
    written(store, key, &first, "first").await?;
    refused(put(writer, key, "other", Absent).await)?;
    let second = put(writer, key, "", Version(first.clone())).await?;
    written(store, key, &second, "").await?;
    refused(put(writer, key, "other", Version(first.clone())).await)?;
    refused(writer.delete(key.as_bytes(), Deletion::Only(&first)).await)?;
    written(store, key, &second, "").await?;
    for _ in 0..2 {
        writer
            .delete(key.as_bytes(), Deletion::Only(&second))
            .await?;
    }
    fails(
        store.stat(key.as_bytes()).await,
        Code::NotFound,
        "a deleted object is gone",
    )?;
    refused(put(writer, key, "other", Version(second)).await)
}

/// None is overwritten, whatever a probe has found out about the store.
pub(super) async fn many_new_objects(
    store: &dyn UnderStore,
    writer: &dyn StoreWriter,
) -> Result<()> {
    let other = pattern(MAX_SMALL, 0);
    for number in 0..PROBE_AFTER + 4 {
        let key = format!("written/new-{number}");
        let first = put(writer, &key, "first", Absent).await?;
        refused(put(writer, &key, other.clone(), Absent).await)?;
        written(store, &key, &first, "first").await?;
        writer
            .delete(key.as_bytes(), Deletion::Only(&first))
            .await?;
    }
    Ok(())
}

pub(super) async fn uploads(store: &dyn UnderStore, writer: &dyn StoreWriter) -> Result<()> {
    let key = "written/in/parts";
    let content = |number: u8, size: u64| Bytes::from(vec![number; size as usize]);
    let start = || writer.create_upload(key.as_bytes(), PropertiesFrom::Replaced);
    let upload = start().await?;
    let store_it = async {
        let last = writer.upload_part(&upload, 2, content(2, 70_000).into());
        let first = writer.upload_part(&upload, 1, content(1, PART_SIZE).into());
        let (last, first) = futures::try_join!(last, first)?;
        let (mut nothing, _) = listed(store, "written/", Depth::Recursive).await?;
        // A file system has the directory of the upload, which a union lists as a marker.
        nothing.retain(|object| object.key != "written/in/");
        same(&nothing, &[], "an upload shows only when it is complete")?;
        writer
            .complete_upload(&upload, &[first, last], Some(&Absent))
            .await
    };
    let finished = or_abort(writer, &upload, store_it).await?.version;
    let bytes = [content(1, PART_SIZE), content(2, 70_000)].concat();
    written(store, key, &finished, &bytes).await?;
    let upload = start().await?;
    let give_up = async {
        let parts = [writer.upload_part(&upload, 1, content(3, 5).into()).await?];
        refused(writer.complete_upload(&upload, &parts, Some(&Absent)).await)?;
        writer.abort_upload(&upload).await
    };
    or_abort(writer, &upload, give_up).await?;
    writer.abort_upload(&upload).await?;
    written(store, key, &finished, &bytes).await
}

pub(super) async fn copies(store: &dyn UnderStore, writer: &dyn StoreWriter) -> Result<()> {
    let from = "written/from ü+%";
    let to = "written/to";
    let source = put(writer, from, "copied", Absent).await?;
    let copy = async |expected: &Fingerprint| {
        let from = CopySource::Key(from.as_bytes(), &Absent);
        writer.copy(from, expected, to.as_bytes()).await
    };
    let other = Fingerprint {
        etag: "\"other\"".to_owned(),
        ..source.clone()
    };
    refused(copy(&other).await)?;
    let copied = copy(&source).await?.content;
    written(store, to, &copied, "copied").await?;
    let other = put(writer, to, "other", Version(copied)).await?;
    refused(copy(&source).await)?;
    written(store, to, &other, "other").await
}

pub(super) async fn renames(store: &dyn UnderStore, writer: &dyn StoreWriter) -> Result<()> {
    let first = put(writer, "written/1", "written/1", Absent).await?;
    let second = put(writer, "written/2", "written/2", Absent).await?;
    let rename = async |expected: &Fingerprint, condition| {
        writer
            .rename(b"written/1", expected, b"written/2", &condition)
            .await
    };
    refused(rename(&first, Absent).await)?;
    refused(rename(&second, Version(second.clone())).await)?;
    let moved = rename(&first, Version(second.clone())).await?;
    written(store, "written/2", &moved, "written/1").await?;
    fails(
        store.stat(b"written/1").await,
        Code::NotFound,
        "the old name is gone",
    )
}

pub(super) async fn directories_are_renamed(
    store: &dyn UnderStore,
    writer: &dyn StoreWriter,
) -> Result<()> {
    for key in ["written/old/1", "written/old/in/2"] {
        put(writer, key, key, Absent).await?;
    }
    writer.create_directory(b"written/old/empty/").await?;
    writer.create_directory(b"written/new/").await?;
    let delete = |it: crate::Object, _| {
        futures::FutureExt::boxed(async move {
            if crate::is_marker(&it) {
                return writer.remove_directory(&it.key, Leftovers::Delete).await;
            }
            writer
                .delete(&it.key, Deletion::Only(&it.fingerprint))
                .await
        })
    };
    let renamed = rename_directory(store, b"written/old/", b"written/new/", &delete).await?;
    require(renamed.is_some(), "a directory is renamed")?;
    require(
        !store.has_directory(b"written/old/").await?,
        "the old directory is gone",
    )?;
    require(
        store.has_directory(b"written/new/empty/").await?,
        "an empty directory moves along",
    )?;
    for name in ["1", "in/2"] {
        let key = format!("written/new/{name}");
        let version = store.stat(key.as_bytes()).await?.fingerprint;
        written(store, &key, &version, format!("written/old/{name}")).await?;
    }
    Ok(())
}

pub(super) async fn directories(store: &dyn UnderStore, writer: &dyn StoreWriter) -> Result<()> {
    let prefix = b"written/dir/";
    for _ in 0..2 {
        writer.create_directory(prefix).await?;
        require(
            store.has_directory(prefix).await?,
            "an empty directory exists",
        )?;
    }
    let (_, shown) = listed(store, "written/", Depth::Directory).await?;
    require(
        shown.iter().any(|shown| shown == &prefix[..]),
        "an empty directory is listed",
    )?;
    for _ in 0..2 {
        writer.remove_directory(prefix, Leftovers::Delete).await?;
        require(
            !store.has_directory(prefix).await?,
            "a removed directory is gone",
        )?;
    }
    Ok(())
}
