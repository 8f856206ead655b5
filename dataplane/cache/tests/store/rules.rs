//! Cache settings of mounts, recalled leases and the scrub.

use crate::fixture::{Fixture, MIB, bases, check, fast, files, fill, id, reference};
use forebay_cache::{CachedFile, PolicyKind, Store, TenantConfig};
use forebay_kv::Read as _;
use forebay_types::{
    Medium, MountId, MountSpec, SyncPolicy,
    caching::CacheSettings,
    page::{EXTENT_SIZE, page_count},
};
use std::{
    os::{fd::AsRawFd as _, unix::fs::FileExt as _},
    sync::Arc,
};

const NOW: u32 = 1_000_000;

/// This worker has rank `inode % 4` for each file.
fn configure(store: &Store, options: &[(&str, &str)]) {
    let options = options
        .iter()
        .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
    let mount = MountSpec::<()> {
        path: "/".to_owned(),
        uri: "s3://b".to_owned(),
        options: options.collect(),
        sync: SyncPolicy::Auto,
        credentials: None,
    };
    let settings = [(MountId(1), Arc::new(CacheSettings::of(&mount).unwrap()))];
    let changed = store.set_rules(
        settings.into(),
        Arc::new(|id, _| id.ino.0 as usize % 4),
        false,
    );
    store.reassess(&changed);
}

fn create(store: &Arc<Store>, ino: u64, key: &str, size: u64) -> Arc<CachedFile> {
    let file = store.get_or_create(id(ino), MountId(1), size).unwrap();
    store.describe(&file, &reference(ino, key, size), NOW);
    file
}

fn put(store: &Arc<Store>, ino: u64, key: &str, size: u64) -> Arc<CachedFile> {
    let file = create(store, ino, key, size);
    fill(store, &file, 0..page_count(size)).unwrap();
    file
}

fn cached(store: &Store) -> Vec<u64> {
    let files = files(store)
        .into_iter()
        .filter(|file| file.cached_bytes() > 0);
    let mut inos: Vec<u64> = files.map(|file| file.id().ino.0).collect();
    inos.sort_unstable();
    inos
}

#[test]
fn the_lowest_priority_and_surplus_copies_are_evicted_first() {
    for policy in [PolicyKind::Steady, PolicyKind::Lru] {
        let mut fixture = Fixture::new(&fast(), 10 * MIB);
        fixture.config.policy = policy;
        let store = fixture.open();
        let rules = ("cache_rules", "high:priority=high;low:priority=low");
        configure(&store, &[rules, ("cache_max_replicas", "3")]);
        for (ino, key) in [(0, "high"), (1, "normal"), (2, "low"), (3, "high")] {
            put(&store, ino, key, 5 * MIB / 2);
        }
        store.maintain();
        assert_eq!(cached(&store), [0, 1], "{policy:?}");
    }
}

#[test]
fn a_file_that_was_read_ahead_goes_before_those_of_a_higher_priority() {
    let fixture = Fixture::new(&fast(), 10 * MIB);
    let store = fixture.open();
    configure(&store, &[("cache_rules", "high:priority=high")]);
    for (ino, key) in [(0, "high"), (1, "high"), (2, "ahead"), (3, "ahead")] {
        put(&store, ino, key, 5 * MIB / 2);
    }
    for ino in [2, 3] {
        store.expect_reader(&store.get(id(ino)).unwrap());
    }
    store.maintain();
    assert_eq!(cached(&store), [0, 1]);
}

#[test]
fn a_file_that_is_being_fetched_goes_before_those_of_a_higher_priority() {
    let fixture = Fixture::new(&fast(), 10 * MIB);
    let store = fixture.open();
    configure(&store, &[("cache_rules", "high:priority=high")]);
    for (ino, key) in [(0, "high"), (1, "high"), (2, "normal"), (3, "normal")] {
        put(&store, ino, key, 5 * MIB / 2);
    }
    let fills = [2, 3].map(|ino| store.get(id(ino)).unwrap());
    store.maintain();
    drop(fills);
    store.maintain();
    assert!(cached(&store).starts_with(&[0, 1]));
    assert!(cached(&store).len() < 4);
}

#[test]
fn a_ttl_counts_from_the_fill_across_restarts_and_spares_pins() {
    let fixture = Fixture::new(&fast(), 10 * MIB);
    let store = fixture.open();
    for (ino, key) in [
        (1, "logs/a"),
        (2, "logs/pinned"),
        (3, "other"),
        (4, "old name"),
    ] {
        put(&store, ino, key, 10);
    }
    store.set_pinned(id(2), true).unwrap();
    create(&store, 4, "logs/renamed", 10);
    store.maintain();
    drop(store);
    let store = fixture.open();
    configure(&store, &[("cache_rules", "logs/**:ttl=1m")]);
    assert_eq!(store.expire(NOW + 60), 0);
    assert_eq!(store.expire(NOW + 61), 2);
    assert_eq!(cached(&store), [2, 3]);
    store.free(id(2));
    store.free(id(3));
    assert_eq!(fixture.rows(), 0);
}

#[test]
fn a_file_that_is_not_admitted_goes_with_its_last_reader() {
    let fixture = Fixture::new(&fast(), 10 * MIB);
    let store = fixture.open();
    put(&store, 1, "tmp/before", 10);
    configure(&store, &[("cache_rules", "tmp/**:admit=false")]);
    let file = put(&store, 2, "tmp/a", 10);
    let mut lease = store.lease(&file);
    lease.open();
    store.maintain();
    assert_eq!(cached(&store), [2]);
    drop(lease);
    store.maintain();
    assert_eq!(cached(&store), []);
}

#[test]
fn a_file_that_is_not_admitted_goes_if_nobody_opens_it() {
    let fixture = Fixture::new(&fast(), 10 * MIB);
    let store = fixture.open();
    configure(&store, &[("cache_rules", "tmp/**:admit=false")]);
    put(&store, 1, "tmp/ahead", MIB);
    assert_eq!((store.expire(NOW + 1), store.expire(NOW + 60)), (0, 1));
}

#[test]
fn memory_only_files_leave_disks_and_are_neither_demoted_nor_named_in_the_index() {
    let fixture = Fixture::tiered(&fast(), &[(Medium::Mem, 8 * MIB), (Medium::Ssd, 80 * MIB)]);
    let names = || {
        let rows = fixture.kv.scan(b"".as_slice()..[0xff].as_slice());
        rows.filter(|row| row.as_ref().unwrap().1.windows(6).any(|it| it == b"secret"))
            .count()
    };
    let store = fixture.open();
    assert_eq!(put(&store, 1, "secret", MIB).medium(), Medium::Mem);
    assert_eq!(put(&store, 2, "secret", 2 * MIB).medium(), Medium::Ssd);
    assert_eq!(names(), 2);
    configure(&store, &[("cache_media", "MEM")]);
    assert_eq!(cached(&store), [1]);
    for ino in 3..20 {
        store.maintain();
        if store.has_room(&MountId(1).into(), 2 * MIB) {
            assert_eq!(put(&store, ino, "secret", 2 * MIB).medium(), Medium::Mem);
        }
    }
    assert_eq!((store.tiers()[1].used, names()), (0, 0));
    configure(&store, &[("cache_media", "HDD")]);
    assert!(store.create_draft(MountId(1)).is_err());
}

#[test]
fn they_stay_in_memory_after_a_restart_until_their_mount_is_known() {
    let mut fixture = Fixture::tiered(&fast(), &[(Medium::Mem, 8 * MIB), (Medium::Ssd, 80 * MIB)]);
    let store = fixture.open();
    configure(&store, &[("cache_media", "MEM")]);
    for ino in 1..=3 {
        put(&store, ino, "secret", 2 * MIB);
    }
    drop(store);
    fixture.config.tiers[0].quota = 5 * MIB;
    let store = fixture.open();
    for ino in 1..=3 {
        create(&store, ino, "secret", 2 * MIB);
    }
    store.maintain();
    assert!(cached(&store).len() < 3 && store.tiers()[1].used == 0);
    let mut rows = fixture.kv.scan(b"".as_slice()..[0xff].as_slice());
    assert!(!rows.any(|row| row.unwrap().1.windows(6).any(|it| it == b"secret")));
}

#[test]
fn no_rule_applies_to_a_file_of_unknown_key_and_a_replica_keeps_its_age() {
    let fixture = Fixture::new(&fast(), 10 * MIB);
    let store = fixture.open();
    let old = store.get_or_create(id(1), MountId(1), MIB).unwrap();
    fill(&store, &old, 0..1).unwrap();
    configure(
        &store,
        &[("cache_rules", "models/**:ttl=1h;**:admit=false")],
    );
    let replica = create(&store, 2, "models/a", MIB);
    store.backdate(&replica, NOW - 3000);
    fill(&store, &replica, 0..1).unwrap();
    assert_eq!(cached(&store), [1, 2]);
    store.expire(NOW + 700);
    assert_eq!(cached(&store), [1]);
}

#[test]
fn a_quota_applies_within_the_limit_of_its_namespace() {
    let fixture = Fixture::new(&fast(), 100 * MIB);
    let store = fixture.open();
    let limit = |cache| TenantConfig {
        shares: vec![MountId(1).into()],
        cache,
        pinned: cache,
    };
    store.set_tenants(vec![limit(8 * MIB)], vec![limit(4 * MIB)]);
    for ino in 0..4 {
        put(&store, ino, "a", MIB);
    }
    assert!(!store.has_room(&MountId(1).into(), MIB));
    store.maintain();
    assert_eq!(cached(&store), [2, 3]);
    assert!(!store.tenant_statuses()[&MountId(1).into()].is_full);
}

#[test]
fn a_file_is_completed_only_if_all_of_it_fits_its_tier_and_its_quota() {
    // The low watermark is at a half.
    for (tier, quota, fits) in [(48, 48, true), (32, 48, false), (48, 32, false)] {
        let fixture = Fixture::new(&fast(), tier * MIB);
        let store = fixture.open();
        let limit = TenantConfig {
            shares: vec![MountId(1).into()],
            cache: quota * MIB,
            pinned: 0,
        };
        store.set_tenants(Vec::new(), vec![limit]);
        let table = create(&store, 1, "t.parquet", 20 * MIB);
        fill(&store, &table, 0..10).unwrap();
        assert_eq!(store.has_room_to_complete(&table), fits, "{tier} {quota}");
    }
}

#[test]
fn eviction_waits_for_a_recalled_lease_but_not_for_ever() {
    for is_released in [true, false] {
        let fixture = Fixture::new(&fast(), 10 * MIB);
        let store = fixture.open();
        let mut lease = store.lease(&put(&store, 1, "a", 5 * MIB));
        lease.open();
        put(&store, 2, "b", 5 * MIB);
        assert_eq!(store.maintain(), [id(1)]);
        assert_eq!(cached(&store), [1, 2]);
        let _open = (!is_released).then_some(lease);
        while store.needs_maintenance() {
            store.maintain();
        }
        assert_eq!(cached(&store), [if is_released { 2 } else { 1 }]);
    }
}

#[test]
fn pages_of_other_homes_go_first_and_a_footer_last() {
    let fixture = Fixture::new(&fast(), 10 * MIB);
    let store = fixture.open();
    configure(&store, &[]);
    let table = put(&store, 1, "t.parquet", 10 * MIB);
    store.maintain();
    assert_eq!(table.present(), [0..4, 9..10]);
    store.free(id(1));

    store.set_homes(Arc::new(|_, offset| offset > 0), |_, offset, _| offset > 0);
    let striped = create(&store, 2, "large", 2 * EXTENT_SIZE);
    fill(&store, &striped, 1019..1029).unwrap();
    store.maintain();
    assert_eq!(check(&store, &striped), [1024, 1025, 1026, 1027, 1028]);
}

#[test]
fn a_scrub_drops_the_page_with_a_flipped_bit() {
    for base in bases() {
        let fixture = Fixture::new(&base, 10 * MIB);
        let store = fixture.open();
        let file = put(&store, 1, "a", 2 * MIB + 77);
        assert_eq!(store.scrub(&file, 0..3).unwrap(), []);
        let mut disk = std::fs::File::options();
        let disk = disk
            .read(true)
            .write(true)
            .open(fixture.path(0, id(1)))
            .unwrap();
        let mut byte = [0];
        disk.read_exact_at(&mut byte, 2 * MIB + 76).unwrap();
        disk.write_all_at(&[byte[0] ^ 1], 2 * MIB + 76).unwrap();
        assert_eq!(store.scrub(&file, 0..3).unwrap(), [2]);
        assert_eq!(check(&store, &file), [0, 1]);
        assert_eq!(store.origin(&file), Some(reference(1, "a", 2 * MIB + 77)));
    }
}

#[test]
fn a_draft_gets_a_disk_even_if_memory_has_more_room() {
    let fixture = Fixture::tiered(&fast(), &[(Medium::Mem, 80 * MIB), (Medium::Ssd, 8 * MIB)]);
    let store = fixture.open();
    let draft = store.create_draft(MountId(1)).unwrap();
    let path = std::fs::read_link(format!("/proc/self/fd/{}", draft.as_raw_fd()));
    assert!(path.unwrap().starts_with(&store.tiers()[1].dir));
    let name = forebay_types::Name::new("name").unwrap();
    let kept = store.unsent.keep(&draft, &name, b"").unwrap();
    assert!(kept.starts_with(&store.tiers()[1].dir));
}
