//! What each guess of `forebay-ahead` spares a reader of a mount, and what the metrics say about it.

use super::{Cluster, MIB};
use crate::world::{World, assert_same, eventually, read_range};
use forebay_testkit::s3::{Effect, Fault, Op};
use std::{fs::File, os::unix::fs::FileExt as _, time::Duration};

const PATIENCE: Duration = Duration::from_secs(30);

/// The bytes that a guess has fetched, and those of them that were read.
fn payoff(cluster: &Cluster, guess: &str) -> [u64; 2] {
    ["ahead", "ahead_used"]
        .map(|name| cluster.metric(&format!("{name}_bytes_total{{guess=\"{guess}\"}}")))
}

#[test]
fn the_metrics_count_what_a_stream_has_fetched_and_what_was_read_of_it() {
    let world = World::new();
    let whole = world.put("whole", 1, 32 * MIB);
    world.put("begun", 2, 256 * MIB);
    let cluster = Cluster::start(world, 1, 512 * MIB, &[]);
    assert_same(&cluster.at(0, "whole"), &whole);
    let [fetched, used] = payoff(&cluster, "stream");
    assert!(
        fetched >= 24 * MIB && used == fetched,
        "{used} of {fetched}"
    );
    read_range(&cluster.at(0, "begun"), 0, 16 << 20).unwrap();
    let [fetched, used] = payoff(&cluster, "stream");
    assert!(fetched >= used + 8 * MIB, "{used} of {fetched}");
}

#[test]
fn a_fixed_stride_fetches_pieces_before_they_are_read() {
    let world = World::new();
    let content = world.put("grids", 1, 400 * MIB);
    let cluster = Cluster::start(world, 1, 1024 * MIB, &[]);
    let file = File::open(cluster.at(0, "grids")).unwrap();
    for step in 0..100 {
        let at = MIB + step * (4 * MIB - 5_000);
        let mut bytes = vec![0; 16 << 10];
        file.read_exact_at(&mut bytes, at).unwrap();
        assert!(bytes == content.bytes(at..at + (16 << 10)).unwrap());
    }
    assert!(cluster.fetched() < 15 * MIB, "{}", cluster.fetched());
    let [_, used] = payoff(&cluster, "stride");
    assert!(used >= 90 * (16 << 10), "{used}");
}

#[test]
fn a_shard_that_is_opened_for_each_sample_is_soon_whole() {
    let world = World::new();
    let content = world.put("shard", 1, 32 * MIB);
    let cluster = Cluster::start(world, 1, 256 * MIB, &[]);
    for sample in 0..1_000 {
        let at = (sample * 377 + 500) % 1_000 * 32_768;
        let bytes = read_range(&cluster.at(0, "shard"), at, 32_768).unwrap();
        assert!(bytes == content.bytes(at..at + 32_768).unwrap());
    }
    let asked = cluster.world.server.stats();
    assert!(asked.head <= 25 && asked.bytes == 32 * MIB, "{asked:?}");
}

#[test]
fn a_program_that_opens_many_files_of_each_directory_finds_them_loaded() {
    let world = World::new();
    let key = |dir: u64, file: u64| format!("lib/{dir}/{file:02}");
    for n in 0..200 {
        world.put(&key(n / 20, n % 20), n, 1_000);
    }
    let cluster = Cluster::start(world, 1, 256 * MIB, &[]);
    for dir in [7, 2, 5, 0, 9] {
        for file in [19, 13, 7, 1] {
            read_range(&cluster.at(0, &key(dir, file)), 0, 1_000).unwrap();
        }
    }
    eventually(
        "these directories are loaded, and no other",
        PATIENCE,
        || cluster.fetched() == 100 * 1_000,
    );
}

#[test]
fn a_request_that_falls_far_behind_others_is_sent_again() {
    let world = World::new();
    let [fast, slow] = ["fast", "slow"].map(|key| world.put(key, 1, 4 * MIB));
    let cluster = Cluster::start(world, 1, 256 * MIB, &[]);
    assert_same(&cluster.at(0, "fast"), &fast);
    let stuck = Fault::new(Effect::HoldBody(1_000))
        .on(Op::Get)
        .below("slow");
    let _stuck = cluster.world.server.inject(stuck.times(1));
    assert_same(&cluster.at(0, "slow"), &slow);
    assert_eq!(cluster.metric("slow_requests_total"), 1);
}
