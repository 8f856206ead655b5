//! The conformance suite over the stores that need no server.

use bytes::Bytes;
use forebay_ufs::{
    LocalStore,
    conformance::{self, Keys, Put},
    memory::MemStore,
};
use futures::FutureExt as _;
use std::{fs, sync::Arc};

#[tokio::test]
async fn memory() {
    let store = MemStore::new();
    let target = store.clone();
    let put: Put = Arc::new(move |key: &str, content: Bytes| {
        target.put(key, content);
        std::future::ready(()).boxed()
    });
    conformance::run(Arc::new(store.clone()), put, Keys::Any).await;
    conformance::pieces_are_bounded(&store).await;
}

#[tokio::test]
async fn local() {
    let dir = tempfile::tempdir().unwrap();
    directory(dir.path().to_owned(), Arc::new(LocalStore::new(dir.path()))).await;
}

#[tokio::test]
async fn claim() {
    let claim = tempfile::tempdir().unwrap();
    fs::create_dir(claim.path().join("own")).unwrap();
    let options = [("claim_path".to_owned(), claim.path().display().to_string())];
    directory(
        claim.path().join("own"),
        forebay_ufs::open("pvc://claim/own", &options.into()).unwrap(),
    )
    .await;
}

#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
async fn directory(root: std::path::PathBuf, store: Arc<dyn forebay_ufs::UnderStore>) {
    let put: Put = Arc::new(move |key: &str, content: Bytes| {
        let path = root.join(key);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        // A new inode each time: an overwrite is noticed whatever the clock of the file system.
        let fresh = path.with_extension("fresh");
        fs::write(&fresh, &content).unwrap();
        fs::rename(&fresh, &path).unwrap();
        std::future::ready(()).boxed()
    });

    conformance::run(store.clone(), put, Keys::Paths).await;
    conformance::pieces_are_bounded(&*store).await;
}
