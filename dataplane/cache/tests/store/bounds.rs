//! Many files, tiny ones and huge ones.

use crate::fixture::{Fixture, MIB, check, fast, files, fill, id, put, reference};
use forebay_cache::{Error, PolicyKind, Store, policy};
use forebay_types::{MountId, Proof, page::EXTENT_SIZE};
use std::{sync::Arc, thread};

fn fixture(quota: u64) -> Fixture {
    let mut fixture = Fixture::new(&fast(), quota);
    (fixture.config.high_watermark, fixture.config.low_watermark) = (0.95, 0.9);
    fixture
}

fn unloaded(fixture: &Fixture, memory: u64) -> Arc<Store> {
    Store::unloaded(
        fixture.config.clone(),
        fixture.kv.clone(),
        Arc::new(|| policy::new(PolicyKind::Steady)),
        memory,
    )
    .unwrap()
}

fn open(fixture: &Fixture, memory: u64) -> Arc<Store> {
    let store = unloaded(fixture, memory);
    store.load(|_| true).unwrap();
    store
}

fn add_tiny(store: &Arc<Store>, inos: std::ops::Range<u64>) {
    for ino in inos {
        put(store, id(ino), 100).unwrap();
        if store.needs_maintenance() {
            store.maintain();
        }
    }
    store.maintain();
}

#[test]
fn files_that_are_read_ahead_wait_for_their_reader() {
    const AHEAD: u64 = 64;
    let fixture = fixture(2 * MIB);
    let store = open(&fixture, u64::MAX);
    let mut missed = 0;
    for ino in 0..2000 {
        store.expect_reader(&put(&store, id(ino), 100).unwrap());
        match ino.checked_sub(AHEAD).map(|read| store.get(id(read))) {
            Some(Some(file)) => store.record_use(&file),
            Some(None) => missed += 1,
            None => {}
        }
        if store.needs_maintenance() {
            store.maintain();
        }
    }
    assert!(store.tiers()[0].files <= 512);
    assert_eq!(missed, 0);
}

#[test]
fn an_idle_file_takes_less_than_100_bytes() {
    let fixture = fixture(60 * MIB);
    let store = open(&fixture, u64::MAX);
    add_tiny(&store, 0..1000);
    let before = store.memory();
    add_tiny(&store, 1000..11_000);
    assert!(
        store.memory() - before <= 100 * 10_000,
        "{}",
        store.memory() - before
    );
    for file in files(&store) {
        assert_eq!(check(&store, &file), [0]);
    }
    assert_eq!(store.free_mounts(|_| true), (11_000, 1_100_000));
    assert_eq!((store.memory(), fixture.rows()), (0, 0));
}

#[test]
fn memory_limits_the_files_also_at_a_start_but_pins_stay() {
    let fixture = fixture(60 * MIB);
    let store = open(&fixture, 400_000);
    add_tiny(&store, 0..8000);
    store.set_pinned(id(7999), true).unwrap();
    let tier = &store.tiers()[0];
    assert!(
        (2500..4000).contains(&tier.files) && store.memory() <= 400_000,
        "{tier:?}"
    );
    assert!(
        tier.bound
            .as_ref()
            .unwrap()
            .remedy
            .starts_with("give the worker 5 times"),
        "{tier:?}"
    );
    drop(store);
    let store = open(&fixture, 200_000);
    assert!(store.memory() <= 201_000 && store.get(id(7999)).unwrap().is_pinned());
    let on_disk = (0..8000)
        .filter(|ino| fixture.path(0, id(*ino)).exists())
        .count();
    assert_eq!(
        (store.tiers()[0].files, fixture.rows()),
        (on_disk as u64, 2 * on_disk + 1)
    );
}

#[test]
fn a_file_is_refused_when_pins_take_all_memory() {
    let fixture = fixture(60 * MIB);
    let store = open(&fixture, 50_000);
    let pinned = (0..2000).try_for_each(|ino| {
        store.maintain();
        put(&store, id(ino), 100)?;
        store.set_pinned(id(ino), true)
    });
    assert!(matches!(pinned, Err(Error::NoMemory)));
}

#[test]
fn tiny_files_count_as_whole_blocks() {
    let fixture = fixture(MIB);
    let store = open(&fixture, u64::MAX);
    add_tiny(&store, 0..1000);
    let tier = &store.tiers()[0];
    assert!(
        (228..=244).contains(&tier.files) && tier.bound.as_ref().unwrap().cause.contains("block"),
        "{tier:?}"
    );
}

#[test]
fn files_are_read_freed_and_replaced_while_the_index_is_loaded() {
    let fixture = fixture(60 * MIB);
    add_tiny(&open(&fixture, u64::MAX), 0..3000);
    let store = unloaded(&fixture, u64::MAX);
    let change = |ino| {
        assert_eq!(check(&store, &store.get(id(ino)).unwrap()), [0]);
        assert_eq!(store.free(id(ino)), 100);
    };
    change(2999);
    put(&store, id(2999), 200).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| (0..1000).rev().for_each(change));
        // After the scan has begun, and before it gets there.
        store
            .load(|read| {
                if read == 1 {
                    change(2000);
                }
                true
            })
            .unwrap();
    });
    let tier = &store.tiers()[0];
    assert_eq!(
        (tier.files, tier.used, fixture.rows()),
        (1999, 200_000, 3998)
    );
    for file in files(&store) {
        assert_eq!(check(&store, &file), [0]);
    }
}

#[test]
fn a_large_file_displaces_others_only_after_its_third_use() {
    let fixture = fixture(32 * MIB);
    let store = open(&fixture, u64::MAX);
    for ino in 0..16 {
        store.request(&put(&store, id(ino), MIB).unwrap());
    }
    let large = store.get_or_create(id(99), MountId(1), 24 * MIB).unwrap();
    let scan = || {
        let mut lease = store.lease(&large);
        lease.open();
        for page in large.missing(0..24).into_iter().flatten() {
            assert!(matches!(
                fill(&store, &large, page..page + 1),
                Ok(()) | Err(Error::Declined(_))
            ));
            store.maintain();
        }
        (large.cached_bytes() / MIB, store.tiers()[0].files == 17)
    };
    assert_eq!(
        [scan(), scan(), scan()],
        [(12, true), (12, true), (24, false)]
    );
}

#[test]
fn each_extent_of_a_huge_file_has_its_own_home() {
    let fixture = fixture(32 * MIB);
    let store = open(&fixture, u64::MAX);
    let file = store
        .get_or_create(id(1), MountId(1), 1000 * EXTENT_SIZE)
        .unwrap();
    for extent in 700..704 {
        fill(&store, &file, extent * 1024..extent * 1024 + 1).unwrap();
    }
    let is_home = |offset| offset == 701 * EXTENT_SIZE;
    store.set_homes(Arc::new(move |_, at| is_home(at)), |_, at, _| is_home(at));
    assert_eq!(store.shares()[&MountId(1).into()].home, MIB);
}

#[test]
fn a_tag_finds_a_file_only_under_its_key_and_version() {
    let fixture = fixture(MIB);
    let store = open(&fixture, u64::MAX);
    let own = reference(1, "a", 100);
    store.describe(&put(&store, id(1), 100).unwrap(), &own, 1);
    store.maintain();
    drop(store);
    let store = unloaded(&fixture, u64::MAX);
    let found = [
        (own.clone(), 1),
        (own, 2),
        (reference(1, "b", 100), 1),
        (reference(1, "a", 101), 1),
    ]
    .map(|(file, mount)| {
        store
            .get_tagged(
                id(1),
                Proof::of(&file.key, &file.fingerprint).tag(MountId(mount)),
            )
            .is_some()
    });
    assert_eq!(found, [true, false, false, false]);
}
