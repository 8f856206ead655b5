//! With `write=back`, `close` does not wait for the under store, which gets everything all the same.

use crate::{
    store::Store,
    world::{BUCKET, eventually},
    writing::{BACK, PATIENCE, noise},
};
use forebay_testkit::s3::{Effect, Fault, Op};
use std::{
    fs::{self, File, OpenOptions},
    io::Write as _,
    os::unix::fs::MetadataExt as _,
    time::{Duration, Instant},
};

#[test]
fn a_new_directory_shows_what_another_writer_has_stored_below_its_name() {
    let store = Store::bucket(BACK);
    store.put("other", b"");
    let _local = store.mount();
    assert_eq!(fs::read_dir(store.world.at("")).unwrap().count(), 1);
    store.put("out/checkpoint", b"step 7");
    let held = Fault::new(Effect::Hold).on(Op::Put);
    let held = store.world.server.inject(held);
    fs::create_dir_all(store.world.at("out")).unwrap();
    let entries = fs::read_dir(store.world.at("out")).unwrap();
    let names: Vec<_> = entries.map(|it| it.unwrap().file_name()).collect();
    assert_eq!(names, ["checkpoint"]);
    held.lift();
}

#[test]
fn programs_go_on_while_the_store_is_down_and_it_gets_everything_later() {
    let [store, _] = Store::both(BACK);
    let at = |name: &str| store.world.at(name);
    let mut local = store.mount();
    let down = Fault::new(Effect::Hold).on(Op::Put);
    let down = store.world.server.inject(down);
    let large = noise(1, 40 << 20);
    let begun = Instant::now();
    fs::write(at("large"), &large).unwrap();
    fs::write(at("small"), "first").unwrap();
    let mut synced = OpenOptions::new().append(true).open(at("small")).unwrap();
    synced.write_all(b", second").unwrap();
    synced.sync_all().unwrap();
    drop(synced);
    fs::rename(at("small"), at("renamed")).unwrap();
    fs::write(at("removed"), "nobody needs this").unwrap();
    fs::remove_file(at("removed")).unwrap();
    assert!(begun.elapsed() < PATIENCE, "{:?}", begun.elapsed());
    let assert_shown = || {
        assert!(fs::read(at("large")).unwrap() == large);
        assert_eq!(fs::read(at("renamed")).unwrap(), b"first, second");
        let mut names: Vec<_> = fs::read_dir(at(""))
            .unwrap()
            .map(|entry| entry.unwrap().file_name())
            .collect();
        names.sort();
        assert_eq!(names, ["large", "renamed"]);
    };
    assert_shown();
    assert_eq!(store.get("large"), None);

    // The next process has them, too.
    local.process.kill();
    drop(local);
    let local = store.mount();
    assert_shown();
    assert_eq!(store.get("large"), None);
    down.lift();
    store.assert_has("large", &large);
    store.assert_has("renamed", "first, second");
    assert!(local.stop().unwrap().success());
    for never in ["small", "removed"] {
        assert_eq!(store.get(never), None);
    }
    assert_eq!(
        fs::read_dir(store.world.dir.path().join("cache/dirty"))
            .unwrap()
            .count(),
        0
    );
}

#[test]
fn what_the_store_refuses_at_the_end_is_stored_by_the_next_start() {
    for store in Store::both(BACK) {
        let at = |name: &str| store.world.at(name);
        let local = store.mount();
        fs::write(at("before"), "before").unwrap();
        let denied = Fault::new(Effect::AccessDenied).on(Op::Put).below("denied");
        let denied = store.world.server.inject(denied);
        fs::write(at("denied"), "not yet").unwrap();
        let mut open = File::create(at("open")).unwrap();
        open.write_all(b"not closed").unwrap();
        // Only a bucket refuses the file.
        assert_eq!(local.stop().unwrap().success(), store.is_directory);
        store.assert_has("before", "before");
        denied.lift();
        let _local = store.mount();
        assert_eq!(fs::read(at("denied")).unwrap(), b"not yet");
        store.assert_has("denied", "not yet");
        store.assert_has("open", "not closed");
    }
}

#[test]
fn a_marker_follows_what_it_stands_for() {
    let [store, _] = Store::both(BACK);
    let at = |name: &str| store.world.at(name);
    let _local = store.mount();
    let denied = Fault::new(Effect::NoSuchBucket).on(Op::Put).below("part-1");
    let denied = store.world.server.inject(denied);
    for part in 0..3 {
        fs::write(at(&format!("part-{part}")), noise(part, 1000)).unwrap();
    }
    fs::write(at("_SUCCESS"), "").unwrap();
    fs::write(at("later"), "later").unwrap();
    store.assert_has("later", "later");
    assert_eq!(store.get("_SUCCESS"), None);
    denied.lift();
    eventually("the marker is stored", PATIENCE, || {
        store.get("_SUCCESS").is_some()
    });
    store.assert_has("part-1", noise(1, 1000));
}

#[test]
fn a_file_that_is_replaced_again_and_again_is_stored_as_it_was_closed_last() {
    for store in Store::both(BACK) {
        let at = |name: &str| store.world.at(name);
        let _local = store.mount();
        let end = Instant::now() + Duration::from_secs(3);
        let mut last = Vec::new();
        for round in 0.. {
            last = noise(round, 10_000 + round as usize % 7);
            fs::write(at("tmp"), &last).unwrap();
            fs::rename(at("tmp"), at("latest")).unwrap();
            if round % 5 == 0 {
                let mut log = OpenOptions::new();
                let mut log = log.append(true).open(at("latest")).unwrap();
                log.write_all(b"end").unwrap();
                last.extend(b"end");
            }
            assert!(fs::read(at("latest")).unwrap() == last);
            if Instant::now() > end {
                break;
            }
        }
        store.assert_has("latest", &last);
        let names = fs::read_dir(at("")).unwrap();
        assert_eq!(names.count(), 1);
    }
}

#[test]
fn a_cache_that_is_too_small_slows_programs_down_and_loses_nothing() {
    let [store, _] = Store::both(BACK);
    let local = store.world.local("64MiB", &BACK);
    for number in 0..12 {
        let name = format!("{number}");
        fs::write(store.world.at(&name), noise(number, 16 << 20)).unwrap();
    }
    assert!(local.stop().unwrap().success());
    for number in 0..12 {
        store.assert_has(&format!("{number}"), noise(number, 16 << 20));
    }
}

#[test]
fn a_file_can_be_written_anew_while_it_is_stored() {
    let [store, _] = Store::both(BACK);
    let at = |name: &str| store.world.at(name);
    let _local = store.mount();
    let held = store
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Put).times(1));
    fs::write(at("checkpoint"), noise(1, 100_000)).unwrap();
    assert!(held.wait_for_hits(1, PATIENCE));
    fs::write(at("checkpoint"), noise(2, 100_000)).unwrap();
    assert_eq!(store.get("checkpoint"), None, "it has waited for the store");
    assert!(fs::read(at("checkpoint")).unwrap() == noise(2, 100_000));
    held.lift();
    store.assert_has("checkpoint", noise(2, 100_000));
    assert_eq!(fs::read_dir(at("")).unwrap().count(), 1);
}

#[test]
fn a_change_in_the_store_while_a_file_waits_loses_neither_version() {
    let [store, _] = Store::both(BACK);
    store.put("file", b"old");
    let _local = store.mount();
    let held = Fault::new(Effect::Hold).on(Op::Put);
    let held = store.world.server.inject(held);
    fs::write(store.world.at("file"), "ours").unwrap();
    assert!(held.wait_for_hits(1, PATIENCE));
    store.put("file", b"theirs");
    held.lift();
    eventually("both are stored", PATIENCE, || store.keys().len() == 2);
    let beside = &store.keys()[1];
    assert!(beside.starts_with("file.conflict-"), "{beside}");
    for (name, text) in [("file", "theirs"), (beside, "ours")] {
        store.assert_has(name, text);
        eventually("the mount shows it", PATIENCE, || {
            fs::read_to_string(store.world.at(name)).is_ok_and(|found| found == text)
        });
    }
}

#[test]
fn what_waits_finds_its_bucket_again() {
    let [store, _] = Store::both(BACK);
    let mount = |prefix: &str| {
        let uri = format!("s3://{BUCKET}/{prefix}");
        store.world.local_of("1GiB", &BACK, &[&uri])
    };
    let held = Fault::new(Effect::Hold).on(Op::Put);
    let held = store.world.server.inject(held);
    let mut local = mount("one");
    fs::write(store.world.at("file"), "waits").unwrap();
    local.process.kill();
    drop(local);
    held.lift();
    assert!(mount("other").stop().unwrap().success());
    assert_eq!(store.get("one/file"), None);
    let _local = mount("one");
    store.assert_has("one/file", "waits");
}

#[test]
fn no_change_of_a_name_waits_for_the_store() {
    let store = Store::bucket(BACK);
    let at = |name: &str| store.world.at(name);
    for key in ["a", "b", "gone", "old/in/file"] {
        store.put(key, key.as_bytes());
    }
    let _local = store.mount();
    let changes = [Op::Put, Op::Delete];
    let down = changes.map(|op| store.world.server.inject(Fault::new(Effect::Hold).on(op)));
    fs::create_dir_all(at("new/empty")).unwrap();
    fs::write(at("new/file"), "new").unwrap();
    fs::rename(at("new"), at("moved")).unwrap();
    fs::rename(at("old"), at("moved/old")).unwrap();
    fs::rename(at("b"), at("c")).unwrap();
    fs::rename(at("a"), at("b")).unwrap();
    fs::write(at("a"), "another").unwrap();
    fs::remove_file(at("gone")).unwrap();
    let files = [
        ("a", "another"),
        ("b", "a"),
        ("c", "b"),
        ("moved/file", "new"),
        ("moved/old/in/file", "old/in/file"),
    ];
    for (name, text) in files {
        assert_eq!(fs::read_to_string(at(name)).unwrap(), text);
    }
    assert_eq!(store.keys(), ["a", "b", "gone", "old/in/file"]);

    drop(down);
    store.flush();
    assert_eq!(
        store.keys(),
        [
            "a",
            "b",
            "c",
            "moved/empty/",
            "moved/file",
            "moved/old/in/file"
        ]
    );
    for (name, text) in files {
        assert_eq!(store.get(name).unwrap(), text.as_bytes());
    }
}

/// MinIO lists nothing below an object.
#[test]
fn a_directory_takes_the_place_of_a_file_only_when_the_store_has_deleted_that() {
    let [store, _] = Store::both(BACK);
    let at = |name: &str| store.world.at(name);
    let local = store.mount();
    for dir in ["old", "new", "new/inner", "moved"] {
        fs::create_dir(at(dir)).unwrap();
    }
    for file in ["a", "b", "old/inner"] {
        fs::write(at(file), "file").unwrap();
    }
    for file in ["a", "b", "old/inner"] {
        store.assert_has(file, "file");
    }

    fs::remove_file(at("a")).unwrap();
    fs::create_dir(at("a")).unwrap();
    assert_eq!(store.get("a"), None);

    fs::remove_file(at("b")).unwrap();
    fs::rename(at("moved"), at("b")).unwrap();
    assert_eq!(store.get("b"), None);

    fs::remove_file(at("old/inner")).unwrap();
    fs::rename(at("new"), at("old")).unwrap();
    assert_eq!(store.get("old/inner"), None);
    assert!(local.stop().unwrap().success());
}

#[test]
fn names_can_be_swapped_before_the_store_has_followed() {
    let store = Store::bucket(BACK);
    let at = |name: &str| store.world.at(name);
    for key in ["dir/a", "dir/b"] {
        store.put(key, key.as_bytes());
    }
    let _local = store.mount();
    for (from, to) in [
        ("dir", "tmp"),
        ("tmp/a", "tmp/c"),
        ("tmp/b", "tmp/a"),
        ("tmp/c", "tmp/b"),
        ("tmp", "dir"),
    ] {
        fs::rename(at(from), at(to)).unwrap();
    }
    store.flush();
    assert_eq!(store.keys(), ["dir/a", "dir/b"]);
    store.assert_has("dir/a", "dir/b");
    store.assert_has("dir/b", "dir/a");
}

#[test]
fn a_file_that_replaces_a_directory_has_one_name_while_the_store_has_both() {
    let store = Store::bucket(BACK);
    let world = &store.world;
    store.put("name/inner", b"inner");
    let _local = store.mount();
    let denied = Fault::new(Effect::AccessDenied).on(Op::Delete);
    let _denied = world.server.inject(denied);
    fs::remove_dir_all(world.at("name")).unwrap();
    fs::write(world.at("name"), "file").unwrap();
    store.assert_has("name", "file");
    assert_eq!(crate::tables::names(world, ""), ["name"]);
}

#[test]
fn a_rename_that_the_store_refuses_keeps_its_source_and_can_be_discarded() {
    let store = Store::bucket(BACK);
    let world = &store.world;
    store.put("old", b"precious");
    let _local = store.mount();
    let _refusal = world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Put));
    fs::rename(world.at("old"), world.at("new")).unwrap();
    assert!(crate::editing::refusal(world, &["flush", "/"]).contains("fs problems"));
    assert!(
        world
            .fs(&["problems"], "")
            .contains("cannot give a file this name")
    );
    assert_eq!(fs::read(world.at("new")).unwrap(), b"precious");

    eventually("it is discarded between two attempts", PATIENCE, || {
        world.fs_at_master(&["discard", "/new"]).output().is_ok()
    });
    store.flush();
    assert_eq!(store.keys(), ["old"]);
    eventually("the mount shows the store", PATIENCE, || {
        world.at("old").exists() && !world.at("new").exists()
    });
}

#[test]
fn an_upload_changes_neither_the_number_nor_the_times_of_a_file() {
    for store in Store::both(BACK) {
        let _local = store.mount();
        let path = store.world.at("file");
        fs::write(&path, "content").unwrap();
        crate::writing::await_closed(&path);
        let shown = || {
            let file = fs::metadata(&path).unwrap();
            (file.ino(), file.mtime_nsec(), file.ctime_nsec())
        };
        let before = shown();
        store.flush();
        store.world.fs(&["sync"], "");
        assert_eq!(shown(), before);
        assert_eq!(fs::read(&path).unwrap(), b"content");
        assert_eq!(store.world.server.stats().get, 0);
    }
}

#[test]
fn a_directory_with_held_files_is_listed_while_the_store_has_others_there() {
    let store = Store::bucket(["--option", "write=back", "--option", "sync=1h"]);
    let at = |name: &str| store.world.at(name);
    let names: Vec<_> = (0..12).map(|number| format!("docs/{number}")).collect();
    for name in &names {
        store.put(name, b"old");
    }
    let _local = store.mount();
    let held = Fault::new(Effect::Hold).on(Op::Put);
    let _held = store.world.server.inject(held);
    fs::rename(at("docs"), at("moved")).unwrap();
    fs::create_dir(at("docs")).unwrap();
    for name in &names {
        fs::write(at(name), "new").unwrap();
    }
    // No object has the key of a held content, and some stores refuse to be asked for it.
    let refusal = Fault::new(Effect::InvalidRequest).on(Op::Head).below("/");
    let _refusal = store.world.server.inject(refusal);
    assert_eq!(fs::read_dir(at("docs")).unwrap().count(), names.len());
    store.world.fs(&["sync"], "docs/1");
}
