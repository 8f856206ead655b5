//! Small files that are filled at the same time share writes of the index.

use crate::fixture::{Fixture, MIB, check, content, fast, id};
use forebay_cache::{Error, PageWriter, Store};
use forebay_types::MountId;
use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering::SeqCst},
};

/// Starts to fill small files at the same time.
fn small_writers(store: &Arc<Store>, inos: Range<u64>) -> Vec<(u64, PageWriter)> {
    let writers = inos.map(|ino| {
        let file = store.get_or_create(id(ino), MountId(1), 10).unwrap();
        (ino, store.writer(&file, 0..10).unwrap())
    });
    writers.collect()
}

fn finish((ino, mut writer): (u64, PageWriter)) -> Result<(), Error> {
    writer.write(&content(id(ino), 0..10))
}

#[test]
fn small_files_share_writes_of_the_index_and_none_is_left_out() {
    let fixture = Fixture::new(&fast(), 64 * MIB);
    let store = fixture.open();
    let writers = small_writers(&store, 0..100);
    writers.into_iter().try_for_each(finish).unwrap();
    assert_eq!((fixture.kv.writes.load(SeqCst), fixture.rows()), (2, 200));

    let mut writers = small_writers(&store, 100..104);
    finish(writers.remove(0)).unwrap();
    store.free(id(100));
    store.maintain();
    assert_eq!(fixture.rows(), 200, "its deletion did not overtake it");
    finish(writers.remove(0)).unwrap();
    store.maintain();
    assert_eq!(fixture.rows(), 202, "it does not wait for slow fills");

    finish(writers.remove(0)).unwrap();
    fixture.kv.broken.store(true, SeqCst);
    assert!(matches!(finish(writers.remove(0)), Err(Error::Index(_))));
    fixture.kv.broken.store(false, SeqCst);
    drop(store);
    let store = fixture.open();
    assert_eq!(check(&store, &store.get(id(102)).unwrap()), [0]);
    assert!(store.get(id(103)).is_none());
}
