//! Programs change files through shared mappings. `msync` saves a file as `fsync` does.

use super::{
    in_place::{CREATE, content},
    program::Program,
    writing::{volume_at, writable_volume},
    *,
};
use crate::{
    store::Store,
    writing::{BACK, THROUGH},
};
use forebay_testkit::{
    process::Local,
    s3::{Effect, Fault, Op},
};
use std::os::unix::fs::MetadataExt as _;

/// A program that has opened `file` as `fd`, and mapped it as `m`.
pub(crate) fn mapping(at: &Path) -> Program {
    let mut program = Program::start(at);
    program.run("import mmap; fd = os.open('file', os.O_RDWR); m = mmap.mmap(fd, 0)");
    program
}

/// The mount of a store with a large `file`.
pub(crate) fn with_file(store: &Store, mount: impl Fn() -> Local) -> Local {
    if !store.is_scratch() {
        store.put("file", &content(""));
        return mount();
    }
    let local = mount();
    let mut program = Program::start(&store.world.mount_point());
    program.run(CREATE);
    program.run("os.fsync(os.open('file', os.O_RDONLY))");
    program.end();
    local
}

/// That mount, and a program that has mapped the file.
fn mapped(store: &Store) -> (Local, Program) {
    let local = with_file(store, || store.mount());
    (local, mapping(&store.world.mount_point()))
}

/// Kills the mount and the program, and mounts again.
fn crash(store: &Store, mut local: Local, program: Program) -> Local {
    local.process.kill();
    program.end();
    drop(local);
    store.mount()
}

/// The modes in which the cache has the only copy of a synced file.
fn on_one_disk() -> [Store; 2] {
    let [bucket, _] = Store::both(BACK);
    [bucket, Store::scratch()]
}

/// A node whose volume has one copy, and a program that has mapped a file there.
fn with_one_copy() -> (Node, PathBuf, Program) {
    let node = Node::in_cluster(1, 2);
    let secret = &node.world.credentials.secret_key;
    node.mount_with("/ns/x", "x", secret, "back", &[("copies", "1")])
        .unwrap();
    let at = node.attach(&volume_at(&node, 0)).unwrap();
    Program::start(&at).run(CREATE);
    node.await_object("file", &content(""));
    node.await_clean();
    let program = mapping(&at);
    (node, at, program)
}

#[test]
fn what_msync_has_synced_survives_a_kill_under_the_present_name() {
    for store in Store::with_scratch() {
        let (local, mut program) = mapped(&store);
        program.run("m[:1] = b'a'; m.flush(); os.rename('file', 'renamed'); os.fchmod(fd, 0o600)");
        // The same page again.
        program.run("m[1:2] = b'b'; m.flush()");
        let _local = crash(&store, local, program);
        store.assert_has("renamed", content("ab"));
        assert_eq!(names(&store.world.mount_point()), ["renamed"], "{store}");
        let mode = fs::metadata(store.world.at("renamed")).unwrap().mode();
        assert_eq!(mode & 0o777, 0o600, "{store}");
    }
}

#[test]
fn what_msync_has_synced_outlasts_a_truncation_and_a_kill() {
    for store in on_one_disk() {
        let (local, mut program) = mapped(&store);
        let server = &store.world.server;
        let denied = server.inject(Fault::new(Effect::AccessDenied).on(Op::Put));
        program.run("m[:1] = b'a'; m.flush(); m.close(); os.close(fd)");
        program.run("fd = os.open('file', os.O_WRONLY | os.O_TRUNC); os.write(fd, b'half')");
        local.process.signal(Signal::STOP);
        denied.lift();
        let _local = crash(&store, local, program);
        store.assert_has("file", content("a"));
    }
}

#[test]
fn msync_does_not_bring_a_removed_file_back() {
    for store in on_one_disk() {
        let (local, mut program) = mapped(&store);
        program.run("m[:1] = b'a'; m.flush(); os.remove('file'); m[:1] = b'b'; m.flush()");
        let local = crash(&store, local, program);
        assert_eq!(names(&store.world.mount_point()), [""; 0], "{store}");
        assert!(local.stop().unwrap().success());
        assert_eq!(store.keys(), [""; 0]);
    }
}

#[test]
fn a_mapping_that_outlives_its_descriptor_is_saved() {
    for store in Store::with_scratch() {
        let _local = with_file(&store, || store.mount());
        let mut program = Program::start(&store.world.mount_point());
        // Python's own mappings keep a descriptor.
        program.run("from ctypes import *; c = CDLL(None); c.mmap.restype = c_void_p");
        program.run("fd = os.open('file', os.O_RDWR); size = c_size_t(9)");
        program.run("at = c.mmap(None, size, 3, 1, fd, c_long(0))");
        program.run("memmove(at, b'a', 1); os.close(fd)");
        // A dirty file rests for 15 s while a mapping keeps it open.
        let is_uploaded_soon = store.options != crate::writing::BACK;
        if is_uploaded_soon {
            store.assert_has("file", content("a"));
        }
        program.run("memmove(at + 1, b'b', 1); assert c.msync(c_void_p(at), size, 4) == 0");
        if is_uploaded_soon {
            store.assert_has("file", content("ab"));
        }
        program.run("memmove(at + 2, b'c', 1); c.munmap(c_void_p(at), size)");
        eventually("the last change is saved", PATIENCE, || {
            let published = store.world.fs_at_master(&["cat", "/file"]).output();
            published.is_ok_and(|text| text.as_bytes() == content("abc"))
        });
        store.assert_has("file", content("abc"));
    }
}

#[test]
fn a_mapped_file_that_the_store_refuses_is_kept() {
    let [store, _] = Store::both(THROUGH);
    let (_local, mut program) = mapped(&store);
    let server = &store.world.server;
    let denied = server.inject(Fault::new(Effect::AccessDenied).on(Op::Put));
    program.send("m[:1] = b'a'; m.flush()");
    assert_eq!(program.answer().as_deref(), Some("EACCES"));
    program.end();
    eventually("it is listed", PATIENCE, || {
        let problems = store.world.fs_at_master(&["problems"]).run().unwrap();
        String::from_utf8_lossy(&problems.stdout).contains("/file")
    });
    assert!(fs::read(store.world.at("file")).unwrap() == content("a"));
    denied.lift();
    store.world.fs(&["retry"], "file");
    store.assert_has("file", content("a"));
}

#[test]
fn a_mapped_file_that_is_only_read_is_neither_dirty_nor_uploaded() {
    let (node, _at, mut program) = with_one_copy();
    let uploads = node
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Put));
    program.run("assert m[:1] == b'.'; m.flush(); os.fsync(fd); m.close(); os.close(fd)");
    assert!(node.is_clean() && node.dirty("/ns/x").is_none());
    node.detach("1");
    assert!(node.is_clean() && uploads.hits() == 0);
}

#[test]
fn the_worker_uploads_what_msync_has_synced_after_a_reboot() {
    let (mut node, at, mut program) = with_one_copy();
    node.replace_host(true);
    let refusal = node.refuse_uploads("");
    program.run("m[:1] = b'a'; m.flush()");
    node.lose();
    program.end();
    unmount(&at, UnmountFlags::DETACH).unwrap();
    refusal.lift();
    node.restart_worker(0);
    node.await_object("file", &content("a"));
    node.await_clean();
}

#[test]
fn a_worker_can_stop_while_a_file_is_mapped() {
    let (node, _at, mut program) = with_one_copy();
    program.run("m[:1] = b'a'; m.flush()");
    node.signal_worker(0, Signal::TERM);
    node.playground.await_end(node.worker(0)).unwrap();
    assert!(node.object("file") == Some(content("a")));
    node.restart_worker(0);
    program.run("m[1:2] = b'b'; m.close(); os.close(fd)");
    node.await_object("file", &content("ab"));
    node.await_clean();
}

#[test]
fn what_msync_has_synced_survives_the_loss_of_its_node() {
    for mode in ["through", "back"] {
        let mut node = Node::in_playground(1, 2, &["--takeover-seconds", "3"]);
        let at = writable_volume(&node, mode);
        node.await_workers();
        Program::start(&at).run(CREATE);
        let refusal = (mode == "back").then(|| node.refuse_uploads(""));
        let mut program = mapping(&at);
        program.run("m[:1] = b'a'; m.flush()");
        node.lose();
        drop(refusal);
        node.await_object("file", &content("a"));
    }
}

#[test]
fn other_nodes_see_what_msync_has_synced_in_scratch() {
    let node = Node::in_cluster(1, 2);
    let [here, there] = scratch::volumes(&node);
    node.await_workers();
    Program::start(&here).run(CREATE);
    let mut program = mapping(&here);
    program.run("m[:1] = b'a'; m.flush()");
    eventually("the other node sees it", PATIENCE, || {
        fs::read(there.join("file")).is_ok_and(|bytes| bytes == content("a"))
    });
}
