//! The checks of a [`StoreWriter`].

use super::{Pieces, listed, pattern, read};
use crate::{
    Content, CopySource, Deletion, Leftovers, NewObject, PartContent, PropertiesFrom,
    directory::rename_directory,
    error::Result,
    object::conditions::{MAX_SMALL, PROBE_AFTER},
    under_store::{Depth, UnderStore},
    writer::{Limits, PART_SIZE, Precondition, StoreWriter},
};
use bytes::Bytes;
use forebay_types::{Code, Fingerprint, object::Receipt};

/// Runs the checks of changes, if `store` can be changed.
pub async fn writes(store: &dyn UnderStore) {
    if let Some(writer) = store.writer() {
        writing(store, writer).await;
        many_new_objects(store, writer).await;
        uploads(store, writer).await;
        large_parts(store, writer).await;
        copies(store, writer).await;
        renames(store, writer).await;
        directories_are_renamed(store, writer).await;
        directories(store, writer).await;
    }
}

/// A store that limits the number of parts takes parts that are read while they are sent.
async fn large_parts(store: &dyn UnderStore, writer: &dyn StoreWriter) {
    if writer.capabilities().limits == Limits::NONE {
        return;
    }
    let too_long = writer
        .check_key(&[b'k'; 1025])
        .expect_err("no service takes it");
    assert_eq!(too_long.code, Code::NameTooLong);
    let stored = async {
        let upload = writer
            .create_upload(b"large-parts", PropertiesFrom::Replaced)
            .await?;
        let part = writer
            .upload_part(&upload, 1, PartContent::Sent(Content::Large(&Pieces)))
            .await?;
        let version = writer
            .complete_upload(&upload, &[part], Some(&Precondition::Absent))
            .await?
            .version;
        let bytes = crate::same_bytes::read_part(store, b"large-parts", &version, 0).await?;
        writer
            .delete(b"large-parts", Deletion::Only(&version))
            .await
            .map(|()| bytes)
    };
    let bytes = stored.await.expect("a large part is stored");
    assert!(bytes == [0, 1, 2].map(|byte| vec![byte; 3 << 20]).concat());
}

/// The result of a change that must succeed.
fn made<T>(change: Result<T>) -> T {
    change.unwrap_or_else(|error| panic!("a change fails: {error}"))
}

/// The version that an upload or a copy has made.
fn stored(change: Result<Receipt>) -> Fingerprint {
    made(change).content
}

/// Panics unless a change was refused because the object is another one.
fn refused<T: std::fmt::Debug>(change: Result<T>) {
    let error = change.expect_err("the condition is not met");
    assert_eq!(error.code(), Code::Stale, "{error}");
}

/// The whole object, which must have this fingerprint in listings, too.
async fn written(store: &dyn UnderStore, key: &str, fingerprint: &Fingerprint) -> Bytes {
    let object = store.stat(key.as_bytes()).await.expect("it was written");
    assert_eq!(object.fingerprint, *fingerprint, "{key}");
    let (listed, _) = listed(store, "written/", Depth::Recursive).await;
    assert!(listed.contains(&object), "{key} is listed like that");
    match fingerprint.size {
        0 => Bytes::new(),
        size => read(store, &object, 0..size).await,
    }
}

async fn writing(store: &dyn UnderStore, writer: &dyn StoreWriter) {
    let key = "written/späce and %25+&=?#";
    let put = async |content: &'static str, condition| {
        let content = Bytes::from_static(content.as_bytes());
        writer
            .put(NewObject::new(key.as_bytes(), content, &condition))
            .await
    };
    let first = stored(put("first", Precondition::Absent).await);
    assert_eq!(written(store, key, &first).await, "first");
    refused(put("other", Precondition::Absent).await);
    let second = stored(put("", Precondition::Version(first.clone())).await);
    assert_eq!(written(store, key, &second).await, "");
    refused(put("other", Precondition::Version(first.clone())).await);
    refused(writer.delete(key.as_bytes(), Deletion::Only(&first)).await);
    assert_eq!(written(store, key, &second).await, "");
    for _ in 0..2 {
        made(writer.delete(key.as_bytes(), Deletion::Only(&second)).await);
    }
    let gone = store
        .stat(key.as_bytes())
        .await
        .expect_err("it was deleted");
    assert_eq!(gone.code(), Code::NotFound, "{gone}");
    refused(put("other", Precondition::Version(second)).await);
}

/// None is overwritten, whatever a probe has found out about the store.
async fn many_new_objects(store: &dyn UnderStore, writer: &dyn StoreWriter) {
    let other = pattern(MAX_SMALL, 0);
    for number in 0..PROBE_AFTER + 4 {
        let key = format!("written/new-{number}");
        let put = |content| {
            writer.put(NewObject::new(
                key.as_bytes(),
                content,
                &Precondition::Absent,
            ))
        };
        let first = stored(put("first".into()).await);
        refused(put(other.clone()).await);
        assert_eq!(written(store, &key, &first).await, "first");
        made(writer.delete(key.as_bytes(), Deletion::Only(&first)).await);
    }
}

async fn uploads(store: &dyn UnderStore, writer: &dyn StoreWriter) {
    let key = "written/in/parts";
    let content = |number: u8, size: u64| Bytes::from(vec![number; size as usize]);
    let upload = made(
        writer
            .create_upload(key.as_bytes(), PropertiesFrom::Replaced)
            .await,
    );
    let last = writer.upload_part(&upload, 2, content(2, 70_000).into());
    let first = writer.upload_part(&upload, 1, content(1, PART_SIZE).into());
    let (last, first) = made(futures::try_join!(last, first));
    let (mut nothing, _) = listed(store, "written/", Depth::Recursive).await;
    // A file system has the directory of the upload, which a union lists as a marker.
    nothing.retain(|object| object.key != "written/in/");
    assert_eq!(nothing, [], "an upload shows when it is finished");
    let parts = [first, last];
    let finished = writer
        .complete_upload(&upload, &parts, Some(&Precondition::Absent))
        .await;
    let finished = made(finished).version;
    let bytes = written(store, key, &finished).await;
    assert_eq!(bytes.len() as u64, PART_SIZE + 70_000);
    assert!(
        bytes
            .iter()
            .zip(0..)
            .all(|(b, at)| *b == 1 + u8::from(at >= PART_SIZE))
    );
    let upload = made(
        writer
            .create_upload(key.as_bytes(), PropertiesFrom::Replaced)
            .await,
    );
    let part = made(writer.upload_part(&upload, 1, content(3, 5).into()).await);
    refused(
        writer
            .complete_upload(&upload, &[part], Some(&Precondition::Absent))
            .await,
    );
    for _ in 0..2 {
        made(writer.abort_upload(&upload).await);
    }
    assert_eq!(written(store, key, &finished).await, bytes);
}

async fn copies(store: &dyn UnderStore, writer: &dyn StoreWriter) {
    let (from, to) = ("written/from ü+%", "written/to");
    let content = Bytes::from_static(b"copied");
    let put = writer.put(NewObject::new(
        from.as_bytes(),
        content,
        &Precondition::Absent,
    ));
    let source = stored(put.await);
    let copy = async |expected: &Fingerprint| {
        let (from, to) = (from.as_bytes(), to.as_bytes());
        writer
            .copy(CopySource::Key(from, &Precondition::Absent), expected, to)
            .await
    };
    let other = Fingerprint {
        etag: "\"other\"".to_owned(),
        ..source.clone()
    };
    refused(copy(&other).await);
    let copied = stored(copy(&source).await);
    assert_eq!(written(store, to, &copied).await, "copied");
    let (content, version) = (Bytes::from_static(b"other"), Precondition::Version(copied));
    let other = stored(
        writer
            .put(NewObject::new(to.as_bytes(), content, &version))
            .await,
    );
    refused(copy(&source).await);
    assert_eq!(written(store, to, &other).await, "other");
}

async fn renames(store: &dyn UnderStore, writer: &dyn StoreWriter) {
    let put = async |key: &'static str| {
        let content = Bytes::from_static(key.as_bytes());
        stored(
            writer
                .put(NewObject::new(
                    key.as_bytes(),
                    content,
                    &Precondition::Absent,
                ))
                .await,
        )
    };
    let (first, second) = (put("written/1").await, put("written/2").await);
    let rename = async |expected: &Fingerprint, condition| {
        writer
            .rename(b"written/1", expected, b"written/2", &condition)
            .await
    };
    refused(rename(&first, Precondition::Absent).await);
    refused(rename(&second, Precondition::Version(second.clone())).await);
    let moved = made(rename(&first, Precondition::Version(second.clone())).await);
    assert_eq!(written(store, "written/2", &moved).await, "written/1");
    let gone = store
        .stat(b"written/1")
        .await
        .expect_err("it has another name");
    assert_eq!(gone.code(), Code::NotFound, "{gone}");
}

async fn directories_are_renamed(store: &dyn UnderStore, writer: &dyn StoreWriter) {
    for key in ["written/old/1", "written/old/in/2"] {
        let content = Bytes::from_static(key.as_bytes());
        let put = writer.put(NewObject::new(
            key.as_bytes(),
            content,
            &Precondition::Absent,
        ));
        made(put.await);
    }
    made(writer.create_directory(b"written/old/empty/").await);
    made(writer.create_directory(b"written/new/").await);
    let delete = |it: crate::Object, _| {
        futures::FutureExt::boxed(async move {
            writer
                .delete(&it.key, Deletion::Only(&it.fingerprint))
                .await
        })
    };
    assert!(
        made(rename_directory(store, b"written/old/", b"written/new/", &delete).await).is_some()
    );
    let there = async |prefix: &[u8]| made(store.has_directory(prefix).await);
    assert!(!there(b"written/old/").await && there(b"written/new/empty/").await);
    let (listed, _) = listed(store, "written/new/", Depth::Recursive).await;
    for (key, content) in [
        ("written/new/1", "written/old/1"),
        ("written/new/in/2", "written/old/in/2"),
    ] {
        let object = listed.iter().find(|object| object.key == key);
        let object = object.expect("it is under the new name");
        assert_eq!(written(store, key, &object.fingerprint).await, content);
    }
}

async fn directories(store: &dyn UnderStore, writer: &dyn StoreWriter) {
    let prefix = b"written/dir/";
    let there = async || store.has_directory(prefix).await.expect("it can be asked");
    for _ in 0..2 {
        made(writer.create_directory(prefix).await);
        assert!(there().await);
    }
    let (_, shown) = listed(store, "written/", Depth::Directory).await;
    assert!(shown.iter().any(|shown| shown == &prefix[..]));
    for _ in 0..2 {
        made(writer.remove_directory(prefix, Leftovers::Delete).await);
        assert!(!there().await);
    }
}
