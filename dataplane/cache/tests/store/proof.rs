//! Cached bytes belong to one version of one object, whatever becomes of their id.

use crate::fixture::{Fixture, MIB, fast, fill, id, put, reference};
use forebay_cache::{Error, Store};
use forebay_types::{FileRef, Ino, MountId};
use std::sync::Arc;

fn cat() -> FileRef {
    reference(5, "cat", 100)
}

/// Returns whether it was cached already.
fn read(store: &Arc<Store>, reference: &FileRef) -> bool {
    let file = store.get_proven_or_create(reference).unwrap();
    store.describe(&file, reference, 1);
    let was_cached = file.is_whole();
    if !was_cached {
        fill(store, &file, 0..1).unwrap();
    }
    was_cached
}

#[test]
fn another_key_version_or_mount_is_fetched_after_a_restart_or_a_new_registration() {
    let mut newer = cat();
    newer.fingerprint.etag.push('2');
    let foreign = FileRef {
        mount: MountId(2),
        ..cat()
    };
    for asked in [cat(), reference(5, "dog", 100), newer, foreign] {
        for restarts in [false, true] {
            let fixture = Fixture::new(&fast(), 10 * MIB);
            let mut store = fixture.open();
            read(&store, &cat());
            store.doubt_ids();
            if restarts {
                drop(store);
                store = fixture.open();
            }
            assert_eq!(read(&store, &asked), asked == cat(), "{asked:?}");
        }
    }
}

#[test]
fn a_rename_is_followed_under_the_same_registration() {
    let fixture = Fixture::new(&fast(), 10 * MIB);
    let (store, renamed) = (fixture.open(), reference(5, "renamed", 100));
    read(&store, &cat());
    assert!(read(&store, &renamed));
    store.doubt_ids();
    assert!(read(&store, &renamed));
}

#[test]
fn a_new_registration_keeps_what_cannot_be_another_file() {
    let object = |key, etag: &str| {
        let mut object = reference(5, key, 100);
        object.fingerprint.etag.push_str(etag);
        object
    };
    for (key, etag, inherited_below, is_kept) in [
        ("renamed", "1", 0, true),
        ("cat", "moved", 6, true),
        ("cat", "moved", 5, false),
        ("dog", "2", 6, false),
    ] {
        let fixture = Fixture::new(&fast(), 10 * MIB);
        let store = fixture.open();
        read(&store, &object("cat", "1"));
        store.doubt_ids();
        store.set_inherited_below(Ino(inherited_below));
        assert_eq!(read(&store, &object(key, etag)), is_kept, "{key} {etag}");
    }
}

#[test]
fn a_file_with_readers_is_not_served_as_another() {
    let fixture = Fixture::new(&fast(), 10 * MIB);
    let store = fixture.open();
    read(&store, &cat());
    let _reader = store.lease(&store.get(id(5)).unwrap());
    store.doubt_ids();
    let dog = store.get_proven_or_create(&reference(5, "dog", 100));
    assert!(matches!(dog, Err(Error::Busy(_))));
}

#[test]
fn content_without_proof_is_served_until_a_restore() {
    for (first_ino, is_served) in [(0, true), (6, false)] {
        let fixture = Fixture::new(&fast(), 10 * MIB);
        let store = fixture.open();
        put(&store, id(5), 100).unwrap();
        store.set_first_ino(Ino(first_ino));
        assert_eq!(read(&store, &cat()), is_served);
    }
}
