use super::server::{Answer, MISSING, Server, version};
use bytes::Bytes;
use forebay_types::Code;
use forebay_ufs::{Depth, Precondition, PropertiesFrom};
use futures::TryStreamExt as _;

const BLOB: Answer = (
    200,
    "etag: \"e\"|content-length: 3|x-ms-meta-forebayupload: m",
    "",
);
const DIRECTORY: Answer = (200, "etag: \"e\"|x-ms-resource-type: directory", "");
const NO_MARKER: Answer = (400, "x-ms-error-code: InvalidUri", "");

#[tokio::test]
async fn the_source_of_a_rename_stays_until_its_copy_has_succeeded() {
    let server = Server::start().await;
    let store = server.open_signed("az://c", "");
    let source = version(3);
    let rename = || {
        store
            .writer()
            .unwrap()
            .rename(b"a", &source, b"b", &Precondition::Absent)
    };
    let pending = (
        "HEAD /c/b",
        (
            200,
            "etag: \"p\"|x-ms-copy-status: pending|x-ms-meta-forebayupload: m",
            "",
        ),
    );
    // The first response is lost.
    let begun = [
        ("HEAD /c/a", BLOB),
        ("PUT /c/b", (0, "", "")),
        ("PUT /c/b", (409, "x-ms-error-code: BlobAlreadyExists", "")),
        ("HEAD /c/a", BLOB),
        pending,
        pending,
    ];

    let success = (
        "HEAD /c/b",
        (
            200,
            "etag: \"n\"|content-length: 3|x-ms-copy-status: success",
            "",
        ),
    );
    let script = [&begun[..], &[success, ("DELETE /c/a", (202, "", ""))]].concat();
    assert_eq!(
        server.expect(&script, rename()).await.0.unwrap().etag,
        "\"n\""
    );

    let failed = (
        "HEAD /c/b",
        (
            200,
            "etag: \"n\"|content-length: 3|x-ms-copy-status: failed",
            "",
        ),
    );
    let script = [&begun[..], &[failed, ("DELETE /c/b", (202, "", ""))]].concat();
    assert_eq!(
        server.expect(&script, rename()).await.0.unwrap_err().code,
        Code::Unavailable
    );
}

#[tokio::test]
async fn a_hierarchical_namespace_renames_and_removes_its_directories() {
    let server = Server::start().await;
    let store = server.open_signed("az://c", "");
    let writer = store.writer().unwrap();
    let script = [
        ("HEAD /c/old", DIRECTORY),
        ("HEAD /c/new", DIRECTORY),
        ("HEAD /c/new_", MISSING),
        ("DELETE /c/new", (202, "", "")),
        ("DELETE /c/new/", NO_MARKER),
        ("PUT /c/new?mode=legacy", (201, "", "")),
        ("HEAD /c/old", MISSING),
        ("HEAD /c/new", DIRECTORY),
    ];
    let (renamed, seen) = server
        .expect(&script, writer.rename_directory(b"old/", b"new/"))
        .await;
    assert!(renamed.unwrap());
    assert_eq!(
        ["x-ms-rename-source", "if-none-match"].map(|name| seen[5].header(name)),
        ["/c/old", "*"]
    );

    // Where only the endpoint of blobs can be reached, a file is copied.
    let file = (
        "HEAD /c/a",
        (
            200,
            "etag: \"e\"|content-length: 3|x-ms-resource-type: file",
            "",
        ),
    );
    let copied = (202, "etag: \"n\"|x-ms-copy-status: success", "");
    let script = [
        file,
        ("PUT /c/b?mode", (403, "", "")),
        file,
        ("PUT /c/b", copied),
        ("DELETE /c/a", (202, "", "")),
    ];
    server
        .expect(
            &script,
            writer.rename(b"a", &version(3), b"b", &Precondition::Absent),
        )
        .await
        .0
        .unwrap();
}

#[tokio::test]
async fn a_blob_that_stands_for_a_directory_is_no_file() {
    let server = Server::start().await;
    let store = server.open_signed("az://c", "");
    let listing = "<EnumerationResults><Blobs><Blob><Name>d</Name><Properties><Content-Length>0</Content-Length></Properties>\
        <Metadata><hdi_isfolder>true</hdi_isfolder></Metadata></Blob></Blobs></EnumerationResults>";
    let listed = ("GET", (200, "", listing));
    let pages = store.list(b"", Depth::Directory).try_collect::<Vec<_>>();
    let page = server.expect(&[listed], pages).await.0.unwrap().remove(0);
    assert_eq!((page.objects.len(), page.prefixes), (0, vec!["d/".into()]));

    let folder = (
        "HEAD /c/d",
        (200, "etag: \"e\"|x-ms-meta-hdi_isfolder: true", ""),
    );
    assert_eq!(
        server
            .expect(&[folder, listed], store.stat(b"d"))
            .await
            .0
            .unwrap_err()
            .code,
        Code::NotFound
    );
    let script = [
        ("GET", (200, "", "<EnumerationResults/>")),
        folder,
        ("HEAD", MISSING),
    ];
    assert!(
        server
            .expect(&script, store.has_directory(b"d/"))
            .await
            .0
            .unwrap()
    );
}

#[tokio::test]
async fn every_request_of_an_upload_has_the_encryption_scope() {
    let server = Server::start().await;
    let store = server.open_signed("az://c", "encryption_scope=own storage_class=COOL");
    let writer = store.writer().unwrap();
    let upload = async {
        let upload = writer
            .create_upload(b"a.html", PropertiesFrom::Replaced)
            .await?;
        let part = writer
            .upload_part(&upload, 1, Bytes::from("x").into())
            .await?;
        writer
            .complete_upload(&upload, &[part], Some(&Precondition::Absent))
            .await
    };
    let stored = ("PUT", (201, "etag: \"e\"", ""));
    let (_, seen) = server
        .expect(
            &[
                ("HEAD", MISSING),
                stored,
                ("HEAD", MISSING),
                stored,
                ("HEAD", BLOB),
            ],
            upload,
        )
        .await;
    assert_eq!(
        (seen[1].header("x-ms-encryption-scope"), &seen[1].body[..]),
        ("own", &b"x"[..])
    );
    let names = [
        "x-ms-encryption-scope",
        "x-ms-access-tier",
        "x-ms-blob-content-type",
    ];
    assert_eq!(
        names.map(|name| seen[3].header(name)),
        ["own", "Cool", "text/html"]
    );

    for (key, code) in [
        ("a.", Code::InvalidArgument),
        ("a./b", Code::InvalidArgument),
        ("a\\b", Code::InvalidArgument),
        (&"a/".repeat(300), Code::NameTooLong),
    ] {
        assert_eq!(
            writer.check_key(key.as_bytes()).unwrap_err().code,
            code,
            "{key}"
        );
    }
    writer.check_key("ü".repeat(1000).as_bytes()).unwrap();
}
