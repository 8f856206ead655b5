//! A directory that is damaged, or from a newer version, is refused with the true reason, and no file in it changes.

use super::archive::unpack;
use crate::world::{BUCKET, World};
use forebay_kv::{Batch, Durability, Kv as _, Read as _};
use forebay_kv_rocksdb::{Options, RocksKv};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = walkdir::WalkDir::new(dir).into_iter().map(Result::unwrap);
    let content = |path: &Path| fs::read(path).unwrap_or_default();
    entries
        .map(|entry| (entry.path().to_owned(), content(entry.path())))
        .collect()
}

#[track_caller]
fn assert_refused(world: &World, reason: &str) {
    let state = world.dir.path().join("state");
    let before = files(&state);
    let local = world.with_store("local").arg("--data-dir").arg(&state);
    let mut local = local
        .arg(world.mount_point())
        .arg(format!("s3://{BUCKET}"))
        .spawn()
        .unwrap();
    local.line(super::PATIENCE).unwrap_err();
    let said = local.stderr();
    assert!(said.contains(reason) && said.lines().count() == 1, "{said}");
    assert!(files(&state) == before, "files have changed: {said}");
}

fn put(database: &Path, key: &[u8], change: impl FnOnce(Vec<u8>) -> Vec<u8>) {
    let kv = RocksKv::open(database, &Options::default()).unwrap();
    let mut batch = Batch::default();
    batch.put(key, change(kv.get(key).unwrap().unwrap()));
    kv.write(&batch, Durability::Synced).unwrap();
}

/// Replaces the command in the last entry of a journal that has one.
fn replace_last_command(journal: &Path, command: &[u8]) {
    use forebay_consensus::journal::{Content, records, rewrite};
    let kv = RocksKv::open(journal, &Options::default()).unwrap();
    let commands = records(&*kv, 0).filter_map(|record| match record.unwrap().content {
        Content::Command(bytes) => Some(bytes),
        _ => None,
    });
    let last = commands.last().unwrap();
    // One proposal, at time 0 and without a request.
    let entry = [&[1, 0, 0], command].concat();
    rewrite(&*kv, |bytes| {
        Some(if *bytes == last {
            entry.clone()
        } else {
            bytes.to_vec()
        })
    })
    .unwrap();
}

#[test]
fn a_newer_version_is_named_wherever_it_has_left_its_mark() {
    for part in ["", "master", "worker"] {
        let world = unpack("0.2", "local");
        let identity = world
            .dir
            .path()
            .join("state")
            .join(part)
            .join("forebay.json");
        fs::write(identity, r#"{"format":99,"future":true}"#).unwrap();
        assert_refused(&world, "has format 99, made by a newer Forebay");
    }
    let world = unpack("0.1", "local-stopped");
    put(&world.dir.path().join("state/master/meta/0"), &[0], |_| {
        vec![99]
    });
    assert_refused(&world, "metadata has format 99");

    let world = unpack("0.2", "local");
    // `RaiseLevel` is the variant 25.
    replace_last_command(&world.dir.path().join("state/master/journal"), &[25, 98]);
    assert_refused(&world, "feature level 98, set by a newer Forebay");
}

#[test]
fn damage_is_not_taken_for_another_version() {
    for (release, name) in [("0.1", "local-killed"), ("0.2", "local")] {
        let world = unpack(release, name);
        replace_last_command(&world.dir.path().join("state/master/journal"), &[120]);
        assert_refused(&world, "is damaged: restore");
    }
    let master = |world: &World| world.dir.path().join("state/master");
    let world = unpack("0.1", "local-stopped");
    put(&master(&world).join("meta/0"), &[0x12, 0, 0, 0, 1], |row| {
        row[..3].to_vec()
    });
    assert_refused(&world, "metadata row is damaged: mount");

    for (lost, reason) in [
        ("meta/0/CURRENT", "the file CURRENT is missing"),
        ("journal/CURRENT", "the file CURRENT is missing"),
        ("meta/current", "current is missing"),
    ] {
        let world = unpack("0.1", "local-stopped");
        fs::remove_file(master(&world).join(lost)).unwrap();
        assert_refused(&world, reason);
    }
    let world = unpack("0.1", "local-stopped");
    fs::remove_dir_all(master(&world).join("journal")).unwrap();
    assert_refused(&world, "has lost its journal");
}
