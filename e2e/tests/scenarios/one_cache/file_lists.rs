//! Loads and warm-ups of the files in a list.

use super::{Cluster, MIB, fill, jobs};
use crate::{
    world::{BUCKET, World, eventually},
    writing::PATIENCE,
};
use forebay_proto::v1;
use forebay_testkit::process::Forebay;
use std::{fmt::Write as _, fs};

fn is_pinned(cluster: &Cluster, path: &str) -> bool {
    cluster
        .copies(path)
        .iter()
        .any(|copy| copy["pinned"] == true)
}

#[test]
fn a_list_loads_its_files_also_new_ones_and_reports_the_missing() {
    let world = World::new();
    fill(&world, "t/day=1", 20, 1_000);
    let cluster = Cluster::start(world, 2, 64 * MIB, &[]);
    cluster.fs(&["load", "--metadata-only", "/"]);
    cluster.world.put("t/day=1/new one", 1, 10);
    cluster.world.put("t/day=2/new", 2, 100);
    let text = format!(
        "\u{feff}day=1/00003\r\n\r\ns3a://{BUCKET}/t/day=1/new one\r./day=2/new\nday=1/gone\nday=3/a\n../up\ns3://other/t/a"
    );
    let local = cluster.world.dir.path().join("list.txt");
    fs::write(&local, &text).unwrap();
    let load = |list| {
        cluster
            .command("fs", &["load", "/t", "--files-from", list])
            .run()
            .unwrap()
    };

    let loaded = load(local.to_str().unwrap());
    assert_eq!(loaded.status.code(), Some(1));
    assert_eq!(cluster.fetched(), 1_110);
    let said = String::from_utf8([loaded.stdout, loaded.stderr].concat()).unwrap();
    for part in [
        "3 fetched",
        "4 failed",
        "day=1/gone",
        "no directory 'day=3'",
        "../up",
        "s3://other/t/a",
    ] {
        assert!(said.contains(part), "{part}: {said}");
    }

    let top = cluster.at(0, "t");
    fs::write(&local, format!("\u{feff}{}/day=1/00003", top.display())).unwrap();
    let as_find_writes = Forebay::new("fs").unwrap().arg("load").arg(&top);
    as_find_writes
        .arg("--files-from")
        .arg(&local)
        .output()
        .unwrap();

    cluster
        .world
        .put_bytes("lists/hot", b"day=1/00003\nday=1/00004\n");
    let said = String::from_utf8(load("/lists/hot").stdout).unwrap();
    assert!(
        said.contains("1 fetched, 1 already cached, 0 failed"),
        "{said}"
    );
    let said = String::from_utf8(load("/lists/cold").stderr).unwrap();
    assert!(
        said.contains("cannot read the file list /lists/cold"),
        "{said}"
    );
}

#[test]
fn a_long_list_in_any_order_lists_each_directory_once() {
    let world = World::new();
    let mut text = String::new();
    for n in 0..40_000 {
        let key = format!("t/{}/{n}", n % 20);
        if n % 100 < 20 {
            world.put_bytes(&key, b"");
        }
        writeln!(text, "{key}").unwrap();
    }
    world.put_bytes("list", text.as_bytes());
    let cluster = Cluster::start(world, 1, 64 * MIB, &[]);
    let load = cluster.command("fs", &["load", "/", "--files-from", "/list"]);
    let said = String::from_utf8(load.run().unwrap().stdout).unwrap();
    assert!(
        said.starts_with("8000 files") && said.contains("32000 failed"),
        "{said}"
    );
    let stats = cluster.world.server.stats();
    assert!(stats.requests() < 120, "{stats:?}");
}

#[test]
fn a_followed_list_pins_what_it_names_and_what_others_want_stays_pinned() {
    let world = World::new();
    fill(&world, "t", 4, 1_000);
    world.put_bytes("hot", b"t/00000\nt/00001\nt/00002\n");
    world.put_bytes("other", b"t/00001\n");
    let cluster = Cluster::start(world, 2, 64 * MIB, &[]);
    let other = v1::WarmupSpec {
        path: "/".into(),
        file_list: "/other".into(),
        pin: true,
        ..v1::WarmupSpec::default()
    };
    cluster.warm_up("other", "1", other);
    jobs::when(&cluster.at(0, ""), "warm-up", "done");
    let pinned = || {
        (0..5)
            .filter(|n| is_pinned(&cluster, &format!("/t/{n:05}")))
            .collect::<Vec<_>>()
    };
    cluster.world.put("t/00004", 4, 1_000);
    cluster.fs(&["sync", "/t"]);

    let follow = ["load", "/", "--files-from", "/hot", "--follow", "--pin"];
    let mut follow = cluster.command("fs", &follow).spawn().unwrap();
    assert!(follow.line(PATIENCE).unwrap().starts_with("3 files"));
    assert_eq!(pinned(), [0, 1, 2]);
    cluster.world.put("t/00005", 5, 1_000);
    cluster
        .world
        .put_bytes("hot", b"t/00002\nt/00004\nt/00005\nt/gone\n");
    assert!(follow.line(PATIENCE).unwrap().ends_with("1 failed"));
    assert_eq!(pinned(), [1, 2, 4]);
    assert!(is_pinned(&cluster, "/t/00005"));
    cluster.world.put("t/00004", 44, 2_000);
    cluster.fs(&["sync", "/t"]);
    eventually("the new version is pinned", PATIENCE, || {
        pinned() == [1, 2, 4]
    });

    follow.terminate().unwrap();
    eventually("its pins end with it", PATIENCE, || pinned() == [1]);
}
