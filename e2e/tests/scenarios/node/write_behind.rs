//! Large writes are answered before the file in the cache has them (decision 31).

use super::{program::Program, scratch::volumes, writing::writable_volume, *};
use crate::{store::Store, writing::await_closed};
use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
use std::{fs::File, os::unix::fs::MetadataExt as _};

const MIB: usize = 1 << 20;
/// Bytes that [`writing`] writes, after which large writes are queued. No other file of a FUSE host has this size.
const START: usize = 6 * MIB + 7;

/// The start of the file, followed by 1 MiB of each letter.
pub(crate) fn content(letters: &str) -> Vec<u8> {
    let parts = letters.bytes().map(|letter| vec![letter; MIB]);
    [vec![b'.'; START], parts.collect::<Vec<_>>().concat()].concat()
}

/// A program that has written the start of `file`, and has it open as `fd`. `put(letter)` appends 1 MiB in one request.
pub(crate) fn writing(at: &Path) -> Program {
    let mut program = Program::start(at);
    program.run(&format!(
        "import mmap; MIB = {MIB}; START = {START}; aligned = mmap.mmap(-1, MIB)"
    ));
    program.run("def put(letter): aligned[:] = letter * MIB; assert os.write(fd, aligned) == MIB");
    program.run("fd = os.open('file', os.O_WRONLY | os.O_CREAT); os.write(fd, b'.' * START)");
    program
}

/// The descriptors of a process.
fn descriptors(process: &Running) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(format!("/proc/{}/fd", process.pid())).unwrap();
    entries.flatten().map(|entry| entry.path())
}

/// Makes all writes to the file of [`writing`] in the cache fail until it is dropped, as `chattr +i` does.
pub(crate) struct Immutable(File, IFlags);

impl Immutable {
    pub(crate) fn set(host: &Running) -> Immutable {
        let is_content =
            |path: &PathBuf| fs::metadata(path).is_ok_and(|file| file.len() == START as u64);
        let find = || descriptors(host).find(is_content);
        eventually("the start is applied", PATIENCE, || find().is_some());
        let file = File::open(find().unwrap()).unwrap();
        let is_ext4 = rustix::fs::fstatfs(&file).unwrap().f_type == 0xef53;
        assert!(is_ext4, "this test needs TMPDIR on ext4");
        let flags = ioctl_getflags(&file).unwrap();
        ioctl_setflags(&file, flags | IFlags::IMMUTABLE).expect("this test needs root");
        Immutable(file, flags)
    }
}

impl Drop for Immutable {
    fn drop(&mut self) {
        let _ = ioctl_setflags(&self.0, self.1);
    }
}

#[track_caller]
fn assert_fails(program: &mut Program, line: &str) {
    program.send(line);
    assert_eq!(program.answer().as_deref(), Some("EIO"), "{line}");
}

/// A node with a volume, for each mode.
fn nodes() -> impl Iterator<Item = (Node, PathBuf)> {
    ["through", "back", "scratch"].into_iter().map(|mode| {
        let node = Node::start();
        let at = match mode {
            "scratch" => volumes::<1>(&node)[0].clone(),
            mode => writable_volume(&node, mode),
        };
        (node, at)
    })
}

#[test]
fn each_call_sees_the_writes_before_it() {
    let calls = [
        (
            "with open('file', 'rb') as file: assert file.read()[START:] == b'a' * MIB",
            "a",
        ),
        ("assert os.stat('file').st_size == START + MIB", "a"),
        ("os.pwrite(fd, b'b' * MIB, START)", "b"),
        ("os.ftruncate(fd, START)", ""),
        ("os.ftruncate(fd, 0); os.pwrite(fd, b'.' * START, 0)", ""),
        (
            "import ctypes as c; assert c.CDLL(None).fallocate(fd, 3, c.c_long(START), c.c_long(MIB)) == 0",
            "\0",
        ),
        (
            "os.fsync(fd); os.ftruncate(fd, 0); os.pwrite(fd, b'.' * START, 0)",
            "",
        ),
    ];
    for store in Store::with_scratch().filter(|store| !store.is_directory) {
        let local = store.mount();
        for (call, letters) in calls {
            let mut program = writing(&store.world.mount_point());
            // The write stays in the queue, so that the call has to apply it.
            let immutable = Immutable::set(&local.process);
            queue(&local.process, &mut program);
            drop(immutable);
            program.run(call);
            program.run("os.close(fd)");
            store.assert_has("file", content(letters));
            await_closed(&store.world.at("file"));
            program.run("os.remove('file')");
        }
    }
}

/// Appends "a" to an [`Immutable`] file, and waits until the FUSE host has failed to apply that.
pub(crate) fn queue(host: &Running, program: &mut Program) {
    let failures = || host.stderr().matches("a queued write failed").count();
    let before = failures();
    program.run("put(b'a')");
    eventually("the write fails", PATIENCE, || failures() > before);
}

#[test]
fn a_write_that_fails_later_is_reported_until_it_succeeds_also_by_the_next_fuse_host() {
    for (mut node, at) in nodes() {
        let mut program = writing(&at);
        let immutable = Immutable::set(&node.process);
        queue(&node.process, &mut program);
        for kill in [true, false, true] {
            for call in [
                "put(b'x')",
                "os.write(fd, b'x')",
                "os.fsync(fd)",
                "open('file', 'rb', 0).read(1)",
            ] {
                assert_fails(&mut program, call);
            }
            node.replace_host(kill);
        }
        program.run("assert os.stat('file').st_size == START + MIB");
        assert_eq!(node.object("file"), None);
        drop(immutable);
        program.run("put(b'b'); os.close(fd)");
        await_closed(&at.join("file"));
        assert!(fs::read(at.join("file")).unwrap() == content("ab"));
    }
}

#[test]
fn close_fails_and_stores_nothing_while_a_write_fails() {
    for store in Store::with_scratch().filter(|store| !store.is_directory) {
        let local = store.mount();
        let mut program = writing(&store.world.mount_point());
        let _immutable = Immutable::set(&local.process);
        program.run("put(b'a')");
        assert_fails(&mut program, "os.close(os.dup(fd))");
        assert_fails(&mut program, "os.close(fd)");
        eventually("the file is gone", PATIENCE, || {
            names(&store.world.mount_point()).is_empty()
        });
        assert_eq!(store.get("file"), None, "{store}");
    }
}

#[test]
fn a_removed_file_reports_a_failed_write_until_it_is_emptied() {
    let store = Store::scratch();
    let local = store.mount();
    let mut program = writing(&store.world.mount_point());
    let immutable = Immutable::set(&local.process);
    program.run("put(b'a'); os.remove('file')");
    assert_fails(&mut program, "os.fsync(fd)");
    // This truncation fails, too, so it must not drop the write.
    assert_fails(&mut program, "os.ftruncate(fd, 0)");
    program.run("assert os.fstat(fd).st_size == START + MIB");
    drop(immutable);
    program.run("os.ftruncate(fd, 0); os.fsync(fd); assert os.fstat(fd).st_size == 0");
}

#[test]
fn an_offset_that_the_disk_refuses_does_not_block_the_file() {
    let store = Store::scratch();
    let _local = store.mount();
    let mut program = writing(&store.world.mount_point());
    // Some file systems accept it.
    program.send("os.pwrite(fd, aligned, 1 << 60)");
    assert!(program.answer().is_some());
    program.run("os.ftruncate(fd, START); put(b'a'); os.close(fd)");
    store.assert_has("file", content("a"));
}

#[test]
fn files_that_are_written_side_by_side_bypass_the_queue() {
    let store = Store::scratch();
    let local = store.mount();
    let mut program = writing(&store.world.mount_point());
    let _immutable = Immutable::set(&local.process);
    program.run("write('other', bytes(3 * MIB))");
    assert_fails(&mut program, "put(b'a')");
}

#[test]
fn kills_lose_no_write_and_repeat_none_over_a_later_one() {
    for (mut node, at) in nodes() {
        let mut program = writing(&at);
        let stop = node.world.dir.path().join("stop");
        program.run("import random; model = bytearray(b'.' * START + bytes(8 * MIB)); noise = memoryview(os.urandom(2 * MIB))");
        program.run("def change(size): at = random.randrange(7 * MIB) + START; data = noise[random.randrange(MIB):][:size]; assert os.pwrite(fd, data, at) == size, 'short write'; model[at:at + size] = data");
        program.run("os.ftruncate(fd, len(model)); reader = os.open('file', os.O_RDONLY)");
        for round in 0..8 {
            // Later writes would cover what a kill has damaged, so each burst is checked.
            program.send(&format!("while not os.path.exists({stop:?}): [change(size) for size in (MIB, MIB, MIB // 2, 4096, MIB, MIB)]; assert os.pread(reader, 15 * MIB, 0) == model", stop = stop.to_str().unwrap()));
            thread::sleep(Duration::from_millis(50 + 7 * round));
            node.replace_host(round % 4 != 0);
            fs::write(&stop, "").unwrap();
            assert_eq!(program.answer().as_deref(), Some("ok"));
            fs::remove_file(&stop).unwrap();
        }
    }
}

#[test]
fn an_idle_mount_returns_the_memory_of_its_queue() {
    let store = Store::scratch();
    let local = store.mount();
    let is_queue = |path: &PathBuf| {
        fs::read_link(path).is_ok_and(|to| to.to_string_lossy().contains("forebay-queue"))
    };
    let queue_memory = descriptors(&local.process).find(is_queue).unwrap();
    let mebibytes = || fs::metadata(&queue_memory).unwrap().blocks() * 512 / MIB as u64;
    let mut program = writing(&store.world.mount_point());
    let immutable = Immutable::set(&local.process);
    queue(&local.process, &mut program);
    let busy = mebibytes();
    drop(immutable);
    program.run("os.fsync(fd)");
    // Each of the two threads that read requests keeps a slot.
    eventually("the memory is free", PATIENCE, || mebibytes() < busy.min(3));
}
