//! Commands find their cluster from a path inside a mount.

use super::{Machine, refused};
use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt as _, symlink},
};

#[test]
fn put_mkdir_and_rm_take_paths_in_a_mount_and_the_mount_shows_the_result() {
    let machine = Machine::new();
    let world = &machine.world;
    machine.mount(&["-o", "write=through"]).output().unwrap();
    let source = machine.path("weights");
    for content in ["first", "and second"] {
        fs::write(&source, content).unwrap();
        world.fs(&["mkdir", "-p"], "run/1");
        assert!(world.at("run/1").is_dir());
        world.fs(&["put", source.to_str().unwrap()], "run/1");
        assert_eq!(
            fs::read_to_string(world.at("run/1/weights")).unwrap(),
            content
        );
    }
    symlink("run", world.at("latest")).unwrap();
    world.fs(&["rm", "-r"], "latest/");
    assert!(!world.at("latest").is_symlink());
    assert!(world.stored("run/1/weights").is_some());
    world.fs(&["rm", "-r"], "run");
    assert!(!world.at("run").exists());
    assert_eq!(world.stored("run/1/weights"), None);
    let outside = machine.forebay("fs").arg("rm").arg(&source);
    refused(outside, 2, "is not inside a Forebay mount");
}

#[test]
fn commands_for_the_cluster_take_a_path() {
    let machine = Machine::new();
    let point = machine.world.mount_point();
    machine.mount(&[]).output().unwrap();
    for (command, args) in [
        ("quorum", &["status"][..]),
        ("upgrade", &["status"]),
        ("release-lost", &[]),
    ] {
        machine
            .forebay(command)
            .args(args)
            .arg(&point)
            .output()
            .unwrap();
    }
    refused(
        machine.forebay("drain").arg("nowhere").arg(&point),
        1,
        "nowhere",
    );

    fs::create_dir(machine.path("store")).unwrap();
    let mount = |store| {
        machine
            .forebay("fs")
            .arg("mount")
            .arg(point.join("more"))
            .arg(machine.path(store))
    };
    refused(mount(""), 2, "contains its own mount point");
    refused(
        mount("store").args(["-o", "wirte=back"]),
        2,
        "did you mean 'write'?",
    );
    mount("store").output().unwrap();
    assert!(machine.world.fs(&["mounts"], "").contains("/more"));
    machine.world.fs(&["unmount"], "more");
    assert!(!machine.world.fs(&["mounts"], "").contains("/more"));
}

#[test]
fn a_mount_is_backed_up_and_restored() {
    let machine = Machine::new();
    let world = &machine.world;
    world.put_bytes("a", b"content");
    let mount = || machine.mount(&["-o", "write=through"]).output().unwrap();
    mount();
    let chmod = |mode| fs::set_permissions(world.at("a"), Permissions::from_mode(mode)).unwrap();
    chmod(0o600);
    let backup = machine.forebay("backup").arg(machine.path("backup"));
    backup.arg(world.mount_point()).output().unwrap();
    let restore = || machine.forebay("restore").arg(machine.path("backup"));
    refused(restore().arg(world.mount_point()), 2, "is in use");
    // A cache with a private file cannot be removed.
    chmod(0o644);
    machine.umount().output().unwrap();

    let config = machine.path("local.toml");
    fs::write(&config, "mount_point = '~/mnt'\n").unwrap();
    let by_config = format!("--config={}", config.display());
    for target in [world.mount_point().to_str().unwrap(), &by_config] {
        machine
            .forebay("cache")
            .arg("rm")
            .arg(world.mount_point())
            .output()
            .unwrap();
        restore().arg(target).output().unwrap();
        mount();
        assert_eq!(
            fs::metadata(world.at("a")).unwrap().permissions().mode() & 0o777,
            0o600
        );
        chmod(0o644);
        machine.umount().output().unwrap();
    }
}
