use super::*;

const LEASE: Duration = Duration::from_secs(10);

fn attr_of(ino: u64) -> Attr {
    Attr::new(Ino(ino), FileKind::File, 0)
}

fn name(text: &'static str) -> Name {
    Name::new(text).unwrap()
}

fn cache() -> MetaCache {
    let cache = MetaCache::new(1 << 20);
    cache.watched();
    cache
}

fn listing() -> Listing {
    let entries = vec![(name("a"), attr_of(2)), (name("c"), attr_of(3))];
    Listing::new(attr_of(1), Ino(1), entries)
}

#[test]
fn a_directory_that_came_with_an_answer_gives_way_to_later_changes_only() {
    let dir = [MetadataChange::Inode(Ino(1))];
    let now = Instant::now();
    // The answer reflects index 7. Another change is reported before or after it.
    for (other, stays) in [(7, true), (8, false), (UNKNOWN_INDEX, false)] {
        for is_before in [true, false] {
            let cache = cache();
            let mark = cache.mark();
            if is_before {
                cache.invalidate_up_to(&dir, other);
            }
            cache.invalidate_up_to(&dir, 7);
            cache.put_applied((mark, 7), None, attr_of(1), now + LEASE);
            if !is_before {
                cache.invalidate_up_to(&dir, other);
            }
            let kept = cache.attr(Ino(1), Trust::Leased(now));
            assert_eq!(kept.is_some(), stays, "{other}, {is_before}");
        }
    }
    // Changes may have been missed.
    let cache = cache();
    let mark = cache.mark();
    cache.unwatched();
    cache.watched();
    cache.put_applied((mark, 7), None, attr_of(1), now + LEASE);
    assert!(cache.attr(Ino(1), Trust::Leased(now)).is_none());
}

#[test]
fn a_published_name_gives_way_to_later_changes_only() {
    let now = Instant::now();
    for change in [
        MetadataChange::Entry(Ino(1), name("a")),
        MetadataChange::Inode(Ino(2)),
    ] {
        for (other, stays) in [(7, true), (8, false)] {
            for is_before in [true, false] {
                let cache = cache();
                let mark = cache.mark();
                let report = || cache.invalidate_up_to(std::slice::from_ref(&change), other);
                is_before.then(report);
                cache.put_applied(
                    (mark, 7),
                    Some((Ino(1), name("a"))),
                    attr_of(2),
                    now + LEASE,
                );
                (!is_before).then(report);
                let kept = cache.lookup(Ino(1), &name("a"), Trust::Leased(now));
                assert_eq!(kept.is_some(), stays, "{change:?}, {other}, {is_before}");
            }
        }
    }
}

#[test]
fn a_smaller_limit_counts_at_once() {
    let cache = cache();
    let now = Instant::now();
    let fill = || {
        for ino in 1..20_000 {
            let mark = cache.mark();
            cache.put_attr(mark, attr_of(ino), LEASE, now);
        }
        cache.attrs.weight()
    };
    let full = fill();
    assert!(full > 100 << 10, "{full}");
    cache.limit(128 << 10);
    assert!(cache.attrs.weight() <= 16 << 10);
    assert!(fill() <= 16 << 10);
    cache.limit(1 << 20);
    assert!(fill() > full / 2);
}

#[test]
fn answers_end_with_their_lease() {
    let cache = cache();
    let now = Instant::now();
    let kept = cache.put_lookup(
        cache.mark(),
        (Ino(1), &name("a")),
        Some(attr_of(2)),
        LEASE,
        now,
    );
    assert_eq!(kept, LEASE);
    let hit = cache
        .lookup(Ino(1), &name("a"), Trust::Leased(now + LEASE / 2))
        .unwrap();
    assert_eq!((hit.value, hit.valid), (Some(attr_of(2)), LEASE / 2));
    assert!(
        cache
            .lookup(Ino(1), &name("a"), Trust::Leased(now + LEASE))
            .is_none()
    );
    cache.put_lookup(cache.mark(), (Ino(1), &name("b")), None, LEASE, now);
    assert_eq!(
        cache
            .lookup(Ino(1), &name("b"), Trust::Leased(now))
            .unwrap()
            .value,
        None
    );
}

#[test]
fn an_answer_older_than_a_change_is_not_kept() {
    let cache = cache();
    let now = Instant::now();
    let mark = cache.mark();
    cache.invalidate(&[
        MetadataChange::Entry(Ino(1), name("a")),
        MetadataChange::Inode(Ino(3)),
    ]);
    let a = (Ino(1), &name("a"));
    assert_eq!(
        cache.put_lookup(mark, a, Some(attr_of(2)), LEASE, now),
        Duration::ZERO
    );
    assert!(
        cache
            .lookup(Ino(1), &name("a"), Trust::Leased(now))
            .is_none()
    );
    assert_eq!(
        cache.put_listing(mark, listing(), LEASE, now).valid,
        Duration::ZERO
    );
    assert_eq!(cache.put_attr(mark, attr_of(3), LEASE, now), Duration::ZERO);
    assert_eq!(cache.put_attr(mark, attr_of(4), LEASE, now), LEASE);
}

#[test]
fn a_listing_answers_lookups_also_negative_until_one_of_its_names_or_inodes_changes() {
    let cache = cache();
    let now = Instant::now();
    cache.put_listing(cache.mark(), listing(), LEASE, now);
    let found = |n| {
        cache
            .lookup(Ino(1), &name(n), Trust::Leased(now))
            .map(|l| l.value.map(|a| a.ino.0))
    };
    assert_eq!(
        (found("a"), found("b"), found("c")),
        (Some(Some(2)), Some(None), Some(Some(3)))
    );
    cache.invalidate(&[MetadataChange::Inode(Ino(9))]);
    assert!(cache.listing(Ino(1), Trust::Leased(now)).is_some());
    cache.invalidate(&[MetadataChange::Inode(Ino(3))]);
    assert!(cache.listing(Ino(1), Trust::Leased(now)).is_none());
    cache.put_listing(cache.mark(), listing(), LEASE, now);
    cache.invalidate(&[MetadataChange::Entry(Ino(1), name("b"))]);
    assert!(cache.listing(Ino(1), Trust::Leased(now)).is_none());
}

#[test]
fn an_unchanged_listing_keeps_its_identity_and_a_changed_one_loses_its_lease() {
    let cache = cache();
    let now = Instant::now();
    let first = cache.put_listing(cache.mark(), listing(), LEASE, now).value;
    let again = cache
        .put_listing(cache.mark(), listing(), LEASE, now + LEASE)
        .value;
    assert!(Arc::ptr_eq(&first, &again));
    assert_eq!(cache.lease_of(&first, now + LEASE), LEASE);
    cache.invalidate(&[MetadataChange::Entry(Ino(1), name("b"))]);
    assert_eq!(cache.lease_of(&first, now + LEASE), Duration::ZERO);
}

#[test]
fn nothing_is_kept_while_nobody_watches() {
    let cache = cache();
    let now = Instant::now();
    cache.put_attr(cache.mark(), attr_of(2), LEASE, now);
    let mark = cache.mark();
    cache.unwatched();
    assert!(cache.attr(Ino(2), Trust::Leased(now)).is_none());
    assert_eq!(
        cache.put_attr(cache.mark(), attr_of(2), LEASE, now),
        Duration::ZERO
    );
    cache.watched();
    assert_eq!(cache.put_attr(mark, attr_of(2), LEASE, now), Duration::ZERO);
    assert_eq!(cache.put_attr(cache.mark(), attr_of(2), LEASE, now), LEASE);
}

#[test]
fn what_is_unconfirmed_is_known_until_it_turns_out_wrong() {
    let cache = cache();
    let now = Instant::now();
    let a = name("a");
    let c = name("c");
    cache.put_listing(cache.mark(), listing(), LEASE, now);
    cache.unwatched();
    let leased = |name| cache.lookup(Ino(1), name, Trust::Leased(now));
    let known = |name| {
        let found = cache.lookup(Ino(1), name, Trust::Known)?;
        assert_eq!(found.valid, UNCONFIRMED);
        found.value.map(|attr| attr.ino.0)
    };
    assert!(leased(&a).is_none());
    assert_eq!((known(&a), known(&c)), (Some(2), Some(3)));
    let attr = cache.attr(Ino(3), Trust::Known).unwrap();
    assert_eq!(attr.value.ino, Ino(3), "it was only in the listing");
    // A master that still answers, although it reports no changes.
    cache.put_lookup(cache.mark(), (Ino(1), &a), Some(attr_of(7)), LEASE, now);
    assert_eq!((known(&a), known(&c)), (Some(7), None));
    cache.watched();
    assert!(leased(&a).is_none());
    cache.invalidate(&[MetadataChange::Entry(Ino(1), a.clone())]);
    assert_eq!(known(&a), None);
}

#[test]
fn what_must_always_be_fresh_is_never_known() {
    let cache = cache();
    let now = Instant::now();
    let a = name("a");
    let zero = Duration::ZERO;
    cache.put_lookup(cache.mark(), (Ino(1), &a), Some(attr_of(2)), zero, now);
    cache.put_listing(cache.mark(), listing(), zero, now);
    assert!(cache.lookup(Ino(1), &a, Trust::Known).is_none());
}

#[test]
fn it_stays_within_its_bytes() {
    let cache = cache();
    let now = Instant::now();
    for ino in 0..100_000 {
        cache.put_attr(cache.mark(), attr_of(ino), LEASE, now);
        cache.put_lookup(cache.mark(), (Ino(ino), &name("x")), None, LEASE, now);
    }
    assert!(cache.attrs.weight() + cache.entries.weight() <= 1 << 20);
    assert!(cache.attrs.len() > 500);
}

#[test]
fn other_names_stay_absent_when_one_changes() {
    let cache = cache();
    let now = Instant::now();
    let dir = Ino(1);
    let listing = Listing::new(attr_of(1), dir, [(name("old"), attr_of(2))]);
    cache.put_listing(cache.mark(), listing, LEASE, now);
    for new in ["a", "b"] {
        cache.invalidate(&[
            MetadataChange::Entry(dir, name(new)),
            MetadataChange::Inode(dir),
        ]);
    }
    let is_absent = |text, at| cache.lookup(dir, &name(text), Trust::Leased(at)).is_some();
    assert_eq!(
        ["old", "a", "b", "c"].map(|text| is_absent(text, now)),
        [false, false, false, true]
    );
    assert!(!is_absent("c", now + LEASE));
    cache.distrust_all();
    assert!(!is_absent("c", now));
}

#[test]
fn a_long_listing_is_dropped_only_for_its_own_inodes() {
    let cache = cache();
    let now = Instant::now();
    let is_kept = |first: u64, changed| {
        let entry = |n: u64| {
            (
                Name::new(format!("{n:03}")).unwrap(),
                attr_of(first + 2 * n),
            )
        };
        let listing = Listing::new(attr_of(1), Ino(1), (0..100).map(entry));
        cache.put_listing(cache.mark(), listing, LEASE, now);
        cache.invalidate(&[MetadataChange::Inode(Ino(changed))]);
        cache.listing(Ino(1), Trust::Leased(now)).is_some()
    };
    assert!(is_kept(100, 99) && is_kept(100, 101) && is_kept(100, 299));
    assert!(!is_kept(100, 1) && !is_kept(100, 100) && !is_kept(100, 298) && !is_kept(500, 500));
}

#[test]
fn file_references_use_the_room_of_other_answers_until_those_need_it() {
    let cache = cache();
    let now = Instant::now();
    for ino in (0..10_000).map(Ino) {
        let id = forebay_types::FileId {
            ino,
            version: attr_of(0).version,
        };
        cache.put_file(cache.mark(), FileRef::unlocated(id, 1), None, now);
    }
    assert!(cache.files.weight() > 900 << 10);
    for ino in 0..10_000 {
        cache.put_attr(cache.mark(), attr_of(ino), LEASE, now);
    }
    assert!(cache.attrs.weight() > 100 << 10);
    assert!(cache.attrs.weight() + cache.files.weight() <= 1 << 20);
}
