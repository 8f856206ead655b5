//! Writers that open their file with the first write.

use crate::fixture::{Fixture, MIB, check, content, disk, fill, id, put};
use forebay_cache::Error;
use forebay_types::{Medium, MountId};
use std::os::unix::fs::FileExt as _;

#[test]
fn the_first_write_creates_the_file_unless_a_reader_has() {
    let fixture = Fixture::new(&disk(), 10 * MIB);
    let store = fixture.open();
    for (id, is_opened) in [(id(1), false), (id(2), true)] {
        let file = store.get_or_create(id, MountId(1), 100).unwrap();
        let mut writer = store.lazy_writer(&file).unwrap();
        assert!(!fixture.path(0, id).exists());
        let early = is_opened.then(|| file.file().unwrap());
        let bytes = content(id, 0..100);
        for piece in bytes.chunks(60) {
            writer.write(piece).unwrap();
        }
        assert_eq!(check(&store, &file), [0]);
        if let Some(early) = early {
            let mut read = [0; 100];
            early.read_exact_at(&mut read, 0).unwrap();
            assert_eq!(read[..], bytes);
        }
    }
}

#[test]
fn a_writer_does_not_follow_its_file_to_a_tier_where_it_has_no_room() {
    let tiers = [(Medium::Mem, 10 * MIB), (Medium::Ssd, 100 * MIB)];
    let fixture = Fixture::tiered(&disk(), &tiers);
    let store = fixture.open();
    let file = store.get_or_create(id(99), MountId(1), MIB).unwrap();
    let mut lazy = store.lazy_writer(&file).unwrap();
    for ino in 1..=9 {
        put(&store, id(ino), MIB).unwrap();
    }
    drop(store.writer(&file, 0..MIB).unwrap());
    assert_eq!(file.medium(), Medium::Ssd);
    assert!(matches!(lazy.write(b"x"), Err(Error::Busy(_))));
    fill(&store, &file, 0..1).unwrap();
    assert_eq!(check(&store, &file), [0]);
}
