//! Pins of warm-ups end.

use super::{Cluster, MIB, jobs};
use crate::{
    world::{World, eventually},
    writing::PATIENCE,
};
use forebay_proto::v1;

fn window(seconds: u64, follow: bool) -> v1::WarmupSpec {
    v1::WarmupSpec {
        path: "/days".into(),
        newer_than_s: seconds,
        pin: true,
        follow,
        ..v1::WarmupSpec::default()
    }
}

fn pins(cluster: &Cluster, path: &str) -> usize {
    let copies = cluster.copies(path).into_iter();
    copies.filter(|copy| copy["pinned"] == true).count()
}

#[test]
fn a_later_run_releases_files_that_have_aged_unless_others_want_them() {
    let world = World::new();
    world.put("days/old", 1, MIB);
    world.put("days/shared", 2, MIB);
    let cluster = Cluster::start(world, 2, 64 * MIB, &[]);
    let other = v1::WarmupSpec {
        include: vec!["shared".to_owned()],
        ..window(0, false)
    };
    for (name, spec) in [("other", other), ("days", window(3600, false))] {
        cluster.warm_up(name, "1", spec);
        jobs::when(&cluster.at(0, ""), "warm-up", "done");
    }
    assert_eq!(pins(&cluster, "/days/old"), 2);
    let mut runs = 2..;
    eventually("the file is too old", PATIENCE, || {
        cluster.warm_up("days", &runs.next().unwrap().to_string(), window(1, false));
        jobs::when(&cluster.at(0, ""), "warm-up", "done");
        pins(&cluster, "/days/old") == 0
    });
    assert_eq!(pins(&cluster, "/days/shared"), 2);
}

#[test]
fn follow_loads_new_files_and_releases_them_when_they_age() {
    let world = World::new();
    world.put("days/first", 1, MIB);
    let cluster = Cluster::start(world, 2, 64 * MIB, &["sync=1s"]);
    cluster.warm_up("days", "1", window(10, true));
    jobs::when(&cluster.at(0, ""), "follow", "watching");
    cluster.world.put("days/new", 2, MIB);
    eventually("the new file is pinned everywhere", PATIENCE, || {
        cluster.at(0, "days/new").exists() && pins(&cluster, "/days/new") == 2
    });
    eventually("both have aged", 2 * PATIENCE, || {
        pins(&cluster, "/days/first") + pins(&cluster, "/days/new") == 0
    });
    assert_eq!(cluster.world.server.stats().bytes, 2 * MIB);
}
