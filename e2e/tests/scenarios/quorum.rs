//! Three masters as processes: killed, stopped, started again.

use crate::world::{BUCKET, World, assert_same, eventually};
use forebay_testkit::{
    http::get,
    playground::{Member, Playground},
    process::Forebay,
    s3::Content,
};
use rustix::process::Signal;
use std::{
    fs,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

/// An election, on a machine that runs everything else, too.
const PATIENCE: Duration = Duration::from_secs(20);

/// How long a call may pause because the leader is gone: the bound of its retries, and no more.
const PAUSE: Duration = Duration::from_secs(12);

/// Every look at a name asks the leader, and the leader the store.
fn start(world: &World) -> Playground {
    let command = world
        .with_store("playground")
        .arg(world.dir.path().join("pg"))
        .args(["--masters", "3", "--workers", "1", "--mounts", "1"])
        .args(["--tier-size", "1GiB", "--option", "sync=always"])
        .arg(format!("s3://{BUCKET}"));
    Playground::start(command).unwrap()
}

/// Starts a master again, and returns when it has caught up.
fn restart(quorum: &Playground, master: &Member) {
    quorum.restart(master).unwrap();
    let committed = quorum.leader().unwrap().metric("raft_committed").unwrap();
    eventually("the restarted master catches up", PATIENCE, || {
        master.metric("raft_applied") >= Some(committed)
    });
    let (status, body) = get(&master.http, "/readyz").unwrap();
    assert!(status.contains("200"), "{status}: {body}");
}

/// `forebay fs …` through masters; what it printed.
fn tool(args: &[&str], masters: &str, path: &str) -> String {
    let command = Forebay::new("fs").unwrap().args(args);
    let begun = Instant::now();
    let said = command.args(["--master", masters, path]).output().unwrap();
    assert!(
        begun.elapsed() < PAUSE,
        "{args:?} took {:?}",
        begun.elapsed()
    );
    said
}

/// Sets a flag when it goes.
struct Set<'a>(&'a AtomicBool);

impl Drop for Set<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn a_killed_leader_is_a_pause_and_no_error() {
    let world = World::new();
    let contents: Vec<(String, Content)> = (0..32u64)
        .map(|n| {
            let key = format!("d{}/f{n:02}", n % 4);
            let content = world.put(&key, n, 600_000);
            (key, content)
        })
        .collect();
    let quorum = start(&world);
    let mount = quorum.mount_points()[0].to_owned();
    let done = AtomicBool::new(false);
    thread::scope(|scope| {
        let reader = scope.spawn(|| {
            let mut rounds = 0;
            while !done.load(Ordering::Relaxed) {
                for (key, content) in &contents {
                    assert_same(&mount.join(key), content);
                }
                rounds += 1;
            }
            rounds
        });
        // Also when an assertion fails: the scope waits for the reader.
        let stopping = Set(&done);
        for round in 0..3 {
            let all = quorum.masters();
            let load = Forebay::new("fs").unwrap().args(["load", "--json"]);
            let mut load = load.args(["--master", &all, "/"]).spawn().unwrap();
            let leader = quorum.leader().unwrap();
            quorum.signal(leader, Signal::KILL).unwrap();
            tool(&["pin"], &all, &format!("/d{round}"));
            let next = quorum.leader().unwrap();
            assert!(load.wait(PATIENCE).unwrap().success(), "{}", load.stderr());
            let loaded = load.line(PATIENCE).unwrap();
            assert!(loaded.contains("\"files\":32"), "{loaded}");
            assert_ne!(next.id, leader.id);
            restart(&quorum, leader);
            let pinned = tool(
                &["location", "--json"],
                &all,
                &format!("/d{round}/f0{round}"),
            );
            assert!(pinned.contains("\"pinned\":true"), "{pinned}");
        }
        drop(stopping);
        assert!(reader.join().unwrap() > 0);
    });
}

#[test]
fn a_stopped_leader_steps_down_and_says_nothing_stale() {
    let world = World::new();
    world.put("f", 1, 1_000);
    let quorum = start(&world);
    let mount = quorum.mount_points()[0].to_owned();
    assert_eq!(fs::metadata(mount.join("f")).unwrap().len(), 1_000);
    let old = quorum.leader().unwrap();
    quorum.signal(old, Signal::STOP).unwrap();
    let next = quorum.leader().unwrap();
    let content = world.put("f", 2, 2_000);
    tool(&["sync", "-r"], &quorum.masters(), "/");
    assert_same(&mount.join("f"), &content);

    quorum.signal(old, Signal::CONT).unwrap();
    // It believes to lead until it hears of the others.
    let told = tool(&["stat", "--json"], old.address.as_deref().unwrap(), "/f");
    assert!(told.contains("2000"), "{told}");
    eventually("the old leader follows", PATIENCE, || {
        old.metric("raft_leader") == next.id && old.metric("raft_is_leader") == Some(0)
    });
    assert_same(&mount.join("f"), &content);
}

#[test]
fn a_rolling_restart_costs_clients_no_error() {
    let world = World::new();
    let command = Forebay::new("playground").unwrap();
    let command = command.arg(world.dir.path().join("pg"));
    let alone = ["--masters", "3", "--workers", "0", "--mounts", "0"];
    let quorum = Playground::start(command.args(alone)).unwrap();
    let masters = quorum.masters();
    let stop = AtomicBool::new(false);
    let failed = thread::scope(|scope| {
        let bench = scope.spawn(|| {
            let mut failed = Vec::new();
            while !stop.load(Ordering::Relaxed) {
                let command = Forebay::new("bench").unwrap().args(["meta", "--json"]);
                let command = command.args(["--operations", "create", "--duration", "1s"]);
                let said = command.args(["--master", &masters]).output().unwrap();
                let phase: serde_json::Value = serde_json::from_str(&said).unwrap();
                assert!(phase["count"].as_u64().unwrap() > 0, "{said}");
                failed.extend(phase["errors"].as_object().unwrap().clone());
            }
            failed
        });
        let _stop = Set(&stop);
        // The one that leads last.
        let leader = quorum.leader().unwrap();
        let mut order: Vec<_> = quorum.role("master").collect();
        order.sort_by_key(|master| master.id == leader.id);
        for master in order {
            quorum.signal(master, Signal::TERM).unwrap();
            restart(&quorum, master);
        }
        stop.store(true, Ordering::Relaxed);
        bench.join().unwrap()
    });
    assert_eq!(failed, []);
}

#[test]
fn all_masters_killed_at_once_come_back_with_everything() {
    let world = World::new();
    let content = world.put("d/f", 1, 100_000);
    let quorum = start(&world);
    let mount = quorum.mount_points()[0].to_owned();
    let all = quorum.masters();
    tool(&["pin"], &all, "/d");
    let inode = || {
        let stat = tool(&["stat", "--json"], &all, "/d/f");
        let stat: serde_json::Value = serde_json::from_str(&stat).unwrap();
        stat["inode"].as_u64().unwrap()
    };
    let before = inode();
    for master in quorum.role("master") {
        quorum.signal(master, Signal::KILL).unwrap();
    }
    for master in quorum.role("master") {
        quorum
            .spawn(master, quorum.command(master).unwrap())
            .unwrap();
    }
    assert_same(&mount.join("d/f"), &content);
    assert_eq!(inode(), before);
}

#[test]
fn a_playground_with_only_scratch_can_be_written() {
    let world = World::new();
    let dir = world.dir.path().join("pg");
    let command = Forebay::new("playground").unwrap().arg(&dir);
    let _playground = Playground::start(command.args(["--masters=1", "/=scratch:"])).unwrap();
    let file = dir.join("mount-0/file");
    std::fs::write(&file, "text").unwrap();
    assert_eq!(std::fs::read(&file).unwrap(), b"text");
}

#[test]
fn a_playground_of_masters_alone_names_them_and_their_leader() {
    let world = World::new();
    let command = Forebay::new("playground").unwrap();
    let command = command.arg(world.dir.path().join("pg")).args([
        "--masters",
        "3",
        "--workers",
        "0",
        "--mounts",
        "0",
    ]);
    let quorum = Playground::start(command).unwrap();
    let ids: Vec<_> = quorum.role("master").map(|m| m.id).collect();
    assert_eq!(ids, [Some(1), Some(2), Some(3)]);
    let leading = quorum.role("master").filter(|m| m.leader == Some(true));
    assert_eq!(leading.count(), 1);
    assert_eq!(tool(&["ls"], &quorum.masters(), "/"), "");
    assert!(quorum.stop().unwrap().success());
}
