//! A cluster goes on after its masters have lost their disks: from nothing, from a store of backups, or from a survivor.

use super::{
    program::Program,
    restore::{Cluster, assert_own_bytes},
    write_back::RECOVERY,
    writing::writable_volume,
    *,
};
use crate::releases::{kill, run};
use forebay_proto::{
    convert::mount_request,
    v1::{
        HealRequest, MountRequest, ReportResponse, StoreBackupRequest,
        healing_client::HealingClient,
    },
};
use forebay_testkit::s3::{Effect, Fault};
use std::os::unix::fs::PermissionsExt as _;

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
        let (_inside, mut result) = (self.runtime.enter(), Ok(()));
        eventually("the master answers", PATIENCE, || {
            let mut client = HealingClient::new(Dialer::new().channel(&address.parse().unwrap()));
            let request = HealRequest {
                store: store.cloned(),
                needs_backup: true,
                level: 2,
            };
            result = self.runtime.block_on(client.heal(request)).map(drop);
            !result
                .as_ref()
                .is_err_and(|status| status.code() == tonic::Code::Unavailable)
        });
        result.map_err(|status| status.message().to_owned())
    }

    /// Starts a master that was killed with a new disk, and with the file in which the operator names its cluster.
    fn start_empty(&self, master: usize, cluster: &str) -> Running {
        let (dir, config) = (
            self.world.dir.path(),
            &self.playground.role("master").nth(master).unwrap().config,
        );
        fs::remove_dir_all(dir.join(format!("pg/master-{master}"))).unwrap();
        fs::write(config.with_extension("cluster"), cluster).unwrap();
        let command = Forebay::new("master")
            .unwrap()
            .env("FOREBAY_SEAL_KEY", dir.join("key").to_str().unwrap());
        let running = command.arg("--config").arg(config).spawn().unwrap();
        eventually("it waits", PATIENCE, || {
            running.stderr().contains("this master is empty")
        });
        running
    }

    fn await_voters(&self) {
        eventually("all masters vote", RECOVERY, || {
            run(&self.master.addresses().to_string(), "quorum status --json")
                .matches(r#""voter":true"#)
                .count()
                == 3
        });
    }
}

impl Cluster {
    fn lose_disk(&mut self) {
        let id = self.node.report().cluster;
        self.kill();
        self.successor = Some(self.node.start_empty(0, &id));
    }

    fn recover(&mut self, id: &str) {
        self.restart(|cluster, dir| {
            fs::remove_dir_all(dir).unwrap();
            cluster.with_config("recover").arg(id).output().unwrap();
        });
    }
}

#[track_caller]
fn assert_says(text: &str, part: &str) {
    assert!(text.contains(part), "{text}");
}

#[test]
fn after_recover_programs_read_on_and_their_files_reach_the_store() {
    let mut cluster = Cluster::start();
    let at = writable_volume(&cluster.node, "back");
    assert_own_bytes(&at, "cats");
    let (refusal, mut program) = (cluster.node.refuse_uploads("cats/"), Program::start(&at));
    fs::write(at.join("cats/closed"), "closed").unwrap();
    program.run("log = open('cats/open', 'wb', 0); log.write(b'before'); os.fsync(log)");
    cluster.recover(&cluster.node.report().cluster);
    let node = &cluster.node;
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
    assert!(!cluster.run("fs problems /").contains("cats/"));
    assert_says(&cluster.run("report"), "started empty");
}

/// Such a kernel keeps the names of lost inodes for their lease, here an hour.
#[test]
fn paths_work_after_a_loss_on_an_old_kernel() {
    let mut cluster = Cluster::start();
    cluster.node.use_old_kernel();
    cluster.node.mount_well("/ns/x", "x");
    let at = cluster.attach("1");
    assert_own_bytes(&at, "cats");
    assert!(at.join("dogs").is_dir());
    cluster.recover(&cluster.node.report().cluster);
    cluster.node.mount_well("/ns/x", "x");
    for dir in ["owls", "dogs", "cats"] {
        assert_own_bytes(&at, dir);
    }
}

#[test]
fn workers_refuse_the_masters_of_another_cluster() {
    let mut cluster = Cluster::start();
    let own = cluster.node.report().cluster;
    cluster.recover("0b5a3c52-2d1c-4b7e-9a53-0f8f5a1d2c3e");
    cluster.node.signal_worker(0, Signal::KILL);
    let worker = Forebay::new("worker")
        .unwrap()
        .arg("--config")
        .arg(&cluster.node.worker(0).config);
    assert_says(
        &worker.output().unwrap_err().to_string(),
        &format!("forebay recover {own}"),
    );
    assert_eq!(cluster.node.report().workers, []);
}

#[test]
fn the_newest_whole_backup_is_restored_and_all_stay_until_they_are_released() {
    let mut cluster = Cluster::start();
    let [expired, whole, damaged, foreign] = ["a", "b", "c", "d"].map(|name| {
        cluster.node.mount_well(&format!("/ns/{name}"), "x");
        cluster.node.store_backup(3)
    });
    let (world, id) = (&cluster.node.world, cluster.node.report().cluster);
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
    let (crc, size, name) = (
        file["crc32c"].as_u64().unwrap(),
        file["size"].as_u64().unwrap(),
        file["name"].as_str().unwrap(),
    );
    world.put(
        &damaged.replace("backup.json", &format!("files/{crc:08x}-{size}-{name}")),
        1,
        size,
    );

    cluster.lose_disk();
    let node = &cluster.node;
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
    cluster.run("release-lost");
    node.store_backup(1);
    assert_eq!(
        (are_kept(), node.report().loss),
        ([false; 3], String::new())
    );
}

#[test]
fn healing_waits_while_the_backups_are_unreachable_missing_or_damaged() {
    let mut cluster = Cluster::start();
    cluster.node.mount_well("/ns/x", "x");
    let manifest = cluster.node.store_backup(1);
    cluster.lose_disk();
    let (node, world) = (&cluster.node, &cluster.node.world);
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
    node.playground
        .role("master")
        .for_each(|master| kill(master.pid));
    let _two = [0, 1].map(|master| node.start_empty(master, &id));
    assert_says(&node.heal(0, None).unwrap_err(), "does not answer");
    let _third = node.start_empty(2, &id);
    assert_says(&node.heal(1, None).unwrap_err(), "master 1 is empty, too");
    node.heal(0, None).unwrap();
    node.await_voters();
    assert_eq!(node.report().cluster, id);
}

#[test]
fn a_survivor_goes_on_only_when_it_is_forced_and_the_others_are_empty() {
    let node = Node::in_cluster(3, 1);
    let (at, id) = (writable_volume(&node, "through"), node.report().cluster);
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
    kill(masters[0].pid);
    fs::write(at.join("file"), "kept").unwrap();
    fs::set_permissions(at.join("file"), fs::Permissions::from_mode(0o600)).unwrap();
    kill(masters[1].pid);
    let _first = node.start_empty(0, &id);
    eventually("it refuses", PATIENCE, || {
        force(2).contains("does not answer")
    });
    let mut second = node.start_empty(1, &id);
    second.line(PATIENCE).unwrap();
    assert_says(&force(1), "this master is empty");
    assert_says(&force(2), "went on from master 3 alone");
    node.await_voters();
    kill(masters[2].pid);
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
