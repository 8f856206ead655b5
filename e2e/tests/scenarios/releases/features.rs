//! Data directories and backups with the features of a level, for the releases from 0.3 on.
//!
//! The killed masters have locks and the move in their journals, and the backup has them in its tables.

use super::{
    PATIENCE,
    archive::{pack_as, revive},
    assert_level, assert_stored,
    bucket::{self, OBJECTS},
    command, crash, local_master, run,
    tree::{self, SHOWN},
};
use crate::{
    node::program::Program,
    world::{BUCKET, World, assert_same, eventually},
};
use forebay_testkit::{
    playground::Playground,
    process::Local,
    s3::{Effect, Fault, FaultHandle, Op, synthetic},
};
use forebay_types::Level;
use serde_json::Value;
use std::{fs, path::Path};

#[derive(Clone, Copy)]
pub(super) struct Release {
    pub(super) name: &'static str,
    pub(super) has_frozen_mounts: bool,
}

const CLUSTER: [&str; 2] = ["--masters=3", "--workers=2"];
/// The file in an archive with the date on which the cached file was read.
const USAGE_DATE: &str = "usage-date";
const CACHED_BYTES: u64 = 3_000;
/// Files of the mount `/ruled`, each with its cache rule.
const RULES: [(&str, &str); 2] = [
    ("a.tmp", "*.tmp:admit=false;"),
    ("b.bin", "*.bin:priority=high;"),
];
/// Files of the mount `/moving`, named after how far their move has come. Each contains its name.
const MOVING: [&str; 3] = ["copied", "copying", "moved"];
const OPEN_LOCKED: &str = "from fcntl import *; fd = os.open('locked/file', os.O_RDWR)";

/// The arguments for the mounts of the bucket.
fn mounts(world: &World) -> Vec<String> {
    let uris =
        ["back", "cached", "locked", "moving"].map(|dir| format!("/{dir}=s3://{BUCKET}/{dir}"));
    let secondary = format!("/moving:secondary=s3://{BUCKET}/old");
    let endpoint = format!("/moving:secondary.endpoint={}", world.server.endpoint);
    let options = [
        "sync=never",
        "/back:write=back",
        "/locked:write=through",
        "/locked:locks=cluster",
        "/moving:write=through",
        secondary.as_str(),
        endpoint.as_str(),
        "/moving:secondary.region=us-east-1",
        "/moving:secondary.path_style=true",
        "/moving:move_to=primary",
        "/moving:move_delete_source_after=0s",
    ];
    let options = options.map(|option| format!("--option={option}"));
    options.into_iter().chain(uris).collect()
}

fn start_local(world: &World) -> Local {
    let mounts = mounts(world);
    let mounts: Vec<_> = mounts.iter().map(String::as_str).collect();
    world.local_of("64MiB", &[], &mounts)
}

fn start_cluster(world: &World, dir: &str, size: &[&str]) -> Playground {
    let command = world
        .with_store("playground")
        .arg(world.dir.path().join(dir));
    let command = command.args(size).args(["--mounts=1", "--tier-size=64MiB"]);
    Playground::start(command.args(mounts(world))).unwrap()
}

/// The last line that a command prints with `--json`.
fn json(masters: &str, words: &str) -> Value {
    let text = run(masters, &format!("{words} --json"));
    text.lines().last().unwrap().parse().unwrap()
}

/// The usage of `/cached` on each day that the masters keep.
fn daily_usage(masters: &str) -> Vec<Value> {
    let usage = json(masters, "usage /cached --since 400d");
    usage["days"].as_array().unwrap().clone()
}

/// Keeps the move and the upload of the dirty file from finishing, until it is dropped.
struct Stall {
    copy: FaultHandle,
    deletion: FaultHandle,
    _upload: FaultHandle,
}

impl Stall {
    fn new(world: &World) -> Stall {
        let inject = |effect: Effect, op: Op, key: &str| {
            world.server.inject(Fault::new(effect).on(op).below(key))
        };
        Stall {
            copy: inject(Effect::Hold, Op::Put, "moving/copying"),
            // After a deletion without an answer, the next leader would wait for 25 s.
            deletion: inject(Effect::AccessDenied, Op::Delete, "old/copied"),
            _upload: inject(Effect::Hold, Op::Put, "back/dirty"),
        }
    }
}

fn world_with_objects() -> World {
    let world = World::new();
    world.put("cached/file", 1, CACHED_BYTES);
    world.put_bytes("locked/file", b"locked");
    // In the releases, creating this file beside a mount with `locks=cluster` would wait for the store.
    world.put_bytes("back/dirty", b"outdated");
    for marker in ["moving/", "old/"] {
        world.put_bytes(marker, b"");
    }
    world
}

/// Caches a file, and waits until the leader has counted the read.
fn read_once(world: &World, masters: &str, root: &Path) {
    fs::read(root.join("cached/file")).unwrap();
    let mut day = None;
    eventually("the read is counted", PATIENCE, || {
        day = daily_usage(masters)
            .into_iter()
            .find(|day| day["traffic"]["opens"] == 1);
        day.is_some()
    });
    let file = world.dir.path().join(USAGE_DATE);
    fs::write(file, day.unwrap()["name"].as_str().unwrap()).unwrap();
}

/// No later command line repeats these rules, so they can only come from the archive.
fn mount_with_rules(world: &World, masters: &str) {
    let store = world.dir.path().join("ruled");
    fs::create_dir(&store).unwrap();
    for (name, _) in RULES {
        fs::write(store.join(name), name).unwrap();
    }
    let rules = RULES.map(|(_, rule)| rule).concat();
    let words = format!("fs mount -o sync=never -o cache_rules={rules} /ruled");
    command(masters, &words).arg(store).output().unwrap();
}

/// Freezes a directory, and then gives it a file that must never show.
fn freeze(world: &World, masters: &str) {
    let store = world.dir.path().join("frozen");
    fs::create_dir(&store).unwrap();
    fs::write(store.join("listed"), "listed").unwrap();
    let mount = command(masters, "fs mount -o frozen=v1 /frozen");
    mount.arg(&store).output().unwrap();
    eventually("the mount is frozen", PATIENCE, || {
        frozen(masters)["state"] == "frozen"
    });
    fs::write(store.join("later"), "later").unwrap();
}

fn frozen(masters: &str) -> Value {
    let report = json(masters, "report");
    let mut mounts = report["mounts"].as_array().unwrap().iter();
    mounts.find(|mount| mount["path"] == "/frozen").unwrap()["frozen"].clone()
}

fn begin_move(world: &World, masters: &str, stall: &Stall) {
    for name in MOVING {
        world.put_bytes(&format!("old/{name}"), name.as_bytes());
    }
    run(masters, "fs sync /moving");
    let _mover = command(masters, "fs move /moving").spawn().unwrap();
    assert!(stall.copy.wait_for_hits(1, PATIENCE));
    assert!(stall.deletion.wait_for_hits(1, PATIENCE));
    eventually("one file has moved", PATIENCE, || {
        world.stored("old/moved").is_none()
    });
}

/// Adds rules, a move, a scratch file, a dirty file and locks. Returns the program that holds the locks.
fn fill(release: Release, world: &World, masters: &str, root: &Path, stall: &Stall) -> Program {
    mount_with_rules(world, masters);
    if release.has_frozen_mounts {
        freeze(world, masters);
    }
    begin_move(world, masters, stall);
    run(masters, "fs mount /scratch scratch:");
    eventually("the mount shows", PATIENCE, || {
        root.join("scratch").exists()
    });
    let mut program = Program::start(root);
    program.run("write('scratch/file', b'in no store')");
    eventually("the scratch file is published", PATIENCE, || {
        let content = command(masters, "fs cat /scratch/file").output();
        content.is_ok_and(|content| content == "in no store")
    });
    // Uploads, locks and moves look at the objects again, whose times are new in a restored bucket.
    tree::record_without_times(world, masters, &["/back/", "/locked/", "/moving/"]);
    program.run("write('back/dirty', b'not uploaded'); os.fsync(os.open('back/dirty', 0))");
    program.run(OPEN_LOCKED);
    program.run("flock(fd, LOCK_SH); lockf(fd, LOCK_EX, 10, 10)");
    bucket::record(world);
    program
}

pub(super) fn record_local(release: Release) {
    let world = world_with_objects();
    let root = world.mount_point();
    let stall = Stall::new(&world);
    let local = start_local(&world);
    read_once(&world, &local_master(&world), &root);
    // A master saves the usage when it stops.
    assert!(local.stop().unwrap().success());

    let mut local = start_local(&world);
    let holder = fill(release, &world, &local_master(&world), &root, &stall);
    local.process.kill();
    holder.end();
    let members = ["state", "cache", OBJECTS, SHOWN, USAGE_DATE];
    pack_as(release.name, &world, "local", &members);
}

pub(super) fn record_cluster(release: Release) {
    let world = world_with_objects();
    let stall = Stall::new(&world);
    let playground = start_cluster(&world, "cluster", &CLUSTER);
    let masters = playground.masters();
    let root = playground.mount_points()[0];
    read_once(&world, &masters, root);
    // A leader saves the usage before it hands over.
    run(&masters, "quorum transfer 1");

    let holder = fill(release, &world, &masters, root, &stall);
    let backup = command(&masters, "backup").arg(world.dir.path().join("backup"));
    backup.output().unwrap();
    crash(playground);
    holder.end();
    let members = ["cluster", "backup", OBJECTS, SHOWN, USAGE_DATE];
    pack_as(release.name, &world, "cluster", &members);
}

/// An unpacked archive, with its bucket as it was at the crash.
struct Recorded {
    release: Release,
    stall: Option<Stall>,
    /// They refuse the reads that a lost cache, or a lost record of a copy, would cause.
    needless_reads: [FaultHandle; 2],
    world: World,
}

impl Recorded {
    fn revive(release: Release, name: &str) -> Recorded {
        let world = revive(release.name, name);
        bucket::restore(&world);
        let refusal = |key: &str| Fault::new(Effect::AccessDenied).on(Op::Get).below(key);
        Recorded {
            release,
            stall: Some(Stall::new(&world)),
            needless_reads: ["cached/file", "old/copied"]
                .map(|key| world.server.inject(refusal(key))),
            world,
        }
    }

    /// Checks what the masters have stored, and lets the move finish.
    fn assert_metadata(&mut self, masters: &str, level: Level) {
        assert_level(masters, level);
        assert_usage(&self.world, masters);
        tree::assert_as_recorded(&self.world, masters);
        for (name, rule) in RULES {
            assert_eq!(
                json(masters, &format!("explain /ruled/{name}"))["rule"],
                rule
            );
        }
        if self.release.has_frozen_mounts {
            let frozen = frozen(masters);
            assert_eq!(frozen["state"], "frozen");
            assert_eq!(frozen["files"], 1);
        }
        assert_eq!(bucket::names(&self.world, "old/"), ["copied", "copying"]);
        assert_eq!(bucket::names(&self.world, "moving/"), ["copied", "moved"]);
        drop(self.stall.take());
    }

    /// Checks what the workers have stored.
    fn assert_contents(&self, root: &Path) {
        assert_same(&root.join("cached/file"), &synthetic(1, CACHED_BYTES));
        assert_eq!(fs::read(root.join("scratch/file")).unwrap(), b"in no store");
        assert_stored(&self.world, "back/dirty", b"not uploaded");
        assert_eq!(bucket::names(&self.world, "back/"), ["dirty"]);
        assert_eq!(
            self.needless_reads.each_ref().map(FaultHandle::hits),
            [0, 0]
        );
    }
}

/// To be called first, because the locks of a dead holder expire 30 s after an election.
fn assert_locked(root: &Path) {
    let mut program = Program::start(root);
    program.run(OPEN_LOCKED);
    for (line, answer) in [
        ("flock(fd, LOCK_EX | LOCK_NB)", "EAGAIN"),
        ("lockf(fd, LOCK_SH | LOCK_NB, 1, 10)", "EAGAIN"),
        ("lockf(fd, LOCK_SH | LOCK_NB, 1, 19)", "EAGAIN"),
        ("flock(fd, LOCK_SH | LOCK_NB)", "ok"),
        ("lockf(fd, LOCK_EX | LOCK_NB, 10, 0)", "ok"),
        ("lockf(fd, LOCK_EX | LOCK_NB, 10, 20)", "ok"),
    ] {
        program.send(line);
        assert_eq!(program.answer().as_deref(), Some(answer), "{line}");
    }
    program.end();
}

fn assert_usage(world: &World, masters: &str) {
    let date = fs::read_to_string(world.dir.path().join(USAGE_DATE)).unwrap();
    let days = daily_usage(masters);
    let Some(day) = days.iter().find(|day| day["name"] == date) else {
        let [first, last] = [0, 399].map(|at: usize| days[at]["name"].as_str().unwrap());
        assert!(
            !(first..=last).contains(&date.as_str()),
            "{date} is missing"
        );
        eprintln!("skipped: the usage of {date}, because masters show only {first} to {last}");
        return;
    };
    assert_eq!(day["traffic"]["opens"], 1, "{day}");
    assert_eq!(day["traffic"]["bytes_opened"], CACHED_BYTES, "{day}");
}

fn assert_moved(world: &World, root: &Path) {
    eventually("the sources are deleted", 2 * PATIENCE, || {
        bucket::names(world, "old/").is_empty()
    });
    assert_eq!(bucket::names(world, "moving/"), MOVING);
    let dir = root.join("moving");
    assert_eq!(fs::read_dir(&dir).unwrap().count(), MOVING.len());
    for name in MOVING {
        assert_stored(world, &format!("moving/{name}"), name.as_bytes());
        assert_eq!(fs::read_to_string(dir.join(name)).unwrap(), name);
    }
}

pub(super) fn a_killed_mount_keeps_its_data_and_finishes_its_move(release: Release) {
    let mut recorded = Recorded::revive(release, "local");
    let local = start_local(&recorded.world);
    let master = local_master(&recorded.world);
    // The holders have died with the mount.
    let mut program = Program::start(&local.mount_point);
    program.run(OPEN_LOCKED);
    program.run("flock(fd, LOCK_EX | LOCK_NB); lockf(fd, LOCK_EX | LOCK_NB)");
    program.end();
    recorded.assert_metadata(&master, Level::OUTBOX);
    assert_moved(&recorded.world, &local.mount_point);
    recorded.assert_contents(&local.mount_point);
    assert!(local.stop().unwrap().success());
}

pub(super) fn a_crashed_cluster_keeps_its_data_and_finishes_its_move(release: Release) {
    let mut recorded = Recorded::revive(release, "cluster");
    let dir = recorded.world.dir.path().join("cluster/master-0");
    let dump = command("", "journal dump").arg(dir).output().unwrap();
    for name in ["AddUsage(", "Deletion {", "Lock(", "Relocate("] {
        assert!(dump.contains(name), "no {name} in the journal");
    }
    let playground = start_cluster(&recorded.world, "cluster", &CLUSTER);
    let root = playground.mount_points()[0];
    assert_locked(root);
    recorded.assert_metadata(&playground.masters(), Level::FLOOR);
    assert_moved(&recorded.world, root);
    recorded.assert_contents(root);
    assert!(playground.stop().unwrap().success());
}

pub(super) fn a_restored_backup_keeps_its_metadata_and_finishes_its_move(release: Release) {
    let mut recorded = Recorded::revive(release, "cluster");
    tree::restore_backup(&recorded.world);
    let playground = start_cluster(&recorded.world, "restored", &["--masters=1", "--workers=1"]);
    // A restore ends all locks.
    let mut program = Program::start(playground.mount_points()[0]);
    program.run(OPEN_LOCKED);
    program.run("flock(fd, LOCK_EX | LOCK_NB)");
    program.end();
    let masters = playground.masters();
    let root = playground.mount_points()[0];
    recorded.assert_metadata(&masters, Level::FLOOR);
    // A restored move copies, but deletes only after a release.
    run(&masters, "fs move /moving");
    assert_eq!(
        bucket::names(&recorded.world, "old/"),
        ["copied", "copying"]
    );
    run(&masters, "release-lost");
    assert_moved(&recorded.world, root);
    assert!(playground.stop().unwrap().success());
}
