//! Pages of which only some pieces are cached.

use crate::fixture::{Fixture, MIB, check, content, disk, id, put};
use forebay_cache::{CachedFile, Store};
use forebay_types::{Medium, MountId, page::PIECE_SIZE};
use std::{
    fs::File,
    ops::Range,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    sync::Arc,
};

const SIZE: u64 = 3 * MIB + PIECE_SIZE + 5;
const COLUMNS: [Range<u64>; 3] = [
    PIECE_SIZE..3 * PIECE_SIZE,
    MIB - PIECE_SIZE..MIB + PIECE_SIZE,
    3 * MIB + PIECE_SIZE..SIZE,
];
const BYTES: u64 = 4 * PIECE_SIZE + 5;

fn write(store: &Arc<Store>, file: &Arc<CachedFile>, bytes: Range<u64>) {
    let mut writer = store.writer(file, bytes.clone()).unwrap();
    for part in content(file.id(), bytes).chunks(10_000) {
        writer.write(part).unwrap();
    }
}

fn with_columns(store: &Arc<Store>) -> Arc<CachedFile> {
    let file = store.get_or_create(id(1), MountId(1), SIZE).unwrap();
    for column in COLUMNS {
        write(store, &file, column);
    }
    file
}

fn used(store: &Store) -> u64 {
    store.tiers().iter().map(|tier| tier.used).sum()
}

#[track_caller]
fn assert_has_columns(store: &Arc<Store>) {
    let file = store.get(id(1)).unwrap();
    store.verify(&file, 0..4).unwrap();
    assert_eq!(file.cached_bytes(), BYTES);
    for column in COLUMNS {
        assert_eq!(file.absent(column.clone()), []);
        let mut bytes = vec![0; (column.end - column.start) as usize];
        file.file()
            .unwrap()
            .read_exact_at(&mut bytes, column.start)
            .unwrap();
        assert!(bytes == content(id(1), column));
    }
}

#[test]
fn pieces_count_with_their_own_size_and_survive_a_restart() {
    let fixture = Fixture::new(&disk(), 10 * MIB);
    let store = fixture.open();
    assert_eq!(
        with_columns(&store).absent(0..PIECE_SIZE + 1),
        [0..PIECE_SIZE]
    );
    assert_eq!(used(&store), BYTES);
    drop(store);
    let store = fixture.open();
    assert_has_columns(&store);
    assert_eq!(used(&store), BYTES);
    assert_eq!(store.free(id(1)), BYTES);
    assert_eq!((used(&store), fixture.rows()), (0, 0));
}

#[test]
fn pages_that_are_completed_have_the_checksums_of_whole_ones() {
    let fixture = Fixture::new(&disk(), 10 * MIB);
    drop(with_columns(&fixture.open()));
    let store = fixture.open();
    let file = store.get(id(1)).unwrap();
    write(&store, &file, 0..SIZE);
    assert!(file.is_whole() && !file.is_verified());
    assert_eq!(used(&store), SIZE);
    drop((file, store));
    let store = fixture.open();
    assert_eq!(check(&store, &store.get(id(1)).unwrap()), [0, 1, 2, 3]);
}

#[test]
fn a_damaged_piece_drops_its_page_after_a_restart_or_in_a_scrub() {
    for restarts in [false, true] {
        let fixture = Fixture::new(&disk(), 10 * MIB);
        let mut store = fixture.open();
        drop(with_columns(&store));
        let on_disk = File::options().write(true).open(fixture.path(0, id(1)));
        on_disk.unwrap().write_all_at(b"wrong", MIB + 7).unwrap();
        if restarts {
            drop(store);
            store = fixture.open();
            store.verify(&store.get(id(1)).unwrap(), 0..4).unwrap();
        } else {
            assert_eq!(store.scrub(&store.get(id(1)).unwrap(), 0..4).unwrap(), [1]);
        }
        let file = store.get(id(1)).unwrap();
        assert_eq!(file.absent(COLUMNS[1].clone()), [MIB..MIB + PIECE_SIZE]);
        assert_eq!(used(&store), BYTES - PIECE_SIZE);
    }
}

#[test]
fn two_writers_of_one_piece_leave_a_right_checksum() {
    let fixture = Fixture::new(&disk(), 10 * MIB);
    let store = fixture.open();
    let file = store.get_or_create(id(1), MountId(1), SIZE).unwrap();
    let bytes = content(id(1), 0..2 * PIECE_SIZE);
    let mut slow = store.writer(&file, 0..2 * PIECE_SIZE).unwrap();
    slow.write(&bytes[..1]).unwrap();
    write(&store, &file, COLUMNS[0].clone());
    slow.write(&bytes[1..]).unwrap();
    assert!(store.scrub(&file, 0..1).unwrap().is_empty());
    assert_eq!(file.pieces(), COLUMNS[..1]);
}

#[test]
fn pieces_move_to_a_slower_tier_without_their_gaps() {
    let tiers = [(Medium::Mem, 40 * MIB), (Medium::Ssd, 100 * MIB)];
    let fixture = Fixture::tiered(&disk(), &tiers);
    let store = fixture.open();
    let file = with_columns(&store);
    assert_eq!(file.medium(), Medium::Mem);
    for ino in 2..100 {
        put(&store, id(ino), MIB).unwrap();
        store.maintain();
    }
    assert_eq!(file.medium(), Medium::Ssd);
    assert_has_columns(&store);
    let blocks = fixture.path(1, id(1)).metadata().unwrap().blocks();
    assert!(blocks * 512 < 2 * BYTES, "{blocks} blocks");
}
