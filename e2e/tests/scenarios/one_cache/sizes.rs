//! What files cost in calls and requests, which must not grow with their number.

use super::{Cluster, MIB, fill, read};
use crate::world::{World, eventually};
use forebay_testkit::cache_nodes::Hardware;
use std::{
    fs::{self, File},
    io::Read as _,
    time::Duration,
};

const PATIENCE: Duration = Duration::from_mins(1);

fn calls(cluster: &Cluster) -> u64 {
    [
        "Lookup",
        "GetAttr",
        "OpenFile",
        "ReadDir",
        "IsCurrent",
        "Following",
    ]
    .map(|it| cluster.cache.calls(it))
    .iter()
    .sum()
}

/// Returns the calls to the master for a shuffled epoch over 1,000 loaded files on one of so many nodes.
fn epoch(nodes: usize) -> u64 {
    let world = World::new();
    let files = fill(&world, "train", 1000, 100);
    let cluster = Cluster::start(world, nodes, 64 * MIB, &["sync=never"]);
    cluster.fs(&["load", "/train"]);
    let before = (calls(&cluster), cluster.world.server.stats().requests());
    for n in 0..1000 {
        read(&cluster.at(0, ""), &files[n * 387 % 1000]);
    }
    assert_eq!(cluster.world.server.stats().requests(), before.1);
    calls(&cluster) - before.0
}

#[test]
fn files_on_the_node_open_without_the_master() {
    let calls = epoch(1);
    assert!((1..=15).contains(&calls), "{calls}");
}

#[test]
fn references_of_other_files_come_in_batches() {
    let calls = epoch(2);
    assert!(calls <= 100, "{calls}");
}

#[test]
fn a_home_keeps_a_file_for_a_reader_who_then_needs_no_store() {
    let world = World::new();
    let files = fill(&world, "big", 24, 2 * MIB);
    let cluster = Cluster::start(world, 3, 256 * MIB, &["sync=never"]);
    cluster.fs(&["load", "/big"]);
    let before = cluster.world.server.stats();
    let open: Vec<_> = files
        .iter()
        .rev()
        .map(|(key, _)| File::open(cluster.at(0, key)).unwrap())
        .collect();
    cluster.fs(&["free", "/"]);
    for mut file in open {
        assert_eq!(file.read_to_end(&mut Vec::new()).unwrap() as u64, 2 * MIB);
    }
    // A home that is slow for a moment costs a HEAD.
    assert!(
        cluster.world.server.stats().requests() - before.requests() <= 2,
        "{before:?} {:?}",
        cluster.world.server.stats()
    );
    eventually("the leases end", PATIENCE, || {
        cluster.metric("tier_files") == 0
    });
}

#[test]
fn a_renewed_listing_shows_what_the_store_has_changed() {
    let world = World::new();
    let mut files = fill(&world, "train", 200, 100);
    let cluster = Cluster::start(world, 1, 64 * MIB, &["sync=1s"]);
    cluster.fs(&["load", "/train"]);
    eventually("leases were renewed", PATIENCE, || {
        cluster.read(&files);
        cluster.cache.calls("ReadDir") >= 4
    });
    files[7].1 = cluster.world.put(&files[7].0, 999, 150);
    eventually("the change shows", PATIENCE, || {
        fs::read(cluster.at(0, &files[7].0)).is_ok_and(|it| it.len() == 150)
    });
    assert_eq!((cluster.read(&files), cluster.fetched()), (0, 20_150));
}

#[test]
fn eight_readers_share_a_listing_that_is_too_long_for_the_memory() {
    let world = World::new();
    for n in 0..20_000 {
        world.put_bytes(&format!("flat/{n:05}{}", "x".repeat(200)), b"");
    }
    let hardware = Hardware {
        host_settings: "memory = \"16MiB\"".to_owned(),
        ..Hardware::disk(64 * MIB)
    };
    let cluster = Cluster::with(world, 1, &hardware, &["sync=never"]);
    let open = [(); 8].map(|()| fs::read_dir(cluster.at(0, "flat")).unwrap());
    assert_eq!(cluster.cache.calls("ReadDir"), 1);
    for names in open {
        assert!(
            names
                .map(|it| it.unwrap().file_name().to_str().unwrap()[..5]
                    .parse::<u32>()
                    .unwrap())
                .eq(0..20_000)
        );
    }
    let descriptors = fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .flat_map(|it| fs::read_dir(it.path().join("fd")))
        .flatten()
        .flatten();
    let on_tier = descriptors.filter(|it| {
        fs::read_link(it.path())
            .is_ok_and(|path| path.starts_with(cluster.cache.nodes[0].dir.join("disk/cache")))
    });
    assert_eq!(
        on_tier
            .filter(|it| fs::metadata(it.path()).is_ok_and(|file| file.len() > 4_000_000))
            .count(),
        1
    );
}

#[test]
fn a_listing_that_fits_nowhere_fails_alone() {
    let world = World::new();
    let small = fill(&world, "small", 100, 10);
    for n in 0..70_000 {
        world.put_bytes(&format!("flat/{n:05}{}", "x".repeat(245)), b"");
    }
    let hardware = Hardware {
        host_settings: "memory = \"16MiB\"".to_owned(),
        ..Hardware::disk(64 * MIB)
    };
    // Its names must not reach a disk, and the node has no tier in memory.
    let cluster = Cluster::with(world, 1, &hardware, &["sync=never", "cache_media=MEM"]);
    assert_eq!(
        fs::read_dir(cluster.at(0, "flat")).unwrap_err().kind(),
        std::io::ErrorKind::StorageFull
    );
    assert_eq!(
        fs::read_dir(cluster.at(0, "small")).unwrap().count(),
        small.len()
    );
}

#[test]
fn a_large_file_that_is_removed_stays_readable_on_a_full_tier() {
    let world = World::new();
    fill(&world, "hot", 56, MIB);
    world.put("large", 1, 32 * MIB);
    let cluster = Cluster::start(world, 1, 64 * MIB, &["write=through"]);
    cluster.fs(&["load", "/hot"]);
    let mut file = File::open(cluster.at(0, "large")).unwrap();
    file.read_exact(&mut vec![0; 9 << 20]).unwrap();
    fs::remove_file(cluster.at(0, "large")).unwrap();
    assert_eq!(file.read_to_end(&mut Vec::new()).unwrap(), 23 << 20);
}
