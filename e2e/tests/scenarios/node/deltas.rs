//! Holders and stores get only what has changed, and end up with every byte.

use super::{
    Node, names,
    program::Program,
    write_back::{RECOVERY, SOON, start, start_with},
};
use crate::world::eventually;
use forebay_testkit::s3::{Effect, Fault, Op};
use rustix::process::Signal;
use std::{fs, path::Path};

const MIB: u64 = 1 << 20;

/// A program whose `both` makes a call for `f` in the volume, and for a model on a disk.
pub(super) fn writer(node: &Node, at: &Path) -> Program {
    let mut program = Program::start(at);
    program.run(&format!(
        "import random; random.seed(7); M = 1 << 20; paths = 'f', '{}/model'",
        node.world.dir.path().display()
    ));
    program.run("reopen = lambda: [os.open(path, os.O_RDWR | os.O_CREAT) for path in paths]; fds = reopen()");
    program.run("both = lambda call, *args: [call(fd, *args) for fd in fds]; put = lambda at, n: both(os.pwrite, random.randbytes(n), at)");
    program
}

pub(super) fn model(node: &Node) -> Vec<u8> {
    fs::read(node.world.dir.path().join("model")).unwrap()
}

/// The bytes that a line sends to the holder.
fn sent(node: &Node, program: &mut Program, line: &str) -> u64 {
    let before = node.gauge(0, "replicated_bytes_total");
    program.run(line);
    node.gauge(0, "replicated_bytes_total") - before
}

fn assert_held(node: &Node, after: &str) {
    let dir = node.cache(1, "dirty");
    let model = model(node);
    assert!(
        names(&dir)
            .iter()
            .any(|name| fs::read(dir.join(name)).is_ok_and(|it| it == model)),
        "{after}"
    );
}

#[test]
fn each_sync_sends_its_own_changes() {
    let (mut node, at) = start_with(&SOON);
    let refusal = node.refuse_uploads("");
    let mut program = writer(&node, &at);
    program.run("put(0, 40 * M)");
    assert!(sent(&node, &mut program, "both(os.fsync)") <= 18 * MIB);
    assert_eq!(node.gauge(0, "replicated_bytes_total"), 40 * MIB);
    for (change, bytes) in [
        ("put(40 * M, 4096)", 4096),
        ("put(5, 10); put(M - 5, 10)", 20),
        ("put(41 * M, 3 * M)", 3 * MIB),
        ("put(7, 2 * M)", 2 * MIB),
        ("both(os.ftruncate, 9 * M + 1)", 0),
        ("both(os.ftruncate, 11 * M)", 0),
        (
            "both(os.ftruncate, 9 * M - 9); both(os.ftruncate, 9 * M)",
            9,
        ),
    ] {
        assert_eq!(
            sent(&node, &mut program, &format!("{change}; both(os.fsync)")),
            bytes,
            "{change}"
        );
        assert_held(&node, change);
    }
    program.run("os.pwrite(fds[0], b'x' * 30 * M, 0)");
    node.lose();
    refusal.lift();
    node.await_object("f", &model(&node));
}

#[test]
fn an_append_to_a_stored_file_sends_only_itself() {
    let (node, at) = start();
    let mut program = writer(&node, &at);
    program.run("put(0, 2 * M); both(os.close)");
    node.await_clean();
    let refusal = node.refuse_uploads("");
    assert_eq!(
        sent(
            &node,
            &mut program,
            "fds = reopen(); put(2 * M, 4096); both(os.close)"
        ),
        4096
    );
    assert_held(&node, "the append");
    refusal.lift();
    node.await_clean();

    // The holder's base is no longer what the edit starts from.
    let other = vec![7; 2 * MIB as usize + 4096];
    node.world.put_bytes("x/f", &other);
    fs::write(node.world.dir.path().join("model"), other).unwrap();
    let _refusal = node.refuse_uploads("");
    assert!(
        sent(
            &node,
            &mut program,
            "fds = reopen(); put(9, 1); both(os.close)"
        ) > 2 * MIB
    );
    assert_held(&node, "the edit of another version");
}

#[test]
fn changes_survive_the_loss_of_what_each_process_knew_of_them() {
    let (mut node, at) = start();
    let mut program = writer(&node, &at);
    for victim in [None, Some(0), Some(1)] {
        program.run("put(0, 3 * M); both(os.fsync); put(3 * M, 20 * M); put(M, 9)");
        match victim {
            None => node.replace_host(true),
            Some(n) => {
                node.signal_worker(n, Signal::KILL);
                node.restart_worker(n);
                node.await_workers();
            }
        }
        // A worker writes through while it avoids its holder.
        eventually("the file is dirty", RECOVERY, || {
            program.run("put(5, 9); both(os.fsync)");
            !names(&node.cache(1, "dirty")).is_empty()
        });
        if node.object("f") != Some(model(&node)) {
            assert_held(&node, &format!("{victim:?}"));
        }
    }
    program.run("both(os.close)");
    node.await_object("f", &model(&node));
}

#[test]
fn a_restarted_holder_finishes_its_last_record() {
    let (mut node, at) = start_with(&SOON);
    let refusal = node.refuse_uploads("");
    let mut program = writer(&node, &at);
    program.run("put(0, M); both(os.fsync)");
    let before = model(&node);
    program.run("put(5, 100); both(os.fsync)");
    node.signal_worker(1, Signal::KILL);
    node.lose();
    let dir = node.cache(1, "dirty");
    fs::write(
        dir.join(&names(&dir)[0]),
        [&before[..], b"not sealed"].concat(),
    )
    .unwrap();
    refusal.lift();
    node.restart_worker(1);
    node.await_object("f", &model(&node));
}

#[test]
fn the_store_gets_the_parts_that_have_changed() {
    let (node, at) = start();
    let mut program = writer(&node, &at);
    program.run("put(0, 40 * M); both(os.close)");
    node.await_clean();
    for (change, bytes) in [
        ("put(40 * M, 1)", 8 * MIB + 1),
        ("put(16 * M, 1)", 16 * MIB),
        (
            "both(os.ftruncate, 32 * M - 1); both(os.ftruncate, 33 * M)",
            17 * MIB,
        ),
    ] {
        let before = node.world.server.stats();
        program.run(&format!("fds = reopen(); {change}; both(os.close)"));
        node.await_clean();
        assert!(node.object("f") == Some(model(&node)), "{change}");
        assert_eq!(
            (node.world.server.stats() - before).part_bytes,
            bytes,
            "{change}"
        );
    }
    // Copies whose sizes the store does not confirm are not used.
    let refusal = node
        .world
        .server
        .inject(Fault::new(Effect::AccessDenied).on(Op::List).below("x/f"));
    let before = node.world.server.stats();
    program.run("fds = reopen(); put(32 * M, 1); both(os.close)");
    node.await_clean();
    assert_eq!((node.world.server.stats() - before).part_bytes, 34 * MIB);
    refusal.lift();
    // While it stays open, the draft continues in a copy.
    program.run("fds = reopen(); put(3, 1); both(os.fsync)");
    node.await_clean();
    program.run("put(20 * M, 1); both(os.close)");
    node.await_clean();
    assert!(node.object("f") == Some(model(&node)));
}

#[test]
fn the_cache_gets_the_checksums_of_the_last_change() {
    let (node, at) = start();
    let mut program = writer(&node, &at);
    program.run("put(0, 20 * M + 5); both(os.fsync); put(M, 9); both(os.ftruncate, 18 * M - 1); both(os.close)");
    node.await_clean();
    // The next process verifies the pages.
    node.signal_worker(0, Signal::KILL);
    node.restart_worker(0);
    node.await_workers();
    program.run("fds = [os.open(path, os.O_RDONLY) for path in paths]; both(os.posix_fadvise, 0, 0, os.POSIX_FADV_DONTNEED)");
    program.run("assert len(set(both(os.read, 20 * M))) == 1");
    assert_eq!(
        [
            "corrupt_pages_total",
            "from_ufs_bytes_total",
            "from_peers_bytes_total"
        ]
        .map(|name| node.gauge(0, name)),
        [0; 3]
    );
}

#[test]
fn edits_of_a_held_file_alternate_between_two_contents() {
    let (mut node, at) = start_with(&SOON);
    let hold = Fault::new(Effect::Hold).on(Op::Put);
    let hold = node.world.server.inject(hold);
    let mut program = writer(&node, &at);
    program.run("put(0, 8 * M); both(os.close)");
    let contents = format!(
        "contents = lambda: set(os.listdir('{}'))",
        node.cache(0, "dirty").display()
    );
    program.run(&contents);
    program.run("seen = set()");
    program.run("def edit(n): global fds; fds = reopen(); put(n * 70_000, 9); put(8 * M + n, 1); both(os.close); seen.update(contents())");
    let bytes = sent(&node, &mut program, "[edit(n) for n in range(100)]");
    // Only an edit that finds no twin makes a copy.
    program.run("assert len(seen) < 20, len(seen)");
    assert!(bytes < MIB, "{bytes}");
    assert!(fs::read(at.join("f")).unwrap() == model(&node));
    assert_held(&node, "the edits");
    node.lose();
    hold.lift();
    node.await_object("f", &model(&node));
}
