//! Which listings are strict.

use crate::fixture::{cluster, store};
use forebay_proto::v1::{self, StrictScope};
use std::fs;

#[tokio::test(flavor = "multi_thread")]
async fn only_the_tables_of_a_provisioned_claim_are_strict() {
    let cluster = cluster(&store(1)).await;
    let top = cluster.dir.path().join("store");
    for dir in ["ns/claim/plain", "ns/claim/table/_delta_log", "ns/other"] {
        fs::create_dir_all(top.join(dir)).unwrap();
    }
    let options = [("write", "through"), ("quota", "1GiB,ns/claim=1MiB")];
    let mount = v1::Mount {
        path: "/d".to_owned(),
        uri: format!("file://{}", top.display()),
        sync: "auto".to_owned(),
        options: options.map(|(key, it)| (key.into(), it.into())).into(),
        ..v1::Mount::default()
    };
    let request = v1::MountRequest {
        mount: Some(mount),
        before: None,
    };
    cluster.admin().mount(request).await.unwrap();
    let scope = async |path: &str| {
        let request = v1::ReadDirRequest {
            ino: cluster.resolve(path).await.unwrap().ino,
            ..v1::ReadDirRequest::default()
        };
        let listing = cluster.metadata().read_dir(request).await.unwrap();
        let first = listing.into_inner().message().await.unwrap();
        first.unwrap().scope()
    };
    // Without an operator, anybody can set a quota.
    assert_eq!(scope("/d/ns/claim/plain").await, StrictScope::Listings);
    let policy = v1::AccessPolicy::default();
    cluster.admin().set_access_policy(policy).await.unwrap();
    for (path, expected) in [
        ("/d/ns/claim", StrictScope::Nothing),
        ("/d/ns/claim/plain", StrictScope::Nothing),
        ("/d/ns/claim/table", StrictScope::Everything),
        ("/d/ns/other", StrictScope::Listings),
    ] {
        assert_eq!(scope(path).await, expected, "{path}");
    }
    cluster.stop().await;
}
