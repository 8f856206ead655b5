//! Data directories and backups of version 0.1.

use super::{
    KEY, PATIENCE,
    archive::{pack, revive, unpack},
    command, crash, local_master, run, start_playground,
    tree::{self, SHOWN},
};
use crate::world::{BUCKET, World, assert_same, eventually};
use forebay_client::Master;
use forebay_proto::v1;
use forebay_rpc::Dialer;
use forebay_seal::SealKey;
use forebay_testkit::{
    process::{Forebay, Local},
    s3::synthetic,
};
use forebay_types::{Addresses, MountSpec, Sealed, SyncPolicy};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use std::{fs, path::Path, process::Command, thread, time::Duration};
use tokio::runtime::Runtime;

const CLUSTER: &str = "--masters 3 --workers 2 --mounts 0";
/// Files of the bucket: key, seed and size.
const FILES: [(&str, u64, u64); 3] = [
    ("pinned/a", 1, 3000),
    ("pinned/deep/b", 2, 10),
    ("late/c", 3, 5000),
];
const SEAL_KEY: [u8; 32] = [7; 32];

fn local(world: &World) -> Local {
    world.local_of(
        "64MiB",
        &["-o", "sync=never"],
        &[&format!("/bucket=s3://{BUCKET}")],
    )
}

fn with_files() -> World {
    let world = World::new();
    fs::write(world.dir.path().join(KEY), SEAL_KEY).unwrap();
    for (key, seed, size) in FILES {
        world.put(key, seed, size);
    }
    world.put("odd//key", 4, 1);
    world
}

fn make_scratch_names(masters: &str, path: &str) {
    run(masters, &format!("fs mount {path} scratch:"));
    let operations = "--count 2 --in-flight 1 --operations create,mkdir,rename,remove";
    run(masters, &format!("bench meta --path {path} {operations}"));
}

fn fill_first(masters: &str) {
    run(masters, "fs load /bucket/pinned");
    run(masters, "fs pin /bucket/pinned");
    make_scratch_names(masters, "/scratch");
}

fn fill_second(masters: &str) {
    make_scratch_names(masters, "/gone");
    run(masters, "fs unmount /gone");
    // Later versions replace the store instead, which would shift the inode numbers that the cache knows.
    run(masters, "fs mount /replaced /dev/shm");
    assert!(
        !command(masters, "fs mount /replaced /dev/pts")
            .run()
            .unwrap()
            .status
            .success()
    );
    run(masters, "fs unmount /replaced");
    run(masters, "fs load /bucket/late");
    make_scratch_names(masters, "/nested/scratch");
}

fn with_master<T>(masters: &str, call: impl AsyncFnOnce(Master) -> T) -> T {
    let addresses: Addresses = masters.parse().unwrap();
    Runtime::new()
        .unwrap()
        .block_on(async { call(Master::new(&Dialer::new(), addresses)).await })
}

/// A mount with credentials, sealed as the operator of version 0.1 does it.
fn sealed_mount(world: &World) -> MountSpec {
    let mut text = vec![2];
    let keys = &world.credentials;
    for part in [
        "AWS_ACCESS_KEY_ID",
        &keys.access_key,
        "AWS_SECRET_ACCESS_KEY",
        &keys.secret_key,
    ] {
        text.push(part.len() as u8);
        text.extend(part.bytes());
    }
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &SEAL_KEY).unwrap());
    let nonce = Nonce::assume_unique_for_key([1; 12]);
    key.seal_in_place_append_tag(nonce, Aad::from("/sealed"), &mut text)
        .unwrap();
    MountSpec {
        path: "/sealed".to_owned(),
        uri: format!("s3://{BUCKET}/late"),
        options: [("endpoint".to_owned(), world.server.endpoint.clone())].into(),
        sync: SyncPolicy::Never,
        credentials: Some(Sealed([&[1; 12], &text[..]].concat().into())),
    }
}

#[test]
#[ignore = "writes an archive: make fixtures RELEASE=0.1"]
fn record_local() {
    for (name, is_killed) in [("local-stopped", false), ("local-killed", true)] {
        let world = with_files();
        let mut local = local(&world);
        let master = local_master(&world);
        fill_first(&master);
        fill_second(&master);
        tree::record(&world, &master);
        if is_killed {
            local.process.kill();
        } else {
            assert!(local.process.terminate().unwrap().success());
        }
        pack(&world, name, &["state", "cache", SHOWN]);
    }
}

/// Tables with the first changes, and journals with the second ones, which one master lacks.
#[test]
#[ignore = "writes an archive: make fixtures RELEASE=0.1"]
fn record_cluster() {
    let world = with_files();
    let playground = start_playground(&world, "cluster", CLUSTER);
    fill_first(&playground.masters());
    let mount = sealed_mount(&world);
    with_master(&playground.masters(), async |master| {
        master.mount(&mount).await.unwrap()
    });
    assert!(playground.stop().unwrap().success());

    let playground = start_playground(&world, "cluster", CLUSTER);
    let masters = playground.masters();
    playground
        .kill(playground.role("master").last().unwrap())
        .unwrap();
    fill_second(&masters);
    let spec = v1::WarmupSpec {
        path: "/bucket/late".into(),
        copies: 1,
        ..v1::WarmupSpec::default()
    };
    let name = "nightly".to_owned();
    let run_name = "1".to_owned();
    let spec = Some(spec);
    let start = v1::StartWarmupRequest {
        wait_for: bytes::Bytes::new(),
        name,
        run: run_name,
        spec,
    };
    with_master(&masters, async |master| {
        let ask = || {
            let mut admin = master.admin();
            let start = start.clone();
            async move { admin.start_warmup(start).await }
        };
        master.retrying("warm-up", ask).await.unwrap();
    });
    eventually("the warm-up ends", PATIENCE, || {
        warmups(&masters)[0].ended_ns > 0
    });
    tree::record(&world, &masters);
    command(&masters, "backup")
        .arg(world.dir.path().join("backup"))
        .output()
        .unwrap();
    crash(playground);
    pack(&world, "cluster", &["cluster", "backup", KEY, SHOWN]);
}

fn warmups(masters: &str) -> Vec<v1::warmups_response::Warmup> {
    with_master(masters, async |master| {
        let ask = || {
            let mut admin = master.admin();
            async move { admin.warmups(v1::WarmupsRequest {}).await }
        };
        master
            .retrying("warm-ups", ask)
            .await
            .unwrap()
            .into_inner()
            .warmups
    })
}

/// The bucket is empty, so contents can only come from the cache.
fn assert_whole(world: &World, masters: &str) {
    tree::assert_as_recorded(world, masters);
    for (key, seed, size) in FILES {
        let location = run(masters, &format!("fs location --json /bucket/{key}"));
        let is_pinned = location.contains(r#""pinned":true"#);
        assert_eq!(is_pinned, key.starts_with("pinned/"), "{key}: {location}");
        let content = command(masters, &format!("fs cat /bucket/{key}"))
            .run()
            .unwrap();
        assert!(
            content.stdout == synthetic(seed, size).bytes(0..size).unwrap(),
            "{key}"
        );
    }
    let problems = run(masters, "fs problems");
    assert!(problems.contains("odd/"), "{problems}");
}

#[test]
fn a_local_directory_opens_after_a_stop_and_after_a_kill() {
    for name in ["local-stopped", "local-killed"] {
        let world = revive("0.1", name);
        let dump = || {
            command("", "journal dump")
                .arg(world.dir.path().join("state/master"))
                .output()
                .unwrap()
        };
        // A stop empties the journal.
        assert_eq!(dump().contains("/nested/scratch"), name == "local-killed");
        let mut first = local(&world);
        assert_whole(&world, &local_master(&world));
        assert_same(&world.at("bucket/pinned/a"), &synthetic(1, 3000));
        run(&local_master(&world), "fs mkdir /scratch/new");
        first.process.kill();
        drop(first);
        assert_eq!(dump().contains("/nested/scratch"), name == "local-killed");

        let _second = local(&world);
        assert!(world.at("scratch/new").is_dir());
        run(&local_master(&world), "fs rm -r /scratch/new");
        assert_whole(&world, &local_master(&world));
    }
}

#[test]
fn masters_that_have_applied_different_parts_of_the_journal_agree() {
    let world = revive("0.1", "cluster");
    let playground = start_playground(&world, "cluster", CLUSTER);
    let masters = playground.masters();
    assert_whole(&world, &masters);
    for id in 1..=3 {
        eventually("each master can lead", PATIENCE, || {
            command(&masters, &format!("quorum transfer {id}"))
                .output()
                .is_ok()
        });
        tree::assert_as_recorded(&world, &masters);
    }
    let warmup = &warmups(&masters)[0];
    assert_eq!(
        (&*warmup.name, warmup.progress.as_ref().unwrap().files_done),
        ("nightly", 1)
    );

    let sealed = with_master(&masters, async |master| {
        let ask = || {
            let mut admin = master.admin();
            let mut registry = master.registry();
            async move {
                let mounts = admin
                    .report(v1::ReportRequest {})
                    .await?
                    .into_inner()
                    .mounts;
                let mount = mounts
                    .iter()
                    .find(|mount| mount.path == "/sealed")
                    .unwrap()
                    .id;
                registry.credentials(v1::CredentialsRequest { mount }).await
            }
        };
        master
            .retrying("credentials", ask)
            .await
            .unwrap()
            .into_inner()
            .credentials
    });
    let key = SealKey::read(&world.dir.path().join(KEY)).unwrap();
    let opened = key.open(&sealed_mount(&world), &Sealed(sealed)).unwrap();
    assert_eq!(
        opened.get("AWS_SECRET_ACCESS_KEY"),
        Some(&*world.credentials.secret_key)
    );
}

#[test]
fn a_backup_is_restored() {
    tree::assert_backup_as_recorded(&revive("0.1", "cluster"), "");
}

fn copy(from: &Path, to: &Path) {
    fs::remove_dir_all(to).unwrap();
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([from, to])
            .status()
            .unwrap()
            .success()
    );
}

#[test]
fn a_migration_that_has_ended_after_the_journal_goes_on_with_the_tables() {
    let original = unpack("0.1", "cluster");
    let world = revive("0.1", "cluster");
    for master in ["cluster/master-0", "cluster/master-1"] {
        // Without a quorum, it migrates and appends nothing.
        let dir = world.dir.path().join(master);
        let config = world.dir.path().join("alone.toml");
        let id = if master.ends_with('0') { 1 } else { 2 };
        let text = format!(
            "data_dir = {:?}\nid = {id}\nlisten = \"127.0.0.1:0\"\n",
            dir.display()
        );
        fs::write(&config, text).unwrap();
        let mut alone = Forebay::new("master")
            .unwrap()
            .arg("--config")
            .arg(config)
            .spawn()
            .unwrap();
        alone.line(PATIENCE).unwrap();
        alone.kill();
        copy(
            &original.dir.path().join(master).join("meta"),
            &dir.join("meta"),
        );
    }
    let playground = start_playground(&world, "cluster", CLUSTER);
    assert_whole(&world, &playground.masters());
}

#[test]
fn a_migration_survives_kills_at_any_time() {
    for name in ["local-stopped", "local-killed"] {
        for delay_ms in [0, 2, 5, 10, 20, 40] {
            let world = revive("0.1", name);
            let command: Forebay = world
                .with_store("local")
                .arg("--data-dir")
                .arg(world.dir.path().join("state"));
            let tier = format!("SSD={}:64MiB", world.dir.path().join("cache").display());
            let command = command
                .args(["--tier", &tier, "-o", "sync=never"])
                .arg(world.mount_point());
            let mut process = command
                .arg(format!("/bucket=s3://{BUCKET}"))
                .spawn()
                .unwrap();
            while !process.stderr().contains("migrating the metadata") {
                assert!(
                    process.try_line().unwrap().is_none(),
                    "nothing was migrated"
                );
                thread::yield_now();
            }
            // Chooses the moment of the kill.
            thread::sleep(Duration::from_millis(delay_ms));
            process.kill();
            forebay_testkit::process::detach(&world.mount_point());
            let _local = local(&world);
            tree::assert_as_recorded(&world, &local_master(&world));
        }
    }
}
