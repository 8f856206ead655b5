//! A full cache reads the files of other workers without storing them.

use super::{Cluster, MIB, Object, fill, read};
use crate::world::{World, eventually};
use forebay_testkit::{cache_nodes::Hardware, process::Forebay};
use rustix::{
    fs::{Advice, fadvise},
    process::Signal,
};
use std::{
    fs::{self, File},
    io::Read as _,
    os::unix::fs::FileExt as _,
    time::{Duration, Instant},
};

const PATIENCE: Duration = Duration::from_mins(1);

/// Node 0 is full, and node 1 has the files. Each is in a directory of its own, so that none is read ahead.
fn full(size: u64) -> (Cluster, Vec<Object>) {
    full_with(8, size)
}

fn full_with(count: u64, size: u64) -> (Cluster, Vec<Object>) {
    let world = World::new();
    let mut files: Vec<_> = (0..count)
        .flat_map(|n| fill(&world, &format!("data/{n}"), 1, size + n))
        .rev()
        .collect();
    fill(&world, "filler", 59, MIB);
    let mut cluster = Cluster::start(world, 1, 64 * MIB, &["sync=never", "write=through"]);
    cluster.fs(&["load", "/filler"]);
    cluster.cache.join(1, &Hardware::disk(4096 * MIB)).unwrap();
    files.retain(|(key, _)| {
        cluster
            .fs(&["location", &format!("/{key}")])
            .find(&cluster.cache.nodes[1].address)
            .is_some_and(|at| {
                !cluster.fs(&["location", &format!("/{key}")])[..at]
                    .contains(&cluster.cache.nodes[0].address)
            })
    });
    for (key, _) in &files {
        cluster.fs(&["load", &format!("/{key}")]);
    }
    (cluster, files)
}

fn copies(cluster: &Cluster, (key, _): &Object) -> usize {
    cluster.copies(&format!("/{key}")).len()
}

#[test]
fn only_a_file_that_proves_hot_is_copied() {
    for size in [110_000, 3 * MIB] {
        let (cluster, files) = full(size);
        let node = &cluster.cache.nodes[0];
        let before = cluster.world.server.stats();
        let used = node.metric("tier_used_bytes");
        for file in &files {
            read(&node.at(""), file);
            assert_eq!(copies(&cluster, file), 1);
        }
        assert_eq!(
            (
                (cluster.world.server.stats() - before).requests(),
                cluster.cache.calls("IsCurrent"),
                node.metric("tier_used_bytes")
            ),
            (0, 0, used)
        );
        eventually("the worker counts the bytes", PATIENCE, || {
            node.metric("from_peers_bytes_total") >= size * files.len() as u64
        });
        eventually("it is copied", PATIENCE, || {
            read(&node.at(""), &files[0]);
            copies(&cluster, &files[0]) == 2
        });
    }
}

#[test]
fn a_random_read_moves_its_own_bytes_until_it_is_repeated() {
    let (cluster, files) = full(3 * MIB);
    let file = File::open(cluster.at(0, &files[0].0)).unwrap();
    fadvise(&file, 0, None, Advice::Random).unwrap();
    file.read_exact_at(&mut [0; 4096], MIB).unwrap();
    assert_eq!(
        (
            cluster.cache.nodes[1].metric("from_cache_bytes_total"),
            copies(&cluster, &files[0])
        ),
        (4096, 1)
    );
    eventually("it is copied", PATIENCE, || {
        fadvise(&file, 0, None, Advice::DontNeed).unwrap();
        file.read_exact_at(&mut [0; 4096], MIB).unwrap();
        copies(&cluster, &files[0]) == 2
    });
}

#[test]
fn readers_outlive_the_home_and_the_removal_of_their_file() {
    let (mut cluster, files) = full(3 * MIB);
    let open = [0, 1].map(|n| File::open(cluster.at(0, &files[n].0)).unwrap());
    fs::remove_file(cluster.at(0, &files[0].0)).unwrap();
    cluster.cache.nodes[1].worker.kill();
    for (mut file, (_, content)) in open.into_iter().zip(&files) {
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes).unwrap();
        assert!(
            bytes.len() as u64 >= 3 * MIB && bytes == content.bytes(0..bytes.len() as u64).unwrap()
        );
    }
}

/// Reads each file with one open, and returns the opens at the own worker and the calls between the nodes.
fn calls_to_read(cluster: &Cluster, files: &[Object]) -> [u64; 2] {
    let calls = || {
        let nodes = &cluster.cache.nodes;
        [
            nodes[0].metric("opens_absent_total"),
            nodes[1].metric("read_calls_total"),
        ]
    };
    let before = calls();
    for (key, content) in files {
        let bytes = fs::read(cluster.at(0, key)).unwrap();
        assert!(bytes.len() >= 110_000 && bytes == content.bytes(0..bytes.len() as u64).unwrap());
    }
    [0, 1].map(|at| calls()[at] - before[at])
}

#[test]
fn a_reader_needs_one_stream_for_all_its_files() {
    let (cluster, files) = full_with(24, 110_000);
    let (first, others) = files.split_at(2);
    assert_eq!(calls_to_read(&cluster, first), [2, 1]);
    assert_eq!(calls_to_read(&cluster, others), [others.len() as u64, 0]);
}

fn announce(cluster: &Cluster, files: &[Object]) {
    let ahead = Forebay::new("fs")
        .unwrap()
        .arg("ahead")
        .arg(cluster.at(0, ""));
    ahead
        .args(files.iter().map(|(key, _)| key))
        .output()
        .unwrap();
}

#[test]
fn announced_files_wait_in_memory_and_their_opens_ask_nobody() {
    let (mut cluster, files) = full_with(24, 110_000);
    let near = |cluster: &Cluster, name| cluster.cache.nodes[0].metric(name);
    let figures =
        |cluster: &Cluster| ["tier_used_bytes", "socket_calls_total"].map(|it| near(cluster, it));
    let [used, _] = figures(&cluster);
    announce(&cluster, &files);
    let size: u64 = files
        .iter()
        .map(|(key, _)| fs::metadata(cluster.at(0, key)).unwrap().len())
        .sum();
    eventually("all are fetched", PATIENCE, || {
        near(&cluster, "from_peers_bytes_total") == size
    });
    let [_, calls] = figures(&cluster);
    let before = cluster.world.server.stats();
    cluster.cache.nodes[1].worker.kill();
    for (key, content) in &files {
        let bytes = fs::read(cluster.at(0, key)).unwrap();
        assert!(bytes.len() >= 110_000 && bytes == content.bytes(0..bytes.len() as u64).unwrap());
    }
    assert_eq!(figures(&cluster), [used, calls]);
    assert_eq!((cluster.world.server.stats() - before).requests(), 0);
}

#[test]
fn an_announced_file_that_is_replaced_has_its_new_bytes() {
    let (cluster, files) = full(110_000);
    let path = cluster.at(0, &files[0].0);
    announce(&cluster, &files[..1]);
    eventually("it is fetched", PATIENCE, || {
        cluster.cache.nodes[0].metric("from_peers_bytes_total") > 0
    });
    fs::write(cluster.at(1, &files[0].0), "new").unwrap();
    eventually("it shows", PATIENCE, || {
        fs::metadata(&path).is_ok_and(|it| it.len() == 3)
    });
    assert_eq!(fs::read(&path).unwrap(), b"new");
}

#[test]
fn readers_wait_only_once_for_a_stopped_worker_of_their_node() {
    let (cluster, files) = full_with(40, 110_000);
    let node = &cluster.cache.nodes[0];
    node.worker.signal(Signal::STOP);
    let started = Instant::now();
    let in_time = files.iter().all(|file| {
        read(&node.at(""), file);
        started.elapsed() < PATIENCE
    });
    node.worker.signal(Signal::CONT);
    assert!(files.len() > 6 && in_time, "each open has waited 10 s");
    eventually("the worker copies a hot file again", PATIENCE, || {
        read(&node.at(""), &files[0]);
        copies(&cluster, &files[0]) == 2
    });
}
