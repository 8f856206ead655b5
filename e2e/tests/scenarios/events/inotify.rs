use super::{SOON, await_size, await_status, tree};
use crate::{
    store::Store,
    world::eventually,
    writing::{BACK, THROUGH},
};
use std::{
    fs,
    io::Write,
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::Path,
    process::Command,
};

/// Runs each command in `changed`, and waits until `following` shows the same tree.
pub(super) fn follow(changed: &Path, following: &[&Path], commands: &[&str]) {
    for command in std::iter::once(&"true").chain(commands) {
        let status = Command::new("sh")
            .args(["-ec", command])
            .current_dir(changed)
            .status();
        assert!(status.unwrap().success(), "{command}");
        let expected = tree(changed);
        eventually(command, SOON, || {
            following.iter().all(|mount| tree(mount) == expected)
        });
    }
}

pub(super) const CHANGES: [&str; 9] = [
    "echo 1 >file",
    "echo 2 >>file",
    "mkdir -p a/b/c empty; echo 1 >a/b/c/deep",
    "mv file 'a/b/a b+%41'",
    "mv a z",
    "echo 123 >z/b/c/deep",
    "mkdir -p new/b/c; echo 1 >new/b/c/other; mv z old; mv new z",
    "rm z/b/c/other; rmdir empty",
    "rm -r old",
];

#[test]
fn a_mount_follows_its_directory() {
    let [_, store] = Store::both(["--option", "events=inotify", "--option", "sync=never"]);
    let local = store.mount();
    await_status(&local.mount_point, "state", "healthy", SOON);
    follow(&store.path(""), &[&local.mount_point], &CHANGES);
    let mut still_open = fs::File::create(store.path("log")).unwrap();
    for size in 1..3 {
        still_open.write_all(b"x").unwrap();
        await_size(&store.world.at("log"), Some(size));
    }
}

#[test]
fn the_events_of_a_mounts_own_writes_change_nothing() {
    for mode in [THROUGH, BACK] {
        let [_, store] = Store::both(mode);
        let local = store.mount_with(&["--option", "events=inotify"]);
        await_status(&local.mount_point, "state", "healthy", SOON);
        let path = store.world.at("own");
        let mut file = fs::File::options()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&path)
            .unwrap();
        let ino = file.metadata().unwrap().ino();
        // Earlier events are compared while later versions are stored.
        for _ in 0..300 {
            file.write_all(b"x").unwrap();
            file.sync_all().unwrap();
        }
        follow(&local.mount_point, &[&store.path("")], &CHANGES);
        follow(
            &store.path(""),
            &[&local.mount_point],
            &["echo 1 >z/b/c/outside"],
        );
        let found = fs::metadata(path).unwrap();
        assert_eq!(
            (found.ino(), found.len(), found.mode() & 0o777),
            (ino, 300, 0o600)
        );
    }
}
