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

/// Each case has its own process, because the probe for checksums after 128 MiB would add requests.
fn assert_aborted(
    change: impl FnOnce(&Store, &File),
    expected: impl FnOnce(&[u8]) -> Option<Vec<u8>>,
) {
    let [store, _] = Store::both(THROUGH);
    let _local = store.mount();
    let bytes = noise(1, SIZE);
    change(&store, &start(&store, "file", &bytes));
    match expected(&bytes) {
        Some(expected) => store.assert_has("file", expected),
        None => assert_eq!(store.get("file"), None),
    }
    eventually("it is aborted", PATIENCE, || {
        store.world.server.stats().delete == 1
    });
}

#[test]
fn parts_that_became_wrong_are_aborted() {
    assert_aborted(
        |_, file| file.write_all_at(b"late", 0).unwrap(),
        |bytes| Some([b"late", &bytes[4..]].concat()),
    );
    assert_aborted(
        |_, file| {
            file.set_len(4).unwrap();
            file.set_len(SIZE as u64).unwrap();
        },
        |bytes| Some([&bytes[..4], &vec![0; SIZE - 4]].concat()),
    );
    let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    assert_aborted(
        |_, file| fallocate(file, punch, 0, 4).unwrap(),
        |bytes| Some([&[0; 4], &bytes[4..]].concat()),
    );
    assert_aborted(
        |store, _| fs::remove_file(store.world.at("file")).unwrap(),
        |_| None,
    );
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
