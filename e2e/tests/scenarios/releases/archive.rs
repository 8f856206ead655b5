//! The archives in `e2e/releases`.

use crate::world::World;
use forebay_testkit::process::{Forebay, forebay};
use rustix::thread::{UnshareFlags, unshare_unsafe};
use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
    process::Command,
};

/// A line for each archive, with the endpoint of its bucket.
const ENDPOINTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/releases/endpoints.txt");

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
    let mut endpoints = File::options().append(true).open(ENDPOINTS).unwrap();
    writeln!(endpoints, "{release}/{name} {}", world.server.endpoint).unwrap();
}

/// A world with the files of an archive. Its bucket is empty, and on another endpoint.
pub(crate) fn unpack(release: &str, name: &str) -> World {
    extract(release, name, World::new())
}

/// Like [`unpack`], with the endpoint of the archive: any other is another store. Moves this thread to a new network
/// namespace, where that port is free.
pub(super) fn revive(release: &str, name: &str) -> World {
    #[expect(unsafe_code, reason = "rustix has no safe call for it")]
    // SAFETY: the thread keeps its table of descriptors.
    unsafe { unshare_unsafe(UnshareFlags::NEWNET) }.unwrap();
    let up = Command::new("ip")
        .args(["link", "set", "lo", "up"])
        .status();
    assert!(up.unwrap().success());
    let endpoints = fs::read_to_string(ENDPOINTS).unwrap();
    let prefix = format!("{release}/{name} http://");
    let address = endpoints.lines().find_map(|it| it.strip_prefix(&prefix));
    let address = address.unwrap().parse().unwrap();
    extract(release, name, World::with_address(address))
}

fn extract(release: &str, name: &str, world: World) -> World {
    let args = ["--xattrs", "--no-same-owner", "-xzf"];
    tar(world.dir.path(), &args, &path(release, name), &[]);
    world
}
