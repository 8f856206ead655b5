use super::server::{Answer, MISSING, Server, version};
use bytes::Bytes;
use forebay_types::Code;
use forebay_ufs::{
    Checksum, CopySource, Deletion, Depth, Leftovers, NewObject, Part, PartContent, Precondition,
    PropertiesFrom, Upload,
};
use futures::TryStreamExt as _;
use std::{
    io::{Read as _, Write as _},
    net::TcpListener,
    thread,
};

const OBJECT: Answer = (
    200,
    "etag: \"e\"|content-length: 3|content-type: text/x-own|cache-control: no-store|x-amz-meta-team: maps|x-amz-meta-md5chksum: old|\
     x-amz-meta-forebay-upload: old|x-amz-storage-class: STANDARD_IA|x-amz-server-side-encryption: aws:kms|\
     x-amz-server-side-encryption-aws-kms-key-id: key-7|x-amz-tagging-count: 1",
    "",
);
const STORED: Answer = (200, "etag: \"n\"", "");
const KEY: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const TAGS: Answer = (
    200,
    "",
    "<Tagging><TagSet><Tag><Key>a b</Key><Value>c&amp;d</Value></Tag></TagSet></Tagging>",
);

#[tokio::test]
async fn edits_and_copies_keep_properties() {
    let server = Server::start().await;
    let store = server.open("s3://b", "anonymous=true storage_class=ONEZONE_IA");
    let writer = store.writer().unwrap();
    let old = Precondition::Version(version(3));
    let script = [
        ("HEAD /b/t.csv", OBJECT),
        ("GET /b/t.csv?tagging", TAGS),
        ("PUT /b/t.csv", STORED),
    ];
    let (stored, put) = server
        .expect(
            &script,
            writer.put(NewObject::new(b"t.csv", "new".into(), &old)),
        )
        .await;
    stored.unwrap();
    let created = (200, "", "<R><UploadId>u</UploadId></R>");
    let script = [script[0], script[1], ("POST /b/t.csv?uploads", created)];
    let (_, upload) = server
        .expect(
            &script,
            writer.create_upload(b"t.csv", PropertiesFrom::Replaced),
        )
        .await;
    for request in [&put[2], &upload[2]] {
        let names = [
            "content-type",
            "cache-control",
            "x-amz-meta-team",
            "x-amz-meta-md5chksum",
            "x-amz-storage-class",
            KEY,
            "x-amz-tagging",
        ];
        let kept = [
            "text/x-own",
            "no-store",
            "maps",
            "",
            "STANDARD_IA",
            "key-7",
            "a%20b=c%26d",
        ];
        assert_eq!(names.map(|name| request.header(name)), kept);
        assert_eq!(request.header("x-amz-meta-forebay-upload").len(), 32);
    }

    let copied = (
        200,
        "",
        "<CopyObjectResult><ETag>\"n\"</ETag></CopyObjectResult>",
    );
    let script = [script[0], ("HEAD /b/u", MISSING), ("PUT /b/u", copied)];
    let (_, copy) = server
        .expect(
            &script,
            writer.copy(
                CopySource::Key(b"t.csv", &Precondition::Absent),
                &version(3),
                b"u",
            ),
        )
        .await;
    assert_eq!(
        [KEY, "x-amz-storage-class"].map(|name| copy[2].header(name)),
        ["key-7", "STANDARD_IA"]
    );
}

#[tokio::test]
async fn a_new_object_has_the_options_a_type_and_a_checksum_even_if_it_is_empty() {
    let server = Server::start().await;
    let store = server.open(
        "s3://b",
        "anonymous=true sse_kms_key_id=alias/k acl=private storage_class=standard_ia",
    );
    let put = || {
        store.writer().unwrap().put(NewObject::new(
            b"a.b/c.JSON",
            Bytes::new(),
            &Precondition::Absent,
        ))
    };
    let (_, seen) = server
        .expect(&[("HEAD", MISSING), ("PUT", STORED)], put())
        .await;
    let names = [
        "content-type",
        "x-amz-server-side-encryption",
        KEY,
        "x-amz-acl",
        "x-amz-storage-class",
        "content-md5",
    ];
    let expected = [
        "application/json",
        "aws:kms",
        "alias/k",
        "private",
        "STANDARD_IA",
        "1B2M2Y8AsgTpgAmY7PhCfg==",
    ];
    assert_eq!(names.map(|name| seen[1].header(name)), expected);

    for (said, remedy) in [
        (
            "<Error><Code>AccessDenied</Code><Message>no s3:PutObject with an explicit deny</Message></Error>",
            "the option sse",
        ),
        (
            "<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>",
            "the option sse",
        ),
        (
            "<Error><Code>AccessDenied</Code><Message>may not kms:GenerateDataKey</Message></Error>",
            "kms:Decrypt",
        ),
    ] {
        let (denied, _) = server
            .expect(&[("HEAD", MISSING), ("PUT", (403, "", said))], put())
            .await;
        let message = denied.unwrap_err().message;
        assert!(
            message.contains(remedy) && !message.contains("s3:PutObject"),
            "{message}"
        );
    }
}

#[tokio::test]
async fn a_retry_spares_what_another_program_has_stored_meanwhile() {
    let server = Server::start().await;
    let store = server.open("s3://b", "anonymous=true");
    let old = ("HEAD", (200, "etag: \"e\"|content-length: 3", ""));
    let newer = ("HEAD", (200, "etag: \"other\"|content-length: 3", ""));
    let writer = store.writer().unwrap();
    let script = [old, ("DELETE", (500, "", "")), newer, newer, newer];
    let (deleted, seen) = server
        .expect(&script, writer.delete(b"a", Deletion::Only(&version(3))))
        .await;
    assert_eq!(deleted.unwrap_err().code, Code::Stale);
    assert_eq!(seen[1].header("if-match"), "\"e\"");

    let script = [old, ("PUT", (500, "", "")), newer, newer, newer];
    let (stored, _) = server
        .expect(
            &script,
            writer.put(NewObject::new(
                b"a",
                "x".into(),
                &Precondition::Version(version(3)),
            )),
        )
        .await;
    assert_eq!(stored.unwrap_err().code, Code::Stale);
}

#[tokio::test]
async fn an_upload_is_complete_only_if_the_store_says_so() {
    let server = Server::start().await;
    let store = server.open("s3://b", "anonymous=true");
    let upload = Upload {
        mark: Some("m".to_owned()),
        ..Upload::with_id(b"k", "u")
    };
    let parts = [Part::new(1, "p")];
    let complete = || {
        store
            .writer()
            .unwrap()
            .complete_upload(&upload, &parts, Some(&Precondition::Absent))
    };
    let script = [
        ("HEAD", MISSING),
        ("POST", (200, "", "<CompleteMultipartUploadResult><Loca")),
        ("HEAD", MISSING),
        ("POST", (200, "", "  <R><ETag>e</ETag></R>")),
        (
            "HEAD",
            (
                200,
                "etag: \"e\"|content-length: 3|x-amz-meta-forebay-upload: m",
                "",
            ),
        ),
    ];
    assert_eq!(
        server.expect(&script, complete()).await.0.unwrap().version,
        version(3)
    );

    let conflict = (
        409,
        "",
        "<Error><Code>ConditionalRequestConflict</Code></Error>",
    );
    let (ended, _) = server
        .expect(&[("HEAD", MISSING), ("POST", conflict)], complete())
        .await;
    assert_eq!(
        ended.unwrap_err().code,
        Code::NotFound,
        "it needs a new upload"
    );
}

#[tokio::test]
async fn listings_show_folder_markers_and_reveal_archived_objects() {
    let server = Server::start().await;
    let store = server.open("s3://b", "anonymous=true");
    let listing = "<ListBucketResult><KeyCount>2</KeyCount><Contents><Key>d/a_$folder$</Key><Size>0</Size></Contents>\
        <Contents><Key>d/cold</Key><Size>3</Size><StorageClass>GLACIER</StorageClass></Contents></ListBucketResult>";
    let script = [("GET", (200, "", listing))];
    let list = |depth| store.list(b"d/", depth).try_collect::<Vec<_>>();
    assert_eq!(
        server
            .expect(&script, list(Depth::Directory))
            .await
            .0
            .unwrap()[0]
            .prefixes,
        ["d/a/"]
    );
    assert_eq!(
        server
            .expect(&script, list(Depth::Recursive))
            .await
            .0
            .unwrap()[0]
            .objects[0]
            .key,
        "d/a/"
    );

    let writer = store.writer().unwrap();
    let marker = (
        "HEAD /b/d/a_%24folder%24",
        (200, "etag: \"e\"|content-length: 0", ""),
    );
    let script = [
        marker,
        marker,
        ("DELETE /b/d/a_", (204, "", "")),
        ("DELETE /b/d/a/", (204, "", "")),
    ];
    server
        .expect_in_any_order(&script, writer.remove_directory(b"d/a/", Leftovers::Delete))
        .await
        .0
        .unwrap();

    server
        .expect(&[], writer.check_copyable(b"other/"))
        .await
        .0
        .unwrap();
    let cold = [(
        "HEAD /b/d/cold",
        (200, "etag: \"e\"|x-amz-storage-class: GLACIER", ""),
    )];
    let refused = server
        .expect(&cold, writer.check_copyable(b"d/"))
        .await
        .0
        .unwrap_err();
    assert!(refused.message.contains("d/cold is archived"), "{refused}");
    let restored = [(
        "HEAD",
        (
            200,
            "etag: \"e\"|x-amz-storage-class: GLACIER|x-amz-restore: ongoing-request=\"false\"",
            "",
        ),
    )];
    server
        .expect(&restored, writer.check_copyable(b"d/"))
        .await
        .0
        .unwrap();
}

#[test]
fn a_directory_bucket_is_refused_with_the_reason() {
    let options = [("anonymous".to_owned(), "true".to_owned())].into();
    let refused = forebay_ufs::open("s3://b--use1-az4--x-s3", &options)
        .err()
        .unwrap();
    assert!(refused.message.contains("S3 Express"), "{refused}");
}

fn upload() -> Upload {
    Upload {
        mark: Some(String::new()),
        ..Upload::with_id(b"k", "u")
    }
}

#[tokio::test]
async fn a_refusal_that_interrupts_an_upload_is_reported_as_such() {
    const ROUNDS: usize = 50;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let options = [
        (
            "endpoint",
            format!("http://{}", listener.local_addr().unwrap()),
        ),
        ("anonymous", "true".to_owned()),
        ("retries", "0".to_owned()),
    ];
    let options = options.map(|(key, value)| (key.to_owned(), value)).into();
    let store = forebay_ufs::open("s3://b", &options).unwrap();
    // On a thread, so that the connection ends between two writes of the client.
    let server = thread::spawn(move || {
        for mut socket in listener.incoming().map(Result::unwrap).take(ROUNDS) {
            socket.read_exact(&mut [0; 4096]).unwrap();
            let refusal = b"HTTP/1.1 403 X\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
            socket.write_all(refusal).unwrap();
        }
    });
    let writer = store.writer().unwrap();
    let content = Bytes::from(vec![0; 8 << 20]);
    for _ in 0..ROUNDS {
        let error = writer
            .upload_part(&upload(), 1, content.clone().into())
            .await
            .unwrap_err();
        assert_eq!(error.code, Code::PermissionDenied, "{error}");
    }
    server.join().unwrap();
}

#[tokio::test]
async fn an_unchecked_part_gets_a_checksum_once_the_store_has_demanded_one() {
    const DEMANDED: Answer = (400, "", "<Error><Code>InvalidRequest</Code></Error>");
    let server = Server::start().await;
    let upload = upload();
    let store = server.open("s3://b", "anonymous=true");
    let steps: [&[(Answer, bool)]; 3] = [
        &[(STORED, false)],
        &[(DEMANDED, false), (STORED, true)],
        &[(STORED, true)],
    ];
    for step in steps {
        let script: Vec<_> = step
            .iter()
            .map(|(answer, _)| ("PUT /b/k?part", *answer))
            .collect();
        let sent =
            store
                .writer()
                .unwrap()
                .upload_part(&upload, 1, PartContent::Unchecked("abc".into()));
        let (part, requests) = server.expect(&script, sent).await;
        part.unwrap();
        for (request, (_, has_checksum)) in requests.iter().zip(step) {
            assert_eq!(!request.header("content-md5").is_empty(), *has_checksum);
        }
    }
}

#[tokio::test]
async fn the_deletion_of_any_version_needs_a_head_only_after_a_refusal() {
    let server = Server::start().await;
    let other = version(4);
    let store = server.open("s3://b", "anonymous=true");
    let delete = || store.writer().unwrap().delete(b"k", Deletion::Any(&other));
    let (deleted, requests) = server
        .expect(&[("DELETE /b/k", (204, "", ""))], delete())
        .await;
    deleted.unwrap();
    assert_eq!(requests[0].header("if-match"), other.etag);
    let script = [
        ("DELETE /b/k", (412, "", "")),
        ("HEAD /b/k", OBJECT),
        ("HEAD /b/k", OBJECT),
    ];
    assert_eq!(
        server.expect(&script, delete()).await.0.unwrap_err().code,
        Code::Stale
    );
}

#[tokio::test]
async fn all_parts_of_an_upload_have_one_checksum_and_a_refused_completion_ends_crc() {
    const CREATED: Answer = (200, "", "<R><UploadId>u</UploadId></R>");
    const WRONG: Answer = (400, "", "<Error><Code>BadDigest</Code></Error>");
    const WITH_CRC: Answer = (200, "etag: \"p\"|x-amz-checksum-crc32c: Nks/tw==", "");
    const ALGORITHM: &str = "x-amz-checksum-algorithm";
    let server = Server::start().await;
    let store = server.open("s3://b", "anonymous=true");
    let writer = store.writer().unwrap();
    let start = || writer.create_upload(b"k", PropertiesFrom::Replaced);
    let plain_start = [("HEAD", MISSING), ("POST /b/k?uploads", CREATED)];

    // More bytes than a probe waits for.
    let early = server.expect(&plain_start, start()).await.0.unwrap();
    let content = Bytes::from(vec![0; 16 << 20]);
    for number in 1..=9 {
        let part = writer.upload_part(&early, number, content.clone().into());
        let (_, sent) = server.expect(&[("PUT /b/k?part", STORED)], part).await;
        assert_ne!(sent[0].header("content-md5"), "");
    }

    let script = [
        ("HEAD", MISSING),
        ("POST /b/.forebay-probe-", CREATED),
        ("PUT", WRONG),
        ("PUT", WITH_CRC),
        ("PUT", WRONG),
        ("PUT", STORED),
        ("DELETE", (204, "", "")),
        ("POST /b/k?uploads", CREATED),
    ];
    let (upload, sent) = server.expect(&script, start()).await;
    let upload = upload.unwrap();
    assert_eq!(upload.checksum, Checksum::Header);
    assert_eq!([1, 7].map(|at| sent[at].header(ALGORITHM)), ["CRC32C"; 2]);
    let small = writer.upload_part(&upload, 1, Bytes::from("abc").into());
    let (part, sent) = server.expect(&[("PUT", WITH_CRC)], small).await;
    assert_eq!(
        ["x-amz-checksum-crc32c", "content-md5"].map(|name| sent[0].header(name)),
        ["Nks/tw==", ""]
    );

    let parts = [part.unwrap()];
    let refusal = (400, "", "<Error><Code>InvalidPart</Code></Error>");
    let complete = writer.complete_upload(&upload, &parts, None);
    let (refused, sent) = server.expect(&[("POST", refusal)], complete).await;
    let list = String::from_utf8_lossy(&sent[0].body);
    assert!(
        list.contains("<ChecksumCRC32C>Nks/tw==</ChecksumCRC32C></Part>"),
        "{list}"
    );
    assert_eq!(
        refused.unwrap_err().code,
        Code::NotFound,
        "it needs a new upload"
    );
    let (again, sent) = server.expect(&plain_start, start()).await;
    assert_eq!(again.unwrap().checksum, Checksum::Md5);
    assert_eq!(sent[1].header(ALGORITHM), "");
}

#[tokio::test]
async fn an_object_that_the_store_unpacks_is_read_as_it_is_stored() {
    let server = Server::start().await;
    let store = server.open("s3://b", "anonymous=true");
    let unpacked = (200, "etag: W/\"e\"", "unpacked");
    let stored = (206, "etag: \"e\"|content-range: bytes 1-2/3", "gz");
    let read = async {
        let body = store.read(b"k", 1..3, &version(3)).await.unwrap();
        body.bytes.try_collect::<Vec<_>>().await.unwrap().concat()
    };
    let (bytes, sent) = server
        .expect(&[("GET", unpacked), ("GET", stored)], read)
        .await;
    assert_eq!(bytes, b"gz");
    assert_eq!(
        [0, 1].map(|at| sent[at].header("accept-encoding")),
        ["", "gzip"]
    );
}

#[tokio::test]
async fn refusals_name_the_option_or_the_permission_on_tags() {
    let server = Server::start().await;
    let store = server.open("s3://b", "anonymous=true");
    let hosts_only = (
        403,
        "",
        "<Error><Code>SecondLevelDomainForbidden</Code></Error>",
    );
    let refused = server.expect(&[("GET", hosts_only)], store.probe()).await.0;
    assert!(refused.unwrap_err().message.ends_with("path_style=false"));

    let denied = (403, "", "<Error><Code>AccessDenied</Code></Error>");
    let script = [
        ("HEAD /b/t", OBJECT),
        ("HEAD /b/u", MISSING),
        ("PUT /b/u", denied),
    ];
    let old = version(3);
    let rename = store
        .writer()
        .unwrap()
        .rename(b"t", &old, b"u", &Precondition::Absent);
    let refused = server.expect(&script, rename).await.0;
    assert!(
        refused
            .unwrap_err()
            .message
            .ends_with("s3:PutObjectTagging")
    );
}
