//! Listings in a mount are those of the store, and what that costs.

use crate::{
    tables::{cost, names, walk, with_objects},
    world::World,
};
use forebay_testkit::{
    process::Forebay,
    s3::{Effect, Fault, Op},
};
use std::{
    fs,
    io::ErrorKind,
    process::{Command, Stdio},
    time::Duration,
};

/// Runs `find` in each of `processes` at once, and returns the number of files that each has found.
fn find(world: &World, processes: usize) -> Vec<usize> {
    let start = |_| {
        let mut find = Command::new("find");
        find.arg(world.at("d")).args(["-type", "f", "-printf", "."]);
        find.stdout(Stdio::piped()).spawn().unwrap()
    };
    let running: Vec<_> = (0..processes).map(start).collect();
    let ended = running.into_iter().map(|it| it.wait_with_output().unwrap());
    ended.map(|output| output.stdout.len()).collect()
}

#[test]
fn a_listing_has_what_the_store_has_unless_its_mount_opts_out() {
    for (option, expected) in [
        ("sync=auto", &["b.csv"]),
        ("sync=10m", &["b.csv"]),
        ("sync_requests=60", &["b.csv"]),
        ("write=back", &["b.csv"]),
        ("sync=never", &["a.csv"]),
        ("strict=off", &["a.csv"]),
    ] {
        let world = with_objects(["2026/01/a.csv"]);
        let _local = world.local("64MiB", &["--option", option]);
        walk(&world, "");
        world.put_bytes("2026/01/b.csv", b"new");
        world.delete("2026/01/a.csv");
        assert_eq!(names(&world, "2026/01"), expected, "{option}");
    }
}

#[test]
fn commands_list_and_load_what_the_store_has() {
    let world = with_objects(["d/a"]);
    let _local = world.local("64MiB", &[]);
    walk(&world, "");
    world.put_bytes("d/b", b"new");
    assert_eq!(world.fs(&["ls"], "d").lines().count(), 2);
    world.put_bytes("d/c", b"new");
    assert_eq!(cost(&world, || drop(world.fs(&["load"], ""))).get, 3);
    world.put_bytes("new/a", b"new");
    assert_eq!(world.fs(&["ls"], "new").lines().count(), 1);
    world.put_bytes("d/a", b"replaced");
    assert_eq!(cost(&world, || drop(world.fs(&["load"], "d/a"))).get, 1);
    world.put_bytes("d/b", b"replaced");
    let list = world.dir.path().join("list");
    fs::write(&list, "b\n").unwrap();
    let listed = ["load", "--files-from", list.to_str().unwrap()];
    assert_eq!(cost(&world, || drop(world.fs(&listed, "d"))).get, 1);
}

#[test]
fn a_slow_store_is_waited_for_also_after_a_lookup_has_given_up() {
    let world = with_objects(["d/a"]);
    let options = ["--option", "sync_timeout=1s", "--option", "sync=1ms"];
    let _local = world.local("64MiB", &options);
    walk(&world, "");
    world.put_bytes("d/b", b"new");
    let _slow = world
        .server
        .inject(Fault::new(Effect::Delay(Duration::from_secs(2))));
    assert_eq!(names(&world, "d"), ["a", "b"]);
}

#[test]
fn only_a_reported_outage_serves_the_last_listing() {
    let world = with_objects(["open/a", "secret/b"]);
    let _local = world.local("64MiB", &[]);
    walk(&world, "");
    let denial = || Fault::new(Effect::AccessDenied);
    let _secret = world.server.inject(denial().on(Op::List).below("secret/"));
    let refused = fs::read_dir(world.at("secret")).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::PermissionDenied);
    let _revoked = world.server.inject(denial());
    assert_eq!(names(&world, "open"), ["a"]);
    let explain = Forebay::new("explain").unwrap().arg(world.at("open/a"));
    let told = explain.output().unwrap();
    assert!(told.contains("Its store is unreachable"), "{told}");
}

#[test]
fn a_walk_takes_few_requests_also_if_it_reads_or_goes_deep() {
    let flat = (0..300).map(|dir| format!("d/{dir:03}/file"));
    let deep = (0..50).map(|dir| format!("d/{dir:03}/a/b/c/d/e/f/file"));
    let world = with_objects(flat.chain(deep));
    let _local = world.local("64MiB", &[]);
    walk(&world, "");
    let sent = cost(&world, || assert_eq!(find(&world, 1), [350]));
    assert!(sent.list <= 30, "{sent:?}");
    let sent = cost(&world, || {
        let mut grep = Command::new("grep");
        let found = grep.arg("-rl").arg("old").arg(world.at("d")).output();
        assert_eq!(found.unwrap().stdout.split(|it| *it == b'\n').count(), 351);
    });
    assert!(sent.list <= 30, "{sent:?}");
}

#[test]
fn processes_that_scan_at_once_share_their_requests() {
    let keys = (0..40_000).map(|file| format!("d/{:03}/{file}", file % 200));
    let world = with_objects(keys);
    let _local = world.local("64MiB", &[]);
    walk(&world, "");
    let alone = cost(&world, || assert_eq!(find(&world, 1), [40_000]));
    let together = cost(&world, || assert_eq!(find(&world, 8), [40_000; 8]));
    assert!(together.list <= 3 * alone.list, "{alone:?} {together:?}");
}

#[test]
fn a_walk_of_one_subdirectory_says_nothing_about_the_next() {
    let months = |year| (0..6).map(move |month| format!("t/{year}/{month}/a.csv"));
    let world = with_objects(months(1).chain(months(2)));
    let _local = world.local("64MiB", &[]);
    walk(&world, "t");
    names(&world, "t");
    walk(&world, "t/1");
    world.put_bytes("t/2/3/b.csv", b"new");
    assert_eq!(walk(&world, "t/2").len(), 7);
}

#[test]
fn a_database_that_syncs_its_directory_does_not_list_it() {
    let world = with_objects(["db/data"]);
    let _local = world.local("64MiB", &["--option", "write=back"]);
    let commit = || fs::File::open(world.at("db")).unwrap().sync_all().unwrap();
    commit();
    assert_eq!(cost(&world, commit).list, 0);
    world.put_bytes("db/new", b"new");
    let directory = fs::File::open(world.at("db")).unwrap();
    let entries = rustix::fs::Dir::new(directory).unwrap();
    assert_eq!(entries.count(), 4);
}

#[test]
fn an_array_that_was_written_again_is_read_in_one_version() {
    for (marker, chunks) in [
        ("zarr.json", ["c/0/0", "c/1/0"]),
        (".zarray", ["0.0", "1.0"]),
    ] {
        let world = World::new();
        let write = |version: &[u8]| {
            for name in [marker].iter().chain(&chunks) {
                world.put_bytes(&format!("z/{name}"), version);
            }
        };
        let read = |name| fs::read(world.at("z").join(name)).unwrap();
        write(b"1");
        let _local = world.local("64MiB", &[]);
        assert_eq!([marker, chunks[0]].map(read), [b"1"; 2]);
        let sent = cost(&world, || drop([marker, chunks[0]].map(read)));
        assert_eq!((sent.head, sent.list), (1, 0), "{sent:?}");
        write(b"2");
        assert_eq!([marker, chunks[0], chunks[1]].map(read), [b"2"; 3]);
    }
}

#[test]
fn an_array_is_followed_through_its_group_and_while_it_is_written() {
    let world = with_objects(["g/.zmetadata", "g/a/.zarray", "g/a/0", "g/a/1"]);
    let _local = world.local("64MiB", &[]);
    // As with consolidated metadata.
    let read = || {
        let [_, chunks @ ..] = ["g/.zmetadata", "g/a/0", "g/a/1"]
            .map(|key| fs::read_to_string(world.at(key)).unwrap());
        chunks
    };
    for _ in 0..2 {
        assert_eq!(read(), ["old", "old"]);
    }
    world.put_bytes("g/a/.zarray", b"new");
    world.put_bytes("g/a/0", b"new");
    assert_eq!(read(), ["new", "old"]);
    world.put_bytes("g/a/1", b"new");
    assert_eq!(read(), ["new", "new"]);
}

#[test]
fn explain_recommends_freezing_where_listings_are_dear() {
    let world = with_objects((0..10_001).map(|file| format!("large/{file}")));
    world.put_bytes("small/a", b"a");
    let _local = world.local("64MiB", &[]);
    walk(&world, "");
    for (dir, is_dear) in [("large", true), ("small", false)] {
        let explain = Forebay::new("explain").unwrap().arg(world.at(dir));
        let told = explain.output().unwrap();
        assert_eq!(told.contains("freeze the mount"), is_dear, "{told}");
    }
}
