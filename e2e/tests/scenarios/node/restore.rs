//! The state of the masters is restored or lost, while workers and a FUSE host keep what they have.

use super::{write_back::RECOVERY, writing::writable_volume, *};
use crate::releases::run;
use forebay_proto::v1::{CollectRequest, TopologyRequest};
use forebay_testkit::s3::{Backend as _, Effect, Fault, Op};
use forebay_types::ScratchContent;
use std::{collections::BTreeSet, os::unix::fs::MetadataExt as _, process::Command};

const FILES: usize = 20;

impl Node {
    /// A node whose only master is to be replaced. The bucket has files of one size that hold their own names.
    pub(super) fn with_animals() -> Node {
        let node = Node::in_cluster(1, 2);
        for name in ["cats", "dogs", "owls"].into_iter().flat_map(files) {
            let content = bytes::Bytes::from(name.clone()).into();
            node.world
                .store
                .put(BUCKET, &format!("x/{name}"), content)
                .unwrap();
        }
        node.await_workers();
        node
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.world.dir.path().join(name)
    }

    pub(super) fn run(&self, words: &str) -> String {
        run(&self.master.addresses().to_string(), words)
    }

    /// A command with the configuration of the first master.
    pub(super) fn with_config(&self, command: &str) -> Forebay {
        let command = Forebay::new(command).unwrap();
        self.playground.configured(command, self.first_master())
    }

    pub(super) fn attach_x(&self, id: &str) -> PathBuf {
        self.attach(&self.volume(id, "/ns/x")).unwrap()
    }

    pub(super) fn kill_master(&self) {
        self.playground.kill(self.first_master()).unwrap();
    }

    /// Kills the master, changes its data directory, and starts it again.
    pub(super) fn restart_master(&self, change: impl FnOnce(&Path)) {
        self.kill_master();
        change(&self.path("pg/master-0"));
        self.playground.restart(self.first_master()).unwrap();
    }

    fn await_registrations(&self) {
        eventually("the workers register", PATIENCE, || {
            self.report().workers.len() == 2
        });
    }

    pub(super) fn back_up(&self) {
        self.run(&format!("backup {}", self.path("backup").display()));
    }

    pub(super) fn restore(&self) {
        self.restart_master(|dir| {
            fs::remove_dir_all(dir).unwrap();
            self.with_config("restore")
                .arg(self.path("backup"))
                .output()
                .unwrap();
        });
        self.await_workers();
    }

    /// How many of the scratch contents of the first worker the masters let it delete, now or later.
    fn doomed(&self) -> usize {
        let held = names(&self.cache(0, "scratch")).into_iter();
        let held: Vec<ScratchContent> = held
            .map(|name| ScratchContent::parse(&name).unwrap())
            .collect();
        assert_eq!(held.len(), 2);
        let (master, runtime) = (&self.master, &self.runtime);
        let topology = runtime.block_on(master.registry().topology(TopologyRequest::default()));
        let request = CollectRequest {
            worker: held[0].worker.0,
            cluster: topology.unwrap().into_inner().cluster,
            deleted: Vec::new(),
            held: held.into_iter().map(Into::into).collect(),
        };
        let answer = runtime.block_on(master.scratch().collect(request));
        let answer = answer.unwrap().into_inner();
        answer.garbage.len() + answer.unknown.len()
    }
}

fn files(dir: &str) -> impl Iterator<Item = String> {
    (0..FILES).map(move |n| format!("{dir}/{n:02}"))
}

/// Each file of a directory becomes readable, and never has other bytes than its own. Returns their inodes.
#[track_caller]
pub(super) fn assert_own_bytes(at: &Path, dir: &str) -> BTreeSet<u64> {
    let check = |name: String| {
        eventually(&name, RECOVERY, || {
            let read = fs::read_to_string(at.join(&name));
            read.inspect(|text| assert_eq!(*text, name)).is_ok()
        });
        fs::metadata(at.join(name)).unwrap().ino()
    };
    files(dir).map(check).collect()
}

#[test]
fn no_inode_gets_a_second_meaning_when_a_backup_is_restored_twice() {
    let node = Node::with_animals();
    node.mount_well("/ns/x", "x");
    let at = node.attach_x("1");
    node.back_up();
    let mut inodes = assert_own_bytes(&at, "cats");
    for dir in ["dogs", "owls"] {
        node.restore();
        inodes.extend(assert_own_bytes(&at, dir));
        assert_own_bytes(&at, "cats");
    }
    assert_eq!(inodes.len(), 3 * FILES);
}

#[test]
fn files_that_the_backup_knows_stay_cached() {
    let node = Node::with_animals();
    node.mount_well("/ns/x", "x");
    assert_own_bytes(&node.attach_x("1"), "cats");
    node.detach("1");
    node.back_up();
    let fetched = node.world.server.stats().get;
    node.restore();
    assert_own_bytes(&node.attach_x("2"), "cats");
    assert_eq!(node.world.server.stats().get, fetched);
}

#[test]
fn masters_that_start_empty_give_out_no_earlier_inode() {
    let node = Node::with_animals();
    node.mount_well("/ns/x", "x");
    let at = node.attach_x("1");
    let cats = assert_own_bytes(&at, "cats");
    node.restart_master(|dir| fs::remove_dir_all(dir).unwrap());
    node.mount_well("/ns/x", "x");
    for name in files("dogs") {
        eventually(&name, RECOVERY, || at.join(&name).exists());
        assert!(!cats.contains(&fs::metadata(at.join(name)).unwrap().ino()));
    }
}

/// No era starts, so inodes are given out again.
#[test]
fn the_cache_notices_a_data_directory_that_was_put_back() {
    let mut node = Node::with_animals();
    node.mount_well("/ns/x", "x");
    let copy = node.path("copy");
    node.restart_master(|dir| {
        let copied = Command::new("cp").arg("-a").args([dir, &copy]).status();
        assert!(copied.unwrap().success());
    });
    node.await_registrations();
    let cats = assert_own_bytes(&node.attach_x("1"), "cats");
    node.detach("1");
    node.restart_master(|dir| {
        fs::remove_dir_all(dir).unwrap();
        fs::rename(&copy, dir).unwrap();
    });
    node.await_registrations();
    node.replace_host(true);
    assert!(!assert_own_bytes(&node.attach_x("2"), "dogs").is_disjoint(&cats));
}

#[test]
fn a_dirty_file_in_a_lost_directory_reaches_its_store() {
    let node = Node::with_animals();
    let at = writable_volume(&node, "back");
    node.back_up();
    let refusal = node.refuse_uploads("cats/new");
    fs::write(at.join("cats/new"), "written").unwrap();
    node.restore();
    assert_own_bytes(&at, "cats");
    refusal.lift();
    node.await_object("cats/new", b"written");
    node.await_clean();
    assert_eq!(fs::read(at.join("cats/new")).unwrap(), b"written");
}

#[test]
fn a_dirty_file_waits_for_its_lost_mount() {
    let node = Node::with_animals();
    node.back_up();
    let at = writable_volume(&node, "back");
    let refusal = node.refuse_uploads("new");
    fs::write(at.join("new"), "written").unwrap();
    node.restore();
    let secret = &node.world.credentials.secret_key;
    node.mount("/other/y", "y", secret, "back").unwrap();
    eventually("the file is listed with the remedy", 2 * RECOVERY, || {
        node.run("fs problems /")
            .contains("for writing at /ns/x again")
    });
    refusal.lift();
    node.mount("/ns/x", "x", secret, "back").unwrap();
    node.await_object("new", b"written");
    assert!(node.world.store.open(BUCKET, "y/new").is_err());
}

#[test]
fn scratch_files_without_a_name_stay_until_they_are_released() {
    let node = Node::with_animals();
    node.run("fs mount /ns/known scratch:");
    node.back_up();
    node.run("fs mount /ns/lost scratch:");
    for name in ["known", "lost"] {
        let volume = Volume {
            writable: true,
            ..node.volume(name, &format!("/ns/{name}"))
        };
        fs::write(node.attach(&volume).unwrap().join("file"), name).unwrap();
        node.detach(name);
    }
    node.restore();
    let log = || node.playground.log(node.first_master()).unwrap();
    assert_eq!(node.doomed(), 0);
    eventually("the log has the remedy", PATIENCE, || {
        log().contains("forebay release-lost")
    });
    // It would race with the question below.
    node.signal_worker(0, Signal::KILL);
    node.run("release-lost");
    assert_eq!(node.doomed(), 2);
}

#[test]
fn what_was_written_after_the_backup_shows_at_once() {
    let node = Node::with_animals();
    let at = writable_volume(&node, "through");
    let spec = MountSpec {
        sync: SyncPolicy::Interval(Duration::from_hours(1)),
        ..node.spec(
            "/ns/x",
            "x",
            &node.world.credentials.secret_key,
            "through",
            &[],
        )
    };
    node.runtime.block_on(node.master.mount(&spec)).unwrap();
    assert_eq!(names(&at.join("cats")).len(), FILES);
    assert_own_bytes(&at, "cats");
    node.back_up();
    for name in ["cats/00", "cats/new"] {
        fs::write(at.join(name), "written").unwrap();
    }
    node.restore();
    for name in ["00", "new"] {
        assert_eq!(node.run(&format!("fs cat /ns/x/cats/{name}")), "written");
    }
}

#[test]
fn a_restored_rename_deletes_nothing_that_has_no_copy() {
    const LARGE: usize = 1_100;
    let node = Node::with_animals();
    for number in 0..LARGE {
        node.world.put_bytes(&format!("x/old/{number}"), b"1");
    }
    let at = writable_volume(&node, "through");
    let refusal = node
        .world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Delete));
    fs::rename(at.join("old"), at.join("new")).unwrap();
    assert!(refusal.wait_for_hits(1, RECOVERY));
    node.back_up();
    // The store as it is after the rename has ended, and was reversed.
    node.kill_master();
    node.world.store.delete_all(BUCKET, "x/new/").unwrap();
    eventually("no deletion is under way", PATIENCE, || {
        node.world.server.is_idle()
    });
    refusal.lift();
    node.restore();
    eventually("the rename ends", RECOVERY, || {
        node.runtime.block_on(node.master.report()).unwrap().usage[0]
            .renames
            .is_empty()
    });
    assert!((0..LARGE).all(|number| node.object(&format!("old/{number}")).is_some()));
}

#[test]
fn a_list_that_the_backup_has_only_in_part_is_lost_and_not_frozen_anew() {
    let node = Node::with_animals();
    let freeze = |node: &Node, path, prefix, name| {
        node.mount_with(
            path,
            prefix,
            &node.world.credentials.secret_key,
            "off",
            &[("frozen", name)],
        )
        .unwrap();
    };
    let await_report = |node: &Node, text| {
        eventually(text, PATIENCE, || node.run("report").contains(text));
    };
    for key in ["whole/a", "part/late/a"] {
        node.world.put_bytes(key, b"x");
    }
    freeze(&node, "/whole", "whole", "v1");
    await_report(&node, "/whole: frozen as v1: 1 files");
    let held = node
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::List).below("part/late/"));
    freeze(&node, "/part", "part", "v1");
    node.back_up();
    drop(held);
    node.world.put_bytes("whole/second", b"x");
    node.restore();
    freeze(&node, "/part", "part", "v1");
    await_report(&node, "/part: the masters have lost the list");
    assert!(!node.run("fs ls /whole").contains("second"));
    let listed =
        crate::releases::command(&node.master.addresses().to_string(), "fs ls /part").output();
    assert!(listed.unwrap_err().to_string().contains("lost the list"));
    freeze(&node, "/part", "part", "v2");
    await_report(&node, "/part: frozen as v2: 1 files");
}
