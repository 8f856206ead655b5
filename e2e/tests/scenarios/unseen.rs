//! An outside writer replaces a cached file. Programs that were shown the old version spare the new one.

use crate::{store::Store, world::eventually, writing::PATIENCE};
use forebay_testkit::s3::{Effect, Fault, Op};
use std::{fs, process::Command, time::SystemTime};

/// Scripts that read a file, and then remove or replace it.
const MOVES_AND_EDITS: [&str; 5] = [
    r#"mv "$0" "$1/moved""#,
    r#"gzip -f "$0""#,
    r#"sed -i s/old/edited/ "$0""#,
    r#"cat "$0" > "$1/copy"; rm "$0""#,
    r#"text=$(cat "$0"); echo "$text, mine" > "$0""#,
];
/// Scripts that rename it first.
const RENAMES: [&str; 2] = [
    r#"sed -i.bak s/old/edited/ "$0"; rm "$0.bak""#,
    r#"cat "$0"; mv "$0" "$0.done"; mv "$0.done" "$0.bak"; rm "$0.bak""#,
];

/// With `write=through` first.
fn stores() -> impl Iterator<Item = Store> {
    let modes = ["write=through", "write=back"].into_iter();
    modes.map(|mode| Store::bucket(["--option", mode, "--option", "sync=1h"]))
}

fn await_object(store: &Store, key: &str, text: &str) {
    eventually(&format!("{key} is '{text}'"), PATIENCE, || {
        store.get(key).is_some_and(|found| found == text.as_bytes())
    });
}

fn await_a_second() {
    let start = SystemTime::now();
    // The store dates objects in whole seconds.
    eventually("a second has passed", PATIENCE, || {
        start.elapsed().unwrap().as_secs() >= 1
    });
}

/// Runs a script with the path of a file, and that of a local directory.
fn succeeds(store: &Store, script: &str, name: &str) -> bool {
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).arg(store.world.at(name));
    shell.arg(store.world.dir.path());
    shell.output().unwrap().status.success()
}

#[test]
fn with_write_back_the_new_version_stays_although_the_call_has_returned() {
    let store = stores().last().unwrap();
    let scripts = MOVES_AND_EDITS[..4].iter().chain(&RENAMES);
    let scripts: Vec<_> = scripts.enumerate().collect();
    for (index, _) in &scripts {
        store.put(&format!("f{index}"), b"old");
    }
    let _local = store.mount_with(&["--option", "strict=off"]);
    for (index, script) in scripts {
        let name = format!("f{index}");
        assert_eq!(fs::read(store.world.at(&name)).unwrap(), b"old");
        store.put(&name, b"old, new");
        await_a_second();
        assert!(succeeds(&store, script, &name), "{script}");
        store.flush();
        assert_eq!(store.get(&name).unwrap(), b"old, new", "{script}");
        eventually("the mount shows it again", PATIENCE, || {
            fs::read(store.world.at(&name)).is_ok_and(|found| found == b"old, new")
        });
        let problems = store.world.fs(&["problems"], "");
        assert!(problems.contains(&name), "{script}: {problems}");
    }
}

#[test]
fn moves_and_edits_fail_after_an_outdated_read_and_succeed_when_repeated() {
    let scripts = MOVES_AND_EDITS;
    for store in stores().take(1) {
        let names = (0..scripts.len()).map(|index| format!("f{index}"));
        let names: Vec<_> = names.collect();
        for name in &names {
            store.put(name, b"old");
        }
        // Otherwise `gzip` would get the new version, because it opens the directory first.
        let _local = store.mount_with(&["--option", "strict=off"]);
        for (script, name) in scripts.iter().zip(&names) {
            assert_eq!(fs::read(store.world.at(name)).unwrap(), b"old");
            store.put(name, b"old, new");
            assert!(!succeeds(&store, script, name), "{store}: {script}");
            assert_eq!(store.get(name).unwrap(), b"old, new", "{store}: {script}");
            assert!(succeeds(&store, script, name), "{store}: {script}");
        }
        let moved = fs::read(store.world.dir.path().join("moved"));
        assert_eq!(moved.unwrap(), b"old, new");
        await_object(&store, "f2", "edited, new");
        await_object(&store, "f4", "old, new, mine\n");
    }
}

#[test]
fn a_listing_does_not_count_as_having_seen_a_version() {
    for store in stores() {
        store.put("f", b"old");
        let _local = store.mount();
        assert_eq!(fs::read(store.world.at("f")).unwrap(), b"old");
        store.put("f", b"old, new");
        let script = r#"ls -l "${0%/*}"; rm "$0""#;
        assert!(!succeeds(&store, script, "f"), "{store}");
        store.assert_has("f", "old, new");
    }
}

#[test]
fn a_renamed_version_is_spared_under_its_new_name_unless_it_was_read() {
    let scripts = RENAMES;
    for store in stores().take(1) {
        for name in ["0", "1", "same0", "same1"] {
            store.put(name, b"old");
        }
        let _local = store.mount();
        for (index, script) in scripts.iter().enumerate() {
            let name = index.to_string();
            assert_eq!(fs::read(store.world.at(&name)).unwrap(), b"old");
            store.put(&name, b"old, new");
            assert!(!succeeds(&store, script, &name), "{store}: {script}");
            let backup = format!("{name}.bak");
            store.assert_has(&backup, "old, new");
            assert!(succeeds(&store, r#"rm "$0""#, &backup), "{store}");
            let unchanged = format!("same{index}");
            assert!(succeeds(&store, script, &unchanged), "{store}: {script}");
        }
    }
}

#[test]
fn a_version_is_spared_after_the_rename_of_its_directory() {
    for store in stores() {
        for name in ["known/d/f", "unknown/d/f", "own/d/f"] {
            store.put(name, b"old");
        }
        let _local = store.mount();
        let script = r#"mv "$0" "$0.old"; rm -r "$0.old""#;
        for dir in ["known", "unknown"] {
            let name = format!("{dir}/d/f");
            assert_eq!(fs::read(store.world.at(&name)).unwrap(), b"old");
            store.put(&name, b"old, new");
            assert!(succeeds(&store, r#"cat "$0""#, &name));
            await_a_second();
            if dir == "known" {
                store.world.fs(&["sync"], &format!("{dir}/d"));
            }
            assert!(!succeeds(&store, script, dir), "{store}: {dir}");
            store.assert_has(&format!("{dir}.old/d/f"), "old, new");
        }
        assert!(succeeds(&store, r#"cat "$0"; echo mine > "$0""#, "own/d/f"));
        assert!(succeeds(&store, script, "own"), "{store}");
    }
}

#[test]
fn a_file_that_another_program_of_the_mount_has_renamed_is_no_outside_version() {
    for store in stores() {
        store.put("one", b"one");
        store.put("other", b"other");
        let _local = store.mount();
        let at = |name| store.world.at(name);
        let _copies_fail = store.writes_back().then(|| {
            let denied = Fault::new(Effect::AccessDenied).on(Op::Put);
            store.world.server.inject(denied)
        });
        fs::read(at("one")).unwrap();
        assert!(succeeds(&store, r#"mv "$0" "${0%other}one""#, "other"));
        fs::remove_file(at("one")).unwrap();
    }
}

#[test]
fn a_file_that_was_not_read_is_removed_or_replaced_whatever_its_version() {
    for store in stores() {
        store.put("removed", b"old");
        store.put("replaced", b"old");
        let _local = store.mount();
        for name in ["removed", "replaced"] {
            assert!(store.world.at(name).exists());
            store.put(name, b"old, new");
        }
        await_a_second();
        fs::remove_file(store.world.at("removed")).unwrap();
        fs::write(store.world.at("replaced"), b"mine").unwrap();
        store.flush();
        assert_eq!(store.get("removed"), None);
        await_object(&store, "replaced", "mine");
    }
}
