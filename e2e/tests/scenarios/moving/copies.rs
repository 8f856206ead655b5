//! `fs cp`, and `fs mv` between mounts.

use super::{Cluster, PATIENCE, THROUGH};
use crate::world::eventually;
use forebay_testkit::{
    process::Forebay,
    s3::{Effect, Fault, Op, synthetic},
};
use rustix::process::Signal;
use std::{fs, process::Command, time::Instant};

fn cluster(masters: u8) -> Cluster {
    let cluster = Cluster::start(masters);
    cluster.mount("old", &[&cluster.old], &[THROUGH]).unwrap();
    cluster.mount("new", &[&cluster.new], &[THROUGH]).unwrap();
    cluster
}

fn noise(size: u64) -> Vec<u8> {
    synthetic(size, size).bytes(0..size).unwrap()
}

#[test]
fn a_tree_is_copied_once_and_past_the_cache() {
    let cluster = cluster(1);
    let files = [
        ("t/a b/ü%+", 1_000),
        ("t/empty", 0),
        ("t/large", (33 << 20) + 1),
    ];
    for (key, size) in files {
        cluster.old.put(key, noise(size));
    }
    cluster.old.put("t/nothing/", "");
    assert_eq!(
        cluster.fs("cp --dry-run /old/t /new/")["bytes"],
        (33 << 20) + 1_001
    );
    assert!(cluster.new.keys().is_empty() && cluster.new.get("t/").is_none());

    assert_eq!(cluster.fs("cp /old/t /new/")["files"], 3);
    assert_eq!(cluster.new.keys(), cluster.old.keys());
    assert_eq!(
        cluster.new.server.stats().bytes,
        (33 << 20) + 1_001,
        "it was read back"
    );
    assert_eq!(cluster.metric("tier_used_bytes"), 0);
    for (key, size) in files {
        cluster.shows(&format!("new/{key}"), noise(size));
    }
    assert!(cluster.at("new/t/nothing").is_dir());

    cluster.old.put("t/empty", "no longer");
    let again = cluster.fs("cp /old/t /new/");
    assert_eq!([&again["files"], &again["files_skipped"]], [1, 2]);
    assert_eq!(cluster.new.get("t/empty").unwrap(), b"no longer");
}

#[test]
fn a_tree_moves_through_every_kind_of_mount() {
    let cluster = cluster(1);
    let directory = cluster.dir.path().join("directory");
    fs::create_dir(&directory).unwrap();
    cluster
        .mount_uri(
            "local",
            format!("file://{}", directory.display()),
            &[THROUGH.to_owned()],
        )
        .unwrap();
    cluster.old.put("t/d/small", "small");
    cluster.old.put("t/large", noise(17 << 20));
    cluster.fs("sync /old");
    for [from, to] in [
        ["old/t", "local/t"],
        ["local/t", "scratch/t"],
        ["scratch/t", "new/t"],
    ] {
        Forebay::new("fs")
            .unwrap()
            .arg("mv")
            .args([cluster.at(from), cluster.at(to)])
            .output()
            .unwrap();
        cluster.shows(&format!("{to}/d/small"), "small");
        eventually(from, PATIENCE, || !cluster.at(from).exists());
    }
    assert!(cluster.new.get("t/large") == Some(noise(17 << 20)));
    assert!(cluster.old.keys().is_empty() && !directory.join("t").exists());
}

#[test]
fn a_copy_keeps_the_metadata_of_its_object() {
    let cluster = cluster(1);
    let curl = |endpoint: &str, args: &[&str]| {
        let output = Command::new("curl")
            .args(["-s", "--noproxy", "*"])
            .args(args)
            .arg(format!("{endpoint}/data/a"))
            .output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    curl(
        &cluster.old.server.endpoint,
        &["-XPUT", "-Hx-amz-meta-owner: ada", "-dtext"],
    );
    cluster.fs("cp /old/a /new/a");
    assert!(curl(&cluster.new.server.endpoint, &["-I"]).contains("x-amz-meta-owner: ada"));
}

#[test]
fn a_source_stays_unless_a_separate_copy_has_its_bytes() {
    let cluster = cluster(1);
    cluster.old.put("a", "the only copy");
    let fault = cluster.new.server.inject(Fault::new(Effect::Corruption));
    cluster.refuses("mv /old/a /new/a", "1 files have failed");
    assert!(fault.hits() > 0 && cluster.new.keys().is_empty());
    cluster.mount("alias", &[&cluster.old], &[THROUGH]).unwrap();
    cluster.refuses("mv /old/a /alias/a", "contain each other");
    let another_name = cluster
        .old
        .server
        .endpoint
        .replace("127.0.0.1", "localhost");
    cluster.mount_both(&[THROUGH, &format!("secondary.endpoint={another_name}")]);
    cluster.refuses("mv /old/a /m/a", "the same object");
    assert_eq!(cluster.old.keys(), ["a"]);
    cluster.shows("old/a", "the only copy");
}

#[test]
fn a_move_goes_on_after_an_interrupt_and_under_a_new_leader() {
    let cluster = cluster(3);
    let keys: Vec<_> = ["a", "b", "c"]
        .iter()
        .flat_map(|dir| (0..5).map(move |n| format!("t/{dir}/{n}")))
        .collect();
    for key in &keys {
        cluster.old.put(key, key.clone());
    }
    let [b, c] = ["t/b/", "t/c/"].map(|dir| {
        cluster
            .old
            .server
            .inject(Fault::new(Effect::Hold).on(Op::Get).below(dir))
    });
    let mut first = cluster.command("mv /old/t /new/").spawn().unwrap();
    eventually("a third has moved", PATIENCE, || {
        cluster.old.keys().len() == 10
    });
    first.signal(Signal::INT);
    let status = first.wait(PATIENCE).unwrap();
    assert_eq!(
        std::os::unix::process::ExitStatusExt::signal(&status),
        Some(Signal::INT.as_raw())
    );
    assert!(
        first.stderr().contains("run the same command again"),
        "{}",
        first.stderr()
    );

    b.lift();
    let mut second = cluster.command("mv /old/t /new/").spawn().unwrap();
    eventually("two thirds have moved", PATIENCE, || {
        cluster.old.keys().len() == 5
    });
    cluster
        .playground
        .kill(cluster.playground.leader().unwrap())
        .unwrap();
    c.lift();
    assert!(
        second.wait(PATIENCE).unwrap().success(),
        "{}",
        second.stderr()
    );
    assert!(
        keys.iter()
            .all(|key| cluster.new.get(key).unwrap() == key.as_bytes())
    );
    assert_eq!((cluster.old.keys(), cluster.new.keys()), (vec![], keys));
}

#[test]
fn the_bandwidth_limits_all_workers_together() {
    let cluster = cluster(1);
    for n in 0..16 {
        cluster.old.put(&format!("t/{n}"), noise(64 << 10));
    }
    let started = Instant::now();
    assert_eq!(
        cluster.fs("cp --bandwidth 256KiB /old/t /new/")["files"],
        16
    );
    assert!(started.elapsed().as_secs_f64() > 2.5);
}

#[test]
fn what_cannot_be_copied_is_refused_before_anything_changes() {
    let cluster = Cluster::start(1);
    cluster.old.put("t/a", noise(2 << 20));
    cluster.new.put("u/b", "b");
    cluster.mount("old", &[&cluster.old], &[]).unwrap();
    cluster
        .mount("new", &[&cluster.new], &[THROUGH, "quota=1MiB"])
        .unwrap();
    for (words, why) in [
        ("cp /old/t /new/", "exceed the quota"),
        ("cp /new/u /old/", "write=through"),
        ("mv /old/t /new/", "use 'forebay fs cp'"),
        ("cp /new/u /new/u/v", "contain each other"),
        ("cp /old/t /new/u", "--merge"),
        (
            "cp /old/t /new/u/b",
            "only one of source and target is a directory",
        ),
        ("cp /old/none /new/", "/old/none"),
        ("cp --bandwidth fast /old/t /new/", "'fast'"),
        ("move /old", "set secondary and move_to"),
    ] {
        cluster.refuses(words, why);
    }
    assert_eq!([cluster.old.keys(), cluster.new.keys()], [["t/a"], ["u/b"]]);
}

#[test]
fn workers_copy_after_a_quota_has_changed() {
    let cluster = Cluster::start(1);
    cluster.old.put("f", "only");
    cluster.mount("old", &[&cluster.old], &[]).unwrap();
    for quota in ["quota=1GiB", "quota=2GiB"] {
        cluster
            .mount("new", &[&cluster.new], &[THROUGH, quota])
            .unwrap();
        for worker in 0..2 {
            cluster.fs(&format!("cp /old/f /new/{quota}-{worker}"));
        }
    }
    assert_eq!(cluster.new.keys().len(), 4);
}
