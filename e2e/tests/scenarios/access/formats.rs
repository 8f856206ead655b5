//! Every version reads the data directories of all released ones. `UPDATE_FORMATS=1` adds those of this
//! version to `e2e/formats`.

use super::{Scene, node, tickets::mkdir};
use crate::world::World;
use forebay_types::Code;
use std::{fs, path::Path, process::Command};

fn tar(dir: &Path, mode: &str, archive: &Path, more: &[&str]) {
    let status = Command::new("tar")
        .arg(mode)
        .arg(archive)
        .args(more)
        .current_dir(dir)
        .status();
    assert!(status.unwrap().success());
}

/// A worker with a cached file, and a master with state in its tables and more in its journal only.
fn create(archive: &Path) {
    let (mut scene, _, victim) = Scene::with_two_volumes();
    let worker = scene.start_worker("victim");
    let file = scene.open(&victim, "/ml/data/other/secret").unwrap();
    scene.read(node("victim"), &worker, &file).unwrap();
    for process in scene.cluster.processes.iter_mut().rev() {
        assert!(process.terminate().unwrap().success());
    }
    let mut scene = Scene::within(scene.world);
    let victim = scene.connect(node("victim"));
    let dir = scene.resolve(&victim, "/ml/data/other").unwrap();
    scene.apply(&victim, mkdir(dir, "journaled")).unwrap();
    scene.cluster.processes[0].kill();
    // The logs and options of RocksDB describe the machine.
    let content = [
        "--exclude=LOG*",
        "--exclude=OPTIONS-*",
        "master",
        "victim",
        "victim-cache",
    ];
    tar(scene.world.dir.path(), "-czf", archive, &content);
}

#[test]
fn data_directories_of_released_versions_are_read() {
    let formats = Path::new(env!("CARGO_MANIFEST_DIR")).join("formats");
    let current = formats.join(concat!(env!("CARGO_PKG_VERSION"), ".tar.gz"));
    if std::env::var_os("UPDATE_FORMATS").is_some() && !current.exists() {
        create(&current);
    }
    assert!(current.exists(), "run this test with UPDATE_FORMATS=1");
    for archive in fs::read_dir(formats).unwrap() {
        // The under store no longer exists: all answers come from the directories.
        let world = World::new();
        tar(world.dir.path(), "-xzf", &archive.unwrap().path(), &[]);
        let mut scene = Scene::within(world);
        let worker = scene.cluster.start_worker("victim", "32MiB").unwrap();
        let victim = scene.connect(node("victim"));
        scene.resolve(&victim, "/ml/data/other/journaled").unwrap();
        assert_eq!(
            scene.resolve(&victim, "/ml/data/own"),
            Err(Code::PermissionDenied)
        );
        let file = scene.open(&victim, "/ml/data/other/secret").unwrap();
        assert_eq!(
            scene.read(node("victim"), &worker, &file).unwrap(),
            b"secret"
        );
    }
}
