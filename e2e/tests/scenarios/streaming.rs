//! Large files are uploaded while they are written.

use crate::{
    store::Store,
    world::eventually,
    writing::{PATIENCE, THROUGH, noise},
};
use forebay_testkit::s3::{Effect, Fault, Op};
use rustix::fs::{FallocateFlags, fallocate};
use std::{
    fs::{self, File},
    io::Write,
    os::unix::fs::FileExt,
};

/// Two parts and a rest.
const SIZE: usize = 33 << 20;

/// Writes a file, and waits until the bucket has got the requests for the upload and its two whole parts.
fn start(store: &Store, name: &str, bytes: &[u8]) -> File {
    let before = store.world.server.stats();
    let mut file = File::create(store.world.at(name)).unwrap();
    file.write_all(bytes).unwrap();
    eventually("parts are uploaded before close", PATIENCE, || {
        (store.world.server.stats() - before).put == 3
    });
    assert_eq!(store.get(name), None);
    file
}

#[test]
fn close_uploads_only_the_rest_of_a_large_file() {
    let [store, _] = Store::both(THROUGH);
    let _local = store.mount();
    let bytes = noise(1, SIZE);
    drop(start(&store, "model", &bytes));
    store.assert_has("model", bytes);
    // The last part, and the completion.
    assert_eq!(store.world.server.stats().put, 3 + 2);
}

#[test]
fn parts_that_became_wrong_are_aborted() {
    let [store, _] = Store::both(THROUGH);
    let _local = store.mount();
    let bytes = noise(1, SIZE);

    let file = start(&store, "header", &bytes);
    file.write_all_at(b"late", 0).unwrap();
    drop(file);
    store.assert_has("header", [b"late", &bytes[4..]].concat());

    let file = start(&store, "truncated", &bytes);
    file.set_len(4).unwrap();
    file.set_len(SIZE as u64).unwrap();
    drop(file);
    store.assert_has("truncated", [&bytes[..4], &vec![0; SIZE - 4]].concat());

    let file = start(&store, "hole", &bytes);
    fallocate(
        &file,
        FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
        0,
        4,
    )
    .unwrap();
    drop(file);
    store.assert_has("hole", [&[0; 4], &bytes[4..]].concat());

    let file = start(&store, "removed", &bytes);
    fs::remove_file(store.world.at("removed")).unwrap();
    drop(file);
    assert_eq!(store.get("removed"), None);
    eventually("all are aborted", PATIENCE, || {
        store.world.server.stats().delete == 4
    });
}

#[test]
fn a_failed_part_is_no_error_for_the_writer() {
    let [store, _] = Store::both(THROUGH);
    let _local = store.mount();
    let (server, bytes) = (&store.world.server, noise(1, 50 << 20));
    let mut file = start(&store, "model", &bytes[..SIZE]);
    let denied = server.inject(Fault::new(Effect::AccessDenied).on(Op::Put));
    file.write_all(&bytes[SIZE..]).unwrap();
    eventually("it is aborted", PATIENCE, || server.stats().delete == 1);
    denied.lift();
    file.sync_all().unwrap();
    store.assert_has("model", bytes);
}

#[test]
fn the_next_start_aborts_the_upload_of_a_killed_process() {
    let [store, _] = Store::both(THROUGH);
    let mut local = store.mount();
    let bytes = noise(1, SIZE);
    start(&store, "complete", &bytes).sync_all().unwrap();
    let file = start(&store, "killed", &bytes);
    local.process.kill();
    drop((file, local));
    assert_eq!(store.world.server.incomplete_uploads(), 1);
    let _local = store.mount();
    eventually("it is aborted", PATIENCE, || {
        store.world.server.incomplete_uploads() == 0
    });
    assert_eq!(store.keys(), ["complete"]);
}
