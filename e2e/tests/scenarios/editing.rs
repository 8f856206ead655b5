//! `forebay fs put`, `mkdir`, `mv` and `rm`.

use crate::{
    store::Store,
    world::World,
    writing::{BACK, THROUGH, noise},
};
use forebay_testkit::{
    process::Forebay,
    s3::{Effect, Fault, Op},
};
use std::{fs, time::Duration};

const PATIENCE: Duration = Duration::from_secs(30);

/// The one line of a command that fails.
pub(crate) fn refusal(world: &World, args: &[&str]) -> String {
    let output = world.fs_at_master(args).run().unwrap();
    let line = String::from_utf8(output.stderr).unwrap();
    assert!(
        !output.status.success() && line.lines().count() == 1,
        "{args:?}: {line}"
    );
    line
}

#[test]
fn commands_change_the_tree_and_the_store() {
    for store in Store::both(THROUGH) {
        for n in 0..100 {
            store.put(&format!("a/many/{n}"), b"x");
        }
        let _local = store.mount();
        let run = |args: &[&str]| store.world.fs_at_master(args).output().unwrap();
        let source = store.world.dir.path().join("weights");
        let bytes = noise(1, 17 << 20);
        fs::write(&source, &bytes).unwrap();
        run(&["mkdir", "-p", "/a/b/c"]);
        run(&["put", source.to_str().unwrap(), "/a/b/c"]);
        store.assert_has("a/b/c/weights", &bytes);
        run(&["mv", "/a/b", "/moved"]);
        run(&["mv", "/moved/c/weights", "/"]);
        assert!(fs::read(store.world.at("weights")).unwrap() == bytes);

        store.put("weights", b"changed by somebody else");
        run(&["put", "/dev/null", "/weights"]);
        store.assert_has("weights", "");
        run(&["rm", "-r", "/a"]);
        run(&["rm", "/moved/c"]);
        run(&["rm", "/weights"]);
        assert_eq!(store.keys(), ["moved/"]);
    }
}

#[test]
fn rm_empties_all_directories_at_once() {
    let [store, _] = Store::both(THROUGH);
    let keys = ["tree/first/file", "tree/last/file"];
    for key in keys {
        store.put(key, b"x");
    }
    let _local = store.mount();
    let world = &store.world;
    let hold = |key| Fault::new(Effect::Hold).on(Op::Delete).below(key);
    let held = keys.map(|key| world.server.inject(hold(key)));
    let mut rm = world.fs_at_master(&["rm", "-r", "/tree"]).spawn().unwrap();
    assert!(held.iter().all(|it| it.wait_for_hits(1, PATIENCE)));
    drop(held);
    assert!(rm.wait(PATIENCE).unwrap().success(), "{}", rm.stderr());
    assert_eq!(store.keys(), [""; 0]);
}

#[test]
fn the_mount_shows_a_rename_when_mv_has_ended() {
    let [store, _] = Store::both(THROUGH);
    store.put("0/file", b"x");
    let _local = store.mount();
    for n in 0..10 {
        let [old, new] = [n, n + 1].map(|n| store.world.at(&n.to_string()));
        assert!(old.exists() && !new.exists());
        let mv = Forebay::new("fs").unwrap().arg("mv").args([&old, &new]);
        mv.output().unwrap();
        assert!(!old.exists());
        assert_eq!(fs::read(new.join("file")).unwrap(), b"x");
    }
}

#[test]
fn refused_commands_say_why_and_change_nothing() {
    let [store, _] = Store::both(THROUGH);
    store.put("dir/file", b"kept");
    let world = &store.world;
    let local = world.local_of("1GiB", &THROUGH, &["/top/w=s3://data"]);
    for (args, reason) in [
        (&["rm", "-r", "/"][..], "end with a name"),
        (&["rm", "-r", "/top"], "/top/w is a mount point"),
        (&["rm", "-r", "//top/./w/"], "/top/w is a mount point"),
        (&["rm", "-r", "/top/w/../w"], "invalid path"),
        (&["rm", "/top/w/dir"], "not empty"),
        (&["rm", "/top/w/none"], "no such file"),
        (&["mkdir", "/top/w/dir"], "exists"),
        (&["mkdir", "/top/w/a/b"], "no such file"),
        (&["mv", "/top/w/dir/file", "/top/w/none/"], "no such file"),
        (&["put", "-", "/top/w/dir"], "add the name"),
        (
            &["put", "/proc/self/mem", "/top/w/dir/file"],
            "Input/output error",
        ),
    ] {
        let line = refusal(world, args);
        assert!(line.contains(reason), "{args:?}: {line}");
    }
    local.stop().unwrap();
    let _local = world.local("1GiB", &[]);
    for args in [["put", "/dev/null", "/dir/file"], ["rm", "-r", "/dir"]] {
        let line = refusal(world, &args);
        assert!(line.contains("mount it with write=through"), "{line}");
    }
    assert_eq!(store.keys(), ["dir/file"]);
    store.assert_has("dir/file", "kept");
}

#[test]
fn a_directory_is_removed_with_the_files_that_the_store_refuses() {
    let [store, _] = Store::both(BACK);
    store.put("dir/stored", b"x");
    let _local = store.mount();
    let world = &store.world;
    let refusal = Fault::new(Effect::AccessDenied)
        .on(Op::Put)
        .below("dir/dirty");
    let _refusal = world.server.inject(refusal);
    fs::write(world.at("dir/dirty"), "x").unwrap();
    world.fs_at_master(&["rm", "-r", "/dir"]).output().unwrap();
    assert_eq!(store.keys(), [""; 0]);
}
