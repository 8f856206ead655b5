//! Keys that are no paths are shown under escaped names.

use crate::{
    tables::{names, walk},
    world::World,
};
use std::{collections::BTreeSet, fs, io::ErrorKind, process::Command};

/// Keys below `d/`, each with its path. A hash stands as `#`.
fn keys() -> Vec<(String, String)> {
    let long = "n".repeat(256);
    let hashed = |suffix: &str| format!("{}#{}{suffix}", &long[..160], &long[..48 - suffix.len()]);
    let short = [
        ("plain", "plain"),
        ("späce and +%41?&", "späce and +%41?&"),
        ("control\u{1}\n", "control\u{1}\n"),
        ("report.csv", "report@forebay@.csv"),
        ("report.csv/notes", "report.csv/notes"),
        ("logs//b", "logs/@forebay@/b"),
        ("logs/", "logs/@forebay@@forebay@"),
        ("/leading", "@forebay@/leading"),
        ("dots/./here", "dots/@forebay@./here"),
        ("full/", "full/@forebay@"),
        ("a@forebay@b", "a#b"),
        (&long[1..], &long[1..]),
    ];
    let mut keys = short.map(|(key, path)| (key.into(), path.into())).to_vec();
    keys.push((format!("{long}.parquet"), hashed(".parquet")));
    keys.push((format!("{long}/a"), hashed("") + "/a"));
    keys
}

/// Each object has its key as its content.
fn with_keys() -> World {
    let world = World::new();
    for (key, _) in keys() {
        world.put_bytes(&format!("d/{key}"), key.as_bytes());
    }
    world
}

/// The content and the path of each file below a directory.
fn files(world: &World, dir: &str) -> BTreeSet<(String, String)> {
    let file = |file: std::path::PathBuf| {
        let path = file.strip_prefix(world.at(dir)).unwrap();
        let mut path = path.to_str().unwrap().to_owned();
        if let Some(at) = path.find("@forebay-") {
            path.replace_range(at..at + 26, "#");
        }
        (fs::read_to_string(file).unwrap(), path)
    };
    walk(world, dir).into_iter().map(file).collect()
}

#[test]
fn every_object_is_listed_and_can_be_read() {
    for option in ["sync=auto", "frozen=v1"] {
        let world = with_keys();
        let _local = world.local("64MiB", &["--option", option]);
        // The second walk gets recursive listings.
        for _ in 0..2 {
            assert_eq!(files(&world, "d"), BTreeSet::from_iter(keys()), "{option}");
        }
        assert_eq!(world.fs(&["problems", "--json"], ""), "");
    }
}

#[test]
fn such_objects_are_renamed_with_their_directory_and_moved_out_whole() {
    let world = with_keys();
    world.put_bytes("d/", b"top");
    let _local = world.local("64MiB", &["--option", "write=through"]);
    let before = files(&world, "d");
    fs::rename(world.at("d"), world.at("e")).unwrap();
    assert_eq!(files(&world, "e"), before);
    assert_eq!(world.stored("e/").unwrap(), b"top");
    for (key, _) in keys() {
        assert_eq!(world.stored(&format!("e/{key}")).unwrap(), key.as_bytes());
    }
    let outside = tempfile::tempdir().unwrap();
    let mut mv = Command::new("mv");
    let moved = mv.arg(world.at("e")).arg(outside.path()).status();
    assert!(moved.unwrap().success());
    assert_eq!(
        files(&world, outside.path().join("e").to_str().unwrap()),
        before
    );
    assert_eq!(names(&world, ""), [] as [&str; 0]);
}

#[test]
fn a_copy_within_the_mount_keeps_empty_names_and_dots() {
    let world = World::new();
    world.put_bytes("d//./a", b"a");
    let _local = world.local("64MiB", &["--option", "write=through"]);
    let mut cp = Command::new("cp");
    let copied = cp.arg("-r").args([world.at("d"), world.at("e")]).status();
    assert!(copied.unwrap().success());
    assert_eq!(world.stored("e//./a").unwrap(), b"a");
}

#[test]
fn an_escaped_name_leads_nowhere_else() {
    let world = World::new();
    world.put_bytes("d/plain", b"plain");
    world.put_bytes("d/../up", b"up");
    let _local = world.local("64MiB", &["--option", "write=through"]);
    assert_eq!(names(&world, "d/@forebay@.."), ["up"]);
    let refused = fs::read(world.at("d/@forebay@../up")).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::PermissionDenied);
    let alias = world.at("d/plain@forebay@");
    assert!(!fs::exists(&alias).unwrap());
    let refused = fs::write(alias, "other").unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::InvalidInput);
}

#[test]
fn an_empty_object_with_the_name_of_a_directory_only_marks_it() {
    let world = World::new();
    world.put_bytes("both", b"");
    world.put_bytes("both/below", b"below");
    world.put_bytes("marker/", b"");
    let _local = world.local("64MiB", &[]);
    assert_eq!(names(&world, ""), ["both", "marker"]);
    assert_eq!(walk(&world, ""), [world.at("both/below")]);
}

#[test]
fn an_object_larger_than_five_gib_reads_at_its_end() {
    let world = World::new();
    let size = (6u64 << 30) + 123;
    let content = world.put("huge", 1, size);
    let _local = world.local("64MiB", &[]);
    assert_eq!(fs::metadata(world.at("huge")).unwrap().len(), size);
    let got = crate::world::read_range(&world.at("huge"), size - 5000, 5000).unwrap();
    assert!(got == content.bytes(size - 5000..size).unwrap());
}
