//! The kernel writes large files by itself that programs change in place (decision 29).

use super::{program::Program, scratch::volumes, write_back, writing::writable_volume, *};
use crate::{
    store::Store,
    writing::{BACK, THROUGH, await_closed},
};
use forebay_testkit::s3::{Effect, Fault, Op};

pub(super) const SIZE: usize = 16 << 20;

/// The file with `start` at its beginning.
pub(crate) fn content(start: &str) -> Vec<u8> {
    let mut bytes = vec![b'.'; SIZE];
    bytes[..start.len()].copy_from_slice(start.as_bytes());
    bytes
}

/// A program that has written `file`, opened it again as `fd`, and written "ab" to its beginning: "b" while the `host` was stopped.
fn editing(at: &Path, host: &Running) -> Program {
    let mut program = Program::start(at);
    program.run(&format!("write('file', b'.' * {SIZE})"));
    await_closed(&at.join("file"));
    program.run("old = open('file', 'rb', 0); before = os.stat('file').st_mtime_ns");
    program.run("fd = os.open('file', os.O_WRONLY); os.write(fd, b'a')");
    run_without(host, &mut program, "os.write(fd, b'b')");
    program
}

/// Runs a line while the `host` is stopped. It stays so until the result is dropped.
pub(crate) fn run_without<'a>(host: &'a Running, program: &mut Program, line: &str) -> Resume<'a> {
    host.signal(Signal::STOP);
    let resume = Resume(host);
    program.send(line);
    eventually(&format!("{line} needs no FUSE host"), PATIENCE, || {
        program.try_answer().is_some_and(|answer| answer == "ok")
    });
    resume
}

/// Continues a stopped process, also after a failure.
pub(crate) struct Resume<'a>(&'a Running);

impl Drop for Resume<'_> {
    fn drop(&mut self) {
        self.0.signal(Signal::CONT);
    }
}

#[test]
fn changes_are_seen_and_stored_like_any_others() {
    for store in Store::with_scratch() {
        let local = store.mount();
        let mut program = editing(&store.world.mount_point(), &local.process);
        program.run("assert os.stat('file').st_mtime_ns > before and old.read(2) == b'..'");
        program.run("new = open('file', 'rb', 0); assert new.read(2) == b'ab'");
        program.run("os.write(fd, b'c'); os.utime(fd, (7, 7)); os.close(fd)");
        store.assert_has("file", content("abc"));
        program.run("assert new.read(1) == b'c' and os.stat('file').st_mtime == 7");
        // The reader keeps it in passthrough.
        program.run("fd = os.open('file', os.O_WRONLY); os.pwrite(fd, b'd', 3); os.utime(fd, (8, 8)); os.close(fd)");
        store.assert_has("file", content("abcd"));
        program.run("new.close()");
        await_closed(&store.world.at("file"));
        program.run("os.close(os.open('file', os.O_WRONLY)); assert os.stat('file').st_mtime == 8");
        await_closed(&store.world.at("file"));
        assert!(
            fs::read(store.world.at("file")).unwrap() == content("abcd"),
            "{store}"
        );
        assert_eq!(names(&store.world.mount_point()), ["file"]);
    }
}

#[test]
fn a_program_that_outlives_its_mount_does_not_change_what_was_synced() {
    for store in Store::with_scratch() {
        let mut local = store.mount();
        let mut program = editing(&store.world.mount_point(), &local.process);
        // The kernel has a question before the first write after `fsync`.
        program.run("os.fsync(fd); os.pwrite(fd, b'a', 0)");
        local.process.kill();
        drop(local);
        let _local = store.mount();
        store.assert_has("file", content("ab"));
        await_closed(&store.world.at("file"));
        program.run("os.write(fd, b'c')");
        assert!(
            fs::read(store.world.at("file")).unwrap() == content("ab"),
            "{store}"
        );
    }
}

#[test]
fn a_mapping_writes_on_after_all_descriptors_are_closed() {
    for store in Store::with_scratch() {
        let local = store.mount();
        let mut program = editing(&store.world.mount_point(), &local.process);
        // Python's own mappings keep a descriptor.
        program.run("from ctypes import *; c = CDLL(None); c.mmap.restype = c_void_p");
        program.run("both = os.open('file', os.O_RDWR); at = c.mmap(None, c_size_t(9), 3, 1, both, c_long(0))");
        program.run("memmove(at + 2, b'c', 1); os.close(fd); os.close(both)");
        store.assert_has("file", content("abc"));
        program.run("memmove(at + 3, b'd', 1); c.munmap(c_void_p(at), c_size_t(9))");
        await_closed(&store.world.at("file"));
        store.assert_has("file", content("abcd"));
    }
}

#[test]
fn opens_of_all_kinds_at_the_same_time_agree_on_the_mode() {
    let [store, _] = Store::both(BACK);
    let local = store.mount();
    let mut first = editing(&store.world.mount_point(), &local.process);
    first.run("os.close(fd)");
    let flags = ["O_WRONLY", "O_WRONLY", "O_RDWR", "O_WRONLY | os.O_DSYNC"];
    let mut programs = flags.map(|_| Program::start(&store.world.mount_point()));
    for (n, (program, flags)) in programs.iter_mut().zip(flags).enumerate() {
        program.run("import random, time");
        program.send(&format!("for i in range(100): fd = os.open('file', os.{flags}); os.pwrite(fd, b'x', {n} * 100 + i); os.close(fd); time.sleep(random.random() / 50)"));
    }
    for program in programs {
        assert_eq!(program.answer().as_deref(), Some("ok"));
    }
    store.assert_has("file", content(&"x".repeat(400)));
}

#[test]
fn no_part_is_uploaded_early_that_the_kernel_may_change() {
    let [store, _] = Store::both(THROUGH);
    let local = store.mount();
    let mut program = editing(&store.world.mount_point(), &local.process);
    program.run(&format!(
        "import mmap; dots = mmap.mmap(-1, {SIZE}); dots.write(b'.' * {SIZE})"
    ));
    let uploads = store
        .world
        .server
        .inject(Fault::new(Effect::Delay(Duration::ZERO)).on(Op::Put));
    program.run("direct = os.open('file', os.O_RDWR | os.O_DIRECT); [os.write(direct, dots) for _ in 'abc']");
    assert_eq!(uploads.hits(), 0);
    program.run("os.pwrite(fd, b'new', 0); os.close(direct); os.close(fd)");
    await_closed(&store.world.at("file"));
    store.assert_has("file", [content("new"), content(""), content("")].concat());
}

#[test]
fn a_mapped_file_that_the_store_refuses_is_set_aside() {
    let [store, _] = Store::both(THROUGH);
    let local = store.mount();
    let mut program = editing(&store.world.mount_point(), &local.process);
    let _denied = store
        .world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::Put));
    program.run("both = os.open('file', os.O_RDWR); os.close(fd)");
    program.send("os.close(both)");
    assert_ne!(program.answer().as_deref(), Some("ok"));
    await_closed(&store.world.at("file"));
    assert!(fs::read(store.world.at("file")).unwrap() == content(""));
    let problems = store.world.fs_at_master(&["problems"]).run().unwrap();
    assert!(String::from_utf8_lossy(&problems.stdout).contains("/file"));
}

#[test]
fn an_open_does_not_wait_for_an_upload() {
    let [store, _] = Store::both(BACK);
    let _local = store.mount();
    let held = store
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Put));
    let mut program = Program::start(&store.world.mount_point());
    program.run(&format!("write('file', b'.' * {SIZE})"));
    assert!(held.wait_for_hits(1, PATIENCE));
    program.send("os.close(os.open('file', os.O_WRONLY))");
    eventually("the file is opened", Duration::from_secs(5), || {
        program.try_answer().is_some_and(|answer| answer == "ok")
    });
}

#[test]
fn a_quota_still_holds() {
    let [store, _] = Store::both(BACK);
    store.put("file", &content(""));
    let _local = store.mount_with(&["--option", "quota=16MiB"]);
    let mut program = Program::start(&store.world.mount_point());
    program.send(&format!(
        "os.pwrite(os.open('file', os.O_WRONLY), b'x', {SIZE})"
    ));
    assert_eq!(program.answer().as_deref(), Some("EDQUOT"));
}

#[test]
fn the_next_fuse_host_continues_in_passthrough() {
    for mode in ["through", "back", "scratch"] {
        let mut node = Node::start();
        let at = match mode {
            "scratch" => volumes::<1>(&node)[0].clone(),
            mode => writable_volume(&node, mode),
        };
        let mut program = editing(&at, &node.process);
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
        await_closed(&at.join("file"));
        assert!(
            fs::read(at.join("file")).unwrap() == content("abcde"),
            "{mode}"
        );
        assert!(mode == "scratch" || node.object("file") == Some(content("abcde")));
        assert_eq!(names(&at), ["file"]);
    }
}

#[test]
fn an_open_file_is_stored_and_then_synced_without_the_store() {
    let (mut node, at) = write_back::start();
    let mut program = editing(&at, &node.process);
    program.run("os.fsync(fd)");
    node.await_object("file", &content("ab"));
    eventually("the holder has no replica", PATIENCE, || {
        names(&node.cache(1, "pending")).is_empty()
    });
    let refusal = node.refuse_uploads("");
    program.run("os.write(fd, b'c'); os.fsync(fd)");
    // What was acknowledged outlasts a truncation, too.
    program.run("os.ftruncate(fd, 0); os.pwrite(fd, b'half', 0)");
    node.lose();
    refusal.lift();
    node.await_object("file", &content("abc"));
}

#[test]
fn a_closed_file_leaves_nothing_behind_after_a_snapshot() {
    let (node, at) = write_back::start();
    let mut program = editing(&at, &node.process);
    program.run("os.fsync(fd); os.rename('file', 'renamed'); os.close(fd)");
    node.await_object("renamed", &content("ab"));
    node.await_clean();
    assert_eq!(names(&at), ["renamed"]);
}
