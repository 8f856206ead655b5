//! What the command line of a release has shown of a cluster, to compare later versions with.

use super::run;
use crate::world::World;
use forebay_testkit::process::Forebay;
use serde_json::Value;
use std::{fs, path::PathBuf};

/// The file with it in an archive.
pub(super) const SHOWN: &str = "shown.json";

fn lines(masters: &str, words: &str) -> Vec<Value> {
    let text = run(masters, words);
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// Every file and directory with its inode, mode and fingerprint, and the mounts.
fn show(masters: &str) -> Vec<Value> {
    let found = lines(masters, "fs find / --json");
    let mut paths: Vec<_> = found
        .iter()
        .map(|line| line["path"].as_str().unwrap())
        .collect();
    paths.sort_unstable();
    let stats = paths
        .iter()
        .flat_map(|path| lines(masters, &format!("fs stat --json {path}")));
    let mut shown: Vec<_> = stats.chain(lines(masters, "fs mounts --json")).collect();
    for fields in shown.iter_mut().filter_map(Value::as_object_mut) {
        fields.remove("cached_bytes");
        // A directory without a time in its store has 1970 in version 0.1, and the time of its listing later.
        if fields.get("kind").is_some_and(|kind| kind == "directory") {
            fields.remove("mtime_ns");
        }
        // The records lack these.
        if let Some(Value::Object(options)) = fields.get_mut("options") {
            options.remove("endpoint");
            options.remove("secondary.endpoint");
        }
    }
    shown
}

fn file(world: &World) -> PathBuf {
    world.dir.path().join(SHOWN)
}

pub(super) fn record(world: &World, masters: &str) {
    record_without_times(world, masters, &[]);
}

/// Leaves out the modification times of the paths with one of these prefixes.
pub(super) fn record_without_times(world: &World, masters: &str, prefixes: &[&str]) {
    let mut shown = show(masters);
    for fields in shown.iter_mut().filter_map(Value::as_object_mut) {
        let path = fields["path"].as_str().unwrap();
        if prefixes.iter().any(|prefix| path.starts_with(*prefix)) {
            fields.remove("mtime_ns");
        }
    }
    fs::write(file(world), serde_json::to_vec(&shown).unwrap()).unwrap();
}

/// Later versions may show more fields.
#[track_caller]
pub(super) fn assert_as_recorded(world: &World, masters: &str) {
    let recorded: Vec<Value> = serde_json::from_slice(&fs::read(file(world)).unwrap()).unwrap();
    let shown = show(masters);
    assert!(recorded.len() > 5);
    // Its dirty content is published at the start.
    let is_settled = |(then, _): &(&Value, _)| then["path"] != "/back/dirty";
    for (then, now) in recorded.iter().zip(&shown).filter(is_settled) {
        let is_kept = then
            .as_object()
            .unwrap()
            .iter()
            .all(|(key, value)| now[key] == *value);
        assert!(is_kept, "{then} is now {now}");
    }
    assert_eq!(shown.len(), recorded.len());
}

/// Restores the directory `backup` of a world for a playground in its directory `restored`.
pub(super) fn restore_backup(world: &World) {
    let dir = world.dir.path();
    let config = dir.join("restore.toml");
    let data_dir = dir.join("restored/master-0");
    let text = format!(
        "data_dir = {:?}\nlisten = \"127.0.0.1:0\"\n",
        data_dir.display()
    );
    fs::write(&config, text).unwrap();
    let restore = Forebay::new("restore").unwrap().arg("--config").arg(config);
    restore.arg(dir.join("backup")).output().unwrap();
}

/// Restores the directory `backup` of a world, and compares. `options`: those of its bucket, each after a space.
pub(super) fn assert_backup_as_recorded(world: &World, options: &str) {
    restore_backup(world);
    let playground = super::start_playground(
        world,
        "restored",
        &format!("--masters 1 --workers 0 --mounts 0{options}"),
    );
    assert_as_recorded(world, &playground.masters());
}
