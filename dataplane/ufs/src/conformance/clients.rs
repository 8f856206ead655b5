//! The checks of what the clients of a gateway ask of a store.

use super::Pieces;
use crate::{
    under_store::UnderStore,
    writer::{
        Content, NewObject, PartContent, Precondition, PropertiesFrom, StoreWriter, Upload,
        writer_for_gateway,
    },
};
use bytes::Bytes;
use forebay_types::{Code, object::Headers};
use futures::TryStreamExt as _;

/// Runs the checks of what an S3 gateway needs, if `store` offers that.
pub async fn objects(store: &dyn UnderStore) {
    if let Ok(writer) = writer_for_gateway(store) {
        whole_objects(store, writer).await;
        parts(store, writer).await;
    }
}

fn of_client(headers: &Headers) -> PropertiesFrom<'_> {
    PropertiesFrom::Client {
        headers,
        original: None,
    }
}

async fn whole_objects(store: &dyn UnderStore, writer: &dyn StoreWriter) {
    let key = b"api/whole";
    let headers = &Headers::from([("x-amz-meta-by".to_owned(), "me".to_owned())]);
    let put = |content, condition, mark| {
        writer.put(NewObject {
            key,
            content,
            condition,
            properties: of_client(headers),
            mark: Some(mark),
        })
    };
    let whole = || Content::Whole(Bytes::from_static(b"small"));
    let absent = Some(&Precondition::Absent);
    let first = Precondition::Version(
        put(whole(), absent, "m1")
            .await
            .expect("the key is free")
            .content,
    );
    let taken = put(whole(), absent, "m2")
        .await
        .expect_err("equal bytes are a conflict");
    assert_eq!(taken.code, Code::Stale);
    let large = put(Content::Large(&Pieces), None, "m3")
        .await
        .expect("it has no condition")
        .content;
    assert_eq!(
        store.stat(key).await.expect("it is there").fingerprint,
        large
    );
    let late = put(whole(), Some(&first), "m4")
        .await
        .expect_err("it was replaced");
    assert_eq!(late.code, Code::Stale);
}

async fn parts(store: &dyn UnderStore, writer: &dyn StoreWriter) {
    let key = b"api/joined &";
    let start = async || {
        let headers = Headers::new();
        let started = writer.create_upload(key, of_client(&headers)).await;
        Upload::with_id(key, &started.expect("an upload starts").id)
    };
    let upload = &start().await;
    let last = Content::Whole(Bytes::from_static(b"end"));
    let mut named = Vec::new();
    for (number, content) in [(7, last), (2, Content::Large(&Pieces))] {
        let part = writer.upload_part(upload, number, PartContent::Sent(content));
        named.insert(0, part.await.expect("it takes a part"));
    }
    match writer.list_parts(upload).await {
        Err(error) => assert_eq!(error.code, Code::Unsupported),
        Ok(parts) => {
            let parts = parts
                .into_iter()
                .map(|part| ((part.number, part.etag), part.size));
            let expected = named.iter().map(|part| (part.number, part.etag.clone()));
            assert!(parts.eq(expected.zip([9 << 20, 3])));
            let uploads = writer
                .list_uploads(key)
                .await
                .expect("it lists uploads, too");
            assert!(
                uploads.iter().map(|upload| &upload.key[..]).eq([key]),
                "{uploads:?}"
            );
        }
    }
    let made = writer
        .complete_upload(upload, &named, None)
        .await
        .expect("the parts are there")
        .version;
    let end = store
        .read(key, made.size - 4..made.size, &made)
        .await
        .expect("it is there");
    let end: Vec<Bytes> = end.bytes.try_collect().await.expect("it can be read");
    assert_eq!(
        (made.size, &end.concat()[..]),
        ((9 << 20) + 3, &b"\x02end"[..])
    );

    let aborted = writer.abort_upload(&start().await).await;
    assert!(aborted.expect("it can be aborted"));
    assert_eq!(store.stat(key).await.expect("it stays").fingerprint, made);
}
