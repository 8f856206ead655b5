//! Loading, comparing and answering.

use crate::{
    fixture::{Cluster, PATIENCE, SYNC_TIMEOUT, eventually},
    stores::Backwards,
};
use forebay_proto::{convert::code_of, v1};
use forebay_types::Code;
use forebay_ufs::{
    UnderStore,
    memory::{MemStore, Operation},
};
use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

fn store(keys: &[&str]) -> MemStore {
    let store = MemStore::new();
    for key in keys {
        store.put(key, key.as_bytes().to_vec());
    }
    store
}

async fn cluster(policy: &'static str, store: &MemStore) -> Cluster {
    Cluster::start(vec![("/", policy, Arc::new(store.clone()))]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_is_loaded_once_for_all_who_ask() {
    let store = store(&["a", "b", "d/x"]);
    let cluster = cluster("never", &store).await;
    store.stall(Operation::List);
    let asks: Vec<_> = (0..50)
        .map(|i| {
            let client = cluster.calls().clone();
            let name = if i % 2 == 0 { "a" } else { "absent" };
            let request = v1::LookupRequest {
                parent: 1,
                name: name.into(),
                whole: false,
                strictly: false,
            };
            tokio::spawn(async move { client.lookup(request).await.unwrap() })
        })
        .collect();
    eventually("the listing", || async { store.requests().list > 0 }).await;
    store.resume();
    for (i, ask) in asks.into_iter().enumerate() {
        let answer = ask.await.unwrap();
        assert_eq!(answer.attr.is_some(), i % 2 == 0);
        assert_eq!(answer.lease_ms, 3_600_000);
    }
    assert_eq!(store.requests().list, 1);
    assert_eq!(cluster.names("/").await, ["a", "b", "d"]);
    assert_eq!(store.requests().list, 1);
    assert_eq!(cluster.names("/d").await, ["x"]);
    assert_eq!(store.requests().list, 2);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lookup_returns_a_small_directory_whole_if_it_may_be_cached() {
    let store = store(&["d/a", "d/b/c", "d/e"]);
    for i in 0..65 {
        store.put(format!("many/{i}"), "");
    }
    for (policy, whole) in [("never", Some(3)), ("always", None)] {
        let cluster = cluster(policy, &store).await;
        let ask = async |dir: &str, name: &'static str| {
            let request = v1::LookupRequest {
                parent: cluster.resolve(dir).await.unwrap().ino,
                name: name.into(),
                whole: true,
                strictly: false,
            };
            cluster.calls().lookup(request).await.unwrap()
        };
        let answer = ask("/d", "a").await;
        assert_eq!(answer.attr.unwrap().size, 3);
        let directory = answer.directory;
        assert_eq!(directory.as_ref().map(|d| d.entries.len()), whole);
        if let Some(directory) = directory {
            assert_eq!((directory.parent, directory.lease_ms), (1, 3_600_000));
            let files = directory.entries.iter().map(|entry| {
                let key = entry.file.as_ref().map(|file| file.key.clone());
                (entry.name.clone(), key.unwrap_or_default())
            });
            let expected = [("a", "d/a"), ("b", ""), ("e", "d/e")];
            let expected = expected.map(|(name, key)| (name.into(), key.into()));
            assert_eq!(files.collect::<Vec<_>>(), expected);
        }
        assert!(ask("/many", "1").await.directory.is_none());
        cluster.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_request_lists_the_tree_of_a_further_sibling() {
    let store = MemStore::new();
    for file in 0..20 {
        store.put(format!("{}/{}/f", file / 5, file % 5), "");
    }
    let cluster = cluster("never", &store).await;
    let requests = async |path: &str| {
        let before = store.requests().list;
        assert!(cluster.resolve(path).await.is_some(), "{path}");
        store.requests().list - before
    };
    assert_eq!(requests("/0/0/f").await, 3, "each directory of the path");
    assert_eq!(requests("/1/0/f").await, 1);
    assert_eq!(requests("/1/4/f").await, 0);
    assert_eq!(cluster.names("/1").await, ["0", "1", "2", "3", "4"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_that_cannot_be_shown_are_listed_as_problems() {
    let long = "l".repeat(256);
    let keys = [
        "ok",
        "a",
        "a/b",
        "//x",
        "x//y",
        "dots/../z",
        "dots/fine",
        &long,
        "marker/",
        "full/",
    ];
    let store = store(&keys);
    store.put("marker/", "");
    let odd = Arc::new(Backwards::new(store));
    let cluster = Cluster::start(vec![("/", "never", odd)]).await;
    assert_eq!(
        cluster.names("/").await,
        ["a", "a@forebay@", "dots", "full", "marker", "ok", "x"]
    );
    assert!(
        cluster.resolve("/a").await.unwrap().directory,
        "the directory keeps its name"
    );
    assert_eq!(cluster.names("/a").await, ["b"]);
    assert_eq!(cluster.names("/dots").await, ["fine"]);
    assert_eq!(cluster.names("/marker").await, [""; 0]);
    assert_eq!(cluster.names("/full").await, [""; 0]);
    assert_eq!(cluster.names("/x").await, [""; 0]);
    let mut problems: Vec<String> = cluster.problems().await.into_iter().map(|p| p.0).collect();
    problems.sort();
    let mut want = vec!["/", "x//", "dots/../", &long, "full/"];
    want.sort_unstable();
    assert_eq!(problems, want);
    // Comparing again neither forgets nor doubles them, and keeps the directory's inode.
    let before = cluster.resolve("/a").await.unwrap().ino;
    let done = cluster.sync("/").await.unwrap();
    assert_eq!((done.added, done.changed, done.removed), (0, 0, 0));
    assert_eq!(cluster.resolve("/a").await.unwrap().ino, before);
    assert_eq!(cluster.problems().await.len(), want.len());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_object_is_a_new_inode_and_watchers_are_told() {
    let store = store(&["d/a", "d/b"]);
    let cluster = cluster("never", &store).await;
    let old = cluster.resolve("/d/a").await.unwrap();
    let dir = cluster.resolve("/d").await.unwrap().ino;
    let mut watch = cluster.watch().await;
    store.put("d/a", "other");
    assert_eq!(
        cluster.resolve("/d/a").await.unwrap().ino,
        old.ino,
        "policy is never"
    );

    let file = open(&cluster, old.ino).await.unwrap();
    cluster.metadata().report_stale(file).await.unwrap();
    let new = cluster.resolve("/d/a").await.unwrap();
    assert_ne!(new.ino, old.ino);
    assert_eq!(new.size, 5);
    told(&mut watch, dir, "a").await;
    assert_eq!(
        open(&cluster, old.ino).await.unwrap().ino,
        old.ino,
        "open handles keep theirs"
    );

    store.delete("d/a");
    let file = open(&cluster, new.ino).await.unwrap();
    cluster.metadata().report_stale(file).await.unwrap();
    assert!(cluster.resolve("/d/a").await.is_none());
    told(&mut watch, dir, "a").await;
    assert_eq!(cluster.names("/d").await, ["b"]);
    cluster.stop().await;
}

async fn open(cluster: &Cluster, ino: u64) -> Option<v1::FileRef> {
    let answer = cluster.calls().open_file(v1::OpenFileRequest {
        ino,
        open: true,
        ..v1::OpenFileRequest::default()
    });
    answer.await.ok()
}

/// Waits until the stream tells of a name.
async fn told(watch: &mut tonic::Streaming<v1::Invalidation>, parent: u64, name: &str) {
    let wait = async {
        loop {
            let message = watch.message().await.unwrap().expect("the stream lives");
            if message
                .entries
                .iter()
                .any(|e| e.parent == parent && e.name == name)
            {
                return;
            }
        }
    };
    tokio::time::timeout(PATIENCE, wait)
        .await
        .expect("the change is told");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_that_breaks_off_removes_nothing_and_is_reported() {
    let keys: Vec<String> = (0..100).map(|i| format!("f{i:03}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    let store = store(&keys);
    let backwards = Backwards::new(store.clone());
    let cluster = Cluster::start(vec![(
        "/",
        "never",
        Arc::new(backwards.clone()) as Arc<dyn UnderStore>,
    )])
    .await;
    backwards.fail_after.store(3, Ordering::SeqCst);
    let error = cluster.try_names("/").await.unwrap_err();
    assert_eq!(code_of(&error), Code::Unavailable);
    assert!(error.message().contains("listing broke off"), "{error}");
    assert_eq!(
        cluster.names("/").await.len(),
        100,
        "the next one asks again"
    );

    store.delete("f000");
    store.put("f099", "new content");
    let before = cluster.resolve("/f099").await.unwrap().ino;
    backwards.fail_after.store(5, Ordering::SeqCst);
    assert_eq!(
        code_of(&cluster.sync("/").await.unwrap_err()),
        Code::Unavailable
    );
    assert_eq!(cluster.names("/").await.len(), 100);
    let done = cluster.sync("/").await.unwrap();
    assert_eq!((done.added, done.removed), (0, 1));
    assert_ne!(cluster.resolve("/f099").await.unwrap().ino, before);
    assert_eq!(cluster.names("/").await.len(), 99);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_not_there_removes_nothing() {
    let store = store(&["d/a", "d/b", "top"]);
    let cluster = cluster("never", &store).await;
    let before = cluster.resolve("/d/a").await.unwrap();
    // As from a gateway that has lost its backend.
    for code in [Code::NotFound, Code::NotDirectory, Code::Unavailable] {
        store.fail(Operation::List, code, 1);
        let dir = "/d".into();
        let request = v1::PathRequest {
            path: dir,
            recursive: false,
        };
        cluster.admin().sync(request).await.unwrap_err();
    }
    assert_eq!(cluster.names("/d").await, ["a", "b"]);
    assert_eq!(cluster.resolve("/d/a").await, Some(before));
    // All of a directory may go.
    store.delete("d/a");
    store.delete("d/b");
    assert_eq!(cluster.sync("/d").await.unwrap().removed, 2);
    assert!(cluster.names("/d").await.is_empty());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn most_of_a_large_directory_goes_only_if_two_listings_say_so() {
    let keys: Vec<String> = (0..300).map(|i| format!("d/f{i:03}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    let store = store(&keys);
    let cluster = cluster("never", &store).await;
    assert_eq!(cluster.names("/d").await.len(), 300);
    let inode = cluster.resolve("/d/f000").await.unwrap().ino;
    store.list_nothing(1);
    let done = cluster.sync("/d").await.unwrap();
    assert_eq!((done.added, done.changed, done.removed), (0, 0, 0));
    assert_eq!(cluster.resolve("/d/f000").await.unwrap().ino, inode);
    for key in &keys[1..] {
        store.delete(key);
    }
    let listed = store.requests().list;
    assert_eq!(cluster.sync("/d").await.unwrap().removed, 299);
    assert_eq!(store.requests().list, listed + 2);
    assert_eq!(cluster.names("/d").await, ["f000"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_always_shows_every_change_at_once() {
    let store = store(&["d/a"]);
    let cluster = cluster("always", &store).await;
    let first = cluster.resolve("/d/a").await.unwrap();
    store.put("d/a", "changed");
    let second = cluster.resolve("/d/a").await.unwrap();
    assert_ne!(first.ino, second.ino);
    let dir = cluster.resolve("/d").await.unwrap().ino;
    assert_eq!(cluster.lookup(dir, "a").await.unwrap().lease_ms, 0);
    store.put("d/new", "x");
    assert!(cluster.resolve("/d/new").await.is_some());
    store.delete("d/a");
    assert!(cluster.resolve("/d/a").await.is_none());
    assert_eq!(cluster.names("/d").await, ["new"]);
    store.fail(Operation::List, Code::Unavailable, 1);
    for _ in 0..2 {
        let error = cluster.lookup(1, "absent").await.unwrap_err();
        assert_eq!(code_of(&error), Code::Unconfirmed);
    }
    eventually("the store answers again", || async {
        cluster.lookup(1, "absent").await.is_ok()
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_the_interval_the_first_answer_shows_what_the_store_has() {
    let store = store(&["changed", "gone", "kept", "d/x", "gone.d/x"]);
    let cluster = cluster("1ms", &store).await;
    assert_eq!(cluster.names("/").await.len(), 5);
    let old = cluster.lookup(1, "changed").await.unwrap().attr.unwrap();
    store.put("changed", "longer than before");
    store.put("new", "x");
    store.put("new.d/x", "x");
    store.delete("gone");
    store.delete("gone.d/x");
    tokio::time::sleep(Duration::from_millis(2)).await;
    let look = async |name| cluster.lookup(1, name).await.unwrap().attr;
    let new = look("changed").await.unwrap();
    assert_eq!((new.size, new.ino == old.ino), (18, false));
    let before = store.requests();
    assert_eq!(look("kept").await.unwrap().size, 4);
    let after = store.requests();
    assert_eq!(
        after.list, before.list,
        "a file that is unchanged costs no listing"
    );
    assert!(after.stat > before.stat);
    assert!(look("new").await.is_some_and(|attr| !attr.directory));
    assert!(look("new.d").await.is_some_and(|attr| attr.directory));
    assert!(look("d").await.is_some());
    assert_eq!((look("gone").await, look("gone.d").await), (None, None));
    store.put("newest", "x");
    tokio::time::sleep(Duration::from_millis(2)).await;
    let names = cluster.names("/").await;
    assert_eq!(names, ["changed", "d", "kept", "new", "new.d", "newest"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_end_with_the_interval() {
    let store = store(&["a"]);
    let cluster = cluster("2s", &store).await;
    let lease = async || cluster.lookup(1, "a").await.unwrap().lease_ms;
    let first = lease().await;
    assert!((1..=2_000).contains(&first), "{first}");
    tokio::time::sleep(Duration::from_millis(20)).await;
    let second = lease().await;
    assert!(second + 20 <= first, "{second} after {first}");
    assert_eq!(store.requests().list, 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_names_that_are_due_are_told_by_one_listing() {
    let names: Vec<String> = (0..300).map(|i| format!("f{i}")).collect();
    let store = store(&names.iter().map(String::as_str).collect::<Vec<_>>());
    let cluster = cluster("300ms", &store).await;
    assert_eq!(cluster.names("/").await.len(), 300);
    tokio::time::sleep(Duration::from_millis(300)).await;
    let (before, began) = (store.requests(), Instant::now());
    // Some are compared one by one, and wait.
    store.stall(Operation::Stat);
    let asks = names.iter().map(|name| {
        let (calls, name) = (cluster.calls().clone(), name.clone().into());
        let request = v1::LookupRequest {
            parent: 1,
            name,
            whole: false,
            strictly: false,
        };
        tokio::spawn(async move { calls.lookup(request).await.unwrap().attr.unwrap() })
    });
    let asks: Vec<_> = asks.collect();
    eventually("the listing tells the rest", || async {
        asks.iter().filter(|ask| ask.is_finished()).count() > 250
    })
    .await;
    store.resume();
    for ask in asks {
        ask.await.unwrap();
    }
    let after = store.requests();
    // They are due again after the next interval, which may have begun before.
    let due = 2 + began.elapsed().as_millis() as u64 / 300;
    assert!((1..=due).contains(&(after.list - before.list)), "{after:?}");
    assert!(after.stat - before.stat < 50 * due, "{after:?}");
    cluster.stop().await;
}

/// Since when the mount at `/` may show an outdated state, as it is reported.
async fn stale_since(cluster: &Cluster) -> i64 {
    let report = cluster.admin().report(v1::ReportRequest {}).await;
    report.unwrap().into_inner().usage[0].stale_since_ns
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_hangs_is_waited_for_once_and_reported() {
    let store = store(&["a", "d/x"]);
    let cluster = cluster("1ms", &store).await;
    assert_eq!(cluster.names("/").await, ["a", "d"]);
    assert_eq!(cluster.names("/d").await, ["x"]);
    assert_eq!(stale_since(&cluster).await, 0);
    store.put("new", "x");
    store.stall(Operation::List);
    let begun = Instant::now();
    assert_eq!(cluster.lookup(1, "new").await.unwrap().attr, None);
    let waited = begun.elapsed();
    assert!(waited >= SYNC_TIMEOUT, "{waited:?}");
    assert!(stale_since(&cluster).await > 0);
    let mut slow_calls = 0;
    for (dir, names) in [("/", &["a", "d"][..]), ("/d", &["x"])].repeat(10) {
        let begun = Instant::now();
        assert_eq!(cluster.names(dir).await, names);
        slow_calls += u32::from(begun.elapsed() >= SYNC_TIMEOUT);
    }
    // A pause of the machine makes one call slow, however long it is.
    assert!(slow_calls < 2, "{slow_calls}");
    store.resume();
    eventually("the new name shows", || async {
        cluster.lookup(1, "new").await.unwrap().attr.is_some()
    })
    .await;
    eventually("it is reported as up to date", || async {
        stale_since(&cluster).await == 0
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replacement_that_somebody_saw_counts_right_after_an_outage() {
    let store = store(&["a"]);
    let cluster = cluster("1ms", &store).await;
    let old = cluster.resolve("/a").await.unwrap().ino;
    let file = open(&cluster, old).await.unwrap();
    store.stall(Operation::List);
    eventually("the outage is noticed", || async {
        assert_eq!(cluster.lookup(1, "absent").await.unwrap().attr, None);
        stale_since(&cluster).await > 0
    })
    .await;
    store.put("a", "other");
    store.resume();
    cluster.metadata().report_stale(file).await.unwrap();
    assert_ne!(cluster.resolve("/a").await.unwrap().ino, old);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_hangs_holds_up_no_listing_of_another_one() {
    const DIRECTORIES: u64 = 500;
    let (hanging, healthy) = (MemStore::new(), store(&["d/x"]));
    for n in 0..DIRECTORIES {
        hanging.put(format!("d{n}/x"), "x");
    }
    let cluster = Cluster::start(vec![
        ("/hanging", "never", Arc::new(hanging.clone())),
        ("/healthy", "never", Arc::new(healthy)),
    ]);
    let cluster = cluster.await;
    assert_eq!(cluster.names("/hanging").await.len(), DIRECTORIES as usize);
    let before = hanging.requests().list;
    hanging.stall(Operation::List);
    let mut asks = Vec::new();
    for n in 0..DIRECTORIES {
        let parent = cluster.resolve(&format!("/hanging/d{n}")).await.unwrap();
        let client = cluster.calls().clone();
        let request = v1::LookupRequest {
            parent: parent.ino,
            name: "x".into(),
            whole: false,
            strictly: false,
        };
        asks.push(tokio::spawn(async move { client.lookup(request).await }));
    }
    eventually("all directories are being listed", || async {
        hanging.requests().list >= before + DIRECTORIES
    })
    .await;
    assert_eq!(cluster.names("/healthy/d").await, ["x"]);
    hanging.resume();
    for ask in asks {
        assert!(ask.await.unwrap().unwrap().attr.is_some());
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_refuses_is_named_with_its_code() {
    let store = store(&["d/a"]);
    let cluster = cluster("never", &store).await;
    // The listing, the name alone, and the listing again.
    store.fail(Operation::List, Code::PermissionDenied, 3);
    let error = cluster.lookup(1, "d").await.unwrap_err();
    assert_eq!(code_of(&error), Code::PermissionDenied);
    assert!(cluster.lookup(1, "d").await.unwrap().attr.is_some());
    let error = cluster.lookup(77_777, "d").await.unwrap_err();
    assert_eq!(code_of(&error), Code::NotFound);
    let file = cluster.resolve("/d/a").await.unwrap().ino;
    let error = cluster.lookup(file, "d").await.unwrap_err();
    assert_eq!(code_of(&error), Code::NotDirectory);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn directories_are_read_in_parts() {
    let keys: Vec<String> = (0..30).map(|i| format!("f{i:02}")).collect();
    let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
    let cluster = cluster("never", &store(&keys)).await;
    let request = v1::ReadDirRequest {
        ino: 1,
        after: "f09".into(),
        limit: 5,
        ahead: false,
        ..v1::ReadDirRequest::default()
    };
    let mut parts = cluster
        .metadata()
        .read_dir(request)
        .await
        .unwrap()
        .into_inner();
    let first = parts.message().await.unwrap().unwrap();
    let names: Vec<&[u8]> = first.entries.iter().map(|e| e.name.as_ref()).collect();
    assert_eq!(names, [b"f10", b"f11", b"f12", b"f13", b"f14"]);
    assert_eq!((first.parent, first.directory.unwrap().ino), (1, 1));
    assert_eq!(parts.message().await.unwrap(), None);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_is_known_whether_a_store_still_answers() {
    let store = store(&["a"]);
    let cluster = cluster("never", &store).await;
    let has_fault = async |code: Option<Code>| {
        let report = cluster.admin().report(v1::ReportRequest {}).await.unwrap();
        let fault = report.get_ref().usage[0].store_fault.as_ref();
        fault.map(|it| Code::from_number(it.code as u8)) == code
    };
    store.fail(Operation::Probe, Code::PermissionDenied, 1);
    // A worker tells of a failed read.
    let report = cluster.admin().report(v1::ReportRequest {}).await.unwrap();
    let failed = v1::MountCounters {
        mount: report.get_ref().mounts[0].id,
        failed_reads: 1,
        ..v1::MountCounters::default()
    };
    let worker = v1::Worker {
        id: 1,
        address: "127.0.0.1:1".to_owned(),
        ..v1::Worker::default()
    };
    let request = v1::RegisterRequest {
        worker: Some(worker),
        mounts: vec![failed],
        level: forebay_types::Level::HIGHEST.0,
        ..v1::RegisterRequest::default()
    };
    cluster.registry().register(request).await.unwrap();
    eventually("the refusal shows", || {
        has_fault(Some(Code::PermissionDenied))
    })
    .await;
    store.stall(Operation::Probe);
    eventually("the silence shows", || has_fault(Some(Code::Timeout))).await;
    store.resume();
    eventually("the store has recovered", || has_fault(None)).await;
    cluster.stop().await;
}
