//! A cluster goes on after its masters have lost their disks: from nothing, from a store of backups, or from a survivor.

use super::{
    program::Program, restore::assert_own_bytes, write_back::RECOVERY, writing::writable_volume, *,
};
use forebay_proto::{
    convert::mount_request,
    v1::{
        HealRequest, MountRequest, ReportResponse, StoreBackupRequest,
        healing_client::HealingClient,
    },
};
use forebay_testkit::s3::{Effect, Fault};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

impl Node {
    pub(super) fn report(&self) -> ReportResponse {
        self.runtime.block_on(self.master.report()).unwrap()
    }

    fn backups(&self, prefix: &str) -> MountRequest {
        mount_request(&self.spec(
            "/",
            prefix,
            &self.world.credentials.secret_key,
            "through",
            &[],
        ))
    }

    /// Returns the key of its manifest.
    fn store_backup(&self, keep: u32) -> String {
        let request = StoreBackupRequest {
            store: Some(self.backups("backups")),
            keep,
        };
        let stored = self
            .runtime
            .block_on(self.master.recovery().store_backup(request));
        format!("backups/{}/backup.json", stored.unwrap().into_inner().name)
    }

    /// As the operator does it.
    fn heal(&self, master: usize, store: Option<&MountRequest>) -> Result<(), String> {
        let address = self
            .playground
            .role("master")
            .nth(master)
            .unwrap()
            .address
            .clone()
            .unwrap();
        let _inside = self.runtime.enter();
        let mut result = Ok(());
        eventually("the master answers", PATIENCE, || {
            let mut client = HealingClient::new(Dialer::new().channel(&address.parse().unwrap()));
            let request = HealRequest {
                store: store.cloned(),
                needs_backup: true,
                level: 2,
                from_cluster: String::new(),
            };
            result = self.runtime.block_on(client.heal(request)).map(drop);
            !result
                .as_ref()
                .is_err_and(|status| status.code() == tonic::Code::Unavailable)
        });
        result.map_err(|status| status.message().to_owned())
    }

    /// Starts a master that was killed with a new disk, and with the file in which the operator names its cluster.
    fn start_empty(&self, master: usize, cluster: &str) {
        let playground = &self.playground;
        fs::remove_dir_all(self.path(&format!("pg/master-{master}"))).unwrap();
        let master = playground.role("master").nth(master).unwrap();
        fs::write(master.config.with_extension("cluster"), cluster).unwrap();
        playground
            .spawn(master, playground.command(master).unwrap())
            .unwrap();
        eventually("it waits", PATIENCE, || {
            playground
                .log(master)
                .unwrap()
                .contains("this master is empty")
        });
    }

    fn await_voters(&self) {
        eventually("all masters vote", RECOVERY, || {
            self.run("quorum status --json")
                .matches(r#""voter":true"#)
                .count()
                == 3
        });
    }

    fn lose_disk(&self) {
        let id = self.report().cluster;
        self.kill_master();
        self.start_empty(0, &id);
    }

    fn recover(&self, id: &str) {
        self.restart_master(|dir| {
            fs::remove_dir_all(dir).unwrap();
            self.with_config("recover").arg(id).output().unwrap();
        });
    }
}

#[track_caller]
fn assert_says(text: &str, part: &str) {
    assert!(text.contains(part), "{text}");
}

#[test]
fn after_recover_programs_read_on_and_their_files_reach_the_store() {
    let node = Node::with_animals();
    let at = writable_volume(&node, "back");
    assert_own_bytes(&at, "cats");
    let refusal = node.refuse_uploads("cats/");
    let mut program = Program::start(&at);
    fs::write(at.join("cats/closed"), "closed").unwrap();
    program.run("log = open('cats/open', 'wb', 0); log.write(b'before'); os.fsync(log)");
    node.recover(&node.report().cluster);
    node.mount("/ns/x", "x", &node.world.credentials.secret_key, "back")
        .unwrap();
    for dir in ["dogs", "cats"] {
        assert_own_bytes(&at, dir);
    }
    refusal.lift();
    node.await_object("cats/open", b"before");
    program.run("log.write(b', after'); log.close()");
    program.end();
    for (name, content) in [("cats/closed", "closed"), ("cats/open", "before, after")] {
        node.await_object(name, content.as_bytes());
        eventually(name, RECOVERY, || {
            fs::read_to_string(at.join(name)).is_ok_and(|it| it == content)
        });
    }
    node.await_clean();
    let problems = node.run("fs problems /");
    assert!(!problems.contains("cats/"), "{problems}");
    assert_says(&node.run("report"), "started empty");
}

#[test]
fn a_file_that_is_open_during_a_loss_is_in_no_conflict_with_itself() {
    // A stopped worker never sees that the mount is missing.
    for is_worker_stopped in [true, false] {
        let node = Node::with_animals();
        let at = writable_volume(&node, "back");
        assert_own_bytes(&at, "cats");
        let mut program = Program::start(&at);
        program.run("log = open('cats/open', 'wb', 0); log.write(b'before'); os.fsync(log)");
        if is_worker_stopped {
            node.signal_worker(0, Signal::STOP);
        }
        node.recover(&node.report().cluster);
        if !is_worker_stopped {
            eventually("the worker misses the mount", RECOVERY, || {
                node.run("fs problems /").contains("cats/open")
            });
        }
        node.mount("/ns/x", "x", &node.world.credentials.secret_key, "back")
            .unwrap();
        node.run("fs ls /ns/x/cats");
        node.signal_worker(0, Signal::CONT);
        node.await_object("cats/open", b"before");
        assert_own_bytes(&at, "cats");
        program.run("os.stat('cats/open'); log.write(b', after'); log.close()");
        program.end();
        node.await_object("cats/open", b"before, after");
        node.await_clean();
        let problems = node.run("fs problems /");
        assert!(!problems.contains("cats/"), "{problems}");
    }
}

#[test]
fn names_lead_to_their_dirty_files_after_a_loss() {
    for has_backup in [false, true] {
        let node = Node::with_animals();
        let at = writable_volume(&node, "back");
        fs::create_dir(at.join("next")).unwrap();
        node.back_up();
        fs::rename(at.join("next"), at.join("run")).unwrap();
        fs::create_dir(at.join("next")).unwrap();
        let write = |name: &str, text: &str| fs::write(at.join("run").join(name), text).unwrap();
        write("log", "1");
        write("model", "1");
        node.await_clean();
        let former = fs::metadata(at.join("run")).unwrap().ino();
        let refusal = node.refuse_uploads("run/");
        for name in ["log", "model", "removed", "renamed"] {
            write(name, "2");
        }
        if has_backup {
            node.restore();
            // The mount has `sync=never`.
            node.run("fs sync --recursive /ns/x");
        } else {
            node.recover(&node.report().cluster);
            node.mount("/ns/x", "x", &node.world.credentials.secret_key, "back")
                .unwrap();
        }
        assert_own_bytes(&at, "cats");
        eventually("the mount follows", RECOVERY, || {
            fs::metadata(at.join("run")).is_ok_and(|run| run.ino() != former)
        });
        assert!(!at.join("next/model").exists());
        for name in ["log", "model", "removed", "renamed"] {
            eventually("the worker has entered its files", RECOVERY, || {
                fs::read(at.join("run").join(name)).is_ok_and(|it| it == b"2")
            });
        }
        write("model", "3");
        let mut program = Program::start(&at.join("run"));
        program.run("log = open('log', 'a'); log.write('3'); log.close(); os.remove('removed'); os.rename('renamed', 'final')");
        program.end();
        refusal.lift();
        for (name, content) in [("final", "2"), ("log", "23"), ("model", "3")] {
            node.await_object(&format!("run/{name}"), content.as_bytes());
        }
        node.await_clean();
        node.run("fs sync --recursive /ns/x");
        assert_eq!(names(&at.join("run")), ["final", "log", "model"]);
    }
}

#[test]
fn a_backup_destroys_neither_other_files_nor_the_one_from_before_a_loss() {
    let node = Node::with_animals();
    let dir = node.path("backup");
    let own = node.path("backup/files/20260101-1-thesis.txt");
    fs::create_dir_all(own.with_file_name("photos")).unwrap();
    fs::write(&own, "mine").unwrap();
    node.mount_well("/ns/x", "x");
    node.back_up();
    node.recover(&node.report().cluster);
    node.back_up();
    node.back_up();
    let listed = fs::read_to_string(dir.join("backup.json"))
        .unwrap()
        .matches("crc32c")
        .count();
    assert_eq!(
        (own.exists(), names(&dir.join("files")).len()),
        (true, listed + 2)
    );
    let kept = names(&dir)
        .into_iter()
        .find(|name| name.starts_with("before-loss-"))
        .unwrap();
    node.restart_master(|data| {
        fs::remove_dir_all(data).unwrap();
        node.with_config("restore")
            .arg(dir.join(kept))
            .output()
            .unwrap();
    });
    assert_eq!(node.report().mounts.len(), 1);
}

#[test]
fn a_uri_is_no_directory_and_half_a_restore_no_new_cluster() {
    let node = Node::with_animals();
    let masters = node.master.addresses().to_string();
    let backup = Forebay::new("backup")
        .unwrap()
        .args(["s3://backups/x", "--master", &masters]);
    assert_says(&backup.output().unwrap_err().to_string(), "is a URI");
    node.back_up();
    let manifest = node.path("backup/backup.json");
    let whole = fs::read_to_string(&manifest).unwrap();
    fs::write(&manifest, whole.replace(&node.report().cluster, "another")).unwrap();
    node.kill_master();
    fs::remove_dir_all(node.path("pg/master-0")).unwrap();
    node.with_config("restore")
        .arg(node.path("backup"))
        .output()
        .unwrap_err();
    let master = node.with_config("master").spawn().unwrap();
    eventually("it refuses", PATIENCE, || {
        master.stderr().contains("is incomplete")
    });
}

/// Such a kernel keeps the names of lost inodes for their lease, here an hour.
#[test]
fn paths_work_after_a_loss_on_an_old_kernel() {
    let mut node = Node::with_animals();
    node.use_old_kernel();
    node.mount_well("/ns/x", "x");
    let at = node.attach_x("1");
    assert_own_bytes(&at, "cats");
    assert!(at.join("dogs").is_dir());
    node.recover(&node.report().cluster);
    node.mount_well("/ns/x", "x");
    for dir in ["owls", "dogs", "cats"] {
        assert_own_bytes(&at, dir);
    }
}

#[test]
fn workers_refuse_the_masters_of_another_cluster() {
    let node = Node::with_animals();
    let own = node.report().cluster;
    node.recover("0b5a3c52-2d1c-4b7e-9a53-0f8f5a1d2c3e");
    node.signal_worker(0, Signal::KILL);
    let worker = Forebay::new("worker")
        .unwrap()
        .arg("--config")
        .arg(&node.worker(0).config);
    assert_says(
        &worker.output().unwrap_err().to_string(),
        &format!("forebay recover {own}"),
    );
    assert_eq!(node.report().workers, []);
}

#[test]
fn the_newest_whole_backup_is_restored_and_all_stay_until_they_are_released() {
    let node = Node::with_animals();
    let [expired, whole, damaged, foreign] = ["a", "b", "c", "d"].map(|name| {
        node.mount_well(&format!("/ns/{name}"), "x");
        node.store_backup(3)
    });
    let world = &node.world;
    let id = node.report().cluster;
    let text = |key| String::from_utf8(world.stored(key).unwrap()).unwrap();
    assert!(world.stored(&expired).is_none());
    world.put_bytes(&foreign, text(&foreign).replace(&id, "another").as_bytes());
    let listed: serde_json::Value = serde_json::from_str(&text(&damaged)).unwrap();
    let file = listed["files"]
        .as_array()
        .unwrap()
        .iter()
        .max_by_key(|file| file["size"].as_u64())
        .unwrap();
    let crc = file["crc32c"].as_u64().unwrap();
    let size = file["size"].as_u64().unwrap();
    let name = file["name"].as_str().unwrap();
    world.put(
        &damaged.replace("backup.json", &format!("files/{crc:08x}-{size}-{name}")),
        1,
        size,
    );

    node.lose_disk();
    node.heal(0, Some(&node.backups("backups"))).unwrap();
    let report = node.report();
    assert_eq!(report.mounts.len(), 2);
    assert_says(
        &report.loss,
        "was refused, because it is of cluster another",
    );
    assert_own_bytes(&node.attach(&node.volume("1", "/ns/b")).unwrap(), "cats");
    let are_kept = || [&whole, &damaged, &foreign].map(|key| node.world.stored(key).is_some());
    node.store_backup(1);
    assert_eq!(are_kept(), [true; 3]);
    node.run("release-lost");
    node.store_backup(1);
    assert_eq!(
        (are_kept(), node.report().loss),
        ([false; 3], String::new())
    );
}

#[test]
fn healing_waits_while_the_backups_are_unreachable_missing_or_damaged() {
    let node = Node::with_animals();
    node.mount_well("/ns/x", "x");
    let manifest = node.store_backup(1);
    node.lose_disk();
    let world = &node.world;
    let heal = |prefix| node.heal(0, Some(&node.backups(prefix)));
    let fault = world
        .server
        .inject(Fault::new(Effect::AccessDenied).below(&manifest));
    assert_says(&heal("backups").unwrap_err(), "cannot restore from s3://");
    fault.lift();
    assert_says(&heal("elsewhere").unwrap_err(), "although one was taken");
    world.put_bytes("elsewhere/0b5a3c52-2d1c-4b7e-9a53-0f8f5a1d2c3e/x", b"x");
    assert_says(
        &heal("elsewhere").unwrap_err(),
        "backups of cluster 0b5a3c52",
    );
    let whole = world.stored(&manifest).unwrap();
    world.put_bytes(&manifest, &whole[..20]);
    assert_says(&heal("backups").unwrap_err(), "backup.json is damaged");
    world.put_bytes(&manifest, &whole);
    heal("backups").unwrap();
    assert_eq!(node.report().mounts.len(), 1);
}

#[test]
fn one_of_three_empty_masters_is_healed_when_all_answer() {
    let node = Node::in_cluster(3, 1);
    let id = node.report().cluster;
    for master in node.playground.role("master") {
        node.playground.kill(master).unwrap();
    }
    node.start_empty(0, &id);
    node.start_empty(1, &id);
    assert_says(&node.heal(0, None).unwrap_err(), "does not answer");
    node.start_empty(2, &id);
    assert_says(&node.heal(1, None).unwrap_err(), "master 1 is empty, too");
    node.heal(0, None).unwrap();
    node.await_voters();
    assert_eq!(node.report().cluster, id);
}

#[test]
fn a_survivor_goes_on_only_when_it_is_forced_and_the_others_are_empty() {
    let node = Node::in_cluster(3, 1);
    let at = writable_volume(&node, "through");
    let id = node.report().cluster;
    let masters: Vec<_> = node.playground.role("master").collect();
    let force = |n: usize| {
        let force = Forebay::new("quorum").unwrap().args([
            "force",
            "--master",
            masters[n].address.as_ref().unwrap(),
        ]);
        force.output().unwrap_or_else(|error| error.to_string())
    };
    assert_says(&force(2), "have a leader");
    // So the survivor has all that is acknowledged.
    node.playground.kill(masters[0]).unwrap();
    fs::write(at.join("file"), "kept").unwrap();
    fs::set_permissions(at.join("file"), fs::Permissions::from_mode(0o600)).unwrap();
    node.playground.kill(masters[1]).unwrap();
    node.start_empty(0, &id);
    eventually("it refuses", PATIENCE, || {
        force(2).contains("does not answer")
    });
    node.start_empty(1, &id);
    node.playground.await_ready(masters[1]).unwrap();
    assert_says(&force(1), "this master is empty");
    assert_says(&force(2), "went on from master 3 alone");
    node.await_voters();
    node.playground.kill(masters[2]).unwrap();
    fs::write(at.join("later"), "written").unwrap();
    let file = node
        .attach(&node.volume("new", "/ns/x"))
        .unwrap()
        .join("file");
    assert_eq!(
        fs::metadata(file).unwrap().permissions().mode() & 0o777,
        0o600
    );
}
