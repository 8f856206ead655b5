//! Quotas of mounts and directories.

use crate::{
    store::Store,
    world::{BUCKET, World, eventually},
    writing::{PATIENCE, THROUGH},
};
use forebay_testkit::s3::Backend;
use rustix::fs::{FallocateFlags, fallocate, statvfs};
use std::{
    fs::{self, File},
    io::{self, ErrorKind, Write},
    os::unix::fs::FileExt,
    path::Path,
};

const MIB: u64 = 1 << 20;

fn mib(count: usize) -> Vec<u8> {
    vec![7; count << 20]
}

#[track_caller]
fn assert_exceeds(result: io::Result<()>) {
    assert_eq!(result.unwrap_err().kind(), ErrorKind::QuotaExceeded);
}

/// Size and free space in MiB.
fn df(path: &Path) -> [u64; 2] {
    let stats = statvfs(path).unwrap();
    [stats.f_blocks, stats.f_bavail].map(|blocks| blocks * stats.f_frsize / MIB)
}

#[test]
fn a_full_quota_refuses_growth_and_loses_nothing() {
    for store in Store::all() {
        store.put("old", &mib(3));
        let _local = store.mount_with(&["--option", "quota=8MiB"]);
        let at = |path: &str| store.world.at(path);
        let mut file = File::create(at("new")).unwrap();
        file.write_all(&mib(5)).unwrap();
        assert_exceeds(file.write_all(b"x"));
        assert_exceeds(file.set_len(6 * MIB));
        assert_exceeds(fallocate(&file, FallocateFlags::empty(), 0, 6 * MIB).map_err(Into::into));
        assert_exceeds(fs::write(at("other"), "x"));
        eventually("df shows it", PATIENCE, || df(&at("")) == [8, 0]);
        // Neither needs more space.
        file.write_all_at(&mib(1), 0).unwrap();
        fs::write(at("old"), mib(3)).unwrap();
        // Deleted files make room at once.
        fs::remove_file(at("old")).unwrap();
        file.write_all(&mib(3)).unwrap();
        assert_exceeds(file.write_all(b"x"));
        drop(file);
        store.assert_has("new", mib(8));
    }
}

#[test]
fn directories_have_quotas_of_their_own() {
    for store in Store::both(THROUGH) {
        let _local = store.mount_with(&["--option", "quota=5MiB,a=2MiB,b=4MiB"]);
        let at = |path: &str| store.world.at(path);
        for directory in ["a/tmp", "b"] {
            fs::create_dir_all(at(directory)).unwrap();
        }
        fs::write(at("a/tmp/model"), mib(1)).unwrap();
        // The files of a renamed directory count once.
        fs::rename(at("a/tmp"), at("a/final")).unwrap();
        let more = File::create(at("a/more")).unwrap();
        assert_exceeds(more.set_len(MIB + 1));
        more.set_len(MIB).unwrap();
        drop(more);
        eventually(
            "df shows the quota with the least free space",
            PATIENCE,
            || ["a", "a/final/model", "b"].map(|path| df(&at(path))) == [[2, 0], [2, 0], [5, 3]],
        );
        fs::write(at("b/model"), mib(3)).unwrap();
        assert_exceeds(fs::write(at("b/more"), "x"));
    }
}

#[test]
fn only_present_objects_of_the_mount_count() {
    let world = World::new();
    world.put("outer/old/expired", 1, MIB);
    world.put("inner/large", 2, 9 * MIB);
    let options = [&THROUGH[..], &["--option", "quota=2MiB"]].concat();
    let _local = world.local_of(
        "1GiB",
        &options,
        &["/=s3://data/outer", "/in=s3://data/inner"],
    );
    let file = File::create(world.at("new")).unwrap();
    file.set_len(MIB).unwrap();
    assert_exceeds(file.set_len(2 * MIB));
    world.store.delete(BUCKET, "outer/old/expired").unwrap();
    eventually("its space is free", PATIENCE, || {
        file.set_len(2 * MIB).is_ok()
    });
}
