//! A gateway and a mount in one process.

use super::{Gateway, OPTIONS};
use crate::{
    store::Store,
    world::{assert_same, eventually},
    writing::PATIENCE,
};
use forebay_testkit::interrupt::Entered;
use std::panic::{AssertUnwindSafe, catch_unwind};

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
