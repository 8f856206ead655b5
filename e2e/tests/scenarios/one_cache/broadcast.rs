//! One large file on every worker.

use super::{Cluster, MIB, jobs, read};
use crate::{
    world::{World, eventually},
    writing::PATIENCE,
};
use forebay_proto::v1;
use forebay_testkit::{
    cache_nodes::Hardware,
    s3::{Effect, Fault, Op},
};
use std::thread;

const SIZE: u64 = 24 * MIB;

fn slow(nodes: usize, world: World) -> Cluster {
    let hardware = Hardware {
        link: Some(32 * MIB),
        ..Hardware::disk(128 * MIB)
    };
    Cluster::with(world, nodes, &hardware, &[])
}

fn everywhere() -> v1::WarmupSpec {
    v1::WarmupSpec {
        path: "/model".into(),
        ..v1::WarmupSpec::default()
    }
}

/// The whole MiB that each worker has sent, least first.
fn sent(cluster: &Cluster) -> Vec<u64> {
    let nodes = cluster.cache.nodes.iter();
    let mut sent: Vec<_> = nodes
        .map(|it| it.link.as_ref().unwrap().sent() / MIB)
        .collect();
    sent.sort_unstable();
    sent
}

#[test]
fn no_worker_sends_a_file_more_than_twice_and_the_store_once() {
    let world = World::new();
    let object = (
        "model/weights".to_owned(),
        world.put("model/weights", 1, SIZE),
    );
    let cluster = slow(7, world);
    cluster.warm_up("model", "1", everywhere());
    jobs::when(&cluster.at(0, ""), "warm-up", "done");
    assert_eq!(sent(&cluster), [0, 0, 0, 0, 48, 48, 48]);
    assert_eq!(cluster.read(&vec![object; 7]), 0);
    assert_eq!(cluster.fetched(), SIZE);
}

#[test]
fn children_of_a_dead_relay_ask_its_parent() {
    let world = World::new();
    let object = (
        "model/weights".to_owned(),
        world.put("model/weights", 1, SIZE),
    );
    let mut cluster = slow(7, world);
    let hold = Fault::new(Effect::HoldBody(2 * MIB)).on(Op::Get);
    let hold = cluster.world.server.inject(hold);
    cluster.warm_up("model", "1", everywhere());
    let mut relay = None;
    eventually("a relay forwards", PATIENCE, || {
        relay = cluster.cache.nodes.iter().position(|node| {
            node.metric("from_peers_bytes_total") > 0
                && node.link.as_ref().unwrap().sent() > MIB / 2
        });
        relay.is_some()
    });
    cluster.cache.nodes.remove(relay.unwrap());
    drop(hold);
    jobs::when(&cluster.at(0, ""), "warm-up", "done");
    cluster.cache.settle().unwrap();
    let copies = cluster.copies("/model/weights");
    assert!(copies.iter().all(|it| it["cached_bytes"] == SIZE) && copies.len() == 6);
    cluster.read(&vec![object; 6]);
    assert_eq!(cluster.fetched(), SIZE);
}

#[test]
fn a_crowd_of_readers_uses_the_tree() {
    let world = World::new();
    let object = (
        "model/weights".to_owned(),
        world.put("model/weights", 1, 2 * SIZE),
    );
    let cluster = slow(12, world);
    thread::scope(|scope| {
        for node in &cluster.cache.nodes {
            let (mount, object) = (node.at(""), &object);
            scope.spawn(move || read(&mount, object));
        }
    });
    let sent = sent(&cluster);
    println!("MiB sent: {sent:?}");
    assert_eq!(cluster.fetched(), 2 * SIZE);
    assert!(sent[11] < 8 * 48, "the home sends to all: {sent:?}");
}
