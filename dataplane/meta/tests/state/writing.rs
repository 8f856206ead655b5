//! What clients change in a mount with `write=through`, after its under store was changed.

use crate::support::*;
use forebay_kv::Read as _;
use forebay_meta::{Command, Meta, ObjectCopy, Outcome, Proposal, RenameStep, Reply, UfsKind};
use forebay_types::{
    Access, Attr, Code, Details, Fingerprint, Ino, MountSpec, Op, RequestId, SessionId, SetAttr,
    Special, XattrChange,
};

const ACCESS: Access = Access {
    mode: 0o640,
    uid: 7,
    gid: 8,
};

/// With an under store that clients can change.
pub(crate) fn writable() -> World {
    let mut world = World::new();
    let options = [("write".to_owned(), "through".to_owned())].into();
    let spec = MountSpec {
        options,
        ..spec("/", "mem://a")
    };
    world.apply(mount_of(spec));
    world.load("/", &[dir("d"), file("f", "one")]);
    world
}

pub(crate) fn content(text: &str) -> Fingerprint {
    match file("any", text).kind {
        UfsKind::File { fingerprint, .. } => fingerprint,
        UfsKind::Directory { .. } => unreachable!(),
    }
}

pub(crate) fn publish(parent: Ino, text: &str, stored: &str) -> Command {
    publish_with(parent, text, stored, Details::default())
}

fn publish_with(parent: Ino, text: &str, stored: &str, details: Details) -> Command {
    Command::Op(Op::Publish {
        parent,
        name: name(text),
        access: ACCESS,
        content: content(stored),
        mtime_ns: 77,
        details,
        replaces: None,
        key: None,
    })
}

pub(crate) fn rename(text: &str, new_text: &str) -> Op {
    Op::Rename {
        parent: Ino::ROOT,
        name: name(text),
        new_parent: Ino::ROOT,
        new_name: name(new_text),
        no_replace: false,
    }
}

fn made(outcome: Outcome) -> Attr {
    match outcome.reply {
        Reply::Attr(attr) => attr,
        other => panic!("{other:?}"),
    }
}

fn code(outcome: &Outcome) -> Code {
    match &outcome.reply {
        Reply::Refused { code, .. } => *code,
        other => panic!("{other:?}"),
    }
}

/// What a listing of the root says that began when the commands up to `index` were applied.
pub(crate) fn listing_of(index: u64, world: &mut World, entries: &[forebay_meta::UfsEntry]) {
    let names: Vec<_> = entries.iter().map(|entry| entry.name.clone()).collect();
    let known = world.meta.read_dir(Ino::ROOT, None, usize::MAX).unwrap();
    let gone = known.into_iter().map(|(name, _)| name);
    let gone = gone.filter(|name| !names.contains(name)).collect();
    let parent = Ino::ROOT;
    for command in [
        Command::RemoveEntries {
            parent,
            names: gone,
        },
        Command::FinishSync {
            dir: parent,
            started_ns: second(index),
            entries: entries.to_vec(),
        },
    ] {
        let command = Box::new(command);
        world.apply(Command::AsOf { index, command });
    }
}

#[test]
fn published_content_is_a_new_inode_with_the_attributes_of_its_writer() {
    let mut world = writable();
    let d = world.ino("/d");
    let outcome = world.apply(publish(d, "new", "12345"));
    assert_eq!(outcome.invalidated.entries, [(d, name("new"))]);
    let new = made(outcome);
    assert_eq!(world.find("/d/new"), Some(new));
    assert_eq!((new.size, new.mtime_ns, new.mode), (5, 77, 0o640));
    let file = world.meta.file_ref(new.ino).unwrap().unwrap();
    assert_eq!((&file.key[..], file.size()), (&b"d/new"[..], 5));

    let old = world.ino("/f");
    let replaced = made(world.apply(publish(Ino::ROOT, "f", "two")));
    assert_ne!(replaced.ino, old);
    assert!(world.meta.parent(old).unwrap().is_none());
    // The time is the writer's, whatever the under store says.
    let reply = world.upsert("/", &[crate::support::file("f", "two")]).reply;
    assert_eq!(reply, entries(0, 0, 0));
    assert_eq!(world.find("/f"), Some(replaced));
    assert_eq!(world.meta.stored_mtime_ns(replaced.ino).unwrap(), None);
}

#[test]
fn content_that_a_comparison_has_found_first_keeps_its_inode() {
    let mut world = writable();
    world.upsert("/", &[file("new", "1")]);
    let found = world.ino("/new");
    let published = made(world.apply(publish(Ino::ROOT, "new", "1")));
    assert_eq!((published.ino, published.mode), (found, 0o640));
    assert_eq!(world.find("/new"), Some(published));
}

#[test]
fn a_listing_that_began_before_a_change_does_not_undo_it() {
    let mut world = writable();
    let before = world.index;
    let past = [dir("d"), file("f", "one")];
    let remove = |text| Op::Remove {
        parent: Ino::ROOT,
        name: name(text),
    };
    world.apply(publish(Ino::ROOT, "new", "1"));
    world.apply(Command::Op(remove("f")));
    world.apply(Command::Op(Op::RemoveDir {
        parent: Ino::ROOT,
        name: name("d"),
    }));
    world.apply(Command::Op(Op::Mkdir {
        parent: Ino::ROOT,
        name: name("e"),
        access: ACCESS,
    }));
    assert_eq!(world.tree("/"), ["e/", "new"]);
    listing_of(before, &mut world, &past);
    assert_eq!(world.tree("/"), ["e/", "new"]);
    // One that began afterwards counts, and so does what nobody has changed.
    listing_of(before, &mut world, &[file("other", "1")]);
    assert_eq!(world.tree("/"), ["e/", "new", "other"]);
    let now = world.index;
    listing_of(now, &mut world, &past);
    assert_eq!(world.tree("/"), ["d/", "f"]);
}

#[test]
fn changes_are_remembered_as_long_as_a_comparison_may_not_know_them() {
    let mut world = writable();
    let rows = |world: &World| world.kv.scan(&[0x1e]..&[0x1f]).count();
    world.apply(publish(Ino::ROOT, "a", "1"));
    let first = world.index;
    world.apply(publish(Ino::ROOT, "b", "1"));
    assert_eq!(rows(&world), 2);
    let forget = |index| Command::ForgetChanges { index };
    assert_eq!(world.apply(forget(first)).reply, Reply::Reaped(1));
    assert_eq!(world.apply(forget(first)).reply, Reply::Reaped(0));
    assert_eq!(rows(&world), 1);
}

#[test]
fn a_renamed_file_keeps_its_attributes_and_gets_its_new_key() {
    let mut world = writable();
    world.apply(publish(Ino::ROOT, "a", "1"));
    let pinned = world.ino("/a");
    world.apply(Command::SetPin {
        ino: pinned,
        pinned: true,
    });
    let renamed = made(world.apply(Command::Made {
        op: rename("a", "f"),
        moved: Some((pinned, content("copied"))),
    }));
    assert_eq!(world.tree("/"), ["d/", "f"]);
    assert_eq!(world.find("/f"), Some(renamed));
    assert_eq!((renamed.mode, renamed.mtime_ns), (0o640, 77));
    assert!(world.meta.is_pinned(renamed.ino).unwrap());
    let file = world.meta.file_ref(renamed.ino).unwrap().unwrap();
    assert_eq!(
        (&file.key[..], file.fingerprint),
        (&b"f"[..], content("copied"))
    );
    assert_eq!(without_times(usages(&world.meta)), recount(&world.meta));
}

#[test]
fn the_rename_of_a_file_that_was_reaped_meanwhile_is_refused() {
    let mut world = writable();
    let moved = Some((world.ino("/f"), content("one")));
    world.remove("/", &["f"]);
    world.reap_all();
    let op = rename("f", "g");
    assert_eq!(
        code(&world.apply(Command::Made { op, moved })),
        Code::NotFound
    );
    assert_eq!(world.tree("/"), ["d/"]);
}

#[test]
fn a_renamed_directory_is_listed_under_its_new_key() {
    let mut world = writable();
    let old = world.ino("/d");
    world.apply(publish(old, "a", "1"));
    // As long as the under store has not renamed it.
    let refused = world.apply(Command::Op(rename("d", "e")));
    assert_eq!(code(&refused), Code::CrossMount);
    let renamed = made(world.apply(Command::Made {
        op: rename("d", "e"),
        moved: None,
    }));
    assert_eq!(world.find("/e"), Some(renamed));
    assert!(world.find("/d").is_none() && renamed.ino != old);
    let state = world.meta.dir_state(renamed.ino).unwrap().unwrap();
    assert_eq!((&state.prefix[..], state.synced_ns), (&b"e/"[..], None));
}

#[test]
fn an_operation_succeeds_whose_result_a_comparison_has_found_first() {
    let mut world = writable();
    let moved = world.ino("/f");
    world.apply(Command::Op(Op::SetAttr {
        ino: moved,
        set: SetAttr {
            mode: Some(0o600),
            ..SetAttr::default()
        },
    }));
    world.upsert("/", &[file("moved", "one"), dir("new")]);
    world.remove("/", &["f", "d"]);
    let mut made = |op, moved| world.apply(Command::Made { op, moved }).reply;
    let gone = Op::RemoveDir {
        parent: Ino::ROOT,
        name: name("d"),
    };
    assert_eq!(made(gone, None), Reply::Done);
    let mkdir = Op::Mkdir {
        parent: Ino::ROOT,
        name: name("new"),
        access: ACCESS,
    };
    assert!(matches!(made(mkdir, None), Reply::Attr(attr) if attr.uid == 7));
    let moved = Some((moved, content("one")));
    let renamed = made(rename("f", "moved"), moved);
    assert!(matches!(renamed, Reply::Attr(attr) if attr.mode == 0o600));
    assert_eq!(world.tree("/"), ["moved", "new/"]);
}

#[test]
fn a_new_directory_is_known_to_be_empty() {
    let mut world = writable();
    let d = made(world.apply(Command::Op(Op::Mkdir {
        parent: world.ino("/d"),
        name: name("new"),
        access: ACCESS,
    })));
    assert_eq!(d.mode, 0o640);
    assert_eq!(world.origin("/d/new").1, "d/new/");
    assert_eq!(world.synced_ns("/d/new"), Some(second(world.index)));
}

#[test]
fn attributes_can_be_set_and_files_need_content() {
    let mut world = writable();
    let set = SetAttr {
        mode: Some(0o600),
        ..SetAttr::default()
    };
    let ino = world.ino("/f");
    let set = made(world.apply(Command::Op(Op::SetAttr { ino, set })));
    assert_eq!((set.mode, set.mtime_ns), (0o600, 5));
    assert_eq!(world.find("/f"), Some(set));
    let create = Op::Create {
        parent: Ino::ROOT,
        name: name("x"),
        access: ACCESS,
    };
    assert_eq!(code(&world.apply(Command::Op(create))), Code::Unsupported);
    let mut scratch = World::scratch();
    let published = scratch.apply(publish(scratch.ino("/s"), "x", "1"));
    assert_eq!(code(&published), Code::InvalidArgument);
    let published = scratch.apply(publish(Ino::ROOT, "x", "1"));
    assert_eq!(code(&published), Code::ReadOnly);
}

#[test]
fn details_pass_from_inode_to_inode_until_the_store_replaces_the_file() {
    let mut world = writable();
    let first = world.ino("/f");
    let change = XattrChange {
        name: "user.a".into(),
        value: Some("b".into()),
        must_exist: Some(false),
    };
    let set = Command::Op(Op::SetXattr { ino: first, change });
    assert_eq!(world.apply(set.clone()).invalidated.inodes, [first]);
    assert_eq!(code(&world.apply(set)), Code::AlreadyExists);
    let details = world.meta.details(first).unwrap().unwrap();
    assert_eq!(details.xattrs.get(b"user.a"), Some(&b"b"[..]));

    let root = world.find("/");
    let written = made(world.apply(publish_with(Ino::ROOT, "f", "two", details)));
    assert_eq!(world.find("/"), root, "no name has changed");
    let renamed = made(world.apply(Command::Made {
        op: rename("f", "g"),
        moved: Some((written.ino, content("two"))),
    }));
    assert_eq!((renamed.serial, renamed.has_xattrs), (first, true));
    assert_eq!(
        (renamed.mtime_ns, renamed.ctime_ns),
        (77, second(world.index))
    );
    world.meta = Meta::open(world.kv.clone(), CACHE).unwrap();
    assert_eq!(world.find("/g"), Some(renamed));

    world.upsert("/", &[file("g", "three")]);
    let replaced = world.find("/g").unwrap();
    assert_eq!(
        (replaced.serial, replaced.has_xattrs),
        (replaced.ino, false)
    );
}

#[test]
fn a_special_file_is_empty_and_has_an_inode_of_its_own() {
    let mut world = writable();
    let fifo = Details {
        special: Some(Special::Fifo),
        ..Details::default()
    };
    world.upsert("/", &[file("new", "")]);
    let found = world.ino("/new");
    let new = made(world.apply(publish_with(Ino::ROOT, "new", "", fifo.clone())));
    assert!(new.ino != found && new.special == fifo.special);
    let with_content = made(world.apply(publish_with(Ino::ROOT, "f", "two", fifo)));
    assert_eq!(with_content.special, None);
}

#[test]
fn a_new_directory_counts_its_subdirectories() {
    let mut world = writable();
    let mkdir = |parent, text| {
        let (name, access) = (name(text), ACCESS);
        Command::Op(Op::Mkdir {
            parent,
            name,
            access,
        })
    };
    let links = |world: &World, path| world.find(path).unwrap().links;
    let new = made(world.apply(mkdir(Ino::ROOT, "new"))).ino;
    world.apply(mkdir(new, "a"));
    world.upsert("/new", &[dir("b"), dir("c"), file("f", "1")]);
    assert_eq!((links(&world, "/new"), links(&world, "/")), (5, 2));
    world.upsert("/new", &[file("b", "1")]);
    world.remove("/new", &["c", "f"]);
    assert_eq!(links(&world, "/new"), 3);
    world.apply(Command::Made {
        op: rename("new", "renamed"),
        moved: None,
    });
    world.load("/renamed", &[dir("a"), file("b", "1")]);
    assert_eq!(links(&world, "/renamed"), 3);
    assert_eq!(world.find("/renamed").unwrap().serial, new);
}

#[test]
fn commands_and_outcomes_of_earlier_versions_are_read() {
    let mut world = writable();
    let ino = world.ino("/f");
    let decode = |bytes: &[u8]| Command::Op(postcard::from_bytes(bytes).unwrap());
    // SetAttr: the mode 0o7, and the modification time 3.
    let set = made(world.apply(decode(&[5, ino.0 as u8, 1, 7, 0, 0, 1, 6])));
    assert_eq!((set.mode, set.mtime_ns, set.atime_ns), (0o7, 3, 5));
    // Publish: "n" in the root with the mode 0o7, 2 bytes, the etag "e", and the time 3.
    let publish = decode(&[6, 1, 1, b'n', 7, 0, 0, 2, 0, 1, b'e', 6]);
    world.apply(Command::OpenSession { client: "c".into() });
    let request = RequestId {
        session: SessionId(1),
        sequence: 1,
        acknowledged: 0,
    };
    let proposal = Proposal {
        now_ns: second(world.index),
        request: Some(request),
        command: publish,
    };
    let published = made(apply_one(&world.meta, world.index + 1, &proposal));
    assert_eq!(
        (published.mode, published.size, published.mtime_ns),
        (0o7, 2, 3)
    );

    // Its outcome, without invalidations.
    let mut rows = rows(&*world.kv);
    let outcome = rows.iter_mut().find(|(key, _)| key[0] == 0x19).unwrap();
    outcome.1 = vec![7, published.ino.0 as u8, 0, 2, 6, 7, 0, 0, 1, 0, 0, 0];
    let meta = Meta::open(store_of(&rows), CACHE).unwrap();
    assert_eq!(
        made(apply_one(&meta, world.index + 2, &proposal)),
        published
    );
}

#[test]
fn files_keep_their_inodes_while_the_store_follows_a_rename() {
    let mut world = writable();
    world.load("/d", &[dir("in")]);
    world.load("/d/in", &[file("a", "old")]);
    let [d, inner, a] = ["/d", "/d/in", "/d/in/a"].map(|path| world.ino(path));
    let begin = |from, to| Command::BeginRename {
        from: (Ino::ROOT, name(from)),
        to: (Ino::ROOT, name(to)),
        is_switched: false,
    };
    assert_eq!(world.apply(begin("d", "e")).reply, Reply::Done);
    assert_eq!(code(&world.apply(begin("e", "g"))), Code::Renaming);
    let copy = ObjectCopy {
        key: "in/a".into(),
        original: content("old"),
        copy: content("new"),
    };
    let steps = [
        (RenameStep::Copied(vec![copy]), "d/in/", "old"),
        (RenameStep::Switch, "e/in/", "new"),
        (RenameStep::Deleted(vec!["in/a".into()]), "e/in/", "new"),
        (RenameStep::Rekey(vec![d, inner]), "e/in/", "new"),
    ];
    let began = world.index;
    let check = |world: &mut World, prefix: &str, stored| {
        world.meta = Meta::open(world.kv.clone(), CACHE).unwrap();
        assert_eq!(world.tree("/"), ["e/", "e/in/", "e/in/a", "f"]);
        assert_eq!(world.origin("/e/in").1, prefix);
        let found = world.meta.file_ref(world.ino("/e/in/a")).unwrap().unwrap();
        assert_eq!((found.id.ino, &found.fingerprint), (a, &content(stored)));
        assert_eq!(found.key, format!("{prefix}a"));
        let listed = world.meta.small_dir(inner, 9).unwrap().unwrap();
        assert_eq!(listed[0].file, Some(found));
    };
    for (step, prefix, stored) in steps {
        world.apply(Command::AdvanceRename { dir: d, step });
        // What comparisons find meanwhile.
        world.upsert("/", &[dir("d")]);
        world.remove("/", &["e"]);
        world.upsert("/e/in", &[file("a", stored)]);
        check(&mut world, prefix, stored);
    }
    let step = RenameStep::End;
    world.apply(Command::AdvanceRename { dir: d, step });
    let late = Command::UpsertEntries {
        parent: Ino::ROOT,
        entries: vec![dir("d")],
    };
    world.apply(Command::AsOf {
        index: began,
        command: Box::new(late),
    });
    check(&mut world, "e/in/", "new");
    assert!(world.meta.renames().is_empty() && world.meta.copies(d, None, 1).unwrap().is_empty());
}
