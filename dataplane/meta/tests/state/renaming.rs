//! Renames that an under store has made, and that keep their inodes.

use crate::{
    support::*,
    writing::{content, listing_of, writable},
};
use forebay_meta::{Command, Moved, ObjectCopy, Outcome, Reply, StoreRename};
use forebay_types::{Code, FileRef, Fingerprint, Ino};

/// The fingerprint that a store gives a copy.
fn copy_of(text: &str) -> Fingerprint {
    Fingerprint {
        etag: format!("\"{}\"", text.to_uppercase()),
        ..content(text)
    }
}

fn rename(world: &mut World, ino: Ino, [from, to]: [&str; 2], moved: Moved) -> Outcome {
    let entry = |path: &str| {
        let (dir, last) = path.rsplit_once('/').unwrap();
        (world.ino(&format!("{dir}/")), name(last))
    };
    let (from, to) = (entry(from), entry(to));
    world.apply(Command::Renamed(StoreRename {
        from,
        to,
        ino,
        moved,
    }))
}

fn file_at(world: &World, path: &str) -> FileRef {
    world.meta.file_ref(world.ino(path)).unwrap().unwrap()
}

fn assert_counted(world: &mut World) {
    world.reap_all();
    assert_eq!(without_times(usages(&world.meta)), recount(&world.meta));
}

#[test]
fn a_file_keeps_its_id_attributes_and_pin_and_gets_its_new_key() {
    let mut world = writable();
    world.load("/d", &[file("g", "other")]);
    let (before, replaced) = (world.find("/f").unwrap(), world.ino("/d/g"));
    let (ino, id) = (before.ino, file_at(&world, "/f").id);
    world.apply(Command::SetPin { ino, pinned: true });
    let outcome = rename(&mut world, ino, ["/f", "/d/g"], Moved::File(copy_of("one")));
    let after = world.find("/d/g").unwrap();
    assert_eq!(outcome.reply, Reply::Attr(after));
    assert_eq!(
        (after.ino, after.serial, after.mode, after.mtime_ns),
        (ino, before.serial, before.mode, before.mtime_ns)
    );
    let file = file_at(&world, "/d/g");
    assert_eq!((file.id, &file.key[..]), (id, b"d/g".as_slice()));
    assert_eq!(file.fingerprint, copy_of("one"));
    let inodes = outcome.invalidated.inodes;
    assert!(inodes.contains(&ino) && inodes.contains(&replaced));
    assert!(world.find("/f").is_none() && world.meta.is_pinned(ino).unwrap());
    assert_counted(&mut world);
    assert_eq!(world.find("/d/g"), Some(after));
}

#[test]
fn comparisons_neither_undo_the_rename_of_a_file_nor_replace_its_inode() {
    let mut world = writable();
    let (ino, began) = (world.ino("/f"), world.index);
    // One finds the copy before the tree has moved, and an older one ends afterwards.
    world.upsert("/", &[file("g", "ONE")]);
    rename(&mut world, ino, ["/f", "/g"], Moved::File(copy_of("one")));
    listing_of(began, &mut world, &[dir("d"), file("f", "one")]);
    assert!(world.find("/f").is_none());
    let later = [dir("d"), file("f", "new"), file("g", "ONE")];
    listing_of(world.index, &mut world, &later);
    assert!(world.ino("/g") == ino && world.ino("/f") != ino);
    assert_counted(&mut world);
}

#[test]
fn a_file_that_has_lost_its_old_name_meanwhile_continues_as_a_new_inode() {
    let mut world = writable();
    let ino = world.ino("/f");
    world.upsert("/", &[file("f", "later")]);
    rename(&mut world, ino, ["/f", "/g"], Moved::File(copy_of("one")));
    assert_counted(&mut world);
    assert_eq!(file_at(&world, "/f").fingerprint, content("later"));
    assert_eq!(file_at(&world, "/g").fingerprint, copy_of("one"));
}

#[test]
fn a_directory_keeps_all_inodes_below_and_they_get_their_new_keys() {
    let mut world = writable();
    world.load("/d", &[file("a", "one"), file("old", "one"), dir("sub")]);
    world.load("/d/sub", &[file("b", "two")]);
    let paths = ["", "/a", "/old", "/sub", "/sub/b"];
    let inodes = |world: &World, top| paths.map(|path| world.ino(&format!("{top}{path}")));
    let before = inodes(&world, "/d");
    let copies = [("a", "one"), ("old", "newer"), ("sub/b", "two")];
    let copies = copies.map(|(key, text)| ObjectCopy {
        key: key.into(),
        original: content(text),
        copy: copy_of(text),
    });
    let moved = Moved::Directory(copies.into());
    let outcome = rename(&mut world, before[0], ["/d", "/e"], moved);
    assert_eq!((outcome.reply, inodes(&world, "/e")), (Reply::Done, before));
    assert!(
        before
            .iter()
            .all(|ino| outcome.invalidated.inodes.contains(ino))
    );
    let file = file_at(&world, "/e/sub/b");
    assert_eq!(&file.key[..], b"e/sub/b");
    assert_eq!(file.fingerprint, copy_of("two"));
    // The copy has other bytes than this inode.
    assert_eq!(file_at(&world, "/e/old").fingerprint, content("one"));
    assert_counted(&mut world);
}

#[test]
fn a_comparison_of_the_old_keys_of_a_directory_is_refused() {
    let mut world = writable();
    world.load("/d", &[dir("sub")]);
    let (top, sub, began) = (world.ino("/d"), world.ino("/d/sub"), world.index);
    // This listing ran while the objects were deleted.
    world.finish("/d/sub");
    rename(&mut world, top, ["/d", "/e"], Moved::Directory(Vec::new()));
    let finish = |index| Command::AsOf {
        index,
        command: Box::new(Command::FinishSync {
            dir: sub,
            started_ns: second(index),
            entries: Vec::new(),
        }),
    };
    let reply = world.apply(finish(began)).reply;
    assert!(matches!(
        reply,
        Reply::Refused {
            code: Code::Renaming,
            ..
        }
    ));
    assert_eq!(world.synced_ns("/e/sub"), None);
    world.apply(finish(world.index));
    assert!(world.synced_ns("/e/sub").is_some());
}

#[test]
fn a_directory_never_moves_below_itself() {
    let mut world = writable();
    let (ino, moved) = (world.ino("/d"), Moved::Directory(Vec::new()));
    let reply = rename(&mut world, ino, ["/d", "/d/e"], moved).reply;
    assert!(matches!(
        reply,
        Reply::Refused {
            code: Code::InvalidArgument,
            ..
        }
    ));
    assert_eq!(world.ino("/d"), ino);
}
