//! The suite that every under store is held to, on real servers and on emulators of clouds.
//!
//! `make test-stores` installs them, puts them on the `PATH` and runs this.

use bytes::Bytes;
use forebay_ufs::{
    Error, NewObject, Precondition, PropertiesFrom, UnderStore,
    conformance::{self, Keys, Put},
};
use futures::TryStreamExt as _;
use std::{collections::BTreeMap, sync::Arc};

mod azure;
mod ceph;
mod events;
mod gcs;
mod hdfs;
mod kerberos;
mod properties;
mod proxy;
mod s3;
mod server;
mod soak;

/// Runs the suite at the root of the empty bucket at `uri`, and below a prefix; `put` takes keys of the whole bucket.
async fn suite(uri: &str, options: &[(&str, &str)], put: Put, keys: Keys) -> Arc<dyn UnderStore> {
    at_root(uri, options, put.clone()).await;
    below_prefix(uri, options, put, keys).await
}

async fn at_root(uri: &str, options: &[(&str, &str)], put: Put) {
    let root = open(uri, options);
    // Garage strips the slashes with which a key begins.
    conformance::reads(root.clone(), put, Keys::Paths).await;
    conformance::writes(&*root).await;
}

async fn below_prefix(
    uri: &str,
    options: &[(&str, &str)],
    put: Put,
    keys: Keys,
) -> Arc<dyn UnderStore> {
    let store = reads(uri, options, put, keys).await;
    conformance::writes(&*store).await;
    conformance::objects(&*store).await;
    store
}

/// Runs the part of it that does not change the store.
async fn reads(uri: &str, options: &[(&str, &str)], put: Put, keys: Keys) -> Arc<dyn UnderStore> {
    // What lies beside the prefix must never show.
    for key in ["a/bc", "a/c/d", "z"] {
        put(key, Bytes::new()).await;
    }
    let store = open(&format!("{uri}/a/b"), options);
    let below: Put = Arc::new(move |key, bytes| put(&format!("a/b/{key}"), bytes));
    conformance::reads(store.clone(), below, keys).await;
    store
}

/// Uploads one object as a whole and one in parts. What the store accepts must be intact.
async fn upload_intact(store: &dyn UnderStore) -> [Result<(), Error>; 2] {
    let (writer, content) = (
        store.writer().expect("it is writable"),
        Bytes::from("content"),
    );
    let check = async |key: &[u8], stored| {
        let body = store.read(key, 0..content.len() as u64, &stored).await?;
        assert_eq!(body.bytes.try_collect::<Vec<_>>().await?.concat(), content);
        Ok(())
    };
    let whole = async {
        let object = NewObject::new(b"whole", content.clone(), &Precondition::Absent);
        check(b"whole", writer.put(object).await?.content).await
    };
    let parts = async {
        let upload = writer.create_upload(b"parts", PropertiesFrom::Replaced);
        let upload = upload.await?;
        let part = writer.upload_part(&upload, 1, content.clone().into());
        let parts = [part.await?];
        let completed = writer.complete_upload(&upload, &parts, Some(&Precondition::Absent));
        check(b"parts", completed.await?.version).await
    };
    [whole.await, parts.await]
}

fn open(uri: &str, options: &[(&str, &str)]) -> Arc<dyn UnderStore> {
    let options: BTreeMap<_, _> = options
        .iter()
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect();
    forebay_ufs::open(uri, &options).expect("URI and options are valid")
}
