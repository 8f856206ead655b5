//! What the first access asks of the under store.

use crate::world::{World, assert_same};
use forebay_testkit::s3::{Effect, Fault, Op};
use std::{collections::BTreeSet, fs, thread, time::Duration};
use walkdir::WalkDir;

const WRITABLE: &[&str] = &["--option", "write=through"];
const PATIENCE: Duration = Duration::from_secs(30);

/// Puts the keys into the bucket, checks that a walk finds exactly them, and returns its number of LIST requests.
fn walk(keys: &BTreeSet<String>, options: &[&str]) -> u64 {
    let world = World::new();
    for key in keys {
        world.put_bytes(key, b"x");
    }
    let _local = world.local("1GiB", options);
    let _far = world
        .server
        .inject(Fault::new(Effect::Delay(Duration::from_millis(50))));
    let entries = WalkDir::new(world.mount_point())
        .into_iter()
        .map(Result::unwrap);
    let files = entries.filter(|entry| entry.file_type().is_file());
    let found: BTreeSet<_> = files.map(walkdir::DirEntry::into_path).collect();
    assert!(found == keys.iter().map(|key| world.at(key)).collect());
    world.server.stats().list
}

#[test]
fn a_walk_is_answered_from_a_recursive_listing() {
    let keys = (0..3_000).map(|n| format!("{}/{}/{}/{n}", n % 10, n / 10 % 10, n / 100 % 10));
    for options in [&[], WRITABLE] {
        let lists = walk(&keys.clone().collect(), options);
        assert!(lists < 300, "{lists} requests for 1,111 directories");
    }
}

#[test]
fn a_tree_that_is_too_large_for_one_listing_is_walked_in_parts() {
    let keys = (0..6_000).map(|n| format!("{}/{}/{n}", n % 4, n / 4 % 250));
    let lists = walk(&keys.collect(), &[]);
    assert!(lists < 300, "{lists} requests for 1,005 directories");
}

#[test]
fn known_paths_cost_few_requests_and_only_their_own_bytes() {
    let world = World::new();
    let key = |n: u64| format!("many/{n:05}");
    for n in 0..5_000 {
        world.put(&key(n), n, 100);
    }
    let _local = world.local("1GiB", &[]);
    let before = world.server.stats();
    fs::read(world.at(&key(0))).unwrap();
    let asked = world.server.stats() - before;
    assert!(asked.requests() <= 5, "{asked:?}");
    assert_eq!(fs::read_dir(world.at("many")).unwrap().count(), 5_000);
    // Out of order.
    for n in 1..200 {
        fs::read(world.at(&key(n * 1_919 % 5_000))).unwrap();
    }
    assert_eq!(world.server.stats().bytes, 200 * 100);
}

#[test]
fn known_paths_do_not_wait_for_the_first_listing_of_a_long_directory() {
    let world = World::new();
    let key = |n: u64| format!("many/{n:05}");
    for n in 0..2_000 {
        world.put(&key(n), n, 100);
    }
    let _local = world.local("1GiB", &[]);
    fs::read(world.at(&key(0))).unwrap();
    let hold = Fault::new(Effect::Hold).on(Op::List).below("many/");
    let late = world.server.inject(hold.times(1));
    thread::scope(|scope| {
        let listing = scope.spawn(|| fs::read_dir(world.at("many")).unwrap().count());
        assert!(late.wait_for_hits(1, PATIENCE));
        for n in 1..20 {
            fs::read(world.at(&key(n * 1_919 % 2_000))).unwrap();
        }
        assert!(!listing.is_finished());
        late.lift();
        assert_eq!(listing.join().unwrap(), 2_000);
    });
}

#[test]
fn known_paths_in_a_long_directory_do_not_wait_for_each_other() {
    let world = World::new();
    let key = |n: u64| format!("many/{n:05}");
    for n in 0..2_000 {
        world.put(&key(n), n, 100);
    }
    let _local = world.local("1GiB", &[]);
    let hold = Fault::new(Effect::Hold).on(Op::Head).below(&key(0));
    let late = world.server.inject(hold);
    thread::scope(|scope| {
        let first = scope.spawn(|| fs::read(world.at(&key(0))).unwrap());
        assert!(late.wait_for_hits(1, PATIENCE));
        fs::read(world.at(&key(1))).unwrap();
        assert!(late.hits() == 1 && !first.is_finished());
        late.lift();
    });
}

#[test]
fn a_recursive_listing_does_not_undo_what_was_changed_meanwhile() {
    let world = World::new();
    for key in ["a/file", "b/file", "b/replaced/old", "c/new"] {
        world.put_bytes(key, b"x");
    }
    let _local = world.local("1GiB", WRITABLE);
    let names = |dir| {
        let entries = fs::read_dir(world.at(dir)).unwrap();
        entries
            .map(|entry| entry.unwrap().file_name())
            .collect::<Vec<_>>()
    };
    // After that, the first lookup in a neighbor lists its tree.
    world.fs(&["stat"], "a/file");
    let late = world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::List).below("b/").times(1));
    thread::scope(|scope| {
        // Past the kernel, which would lock the directory.
        let lookup = scope.spawn(|| world.fs_at_master(&["stat", "/b/file"]).output().unwrap());
        assert!(late.wait_for_hits(1, PATIENCE));
        world.fs(&["sync"], "b");
        fs::remove_dir_all(world.at("b/replaced")).unwrap();
        fs::rename(world.at("c"), world.at("b/replaced")).unwrap();
        assert!(!lookup.is_finished());
        late.lift();
    });
    assert_eq!(names("b/replaced"), ["new"]);
}

/// A tree with three files to a directory, in the order of a walk.
fn nested(n: u64) -> String {
    format!("{:02}/{}/{}", n / 12, n / 3 % 4, n % 3)
}

#[test]
fn a_tree_in_order_is_fetched_ahead_of_its_reader_and_once() {
    let world = World::new();
    let contents: Vec<_> = (0..600).map(|n| world.put(&nested(n), n, 100)).collect();
    let _local = world.local("1GiB", &[]);
    let delay = || Fault::new(Effect::Delay(Duration::from_millis(20)));
    let _far = world.server.inject(delay());
    let unvisited = world.server.inject(delay().on(Op::Get).below("26/"));
    for (n, content) in (0..).zip(&contents) {
        if nested(n) == "25/0/0" {
            assert!(unvisited.wait_for_hits(12, PATIENCE));
        }
        assert_same(&world.at(&nested(n)), content);
    }
    assert_eq!(world.server.stats().bytes, 600 * 100);
}

#[test]
fn a_tree_in_random_order_costs_only_the_bytes_that_are_read() {
    let world = World::new();
    for n in 0..1_200 {
        world.put(&nested(n), n, 100);
    }
    let _local = world.local("1GiB", &[]);
    for n in 0..200 {
        fs::read(world.at(&nested(n * 457 % 1_200))).unwrap();
    }
    assert_eq!(world.server.stats().bytes, 200 * 100);
}

#[test]
fn the_next_epoch_does_not_wait_for_the_store_in_each_directory() {
    for options in [&[], WRITABLE] {
        let world = World::new();
        let mut contents: Vec<_> = (0..1_200).map(|n| world.put(&nested(n), n, 100)).collect();
        let _local = world.local("1GiB", &[options, &["--option", "sync=3s"]].concat());
        world.fs(&["load"], "");
        contents[700] = world.put(&nested(700), 1, 200);
        thread::sleep(Duration::from_secs(3));
        let before = world.server.stats();
        for (n, content) in (0..).zip(&contents) {
            assert_same(&world.at(&nested(n)), content);
        }
        let asked = world.server.stats() - before;
        assert!(asked.requests() < 500, "{asked:?} for 501 directories");
    }
}
