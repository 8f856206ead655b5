use super::*;
use forebay_kv::{Batch, Durability, Kv, MemKv};

fn row(number: u64) -> InodeRow {
    let place = Place {
        parent: Ino(2),
        name: Name::new(format!("part-{number:05}.parquet")).unwrap(),
        gone: false,
    };
    let fingerprint = Fingerprint {
        size: 110_000 + number,
        mtime_ns: 0,
        etag: format!("\"{:032x}\"", u128::from(number) * 0x1234_5678_9abc_def1),
    };
    InodeRow::file(place, 1_700_000_000_000_000_000, MountId(1), &fingerprint)
}

fn store(inos: impl Iterator<Item = u64>) -> MemKv {
    let kv = MemKv::new();
    let mut batch = Batch::default();
    for ino in inos {
        batch.put(schema::inode(Ino(ino)), schema::encode(&row(ino)));
    }
    kv.write(&batch, Durability::Volatile).unwrap();
    kv
}

#[test]
fn a_row_is_small_and_reads_back() {
    let bytes = schema::encode(&row(7));
    assert_eq!(decode(&bytes).unwrap(), row(7));
    assert!(bytes.len() <= 60, "{} bytes", bytes.len());
    let file = row(7);
    let file = file.as_file().unwrap();
    assert!(file.matches(&file.fingerprint()));
    assert!(!file.matches(&Fingerprint {
        mtime_ns: 1,
        ..file.fingerprint()
    }));
}

#[test]
fn many_are_read_in_the_order_asked_for() {
    let kv = store((10..500).filter(|ino| ino % 3 != 0));
    for step in [1, 2, 5, 40] {
        for descending in [false, true] {
            let mut inos: Vec<_> = (0..600).step_by(step).map(Ino).collect();
            inos.push(Ino(11));
            if descending {
                inos.reverse();
            }
            let rows = get_many(&kv, &inos).unwrap();
            for (ino, found) in inos.iter().zip(rows) {
                let there = (10..500).contains(&ino.0) && ino.0 % 3 != 0;
                assert_eq!(found, there.then(|| row(ino.0)), "{ino} by {step}");
            }
        }
    }
}

#[test]
fn the_cache_is_bounded_and_never_keeps_what_was_forgotten() {
    let kv = store(0..5000);
    let cache = InodeCache::new(100_000);
    for ino in 0..5000 {
        assert_eq!(
            cache.load(&kv, Ino(ino)).unwrap().as_deref(),
            Some(&row(ino))
        );
    }
    assert!(cache.rows.weight() <= 100_000);
    assert!(cache.rows.len() > 100);
    let mut batch = Batch::default();
    batch.put(schema::inode(Ino(4999)), schema::encode(&row(1)));
    kv.write(&batch, Durability::Volatile).unwrap();
    cache.forget(Ino(4999));
    assert_eq!(
        cache.load(&kv, Ino(4999)).unwrap().as_deref(),
        Some(&row(1))
    );
    assert_eq!(cache.load(&kv, Ino(6000)).unwrap(), None);
}

#[test]
fn a_changed_row_is_cached_only_in_place_of_its_old_one() {
    let (kv, cache) = (store(1..3), InodeCache::new(100_000));
    cache.load(&kv, Ino(1)).unwrap();
    let GuardResult::Guard(late_reader) = cache.rows.get_value_or_guard(&Ino(3), None) else {
        panic!("the row is not cached");
    };
    for ino in 1..=3 {
        cache.replace(Ino(ino), Arc::new(row(9)));
    }
    let _ = late_reader.insert(Arc::new(row(3)));
    let cached = |ino| cache.rows.get(&Ino(ino));
    assert_eq!(cached(1).as_deref(), Some(&row(9)));
    assert_eq!(cached(2), None);
    assert_ne!(cached(3).as_deref(), Some(&row(3)));
}

#[test]
fn a_row_read_before_a_change_is_not_kept_after_it() {
    /// A store in which the row changes right after it was read.
    struct Racing<'a>(&'a MemKv, &'a InodeCache);
    impl Read for Racing<'_> {
        fn get(&self, key: &[u8]) -> forebay_kv::Result<Option<Vec<u8>>> {
            let before = self.0.get(key);
            let mut batch = Batch::default();
            batch.put(key, schema::encode(&row(2)));
            self.0.write(&batch, Durability::Volatile)?;
            self.1.forget(schema::inode_of(key).unwrap());
            before
        }
        fn scan(&self, range: std::ops::Range<&[u8]>) -> forebay_kv::Scan<'_> {
            self.0.scan(range)
        }
    }
    let kv = store(1..2);
    let cache = InodeCache::new(1 << 20);
    let racing = Racing(&kv, &cache);
    assert_eq!(
        cache.load(&racing, Ino(1)).unwrap().as_deref(),
        Some(&row(1))
    );
    assert_eq!(cache.load(&kv, Ino(1)).unwrap().as_deref(), Some(&row(2)));
}
