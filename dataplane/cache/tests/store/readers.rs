//! Readers that the store knows nothing of: the kernel reads whole files by itself, also for a FUSE host whose leases
//! ended with this process or the host. Here, a plain descriptor stands for it.

use crate::fixture::{Fixture, MIB, bases, check, content, fill, id, put};
use forebay_types::{Medium, MountId, PAGE_SIZE};
use std::{
    fs::File,
    os::unix::fs::{FileExt, MetadataExt},
    path::Path,
};

/// Its descriptor, the number of its file, and how long that was.
struct Reader(File, u64, u64);

impl Reader {
    fn of(fixture: &Fixture, ino: u64) -> Reader {
        let file = File::open(fixture.path(0, id(ino))).unwrap();
        let len = file.metadata().unwrap().len();
        Reader(file, ino, len)
    }

    /// Its file is as it was when it was opened.
    fn check(&self) {
        let Reader(file, ino, len) = self;
        let mut bytes = vec![0; *len as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        assert!(bytes == content(id(*ino), 0..*len));
    }
}

fn everywhere(test: impl Fn(&Path)) {
    for base in bases() {
        test(&base);
    }
}

#[test]
fn eviction_takes_what_nobody_reads() {
    everywhere(|base| {
        let fixture = Fixture::new(base, 20 * MIB);
        put(&fixture.open(), id(1), 12 * MIB).unwrap();
        let reader = Reader::of(&fixture, 1);
        let store = fixture.open();
        for ino in 2..=8 {
            put(&store, id(ino), MIB).unwrap();
        }
        store.maintain();
        reader.check();
        assert_eq!(store.get(id(1)).unwrap().cached_bytes(), 12 * MIB);
        assert_eq!(store.tiers()[0].used, 12 * MIB, "all others went");
        drop(reader);
        for ino in 2..=8 {
            put(&store, id(ino), MIB).unwrap();
        }
        store.maintain();
        assert!(store.tiers()[0].used <= 10 * MIB);
    });
}

#[test]
fn a_file_that_is_read_stays_on_its_tier() {
    let tiers = [(Medium::Mem, 10 * MIB), (Medium::Ssd, 100 * MIB)];
    let fixture = Fixture::tiered(&bases()[0], &tiers);
    let store = fixture.open();
    put(&store, id(1), MIB).unwrap();
    let reader = Reader::of(&fixture, 1);
    for ino in 2..=10 {
        put(&store, id(ino), MIB).unwrap();
    }
    store.maintain();
    assert_eq!(store.counters().demoted_files, 5, "another in its place");
    assert_eq!(store.get(id(1)).unwrap().medium(), Medium::Mem);
    reader.check();
}

#[test]
fn a_freed_file_counts_until_its_last_reader_closes_it() {
    everywhere(|base| {
        let fixture = Fixture::new(base, 10 * MIB);
        let store = fixture.open();
        put(&store, id(1), 6 * MIB).unwrap();
        let reader = Reader::of(&fixture, 1);
        assert_eq!(store.free(id(1)), 6 * MIB);
        reader.check();
        let tier = &store.tiers()[0];
        assert!(tier.used == 0 && tier.removed >= 6 * MIB);
        assert!(put(&store, id(2), 5 * MIB).is_err(), "no room");
        // The same file again is another one on the disk.
        put(&store, id(1), MIB).unwrap();
        reader.check();
        drop(reader);
        store.maintain();
        assert_eq!(store.tiers()[0].removed, 0);
        put(&store, id(2), 5 * MIB).unwrap();
    });
}

#[test]
fn a_page_with_a_wrong_checksum_is_replaced_and_never_blank() {
    everywhere(|base| {
        let fixture = Fixture::new(base, 64 * MIB);
        put(&fixture.open(), id(1), 3 * MIB).unwrap();
        let reader = Reader::of(&fixture, 1);
        let raw = File::options().write(true).open(fixture.path(0, id(1)));
        raw.unwrap().write_all_at(b"x", MIB + 77).unwrap();
        let store = fixture.open();
        let file = store.get(id(1)).unwrap();
        assert_eq!(check(&store, &file), [0, 2]);
        store.maintain();
        let mut page = vec![0; PAGE_SIZE as usize];
        reader.0.read_exact_at(&mut page, MIB).unwrap();
        let right = content(id(1), MIB..2 * MIB);
        assert_eq!((page[77], &page[78..]), (b'x', &right[78..]));
        fill(&store, &file, 1..2).unwrap();
        reader.check();
    });
}

#[test]
fn files_that_the_index_lost_are_replaced_and_not_overwritten() {
    everywhere(|base| {
        let fixture = Fixture::new(base, 64 * MIB);
        put(&fixture.open(), id(1), 3 * MIB).unwrap();
        let readers = [1, 1].map(|ino| Reader::of(&fixture, ino));
        let path = fixture.path(0, id(1));
        let saved = path.with_extension("saved");
        std::fs::hard_link(&path, &saved).unwrap();
        let store = fixture.open();
        store.free(id(1));
        // As if a name had come back that the store does not expect.
        std::fs::rename(&saved, &path).unwrap();
        let file = store.get_or_create(id(1), MountId(1), 3 * MIB).unwrap();
        let mut writer = store.writer(&file, 0..3 * MIB).unwrap();
        writer.write(&[0; 10]).unwrap();
        drop(writer);
        store.maintain();
        readers.iter().for_each(Reader::check);
        assert!(path.metadata().unwrap().blocks() == 0, "half a page");
    });
}
