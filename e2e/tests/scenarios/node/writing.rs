//! Programs write to a volume while its FUSE host is replaced.

use super::{program::Program, *};
use crate::writing::await_closed;
use forebay_testkit::s3::{Backend, Effect, Fault, Op};
use std::process::{Child, Command, Stdio};

/// Appends lines to a file that stays open, until a file `stop` exists; prints how many.
const APPEND: &str = "
import os, sys
at, stop = sys.argv[1:]
lines = 0
with open(at + '/log', 'x') as log:
    while not os.path.exists(stop):
        log.write(f'{lines}\\n')
        log.flush()
        lines += 1
        if lines % 500 == 0:
            os.fsync(log.fileno())
print(lines)
";

/// Changes names and directories, until a file `stop` exists; prints how often.
const CHANGE: &str = "
import os, sys
at, stop = sys.argv[1:]
rounds = 0
while not os.path.exists(stop):
    dir, old, new = (at + name for name in ('/dir', '/dir/old', '/dir/new'))
    os.mkdir(dir)
    with open(old, 'x') as file:
        file.write(str(rounds))
    os.rename(old, new)
    with open(new) as file:
        assert file.read() == str(rounds)
    os.remove(new)
    os.rmdir(dir)
    rounds += 1
print(rounds)
";

/// Runs in a separate process: the test could not start a FUSE host while it has files of its mounts open.
fn python(script: &str, at: &Path, stop: &Path) -> Child {
    let mut python = Command::new("python3");
    let python = python.args(["-c", script]).arg(at).arg(stop);
    python.stdout(Stdio::piped()).spawn().unwrap()
}

fn printed(child: Child) -> u64 {
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success());
    let text = String::from_utf8(output.stdout).unwrap();
    text.trim().parse().unwrap()
}

/// What the under store has.
fn stored(node: &Node, key: &str) -> Vec<u8> {
    let found = node.world.store.open(BUCKET, key);
    let found = found.unwrap_or_else(|_| panic!("the store does not have {key}"));
    found.content.bytes(0..found.meta.size).unwrap()
}

/// The writable volume of `/ns/x` on the node of a worker.
pub(super) fn volume_at(node: &Node, worker: usize) -> Volume {
    let socket = node.world.dir.path().join(format!("pg/w{worker}.sock"));
    Volume {
        writable: true,
        worker_socket: socket.to_str().unwrap().to_owned(),
        ..node.volume(&(worker + 1).to_string(), "/ns/x")
    }
}

pub(super) fn writable_volume(node: &Node, mode: &str) -> PathBuf {
    let secret = &node.world.credentials.secret_key;
    node.mount("/ns/x", "x", secret, mode).unwrap();
    node.attach(&volume_at(node, 0)).unwrap()
}

#[test]
fn programs_write_on_while_the_fuse_host_is_replaced() {
    let node = Node::start();
    let at = writable_volume(&node, "through");
    write_while_replaced(node, &at);
}

pub(super) fn write_while_replaced(mut node: Node, at: &Path) {
    let stop = node.world.dir.path().join("stop");
    let [appending, changing] = [APPEND, CHANGE].map(|script| python(script, at, &stop));
    for round in 0..12 {
        thread::sleep(Duration::from_millis(100 + 37 * round));
        node.replace_host(round % 3 != 0);
    }
    node.process.signal(Signal::TERM);
    node.keeper.signal(Signal::TERM);
    node.replace_both();
    fs::write(&stop, "").unwrap();
    let lines = printed(appending);
    let changes = printed(changing);
    println!("{lines} lines, {changes} changes");
    assert!(lines > 1000 && changes > 10);
    // Nothing is taken for open any more, and no conflict was seen.
    await_closed(&at.join("log"));
    node.flush();
    // A scratch mount has no under store.
    let log = node.object("log").unwrap_or_else(|| {
        assert_eq!(node.world.server.stats().put, 0);
        fs::read(at.join("log")).unwrap()
    });
    let log = String::from_utf8(log).unwrap();
    assert!(log.lines().eq((0..lines).map(|line| line.to_string())));
    assert_eq!(names(at), ["log"]);
    node.detach("1");
}

/// Writes a large file, waits for a line of input, and changes its first byte.
const HEADER_LAST: &str = "
import sys
with open(sys.argv[1], 'wb', buffering=0) as file:
    file.write(bytes(17 << 20))
    sys.stdin.readline()
    file.seek(0)
    file.write(b'x')
";

#[test]
fn a_new_fuse_host_does_not_trust_the_streamed_parts_of_its_predecessor() {
    let mut node = Node::start();
    let at = writable_volume(&node, "through");
    let mut python = Command::new("python3");
    let python = python.args(["-c", HEADER_LAST]).arg(at.join("model"));
    let mut writer = python.stdin(Stdio::piped()).spawn().unwrap();
    eventually("the first part is uploaded", PATIENCE, || {
        node.world.server.stats().put == 2
    });
    node.replace_host(true);
    // Closes its input.
    assert!(writer.wait().unwrap().success());
    let model = stored(&node, "x/model");
    assert_eq!((model[0], model.len()), (b'x', 17 << 20));
    eventually("the first upload is aborted", PATIENCE, || {
        node.world.server.stats().delete == 1
    });
    node.detach("1");
}

const APPEND_ONCE: &str = "
import sys
with open(sys.argv[1], 'a') as file:
    file.write(sys.argv[2])
";

#[test]
fn an_open_that_waits_for_the_store_outlives_the_fuse_host() {
    let mut node = Node::start();
    let file = writable_volume(&node, "through").join("log");
    let append = |text: &str| python(APPEND_ONCE, &file, Path::new(text));
    assert!(append("one").wait().unwrap().success());
    await_closed(&file);
    let slow = Fault::new(Effect::Hold).on(Op::Head).below("x/log");
    let slow = node.world.server.inject(slow);
    let mut writer = append(", two");
    assert!(slow.wait_for_hits(1, PATIENCE));
    node.replace_host(true);
    slow.lift();
    assert!(writer.wait().unwrap().success());
    assert_eq!(stored(&node, "x/log"), b"one, two");
    node.detach("1");
}

#[test]
fn a_fuse_host_that_stops_finishes_a_short_upload() {
    let mut node = Node::start();
    let file = writable_volume(&node, "through").join("log");
    let slow = Fault::new(Effect::Delay(Duration::from_millis(300))).on(Op::Put);
    let slow = node.world.server.inject(slow);
    let mut writer = python(APPEND_ONCE, &file, Path::new("one"));
    assert!(slow.wait_for_hits(1, PATIENCE));
    assert!(node.process.terminate().unwrap().success());
    assert_eq!(node.calls("Publish"), 1);
    node.process = start_host(node.world.dir.path());
    assert!(writer.wait().unwrap().success());
    node.detach("1");
}

#[test]
fn a_repeated_change_of_a_name_waits_for_its_first_attempt() {
    let mut node = Node::start();
    let file = writable_volume(&node, "through").join("old");
    let renamed = file.with_file_name("new");
    assert!(python(APPEND_ONCE, &file, &file).wait().unwrap().success());
    for call in ["os.rename(*sys.argv[1:])", "os.remove(sys.argv[2])"] {
        let slow = Fault::new(Effect::Hold).on(Op::Delete);
        let slow = node.world.server.inject(slow);
        let mut program = python(&format!("import os, sys; {call}"), &file, &renamed);
        assert!(slow.wait_for_hits(1, PATIENCE));
        node.replace_host(true);
        // The first attempt could otherwise delete a file that the program creates next.
        assert!(!slow.wait_for_hits(2, Duration::from_secs(2)));
        slow.lift();
        assert!(program.wait().unwrap().success(), "{call}");
    }
    assert!(names(file.parent().unwrap()).is_empty());
    node.detach("1");
}

#[test]
fn the_next_fuse_host_keeps_locks_and_finishes_an_exchange() {
    let mut node = Node::start();
    let at = writable_volume(&node, "through");
    let mut program = Program::start(&at);
    let mut other = Program::start(&at);
    program.run("import ctypes, fcntl; write('a', b'a'); write('b', b'b'); write('lock', b'')");
    program.run("lock = open('lock'); fcntl.flock(lock, fcntl.LOCK_EX)");
    // The second of the three renames.
    let held = node
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Delete).below("x/b"));
    program.send("assert ctypes.CDLL(None).renameat2(-100, b'a', -100, b'b', 2) == 0");
    assert!(held.wait_for_hits(1, PATIENCE));
    node.process.signal(Signal::KILL);
    held.lift();
    node.replace_host(true);
    assert_eq!(program.answer().as_deref(), Some("ok"));
    assert_eq!(names(&at), ["a", "b", "lock"]);
    assert_eq!(
        [node.object("a"), node.object("b")],
        [Some(b"b".into()), Some(b"a".into())]
    );

    other.send(
        "import fcntl; lock = open('lock', 'w'); fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)",
    );
    assert_eq!(other.answer().as_deref(), Some("EAGAIN"));
    other.send("fcntl.flock(lock, fcntl.LOCK_EX)");
    program.end();
    assert_eq!(other.answer().as_deref(), Some("ok"));
    other.end();
}

#[test]
fn writers_follow_a_large_directory_that_a_killed_fuse_host_has_renamed() {
    let mut node = Node::start();
    let at = writable_volume(&node, "through");
    for number in 0..1_100 {
        node.world.put_bytes(&format!("x/old/{number}"), b"1");
    }
    let mut program = Program::start(&at);
    eventually("the directory is there", PATIENCE, || {
        at.join("old").exists()
    });
    program.run("file = open('old/log', 'wb', 0); file.write(b'before')");
    let held = node
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Put).below("x/new/999"));
    program.send("os.rename('old', 'new')");
    assert!(held.wait_for_hits(1, PATIENCE));
    node.process.signal(Signal::KILL);
    held.lift();
    node.replace_host(true);
    assert_eq!(program.answer().as_deref(), Some("ok"));
    program.run("file.write(b', after'); file.close()");
    assert_eq!(node.object("new/log"), Some(b"before, after".into()));
    program.end();
}

#[test]
fn a_writer_on_another_node_follows_its_renamed_directory() {
    let node = Node::start();
    let at = writable_volume(&node, "through");
    for number in 0..1_100 {
        node.world.put_bytes(&format!("x/old/{number}"), b"1");
    }
    let masters = node.master.addresses().to_string();
    let fs = |args: &[&str]| {
        Forebay::new("fs")
            .unwrap()
            .args(["--master", &masters])
            .args(args)
            .output()
            .unwrap()
    };
    fs(&["sync", "--recursive", "/ns/x"]);
    let mut program = Program::start(&at);
    eventually("the directory is there", PATIENCE, || {
        at.join("old").exists()
    });
    program.run("file = open('old/late', 'wb', 0); file.write(b'late')");
    fs(&["mv", "/ns/x/old", "/ns/x/new"]);
    eventually("the node sees the rename", PATIENCE, || {
        at.join("new").exists()
    });
    program.run("os.fsync(os.open('new', os.O_RDONLY))");
    program.run("file.close()");
    assert_eq!(
        ["old/late", "new/late"].map(|key| node.object(key)),
        [None, Some(b"late".into())]
    );
    program.end();
}

#[test]
fn close_stores_a_file_that_its_process_also_has_open_in_another_mount() {
    let node = Node::in_cluster(1, 2);
    node.world.put_bytes("x/file", b"old");
    let here = writable_volume(&node, "through");
    let there = node.attach(&volume_at(&node, 1)).unwrap().join("file");
    let mut program = Program::start(&here);
    program.run(&format!("other = open('{}', 'ab')", there.display()));
    let _refusal = node.refuse_uploads("file");
    program.send("write('file', b'new')");
    assert_eq!(program.answer().as_deref(), Some("EACCES"));
}
