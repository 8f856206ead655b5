//! Scratch mounts on one machine. `node::scratch` has those of a cluster.

use crate::{
    store::Store,
    world::{BUCKET, World, assert_same, eventually},
    writing::{PATIENCE, await_closed, noise},
};
use forebay_testkit::{http, port, process::Local};
use std::{
    fs::{self, File, OpenOptions},
    io::{ErrorKind, Read, Write},
    os::unix::fs::{FileExt, MetadataExt},
    sync::atomic::{AtomicU64, Ordering},
    thread,
};

const MIB: usize = 1 << 20;

/// The contents that the worker holds.
fn contents(world: &World) -> usize {
    fs::read_dir(world.dir.path().join("cache/scratch")).map_or(0, Iterator::count)
}

/// A small cache for a scratch mount and a bucket.
fn beside_a_bucket(world: &World) -> Local {
    world.local_of("32MiB", &[], &["/s=scratch:", &format!("/b=s3://{BUCKET}")])
}

#[test]
fn files_outlast_eviction_freeing_and_a_damaged_index() {
    let world = World::new();
    let objects: Vec<_> = (0..24)
        .map(|n| world.put(&n.to_string(), n, 2 << 20))
        .collect();
    let local = beside_a_bucket(&world);
    let bytes = noise(1, 20 * MIB);
    fs::write(world.at("s/file"), &bytes).unwrap();
    for (n, content) in objects.iter().enumerate() {
        assert_same(&world.at(&format!("b/{n}")), content);
    }
    world.fs(&["free"], "");
    let refused = File::create(world.at("b/new")).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ReadOnlyFilesystem);
    assert!(local.stop().unwrap().success());
    fs::remove_dir_all(world.dir.path().join("state/worker/index")).unwrap();
    let _local = beside_a_bucket(&world);
    assert!(fs::read(world.at("s/file")).unwrap() == bytes);
}

#[test]
fn a_full_tier_refuses_files_until_others_are_removed() {
    let world = World::new();
    let _local = beside_a_bucket(&world);
    let write = |name, seed| {
        let mut file = File::create(world.at(name))?;
        file.write_all(&noise(seed, 20 * MIB))?;
        file.sync_all()
    };
    write("s/first", 1).unwrap();
    assert_eq!(
        write("s/second", 2).unwrap_err().kind(),
        ErrorKind::StorageFull
    );
    assert!(fs::read(world.at("s/first")).unwrap() == noise(1, 20 * MIB));
    // Its last release tries once more.
    eventually("the refused file is gone", 3 * PATIENCE, || {
        !world.at("s/second").exists()
    });
    fs::remove_file(world.at("s/first")).unwrap();
    eventually("its space is free", PATIENCE, || contents(&world) == 0);
    write("s/third", 2).unwrap();
    write("s/third", 3).unwrap();
    assert!(fs::read(world.at("s/third")).unwrap() == noise(3, 20 * MIB));
}

#[test]
fn contents_are_deleted_with_their_files_but_readers_keep_them() {
    let store = Store::scratch();
    let (_local, world) = (store.mount(), &store.world);
    for name in ["kept", "overwritten", "removed", "renamed", "replaced"] {
        fs::write(world.at(name), name).unwrap();
        await_closed(&world.at(name));
    }
    let mut readers =
        ["overwritten", "removed"].map(|name| (name, File::open(world.at(name)).unwrap()));
    fs::write(world.at("overwritten"), "").unwrap();
    fs::remove_file(world.at("removed")).unwrap();
    fs::rename(world.at("renamed"), world.at("replaced")).unwrap();
    eventually("only two contents are left", PATIENCE, || {
        contents(world) == 2
    });
    for ((name, reader), expected) in readers.iter_mut().zip(["", "removed"]) {
        let mut text = String::new();
        reader.read_to_string(&mut text).unwrap();
        assert_eq!(text, expected, "{name}");
    }
    store.assert_has("kept", "kept");
    store.assert_has("replaced", "renamed");
}

#[test]
fn a_change_of_a_name_brings_the_attributes_of_its_directory() {
    const ROUNDS: u64 = 50;
    let store = Store::scratch();
    let address = port::reserve().unwrap().to_string();
    let local = store.mount_with(&["--http", &address]);
    let dir = store.world.at("dir");
    let asked = || {
        let (_, metrics) = http::get(&address, "/metrics").unwrap();
        let line = "forebay_master_calls_total{method=\"GetAttr\"} ";
        let count = metrics.lines().find_map(|text| text.strip_prefix(line));
        count.unwrap().parse::<u64>().unwrap()
    };
    let stat = || {
        let dir = fs::metadata(&dir).unwrap();
        (dir.nlink(), dir.modified().unwrap())
    };
    fs::create_dir(&dir).unwrap();
    let (mut last, before) = (stat(), asked());
    for round in 1..=ROUNDS {
        fs::create_dir(dir.join(format!("below-{round}"))).unwrap();
        assert_eq!(stat().0, 2 + round);
        fs::write(dir.join(format!("file-{round}")), "x").unwrap();
        assert!(stat().1 > last.1);
        last = stat();
    }
    // Otherwise one for each change.
    let asked = asked() - before;
    assert!(asked < ROUNDS / 2, "{asked} calls");
    assert!(local.stop().unwrap().success());
    let _local = store.mount();
    // The masters have the time when the last file was published, not when it was created.
    assert!(stat().0 == last.0 && stat().1 >= last.1);
}

#[test]
fn a_write_after_fsync_does_not_change_what_was_published() {
    let store = Store::scratch();
    let mut local = store.mount();
    let file = File::create(store.world.at("file")).unwrap();
    file.write_all_at(b"synced", 0).unwrap();
    file.sync_all().unwrap();
    file.write_all_at(b"LOST", 0).unwrap();
    local.process.kill();
    drop((file, local));
    let _local = store.mount();
    store.assert_has("file", "synced");
}

#[test]
fn a_directory_is_renamed_under_its_writers() {
    let store = Store::scratch();
    let _local = store.mount();
    let at = |path| store.world.at(path);
    fs::create_dir_all(at("old/below")).unwrap();
    fs::write(at("old/below/closed"), "1").unwrap();
    let mut open = File::create(at("old/below/open")).unwrap();
    let number = fs::metadata(at("old/below/closed")).unwrap().ino();
    fs::rename(at("old"), at("new")).unwrap();
    open.write_all(b"open").unwrap();
    drop(open);
    // Its closed draft still has the old name.
    await_closed(&at("new/below/closed"));
    fs::rename(at("new/below/closed"), at("new/moved")).unwrap();
    let mut moved = OpenOptions::new()
        .append(true)
        .open(at("new/moved"))
        .unwrap();
    moved.write_all(b"2").unwrap();
    drop(moved);
    store.assert_has("new/below/open", "open");
    store.assert_has("new/moved", "12");
    assert_eq!(fs::metadata(at("new/moved")).unwrap().ino(), number);
}

#[test]
fn the_command_line_writes_files_and_unmounting_deletes_them() {
    let store = Store::scratch();
    let (_local, world) = (store.mount(), &store.world);
    let run = |args: &[&str]| world.fs_at_master(args).output().unwrap();
    run(&["mount", "/more", "scratch:"]);
    let source = world.dir.path().join("source");
    for text in ["first", "second"] {
        fs::write(&source, text).unwrap();
        run(&["put", source.to_str().unwrap(), "/more/file"]);
        assert_eq!(run(&["cat", "/more/file"]), text);
    }
    fs::write(world.at("stays"), "stays").unwrap();
    run(&["unmount", "/more"]);
    eventually("one content is left", PATIENCE, || contents(world) == 1);
    store.assert_has("stays", "stays");
}

#[test]
fn kills_lose_nothing_that_was_acknowledged() {
    const WRITERS: u64 = 4;
    let store = Store::scratch();
    let content = |writer: u64, version: u64| {
        noise(
            writer << 32 | version,
            1 + (version * 7919 % 50_000) as usize,
        )
    };
    let acknowledged: Vec<_> = (0..WRITERS).map(|_| AtomicU64::new(0)).collect();
    for round in 0..25 {
        let mut local = store.mount();
        for (writer, last) in (0..).zip(&acknowledged) {
            let (found, version) = (store.get(&writer.to_string()), last.load(Ordering::SeqCst));
            // The call without an answer may have taken effect.
            let is = |version| found == (version > 0).then(|| content(writer, version));
            assert!(
                is(version) || is(version + 1),
                "round {round}: file {writer} is not version {version}"
            );
            last.fetch_add((!is(version)).into(), Ordering::SeqCst);
        }
        let total = || {
            acknowledged
                .iter()
                .map(|last| last.load(Ordering::SeqCst))
                .sum::<u64>()
        };
        let enough = total() + 10 + round;
        thread::scope(|scope| {
            for (writer, last) in (0..).zip(&acknowledged) {
                let path = store.world.at(&writer.to_string());
                // Half of them replace their file by a rename.
                let written = path.with_extension(["", "new"][writer as usize % 2]);
                scope.spawn(move || {
                    let write = || {
                        let mut file = File::create(&written)?;
                        file.write_all(&content(writer, last.load(Ordering::SeqCst) + 1))?;
                        file.sync_all()?;
                        drop(file);
                        fs::rename(&written, &path)
                    };
                    while write().is_ok() {
                        last.fetch_add(1, Ordering::SeqCst);
                    }
                });
            }
            // The kill must also follow a timeout, or the writers would never end.
            let wait = || eventually("files are written", 3 * PATIENCE, || total() >= enough);
            let waited = thread::scope(|scope| scope.spawn(wait).join());
            local.process.kill();
            waited.unwrap();
        });
    }
}

#[test]
fn a_start_without_the_mount_does_not_delete_its_files() {
    let store = Store::scratch();
    let (local, world) = (store.mount(), &store.world);
    fs::write(world.at("file"), "only copy").unwrap();
    assert!(local.stop().unwrap().success());
    let other = world
        .with_store("local")
        .arg("--data-dir")
        .arg(world.dir.path().join("state"));
    let refused = other
        .arg(world.mount_point())
        .arg(format!("s3://{BUCKET}"))
        .run()
        .unwrap();
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(
        !refused.status.success() && said.contains("exist nowhere else"),
        "{said}"
    );
    let _local = store.mount();
    store.assert_has("file", "only copy");
}
