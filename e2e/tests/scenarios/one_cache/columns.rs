//! A query on a columnar file fetches and caches little more than its columns.

use super::{Cluster, MIB, Object, read};
use crate::world::World;
use std::{fs::File, os::unix::fs::FileExt as _, path::Path, process::Command};

const CHUNK: u64 = (64 << 10) + 37;
const COLUMNS: u64 = 100;
const FOOTER: u64 = 20_000;
const FILES: u64 = 12;
/// Other files of this size are loaded ahead as a whole when they are opened in order.
const SIZE: u64 = 4 + COLUMNS * CHUNK + FOOTER;

fn table(world: &World) -> Vec<Object> {
    let put = |n| {
        let key = format!("t/part-{n:03}.parquet");
        let content = world.put(&key, n, SIZE);
        (key, content)
    };
    (0..FILES).map(put).collect()
}

/// Reads as an engine does: the length of the footer, the footer, and header and data of each chunk. Returns the bytes.
fn query(mount: &Path, table: &[Object], columns: impl Iterator<Item = u64> + Clone) -> u64 {
    let starts = columns.map(|column| 4 + column * CHUNK);
    let chunks = starts.flat_map(|at| [at..at + 37, at + 37..at + CHUNK]);
    let reads = [SIZE - 8..SIZE, SIZE - FOOTER..SIZE - 8]
        .into_iter()
        .chain(chunks);
    let mut total = 0;
    for (key, content) in table {
        let file = File::open(mount.join(key)).unwrap();
        for range in reads.clone() {
            let mut bytes = vec![0; (range.end - range.start) as usize];
            file.read_exact_at(&mut bytes, range.start).unwrap();
            assert!(
                bytes == content.bytes(range.clone()).unwrap(),
                "{key} {range:?}"
            );
            total += range.end - range.start;
        }
    }
    total
}

#[test]
fn two_columns_cost_at_most_twice_their_bytes_on_any_node_and_after_a_drain() {
    let world = World::new();
    let table = table(&world);
    let mut cluster = Cluster::start(world, 3, 256 * MIB, &[]);
    let needed = query(&cluster.at(0, ""), &table, [10, 60].into_iter());
    let fetched = cluster.fetched();
    assert!(fetched <= 2 * needed, "{fetched} bytes for {needed}");

    let mut leaving = cluster.cache.nodes.pop().unwrap();
    cluster
        .command("drain", &[&leaving.address])
        .output()
        .unwrap();
    leaving.worker.terminate().unwrap();
    cluster.cache.settle().unwrap();
    query(&cluster.at(1, ""), &table, [10, 60].into_iter());
    assert_eq!(cluster.fetched(), fetched);
    let between = cluster.metric("from_peers_bytes_total");
    assert!(between <= 4 * needed, "{between} bytes for {needed}");

    for object in &table {
        read(&cluster.at(1, ""), object);
    }
}

#[test]
fn a_cache_that_is_smaller_than_a_table_keeps_its_hot_columns() {
    let world = World::new();
    let table = table(&world);
    let cluster = Cluster::start(world, 1, 16 * MIB, &[]);
    let columns = (0..COLUMNS).step_by(20);
    query(&cluster.at(0, ""), &table, columns.clone());
    let fetched = cluster.fetched();
    query(&cluster.at(0, ""), &table, columns);
    assert_eq!(cluster.fetched(), fetched);
}

#[test]
fn a_scan_is_read_ahead_also_into_the_next_files() {
    let world = World::new();
    let table = table(&world);
    let cluster = Cluster::start(world, 1, 256 * MIB, &[]);
    query(&cluster.at(0, ""), &table, 0..COLUMNS);
    let requests = cluster.world.server.stats().get;
    assert!(requests <= 8 * FILES, "{requests} requests");
    assert!(cluster.fetched() <= FILES * SIZE + FILES * SIZE / 20);
}

#[test]
fn a_cold_file_of_a_read_only_mount_can_be_mapped_shared() {
    let world = World::new();
    let content = world.put("a.parquet", 1, SIZE);
    let _local = world.local("64MiB", &[]);
    let program = "import mmap, sys
file = open(sys.argv[1], 'rb')
sys.stdout.buffer.write(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)[-100:])";
    let mut python = Command::new("python3");
    let said = python
        .args(["-c", program])
        .arg(world.at("a.parquet"))
        .output()
        .unwrap();
    let expected = content.bytes(SIZE - 100..SIZE).unwrap();
    assert!(said.stdout == expected, "{said:?}");
}
