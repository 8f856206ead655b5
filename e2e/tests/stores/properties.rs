//! What copies, renames and edits keep of an object.

use super::{
    azure::{ACCOUNT, RIGHTS, azurite},
    open,
    s3::minio,
    server::send,
};
use bytes::Bytes;
use forebay_ufs::{
    Description, Detail, NewObject, Precondition::Absent, PropertiesFrom, UnderStore,
};

/// Stores the copies `whole` and `parts`, as a worker does.
async fn copy(original: &Description, target: &dyn UnderStore) -> forebay_ufs::Result<()> {
    let writer = target.writer().expect("it is writable");
    writer
        .put(NewObject::new(b"whole", "x".into(), &Absent).copy_of(original))
        .await?;
    let upload = writer
        .create_upload(b"parts", PropertiesFrom::Original(original))
        .await?;
    let part = writer
        .upload_part(&upload, 1, Bytes::from("x").into())
        .await?;
    writer
        .complete_upload(&upload, &[part], Some(&Absent))
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs MinIO and azurite"]
async fn properties_stay_within_a_service_and_are_named_beyond() {
    let server = minio(&[("MINIO_KMS_SECRET_KEY", &format!("own:{}=", "A".repeat(43)))]).await;
    let endpoint = format!("http://{}", server.server.address);
    let [old, new] = ["s3://old", "s3://new"]
        .map(|uri| open(uri, &[("endpoint", &endpoint), ("region", "us-east-1")]));
    for bucket in ["/old", "/new"] {
        server
            .request(
                "PUT",
                bucket,
                "x-amz-bucket-object-lock-enabled: true\r\n",
                b"",
            )
            .await;
    }
    // The metadata leaves no room for the mark of an upload.
    let note = format!("x-amz-meta-long-note: {}", "n".repeat(1_980));
    let kept = [
        "x-amz-server-side-encryption: aws:kms",
        "x-amz-object-lock-legal-hold: ON",
        "x-amz-meta-run1: a",
        "x-amz-meta-run_id: b",
        &note,
    ];
    let headers =
        kept.join("\r\n") + "\r\nx-amz-tagging: a=b\r\ncontent-md5: ndTkYSaMgDT1yFZOFVxnpg==\r\n";
    server.request("PUT", "/old/f", &headers, b"x").await;
    let (original, writer) = (
        old.describe(b"f", None, Detail::All).await.unwrap(),
        old.writer().unwrap(),
    );
    copy(&original, &*new).await.unwrap();
    let renamed = writer
        .rename(
            b"f",
            &old.stat(b"f").await.unwrap().fingerprint,
            b"g",
            &Absent,
        )
        .await
        .unwrap();
    writer
        .put(NewObject::new(b"g", "edited".into(), &Some(renamed).into()))
        .await
        .unwrap();
    for object in ["/new/whole", "/new/parts", "/old/g"] {
        let head = server.request("HEAD", object, "", b"").await.to_lowercase();
        for line in kept.iter().chain(&["x-amz-tagging-count: 1"]) {
            assert!(
                head.contains(&line.to_lowercase()),
                "{object} lacks {line}: {head}"
            );
        }
    }

    let emulator = azurite("blob");
    send(
        &emulator.address,
        "PUT",
        &format!("/{ACCOUNT}/box?restype=container&{RIGHTS}"),
        "",
        &[],
    )
    .await
    .unwrap();
    let azure = open(
        "az://box",
        &[
            (
                "endpoint",
                &format!("http://{}/{ACCOUNT}", emulator.address),
            ),
            ("account", ACCOUNT),
        ],
    );
    assert_eq!(
        azure.writer().unwrap().relation(&original).drops,
        ["encryption", "holds", "tags", "names of metadata"]
    );
    copy(&original, &*azure).await.unwrap();
    for blob in ["whole", "parts"] {
        let head = send(
            &emulator.address,
            "HEAD",
            &format!("/{ACCOUNT}/box/{blob}?{RIGHTS}"),
            "",
            &[],
        )
        .await
        .unwrap();
        assert!(
            head.contains("x-ms-meta-long_note") && head.contains("x-ms-meta-run_id"),
            "{head}"
        );
    }
}
