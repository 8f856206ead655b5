//! Changes of a store reach mounts through events. Every wait here is shorter than the sync interval, so a listing
//! that became due cannot stand in for an event.

mod feed;
mod inotify;
mod queue;
mod sqs_server;
mod webhook;

use crate::world::{BUCKET, World, eventually};
use forebay_testkit::{playground::Playground, process::Forebay, s3::Backend};
use serde_json::{Value, json};
use std::{collections::BTreeMap, fs, path::Path, time::Duration};

const SOON: Duration = Duration::from_secs(30);

/// For what the leader concludes after a minute.
const AFTER_A_MINUTE: Duration = Duration::from_secs(100);

/// The events of the only mount, as `forebay report` shows them.
fn status(mount_point: &Path) -> Value {
    let report = Forebay::new("report")
        .unwrap()
        .arg("--json")
        .arg(mount_point);
    let mut report: Value = serde_json::from_str(&report.output().unwrap()).unwrap();
    report["mounts"][0]["events"].take()
}

#[track_caller]
fn await_status(mount_point: &Path, field: &str, value: impl Into<Value>, limit: Duration) {
    let value = value.into();
    eventually(&format!("{field} is {value}"), limit, || {
        // Each question starts a process.
        std::thread::park_timeout(limit / 200);
        status(mount_point)[field] == value
    });
}

/// The files below a directory with their sizes, and the directories. Reads no file, because that would reveal a change.
fn tree(root: &Path) -> BTreeMap<String, Option<u64>> {
    let entries = walkdir::WalkDir::new(root)
        .min_depth(1)
        .into_iter()
        .flatten();
    let entries = entries.filter_map(|entry| {
        let (path, found) = (
            entry.path().strip_prefix(root).ok()?,
            entry.metadata().ok()?,
        );
        Some((
            path.display().to_string(),
            found.is_file().then_some(found.len()),
        ))
    });
    entries.collect()
}

/// Waits until a file has a size; `None`: until the name is gone.
#[track_caller]
fn await_size(path: &Path, size: Option<u64>) {
    let what = format!("{} has the size {size:?}", path.display());
    eventually(&what, SOON, || {
        fs::metadata(path).ok().map(|found| found.len()) == size
    });
}

/// A notification in the form of Amazon S3.
fn notification(name: &str, key: &str, etag: &str) -> String {
    let s3 = json!({"bucket": {"name": BUCKET}, "object": {"key": key, "eTag": etag}});
    json!({"Records": [{"eventSource": "aws:s3", "eventName": name, "s3": s3}]}).to_string()
}

/// Stores an object, and returns the notification about it.
fn put(world: &World, key: &str, size: u64) -> String {
    world.put(key, size, size);
    notification(
        "ObjectCreated:Put",
        key,
        &world.store.open(BUCKET, key).unwrap().meta.etag,
    )
}

/// Deletes an object, and returns the notification about it.
fn delete(world: &World, key: &str) -> String {
    world.store.delete(BUCKET, key).unwrap();
    notification("ObjectRemoved:Delete", key, "")
}

/// Three masters, a worker and two mounts of the bucket.
fn cluster(world: &World, name: &str, options: &[&str]) -> Playground {
    let command = world
        .with_store("playground")
        .arg(world.dir.path().join(name))
        .args(["--masters", "3", "--mounts", "2", "--tier-size", "1GiB"])
        .args(options.iter().flat_map(|option| ["--option", option]));
    let cluster = Playground::start(command.arg(format!("s3://{BUCKET}"))).unwrap();
    await_status(cluster.mount_points()[0], "state", "healthy", SOON);
    cluster
}

fn kill_leader(cluster: &Playground) {
    cluster.kill(cluster.leader().unwrap()).unwrap();
}
