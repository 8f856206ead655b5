//! Locks of files that are written.

use crate::{
    node::program::Program,
    store::Store,
    writing::{THROUGH, await_closed},
};
use std::{
    fs::{self, File, TryLockError},
    io::Write as _,
    process::Command,
    thread,
};

fn is_locked(file: &File) -> bool {
    match file.try_lock() {
        Ok(()) => file.unlock().map(|()| false).unwrap(),
        Err(TryLockError::WouldBlock) => true,
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn fcntl_locks_exclude_other_processes_from_their_ranges() {
    for store in Store::with_scratch() {
        let _local = store.mount();
        let [mut first, mut second] = [(); 2].map(|()| {
            let mut program = Program::start(&store.world.mount_point());
            program.run("from fcntl import *; fd = os.open('data', os.O_RDWR | os.O_CREAT)");
            program
        });
        first.run("lockf(fd, LOCK_EX, 10, 0)");
        second.run("lockf(fd, LOCK_EX | LOCK_NB, 10, 10)");
        second.send("lockf(fd, LOCK_SH | LOCK_NB, 1, 9)");
        assert_eq!(second.answer().as_deref(), Some("EAGAIN"), "{store}");
        first.end();
        second.run("lockf(fd, LOCK_EX | LOCK_NB, 10, 0)");
        second.end();
    }
}

#[test]
fn a_lock_holds_for_all_versions_of_a_file() {
    for store in Store::with_scratch() {
        let _local = store.mount();
        let path = store.world.at("data");
        fs::write(&path, "1").unwrap();
        await_closed(&path);
        let reader = File::open(&path).unwrap();
        reader.lock_shared().unwrap();
        let mut writer = File::options().append(true).open(&path).unwrap();
        assert!(is_locked(&writer), "{store}");
        writer.lock_shared().unwrap();
        writer.write_all(b"2").unwrap();
        drop(writer);
        await_closed(&path);
        let later = File::open(&path).unwrap();
        assert!(is_locked(&later), "{store}");
        thread::scope(|scope| {
            scope.spawn(|| later.lock().unwrap());
            drop(reader);
        });
        assert!(is_locked(&File::open(&path).unwrap()), "{store}");
    }
}

#[test]
fn the_locks_of_a_killed_mount_end_with_it() {
    let store = Store::bucket(THROUGH);
    store.put("data", b"");
    let mut local = store.mount();
    let path = store.world.at("data");
    let file = File::open(&path).unwrap();
    file.lock().unwrap();
    local.process.kill();
    drop((file, local));
    let _local = store.mount();
    assert!(!is_locked(&File::open(&path).unwrap()));
}

#[test]
fn a_timer_ends_the_wait_for_a_lock() {
    let store = Store::scratch();
    let _local = store.mount();
    let path = store.world.at("lock");
    let mut command = Command::new("flock");
    command
        .arg(&path)
        .args(["flock", "--timeout=0.2", "--conflict-exit-code=7"])
        .arg(&path)
        .arg("true");
    assert_eq!(command.status().unwrap().code(), Some(7));
}

#[test]
fn a_lock_of_a_replaced_file_does_not_lock_its_successor() {
    let [store, _] = Store::both(THROUGH);
    store.put("log", b"old");
    store.put("next", b"new");
    let _local = store.mount();
    let at = |path: &str| store.world.at(path);
    let old = File::open(at("log")).unwrap();
    fs::rename(at("next"), at("log")).unwrap();
    // The FUSE host has heard of the rename before this returns.
    fs::create_dir(at("later")).unwrap();
    old.lock().unwrap();
    assert!(!is_locked(&File::open(at("log")).unwrap()));
}
