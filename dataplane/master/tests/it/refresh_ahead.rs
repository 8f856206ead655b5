//! Many directories that are due at the same time.

use crate::fixture::{Cluster, eventually};
use forebay_proto::v1;
use forebay_ufs::memory::{MemStore, Operation};
use std::{collections::BTreeSet, sync::Arc, time::Duration};

const INTERVAL: Duration = Duration::from_secs(2);
/// Files of each directory. A page ends in the middle of one.
const FAN: usize = 7;

/// A store with the directories `000`, `001` …, and a master for which they are all due. Also returns their inodes.
async fn due(directories: usize) -> (MemStore, Cluster, Vec<u64>) {
    let store = MemStore::new();
    for n in 0..directories * FAN {
        store.put(format!("tree/{:03}/{}", n / FAN, n % FAN), "old");
    }
    let cluster = Cluster::start(vec![("/data", "2s", Arc::new(store.clone()))]).await;
    let tree = cluster.resolve("/data/tree").await.unwrap().ino;
    let request = v1::ReadDirRequest {
        ino: tree,
        ..v1::ReadDirRequest::default()
    };
    let mut batches = cluster.metadata().read_dir(request).await.unwrap();
    let mut inos = Vec::new();
    while let Some(batch) = batches.get_mut().message().await.unwrap() {
        inos.extend(batch.entries.iter().map(|entry| entry.attr.unwrap().ino));
    }
    for dir in &inos {
        assert_eq!(size(&cluster, *dir, "0").await, Some(3));
    }
    tokio::time::sleep(INTERVAL).await;
    (store, cluster, inos)
}

async fn size(cluster: &Cluster, dir: u64, name: &str) -> Option<u64> {
    let found = cluster.lookup(dir, name).await.unwrap();
    found.attr.map(|attr| attr.size)
}

/// Whether the master can answer for all of a directory without the store.
async fn is_fresh(cluster: &Cluster, parent: u64) -> bool {
    let request = v1::LookupRequest {
        parent,
        name: "0".into(),
        whole: true,
        strictly: false,
    };
    let found = cluster.calls().lookup(request).await.unwrap();
    found.directory.is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_few_directories_cost_only_their_own_requests() {
    let (store, cluster, dirs) = due(50).await;
    let before = store.requests().list;
    for dir in &dirs[..7] {
        assert_eq!(size(&cluster, *dir, "0").await, Some(3));
    }
    cluster.stop().await;
    assert_eq!(store.requests().list, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn all_changes_show_also_in_directories_that_a_page_cuts() {
    let (store, cluster, dirs) = due(400).await;
    store.put("tree/050/new", "new");
    store.put("tree/051/0", "replaced");
    store.delete("tree/052/0");
    for n in 100..400 {
        store.put(format!("tree/{n:03}/!first"), "new");
        store.put(format!("tree/{n:03}/last"), "new");
    }
    // Directories that a page cuts would count as listed, with a part of their files.
    for dir in dirs.iter().step_by(10) {
        size(&cluster, *dir, "1").await;
    }
    for (n, dir) in dirs.iter().enumerate() {
        let mut expected: BTreeSet<_> = (0..FAN).map(|file| file.to_string()).collect();
        match n {
            50 => drop(expected.insert("new".to_owned())),
            51 => assert_eq!(size(&cluster, *dir, "0").await, Some(8)),
            52 => drop(expected.remove("0")),
            100.. => expected.extend(["!first", "last"].map(str::to_owned)),
            _ => {}
        }
        let names = cluster.names(&format!("/data/tree/{n:03}")).await;
        assert!(names.iter().eq(&expected), "{n}: {names:?}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_compares_other_directories_but_neither_undoes_nor_removes_anything() {
    let (store, cluster, dirs) = due(100).await;
    // As in a store whose recursive listing lacks something.
    store.delete("tree/030/1");
    store.stall(Operation::Page);
    let before = store.requests().list;
    // Only the last one causes a page, which covers the first two.
    for n in [99, 20, 0, 1, 2, 3, 4, 5] {
        size(&cluster, dirs[n], "0").await;
    }
    eventually("the page", || async { store.requests().list > before }).await;
    store.put("tree/030/1", "again");
    store.put("tree/020/1", "replaced");
    assert_eq!(size(&cluster, dirs[20], "1").await, Some(8));
    store.resume();
    eventually("the comparison", || is_fresh(&cluster, dirs[99])).await;
    assert_eq!(size(&cluster, dirs[20], "1").await, Some(8));
    assert_eq!(size(&cluster, dirs[30], "1").await, Some(5));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_in_use_is_listed_before_anybody_waits() {
    let store = MemStore::new();
    store.put("a", "old");
    let cluster = Cluster::start(vec![("/", "5s", Arc::new(store.clone()))]).await;
    let request = v1::ReadDirRequest {
        ino: 1,
        limit: 1,
        is_in_use: true,
        ..v1::ReadDirRequest::default()
    };
    cluster.metadata().read_dir(request).await.unwrap();
    let (mut watch, before) = (cluster.watch().await, store.requests());
    store.put("b", "new");
    let reported = async { while watch.message().await.unwrap().unwrap().entries.is_empty() {} };
    tokio::time::timeout(crate::fixture::PATIENCE, reported)
        .await
        .unwrap();
    assert_eq!(size(&cluster, 1, "b").await, Some(3));
    assert_eq!(
        (
            store.requests().list - before.list,
            store.requests().stat - before.stat
        ),
        (1, 0)
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn lookups_alone_keep_a_directory_in_use() {
    let store = MemStore::new();
    store.put("a", "old");
    let cluster = Cluster::start(vec![("/", "5s", Arc::new(store.clone()))]).await;
    // A prefetch earns one listing.
    let request = v1::ReadDirRequest {
        ino: 1,
        limit: 100,
        is_in_use: true,
        ..v1::ReadDirRequest::default()
    };
    cluster.metadata().read_dir(request).await.unwrap();
    let mut watch = cluster.watch().await;
    for name in ["b", "c"] {
        for _ in 0..64 {
            assert_eq!(size(&cluster, 1, "a").await, Some(3));
        }
        store.put(name, "new");
        let reported =
            async { while watch.message().await.unwrap().unwrap().entries.is_empty() {} };
        tokio::time::timeout(crate::fixture::PATIENCE, reported)
            .await
            .unwrap();
    }
    cluster.stop().await;
}
