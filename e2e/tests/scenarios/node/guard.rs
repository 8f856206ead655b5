//! In scratch mounts, and with `write=back` and one copy, the kernel also writes files by itself that programs can map (decision 30).

use super::{
    in_place::{SIZE, content, run_without},
    program::Program,
    write_back::RECOVERY,
    writing::{volume_at, writable_volume},
    *,
};
use crate::{
    store::Store,
    writing::{BACK, await_closed},
};
use forebay_testkit::{
    process::Local,
    s3::{Effect, Fault, Op},
};
use std::os::unix::fs::MetadataExt as _;

/// Writes the file through a mount.
pub(crate) fn create(path: &Path) {
    Program::start(path.parent().unwrap()).run(&format!("write('file', b'.' * {SIZE})"));
    await_closed(path);
}

/// A program that has opened `file` as `fd`, and mapped it as `m`.
pub(crate) fn mapping(at: &Path) -> Program {
    let mut program = Program::start(at);
    program.run("import mmap; fd = os.open('file', os.O_RDWR); m = mmap.mmap(fd, 0)");
    program
}

/// A store with the file, its mount, and a program that has mapped it.
fn mapped(store: &Store) -> (Local, Program) {
    if !store.is_scratch() {
        store.put("file", &content(""));
    }
    let local = store.mount();
    if store.is_scratch() {
        create(&store.world.at("file"));
    }
    let program = mapping(&store.world.mount_point());
    (local, program)
}

/// Kills the mount and the program, and mounts again until everything is stored.
fn crash(store: &Store, mut local: Local, program: Program) {
    local.process.kill();
    program.end();
    drop(local);
    assert!(store.mount().stop().unwrap().success());
}

/// A node whose volume has one copy, and a program that has mapped a file there.
fn in_cluster() -> (Node, PathBuf, Program) {
    let node = Node::in_cluster(1, 2);
    let secret = &node.world.credentials.secret_key;
    node.mount_with("/ns/x", "x", secret, "back", &[("copies", "1")])
        .unwrap();
    let at = node.attach(&volume_at(&node, 0)).unwrap();
    create(&at.join("file"));
    let program = mapping(&at);
    (node, at, program)
}

#[test]
fn what_a_mapping_has_synced_unnoticed_survives_a_kill() {
    for store in Store::both(BACK) {
        let (local, mut program) = mapped(&store);
        program.run("os.rename('file', 'renamed'); os.fchmod(fd, 0o600)");
        let sync = "m[:2] = b'ab'; m.flush()";
        // The host never runs again.
        std::mem::forget(run_without(&local.process, &mut program, sync));
        crash(&store, local, program);
        store.assert_has("renamed", content("ab"));
        assert_eq!(store.keys(), ["renamed"]);
        let _local = store.mount();
        let mode = fs::metadata(store.world.at("renamed")).unwrap().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}

#[test]
fn scratch_files_that_mappings_have_synced_survive_a_kill_under_their_present_names() {
    let store = Store::scratch();
    let at = |path| store.world.at(path);
    let (local, mut program) = mapped(&store);
    // Their keys are all the same.
    let others = ["linked", "removed", "unchanged"].map(|dir| {
        fs::create_dir(at(dir)).unwrap();
        create(&at(dir).join("file"));
        mapping(&at(dir))
    });
    let [mut linked, mut removed, unchanged] = others;
    program.run("os.rename('file', 'renamed'); os.fchmod(fd, 0o600)");
    linked.run("os.link('file', 'second'); os.remove('file'); m[:1] = b'l'; m.flush()");
    removed.run("os.remove('file'); m[:1] = b'r'; m.flush(); os.fsync(fd)");
    let sync = "m[:2] = b'ab'; m.flush()";
    std::mem::forget(run_without(&local.process, &mut program, sync));
    crash(&store, local, program);
    [linked, removed, unchanged]
        .into_iter()
        .for_each(Program::end);

    let _local = store.mount();
    store.assert_has("renamed", content("ab"));
    assert_eq!(fs::metadata(at("renamed")).unwrap().mode() & 0o777, 0o600);
    store.assert_has("linked/second", content("l"));
    store.assert_has("unchanged/file", content(""));
    let all = ["", "linked", "removed", "unchanged"].map(|dir| names(&at(dir)).join(" "));
    assert_eq!(
        all,
        ["linked removed renamed unchanged", "second", "", "file"]
    );
    assert!(names(&store.world.dir.path().join("cache/pending")).is_empty());
}

#[test]
fn a_mapped_scratch_file_is_synced_without_a_copy_and_published_by_close() {
    let store = Store::scratch();
    let (_local, mut program) = mapped(&store);
    let cache = |dir| names(&store.world.dir.path().join("cache").join(dir));
    let before = cache("scratch");
    program.run("os.pwrite(fd, b'a', 0); os.fsync(fd)");
    assert_eq!(cache("scratch"), before);
    program.run("m[1:2] = b'b'; m.close(); os.close(fd)");
    let published = store.world.fs_at_master(&["cat", "/file"]).output();
    assert!(published.unwrap().as_bytes() == content("ab"));
    eventually("one content is left", PATIENCE, || {
        cache("pending").is_empty() && cache("scratch").len() == 1
    });
    assert_eq!(names(&store.world.mount_point()), ["file"]);
    store.assert_has("file", content("ab"));
}

#[test]
fn a_scratch_file_that_is_removed_right_after_its_close_does_not_come_back() {
    let store = Store::scratch();
    let (_local, mut program) = mapped(&store);
    let remove = store.world.fs_at_master(&["rm", "/file"]);
    program.run("m[:1] = b'a'; m.close(); os.close(fd)");
    remove.output().unwrap();
    eventually("passthrough has ended", PATIENCE, || {
        names(&store.world.dir.path().join("cache/pending")).is_empty()
    });
    assert_eq!(names(&store.world.mount_point()), [""; 0]);
}

#[test]
fn what_a_mapping_has_synced_in_scratch_outlasts_a_truncation() {
    let store = Store::scratch();
    let _local = store.mount();
    create(&store.world.at("file"));
    let mut program = Program::start(&store.world.mount_point());
    // Python's own mappings keep a descriptor.
    program
        .run("from ctypes import *; c = CDLL(None); c.mmap.restype = c_void_p; size = c_size_t(9)");
    program.run(
        "fd = os.open('file', os.O_RDWR); at = c_void_p(c.mmap(None, size, 3, 1, fd, c_long(0)))",
    );
    program.run("os.close(fd); os.listdir('.'); os.stat('file')");
    program.run("memmove(at, b'a', 1); assert c.msync(at, size, 4) == 0; c.munmap(at, size)");
    program.run("fd = os.open('file', os.O_WRONLY | os.O_TRUNC); os.write(fd, b'half')");
    eventually("it is published", RECOVERY, || {
        let published = store.world.fs_at_master(&["cat", "/file"]).output();
        published.is_ok_and(|text| text.starts_with('a'))
    });
    program.end();
}

#[test]
fn a_guard_takes_the_place_of_a_damaged_scratch_file() {
    let store = Store::scratch();
    let (local, mut program) = mapped(&store);
    program.run("m[:1] = b'a'; m.flush()");
    let contents = store.world.dir.path().join("cache/scratch");
    fs::write(contents.join(&names(&contents)[0]), "short").unwrap();
    crash(&store, local, program);
    let _local = store.mount();
    store.assert_has("file", content("a"));
}

#[test]
fn a_guard_stays_until_the_published_scratch_file_is_safe() {
    let store = Store::scratch();
    let (_local, mut program) = mapped(&store);
    program.run("m.flush()");
    let cache = store.world.dir.path().join("cache");
    let contents = cache.join("scratch");
    fs::write(contents.join(&names(&contents)[0]), "short").unwrap();
    program.end();
    eventually("the guard is removed", RECOVERY, || {
        names(&cache.join("pending")).is_empty()
    });
    await_closed(&store.world.at("file"));
    store.assert_has("file", content(""));
}

#[test]
fn a_mapping_that_outlives_its_mount_does_not_change_a_published_scratch_file() {
    let store = Store::scratch();
    let (mut local, mut program) = mapped(&store);
    program.run("m[:1] = b'a'; m.flush()");
    local.process.kill();
    drop(local);
    let _local = store.mount();
    await_closed(&store.world.at("file"));
    program.run("m[:1] = b'b'");
    store.assert_has("file", content("a"));
}

#[test]
fn in_a_cluster_msync_of_a_scratch_file_reaches_the_fuse_host() {
    let node = Node::in_cluster(1, 2);
    let [here, there] = super::scratch::volumes(&node);
    node.await_workers();
    create(&here.join("file"));
    let mut program = mapping(&here);
    program.run("m[:1] = b'a'; m.flush()");
    eventually("the other node sees it", PATIENCE, || {
        fs::read(there.join("file")).is_ok_and(|bytes| bytes == content("a"))
    });
    assert!(names(&node.cache(0, "pending")).is_empty());
}

#[test]
fn a_mapping_that_stays_open_is_stored_after_each_change() {
    let [store, _] = Store::both(BACK);
    let (local, mut program) = mapped(&store);
    // The same page, and no call that the FUSE host sees.
    for start in ["a", "b"] {
        program.run(&format!("m[:1] = b'{start}'"));
        eventually("it is stored", RECOVERY, || {
            store.get("file") == Some(content(start))
        });
    }
    program.run("m[:1] = b'c'; m.flush()");
    crash(&store, local, program);
    store.assert_has("file", content("c"));
    assert_eq!(store.keys(), ["file"]);
}

#[test]
fn an_upload_that_a_killed_mount_never_heard_of_is_no_conflict() {
    let [store, _] = Store::both(BACK);
    let (mut local, mut program) = mapped(&store);
    let server = &store.world.server;
    let held = server.inject(Fault::new(Effect::Hold).on(Op::Put).times(1));
    program.run("m[:1] = b'a'");
    assert!(held.wait_for_hits(1, RECOVERY));
    program.run("m[:2] = b'ab'; m.flush()");
    local.process.kill();
    store.put("file", &content("a"));
    crash(&store, local, program);
    store.assert_has("file", content("ab"));
    assert_eq!(store.keys(), ["file"]);
}

#[test]
fn a_removed_file_does_not_come_back() {
    let [store, _] = Store::both(BACK);
    let (local, mut program) = mapped(&store);
    program.run("os.remove('file'); m[:1] = b'a'; m.flush(); os.fsync(fd)");
    crash(&store, local, program);
    assert_eq!(store.keys(), [""; 0]);
}

#[test]
fn what_was_written_before_a_truncation_is_stored_first() {
    let [store, _] = Store::both(BACK);
    let (_local, mut program) = mapped(&store);
    program.run("m[:1] = b'a'; m.close(); os.ftruncate(fd, 0)");
    assert!(store.get("file") == Some(content("a")));
    program.run("os.write(fd, b'new'); os.close(fd)");
    store.assert_has("file", "new");
}

#[test]
fn a_file_that_is_written_anew_right_after_its_close_survives_a_kill() {
    let [store, _] = Store::both(BACK);
    let (local, mut program) = mapped(&store);
    let server = &store.world.server;
    let denied = server.inject(Fault::new(Effect::AccessDenied).on(Op::Put));
    program.run("m[:1] = b'a'; m.close(); os.close(fd)");
    // Answered after the release of the descriptor.
    program.run("os.listdir('.'); os.stat('file')");
    program.run("fd = os.open('file', os.O_WRONLY | os.O_TRUNC); os.write(fd, b'half')");
    local.process.signal(Signal::STOP);
    denied.lift();
    crash(&store, local, program);
    store.assert_has("file", content("a"));
}

#[test]
fn a_mapping_without_a_descriptor_is_not_stored_every_second() {
    let [store, _] = Store::both(BACK);
    store.put("file", &content(""));
    let _local = store.mount();
    let mut program = Program::start(&store.world.mount_point());
    // Python's own mappings keep a descriptor.
    program.run("from ctypes import *; c = CDLL(None); c.mmap.restype = c_void_p");
    program.run(
        "fd = os.open('file', os.O_RDWR); at = c.mmap(None, c_size_t(9), 3, 1, fd, c_long(0))",
    );
    program.run("memmove(at, b'a', 1); os.close(fd)");
    store.assert_has("file", content("a"));
    let stored = std::time::Instant::now();
    program.run("memmove(at, b'b', 1)");
    eventually("it is stored", RECOVERY, || {
        store.get("file") == Some(content("b"))
    });
    assert!(stored.elapsed() > Duration::from_secs(5));
}

#[test]
fn a_file_that_is_only_read_is_neither_dirty_nor_stored() {
    let (node, at, mut program) = in_cluster();
    let server = &node.world.server;
    let uploads = server.inject(Fault::new(Effect::Delay(Duration::ZERO)).on(Op::Put));
    run_without(&node.process, &mut program, "assert m[:1] == b'.'");
    program.run("os.fsync(fd)");
    assert!(!node.is_clean() && node.dirty("/ns/x").is_none());
    program.end();
    await_closed(&at.join("file"));
    node.await_clean();
    assert_eq!(uploads.hits(), 0);
}

#[test]
fn the_worker_stores_what_was_synced_after_a_reboot() {
    let (mut node, at, mut program) = in_cluster();
    node.replace_host(true);
    program.run("os.pwrite(fd, b'a', 0); os.fsync(fd)");
    node.await_object("file", &content("a"));
    eventually("nothing is dirty", PATIENCE, || {
        node.dirty("/ns/x").is_none()
    });
    let sync = "m[1:2] = b'b'; m.flush()";
    std::mem::forget(run_without(&node.process, &mut program, sync));
    node.lose();
    // As after a reboot. The kernel has the content open as long as the dead mount exists.
    program.end();
    unmount(&at, UnmountFlags::DETACH).unwrap();
    let _worker = node.restart_worker(0);
    node.await_object("file", &content("ab"));
    node.await_clean();
}

#[test]
fn a_worker_can_stop_while_a_file_is_mapped() {
    let (node, _at, mut program) = in_cluster();
    program.run("m[:1] = b'a'; m.flush(); os.fsync(fd)");
    node.signal_worker(0, Signal::TERM);
    forebay_testkit::process::wait_for_end(node.worker(0).pid, RECOVERY).unwrap();
    assert!(node.object("file") == Some(content("a")));
    let _worker = node.restart_worker(0);
    program.run("m[1:2] = b'b'; m.close(); os.close(fd)");
    node.await_object("file", &content("ab"));
    node.await_clean();
}

#[test]
fn where_one_disk_is_not_enough_msync_reaches_the_fuse_host() {
    for mode in ["through", "back"] {
        let mut node = Node::in_cluster(1, 2);
        let at = writable_volume(&node, mode);
        node.await_workers();
        create(&at.join("file"));
        let mut program = mapping(&at);
        program.run("m[:1] = b'a'; m.flush()");
        node.lose();
        node.await_object("file", &content("a"));
    }
}
