//! Warm-ups, with scripted workers.

use crate::{
    fixture::{Cluster, PATIENCE, cluster, eventually, store},
    worker::{Running, Script, Worker},
};
use forebay_proto::{convert::code_of, v1};
use forebay_types::Code;
use std::{sync::Arc, time::Duration};
use tokio::sync::Semaphore;

type Warmup = v1::warmups_response::Warmup;

async fn workers(cluster: &Cluster, ids: std::ops::RangeInclusive<u64>) -> Vec<Running> {
    let mut workers = Vec::new();
    for id in ids {
        workers.push(Worker::start(cluster, id, Script::default()).await);
    }
    workers
}

fn spec(path: &str, copies: u32, pin: bool) -> v1::WarmupSpec {
    v1::WarmupSpec {
        path: path.as_bytes().to_vec().into(),
        copies,
        pin,
        ..v1::WarmupSpec::default()
    }
}

async fn start(cluster: &Cluster, name: &str, run: &str, spec: v1::WarmupSpec) {
    let request = v1::StartWarmupRequest {
        wait_for: bytes::Bytes::new(),
        name: name.to_owned(),
        run: run.to_owned(),
        spec: Some(spec),
    };
    cluster.admin().start_warmup(request).await.unwrap();
}

async fn remove(cluster: &Cluster, name: &str) {
    let name = name.to_owned();
    let request = v1::RemoveWarmupRequest { name };
    cluster.admin().remove_warmup(request).await.unwrap();
}

async fn list(cluster: &Cluster) -> Vec<Warmup> {
    let answer = cluster.admin().warmups(v1::WarmupsRequest {}).await;
    answer.unwrap().into_inner().warmups
}

/// The warm-up of that name as soon as `met` holds.
async fn when(cluster: &Cluster, name: &str, met: impl Fn(&Warmup) -> bool) -> Warmup {
    let mut last = None;
    let waiting = async {
        loop {
            last = list(cluster).await.into_iter().find(|w| w.name == name);
            if let Some(warmup) = last.as_ref().filter(|w| met(w)) {
                return warmup.clone();
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    match tokio::time::timeout(PATIENCE, waiting).await {
        Ok(warmup) => warmup,
        Err(late) => panic!("{late}: {last:?}"),
    }
}

async fn ended(cluster: &Cluster, name: &str) -> (Warmup, v1::JobProgress) {
    let warmup = when(cluster, name, |warmup| warmup.ended_ns != 0).await;
    let progress = warmup.progress.clone().unwrap();
    assert!(progress.finished && progress.listed);
    (warmup, progress)
}

fn files(progress: &v1::JobProgress) -> [u64; 3] {
    [
        progress.files_total,
        progress.files_done,
        progress.files_failed,
    ]
}

fn pinned(worker: &Running) -> usize {
    worker.script.lock().unwrap().pinned.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_go_where_they_are_wanted_and_the_end_is_remembered() {
    let store = store(300);
    let cluster = cluster(&store).await;
    let three = workers(&cluster, 1..=3).await;
    start(&cluster, "two", "1", spec("/", 2, false)).await;
    let (two, progress) = ended(&cluster, "two").await;
    assert_eq!(files(&progress), [300, 300, 0]);
    let loaded = |workers: &[Running]| workers.iter().map(|w| w.loaded().len()).sum::<usize>();
    assert_eq!(loaded(&three), 600);
    start(&cluster, "all", "1", spec("/d0", 0, false)).await;
    assert_eq!(files(&ended(&cluster, "all").await.1), [100, 100, 0]);
    let everywhere = |w: &Running| w.loaded().iter().any(|key| key == "d0/f7");
    assert!(three.iter().all(everywhere));
    // The same run again is none; another one is.
    start(&cluster, "two", "1", spec("/", 2, false)).await;
    assert_eq!(ended(&cluster, "two").await.0, two);
    drop(three);
    let dir = cluster.stop().await;
    let cluster = Cluster::start_in(dir, vec![("/", "never", Arc::new(store))]).await;
    assert_eq!(ended(&cluster, "two").await.0, two);
    remove(&cluster, "two").await;
    remove(&cluster, "two").await;
    assert_eq!(list(&cluster).await.len(), 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_goes_on_under_the_next_leader() {
    let store = store(300);
    let cluster = cluster(&store).await;
    let silent = Script {
        silent: true,
        ..Script::default()
    };
    let silent = Worker::start(&cluster, 1, silent).await;
    start(&cluster, "w", "1", spec("/", 1, false)).await;
    let going = when(&cluster, "w", |w| {
        w.progress
            .as_ref()
            .is_some_and(|p| p.listed && p.files_total == 300)
    });
    assert_eq!(going.await.ended_ns, 0);
    drop(silent);
    let dir = cluster.stop().await;
    let cluster = Cluster::start_in(dir, vec![("/", "never", Arc::new(store))]).await;
    // It waits until there is a worker.
    assert_eq!(list(&cluster).await[0].ended_ns, 0);
    let _worker = Worker::start(&cluster, 2, Script::default()).await;
    assert_eq!(files(&ended(&cluster, "w").await.1), [300, 300, 0]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_loaded_before_a_worker_came_is_brought_where_it_is_read() {
    let store = store(300);
    let cluster = cluster(&store).await;
    let gate = Arc::new(Semaphore::new(0));
    let script = Script {
        gate: Some(Arc::clone(&gate)),
        ..Script::default()
    };
    let first = Worker::start(&cluster, 1, script).await;
    start(&cluster, "w", "1", spec("/", 1, false)).await;
    when(&cluster, "w", |w| {
        w.progress.as_ref().is_some_and(|p| p.listed)
    })
    .await;
    let late = Worker::start(&cluster, 2, Script::default()).await;
    gate.close();
    let (warmup, progress) = ended(&cluster, "w").await;
    assert_eq!(files(&progress), [300, 300, 0]);
    assert_eq!(warmup.workers, 2);
    // A run with both from the beginning asks no worker for anything that it has not.
    let had = [&first, &late].map(|worker| worker.loaded().len());
    assert!(had[1] > 0, "{had:?}");
    start(&cluster, "w", "2", spec("/", 1, false)).await;
    when(&cluster, "w", |w| w.run == "2" && w.ended_ns != 0).await;
    let keys = late.loaded();
    let (before, again) = keys.split_at(had[1]);
    assert!(again.iter().all(|key| before.contains(key)));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_does_not_stay_or_cannot_be_loaded_is_told() {
    let cluster = cluster(&store(30)).await;
    let script = Script {
        forgets: Some("d0/f7"),
        ..Script::default()
    };
    let worker = Worker::start(&cluster, 1, script).await;
    start(&cluster, "w", "1", spec("/", 1, false)).await;
    let (_, progress) = ended(&cluster, "w").await;
    assert_eq!(files(&progress), [30, 29, 1]);
    assert_eq!(progress.bytes_done, 290);
    let [failure] = &progress.failures[..] else {
        panic!("{progress:?}");
    };
    assert_eq!(failure.path, &b"/d0/f7"[..]);
    assert!(failure.reason.contains("larger tiers"), "{failure:?}");
    assert_eq!(
        worker.loaded().len(),
        90,
        "so few may be new: they are tried again"
    );

    worker.script.lock().unwrap().failing = vec![("d0/f8", Code::PermissionDenied)];
    start(&cluster, "x", "1", spec("/", 1, false)).await;
    let (_, progress) = ended(&cluster, "x").await;
    assert_eq!(progress.files_failed, 1);
    assert!(progress.failures[0].reason.contains("PermissionDenied"));
    worker.script.lock().unwrap().forgets = None;
    start(&cluster, "gone", "1", spec("/nowhere", 1, false)).await;
    let (_, progress) = ended(&cluster, "gone").await;
    assert_eq!(files(&progress), [0, 0, 1]);
    assert_eq!(progress.failures[0].path, &b"/nowhere"[..]);
    start(&cluster, "many", "1", spec("/", 2, false)).await;
    let (_, progress) = ended(&cluster, "many").await;
    assert!(progress.failures[0].reason.contains("fewer workers"));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_globs_are_refused() {
    let cluster = cluster(&store(1)).await;
    let spec = v1::WarmupSpec {
        include: vec!["a[".to_owned()],
        ..spec("/", 1, false)
    };
    let request = v1::StartWarmupRequest {
        wait_for: bytes::Bytes::new(),
        name: "w".to_owned(),
        run: "1".to_owned(),
        spec: Some(spec),
    };
    let refused = cluster.admin().start_warmup(request).await.unwrap_err();
    assert_eq!(code_of(&refused), Code::InvalidArgument);
    assert_eq!(list(&cluster).await, []);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pins_last_as_long_as_somebody_wants_them() {
    let cluster = cluster(&store(300)).await;
    let worker = Worker::start(&cluster, 1, Script::default()).await;
    start(&cluster, "a", "1", spec("/", 1, true)).await;
    ended(&cluster, "a").await;
    start(&cluster, "b", "1", spec("/d1", 1, true)).await;
    ended(&cluster, "b").await;
    assert_eq!(pinned(&worker), 300);
    // Another wish lets go of what it no longer wants, and of nothing that others do.
    start(&cluster, "a", "2", spec("/d0", 1, true)).await;
    ended(&cluster, "a").await;
    assert_eq!(pinned(&worker), 200);
    remove(&cluster, "a").await;
    let only_b = eventually("pins are let go", || async { pinned(&worker) == 100 });
    only_b.await;
    let names = list(&cluster).await.into_iter().map(|w| w.name);
    assert_eq!(names.collect::<Vec<_>>(), ["b"]);
    cluster.stop().await;
}

/// The ids that a warm-up sends for each file.
async fn ids_per_file(count: usize, nodes: u64) -> f64 {
    let cluster = cluster(&store(count)).await;
    let workers = workers(&cluster, 1..=nodes).await;
    start(&cluster, "w", "1", spec("/", 1, false)).await;
    let ids = || {
        workers
            .iter()
            .map(|it| it.script.lock().unwrap())
            .map(|it| it.taken + it.asked)
            .sum::<usize>()
    };
    while list(&cluster).await[0].ended_ns == 0 {
        let before = ids();
        when(&cluster, "w", |it| {
            it.ended_ns != 0 || ids() > before + 1_000
        })
        .await;
    }
    assert_eq!(
        files(&ended(&cluster, "w").await.1),
        [count as u64, count as u64, 0]
    );
    cluster.stop().await;
    ids() as f64 / count as f64
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_home_of_a_file_hears_of_it() {
    assert!(ids_per_file(2_000, 20).await <= 2.0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "benchmark: 10^6 files on 1,000 workers"]
async fn a_warm_up_of_a_million_files() {
    forebay_service::limits::raise_open_files();
    println!(
        "{:.2} ids sent per file",
        ids_per_file(1_000_000, 1_000).await
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_goes_on_from_the_recorded_position() {
    let store = store(10_000);
    let cluster = cluster(&store).await;
    for dir in cluster.names("/").await {
        cluster.names(&format!("/{dir}")).await;
    }
    let index = || async {
        cluster
            .admin()
            .report(v1::ReportRequest {})
            .await
            .unwrap()
            .into_inner()
            .journal_index
    };
    let empty = index().await;
    let first = Worker::start(
        &cluster,
        1,
        Script {
            stalls_at: Some("d99/"),
            ..Script::default()
        },
    )
    .await;
    eventually("the worker is recorded", || async { index().await > empty }).await;
    start(&cluster, "w", "1", spec("/", 1, false)).await;
    let started = index().await;
    eventually("a position is recorded", || async {
        index().await > started
    })
    .await;
    let cluster =
        Cluster::start_in(cluster.stop().await, vec![("/", "never", Arc::new(store))]).await;
    let there = first.script.lock().unwrap().there.clone();
    let second = Worker::start(
        &cluster,
        2,
        Script {
            there,
            ..Script::default()
        },
    )
    .await;
    assert_eq!(files(&ended(&cluster, "w").await.1), [10_000, 10_000, 0]);
    assert!(
        (100..10_000).contains(&second.loaded().len()),
        "{}",
        second.loaded().len()
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn follow_finds_new_files_in_and_below_directories_that_it_has_seen() {
    let store = store(300);
    store.put("d0/sub/old", "x");
    let cluster = cluster(&store).await;
    let worker = Worker::start(&cluster, 1, Script::default()).await;
    start(
        &cluster,
        "w",
        "1",
        v1::WarmupSpec {
            follow: true,
            newer_than_s: 1 << 32,
            ..spec("/", 1, false)
        },
    )
    .await;
    eventually("the first pass", || async { worker.loaded().len() >= 602 }).await;
    for key in ["d1/new", "d0/sub/new"] {
        store.put(key, "x");
    }
    cluster.sync("/").await.unwrap();
    eventually("both are loaded", || async {
        worker
            .loaded()
            .iter()
            .filter(|key| key.ends_with("new"))
            .collect::<std::collections::BTreeSet<_>>()
            .len()
            == 2
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_waits_for_its_file_and_then_loads_what_the_store_has() {
    let store = store(5);
    let cluster = Cluster::start(vec![("/", "1h", Arc::new(store.clone()))]).await;
    let _worker = workers(&cluster, 1..=1).await;
    start(&cluster, "in", "1", spec("/", 1, false)).await;
    assert_eq!(files(&ended(&cluster, "in").await.1), [5, 5, 0]);
    let request = v1::StartWarmupRequest {
        name: "in".to_owned(),
        run: "2".to_owned(),
        spec: Some(spec("/", 1, false)),
        wait_for: "/new/_SUCCESS".into(),
    };
    store.put("d0/late", "late");
    let refused = cluster.admin().start_warmup(request.clone()).await;
    assert_eq!(code_of(&refused.unwrap_err()), Code::Busy);
    store.put("new/_SUCCESS", "");
    cluster.admin().start_warmup(request).await.unwrap();
    assert_eq!(files(&ended(&cluster, "in").await.1), [7, 7, 0]);
    cluster.stop().await;
}
