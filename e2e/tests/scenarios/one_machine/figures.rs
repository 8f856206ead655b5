//! Hit ratios, progress, and what the console says about processes.

use super::Machine;
use crate::{world::eventually, writing::PATIENCE};
use forebay_testkit::{
    http::get,
    playground::Playground,
    s3::{Effect, Fault, Op},
};
use serde_json::Value;
use std::{fs, path::Path};

const SIZE: u64 = 20 << 20;

/// The report, once it has that many opens and bytes read.
fn report_after(machine: &Machine, mount: &Path, opens: u64, bytes: u64) -> Value {
    let mut report = Value::Null;
    eventually("all reads are counted", PATIENCE, || {
        let text = machine.forebay("report").arg("--json").arg(mount).output();
        report = text.unwrap().parse().unwrap();
        println!("{}", report["total"]);
        let has_all = |it: &Value| it["opens"] == opens && it["bytes_read"].as_u64() >= Some(bytes);
        has_all(&report["total"]) && has_all(&report["mounts"][0])
    });
    report
}

#[track_caller]
fn assert_byte_hits(report: &Value, expected: f64) {
    for figures in [&report["total"], &report["mounts"][0]] {
        let ratio = figures["byte_hit_ratio"].as_f64().unwrap();
        assert!((ratio - expected).abs() < 0.02, "not {expected}: {figures}");
    }
}

#[test]
fn read_ahead_is_no_hit_and_both_lines_of_the_report_agree() {
    let machine = Machine::new();
    let world = &machine.world;
    world.put("a", 1, SIZE);
    machine.mount(&[]).output().unwrap();
    let point = world.mount_point();
    fs::read(world.at("a")).unwrap();
    assert_byte_hits(&report_after(&machine, &point, 1, SIZE), 0.0);
    for opens in 2..=4 {
        fs::read(world.at("a")).unwrap();
        // Opens that overlap would count once, and the kernel reports a close later.
        report_after(&machine, &point, opens, opens * SIZE);
    }
    let report = report_after(&machine, &point, 4, 4 * SIZE);
    assert_byte_hits(&report, 0.75);
    assert_eq!(
        report["total"]["hit_ratio"],
        report["mounts"][0]["hit_ratio"]
    );
    let text = machine.forebay("report").arg(&point).output().unwrap();
    assert!(
        text.contains("% of the bytes read, 75.0 % of 4 opens"),
        "{text}"
    );
}

#[test]
fn a_load_is_no_miss_and_files_that_were_named_ahead_are() {
    let machine = Machine::new();
    let world = &machine.world;
    world.put("loaded", 1, SIZE);
    world.put("named", 2, SIZE);
    machine.mount(&[]).output().unwrap();
    let point = world.mount_point();
    world.fs(&["load"], "loaded");
    fs::read(world.at("loaded")).unwrap();
    assert_byte_hits(&report_after(&machine, &point, 1, SIZE), 1.0);
    machine
        .forebay("fs")
        .arg("ahead")
        .arg(&point)
        .arg("named")
        .output()
        .unwrap();
    eventually("it is fetched", PATIENCE, || {
        world.server.stats().bytes >= 2 * SIZE
    });
    fs::read(world.at("named")).unwrap();
    assert_byte_hits(&report_after(&machine, &point, 2, 2 * SIZE), 0.5);
}

#[test]
fn progress_moves_within_a_large_file() {
    let machine = Machine::new();
    let world = &machine.world;
    let size = 64 << 20;
    world.put("model", 1, size);
    machine.mount(&[]).output().unwrap();
    // One of its requests hangs.
    let held = world
        .server
        .inject(Fault::new(Effect::HoldBody(1)).on(Op::Get).times(1));
    let mut load = machine
        .forebay("fs")
        .arg("load")
        .arg(world.at("model"))
        .spawn()
        .unwrap();
    let job = || {
        let jobs = machine
            .forebay("jobs")
            .args(["list", "--json"])
            .arg(world.mount_point());
        jobs.output().unwrap().parse::<Value>().unwrap_or_default()
    };
    eventually("a part is loaded", PATIENCE, || {
        job()["bytes_done"].as_u64() > Some(0)
    });
    assert!(job()["bytes_done"].as_u64() < Some(size));
    held.lift();
    assert!(load.wait(PATIENCE).unwrap().success());
    assert_eq!(job()["bytes_done"], size);
}

#[test]
fn the_console_names_workers_and_masters_and_bytes_of_peers_are_hits() {
    let machine = Machine::new();
    let world = &machine.world;
    world.put("a", 1, SIZE);
    let playground = world.with_store("playground").arg(machine.path("cluster"));
    let playground = playground.args(["--masters=3", "--workers=2", "--mounts=2", "s3://data"]);
    let cluster = Playground::start(playground).unwrap();
    for mount in cluster.mount_points() {
        fs::read(mount.join("a")).unwrap();
    }
    let mount = cluster.mount_points()[0];
    assert_byte_hits(&report_after(&machine, mount, 2, 2 * SIZE), 0.5);

    let mut ui = machine.forebay("ui").arg(mount).spawn().unwrap();
    let url = ui.line(PATIENCE).unwrap();
    let (address, rest) = url.trim_start_matches("http://").split_once('/').unwrap();
    let secret = rest.split('/').next().unwrap();
    let page = |route: &str| {
        let mut answer = None;
        eventually("the console answers", PATIENCE, || {
            answer = get(address, &format!("/{secret}/{route}"));
            answer.is_some()
        });
        answer.unwrap().1
    };
    let workers = page("workers");
    let host = rustix::system::uname();
    for text in [
        host.nodename().to_str().unwrap(),
        machine.path("cluster").to_str().unwrap(),
        concat!("version ", env!("CARGO_PKG_VERSION")),
        "Byte hits",
    ] {
        assert!(workers.contains(text), "'{text}' is not in {workers}");
    }
    let rows = || page("api/v1/masters").parse::<Value>().unwrap()["rows"].take();
    let count = |rows: &Value, key: &str, value: &str| {
        rows.as_array().map_or(0, |rows| {
            rows.iter().filter(|row| row[key] == value).count()
        })
    };
    assert_eq!(count(&rows(), "role", "leader"), 1);
    assert_eq!(count(&rows(), "state", "ready"), 3);
    let follower = cluster.members.iter().find(|it| it.leader == Some(false));
    cluster.kill(follower.unwrap()).unwrap();
    eventually("a master is missing", PATIENCE, || {
        count(&rows(), "state", "missing") == 1
    });
    assert!(page("masters").contains("follower"));
}
