//! Large writes, while the disk refuses them or the FUSE host is killed.

use super::{program::Program, scratch::volumes, writing::writable_volume, *};
use crate::store::Store;
use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
use std::fs::File;

const MIB: usize = 1 << 20;
/// Bytes that [`writing`] writes. No other file of a FUSE host has this size.
const START: usize = 6 * MIB + 7;

/// The start of the file, followed by 1 MiB of each letter.
fn content(letters: &str) -> Vec<u8> {
    let parts = letters.bytes().map(|letter| vec![letter; MIB]);
    [vec![b'.'; START], parts.collect::<Vec<_>>().concat()].concat()
}

/// A program that has written the start of `file`, and has it open as `fd`. `put(letter)` appends 1 MiB in one request.
fn writing(at: &Path) -> Program {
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
struct Immutable(File, IFlags);

impl Immutable {
    fn set(host: &Running) -> Immutable {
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
fn a_write_that_the_disk_refuses_fails_at_once() {
    for store in Store::with_scratch().filter(|store| !store.is_directory) {
        let local = store.mount();
        let mut program = writing(&store.world.mount_point());
        let immutable = Immutable::set(&local.process);
        program.send("put(b'x')");
        assert_eq!(program.answer().as_deref(), Some("EIO"));
        drop(immutable);
        program.run("put(b'a'); os.close(fd)");
        store.assert_has("file", content("a"));
    }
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
