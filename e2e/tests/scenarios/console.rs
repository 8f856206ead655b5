//! `forebay usage`, `find`, `explain` and `top`. The pages are tested in `e2e/tests/console`.

use crate::{
    world::{BUCKET, World, eventually},
    writing::PATIENCE,
};
use forebay_proto::v1::{SearchRequest, insight_client::InsightClient};
use forebay_testkit::{
    http::{get, metric},
    playground::Playground,
    process::{Forebay, forebay},
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};
use std::{fs, path::Path, process::Command};

fn run(path: &Path, command: &str, args: &[&str]) -> String {
    Forebay::new(command)
        .unwrap()
        .arg(path)
        .args(args)
        .output()
        .unwrap()
}

fn usage(path: &Path) -> Value {
    run(path, "usage", &["--json"]).parse().unwrap()
}

/// The usage, once it has so many opens.
fn usage_after(path: &Path, opens: u64) -> Value {
    eventually("every open is counted", PATIENCE, || {
        usage(path)["total"]["traffic"]["opens"] == opens
    });
    usage(path)
}

fn playground(world: &World, args: &[&str]) -> Playground {
    Playground::start(
        world
            .with_store("playground")
            .arg(world.dir.path().join("cluster"))
            .args(args),
    )
    .unwrap()
}

#[test]
fn usage_agrees_with_the_count_of_the_store() {
    let world = World::new();
    let keys: Vec<_> = (0..300).map(|n| format!("{}/{n}", n % 7)).collect();
    for (n, key) in (0..).zip(&keys) {
        world.put(key, n, if n % 100 == 0 { 20 << 20 } else { 10_000 });
    }
    let cluster = playground(
        &world,
        &[
            "--workers=2",
            "--mounts=2",
            "--option=write=through",
            "s3://data",
        ],
    );
    for mount in cluster.mount_points().repeat(2) {
        for key in &keys {
            fs::read(mount.join(key)).unwrap();
        }
    }
    let mount = cluster.mount_points()[0];
    assert_eq!(
        usage_after(mount, 1_200)["total"]["traffic"]["bytes_opened"],
        4 * ((60 << 20) + 297 * 10_000)
    );
    Forebay::new("fs")
        .unwrap()
        .arg("cp")
        .args([mount.join("0"), mount.join("copy")])
        .output()
        .unwrap();
    eventually("the counts agree within 1 %", PATIENCE, || {
        let ours = &usage(mount)["total"]["traffic"];
        let store = world.server.stats();
        println!("{ours} against {store:?}");
        let requests: u64 = ["gets", "heads", "lists", "writes"]
            .iter()
            .map(|kind| ours[kind].as_u64().unwrap())
            .sum();
        // The store does not count the bytes of listings.
        ours["bytes_from_store"]
            .as_u64()
            .unwrap()
            .abs_diff(store.bytes)
            * 100
            <= store.bytes
            && requests.abs_diff(store.requests()) * 100 <= store.requests()
    });
    let total = &usage(mount)["total"];
    assert!(
        total["spent_dollars"].as_f64() > Some(0.0)
            && total["saved_at_most_dollars"].as_f64() > Some(0.0),
        "{total}"
    );
}

#[test]
fn usage_outlives_a_restart_and_names_stay_text_in_csv() {
    let world = World::new();
    world.put_bytes("a", b"content");
    let start = || world.local_of("64MiB", &[], &["/@SUM(1,\"2\")=s3://data"]);
    let local = start();
    fs::read(world.at("@SUM(1,\"2\")/a")).unwrap();
    usage_after(&world.at(""), 1);
    assert!(local.stop().unwrap().success());
    let _local = start();
    assert_eq!(
        usage_after(&world.at(""), 1)["total"]["traffic"]["bytes_opened"],
        7
    );
    let csv = run(&world.at(""), "usage", &["--csv"]);
    assert!(csv.contains(r#","'@SUM(1,""2"")","#), "{csv}");
}

#[test]
fn usage_outlives_a_transfer_of_the_leadership() {
    let world = World::new();
    world.put_bytes("a", b"content");
    let cluster = playground(&world, &["--masters=3", "s3://data"]);
    let mount = cluster.mount_points()[0];
    let masters: Vec<_> = cluster
        .role("master")
        .filter_map(|it| it.address.clone())
        .collect();
    let quorum = |args: &[&str]| {
        Forebay::new("quorum")
            .unwrap()
            .args(args)
            .env("FOREBAY_MASTER", masters.join(","))
            .output()
            .unwrap()
    };
    eventually("usage can be saved", PATIENCE, || {
        cluster.role("master").all(|it| {
            metric(
                &get(&it.http, "/metrics").unwrap().1,
                "forebay_master_feature_level",
            ) >= 1.0
        })
    });
    fs::read(mount.join("a")).unwrap();
    usage_after(mount, 1);
    let follower = cluster
        .role("master")
        .find(|it| it.leader == Some(false))
        .unwrap();
    quorum(&["transfer", &follower.id.unwrap().to_string()]);
    assert_eq!(usage(mount)["total"]["traffic"]["opens"], 1);
}

#[test]
fn a_loaded_dataset_is_unread_until_its_first_open_which_is_a_predicted_hit() {
    let world = World::new();
    world.put("a", 1, 1 << 20);
    let _local = world.local("64MiB", &[]);
    let root = world.at("");
    Forebay::new("fs")
        .unwrap()
        .arg("load")
        .arg(&root)
        .output()
        .unwrap();
    eventually("it is unread", PATIENCE, || {
        usage(&root)["unread"][0]["cached_bytes"] == 1 << 20
    });
    fs::read(world.at("a")).unwrap();
    let usage = usage_after(&root, 1);
    assert_eq!(usage["unread"], json!([]));
    assert_eq!(usage["predictions"][1]["hit_ratio"], 1.0);
}

#[test]
fn usage_has_pages_and_ends_quietly_without_a_reader() {
    let world = World::new();
    let mounts: Vec<_> = (0..51)
        .map(|n| format!("/{n:02}={}", world.dir.path().join("store").display()))
        .collect();
    fs::create_dir_all(world.dir.path().join("store")).unwrap();
    let _local = world.local_of_files(
        "64MiB",
        &[],
        &mounts.iter().map(String::as_str).collect::<Vec<_>>(),
    );
    let second: Value = run(&world.at(""), "usage", &["--json", "--page=2"])
        .parse()
        .unwrap();
    assert_eq!(second["datasets"]["rows"][0]["name"], "50");
    for name in ["usage", "top", "report"] {
        let (_, closed) = std::io::pipe().unwrap();
        let ended = Command::new(forebay().unwrap())
            .arg(name)
            .arg(world.at(""))
            .stdout(closed)
            .output()
            .unwrap();
        assert!(
            ended.status.code() == Some(1) && ended.stderr.is_empty(),
            "{name}: {ended:?}"
        );
    }
}

#[test]
fn explain_names_the_quota_that_keeps_a_file_out() {
    let world = World::new();
    // Too large to be fetched ahead.
    world.put("read", 1, 17 << 20);
    world.put("unread", 2, 17 << 20);
    let _local = world.local("64MiB", &["--option=cache_quota=20MiB"]);
    fs::read(world.at("read")).unwrap();
    eventually("it is named", PATIENCE, || {
        run(&world.at("unread"), "explain", &[]).contains("raise cache_quota")
    });
}

#[test]
fn the_predicted_hit_ratio_is_that_of_a_cache_of_twice_the_size() {
    const FILES: u64 = 1_000;
    const OPENS: u64 = 5_000;
    // The prediction for twice the size, and the share of opens that the store has not seen.
    let measure = |tier| {
        let world = World::new();
        // One to a directory, so that none is fetched ahead.
        for n in 0..FILES {
            world.put(&format!("{n}/f"), n, 256 << 10);
        }
        let _local = world.local(tier, &[]);
        let mut random = StdRng::seed_from_u64(1);
        for _ in 0..OPENS {
            let n = (random.random::<f64>().powi(3) * FILES as f64) as u64;
            fs::read(world.at(&format!("{n}/f"))).unwrap();
        }
        // An open that overtakes the last close of its file is not counted.
        eventually("the opens are reported", PATIENCE, || {
            usage(&world.at(""))["total"]["traffic"]["opens"].as_u64() > Some(OPENS * 9 / 10)
        });
        let usage = usage(&world.at(""));
        let twice = usage["predictions"]
            .as_array()
            .unwrap()
            .iter()
            .find(|it| it["percent"] == 200)
            .unwrap();
        (
            twice["hit_ratio"].as_f64().unwrap(),
            1.0 - world.server.stats().get as f64 / OPENS as f64,
        )
    };
    let ((predicted, small), (_, large)) = (measure("64MiB"), measure("128MiB"));
    println!("hit ratio {small:.3}; at twice the size {large:.3}, predicted {predicted:.3}");
    assert!((predicted - large).abs() <= 0.05 && large - small > 0.05);
}

#[test]
fn a_search_runs_on_a_follower_and_costs_the_store_nothing() {
    let world = World::new();
    for n in 0..2_500 {
        world.put(
            &format!("{}/{}/{n}.parquet", ["a", "b"][n % 2], n % 3),
            0,
            n as u64,
        );
    }
    world.put_bytes("a/\u{1b}[2J\n.txt", b"");
    let cluster = playground(
        &world,
        &[
            "--masters=3",
            "--option=sync=never",
            "/a=s3://data/a",
            "/b=s3://data/b",
        ],
    );
    let mount = cluster.mount_points()[0];
    let early = Forebay::new("find").unwrap().arg(mount).run().unwrap();
    assert!(
        String::from_utf8_lossy(&early.stderr).contains("never listed"),
        "{early:?}"
    );
    Forebay::new("fs")
        .unwrap()
        .args(["load", "--metadata-only"])
        .arg(mount)
        .output()
        .unwrap();

    let before = world.server.stats();
    let count = |args: &[&str]| run(mount, "find", args).lines().count();
    assert_eq!(count(&["--name", "*.parquet", "--newer-than", "7d"]), 2_500);
    assert_eq!(count(&["--min-size", "2490"]), 10);
    let odd = run(mount, "find", &["--name", "*.txt"]);
    assert!(
        odd.ends_with(".txt\n") && !odd.trim_end().contains(char::is_control),
        "{odd:?}"
    );
    assert_eq!(world.server.stats(), before);
    assert_eq!(
        run(&mount.join("a/0/0.parquet"), "find", &[]),
        "/a/0/0.parquet\n"
    );
    let typo = Forebay::new("find")
        .unwrap()
        .arg(mount.join("a/typo"))
        .output()
        .unwrap_err();
    assert!(
        typo.to_string()
            .contains("/a/typo is not among the known names"),
        "{typo}"
    );
    let searches = |http| {
        metric(
            &get(http, "/metrics").unwrap().1,
            r#"forebay_master_calls_total{method="Search"}"#,
        )
    };
    assert!(
        cluster
            .role("master")
            .any(|it| it.leader == Some(false) && searches(&it.http) >= 5.0)
    );

    let leader = cluster
        .role("master")
        .find(|it| it.leader == Some(true))
        .unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut client = InsightClient::new(
            forebay_rpc::Dialer::new().channel(&leader.address.as_ref().unwrap().parse().unwrap()),
        );
        let request = SearchRequest {
            paths: vec!["/b".into()],
            cursor: "/a/0".into(),
            ..SearchRequest::default()
        };
        let found = client.search(request).await.unwrap().into_inner().found;
        assert!(
            found.len() == 1_000 && found.iter().all(|it| it.path.starts_with(b"/b/")),
            "a cursor opens no other path"
        );
    });
}

#[test]
fn explain_and_top_follow_a_file() {
    let world = World::new();
    world.put("d/hot\u{1b}[2J", 1, 110 << 10);
    let _local = world.local("64MiB", &[]);
    let file = world.at("d/hot\u{1b}[2J");
    let cold = run(&file, "explain", &[]);
    assert!(
        cold.contains("home, not cached") && cold.contains(&format!("s3://{BUCKET}")),
        "{cold}"
    );
    fs::read(&file).unwrap();
    eventually("it is cached", PATIENCE, || {
        run(&file, "explain", &[]).contains("home, SSD, complete")
    });
    let mut top = Forebay::new("top")
        .unwrap()
        .arg(world.at(""))
        .arg("--count=100")
        .spawn()
        .unwrap();
    eventually("top names it", PATIENCE, || {
        fs::read(&file).unwrap();
        let line = top.try_line().unwrap().unwrap_or_default();
        assert!(!line.contains('\u{1b}') && !cold.contains('\u{1b}'));
        line.contains("/d/hot")
    });
}
