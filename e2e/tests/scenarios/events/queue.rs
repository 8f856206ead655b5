use super::{
    AFTER_A_MINUTE, SOON, await_size, await_status, cluster, delete, kill_leader, notification,
    put, sqs_server::SqsServer, status, tree,
};
use crate::world::{World, eventually};
use forebay_testkit::{
    process::Forebay,
    s3::{Effect, Fault, Op},
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use std::{collections::BTreeMap, path::Path};

#[test]
fn a_message_is_acknowledged_only_after_its_commit() {
    let world = World::new();
    let queue = SqsServer::start();
    let cluster = cluster(&world, "cluster", &[&queue.option, "sync=never"]);
    let mounts = cluster.mount_points();
    assert!(mounts.iter().all(|mount| tree(mount).is_empty()));
    let held = world.server.inject(Fault::new(Effect::Hold).on(Op::Head));
    queue.send(put(&world, "new", 1));
    assert!(held.wait_for_hits(1, SOON));
    kill_leader(&cluster);
    assert_eq!(queue.unacknowledged(), 1);
    held.lift();
    for mount in mounts {
        await_size(&mount.join("new"), Some(1));
    }
    eventually("it is acknowledged", SOON, || queue.unacknowledged() == 0);
}

#[test]
fn a_queue_outside_the_networks_of_the_mount_is_not_read() {
    let world = World::new();
    let queue = SqsServer::start();
    queue.send(put(&world, "new", 1));
    let local = world.local(
        "1GiB",
        &["-o", &queue.option, "-o", "networks=127.0.0.1/32"],
    );
    eventually("the report says why", SOON, || {
        status(&local.mount_point)
            .to_string()
            .contains("127.0.0.2 is an internal address")
    });
    assert_eq!(queue.unacknowledged(), 1);
}

/// Random changes of a bucket, and what it has after them.
struct Churn {
    random: StdRng,
    sizes: BTreeMap<String, u64>,
}

impl Churn {
    /// Returns the notifications twice and in any order, with a malformed and two forged ones for every tenth.
    fn round(&mut self, world: &World) -> Vec<String> {
        let mut messages = Vec::new();
        for step in 0..100 {
            let [a, b, c] = [3, 4, 3].map(|count| self.random.random_range(0..count));
            let key = format!("d{a}/e{b}/f{c}");
            let message = if self.random.random_bool(0.6) && self.sizes.remove(&key).is_some() {
                delete(world, &key)
            } else {
                self.sizes
                    .insert(key.clone(), self.random.random_range(1..1_000));
                put(world, &key, self.sizes[&key])
            };
            if step % 10 == 0 {
                messages.push(message[..step].to_owned());
                messages.push(notification("ObjectRemoved:Delete", &format!("d{a}"), ""));
                messages.push(notification(
                    "ObjectCreated:Put",
                    &format!("d{a}/ghost/../x"),
                    "e",
                ));
            }
            messages.extend([message.clone(), message]);
        }
        messages.shuffle(&mut self.random);
        messages
    }

    fn tree(&self) -> BTreeMap<String, Option<u64>> {
        let entries = self.sizes.iter().flat_map(|(key, size)| {
            [
                (&key[..2], None),
                (&key[..5], None),
                (&key[..], Some(*size)),
            ]
        });
        entries
            .map(|(path, size)| (path.to_owned(), size))
            .collect()
    }
}

#[test]
fn bad_events_and_a_killed_leader_corrupt_nothing() {
    let world = World::new();
    let queue = SqsServer::start();
    let cluster = cluster(&world, "cluster", &[&queue.option, "sync=never"]);
    let mounts = cluster.mount_points();
    let seed = rand::random();
    println!("seed {seed}");
    let mut churn = Churn {
        random: StdRng::seed_from_u64(seed),
        sizes: BTreeMap::new(),
    };
    let settle = |churn: &Churn| {
        eventually("the queue is empty", SOON, || queue.unacknowledged() == 0);
        let is_equal = |mount: &&Path| tree(mount) == churn.tree();
        eventually("the mounts equal the store", SOON, || {
            mounts.iter().all(is_equal)
        });
    };
    for round in 0..6 {
        settle(&churn);
        for message in churn.round(&world) {
            queue.send(message);
        }
        if round == 2 {
            eventually("some are applied", SOON, || queue.unacknowledged() < 230);
            kill_leader(&cluster);
        }
    }
    settle(&churn);
    assert!(status(mounts[0])["malformed"].as_u64() > Some(0));

    // What dropped events leave out takes one listing.
    for message in churn.round(&world).into_iter().take(10) {
        queue.send(message);
    }
    Forebay::new("fs")
        .unwrap()
        .args(["sync", "--recursive"])
        .arg(mounts[0])
        .output()
        .unwrap();
    settle(&churn);
}

#[test]
fn a_dead_source_falls_back_to_listings_which_a_healthy_one_saves() {
    let [healthy, dead] = [(); 2].map(|()| {
        let world = World::new();
        let queue = SqsServer::start();
        put(&world, "d/old", 1);
        let local = world.local("1GiB", &["-o", &queue.option, "-o", "strict=off"]);
        await_status(&local.mount_point, "state", "healthy", SOON);
        assert_eq!(tree(&local.mount_point).len(), 2);
        put(&world, "d/unreported", 1);
        (local, queue, world)
    });
    let (local, queue, world) = &dead;
    queue.deny(true);
    await_status(&local.mount_point, "state", "failed", AFTER_A_MINUTE);
    let report = Forebay::new("report")
        .unwrap()
        .arg(&local.mount_point)
        .output()
        .unwrap();
    assert!(
        report.contains("events from sqs: failed") && report.contains("sqs:ReceiveMessage"),
        "{report}"
    );
    await_size(&world.at("d/unreported"), Some(1));
    assert_eq!(
        tree(&healthy.0.mount_point).len(),
        2,
        "its older listing is still valid"
    );
    queue.deny(false);
    await_status(&local.mount_point, "state", "healthy", SOON);
}
