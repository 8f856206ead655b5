//! A gateway and a mount in one process.

use super::{Gateway, OPTIONS};
use crate::{
    store::Store,
    world::{assert_same, eventually},
    writing::{BACK, PATIENCE},
};
use forebay_testkit::{
    interrupt::Entered,
    s3::{Effect, Fault, Op},
};
use std::{
    fs::{self, DirBuilder, Permissions},
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
};

#[test]
fn a_mount_beside_the_gateway_gives_freed_files_back() {
    let store = Store::bucket(OPTIONS);
    let mount_point = store.world.mount_point();
    let _entered = Entered::mount(&mount_point);
    let content = store.world.put("box/a", 1, 3 << 20);
    let mut gateway = Gateway::start(store, &[mount_point.to_str().unwrap()]);
    let world = &gateway.store.world;
    let freed = catch_unwind(AssertUnwindSafe(|| {
        for _ in 0..2 {
            assert_same(&world.at("box/a"), &content);
        }
        world.fs(&["free"], "");
        eventually("the tier is empty", PATIENCE, || {
            let tier = walkdir::WalkDir::new(world.dir.path().join("cache"));
            let mut files = tier.into_iter().flatten();
            !files.any(|file| file.metadata().is_ok_and(|it| it.len() == 3 << 20))
        });
    }));
    gateway.process.terminate().unwrap();
    assert!(freed.is_ok());
}

#[test]
fn private_files_and_directories_stay_private_when_a_client_replaces_objects() {
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    for store in Store::both(OPTIONS) {
        let mount_point = store.world.mount_point();
        let _entered = Entered::mount(&mount_point);
        let mut gateway = Gateway::start(store, &[mount_point.to_str().unwrap()]);
        let file = mount_point.join("box/private");
        let kept = catch_unwind(AssertUnwindSafe(|| {
            fs::write(&file, "old").unwrap();
            fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
            gateway.put("box/private", b"new").ok();
            eventually("the mount has the new content", PATIENCE, || {
                fs::read(&file).is_ok_and(|content| content == b"new")
            });
            assert_eq!(mode(&file), 0o600, "{}", gateway.store);
            if gateway.store.is_directory {
                assert_eq!(mode(&gateway.store.path("box/private")), 0o600);
            }

            let dir = mount_point.join("box/closed");
            DirBuilder::new().mode(0o700).create(&dir).unwrap();
            fs::write(dir.join("old"), "old").unwrap();
            gateway.delete("box/closed/old").ok();
            gateway.put("box/closed/new", b"new").ok();
            eventually("the mount has the new file", PATIENCE, || {
                dir.join("new").exists()
            });
            assert_eq!(mode(&dir), 0o700, "{}", gateway.store);
            gateway.delete("box/closed/new").ok();
            gateway.delete("box/closed/").ok();
            assert_eq!(gateway.list("box", &[]), ["private"]);
        }));
        gateway.process.terminate().unwrap();
        assert!(kept.is_ok());
    }
}

#[test]
fn a_listing_lacks_removed_files_that_the_bucket_still_has() {
    let store = Store::bucket(BACK);
    let mount_point = store.world.mount_point();
    let _entered = Entered::mount(&mount_point);
    for key in ["box/a", "box/b", "box/c"] {
        store.put(key, b"content");
    }
    let mut gateway = Gateway::start(store, &[mount_point.to_str().unwrap()]);
    let denial = Fault::new(Effect::AccessDenied).on(Op::Delete);
    let denied = gateway.store.world.server.inject(denial);
    let listed = catch_unwind(AssertUnwindSafe(|| {
        fs::remove_file(mount_point.join("box/a")).unwrap();
        fs::remove_file(mount_point.join("box/c")).unwrap();
        assert_eq!(gateway.list("box", &[]), ["b"]);
        assert_eq!(gateway.store.keys().len(), 3);
    }));
    denied.lift();
    gateway.process.terminate().unwrap();
    assert!(listed.is_ok());
}
