//! `forebay cache`.

use super::{Machine, refused};
use forebay_testkit::{
    process::Forebay,
    s3::{Effect, Fault, Op},
};
use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

fn remove(machine: &Machine) -> Forebay {
    machine
        .forebay("cache")
        .arg("rm")
        .arg(machine.world.mount_point())
}

#[test]
fn a_cache_is_listed_and_removed_once_it_is_unused() {
    let machine = Machine::new();
    machine.world.put("a", 1, 3 << 20);
    machine.mount(&[]).output().unwrap();
    fs::read(machine.world.at("a")).unwrap();
    let cache = machine.caches().remove(0);
    assert_eq!(
        cache["mount_point"],
        machine.world.mount_point().to_str().unwrap()
    );
    assert_eq!(cache["sources"][0], "s3://data");
    assert!(cache["bytes"].as_u64() >= Some(3 << 20), "{cache}");
    refused(remove(&machine), 1, "it is in use: run 'forebay umount");
    machine.umount().output().unwrap();
    remove(&machine).output().unwrap();
    assert!(!Path::new(cache["data_dir"].as_str().unwrap()).exists());
    assert!(machine.caches().is_empty());
    refused(
        remove(&machine),
        2,
        "is neither a cache nor the mount point of one",
    );
}

#[test]
fn dirty_files_and_files_of_the_user_are_never_removed() {
    let machine = Machine::new();
    let tier = format!("--tier=SSD={}:64MiB", machine.path("disk").display());
    let data_dir = format!("--data-dir={}", machine.path("state").display());
    let mount = || {
        machine
            .mount(&[&tier, &data_dir, "-o", "write=back"])
            .output()
            .unwrap()
    };
    mount();
    let held = Fault::new(Effect::Hold).on(Op::Put).below("result");
    let held = machine.world.server.inject(held);
    fs::write(machine.world.at("result"), "done").unwrap();
    machine.kill();
    refused(machine.umount(), 1, "the under store lacks 1 of the files");
    assert_eq!(machine.caches()[0]["dirty_files"], 1);
    refused(remove(&machine), 1, "the under store lacks 1 of its files");
    fs::rename(machine.path("disk"), machine.path("unplugged")).unwrap();
    refused(remove(&machine), 1, "is missing: mount that disk");
    fs::rename(machine.path("unplugged"), machine.path("disk")).unwrap();

    held.lift();
    mount();
    machine.umount().output().unwrap();
    assert_eq!(machine.world.stored("result").unwrap(), b"done");
    let mine = ["disk/notes", "disk/files/02/notes", "state/notes"].map(|it| machine.path(it));
    for path in &mine {
        fs::write(path, "mine").unwrap();
    }
    remove(&machine).output().unwrap();
    assert!(mine.iter().all(|path| path.exists()));
    let entries = |dir| fs::read_dir(machine.path(dir)).unwrap().count();
    assert_eq!(["disk", "disk/files", "state"].map(entries), [2, 1, 1]);
}

#[test]
fn scratch_files_keep_their_cache() {
    let machine = Machine::new();
    machine.mount(&["tmp=scratch:"]).output().unwrap();
    fs::write(machine.world.at("tmp/only"), "copy").unwrap();
    machine.umount().output().unwrap();
    refused(remove(&machine), 1, "it has scratch files");
}

#[test]
fn written_files_survive_emptying_the_cache_directory() {
    for was_read_only in [false, true] {
        let machine = Machine::new();
        if was_read_only {
            machine.mount(&[]).output().unwrap();
            machine.umount().output().unwrap();
        }
        let mount = || machine.mount(&["tmp=scratch:"]).output().unwrap();
        mount();
        fs::write(machine.world.at("tmp/only"), "copy").unwrap();
        machine.umount().output().unwrap();
        assert_eq!(machine.caches().len(), 1);
        let removed = fs::remove_dir_all(machine.path(".cache"));
        assert_eq!(removed.is_ok(), was_read_only);
        mount();
        assert_eq!(fs::read(machine.world.at("tmp/only")).unwrap(), b"copy");
    }
}

#[test]
fn private_files_of_a_bucket_keep_their_cache() {
    let machine = Machine::new();
    let mount = || machine.mount(&["-o", "write=through"]).output().unwrap();
    let key = machine.world.at("key");
    mount();
    fs::write(&key, "private").unwrap();
    fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).unwrap();
    machine.kill();
    machine.umount().run().unwrap();
    refused(remove(&machine), 1, "private");
    mount();
    machine.umount().output().unwrap();
    refused(remove(&machine), 1, "only it records that /key is private");
    mount();
    fs::remove_file(&key).unwrap();
    machine.umount().output().unwrap();
    remove(&machine).output().unwrap();
}
