//! Workers that leave and join cost the store nothing.

use super::{Cluster, MIB, fill, jobs, read};
use crate::{
    world::{World, eventually},
    writing::PATIENCE,
};
use forebay_proto::v1;
use forebay_testkit::cache_nodes::Hardware;
use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
};

#[test]
fn a_worker_is_drained_and_stopped_under_readers() {
    let world = World::new();
    let mut objects = fill(&world, "set", 120, MIB / 8);
    let unread = [
        fill(&world, "unread", 40, MIB / 8),
        fill(&world, "large", 8, 3 * MIB),
    ]
    .concat();
    let mut cluster = Cluster::start(world, 4, 128 * MIB, &[]);
    cluster.fs(&["load", "/"]);
    let loaded = cluster.fetched();
    let mut leaving = cluster.cache.nodes.pop().unwrap();
    let has_left = AtomicBool::new(false);
    thread::scope(|scope| {
        for node in &cluster.cache.nodes[..2] {
            let reads = objects
                .iter()
                .cycle()
                .take_while(|_| !has_left.load(Relaxed));
            let mount = node.at("");
            scope.spawn(move || reads.for_each(|object| read(&mount, object)));
        }
        let said = cluster.command("drain", &[&leaving.address]).output();
        let left = leaving.worker.terminate().and(cluster.cache.settle());
        has_left.store(true, Relaxed);
        assert!(said.unwrap().contains("is drained: other workers have its"));
        left.unwrap();
    });
    assert_eq!(cluster.fetched(), loaded, "by the readers");
    objects.extend(unread);
    cluster.read(&objects);
    assert_eq!(cluster.fetched(), loaded);
}

#[test]
fn a_drain_passes_pins_on_and_refuses_what_it_cannot_do() {
    let world = World::new();
    let objects = fill(&world, "set", 12, MIB / 8);
    let mut cluster = Cluster::start(world, 2, 64 * MIB, &[]);
    let spec = v1::WarmupSpec {
        path: "/set".into(),
        copies: 1,
        pin: true,
        ..v1::WarmupSpec::default()
    };
    cluster.warm_up("set", "1", spec);
    jobs::when(&cluster.at(0, ""), "warm-up", "done");
    let drain = |cluster: &Cluster, worker: &str| cluster.command("drain", &[worker]).output();
    let error = drain(&cluster, "node-9").unwrap_err().to_string();
    assert!(error.contains("no live worker"), "{error}");
    drain(&cluster, &cluster.cache.nodes[1].address).unwrap();
    cluster.cache.nodes.pop();
    cluster.cache.settle().unwrap();
    for (key, _) in &objects {
        assert_eq!(
            cluster.copies(&format!("/{key}"))[0]["pinned"],
            true,
            "{key}"
        );
    }
    let error = drain(&cluster, &cluster.cache.nodes[0].address).unwrap_err();
    assert!(error.to_string().contains("no worker is left"), "{error}");
}

#[test]
fn new_workers_get_their_files_from_the_former_homes() {
    let world = World::new();
    let objects = fill(&world, "set", 160, MIB / 8);
    let mut cluster = Cluster::start(world, 2, 64 * MIB, &[]);
    cluster.fs(&["load", "/set"]);
    cluster.cache.await_usage().unwrap();
    cluster.cache.join(2, &Hardware::disk(64 * MIB)).unwrap();
    assert_eq!(cluster.read(&objects), 0);
}

#[test]
fn the_least_number_of_replicas_is_made_and_restored() {
    let world = World::new();
    let objects = fill(&world, "set", 12, MIB / 8);
    let mut cluster = Cluster::start(world, 3, 64 * MIB, &["cache_min_replicas=2"]);
    for object in &objects {
        read(&cluster.at(0, ""), object);
    }
    let fetched = cluster.fetched();
    for _ in 0..2 {
        for (key, _) in &objects {
            eventually("two workers have it", 3 * PATIENCE, || {
                let copies = cluster.copies(&format!("/{key}")).into_iter();
                let is_whole = |copy: &serde_json::Value| copy["cached_bytes"] == MIB / 8;
                copies.filter(is_whole).count() >= 2
            });
        }
        cluster.cache.nodes.remove(0);
        cluster.cache.settle().unwrap();
    }
    cluster.read(&objects);
    assert_eq!(cluster.fetched(), fetched);
}
