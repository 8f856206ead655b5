//! The checks of what the clients of a gateway ask of a store.

use super::{
    Pieces,
    changes::or_abort,
    verdict::{fails, require, same},
};
use crate::{
    error::Result,
    under_store::UnderStore,
    writer::{Content, NewObject, PartContent, Precondition, PropertiesFrom, StoreWriter, Upload},
};
use bytes::Bytes;
use forebay_types::{AccessChange, Code, object::Headers};
use futures::TryStreamExt as _;

fn of_client(headers: &Headers) -> PropertiesFrom<'_> {
    PropertiesFrom::Client {
        headers,
        original: None,
    }
}

pub(super) async fn whole_objects(store: &dyn UnderStore, writer: &dyn StoreWriter) -> Result<()> {
    let key = b"api/whole";
    let headers = &Headers::from([("x-amz-meta-by".to_owned(), "me".to_owned())]);
    let put = |content, condition, mark| {
        writer.put(NewObject {
            key,
            content,
            condition,
            properties: of_client(headers),
            mark: Some(mark),
            access: AccessChange::default(),
        })
    };
    let whole = || Content::Whole(Bytes::from_static(b"small"));
    let absent = Some(&Precondition::Absent);
    let first = Precondition::Version(put(whole(), absent, "m1").await?.content);
    fails(
        put(whole(), absent, "m2").await,
        Code::Stale,
        "equal bytes are a conflict",
    )?;
    let large = put(Content::Large(&Pieces), None, "m3").await?.content;
    same(
        &store.stat(key).await?.fingerprint,
        &large,
        "an upload without a condition replaces an object",
    )?;
    fails(
        put(whole(), Some(&first), "m4").await,
        Code::Stale,
        "an upload for a replaced version is refused",
    )
}

pub(super) async fn parts(store: &dyn UnderStore, writer: &dyn StoreWriter) -> Result<()> {
    let key = b"api/joined &";
    let start = async || {
        let started = writer.create_upload(key, of_client(&Headers::new())).await;
        started.map(|started| Upload::with_id(key, &started.id))
    };
    let upload = &start().await?;
    let store_it = async {
        let last = Content::Whole(Bytes::from_static(b"end"));
        let mut named = Vec::new();
        for (number, content) in [(7, last), (2, Content::Large(&Pieces))] {
            let part = writer.upload_part(upload, number, PartContent::Sent(content));
            named.insert(0, part.await?);
        }
        match writer.list_parts(upload).await {
            Err(error) if error.code == Code::Unsupported => {}
            parts => {
                let parts = parts?
                    .into_iter()
                    .map(|part| ((part.number, part.etag), part.size));
                let expected = named.iter().map(|part| (part.number, part.etag.clone()));
                require(
                    parts.eq(expected.zip([9 << 20, 3])),
                    "the parts of an upload are listed",
                )?;
                let uploads = writer.list_uploads(key).await?;
                let keys: Vec<_> = uploads.iter().map(|upload| &upload.key[..]).collect();
                same(&keys, &[key], "an incomplete upload is listed")?;
            }
        }
        writer.complete_upload(upload, &named, None).await
    };
    let made = or_abort(writer, upload, store_it).await?.version;
    same(
        &made.size,
        &((9 << 20) + 3),
        "an object has the size of its parts",
    )?;
    let end = store.read(key, made.size - 4..made.size, &made).await?;
    let end: Vec<Bytes> = end.bytes.try_collect().await?;
    same(&end.concat(), b"\x02end", "the parts are joined in order")?;
    require(
        writer.abort_upload(&start().await?).await?,
        "an upload is aborted",
    )?;
    same(
        &store.stat(key).await?.fingerprint,
        &made,
        "an aborted upload changes nothing",
    )
}
