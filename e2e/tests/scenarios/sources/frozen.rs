//! A frozen mount of a bucket without versions.

use super::{assert_refused, names, report};
use crate::world::{BUCKET, World, assert_same, eventually};
use forebay_testkit::s3::{Effect, Fault, Op};
use std::{fs, io::ErrorKind, time::Duration};

const PATIENCE: Duration = Duration::from_secs(30);

fn endpoint(world: &World) -> String {
    format!("endpoint={}", world.server.endpoint)
}

fn mount(world: &World, path: &str, options: &[&str]) -> Result<(), String> {
    super::mount(
        world,
        path,
        "s3://data",
        &[options, &[&endpoint(world)]].concat(),
    )
}

#[test]
fn names_and_versions_stay_until_the_name_changes() {
    let world = World::new();
    let [kept, cached, ..] = ["a/kept", "a/b/cached", "replaced", "gone/deleted"]
        .map(|key| world.put(key, key.len() as u64, 3 << 20));
    let _local = world.local_of("1GiB", &[], &["s=s3://data"]);
    let freeze = |name| {
        mount(&world, "/d", &[name, "sync=always"]).unwrap();
        report(&world, "/d")["frozen"].clone()
    };
    let first = freeze("frozen=v1");
    assert_eq!(
        (&first["files"], &first["bytes"]),
        (&4.into(), &(12 << 20).into())
    );
    let before = world.server.stats();
    assert_same(&world.at("d/a/b/cached"), &cached);
    let [new, replacement, _] =
        ["new", "replaced", "a/b/cached"].map(|key| world.put(key, 0, 3 << 20));
    world.store.delete_all(BUCKET, "gone/").unwrap();
    world.fs(&["sync", "-r"], "d");
    world.fs(&["sync"], "d/replaced");
    assert!(!world.at("d/new").exists());
    assert_eq!(names(&world.at("d")), ["a", "gone", "replaced"]);
    assert_same(&world.at("d/a/kept"), &kept);
    assert_same(&world.at("d/a/b/cached"), &cached);
    let asked = world.server.stats() - before;
    assert_eq!((asked.list, asked.head), (0, 0));

    for key in ["replaced", "gone/deleted", "replaced"] {
        assert_eq!(
            fs::read(world.at("d").join(key)).unwrap_err().kind(),
            ErrorKind::StaleNetworkFileHandle
        );
        assert!(world.fs(&["problems"], "d").contains(key));
    }
    let again = freeze("frozen=v1");
    assert_eq!(
        (&again["digest"], &again["changed_files"]),
        (&first["digest"], &2.into())
    );

    let (second, before) = (freeze("frozen=v2"), world.server.stats());
    assert_ne!(second["digest"], first["digest"]);
    eventually("the new list shows", PATIENCE, || {
        names(&world.at("d")) == ["a", "new", "replaced"]
    });
    assert_same(&world.at("d/a/kept"), &kept);
    assert_eq!((world.server.stats() - before).get, 0);
    assert_same(&world.at("d/new"), &new);
    assert_same(&world.at("d/replaced"), &replacement);
    assert!(
        world
            .fs(&["problems"], "d")
            .starts_with("no failed uploads")
    );
    assert_eq!(freeze("frozen=v3")["digest"], second["digest"]);

    mount(&world, "/d", &["sync=always"]).unwrap();
    world.put_bytes("later", b"x");
    eventually("the mount follows the store again", PATIENCE, || {
        world.at("d/later").exists()
    });
}

#[test]
fn a_freeze_goes_on_after_a_kill_with_what_readers_have_seen() {
    let world = World::new();
    for key in ["early/a", "late/a"] {
        world.put_bytes(key, b"x");
    }
    let mut local = world.local_of("1GiB", &[], &["s=s3://data"]);
    let held = world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::List).below("late/"));
    let command = world
        .fs_at_master(&["mount", "/d", "s3://data", "--option", "frozen=v1"])
        .args(["--option", &endpoint(&world)])
        .spawn()
        .unwrap();
    eventually("it shows its progress", PATIENCE, || {
        command
            .stderr()
            .contains("/d: freezing as v1: 1 files so far")
    });
    assert_eq!(names(&world.at("d/early")), ["a"]);
    local.process.kill();
    drop((command, local, held));
    for key in ["early/b", "late/b"] {
        world.put_bytes(key, b"x");
    }
    let _local = world.local_of("1GiB", &[], &["s=s3://data"]);
    eventually("it is frozen", PATIENCE, || {
        report(&world, "/d")["frozen"]["state"] == "frozen"
    });
    assert_eq!(
        [
            names(&world.at("d/early")).len(),
            names(&world.at("d/late")).len()
        ],
        [1, 2]
    );
    assert_eq!(report(&world, "/d")["frozen"]["files"], 3);
}

#[test]
fn a_configured_list_outlasts_restarts_and_nothing_may_change_it() {
    let world = World::new();
    world.put_bytes("dir/a", b"x");
    let start = |name| world.local_of("1GiB", &["--option", name], &["d=s3://data"]);
    start("frozen=v1").stop().unwrap();
    world.put_bytes("dir/b", b"x");
    let local = start("frozen=v1");
    assert_eq!(names(&world.at("d/dir")), ["a"]);
    assert_refused(mount(&world, "/d/dir", &[]), "cannot contain");
    assert_refused(mount(&world, "/", &["frozen=v1"]), "cannot contain");
    assert_refused(
        mount(&world, "/e", &["frozen=v1", "write=through"]),
        "never changes",
    );
    assert_refused(mount(&world, "/e", &["frozen=v 1"]), "at most 63 letters");
    assert_refused(mount(&world, "/e", &["frozen="]), "has no value");
    local.stop().unwrap();
    let _local = start("frozen=v2");
    assert_eq!(names(&world.at("d/dir")), ["a", "b"]);
}

#[test]
fn a_file_that_is_back_is_copied_although_it_was_reported() {
    let world = World::new();
    let [from, to] = ["from", "to"].map(|name| world.dir.path().join(name));
    fs::create_dir_all(from.join("dir")).unwrap();
    fs::create_dir(&to).unwrap();
    fs::write(from.join("dir/f"), "x").unwrap();
    let _local = world.local_of_files(
        "1GiB",
        &["-o", "a:frozen=v1", "-o", "b:write=through"],
        &[
            &format!("a={}", from.display()),
            &format!("b={}", to.display()),
        ],
    );
    fs::rename(from.join("dir"), from.join("away")).unwrap();
    fs::read(world.at("a/dir/f")).unwrap_err();
    fs::rename(from.join("away"), from.join("dir")).unwrap();
    world
        .fs_at_master(&["cp", "/a/dir", "/b/dir"])
        .output()
        .unwrap();
    assert_eq!(fs::read(to.join("dir/f")).unwrap(), b"x");
}
