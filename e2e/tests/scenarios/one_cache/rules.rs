//! Rules of a mount, and what is known about formats.

use super::{Cluster, MIB, fill};
use crate::{
    world::{BUCKET, World, assert_same, eventually, read_range},
    writing::PATIENCE,
};
use forebay_testkit::s3::{Effect, Fault, Op};
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;

fn cached(cluster: &Cluster, path: &str) -> u64 {
    let copies = cluster.copies(path).into_iter();
    copies.map(|it| it["cached_bytes"].as_u64().unwrap()).sum()
}

#[test]
fn a_ttl_and_a_refused_admission_free_only_what_they_name() {
    let world = World::new();
    let objects = ["tmp", "logs", "kept"]
        .map(|name| fill(&world, name, 4, MIB))
        // Backwards, so that nothing is read ahead.
        .map(|objects| objects.into_iter().rev().collect::<Vec<_>>())
        .concat();
    let rules = "cache_rules=tmp/**:admit=false;logs/**:ttl=2s";
    let cluster = Cluster::start(world, 2, 64 * MIB, &[rules]);
    cluster.read(&objects);
    for (key, _) in &objects[..8] {
        eventually(&format!("{key} is freed"), 2 * PATIENCE, || {
            cached(&cluster, &format!("/{key}")) == 0
        });
    }
    assert_eq!(cluster.read(&objects[8..]), 0);
    assert!(cluster.read(&objects[..8]) >= 8 * MIB);
    assert_eq!(cluster.world.server.stats().delete, 0);
}

#[test]
fn no_rule_and_no_drain_drops_a_dirty_file() {
    let world = World::new();
    let objects = fill(&world, "set", 8, MIB);
    let options = [
        "write=back",
        "cache_quota=4MiB",
        "cache_rules=out/**:admit=false,ttl=1s;**:ttl=1s",
    ];
    let cluster = Cluster::start(world, 2, 64 * MIB, &options);
    fs::create_dir(cluster.at(0, "out")).unwrap();
    let outage = Fault::new(Effect::InternalError)
        .on(Op::Put)
        .below("out/dirty");
    let outage = cluster.world.server.inject(outage);
    let content = vec![7; 6 << 20];
    fs::write(cluster.at(0, "out/dirty"), &content).unwrap();
    cluster.read(&objects);
    eventually("clean files have expired", 2 * PATIENCE, || {
        cluster.metric("expired_files_total") > 0
    });
    let writer = &cluster.cache.nodes[0].address;
    cluster.command("drain", &[writer]).output().unwrap();
    assert!(fs::read(cluster.at(0, "out/dirty")).unwrap() == content);
    drop(outage);
    eventually("it is stored", 6 * PATIENCE, || {
        cluster
            .world
            .stored("out/dirty")
            .is_some_and(|it| it == content)
    });
}

#[test]
fn a_quota_evicts_low_priorities_first() {
    let world = World::new();
    let models = fill(&world, "models", 8, MIB);
    let rest = fill(&world, "rest", 40, MIB);
    let options = ["cache_quota=16MiB", "cache_rules=models/**:priority=high"];
    let cluster = Cluster::start(world, 1, 256 * MIB, &options);
    cluster.read(&rest);
    cluster.read(&models);
    for _ in 0..4 {
        cluster.read(&rest);
    }
    eventually("the quota holds", PATIENCE, || {
        cluster.metric("tier_used_bytes") <= 16 * MIB
    });
    assert_eq!(cluster.read(&models), 0);
}

#[test]
fn footers_are_fetched_when_opened_and_models_when_a_tensor_is_read() {
    let world = World::new();
    let names = ["t.parquet", "t.orc", "m.safetensors", "m.gguf", "other.bin"];
    for name in names {
        world.put(name, 1, 20 * MIB);
    }
    let cluster = Cluster::start(world, 1, 256 * MIB, &[]);
    let _open = names.map(|name| File::open(cluster.at(0, name)).unwrap());
    for model in &names[2..4] {
        read_range(&cluster.at(0, model), 10 * MIB, 1).unwrap();
    }
    let wanted = [MIB / 16, MIB / 16, 20 * MIB, 20 * MIB, 0];
    eventually("they are fetched", PATIENCE, || {
        names.map(|name| cached(&cluster, &format!("/{name}"))) == wanted
    });
    read_range(&cluster.at(0, "t.parquet"), 20 * MIB - 8, 8).unwrap();
    assert_eq!(cluster.fetched(), wanted.iter().sum::<u64>());
}

#[test]
fn a_table_of_which_many_columns_are_read_is_completed_and_then_opens_without_the_store() {
    const CHUNK: u64 = 128 << 10;
    let world = World::new();
    // Of how many chunks one is read.
    let files = [("narrow.parquet", 12), ("wide.parquet", 2)];
    let contents = files.map(|(name, _)| world.put(name, 1, 24 * MIB));
    let cluster = Cluster::start(world, 1, 256 * MIB, &["sync=1h"]);
    for (name, distance) in files {
        let file = File::open(cluster.at(0, name)).unwrap();
        for chunk in (1..24 * MIB / CHUNK).step_by(distance) {
            let mut bytes = vec![0; CHUNK as usize];
            file.read_exact_at(&mut bytes, chunk * CHUNK).unwrap();
        }
    }
    eventually("only the wide table is completed", PATIENCE, || {
        files.map(|(name, _)| cached(&cluster, &format!("/{name}")) / MIB) == [2, 24]
    });
    let requests = || cluster.world.server.stats().requests();
    let before = requests();
    assert_same(&cluster.at(0, "wide.parquet"), &contents[1]);
    assert_eq!(requests(), before);
}

#[test]
fn bad_settings_are_refused_with_the_field_and_the_reason() {
    let world = World::new();
    let many = format!("cache_rules={}", ["**:ttl=1d"; 65].join(";"));
    let cases: [(&[&str], &str); 5] = [
        (
            &["cache_rules=a:ttl=1d;b:priority=top"],
            "rule 2: priority: use one of",
        ),
        (&["cache_rules=a[:admit=false"], "rule 1: pattern 'a['"),
        (&[&many], "65 rules: use at most 64"),
        (
            &["cache_media=MEM", "write=back"],
            "cache_media=MEM excludes write=back",
        ),
        (
            &["cache_min_replicas=3", "cache_max_replicas=2"],
            "cache_max_replicas: use at least",
        ),
    ];
    for (options, reason) in cases {
        let command = world.with_store("local").arg(world.mount_point());
        let command = command.arg(format!("s3://{BUCKET}")).arg("--data-dir");
        let command = command.arg(world.dir.path().join("state"));
        let options = options.iter().flat_map(|option| ["--option", option]);
        let output = command.args(options).run().unwrap();
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(!output.status.success() && said.contains(reason), "{said}");
        assert_eq!(said.lines().count(), 1, "{said}");
    }
}
