//! Azure Blob Storage: Azurite.

use super::{
    open,
    proxy::{Fault, Proxy},
    server::{Server, escape, send},
    suite, upload_intact,
};
use forebay_ufs::conformance::{self, Keys, Put};
use std::{env, sync::Arc};

pub(crate) const ACCOUNT: &str = "devstoreaccount1";
/// All rights on the blobs of Azurite's development account, signed with its published key.
pub(crate) const RIGHTS: &str = "sv=2019-12-12&ss=b&srt=sco&sp=rwdlac&se=2100-01-01T00:00:00Z&spr=https,http&sig=ZzTGeLMtwFb7xV2LYRu4iwPNIt0Vgyfl2vsiEbW%2F0c4%3D";

/// `service`: `blob` or `queue`.
pub(crate) fn azurite(service: &str) -> Server {
    let started = Server::start(
        &format!("azurite-{service}"),
        "successfully listens",
        |command, address, data| {
            let (_, port) = address.split_once(':').expect("it has a port");
            command
                .args([&format!("--{service}Port"), port, "--location"])
                .arg(data)
                .args(["--silent", "--disableTelemetry", "--skipApiVersionCheck"]);
        },
    );
    started.expect("Azurite starts")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs azurite"]
async fn azure_is_an_under_store() {
    let emulator = azurite("blob");
    assert!(
        env::var_os("AZURE_STORAGE_ACCOUNT_KEY").is_some(),
        "signing needs AZURE_STORAGE_ACCOUNT_KEY: run make test-stores"
    );
    for (container, anonymous) in [("signed", "false"), ("public", "true")] {
        let address = emulator.address.clone();
        let create = format!("/{ACCOUNT}/{container}?restype=container&{RIGHTS}");
        let access = "x-ms-blob-public-access: container\r\n";
        let access = if anonymous == "true" { access } else { "" };
        send(&address, "PUT", &create, access, &[]).await.unwrap();
        let put: Put = Arc::new(move |key, bytes| {
            let key = escape(key, "/");
            let target = format!("/{ACCOUNT}/{container}/{key}?{RIGHTS}");
            let address = address.clone();
            Box::pin(async move {
                let kind = "x-ms-blob-type: BlockBlob\r\n";
                send(&address, "PUT", &target, kind, &bytes).await.unwrap();
            })
        });
        let endpoint = format!("http://{}/{ACCOUNT}", emulator.address);
        let options = [
            ("endpoint", &*endpoint),
            ("account", ACCOUNT),
            ("anonymous", anonymous),
        ];
        let store = suite(&format!("az://{container}"), &options, put, Keys::Text).await;
        assert_eq!(store.writer().is_some(), container == "signed");
    }
    let proxy = Proxy::start(&emulator.address, Fault::LostResponse)
        .await
        .unwrap();
    let endpoint = format!("http://{}/{ACCOUNT}", proxy.address);
    let options = [
        ("endpoint", &*endpoint),
        ("account", ACCOUNT),
        ("retry_budget", "10000"),
    ];
    conformance::writes(&*open("az://signed/lossy", &options)).await;

    let proxy = Proxy::start(&emulator.address, Fault::FlippedBit)
        .await
        .unwrap();
    let endpoint = format!("http://{}/{ACCOUNT}", proxy.address);
    let store = open(
        "az://signed",
        &[("endpoint", &endpoint), ("account", ACCOUNT)],
    );
    // Azurite has another error code than Azure, so the request is not repeated.
    for refused in upload_intact(&*store).await {
        assert!(refused.unwrap_err().message.contains("MD5"));
    }
}
