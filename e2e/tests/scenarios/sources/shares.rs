//! Shares as they are in a cluster: the kubelet changes owners, and Forebay's user may not read everything.

use crate::{
    world::{BUCKET, World, eventually},
    writing::PATIENCE,
};
use forebay_testkit::{
    cache_nodes::{CacheNodes, Hardware},
    process::{Forebay, Local, forebay},
};
use std::{
    fs::{self, File, Permissions},
    io::{self, ErrorKind},
    os::unix::fs::{FileExt as _, PermissionsExt as _, chown, symlink},
    path::{Path, PathBuf},
};

const MIB: u64 = 1 << 20;

struct Share {
    local: Local,
    top: PathBuf,
    _world: World,
}

impl Share {
    /// Root cannot read what is not its own, as on NFS with `root_squash`.
    fn mount(fill: impl FnOnce(&Path), directory: &str, option: &str) -> Share {
        let world = World::new();
        let top = world.dir.path().join("share");
        fs::create_dir(&top).unwrap();
        fill(&top);
        let command = Forebay::at(
            "setpriv".as_ref(),
            "--bounding-set=-dac_override,-dac_read_search",
        )
        .arg(forebay().unwrap())
        .args(["local", "-o", option, "-o"])
        .arg(format!("claim_path={}", top.display()))
        .arg("--data-dir")
        .arg(world.dir.path().join("cache"));
        let uri = format!("pvc://nfs/{directory}");
        Share {
            local: Local::start(command, &world.mount_point(), [uri]).unwrap(),
            top,
            _world: world,
        }
    }

    fn at(&self, path: &str) -> PathBuf {
        self.local.mount_point.join(path)
    }

    fn fs(&self, command: &str) -> String {
        let command = Forebay::new("fs").unwrap().arg(command).arg(self.at(""));
        String::from_utf8(command.run().unwrap().stdout).unwrap()
    }
}

fn with_tokens(top: &Path) {
    let tokens = File::create(top.join("tokens")).unwrap();
    tokens.set_len(512 * MIB).unwrap();
    for (byte, at) in [(1, 100 * MIB), (2, 300 * MIB), (3, 500 * MIB)] {
        tokens.write_all_at(&[byte], at).unwrap();
    }
}

fn byte_at(file: &File, offset: u64) -> io::Result<u8> {
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).map(|()| byte[0])
}

/// What the kubelet does to each file for the `fsGroup` of a pod.
fn as_kubelet(path: &Path) {
    chown(path, None, Some(0)).unwrap();
    fs::set_permissions(path, fs::metadata(path).unwrap().permissions()).unwrap();
}

/// As `cp -p` from a file of the same size and time.
fn overwrite(path: &Path, offsets: &[u64]) {
    let file = File::options().write(true).open(path).unwrap();
    let modified = file.metadata().unwrap().modified().unwrap();
    for offset in offsets {
        file.write_all_at(&[9], *offset).unwrap();
    }
    file.set_modified(modified).unwrap();
}

fn close_to_others(path: &Path, mode: u32) {
    chown(path, Some(1000), Some(1000)).expect("this test needs root");
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

#[test]
fn a_reader_outlives_a_chown_but_no_overwrite_that_keeps_the_time() {
    let share = Share::mount(with_tokens, "", "sync=1h");
    let file = File::open(share.at("tokens")).unwrap();
    assert_eq!(byte_at(&file, 100 * MIB).unwrap(), 1);
    as_kubelet(&share.top.join("tokens"));
    assert_eq!(byte_at(&file, 300 * MIB).unwrap(), 2);
    as_kubelet(&share.top.join("tokens"));
    assert_eq!(byte_at(&file, 400 * MIB).unwrap(), 0);

    overwrite(&share.top.join("tokens"), &[100 * MIB, 500 * MIB]);
    let refusal = byte_at(&file, 500 * MIB).unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::StaleNetworkFileHandle);
    let file = File::open(share.at("tokens")).unwrap();
    assert_eq!(byte_at(&file, 100 * MIB).unwrap(), 9);
}

#[test]
fn each_node_compares_what_its_own_readers_have_seen() {
    let world = World::new();
    let top = world.dir.path().join("share");
    fs::create_dir(&top).unwrap();
    with_tokens(&top);
    let store = (world.server.endpoint.as_str(), &world.credentials);
    let mut cache = CacheNodes::start(world.dir.path(), store, BUCKET, &[]).unwrap();
    let mount = ["mount", "/share", top.to_str().unwrap(), "-o", "sync=1h"];
    cache.command("fs", &mount).unwrap().output().unwrap();
    cache.join(2, &Hardware::disk(2048 * MIB)).unwrap();
    let files = [0, 1].map(|node| File::open(cache.nodes[node].at("share/tokens")).unwrap());
    for file in &files {
        assert_eq!(byte_at(file, 100 * MIB).unwrap(), 1);
    }
    as_kubelet(&top.join("tokens"));
    for file in &files {
        assert_eq!(byte_at(file, 300 * MIB).unwrap(), 2);
    }
    assert_eq!(byte_at(&files[1], 200 * MIB).unwrap(), 0);
    overwrite(&top.join("tokens"), &[200 * MIB, 500 * MIB]);
    assert_eq!(byte_at(&files[0], 500 * MIB).unwrap(), 9);
    let refusal = byte_at(&files[1], 500 * MIB).unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::StaleNetworkFileHandle);
}

#[test]
fn a_frozen_mount_skips_lost_and_found_and_names_a_chown() {
    let fill = |top: &Path| {
        with_tokens(top);
        fs::create_dir(top.join("lost+found")).unwrap();
        close_to_others(&top.join("lost+found"), 0o700);
    };
    let share = Share::mount(fill, "", "frozen=v1");
    let refusal = fs::read_dir(share.at("lost+found")).unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::PermissionDenied);
    let file = File::open(share.at("tokens")).unwrap();
    as_kubelet(&share.top.join("tokens"));
    byte_at(&file, 300 * MIB).unwrap_err();
    let problems = share.fs("problems");
    assert!(problems.contains("chown and chmod"), "{problems}");
}

#[test]
fn a_file_that_forebay_may_not_read_does_not_open() {
    let fill = |top: &Path| {
        for (name, size) in [("small", 10), ("large", 8 * MIB)] {
            fs::write(top.join(name), vec![1; size as usize]).unwrap();
            close_to_others(&top.join(name), 0o600);
        }
    };
    let share = Share::mount(fill, "", "sync=1h");
    for name in ["small", "large"] {
        let refusal = File::open(share.at(name)).unwrap_err();
        assert_eq!(refusal.kind(), ErrorKind::PermissionDenied);
        eventually("the log names the file", PATIENCE, || {
            share
                .local
                .process
                .stderr()
                .contains(&format!("share/{name}"))
        });
        fs::set_permissions(share.top.join(name), Permissions::from_mode(0o644)).unwrap();
        assert_eq!(fs::read(share.at(name)).unwrap()[0], 1);
    }
}

#[test]
fn the_log_names_a_link_that_leaves_the_directory() {
    let fill = |top: &Path| {
        fs::create_dir(top.join("snapshot")).unwrap();
        fs::write(top.join("blob"), "weights").unwrap();
        symlink("../blob", top.join("snapshot/model")).unwrap();
    };
    let share = Share::mount(fill, "snapshot", "sync=1h");
    assert!(super::names(&share.at("")).is_empty());
    eventually("the log names it", PATIENCE, || {
        share.local.process.stderr().contains("snapshot/model")
    });
}
