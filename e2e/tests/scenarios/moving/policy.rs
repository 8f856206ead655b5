//! A mount with two stores, and its policy.

use super::{Cluster, PATIENCE, THROUGH};
use crate::world::{BUCKET, eventually};
use forebay_testkit::daemon::Daemon;
use forebay_testkit::{
    process::Forebay,
    s3::{Backend as _, Effect, Fault, Op},
};
use std::{
    fs::{self, File},
    io::{ErrorKind, Write as _, read_to_string},
    os::unix::fs::MetadataExt as _,
    sync::mpsc,
    thread,
    time::Duration,
};

pub(super) const MIGRATE: &str = "move_to=primary";
pub(super) const DELETE: &str = "move_delete_source_after=0s";

impl Cluster {
    /// Mounts the new bucket over the old one at `/m`.
    #[track_caller]
    pub(super) fn mount_both(&self, options: &[&str]) {
        self.mount("m", &[&self.new, &self.old], options).unwrap();
    }

    /// What tools compare to see whether a file has changed.
    fn identity(&self, path: &str) -> (u64, i64, i64, u32) {
        let found = fs::metadata(self.at(path)).unwrap();
        (found.ino(), found.mtime(), found.mtime_nsec(), found.mode())
    }

    /// Returns once the mount point has seen a full listing.
    fn list_again(&self) {
        self.new.put("listed", "");
        self.fs("sync --recursive /m");
        self.shows("m/listed", "");
    }
}

#[test]
fn two_stores_show_as_one_and_no_old_version_comes_back() {
    let cluster = Cluster::start(1);
    for key in ["both", "d/edited", "d/renamed"] {
        cluster.old.put(key, "old");
    }
    cluster.new.put("both", "new");
    cluster.mount_both(&[THROUGH, "secondary.write=off"]);
    cluster.shows("m/both", "new");
    assert_eq!(
        fs::remove_file(cluster.at("m/both")).unwrap_err().kind(),
        ErrorKind::ReadOnlyFilesystem
    );
    File::options()
        .append(true)
        .open(cluster.at("m/d/edited"))
        .unwrap()
        .write_all(b"er")
        .unwrap();
    assert_eq!(cluster.new.get("d/edited").unwrap(), b"older");
    assert_eq!(cluster.old.get("d/edited").unwrap(), b"old");

    cluster.mount_both(&[THROUGH]);
    fs::remove_file(cluster.at("m/both")).unwrap();
    fs::rename(cluster.at("m/d/renamed"), cluster.at("m/other")).unwrap();
    fs::rename(cluster.at("m/d"), cluster.at("m/e")).unwrap();
    cluster.list_again();
    let names: Vec<_> = fs::read_dir(cluster.at("m"))
        .unwrap()
        .map(|it| it.unwrap().file_name())
        .collect();
    assert_eq!(names, ["e", "listed", "other"]);
    cluster.shows("m/other", "old");
    cluster.shows("m/e/edited", "older");
}

#[test]
fn a_migration_keeps_inodes_cached_data_and_open_files() {
    for write in [THROUGH, "write=back"] {
        let cluster = Cluster::start(1);
        for key in ["a/cached", "b/written"] {
            cluster.old.put(key, key);
        }
        // Too large to be fetched when it is opened.
        let large = "x".repeat(40 << 20);
        cluster.old.put("c/opened", large.clone());
        cluster.old.put("empty/", "");
        cluster.mount("m", &[&cluster.old], &[write]).unwrap();
        cluster.shows("m/a/cached", "a/cached");
        let before = cluster.identity("m/a/cached");
        let reader = File::open(cluster.at("m/c/opened")).unwrap();

        cluster.mount_both(&[write]);
        let mut writer = File::options()
            .append(true)
            .open(cluster.at("m/b/written"))
            .unwrap();
        let early = cluster.mount("m", &[&cluster.new], &[write]).unwrap_err();
        assert!(early.contains("only the secondary store has"), "{early}");
        cluster.mount_both(&[write, MIGRATE]);
        assert_eq!(cluster.fs("move /m")["sources_kept"], 3);
        assert_eq!(cluster.new.keys(), cluster.old.keys());
        cluster.mount_both(&[write, MIGRATE, DELETE]);
        eventually("the sources go", PATIENCE, || cluster.old.keys().is_empty());
        cluster.mount("m", &[&cluster.new], &[write]).unwrap();

        assert!(read_to_string(reader).unwrap() == large);
        writer.write_all(b" on").unwrap();
        writer.sync_all().unwrap();
        drop(writer);
        eventually("the write is stored", PATIENCE, || {
            cluster.new.get("b/written").unwrap() == b"b/written on"
        });
        assert_eq!(cluster.new.keys(), ["a/cached", "b/written", "c/opened"]);
        let _no_reads = cluster
            .new
            .server
            .inject(Fault::new(Effect::AccessDenied).on(Op::Get).below("a/"));
        cluster.list_again();
        assert_eq!(cluster.identity("m/a/cached"), before);
        assert_eq!(
            cluster.command("cat /m/a/cached").output().unwrap(),
            "a/cached"
        );
        assert!(cluster.at("m/empty").is_dir());
    }
}

#[test]
fn tiering_selects_by_age_and_path_and_a_write_brings_a_file_back() {
    let cluster = Cluster::start(1);
    for key in ["hot/a", "logs/b"] {
        cluster.new.put(key, key);
    }
    let tier = |age| {
        cluster.mount_both(&[
            THROUGH,
            "move_to=secondary",
            "move_include=logs/**",
            DELETE,
            age,
        ]);
    };
    tier("move_older_than=1h");
    let before = cluster.identity("m/logs/b");
    let removal = cluster.mount("m", &[&cluster.new], &[THROUGH]);
    assert!(removal.unwrap_err().contains("still being tiered"));
    assert_eq!(cluster.fs("move /m")["files"], 0);
    tier("move_older_than=1s");
    eventually("the log is old enough", PATIENCE, || {
        cluster.fs("move /m");
        cluster.new.keys() == ["hot/a"]
    });
    assert_eq!(cluster.old.keys(), ["logs/b"]);
    tier("move_older_than=1h");
    cluster.list_again();
    assert_eq!(cluster.identity("m/logs/b"), before);
    cluster.shows("m/logs/b", "logs/b");

    fs::write(cluster.at("m/logs/b"), "again").unwrap();
    assert_eq!(cluster.new.get("logs/b").unwrap(), b"again");
    tier("move_older_than=0s");
    cluster.fs("move /m");
    assert_eq!(cluster.old.keys(), ["logs/b"]);
    assert_eq!(cluster.old.get("logs/b").unwrap(), b"again");
}

#[test]
fn no_version_is_lost_when_the_old_store_is_still_written() {
    let cluster = Cluster::start(1);
    for key in ["both", "hidden", "source"] {
        cluster.old.put(key, "first");
    }
    cluster.new.put("hidden", "other");
    cluster.mount_both(&[THROUGH, MIGRATE]);
    assert_eq!(cluster.fs("move /m")["files_hidden"], 1);
    for key in ["both", "source"] {
        cluster.old.put(key, "second");
    }
    fs::write(cluster.at("m/both"), "ours").unwrap();
    assert_eq!(cluster.fs("move --dry-run /m")["files_left"], 2);
    assert_eq!(cluster.new.get("source").unwrap(), b"first");

    cluster.mount_both(&[THROUGH, MIGRATE, DELETE]);
    eventually("the sources go", PATIENCE, || {
        cluster.old.keys() == ["hidden"]
    });
    cluster.shows("m/source", "second");
    let contents = cluster
        .new
        .keys()
        .into_iter()
        .map(|key| String::from_utf8(cluster.new.get(&key).unwrap()).unwrap());
    assert_eq!(
        contents.collect::<Vec<_>>(),
        ["ours", "second", "other", "second"]
    );
    assert!(cluster.new.keys()[1].starts_with("both.conflict-"));
}

#[test]
fn a_damaged_copy_never_replaces_its_source() {
    let cluster = Cluster::start(1);
    cluster.old.put("a", "the only copy");
    let fault = cluster
        .new
        .server
        .inject(Fault::new(Effect::Corruption).below("a"));
    cluster.mount_both(&[THROUGH, MIGRATE, DELETE]);
    cluster.refuses("move /m", "could not be moved");
    assert_eq!(cluster.old.get("a").unwrap(), b"the only copy");
    cluster.shows("m/a", "the only copy");
    fault.lift();
    eventually("a later run moves it", PATIENCE, || {
        cluster.old.keys().is_empty()
    });
    assert_eq!(cluster.new.get("a").unwrap(), b"the only copy");
}

#[test]
fn a_run_that_is_replaced_deletes_its_probe() {
    let cluster = Cluster::start(1);
    cluster.old.put("a", "content");
    let of_probes = |effect, op| Fault::new(effect).on(op).below(".forebay-probe-");
    let server = &cluster.old.server;
    let first = server.inject(of_probes(Effect::Hold, Op::Put).times(1));
    let deletions = server.inject(of_probes(Effect::Delay(Duration::ZERO), Op::Delete));
    cluster.mount_both(&[THROUGH, MIGRATE, DELETE]);
    assert!(first.wait_for_hits(1, PATIENCE));
    cluster.fs("move /m");
    first.lift();
    assert!(deletions.wait_for_hits(2, PATIENCE));
    eventually("nothing is left", PATIENCE, || {
        cluster.old.keys().is_empty()
    });
}

#[test]
fn the_late_deletion_of_a_former_leader_loses_no_write() {
    let cluster = &Cluster::start(3);
    let names = ["written", "replaced", "read"];
    for name in names {
        cluster.new.put(&format!("d/{name}"), "old");
    }
    cluster.new.put("draft", "new");
    let late = cluster
        .new
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Delete).below("d/").times(3));
    cluster.mount_both(&[THROUGH, "move_to=secondary", "move_include=d/*", DELETE]);
    assert!(late.wait_for_hits(3, PATIENCE));
    let former = Daemon::new(cluster.playground.leader().unwrap());
    former.stop().unwrap();

    let (mount, (done, acknowledged)) = (cluster.at("m"), mpsc::channel());
    thread::scope(|scope| {
        cluster.shows("m/d/read", "old");
        scope.spawn(|| {
            let mut file = File::create(mount.join("d/written")).unwrap();
            done.send(file.write_all(b"new").and_then(|()| file.sync_all()))
        });
        eventually("the store has the write", PATIENCE, || {
            cluster.new.get("d/written").is_some_and(|it| it == b"new")
        });
        scope.spawn(|| done.send(fs::rename(mount.join("draft"), mount.join("d/replaced"))));
        let early = acknowledged.recv_timeout(Duration::from_secs(2));
        late.lift();
        assert!(early.is_err(), "{early:?}");
        eventually("the deletion has hit it", PATIENCE, || {
            cluster.new.get("d/written").is_none()
        });
    });
    former.resume().unwrap();
    assert_eq!(acknowledged.try_iter().map(Result::unwrap).count(), 2);
    cluster.fs("move /m");
    for (name, content) in names.into_iter().zip(["new", "new", "old"]) {
        assert_eq!(
            cluster.old.get(&format!("d/{name}")).unwrap(),
            content.as_bytes(),
            "{name}"
        );
    }
}

#[test]
fn a_source_that_changed_after_the_records_were_lost_is_named() {
    // What a cluster with an empty data directory finds.
    let cluster = Cluster::start(1);
    for (key, content) in [("d/f", "newer"), ("same", "copied")] {
        cluster.old.put(key, content);
        cluster.new.put(key, "copied");
    }
    cluster.mount_both(&[THROUGH, MIGRATE]);
    cluster.fs("move /m");
    let report = cluster.fs("move --dry-run /m");
    assert_eq!(report["hidden"], serde_json::json!(["/m/d/f"]));
    let command = Forebay::new("fs")
        .unwrap()
        .args(["--master", &cluster.masters]);
    let text = command.args(["move", "--dry-run", "/m"]).output().unwrap();
    assert!(
        text.contains("1 files of the secondary store are hidden"),
        "{text}"
    );
    assert!(text.contains("\n  /m/d/f"), "{text}");

    cluster.old.put("d/f.newer", "newer");
    cluster.old.objects.delete(BUCKET, "d/f").unwrap();
    assert_eq!(cluster.fs("move /m")["hidden"], serde_json::json!([]));
    assert_eq!(cluster.new.get("d/f.newer").unwrap(), b"newer");
}
