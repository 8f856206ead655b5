//! Claims and hubs as under stores, and frozen mounts.

mod claims;
mod frozen;
mod hub;
mod modes;
mod shares;
mod trial;

use crate::world::World;
use forebay_testkit::process::Forebay;
use std::{fs, path::Path};

fn names(dir: &Path) -> Vec<String> {
    let mut names: Vec<_> = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

/// What `forebay report` has of the mount at a path.
fn report(world: &World, path: &str) -> serde_json::Value {
    let all: serde_json::Value = serde_json::from_str(
        &Forebay::new("report")
            .unwrap()
            .arg("--json")
            .arg(world.mount_point())
            .output()
            .unwrap(),
    )
    .unwrap();
    all["mounts"]
        .as_array()
        .unwrap()
        .iter()
        .find(|mount| mount["path"] == path)
        .unwrap()
        .clone()
}

/// `forebay fs mount`. The error is what it prints.
fn mount(world: &World, path: &str, uri: &str, options: &[&str]) -> Result<(), String> {
    let done = world
        .fs_at_master(&["mount", path, uri])
        .args(options.iter().flat_map(|option| ["--option", option]))
        .run()
        .unwrap();
    if done.status.success() {
        Ok(())
    } else {
        Err(String::from_utf8(done.stderr).unwrap())
    }
}

#[track_caller]
fn assert_refused(result: Result<(), String>, part: &str) {
    let why = result.unwrap_err();
    assert!(why.contains(part), "{why}");
}
