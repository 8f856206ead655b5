//! The archives in `e2e/releases`.

use crate::world::World;
use forebay_testkit::process::{Forebay, forebay};
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

fn path(release: &str, name: &str) -> PathBuf {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("releases");
    releases.join(release).join(format!("{name}.tar.gz"))
}

fn tar(dir: &Path, args: &[&str], archive: &Path, members: &[&str]) {
    let mut tar = Command::new("tar");
    let tar = tar.args(args).arg(archive).args(members).current_dir(dir);
    assert!(tar.status().unwrap().success());
}

/// Packs files of a world that the program under test has written, unless its release has that archive already.
pub(crate) fn pack(world: &World, name: &str, members: &[&str]) {
    let version = Forebay::at(&forebay().unwrap(), "--version")
        .output()
        .unwrap();
    let (_, version) = version.trim().split_once(' ').unwrap();
    pack_as(version.rsplit_once('.').unwrap().0, world, name, members);
}

/// Like [`pack`], for a release whose program reports another version.
pub(super) fn pack_as(release: &str, world: &World, name: &str, members: &[&str]) {
    let archive = path(release, name);
    if archive.exists() {
        return;
    }
    fs::create_dir_all(archive.parent().unwrap()).unwrap();
    // Logs, configurations and the options of RocksDB describe the machine. Times must keep their nanoseconds.
    let args = [
        "--exclude=LOG*",
        "--exclude=OPTIONS-*",
        "--exclude=*.toml",
        "--exclude=*-[0-9].log",
        "--exclude=*.sock",
        "--format=posix",
        "--xattrs",
        "--sparse",
        "-czf",
    ];
    tar(world.dir.path(), &args, &archive, members);
}

/// A world with the files of an archive. Its bucket is empty.
pub(crate) fn unpack(release: &str, name: &str) -> World {
    let world = World::new();
    let args = ["--xattrs", "--no-same-owner", "-xzf"];
    tar(world.dir.path(), &args, &path(release, name), &[]);
    world
}
