//! Hard links and exchanges in a scratch mount.

use crate::support::*;
use forebay_meta::{Command, Meta, Reply};
use forebay_types::{Access, Code, Details, Ino, Op, ScratchContent, WorkerId};

const ACCESS: Access = Access {
    mode: 0o640,
    uid: 7,
    gid: 8,
};

fn op(world: &mut World, op: Op) -> Option<Code> {
    match world.apply(Command::Op(op)).reply {
        Reply::Refused { code, .. } => Some(code),
        _ => None,
    }
}

fn entry(world: &World, path: &str) -> (Ino, forebay_types::Name) {
    let (dir, last) = path.rsplit_once('/').unwrap();
    (world.ino(dir), name(last))
}

fn content(world: &World, id: u64) -> ScratchContent {
    let (worker, mount) = (WorkerId(9), world.origin("/s").0.unwrap());
    ScratchContent { worker, mount, id }
}

fn publish(world: &mut World, path: &str, id: u64, replaces: Option<u64>) {
    let (parent, name) = entry(world, path);
    let publish = Op::Publish {
        parent,
        name,
        access: ACCESS,
        content: content(world, id).fingerprint(id),
        mtime_ns: 1,
        details: Details::default(),
        replaces: replaces.map(|id| content(world, id).fingerprint(id)),
        key: None,
    };
    assert_eq!(op(world, publish), None);
}

fn link(world: &mut World, from: &str, to: &str) -> Option<Code> {
    let (ino, (parent, name)) = (world.ino(from), entry(world, to));
    op(world, Op::Link { ino, parent, name })
}

fn remove(world: &mut World, path: &str) {
    let (parent, name) = entry(world, path);
    assert_eq!(op(world, Op::Remove { parent, name }), None);
}

fn rename(world: &mut World, from: &str, to: &str) {
    let ((parent, name), (new_parent, new_name)) = (entry(world, from), entry(world, to));
    let no_replace = false;
    assert_eq!(
        op(
            world,
            Op::Rename {
                parent,
                name,
                new_parent,
                new_name,
                no_replace
            }
        ),
        None
    );
}

fn exchange(world: &mut World, one: &str, other: &str) -> Option<Code> {
    let ((parent, name), (other_parent, other_name)) = (entry(world, one), entry(world, other));
    op(
        world,
        Op::Exchange {
            parent,
            name,
            other_parent,
            other_name,
        },
    )
}

/// With the directory `/s/d`, and a file with the names `/s/a`, `/s/b` and `/s/d/c`.
fn linked() -> World {
    let mut world = World::scratch();
    let (parent, name) = entry(&world, "/s/d");
    op(
        &mut world,
        Op::Mkdir {
            parent,
            name,
            access: ACCESS,
        },
    );
    publish(&mut world, "/s/a", 1, None);
    assert_eq!(link(&mut world, "/s/a", "/s/b"), None);
    assert_eq!(link(&mut world, "/s/b", "/s/d/c"), None);
    world
}

#[test]
fn all_names_lead_to_the_new_content_and_the_last_one_frees_it() {
    let mut world = linked();
    publish(&mut world, "/s/d/c", 2, Some(1));
    world.meta = Meta::open(world.kv.clone(), CACHE).unwrap();
    let file = world.find("/s/a").unwrap();
    assert_eq!((file.size, file.links), (2, 3));
    assert_eq!([world.find("/s/b"), world.find("/s/d/c")], [Some(file); 2]);
    rename(&mut world, "/s/a", "/s/b");
    assert_eq!(
        world.tree("/s"),
        ["a", "b", "d/", "d/c"],
        "both are the same file"
    );
    rename(&mut world, "/s/b", "/s/d/b");
    remove(&mut world, "/s/a");
    assert_eq!(world.meta.path(file.ino).unwrap().unwrap(), b"/s/d/b");
    publish(&mut world, "/s/other", 3, None);
    rename(&mut world, "/s/other", "/s/d/b");
    assert_eq!(world.find("/s/d/c").unwrap().links, 1);
    let garbage = |world: &World| world.meta.garbage(WorkerId(9), 9).unwrap();
    assert_eq!(garbage(&world), [content(&world, 1)]);
    remove(&mut world, "/s/d/c");
    assert_eq!(garbage(&world), [1, 2].map(|id| content(&world, id)));
    assert_eq!(without_times(usages(&world.meta)), recount(&world.meta));
}

#[test]
fn a_file_with_several_names_is_reaped_once() {
    let mut world = linked();
    let mount = content(&world, 0).mount;
    world.apply(Command::Unmount { mount });
    while world.reap(1) > 0 {}
    assert_eq!(world.meta.inode_count().unwrap(), 1, "the root");
}

#[test]
fn links_are_refused_as_on_a_disk() {
    let mut world = linked();
    world.mount("/t", forebay_types::MountSpec::SCRATCH);
    assert_eq!(link(&mut world, "/s/a", "/s/b"), Some(Code::AlreadyExists));
    assert_eq!(link(&mut world, "/s/d", "/s/e"), Some(Code::Unsupported));
    assert_eq!(link(&mut world, "/s/a", "/t/a"), Some(Code::CrossMount));
    let refusals = (3..128).filter_map(|n| link(&mut world, "/s/a", &format!("/s/{n}")));
    assert_eq!(refusals.collect::<Vec<_>>(), [Code::TooManyLinks]);
    assert_eq!(world.find("/s/a").unwrap().links, 127);
}

#[test]
fn an_exchange_swaps_names_of_any_kind() {
    let mut world = linked();
    assert_eq!(
        exchange(&mut world, "/s/d", "/s/d/c"),
        Some(Code::InvalidArgument)
    );
    assert_eq!(
        exchange(&mut world, "/s/d/c", "/s/d"),
        Some(Code::InvalidArgument)
    );
    assert_eq!(
        exchange(&mut world, "/s/d", "/s/none"),
        Some(Code::NotFound)
    );
    assert_eq!(exchange(&mut world, "/s/a", "/s/b"), None);
    assert_eq!(exchange(&mut world, "/s/b", "/s/d"), None);
    assert_eq!(world.tree("/s"), ["a", "b/", "b/c", "d"]);
    publish(&mut world, "/s/d", 2, Some(1));
    assert_eq!(world.tree("/s"), ["a", "b/", "b/c", "d"]);
    assert_eq!(world.find("/s/b/c").unwrap().size, 2);
}
