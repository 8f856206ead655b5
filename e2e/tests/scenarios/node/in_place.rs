//! Programs change parts of large files.

use super::{
    mappings::with_file, program::Program, scratch::volumes, write_back, writing::writable_volume,
    *,
};
use crate::{store::Store, writing::BACK};
use forebay_testkit::s3::{Effect, Fault, Op};

const SIZE: usize = 16 << 20;

/// A line for a [`Program`] that writes `file` with the plain [`content`].
pub(crate) const CREATE: &str = "write('file', b'.' * (16 << 20))";

/// The file with `start` at its beginning.
pub(crate) fn content(start: &str) -> Vec<u8> {
    let mut bytes = vec![b'.'; SIZE];
    bytes[..start.len()].copy_from_slice(start.as_bytes());
    bytes
}

/// A program that has written `file`, opened it again as `fd`, and written "ab" to its beginning.
fn editing(at: &Path) -> Program {
    let mut program = Program::start(at);
    program.run(CREATE);
    program.run("fd = os.open('file', os.O_WRONLY); os.write(fd, b'ab')");
    program
}

#[test]
fn changes_are_seen_by_all_readers_and_saved_by_close() {
    for store in Store::with_scratch() {
        let _local = with_file(&store, || store.mount());
        let mut program = Program::start(&store.world.mount_point());
        program.run("old = open('file', 'rb', 0); old.read(); before = os.stat('file')");
        program.run("fd = os.open('file', os.O_WRONLY); os.write(fd, b'ab')");
        program.run("assert os.stat('file').st_mtime_ns > before.st_mtime_ns");
        program.run("assert os.pread(old.fileno(), 3, 0) == b'ab.'");
        program.run("new = open('file', 'rb', 0); assert new.read(2) == b'ab'");
        program.run("os.write(fd, b'c'); os.utime(fd, (7, 7)); os.close(fd)");
        store.assert_has("file", content("abc"));
        program.run("assert new.read(1) == b'c'; old.close(); new.close()");
        program.run("os.close(os.open('file', os.O_WRONLY)); after = os.stat('file')");
        program.run("assert (after.st_mtime, after.st_ino) == (7, before.st_ino), after");
        let shown = fs::read(store.world.at("file")).unwrap();
        assert!(shown == content("abc"), "{store}");
        assert_eq!(names(&store.world.mount_point()), ["file"]);
    }
}

#[test]
fn concurrent_opens_of_all_kinds_lose_no_write() {
    let [store, _] = Store::both(BACK);
    let _local = with_file(&store, || store.mount());
    let flags = ["O_WRONLY", "O_WRONLY", "O_RDWR", "O_WRONLY | os.O_DSYNC"];
    let mut programs = flags.map(|_| Program::start(&store.world.mount_point()));
    for (n, (program, flags)) in programs.iter_mut().zip(flags).enumerate() {
        program.run("import random, time");
        // The pauses let the file be uploaded at times, and let it have no writer.
        program.send(&format!("for i in range(50): fd = os.open('file', os.{flags}); os.pwrite(fd, b'x', {n} * 50 + i); os.close(fd); time.sleep(random.random() / 50)"));
    }
    for program in programs {
        assert_eq!(program.answer().as_deref(), Some("ok"));
    }
    store.assert_has("file", content(&"x".repeat(200)));
    assert_eq!(store.keys(), ["file"]);
}

#[test]
fn an_open_does_not_wait_for_an_upload() {
    let [store, _] = Store::both(BACK);
    let _local = store.mount();
    let server = &store.world.server;
    let held = server.inject(Fault::new(Effect::Hold).on(Op::Put));
    let mut program = Program::start(&store.world.mount_point());
    program.run(CREATE);
    assert!(held.wait_for_hits(1, PATIENCE));
    program.send("os.close(os.open('file', os.O_WRONLY))");
    eventually("the file is opened", Duration::from_secs(5), || {
        program.try_answer().is_some_and(|answer| answer == "ok")
    });
}

#[test]
fn a_file_that_fills_its_quota_can_change_but_not_grow() {
    let [store, _] = Store::both(BACK);
    let _local = with_file(&store, || store.mount_with(&["--option", "quota=16MiB"]));
    let mut program = Program::start(&store.world.mount_point());
    program.run("fd = os.open('file', os.O_WRONLY)");
    program.send(&format!("os.pwrite(fd, b'x', {SIZE})"));
    assert_eq!(program.answer().as_deref(), Some("EDQUOT"));
    program.run("os.write(fd, b'a'); os.close(fd)");
    store.assert_has("file", content("a"));
}

#[test]
fn the_next_fuse_host_continues_with_the_changes() {
    for mode in ["through", "back", "scratch"] {
        let mut node = Node::start();
        let at = match mode {
            "scratch" => volumes::<1>(&node)[0].clone(),
            mode => writable_volume(&node, mode),
        };
        let mut program = editing(&at);
        for (kill, letter) in [(true, 'c'), (false, 'd')] {
            node.replace_host(kill);
            program.run(&format!("os.write(fd, b'{letter}'); os.fsync(fd)"));
            program.run(&format!(
                "with open('file', 'rb') as file: assert b'{letter}' in file.read(9)"
            ));
        }
        program.run("os.write(fd, b'e')");
        node.replace_host(true);
        program.run("os.close(fd)");
        let shown = fs::read(at.join("file")).unwrap();
        assert!(shown == content("abcde"), "{mode}");
        assert!(mode == "scratch" || node.object("file") == Some(content("abcde")));
        assert_eq!(names(&at), ["file"]);
    }
}

#[test]
fn an_open_file_is_uploaded_and_then_synced_without_the_store() {
    let mut node = Node::in_playground(1, 2, &["--takeover-seconds", "3"]);
    let at = writable_volume(&node, "back");
    node.await_workers();
    let mut program = editing(&at);
    program.run("os.fsync(fd)");
    node.await_object("file", &content("ab"));
    node.await_clean();
    let refusal = node.refuse_uploads("");
    program.run("os.write(fd, b'c'); os.fsync(fd)");
    // What was acknowledged outlasts a truncation, too.
    program.run("os.ftruncate(fd, 0); os.pwrite(fd, b'half', 0)");
    node.lose();
    refusal.lift();
    node.await_object("file", &content("abc"));
}

#[test]
fn a_file_that_is_synced_and_renamed_leaves_nothing_behind() {
    let (node, at) = write_back::start();
    let mut program = editing(&at);
    program.run("os.fsync(fd); os.rename('file', 'renamed'); os.close(fd)");
    node.await_object("renamed", &content("ab"));
    node.await_clean();
    assert_eq!(names(&at), ["renamed"]);
    assert_eq!(node.object("file"), None);
}
