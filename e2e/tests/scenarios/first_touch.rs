//! What the first access asks of the under store.

use crate::world::World;
use forebay_testkit::s3::{Effect, Fault};
use std::{collections::BTreeSet, fs, time::Duration};
use walkdir::WalkDir;

/// Puts the keys into the bucket, checks that a walk finds exactly them, and returns its number of LIST requests.
fn walk(keys: &BTreeSet<String>) -> u64 {
    let world = World::new();
    for key in keys {
        world.put_bytes(key, b"x");
    }
    let _local = world.local("1GiB", &[]);
    let _far = world
        .server
        .inject(Fault::new(Effect::Delay(Duration::from_millis(50))));
    let entries = WalkDir::new(world.mount_point())
        .into_iter()
        .map(Result::unwrap);
    let files = entries.filter(|entry| entry.file_type().is_file());
    let found: BTreeSet<_> = files.map(walkdir::DirEntry::into_path).collect();
    assert!(found == keys.iter().map(|key| world.at(key)).collect());
    world.server.stats().list
}

#[test]
fn a_walk_is_answered_from_a_recursive_listing() {
    let keys = (0..3_000).map(|n| format!("{}/{}/{}/{n}", n % 10, n / 10 % 10, n / 100 % 10));
    let lists = walk(&keys.collect());
    assert!(lists < 300, "{lists} requests for 1,111 directories");
}

#[test]
fn a_tree_that_is_too_large_for_one_listing_is_walked_in_parts() {
    let keys = (0..6_000).map(|n| format!("{}/{}/{n}", n % 4, n / 4 % 250));
    let lists = walk(&keys.collect());
    assert!(lists < 300, "{lists} requests for 1,005 directories");
}

#[test]
fn known_paths_cost_few_requests_and_only_their_own_bytes() {
    let world = World::new();
    let key = |n: u64| format!("many/{n:05}");
    for n in 0..5_000 {
        world.put(&key(n), n, 100);
    }
    let _local = world.local("1GiB", &[]);
    let before = world.server.stats();
    fs::read(world.at(&key(0))).unwrap();
    let asked = world.server.stats() - before;
    assert!(asked.requests() <= 5, "{asked:?}");
    assert_eq!(fs::read_dir(world.at("many")).unwrap().count(), 5_000);
    // Out of order.
    for n in 1..200 {
        fs::read(world.at(&key(n * 1_919 % 5_000))).unwrap();
    }
    assert_eq!(world.server.stats().bytes, 200 * 100);
}
