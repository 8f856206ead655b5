//! Google Cloud Storage: fake-gcs-server. It has no changes in the XML API: `dataplane/ufs/tests/it/gcs.rs` tests
//! them.

use super::{
    reads,
    server::{Server, escape, send},
};
use forebay_ufs::conformance::{Keys, Put};
use std::sync::Arc;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs fake-gcs-server"]
async fn gcs_is_an_under_store() {
    let emulator = Server::start(
        "fake-gcs-server",
        "server started",
        |command, address, _| {
            let (host, port) = address.split_once(':').unwrap();
            command
                .args(["-scheme", "http", "-host", host, "-port", port])
                .args(["-public-host", address, "-backend", "memory"]);
        },
    )
    .unwrap();
    let address = emulator.address.clone();
    let bucket = br#"{"name": "bucket"}"#;
    send(&address, "POST", "/storage/v1/b?project=p", "", bucket)
        .await
        .unwrap();
    let put: Put = Arc::new(move |key, bytes| {
        let key = escape(key, "");
        let target = format!("/upload/storage/v1/b/bucket/o?uploadType=media&name={key}");
        let address = address.clone();
        Box::pin(async move {
            let kind = "content-type: application/octet-stream\r\n";
            send(&address, "POST", &target, kind, &bytes).await.unwrap();
        })
    });
    let endpoint = format!("http://{}", emulator.address);
    let options = [("endpoint", &*endpoint), ("anonymous", "true")];
    reads("gs://bucket", &options, put, Keys::Text).await;
}
