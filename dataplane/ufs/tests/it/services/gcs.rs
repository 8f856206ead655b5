use super::server::{Answer, Server};
use forebay_types::{Code, Fingerprint};
use forebay_ufs::{Depth, UnderStore};
use futures::TryStreamExt as _;

const LISTING: Answer = (
    200,
    "",
    "<ListBucketResult><KeyCount>2</KeyCount>\
     <Contents><Key>composite</Key><Generation>7</Generation><ETag>\"-a\"</ETag><Size>3</Size></Contents>\
     <Contents><Key>plain</Key><Generation>8</Generation><ETag>\"900150983cd24fb0d6963f7d28e17f72\"</ETag><Size>3</Size></Contents>\
     </ListBucketResult>",
);

async fn versions(server: &Server, store: &dyn UnderStore) -> Vec<Fingerprint> {
    let list = store.list(b"", Depth::Directory).try_collect::<Vec<_>>();
    let pages = server.expect(&[("GET", LISTING)], list).await.0;
    let objects = pages.expect("it is a listing").remove(0).objects;
    objects.into_iter().map(|it| it.fingerprint).collect()
}

#[tokio::test]
async fn a_frozen_composite_object_outlasts_a_change_of_its_metadata() {
    let server = Server::start().await;
    let store = server.open("gs://b", "anonymous=true frozen=v1");
    let frozen = versions(&server, &*store).await;
    let live = versions(&server, &*server.open("gs://b", "anonymous=true")).await;
    assert_eq!((live[0].etag.as_str(), &live[1]), ("\"-a\"", &frozen[1]));

    let read = async |version| {
        let body = store.read(b"composite", 0..3, version).await?;
        body.bytes
            .try_collect::<Vec<_>>()
            .await
            .map(|it| it.concat())
    };
    let relabelled = (200, "etag: \"-b\"|x-goog-generation: 7", "old");
    let replaced = (200, "etag: \"-c\"|x-goog-generation: 9", "new");
    let earlier = "GET /b/composite?generation=7";
    for script in [
        &[("GET", relabelled)][..],
        &[("GET", replaced), (earlier, relabelled)],
    ] {
        assert_eq!(
            server.expect(script, read(&frozen[0])).await.0.unwrap(),
            b"old"
        );
    }
    let script = [(earlier, replaced), (earlier, replaced)];
    let ignored = server.expect(&script, read(&frozen[0])).await.0;
    assert_eq!(ignored.unwrap_err().code, Code::Stale);

    // A list that version 0.4 has frozen has the ETag.
    let unchanged = (200, "etag: \"-a\"|x-goog-generation: 7", "old");
    let bytes = server.expect(&[("GET", unchanged)], read(&live[0])).await.0;
    assert_eq!(bytes.unwrap(), b"old");
}
