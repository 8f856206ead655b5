//! Two machines that share only a store, with `write=through`.

use crate::{
    store::Store,
    world::World,
    writing::{THROUGH, await_closed},
};
use std::{
    fs::{self, File},
    io::ErrorKind,
};

#[test]
fn the_store_decides_who_has_created_a_name() {
    for store in Store::both(THROUGH) {
        let _local = store.mount();
        let at = |path: &str| store.world.at(path);
        assert_eq!(fs::read_dir(at("")).unwrap().count(), 0);
        store.put("job", b"");
        if store.is_directory {
            fs::create_dir(store.path("job.d")).unwrap();
        } else {
            store.put("job.d/", b"");
        }
        let refusals = [
            File::create_new(at("job")).err(),
            fs::create_dir(at("job.d")).err(),
        ];
        let refusals = refusals.map(|it| it.map(|error| error.kind()));
        assert_eq!(refusals, [Some(ErrorKind::AlreadyExists); 2], "{store}");
        assert!(at("job.d").is_dir());
    }
}

#[test]
fn the_loser_of_a_race_for_an_empty_file_is_told_and_its_copy_is_reported() {
    let store = Store::bucket(THROUGH);
    let _local = store.mount();
    let path = store.world.at("job");
    let file = File::create_new(&path).unwrap();
    store.put("job", b"");
    assert_eq!(
        file.sync_all().unwrap_err().kind(),
        ErrorKind::StaleNetworkFileHandle
    );
    drop(file);
    await_closed(&path);

    let problems = || store.world.fs_at_master(&["problems"]).output().unwrap();
    let copy = store
        .keys()
        .into_iter()
        .find(|key| key.starts_with("job.conflict-"));
    let copy = copy.unwrap();
    assert!(problems().contains(&copy), "{}", problems());
    fs::remove_file(store.world.at(&copy)).unwrap();
    assert!(!problems().contains("conflict"), "{}", problems());
}

#[test]
fn a_conflict_copy_is_a_problem_whoever_has_made_it() {
    let world = World::new();
    let _local = world.local("64MiB", &["--option", "write=back"]);
    for key in ["d/x.conflict-1799452543546821344", "d/merge.conflict-notes"] {
        world.put_bytes(key, b"theirs");
    }
    assert_eq!(std::fs::read_dir(world.at("d")).unwrap().count(), 2);
    let problems = world.fs(&["problems"], "");
    assert!(
        problems.contains("d/x.conflict-1") && !problems.contains("notes"),
        "{problems}"
    );
}
