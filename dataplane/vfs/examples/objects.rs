//! Lists a directory of a cluster, and prints the first line of each file.
//!
//!     forebay local /tmp/data s3://bucket --data-dir /tmp/forebay
//!     cargo run --example objects -- unix:/tmp/forebay/run/master.sock /events
//!
//! On a node of a cluster, pass the worker's socket as `NodeWorker::Running`, and a dialer with a certificate.

use forebay_client::Master;
use forebay_proto::v1::ListKeysRequest;
use forebay_rpc::Dialer;
use forebay_types::Addresses;
use forebay_vfs::{NodeWorker, Vfs, Volume, volume::objects::Objects};
use std::{env, error::Error, sync::Arc};
use tokio_util::sync::CancellationToken;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [masters, directory] = &arguments[..] else {
        return Err("usage: objects MASTERS DIRECTORY".into());
    };
    let dialer = Dialer::new();
    let master = Master::new(&dialer, masters.parse::<Addresses>()?);
    let vfs = Vfs::connect(
        &dialer,
        master,
        NodeWorker::None,
        64 << 20,
        CancellationToken::new(),
    )
    .await?;
    let objects = Objects::new(Volume::new(Arc::new(vfs), None, None));

    let mut request = ListKeysRequest {
        path: directory.clone().into(),
        limit: 1_000,
        ..ListKeysRequest::default()
    };
    loop {
        let page = objects.list(request.clone()).await?;
        for entry in page.entries.iter().filter(|entry| entry.size > 0) {
            let path = format!("{directory}/{}", str::from_utf8(&entry.key)?);
            // It may have been removed since.
            if let Some(file) = objects.stat(&path).await? {
                let start = objects.open(&file).await?.read(0..80).await?;
                let line = start
                    .split(|byte| *byte == b'\n')
                    .next()
                    .unwrap_or_default();
                println!("{path} ({} bytes): {}", file.attr.size, line.escape_ascii());
            }
        }
        match page.entries.last() {
            Some(last) if page.is_truncated => request.after = last.key.clone(),
            _ => return Ok(()),
        }
    }
}
