//! Locks and claims of names.

use crate::support::{CACHE, World, file, mount_of, name, rows, spec};
use forebay_meta::{Command, LockChange, LockCommand, LockPlan, LockTable, Meta, Reply};
use forebay_types::{
    Access, Code, Details, Fingerprint, Ino, Level, Lock, LockFamily, LockKind, LockRange,
    LockSessionId, LockedFile, MountSpec, Name, Op,
};

const ACCESS: Access = Access {
    mode: 0o644,
    uid: 0,
    gid: 0,
};

/// With a writable store at `/` that has the file `old`, and a scratch mount at `/s`.
fn world() -> World {
    let mut world = World::new();
    let mut spec = spec("/", "mem://a");
    spec.options.insert("write".into(), "through".into());
    world.apply(mount_of(spec));
    world.mount("/s", MountSpec::SCRATCH);
    world.upsert("/", &[file("old", "x")]);
    world
}

fn lock(kind: LockKind, first: u64, last: u64) -> Lock {
    Lock {
        owner: 1,
        family: LockFamily::Posix,
        file: LockedFile {
            dir: Ino::ROOT,
            name: name("old"),
            serial: Ino(77),
        },
        range: LockRange::new(first, last).unwrap(),
        kind,
        pid: 5,
    }
}

/// Applies a command, and returns the code of its refusal.
fn refusal(world: &mut World, command: Command) -> Option<Code> {
    match world.apply(command).reply {
        Reply::Refused { code, .. } => Some(code),
        _ => None,
    }
}

fn change(world: &mut World, session: u64, change: LockChange) -> Option<Code> {
    let session = LockSessionId(session);
    let node = None;
    let command = LockCommand::Change {
        session,
        node,
        change,
    };
    refusal(world, Command::Lock(command))
}

fn is_claimed(world: &World, dir: Ino, text: &str) -> bool {
    world.meta.refuse_name(dir, &name(text)).unwrap().is_some()
}

fn claim(world: &mut World, session: u64, dir: Ino, text: &str) -> Option<Code> {
    change(world, session, LockChange::Claim(dir, name(text)))
}

fn set(world: &mut World, session: u64, lock: Lock) -> Option<Code> {
    change(world, session, LockChange::Set(lock))
}

/// A master that restarts or installs a snapshot has only the stored rows.
fn assert_stored(world: &World) {
    let reopened = Meta::open(world.kv.clone(), CACHE).unwrap();
    assert_eq!(reopened.locks().table, world.meta.locks().table);
}

#[test]
fn one_session_gets_a_name_until_it_publishes_or_gives_up() {
    let mut world = world();
    let root = Ino::ROOT;
    let exists = Some(Code::AlreadyExists);
    assert_eq!(claim(&mut world, 1, root, "old"), exists);
    assert_eq!(claim(&mut world, 1, Ino(999), "a"), Some(Code::NotFound));
    for (session, text, expected) in [(1, "a", None), (1, "a", None), (2, "a", exists)] {
        assert_eq!(claim(&mut world, session, root, text), expected);
    }
    change(&mut world, 2, LockChange::Unclaim(root, name("a")));
    assert!(is_claimed(&world, root, "a"));
    change(&mut world, 1, LockChange::Unclaim(root, name("a")));
    assert_eq!(claim(&mut world, 2, root, "a"), None);
    assert_stored(&world);

    let publish = Op::Publish {
        parent: root,
        name: name("a"),
        access: ACCESS,
        content: Fingerprint::default(),
        mtime_ns: 1,
        details: Details::default(),
        replaces: None,
        key: None,
    };
    assert_eq!(refusal(&mut world, Command::Op(publish)), None);
    assert!(!is_claimed(&world, root, "a"));
    assert_eq!(claim(&mut world, 1, root, "a"), exists);
    assert_stored(&world);
}

#[test]
fn operations_that_need_a_free_name_respect_claims() {
    let mut world = world();
    let parent = world.ino("/s");
    let access = ACCESS;
    let create = |text| Op::Create {
        parent,
        name: name(text),
        access,
    };
    world.apply(Command::Op(create("f")));
    claim(&mut world, 1, parent, "a");
    let rename = |no_replace| Op::Rename {
        parent,
        name: name("f"),
        new_parent: parent,
        new_name: name("a"),
        no_replace,
    };
    let mkdir = Op::Mkdir {
        parent,
        name: name("a"),
        access,
    };
    let link = Op::Link {
        ino: world.ino("/s/f"),
        parent,
        name: name("a"),
    };
    for op in [create("a"), mkdir, link, rename(true)] {
        let refused = refusal(&mut world, Command::Op(op.clone()));
        assert_eq!(refused, Some(Code::AlreadyExists), "{op:?}");
    }
    assert_eq!(refusal(&mut world, Command::Op(rename(false))), None);
}

#[test]
fn the_claim_of_a_directory_has_all_others_wait_from_level_5_on() {
    let mut world = world();
    let mkdir = || {
        Command::Op(Op::Mkdir {
            parent: Ino::ROOT,
            name: name("free"),
            access: ACCESS,
        })
    };
    assert_eq!(claim(&mut world, 1, Ino::ROOT, Name::PROBE), None);
    assert_eq!(claim(&mut world, 2, Ino::ROOT, "early"), None);
    world.apply(Command::RaiseLevel {
        level: Level::OUTBOX,
    });
    assert_eq!(
        claim(&mut world, 2, Ino::ROOT, "late"),
        Some(Code::Renaming)
    );
    assert_eq!(refusal(&mut world, mkdir()), Some(Code::Renaming));
    assert_eq!(claim(&mut world, 1, Ino::ROOT, "open"), None);
    change(
        &mut world,
        1,
        LockChange::Unclaim(Ino::ROOT, name(Name::PROBE)),
    );
    assert_eq!(claim(&mut world, 2, Ino::ROOT, "late"), None);
    assert_eq!(
        claim(&mut world, 2, Ino::ROOT, "open"),
        Some(Code::AlreadyExists)
    );
    assert_eq!(
        claim(&mut world, 1, Ino::ROOT, Name::PROBE),
        Some(Code::Renaming)
    );
}

#[test]
fn a_conflict_changes_nothing_and_a_closed_session_leaves_no_row() {
    let mut world = world();
    let before = rows(&*world.kv).len();
    assert_eq!(set(&mut world, 1, lock(LockKind::Exclusive, 0, 99)), None);
    let wanted = lock(LockKind::Shared, 10, 19);
    assert_eq!(set(&mut world, 2, wanted.clone()), Some(Code::Busy));
    assert_eq!(world.meta.locks().table.holders().count(), 1);
    set(&mut world, 1, lock(LockKind::Unlock, 10, 19));
    assert_eq!(set(&mut world, 2, wanted), None);
    assert_stored(&world);

    let mut elsewhere = lock(LockKind::Exclusive, 0, 99);
    elsewhere.file.dir = world.ino("/s");
    assert_eq!(set(&mut world, 2, elsewhere), None, "another mount");
    for session in [1, 2].map(LockSessionId) {
        let close = Command::Lock(LockCommand::Close { session });
        world.apply(close);
    }
    assert_eq!(rows(&*world.kv).len(), before);
}

#[test]
fn an_expired_session_keeps_exclusive_locks_and_claims_until_they_are_released() {
    let mut world = world();
    let scratch = world.ino("/s");
    set(&mut world, 1, lock(LockKind::Shared, 0, 0));
    let incarnation = world.index;
    set(&mut world, 1, lock(LockKind::Exclusive, 1, 1));
    claim(&mut world, 1, scratch, "a");
    let release = |dir| {
        let dirs = vec![dir];
        Command::Lock(LockCommand::Release { incarnation, dirs })
    };
    world.apply(release(scratch));
    assert!(is_claimed(&world, scratch, "a"), "still live");

    world.apply(Command::Lock(LockCommand::Expire { incarnation }));
    assert_stored(&world);
    assert_eq!(set(&mut world, 2, lock(LockKind::Exclusive, 0, 0)), None);
    for session in [1, 2] {
        set(&mut world, session, lock(LockKind::Unlock, 1, 1));
        let refused = set(&mut world, session, lock(LockKind::Shared, 1, 1));
        assert_eq!(refused, Some(Code::Busy));
    }
    world.apply(release(Ino::ROOT));
    assert_eq!(set(&mut world, 1, lock(LockKind::Shared, 1, 1)), None);
    let table = world.meta.locks().table;
    assert_eq!(table.session(LockSessionId(1)).unwrap().0, world.index);
    assert!(is_claimed(&world, scratch, "a"));
    world.apply(release(scratch));
    assert_eq!(world.meta.locks().table.holders().count(), 2);
    assert_stored(&world);
}

#[test]
fn a_full_session_can_only_shrink() {
    let mut world = world();
    set(&mut world, 1, lock(LockKind::Shared, 0, 9));
    for number in 1..LockTable::MAX_SESSION_ROWS {
        assert_eq!(claim(&mut world, 1, Ino::ROOT, &number.to_string()), None);
    }
    let more = LockChange::Claim(Ino::ROOT, name("more"));
    let plan = world.meta.locks().plan(LockSessionId(1), None, &more);
    assert!(matches!(plan.unwrap(), LockPlan::Refused(_, why) if why.contains("at most 4096")));
    let full = Some(Code::QuotaExceeded);
    assert_eq!(change(&mut world, 1, more.clone()), full);
    assert_eq!(set(&mut world, 1, lock(LockKind::Unlock, 5, 5)), full);
    assert_eq!(claim(&mut world, 2, Ino::ROOT, "other"), None);
    assert_eq!(set(&mut world, 1, lock(LockKind::Unlock, 0, 9)), None);
    assert_eq!(change(&mut world, 1, more), None);
}
