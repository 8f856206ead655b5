//! Names and reads against a master and workers in memory, over real gRPC.
#![allow(clippy::unwrap_used, reason = "tests and what supports them")]

#[path = "../../client/tests/support/master.rs"]
#[expect(dead_code, reason = "shared with the tests of the client")]
mod master;
#[path = "../../client/tests/support/worker.rs"]
#[expect(dead_code, reason = "shared with the tests of the client")]
mod worker;

use forebay_client::{Master, ReadAhead, RemoteReader};
use forebay_rpc::Dialer;
use forebay_types::{Ino, Name, Op};
use forebay_vfs::{Invalidation, Namespace, Source, Vfs};
use futures::FutureExt;
use master::{FakeMaster, ROOT};
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;
use worker::{FakeWorker, bytes};

const LEASE: Duration = Duration::from_mins(1);

fn name(text: &str) -> Name {
    Name::new(text.to_owned()).unwrap()
}

struct Fixture {
    dir: tempfile::TempDir,
    master: FakeMaster,
    namespace: Namespace,
    _stop: tokio_util::sync::DropGuard,
}

async fn fixture() -> Fixture {
    let dir = tempfile::tempdir().unwrap();
    let master = FakeMaster::start(&dir.path().join("master"), LEASE);
    let stop = CancellationToken::new();
    let namespace = Namespace::connect(
        Master::new(&Dialer::new(), master.address()),
        8 << 20,
        stop.clone(),
    )
    .await
    .unwrap();
    Fixture {
        dir,
        master,
        namespace,
        _stop: stop.drop_guard(),
    }
}

/// Waits until `holds`; the test's own time limit ends it otherwise.
async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), wait)
        .await
        .expect("it comes to hold");
}

#[tokio::test]
async fn a_cached_answer_asks_nobody_and_is_ready_at_once() {
    let f = fixture().await;
    let ino = f.master.add_file(ROOT, "a", 5);
    let found = f.namespace.lookup(Ino(ROOT), &name("a")).await.unwrap();
    assert_eq!(found.value.unwrap().ino, Ino(ino));
    assert!(found.valid > LEASE / 2);
    f.namespace.file_ref(Ino(ino), false).await.unwrap();
    for _ in 0..10 {
        f.namespace
            .lookup(Ino(ROOT), &name("a"))
            .now_or_never()
            .unwrap()
            .unwrap();
        f.namespace.attr(Ino(ino)).now_or_never().unwrap().unwrap();
        f.namespace
            .file_ref(Ino(ino), false)
            .now_or_never()
            .unwrap()
            .unwrap();
    }
    assert_eq!((f.master.calls("lookup"), f.master.calls("open")), (1, 1));
    let absent = f.namespace.lookup(Ino(ROOT), &name("b")).await.unwrap();
    assert!(absent.value.is_none() && absent.valid > LEASE / 2);
}

/// The leader finds a stream by its session when a notice is confirmed.
#[tokio::test]
async fn a_conflict_keeps_the_session_and_a_new_session_gets_a_new_stream() {
    let f = fixture().await;
    let remove = || Op::Remove {
        parent: Ino(ROOT),
        name: name("a"),
    };
    f.namespace.apply(remove()).await.unwrap_err();
    assert_eq!(f.master.calls("session"), 1);

    f.master.expire_sessions();
    f.namespace.apply(remove()).await.unwrap_err();
    assert_eq!(f.master.calls("session"), 2);
    f.master.put(ROOT, "b", 1);
    until(async || f.master.calls("watch") == 2).await;
}

#[tokio::test]
async fn lookups_in_one_directory_become_one_listing() {
    let f = fixture().await;
    for i in 0..3000 {
        f.master.add_file(ROOT, &format!("f{i:04}"), 1);
    }
    for i in 0..3000 {
        let found = f
            .namespace
            .lookup(Ino(ROOT), &name(&format!("f{i:04}")))
            .await
            .unwrap();
        assert!(found.value.is_some());
    }
    let absent = f
        .namespace
        .lookup(Ino(ROOT), &name("nope"))
        .now_or_never()
        .unwrap();
    assert!(absent.unwrap().value.is_none());
    assert_eq!(
        (f.master.calls("lookup"), f.master.calls("readdir")),
        (3, 1)
    );
}

#[tokio::test]
async fn the_first_lookup_in_a_small_directory_answers_for_its_neighbours() {
    let f = fixture().await;
    f.master.set_small();
    let inos: Vec<u64> = (0..4)
        .map(|i| f.master.add_file(ROOT, &format!("f{i}"), 1))
        .collect();
    f.master.hold();
    let lookups = inos.iter().enumerate().map(|(i, ino)| {
        let namespace = f.namespace.clone();
        async move {
            let found = namespace.lookup(Ino(ROOT), &name(&format!("f{i}"))).await;
            assert_eq!(found.unwrap().value.unwrap().ino, Ino(*ino));
        }
    });
    let answered = async {
        until(async || f.master.calls("lookup") > 0).await;
        f.master.release();
    };
    futures::join!(futures::future::join_all(lookups), answered);
    for ino in inos {
        let file = f.namespace.file_ref(Ino(ino), false).now_or_never();
        assert_eq!(file.unwrap().unwrap().id.ino, Ino(ino));
    }
    let absent = name("absent");
    let found = f.namespace.lookup(Ino(ROOT), &absent).now_or_never();
    assert!(found.unwrap().unwrap().value.is_none());
    let calls = ["lookup", "readdir", "open"].map(|call| f.master.calls(call));
    assert_eq!(calls, [1, 0, 0]);
    f.master.put(ROOT, "f0", 2);
    until(async || {
        let found = f.namespace.lookup(Ino(ROOT), &name("f0")).await.unwrap();
        found.value.unwrap().size == 2
    })
    .await;
}

#[tokio::test]
async fn identical_questions_share_one_call() {
    let f = fixture().await;
    f.master.add_file(ROOT, "a", 1);
    f.master.hold();
    let asks: Vec<_> = (0..16)
        .map(|_| {
            let namespace = f.namespace.clone();
            tokio::spawn(async move { namespace.lookup(Ino(ROOT), &name("a")).await.unwrap() })
        })
        .collect();
    until(async || f.master.calls("lookup") > 0).await;
    f.master.release();
    for ask in asks {
        assert!(ask.await.unwrap().value.is_some());
    }
    assert!(
        f.master.calls("lookup") <= 2,
        "{}",
        f.master.calls("lookup")
    );
}

#[tokio::test]
async fn a_change_reaches_the_cache_and_the_listener() {
    let f = fixture().await;
    let old = f.master.add_file(ROOT, "a", 5);
    let mut changes = f.namespace.invalidations();
    f.namespace.read_dir(Ino(ROOT)).await.unwrap();
    let new = f.master.put(ROOT, "a", 9);
    assert_eq!(
        changes.recv().await.unwrap(),
        Invalidation::Entry(Ino(ROOT), name("a"))
    );
    let found = f
        .namespace
        .lookup(Ino(ROOT), &name("a"))
        .await
        .unwrap()
        .value
        .unwrap();
    assert!(new != old && found.ino == Ino(new) && found.size == 9);
    let listing = f.namespace.read_dir(Ino(ROOT)).await.unwrap().value;
    assert_eq!(
        listing.entries(0).next().unwrap().unwrap().attr.ino,
        Ino(new)
    );
}

#[tokio::test]
async fn an_answer_overtaken_by_a_change_is_given_but_not_kept() {
    let f = fixture().await;
    let old = f.master.add_file(ROOT, "a", 5);
    let mut changes = f.namespace.invalidations();
    f.master.hold();
    let namespace = f.namespace.clone();
    let asked = tokio::spawn(async move { namespace.lookup(Ino(ROOT), &name("a")).await.unwrap() });
    until(async || f.master.calls("lookup") == 1).await;
    let new = f.master.put(ROOT, "a", 9);
    changes.recv().await.unwrap();
    f.master.release();
    let answer = asked.await.unwrap();
    assert_eq!(
        (answer.value.unwrap().ino, answer.valid),
        (Ino(old), Duration::ZERO)
    );
    let again = f.namespace.lookup(Ino(ROOT), &name("a")).await.unwrap();
    assert_eq!(again.value.unwrap().ino, Ino(new));
}

#[tokio::test]
async fn a_lost_stream_voids_everything_and_caching_resumes_with_the_next() {
    let f = fixture().await;
    f.master.add_file(ROOT, "a", 5);
    f.namespace.lookup(Ino(ROOT), &name("a")).await.unwrap();
    let mut changes = f.namespace.invalidations();
    let new = f.master.add_file(ROOT, "a", 6);
    f.master.cut_watches();
    assert_eq!(changes.recv().await.unwrap(), Invalidation::All);
    let found = f.namespace.lookup(Ino(ROOT), &name("a")).await.unwrap();
    assert_eq!(found.value.unwrap().ino, Ino(new));
    until(async || {
        let found = f.namespace.lookup(Ino(ROOT), &name("a")).await.unwrap();
        found.valid > Duration::ZERO
    })
    .await;
    assert_eq!(f.master.watchers(), 1);
}

#[tokio::test]
async fn catching_up_waits_for_the_changes_before_it_and_keeps_the_rest() {
    let f = fixture().await;
    let lookup = async |text| f.namespace.lookup(Ino(ROOT), &name(text)).await.unwrap();
    f.master.add_file(ROOT, "b", 1);
    assert!(lookup("a").await.value.is_none() && lookup("b").await.value.is_some());
    let mut changes = f.namespace.invalidations();
    f.master.add_file(ROOT, "a", 5);
    f.master.set_latest(7);
    let report = async {
        until(async || f.master.calls("catch up") == 1).await;
        let mut message = master::entry(ROOT, "a");
        message.reported = 7;
        f.master.tell(&message);
    };
    let caught_up = async {
        f.namespace.catch_up().await.unwrap();
        changes.try_recv().unwrap()
    };
    let (change, ()) = tokio::join!(caught_up, report);
    assert_eq!(change, Invalidation::Entry(Ino(ROOT), name("a")));
    assert!(lookup("a").await.value.is_some());
    f.namespace.catch_up().await.unwrap();
    assert!(changes.is_empty() && lookup("b").now_or_never().is_some());
}

#[tokio::test]
async fn catching_up_distrusts_everything_unless_the_stream_vouches_for_it() {
    for case in ["silent stream", "broken stream", "stream of another leader"] {
        let f = fixture().await;
        let lookup = async || f.namespace.lookup(Ino(ROOT), &name("a")).await.unwrap();
        assert!(lookup().await.value.is_none());
        let mut changes = f.namespace.invalidations();
        f.master.add_file(ROOT, "a", 5);
        if case == "stream of another leader" {
            f.master.disown_watches();
        } else {
            f.master.set_latest(7);
        }
        if case == "broken stream" {
            f.master.cut_watches();
        }
        f.namespace.catch_up().await.unwrap();
        assert_eq!(changes.try_recv(), Ok(Invalidation::All), "{case}");
        assert!(lookup().await.value.is_some(), "{case}");
    }
}

#[tokio::test]
async fn no_last_known_answer_follows_catching_up() {
    let f = fixture().await;
    let lookup = async || f.namespace.lookup(Ino(ROOT), &name("a")).await.unwrap();
    f.master.add_file(ROOT, "a", 5);
    lookup().await;
    let new = f.master.add_file(ROOT, "a", 6);
    f.master.set_latest(7);
    f.master.set_unwatchable(true);
    let reader = async {
        f.namespace.catch_up().await.unwrap();
        lookup().await.value.unwrap().ino
    };
    let master = async {
        f.namespace.cut_off_changed(false).await;
        f.master.set_unwatchable(false);
    };
    assert_eq!(tokio::join!(reader, master).0, Ino(new));
}

#[tokio::test]
async fn the_stream_reports_own_changes() {
    let f = fixture().await;
    let mut changes = f.namespace.invalidations();
    let mut message = master::entry(ROOT, "a");
    message.entries[0].own = true;
    f.master.tell(&message);
    let own = Invalidation::OwnEntry(Ino(ROOT), name("a"));
    assert_eq!(changes.recv().await.unwrap(), own);
    f.master.tell(&master::entry(ROOT, "a"));
    let foreign = Invalidation::Entry(Ino(ROOT), name("a"));
    assert_eq!(changes.recv().await.unwrap(), foreign);
}

#[tokio::test]
async fn while_no_master_answers_the_last_known_answers_serve() {
    let f = fixture().await;
    let dir = f.master.add_dir(ROOT, "d");
    let old = f.master.add_file(dir, "a", 5);
    let lookup = async || f.namespace.lookup(Ino(dir), &name("a")).await.unwrap();
    lookup().await;
    f.namespace.file_ref(Ino(old), false).await.unwrap();
    f.namespace.read_dir(Ino(dir)).await.unwrap();

    let mut changes = f.namespace.invalidations();
    f.master.set_away(true);
    assert_eq!(changes.recv().await.unwrap(), Invalidation::All);
    let limit = Duration::from_secs(8);
    let found = tokio::time::timeout(limit, lookup()).await.unwrap();
    assert_eq!(found.value.unwrap().ino, Ino(old));
    assert!(f.namespace.is_cut_off());
    // At once from now on.
    let file = f
        .namespace
        .file_ref(Ino(old), false)
        .now_or_never()
        .unwrap();
    assert_eq!(file.unwrap().id.ino, Ino(old));
    let listing = f.namespace.read_dir(Ino(dir)).now_or_never().unwrap();
    assert_eq!(listing.unwrap().value.entries(0).count(), 1);
    let attr = f.namespace.attr(Ino(old)).now_or_never().unwrap();
    assert!(attr.unwrap().valid <= Duration::from_secs(1));
    let unknown = name("x");
    let unknown = f.namespace.lookup(Ino(ROOT), &unknown);
    assert!(unknown.now_or_never().is_none(), "a master may come back");

    let new = f.master.add_file(dir, "a", 6);
    f.master.set_away(false);
    until(async || lookup().await.value.unwrap().ino == Ino(new)).await;
    until(async || !f.namespace.is_cut_off()).await;
}

#[tokio::test]
async fn an_uncached_namespace_asks_every_time_and_lists_in_batches() {
    let f = fixture().await;
    let names: Vec<String> = (0..2500).map(|i| format!("f{i:04}")).collect();
    for name in &names {
        f.master.add_file(ROOT, name, 1);
    }
    let namespace = Namespace::uncached(Master::new(&Dialer::new(), f.master.address()));
    for _ in 0..2 {
        let found = namespace.lookup(Ino(ROOT), &name("f0001")).await.unwrap();
        assert!(found.value.is_some() && found.valid.is_zero());
    }
    assert_eq!(f.master.calls("lookup"), 2);
    let mut entries = namespace.entries(Ino(ROOT));
    let mut listed = Vec::new();
    let mut batches = 0;
    while let Some(batch) = entries.next().await.unwrap() {
        listed.extend(batch.into_iter().map(|(name, _)| name.to_string()));
        batches += 1;
    }
    assert!(listed == names && batches > 1, "{batches} batches");
}

#[tokio::test]
async fn without_a_worker_on_the_node_a_file_is_streamed_from_its_home() {
    let f = fixture().await;
    let worker = FakeWorker::start(&f.dir.path().join("worker"));
    f.master.set_workers(vec![worker.row(1)]);
    let ino = f.master.add_file(ROOT, "a", 5000);
    let remote = RemoteReader::new(&Dialer::new(), f.master.address(), &ReadAhead::new(1 << 20));
    let vfs = Vfs::new(f.namespace.clone(), None, Arc::new(remote));
    let handle = vfs.open(Ino(ino), false).await.unwrap();
    assert!(matches!(handle.source(), Source::Streamed));
    assert_eq!(
        &*vfs.read(&handle, 4000..6000).await.unwrap(),
        bytes(ino, 4000..5000)
    );
    assert!(vfs.read(&handle, 5000..6000).await.unwrap().is_empty());
}
