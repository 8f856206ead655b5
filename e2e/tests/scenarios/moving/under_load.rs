//! A move under a reader and a writer, while the leader and a worker are killed. `FILES` sets its size.

use super::{
    Cluster, PATIENCE, THROUGH,
    policy::{DELETE, MIGRATE},
};
use crate::world::eventually;
use forebay_testkit::s3::{Effect, Fault, Op};
use std::{
    collections::BTreeMap,
    env,
    fs::{self, File},
    io::Write as _,
    os::unix::fs::MetadataExt as _,
    path::Path,
    thread,
    time::{Duration, Instant},
};

/// The writer changes every tenth file, and the reader reads the others.
const WRITTEN: usize = 10;
const CACHED: usize = 100;

fn key(n: usize) -> String {
    format!("{:04}/{n:06}", n / CACHED)
}

/// Appends to a file, renames it or deletes it, here and in the model.
fn change(mount: &Path, model: &mut BTreeMap<String, String>, n: usize) {
    let (key, at) = (key(n), |key: &str| mount.join(key));
    let content = model.remove(&key).unwrap();
    match n % 3 {
        0 => {
            let mut file = File::options().append(true).open(at(&key)).expect(&key);
            file.write_all(b" more")
                .and_then(|()| file.sync_all())
                .expect(&key);
            model.insert(key, content + " more");
        }
        1 => {
            fs::rename(at(&key), at(&format!("{key}.new"))).expect(&key);
            model.insert(format!("{key}.new"), content);
        }
        _ => fs::remove_file(at(&key)).expect(&key),
    }
}

fn move_under_load(direction: &str) {
    let files: usize = env::var("FILES").map_or(1_000, |it| it.parse().unwrap());
    let (cluster, limit) = (
        &Cluster::start(3),
        PATIENCE + Duration::from_millis(20) * files as u32,
    );
    let [from, to] = if direction == MIGRATE {
        [&cluster.old, &cluster.new]
    } else {
        [&cluster.new, &cluster.old]
    };
    let mut model: BTreeMap<_, _> = (0..files).map(|n| (key(n), key(n))).collect();
    for key in model.keys() {
        from.put(key, key.clone());
    }
    cluster.mount_both(&[THROUGH]);
    let mount = cluster.at("m");
    let read = |n: usize| {
        let path = mount.join(key(n));
        assert_eq!(fs::read_to_string(&path).unwrap(), key(n));
        fs::metadata(path).unwrap().ino()
    };
    let inodes: Vec<_> = (0..CACHED).map(read).collect();
    let (started, moved) = (Instant::now(), || from.server.stats().delete as usize);
    cluster.mount_both(&[THROUGH, direction, DELETE]);

    let playground = &cluster.playground;
    let victims = [
        playground.leader().unwrap(),
        playground.role("worker").last().unwrap(),
    ];
    let mut reads = 0;
    thread::scope(|scope| {
        // Both stay close to the files that are being moved.
        let writer = scope.spawn(|| {
            for n in (CACHED..files).step_by(WRITTEN) {
                eventually("the move goes on", limit, || moved() + 50 > n);
                change(&mount, &mut model, n);
            }
        });
        let reads = &mut reads;
        scope.spawn(move || {
            while !writer.is_finished() {
                read(((moved() + *reads % 64) | 1).clamp(CACHED + 1, files - 1));
                *reads += 1;
                thread::park_timeout(Duration::from_millis(5));
            }
        });
        for (thirds, victim) in (1..).zip(victims) {
            eventually("the move goes on", limit, || moved() > thirds * files / 3);
            playground.kill(victim).unwrap();
            playground.restart(victim).unwrap();
        }
    });
    assert_eq!(cluster.fs("move /m")["files_left"], 0);
    println!(
        "{direction}: {files} files in {:.0?}, beside {reads} reads",
        started.elapsed()
    );

    assert_eq!(from.keys(), [""; 0]);
    for key in to.keys() {
        assert_eq!(
            to.get(&key).map(|it| String::from_utf8(it).unwrap()),
            model.remove(&key),
            "{key}"
        );
    }
    assert!(model.is_empty(), "lost: {model:?}");
    let fetches = to
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Get).below("0000/"));
    cluster.fs("sync --recursive /m");
    assert_eq!((0..CACHED).map(read).collect::<Vec<_>>(), inodes);
    assert_eq!(fetches.hits(), 0);
}

#[test]
fn a_migration_loses_nothing() {
    move_under_load(MIGRATE);
}

#[test]
fn tiering_loses_nothing() {
    move_under_load("move_to=secondary");
}
