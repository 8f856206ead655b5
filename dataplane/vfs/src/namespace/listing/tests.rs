use super::{spill::Spills, table::Listings, *};
use crate::namespace::bounded::Lease;
use forebay_types::{FileKind, MountId};

/// Every second name of a directory of images. Some have other attributes, or an inode out of turn.
fn entry(n: u64) -> Listed {
    let mut attr = Attr::new(
        Ino(if n % 500 == 7 { 1 << 40 | n } else { 100 + n }),
        FileKind::File,
        (n * 7919 % 3600) as i64 * 1_000_000_000,
    );
    (attr.size, attr.uid) = (100_000 + n * 31 % 50_000, u32::from(n % 100 == 3));
    Listed {
        name: name(2 * n + 1),
        attr,
        tag: Tag::new(n as u32),
    }
}

fn name(n: u64) -> Name {
    Name::new(format!("n01440764_{n:06}.JPEG")).unwrap()
}

fn push(names: &mut Names, range: std::ops::Range<u64>) {
    for it in range.map(entry) {
        names.push(&it.name, it.attr, it.tag);
    }
}

fn finish(dir: u64, names: Names) -> Arc<Listing> {
    Arc::new(Listing::of(
        Attr::new(Ino(dir), FileKind::Directory, 0),
        Ino(1),
        0,
        names,
    ))
}

#[tokio::test]
async fn a_listing_is_the_same_in_memory_and_in_a_file() {
    for (spills, most_per_name) in [(false, 30), (true, 6)] {
        let listings = Listings::new(1 << 20);
        let mut names = listings.begin();
        let mut spill = Spills::default().create(MountId(1), true).await.unwrap();
        for part in [0..1000, 1000..3001] {
            push(&mut names, part);
            if spills {
                names.spill(&mut spill).await.unwrap();
            }
        }
        let listing = finish(2, names);
        assert!(
            listings.memory() <= 3001 * most_per_name,
            "{}",
            listings.memory()
        );
        assert!(
            listing
                .entries(45)
                .map(Result::unwrap)
                .eq((45..3001).map(entry))
        );
        for (n, it) in (0..3001).map(entry).enumerate() {
            assert_eq!(listing.find(&it.name).unwrap(), Some(it.attr));
            assert_eq!(
                listing.names.search(name(2 * n as u64).as_bytes()).unwrap(),
                (n, None)
            );
            assert_eq!(listing.names.inodes.position(it.attr.ino), Some(n));
        }
        assert!(!listing.may_contain(Ino(107)));
        drop(listing);
        assert_eq!(listings.memory(), 0);
    }
}

#[test]
fn added_names_have_their_places_from_any_position() {
    let mut names = Listings::new(1 << 20).begin();
    push(&mut names, 0..70);
    let listing = finish(2, names)
        .with([200, 64, 0, 5, 66].map(|n| (name(n), entry(0).attr)).into())
        .unwrap();
    let all: Vec<_> = (0..=200)
        .filter(|n| n % 2 == 1 && *n < 140 || [0, 64, 66, 200].contains(n))
        .map(name)
        .collect();
    for first in 0..80 {
        assert!(
            listing
                .entries(first)
                .map(|it| it.unwrap().name)
                .eq(all.iter().skip(first).cloned()),
            "{first}"
        );
    }
}

#[test]
fn a_prefetch_gets_no_room_of_listings_that_are_used_or_open() {
    let (listings, now) = (Listings::new(1 << 20), Instant::now());
    for dir in 2..5 {
        let mut names = listings.begin();
        push(&mut names, 0..100);
        listings.insert(
            Lease {
                until: now,
                epoch: 0,
            }
            .on(finish(dir, names)),
            now,
        );
    }
    let (_open, later) = (listings.get(Ino(2), None), now + Duration::from_mins(5));
    listings.get(Ino(3), Some(later));
    listings.make_room(u64::MAX, later);
    assert_eq!(
        [2, 3, 4].map(|dir| listings.get(Ino(dir), None).is_some()),
        [true, true, false]
    );
}

#[test]
fn a_listing_with_scattered_inodes_is_still_invalidated() {
    let (listings, now) = (Listings::new(1000), Instant::now());
    let mut names = listings.begin();
    push(&mut names, 0..3000);
    assert!(!listings.admit(&mut names, now) && names.inodes.is_scattered);
    listings.insert(
        Lease {
            until: now,
            epoch: 0,
        }
        .on(finish(2, names)),
        now,
    );
    listings.remove_inode(Ino(150));
    assert_eq!(listings.memory(), 0);
}
