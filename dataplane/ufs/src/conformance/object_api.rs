//! The checks of an [`ObjectApi`].

use super::Pieces;
use crate::{
    object_api::{Content, Headers, NewObject, ObjectApi, UploadId},
    under_store::UnderStore,
    writer::Precondition,
};
use bytes::Bytes;
use forebay_types::Code;
use futures::TryStreamExt as _;

/// Runs the checks of what an S3 gateway needs, if `store` offers that.
pub async fn objects(store: &dyn UnderStore) {
    if let Some(api) = store.writer().and_then(|writer| writer.object_api()) {
        whole_objects(store, api).await;
        parts(store, api).await;
    }
}

async fn whole_objects(store: &dyn UnderStore, api: &dyn ObjectApi) {
    let (key, small) = (b"api/whole", Bytes::from_static(b"small"));
    let headers = &Headers::from([("x-amz-meta-by".to_owned(), "me".to_owned())]);
    let put = |content, condition, mark| {
        api.put_object(NewObject {
            key,
            content,
            headers,
            condition,
            mark,
            original: None,
        })
    };
    let (whole, absent) = (Content::Whole(&small), Some(&Precondition::Absent));
    let first = Precondition::Version(
        put(whole, absent, "m1")
            .await
            .expect("the key is free")
            .content,
    );
    let taken = put(whole, absent, "m2")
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
    let late = put(whole, Some(&first), "m4")
        .await
        .expect_err("it was replaced");
    assert_eq!(late.code, Code::Stale);
}

async fn parts(store: &dyn UnderStore, api: &dyn ObjectApi) {
    let (key, last) = (b"api/joined &", Bytes::from_static(b"end"));
    let id = &api
        .start_parts(key, &Headers::new())
        .await
        .expect("an upload starts");
    let (upload, mut named) = (UploadId { key, id }, Vec::new());
    for (number, content) in [(7, Content::Whole(&last)), (2, Content::Large(&Pieces))] {
        let etag = api
            .put_part(upload, number, content)
            .await
            .expect("it takes a part")
            .content
            .etag;
        named.insert(0, (number, etag));
    }
    match api.list_parts(upload).await {
        Err(error) => assert_eq!(error.code, Code::Unsupported),
        Ok(parts) => {
            let parts = parts
                .into_iter()
                .map(|part| ((part.number, part.etag), part.size));
            assert!(parts.eq(named.iter().cloned().zip([9 << 20, 3])));
            let uploads = api.list_uploads(key).await.expect("it lists uploads, too");
            assert!(
                uploads.iter().map(|upload| &upload.key[..]).eq([key]),
                "{uploads:?}"
            );
        }
    }
    let (made, _) = api
        .join_parts(upload, &named, None)
        .await
        .expect("the parts are there");
    let end = store
        .read(key, made.size - 4..made.size, &made)
        .await
        .expect("it is there");
    let end: Vec<Bytes> = end.bytes.try_collect().await.expect("it can be read");
    assert_eq!(
        (made.size, &end.concat()[..]),
        ((9 << 20) + 3, &b"\x02end"[..])
    );

    let id = &api
        .start_parts(key, &Headers::new())
        .await
        .expect("an upload starts");
    api.drop_parts(UploadId { key, id })
        .await
        .expect("it can be aborted");
    assert_eq!(store.stat(key).await.expect("it stays").fingerprint, made);
}
