//! The files that a reader of a tree opens next.

use crate::fixture::{Cluster, eventually};
use forebay_proto::v1::{self, following_request::Scope};
use forebay_ufs::memory::MemStore;
use std::sync::Arc;

/// Files of each directory.
const FAN: usize = 20;

/// Asks for 64 files after the first one of a directory, in a tree of which the directories `00` to `29` are listed. Also
/// returns the number of listings before that.
async fn follow(dir: &str) -> (MemStore, Cluster, u64) {
    let store = MemStore::new();
    for n in 0..100 * FAN {
        store.put(format!("{:02}/{:02}", n / FAN, n % FAN), "x");
    }
    let cluster = Cluster::start(vec![("/data", "never", Arc::new(store.clone()))]).await;
    for n in 0..30 {
        cluster.resolve(&format!("/data/{n:02}/00")).await.unwrap();
    }
    let first = cluster.resolve(&format!("/data/{dir}/00")).await.unwrap();
    let request = v1::FollowingRequest {
        ino: first.ino,
        count: 64,
        scope: Scope::Tree.into(),
    };
    let before = store.requests().list;
    let answer = cluster.metadata().following(request).await.unwrap();
    assert_eq!(answer.get_ref().files.len(), 64);
    (store, cluster, before)
}

#[tokio::test(flavor = "multi_thread")]
async fn directories_are_not_listed_while_the_next_sixteen_are_known() {
    let (store, cluster, before) = follow("05").await;
    cluster.stop().await;
    assert_eq!(store.requests().list, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn then_all_of_the_next_thirty_two_are_listed_together() {
    // The answer ends in `17`.
    let (store, cluster, before) = follow("14").await;
    let listed = || store.requests().list - before;
    eventually("the listing of 30 to 49", async || listed() >= 20).await;
    cluster.stop().await;
    assert_eq!(listed(), 20);
}
