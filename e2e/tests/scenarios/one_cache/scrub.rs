//! Damage on a disk is found without a reader, and does not spread.

use super::{Cluster, MIB, fill, jobs};
use crate::{
    world::{World, eventually},
    writing::PATIENCE,
};
use forebay_proto::v1;
use forebay_testkit::{
    cache_nodes::Hardware,
    s3::{Effect, Fault, Op},
};
use std::{fs::File, io::Write as _, os::unix::fs::FileExt};

/// Damages the second page of each file of 3 MiB that a node has cached.
fn flip_bits(cluster: &Cluster, node: usize) {
    let cache = walkdir::WalkDir::new(cluster.cache.nodes[node].dir.join("disk/cache"));
    for entry in cache.into_iter().flatten() {
        if entry.metadata().is_ok_and(|it| it.len() == 3 * MIB) {
            let file = File::options()
                .read(true)
                .write(true)
                .open(entry.path())
                .unwrap();
            let mut byte = [0];
            file.read_exact_at(&mut byte, MIB + 5).unwrap();
            file.write_all_at(&[byte[0] ^ 4], MIB + 5).unwrap();
        }
    }
}

#[test]
fn a_flipped_bit_is_found_and_a_pinned_page_is_fetched_again() {
    let world = World::new();
    let objects = [
        fill(&world, "pinned", 1, 3 * MIB),
        fill(&world, "other", 1, 3 * MIB),
    ]
    .concat();
    let hardware = Hardware {
        settings: "scrub = { interval_seconds = 1 }".to_owned(),
        ..Hardware::disk(64 * MIB)
    };
    let cluster = Cluster::with(world, 1, &hardware, &[]);
    let spec = v1::WarmupSpec {
        path: "/pinned".into(),
        pin: true,
        ..v1::WarmupSpec::default()
    };
    cluster.warm_up("pinned", "1", spec);
    jobs::when(&cluster.at(0, ""), "warm-up", "done");
    cluster.fs(&["load", "/other"]);

    assert_eq!(cluster.fetched(), 6 * MIB);

    let _first_repair = cluster
        .world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Get).times(1));
    flip_bits(&cluster, 0);
    eventually("both are found", PATIENCE, || {
        cluster.metric("corrupt_pages_total") == 2
    });
    eventually("one is repaired", PATIENCE, || cluster.fetched() == 7 * MIB);
    assert_eq!(cluster.read(&objects), MIB);
}

#[test]
fn an_append_does_not_store_the_damage_of_any_cache() {
    let world = World::new();
    // So many that the writer is the home of some, and gets others from the second node.
    let objects = fill(&world, "d", 10, 3 * MIB);
    let cluster = Cluster::start(world, 2, 256 * MIB, &["write=through"]);
    cluster.fs(&["load", "/d"]);
    for node in 0..2 {
        flip_bits(&cluster, node);
    }
    for (key, content) in &objects {
        let mut file = File::options()
            .append(true)
            .open(cluster.at(0, key))
            .unwrap();
        file.write_all(b"more").unwrap();
        file.sync_all().unwrap();
        let mut expected = content.bytes(0..3 * MIB).unwrap();
        expected.extend(b"more");
        assert!(cluster.world.stored(key) == Some(expected), "{key}");
    }
}
