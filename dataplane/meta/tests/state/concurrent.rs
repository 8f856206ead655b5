//! Views beside apply.

use crate::support::*;
use forebay_meta::{Command, Meta, Proposal, Reply, UfsEntry};
use forebay_types::{Access, Ino, Op};
use std::sync::atomic::{AtomicBool, Ordering};

/// Applies `commands` on one thread while another looks with `look`, at least once.
fn while_applying(
    world: &World,
    commands: impl Iterator<Item = Command> + Send,
    look: impl Fn(&Meta),
) {
    let done = AtomicBool::new(false);
    let first = world.index + 1;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for (index, command) in (first..).zip(commands) {
                let proposal = Proposal {
                    now_ns: second(index),
                    request: None,
                    command,
                };
                let reply = apply_one(&world.meta, index, &proposal).reply;
                assert!(!matches!(reply, Reply::Refused { .. }), "{reply:?}");
            }
            done.store(true, Ordering::Release);
        });
        loop {
            let last = done.load(Ordering::Acquire);
            look(&world.meta);
            if last {
                break;
            }
        }
    });
}

#[test]
fn a_listing_shows_whole_commands() {
    let listing = |content: &str| -> Vec<UfsEntry> {
        (0..300)
            .map(|n| file(&format!("{n:03}"), content))
            .collect()
    };
    let mut world = World::mounted();
    world.load("/", &listing("one"));
    let commands = (0..200).flat_map(|n| {
        let entries = listing(if n % 2 == 0 { "three" } else { "one" });
        let upsert = Command::UpsertEntries {
            parent: Ino::ROOT,
            entries,
        };
        [
            upsert,
            Command::Reap {
                before_ns: i64::MAX,
                limit: 10_000,
            },
        ]
    });
    while_applying(&world, commands, |meta| {
        let list = meta.read_dir(Ino::ROOT, None, usize::MAX).unwrap();
        assert_eq!(list.len(), 300);
        assert!(
            list.iter().all(|(_, attr)| attr.size == list[0].1.size),
            "half a command"
        );
        for (name, _) in list.iter().step_by(37) {
            assert!(
                meta.lookup(Ino::ROOT, name).unwrap().is_some(),
                "{name} was always there"
            );
        }
    });
}

#[test]
fn a_nested_mount_is_always_there_while_the_root_changes_under_it() {
    let mut world = World::mounted();
    let root = world.meta.mounts()[0].0;
    world.mount("/way/nested", "mem://b");
    let nested = world.ino("/way/nested");
    let mut mount = root;
    let commands = (0..300).map(move |n| {
        if n % 2 == 0 {
            return Command::Unmount { mount };
        }
        // The numbers of mounts count up.
        mount.0 = 3 + n / 2;
        mount_of(spec("/", "mem://a"))
    });
    while_applying(&world, commands, |meta| {
        assert!(meta.lookup(Ino::ROOT, &name("way")).unwrap().is_some());
        assert_eq!(meta.path(nested).unwrap(), Some(b"/way/nested".to_vec()));
        assert_eq!(meta.read_dir(Ino::ROOT, None, 9).unwrap().len(), 1);
        assert!(meta.attr(Ino::ROOT).unwrap().is_some());
    });
}

#[test]
fn a_path_never_mixes_names_of_different_moments() {
    let mut world = World::scratch();
    let mut way = vec![world.ino("/s")];
    // Deep, so that there is time for renames between reading the two ends.
    for _ in 0..500 {
        let mkdir = Op::Mkdir {
            parent: way[way.len() - 1],
            name: name("a"),
            access: Access {
                mode: 0o755,
                uid: 0,
                gid: 0,
            },
        };
        let Reply::Attr(made) = world.apply(Command::Op(mkdir)).reply else {
            panic!("no directory was made");
        };
        way.push(made.ino);
    }
    let (top, bottom, last) = (way[0], way[499], way[500]);
    let rename = |(parent, old, new)| {
        Command::Op(Op::Rename {
            parent,
            name: name(old),
            new_parent: parent,
            new_name: name(new),
            no_replace: true,
        })
    };
    // The first name is `b` only while the last one is.
    let round = [
        (bottom, "a", "b"),
        (top, "a", "b"),
        (top, "b", "a"),
        (bottom, "b", "a"),
    ];
    let commands = round.into_iter().cycle().take(8_000).map(rename);
    while_applying(&world, commands, |meta| {
        let path = meta.path(last).unwrap().unwrap();
        assert!(path.starts_with(b"/s/a/") || path.ends_with(b"/b"));
    });
}
