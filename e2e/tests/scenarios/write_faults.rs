//! Files that cannot be written or uploaded: the error, its explanation, and the remedy.

use crate::{
    editing::refusal,
    store::Store,
    world::{BUCKET, World, eventually},
    writing::{BACK, PATIENCE, THROUGH, await_closed},
};
use forebay_testkit::{
    process::Forebay,
    s3::{Effect, Fault, Op},
};
use rustix::io::Errno;
use std::{
    fs::{self, File},
    io::Write as _,
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
};

/// Writes a file that the store does not take; returns the error of `fsync`.
pub(crate) fn fail_to_write(world: &World, name: &str, content: &str) -> Errno {
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(world.at(name))
        .unwrap();
    file.write_all(content.as_bytes()).unwrap();
    let errno = rustix::fs::fsync(file).unwrap_err();
    await_closed(&world.at(name));
    errno
}

#[test]
fn a_file_whose_close_has_failed_is_stored_when_the_store_takes_it() {
    let [store, _] = Store::both(THROUGH);
    store.put("run/old", b"");
    let mut local = store.mount();
    let world = &store.world;
    let denied = world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Put));
    for name in ["run/model", "run/taken", "junk"] {
        assert_eq!(fail_to_write(world, name, "ours"), Errno::ACCESS);
    }
    assert!(refusal(world, &["retry", "/run"]).contains("permission to put"));
    fs::remove_file(world.at("junk")).unwrap();
    store.put("run/taken", b"theirs");
    local.process.kill();
    drop(local);

    let _local = store.mount();
    assert_eq!(fs::read(world.at("run/model")).unwrap(), b"ours");
    let model = fs::metadata(world.at("run/model")).unwrap();
    assert_eq!(model.mode() & 0o777, 0o600);
    assert!(
        world
            .fs(&["stat"], "run/model")
            .contains("only workers have")
    );
    denied.lift();
    assert!(
        world
            .fs(&["retry", "--json"], "run")
            .contains(r#""stored":"/run""#)
    );
    store.assert_has("run/model", "ours");
    store.assert_has("run/taken", "theirs");
    let mut keys = store.keys().into_iter();
    let beside = keys.find(|key| key.starts_with("run/taken.conflict-"));
    store.assert_has(&beside.unwrap(), "ours");
    assert_eq!(store.get("junk"), None);
}

#[test]
fn unsent_files_are_listed_and_then_retried_or_discarded() {
    let [store, _] = Store::both(BACK);
    store.put("x/run/old", b"");
    let world = &store.world;
    let uri = |prefix: &str| format!("s3://{BUCKET}/{prefix}");
    let local = world.local_of("1GiB", &BACK, &[&format!("/own={}", uri("own"))]);
    let mount = || {
        let master = crate::releases::local_master(world);
        let command = Forebay::new("fs").unwrap().args(["--master", &master]);
        let command = command.args(["mount", "/x", &uri("x")]).args(BACK);
        let command = command.args(["--option", "copies=1"]);
        let command = command.s3(&world.server.endpoint, Some(&world.credentials));
        command.output().unwrap();
    };
    let deny = || {
        let denial = Fault::new(Effect::AccessDenied).on(Op::Put);
        world.server.inject(denial)
    };
    mount();
    let denied = deny();
    for (name, content) in [
        ("x/run/model", "ours"),
        ("x/run/taken", "ours"),
        ("x/run/_SUCCESS", ""),
        ("x/runner", "junk"),
    ] {
        fs::write(world.at(name), content).unwrap();
    }
    let unmount = world.fs_at_master(&["unmount", "--force", "/x"]);
    unmount.output().unwrap();
    eventually("they are set aside", 3 * PATIENCE, || {
        let unsent = fs::read_dir(world.dir.path().join("cache/unsent"));
        // Each has a directory and a record.
        unsent.is_ok_and(|entries| entries.count() == 2 * 4)
    });
    drop(denied);
    store.put("x/run/taken", b"theirs");

    mount();
    let problems = world.fs(&["problems"], "");
    assert_eq!(problems.matches(" unsent ").count(), 4, "{problems}");
    let denied = deny();
    let refused = refusal(world, &["retry", "/x/run"]);
    assert!(refused.contains("permission to put"), "{refused}");
    assert!(refusal(world, &["discard", "/x/run"]).contains("use -r"));
    denied.lift();
    let stored = world.fs(&["retry"], "x/run");
    assert!(stored.ends_with("stored /x/run/_SUCCESS\n"), "{stored}");
    assert_eq!(fs::read(world.at("x/run/model")).unwrap(), b"ours");
    store.assert_has("x/run/taken", "theirs");
    let mut keys = store.keys().into_iter();
    let beside = keys.find(|key| key.starts_with("x/run/taken.conflict-"));
    store.assert_has(&beside.unwrap(), "ours");

    assert_eq!(world.fs(&["discard"], "x/runner"), "discarded /x/runner\n");
    assert_eq!(store.get("x/runner"), None);
    let unsent = fs::read_dir(world.dir.path().join("cache/unsent"));
    assert_eq!(unsent.unwrap().count(), 0);
    assert!(local.stop().unwrap().success());
}

#[test]
fn dirty_files_that_fail_are_listed_until_they_are_stored_removed_or_discarded() {
    let [store, _] = Store::both(BACK);
    let _local = store.mount();
    let world = &store.world;
    let denied = world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Put));
    for name in ["stored", "removed", "discarded"] {
        fs::write(world.at(name), "acknowledged").unwrap();
    }
    let listed = || world.fs(&["problems"], "").matches("retrying").count();
    eventually("they are listed", PATIENCE, || listed() == 3);
    fs::remove_file(world.at("removed")).unwrap();
    eventually("it is discarded between two attempts", PATIENCE, || {
        world
            .fs_at_master(&["discard", "/discarded"])
            .output()
            .is_ok()
    });
    eventually("one is left", PATIENCE, || listed() == 1);
    denied.lift();
    store.flush();
    assert_eq!(store.keys(), ["stored"]);
    store.assert_has("stored", "acknowledged");
}

#[test]
fn dirty_files_outlast_expired_credentials() {
    let [store, _] = Store::both(BACK);
    let _local = store.mount();
    let world = &store.world;
    let expired = Fault::new(Effect::ExpiredToken).on(Op::Put);
    let expired = world.server.inject(expired);
    fs::write(world.at("file"), "acknowledged").unwrap();
    eventually("the remedy is listed", PATIENCE, || {
        world.fs(&["problems"], "").contains("renew them")
    });
    expired.lift();
    store.assert_has("file", "acknowledged");
}

#[test]
fn each_refusal_has_an_errno_that_programs_heed_and_a_reason() {
    let [store, _] = Store::both(THROUGH);
    let _local = store.mount_with(&["--option", "retries=1"]);
    let world = &store.world;
    for (effect, errno, reason) in [
        (Effect::ExpiredToken, Errno::ACCESS, "renew them"),
        (Effect::InvalidRequest, Errno::IO, "400 InvalidRequest"),
        (Effect::NoSuchBucket, Errno::IO, "no such bucket"),
        (Effect::InternalError, Errno::IO, "500 InternalError"),
        (Effect::SlowDown, Errno::IO, "503 SlowDown"),
    ] {
        let fault = world.server.inject(Fault::new(effect).on(Op::Put));
        let name = format!("{effect:?}");
        assert_eq!(fail_to_write(world, &name, "content"), errno, "{name}");
        eventually(reason, 3 * PATIENCE, || {
            world.fs(&["problems"], "").contains(reason)
        });
        fault.lift();
        world.fs(&["retry"], &name);
        store.assert_has(&name, "content");
    }
}

#[test]
fn a_flush_outlasts_the_last_failure_of_a_store() {
    let store = Store::bucket(BACK);
    let _local = store.mount();
    let last = Fault::new(Effect::AccessDenied).on(Op::Put).below("file");
    let last = store.world.server.inject(last.times(1));
    fs::write(store.world.at("file"), "content").unwrap();
    store.world.fs(&["flush"], "");
    assert_eq!(last.hits(), 1);
    assert_eq!(store.get("file").unwrap(), b"content");
}

#[test]
fn each_conflict_gets_a_copy_although_the_name_is_long_and_the_time_is_set() {
    let store = Store::bucket(THROUGH);
    let _local = store.mount();
    let name = "\u{e4}".repeat(127);
    for version in ["first", "second"] {
        let mut file = File::create(store.world.at(&name)).unwrap();
        file.write_all(version.as_bytes()).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        store.put(&name, format!("before the {version}").as_bytes());
        assert_eq!(rustix::fs::fsync(file), Err(Errno::STALE));
    }
    let contents = store.keys().into_iter().map(|key| store.get(&key).unwrap());
    let expected = ["first", "second", "before the second"].map(str::as_bytes);
    assert_eq!(contents.collect::<Vec<_>>(), expected);
}

#[test]
fn a_rename_of_a_directory_that_fails_midway_is_finished_or_undone_later() {
    let store = Store::bucket(THROUGH);
    let world = &store.world;
    for key in ["old/a", "old/b"] {
        store.put(key, key.as_bytes());
    }
    let _local = store.mount();
    let deny = |op, key| {
        let fault = Fault::new(Effect::AccessDenied).on(op).below(key);
        world.server.inject(fault)
    };
    let shown = || {
        let entries = fs::read_dir(world.at("")).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name());
        names.collect::<Vec<_>>()
    };

    let denials = [deny(Op::Put, "new/b"), deny(Op::Delete, "")];
    fs::rename(world.at("old"), world.at("new")).unwrap_err();
    assert!(store.get("new/a").is_some());
    assert_eq!(shown(), ["old"]);
    drop(denials);
    world.fs(&["flush"], "");
    assert_eq!(store.keys(), ["old/a", "old/b"]);

    let denial = deny(Op::Delete, "");
    fs::rename(world.at("old"), world.at("new")).unwrap();
    assert_eq!(shown(), ["new"]);
    drop(denial);
    world.fs(&["flush"], "");
    assert_eq!(store.keys(), ["new/", "new/a", "new/b"]);
}

#[test]
fn waiting_for_a_marker_fails_if_the_store_refuses_its_data() {
    let store = Store::bucket(BACK);
    let _local = store.mount();
    let world = &store.world;
    let denial = Fault::new(Effect::AccessDenied).on(Op::Put).below("part");
    let _denied = world.server.inject(denial);
    fs::write(world.at("part"), "data").unwrap();
    fs::write(world.at("_SUCCESS"), "").unwrap();
    assert!(refusal(world, &["flush", "/_SUCCESS"]).contains("permission to put"));
    assert!(store.keys().is_empty());
}
