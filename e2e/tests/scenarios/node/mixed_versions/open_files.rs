//! A FUSE host takes over from one of another version while programs have files open.

use super::{Cluster, Version, Version::*};
use crate::node::{in_place::content, program::Program, *};
use forebay_testkit::s3::Backend as _;

/// The volumes: their directories in the under store, and how they write.
const THROUGH: &str = "through";
const BACK: &str = "back";
const ONE_COPY: &str = "one-copy";

/// A program in a new volume.
struct User {
    dir: &'static str,
    at: PathBuf,
    program: Program,
}

impl User {
    /// The under store has `large` and `mapped` with the plain [`content`], and the `small` files with their names in them.
    fn start(node: &Node, dir: &'static str, small: &[&'static str]) -> User {
        for name in ["large", "mapped"] {
            let key = format!("x/{dir}/{name}");
            let bytes = bytes::Bytes::from(content(""));
            node.world.store.put(BUCKET, &key, bytes.into()).unwrap();
        }
        for name in small {
            let key = format!("x/{dir}/{name}");
            node.world.put_bytes(&key, name.as_bytes());
        }
        let (mode, options): (_, &[_]) = match dir {
            ONE_COPY => ("back", &[("copies", "1")]),
            mode => (mode, &[]),
        };
        let path = format!("/ns/{dir}");
        let secret = &node.world.credentials.secret_key;
        node.mount_with(&path, &format!("x/{dir}"), secret, mode, options)
            .unwrap();
        let volume = Volume {
            writable: true,
            ..node.volume(dir, &path)
        };
        let at = node.attach(&volume).unwrap();
        let mut program = Program::start(&at);
        program.run("import mmap; from os import *");
        program.run("def write(name, data): fd = os.open(name, O_WRONLY | O_CREAT | O_TRUNC); os.write(fd, data); close(fd)");
        program.run("def read(name): fd = os.open(name, O_RDONLY); data = os.read(fd, 99); close(fd); return data");
        User { dir, at, program }
    }

    fn run(&mut self, line: &str) {
        self.program.run(&format!("{line} # in {}", self.dir));
    }

    /// The volume shows exactly these files, and the under store gets them. Returns their keys.
    fn assert_saved(&self, node: &Node, files: &[(&str, &[u8])]) -> Vec<String> {
        let mut shown: Vec<_> = files.iter().map(|(name, _)| *name).collect();
        shown.sort_unstable();
        assert_eq!(names(&self.at), shown, "{}", self.dir);
        let saved = files.iter().map(|(name, bytes)| {
            let key = format!("{}/{name}", self.dir);
            assert!(fs::read(self.at.join(name)).unwrap() == *bytes, "{key}");
            let is_stored = node.object(&key).as_deref() == Some(bytes);
            assert!(is_stored || self.dir != THROUGH, "{key} is not saved");
            node.await_object(&key, bytes);
            key
        });
        saved.collect()
    }
}

fn upgrade(workers: Version, signal: Signal, dir: &'static str) {
    let mut cluster = Cluster::upgraded(New, workers, Old);
    let node = &cluster.node;
    let mut user = User::start(node, dir, &[]);
    user.run("write('cached', b'0123')");

    user.run("read('cached'); reader = os.open('cached', O_RDONLY)");
    user.run("posix_fadvise(reader, 0, 0, POSIX_FADV_DONTNEED)");
    user.run("assert os.read(reader, 2) == b'01'");
    // A new worker keeps no dirty files before the upgrade is finished.
    let writes_back = dir != THROUGH && workers == Old;
    let refusal = writes_back.then(|| node.refuse_uploads(&format!("{dir}/dirty")));
    user.run("new = os.open('new', O_WRONLY | O_CREAT); os.write(new, b'a')");
    user.run("write('dirty', b'a'); write('dirty-open', b'a')");
    user.run("dirty = os.open('dirty-open', O_WRONLY | O_APPEND)");
    user.run("large = os.open('large', O_WRONLY); os.write(large, b'a')");
    user.run("os.write(large, b'b')");
    user.run("mapped = os.open('mapped', O_RDWR); m = mmap.mmap(mapped, 0)");
    user.run("m[:2] = b'ab'; m.flush()");

    cluster.replace_host(New, signal);
    user.run("assert os.read(reader, 1) == b'2' and read('dirty') == b'a'");
    drop(refusal);
    user.run("os.write(new, b'b'); os.write(dirty, b'b'); os.rename('dirty', 'dirty-renamed')");
    user.run("os.write(large, b'c'); fsync(large); m[2:3] = b'c'; m.flush()");
    user.run("assert read('large')[:4] == read('mapped')[:4] == b'abc.'");
    user.run("write('cached', b'other')");

    // What the new version has inherited, it also hands on.
    cluster.replace_host(New, Signal::KILL);
    user.run("os.write(large, b'd'); m[3:4] = b'd'; m.close()");
    user.run("for fd in reader, new, dirty, large, mapped: close(fd)");
    let files: [(_, &[u8]); _] = [
        ("cached", b"other"),
        ("new", b"ab"),
        ("dirty-renamed", b"a"),
        ("dirty-open", b"ab"),
        ("large", &content("abcd")),
        ("mapped", &content("abcd")),
    ];
    cluster.assert_clean_with(&user.assert_saved(&cluster.node, &files));
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn a_new_host_saves_the_open_files_of_an_old_one_that_writes_through() {
    upgrade(New, Signal::TERM, THROUGH);
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn a_new_host_saves_the_open_files_of_an_old_one_with_two_copies() {
    upgrade(New, Signal::TERM, BACK);
    upgrade(Old, Signal::KILL, BACK);
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn a_new_host_saves_the_open_files_of_an_old_one_with_one_copy() {
    upgrade(Old, Signal::KILL, ONE_COPY);
    upgrade(Old, Signal::TERM, ONE_COPY);
}

fn roll_back(others: Version, signal: Signal, dir: &'static str) {
    let mut cluster = Cluster::upgraded(New, others, New);
    let node = &cluster.node;
    let small = ["read", "idle", "log", "emptied", "synced", "closed", "from"];
    let mut user = User::start(node, dir, &small);
    user.run("read('read'); reader = os.open('read', O_RDONLY)");
    user.run("early = os.open('log', O_RDONLY); log = os.open('log', O_WRONLY | O_APPEND)");
    user.run("os.write(log, b'1'); idle = os.open('idle', O_RDWR)");
    user.run("emptied = os.open('emptied', O_WRONLY | O_TRUNC); os.write(emptied, b'a')");
    user.run("synced = os.open('synced', O_RDWR); os.write(synced, b'S'); fsync(synced)");
    // This reader outlives the draft that it has opened.
    user.run("fd = os.open('closed', O_WRONLY); os.write(fd, b'C')");
    user.run("late = os.open('closed', O_RDONLY); close(fd)");
    node.await_object(&format!("{dir}/closed"), b"Closed");
    user.run("moved = os.open('from', O_RDONLY); os.read(moved, 1); rename('from', 'to')");
    user.run("large = os.open('large', O_WRONLY); os.write(large, b'a')");
    user.run("mapped = os.open('mapped', O_RDWR); m = mmap.mmap(mapped, 0); m[:1] = b'a'");
    user.run("new = os.open('new', O_RDWR | O_CREAT); os.write(new, b'a')");
    user.run("write('dirty', b'a'); write('dirty-read', b'a'); write('dirty-open', b'a')");
    user.run("dirty_reader = os.open('dirty-read', O_RDONLY)");
    user.run("dirty = os.open('dirty-open', O_WRONLY | O_TRUNC); os.write(dirty, b'b')");

    if matches!(others, Old) {
        cluster.replace("master", Old);
    }
    cluster.replace_host(Old, signal);
    for (fd, start) in [
        ("reader", "read"),
        ("early", "log"),
        ("idle", "idle"),
        ("synced", "Synced"),
        ("late", "Closed"),
        ("moved", "from"),
        ("new", "a"),
        ("dirty_reader", "a"),
    ] {
        user.run(&format!("posix_fadvise({fd}, 0, 0, POSIX_FADV_DONTNEED)"));
        user.run(&format!("assert pread({fd}, 9, 0).startswith(b'{start}')"));
        user.run(&format!("fstat({fd})"));
    }
    for fd in ["log", "idle", "emptied", "synced", "large", "new", "dirty"] {
        user.run(&format!("os.write({fd}, b'2'); fsync({fd}); close({fd})"));
    }
    user.run("m[1:2] = b'b'; m.flush(); m.close(); close(mapped)");
    user.run("for fd in reader, early, late, moved, dirty_reader: close(fd)");
    user.run("assert read('dirty') == b'a'; rename('dirty', 'dirty-renamed')");
    user.run("assert read('closed') == b'Closed'; write('closed', b'again')");
    let files: [(_, &[u8]); _] = [
        ("read", b"read"),
        ("idle", b"2dle"),
        ("log", b"log12"),
        ("emptied", b"a2"),
        ("synced", b"S2nced"),
        ("closed", b"again"),
        ("to", b"from"),
        ("large", &content("a2")),
        ("mapped", &content("ab")),
        ("new", b"a2"),
        ("dirty-renamed", b"a"),
        ("dirty-read", b"a"),
        ("dirty-open", b"b2"),
    ];
    cluster.assert_clean_with(&user.assert_saved(&cluster.node, &files));
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn an_old_host_saves_the_open_files_of_a_new_one_that_writes_through() {
    roll_back(New, Signal::TERM, THROUGH);
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn an_old_host_saves_the_open_files_of_a_new_one_with_two_copies() {
    roll_back(Old, Signal::TERM, BACK);
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn an_old_host_saves_the_open_files_of_a_killed_new_one_with_one_copy() {
    roll_back(New, Signal::KILL, ONE_COPY);
}
