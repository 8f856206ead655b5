//! Nodes that write in one directory, as the ranks of a distributed checkpoint do.

use super::{
    program::Program,
    writing::{volume_at, writable_volume},
    *,
};
use crate::releases::run;
use forebay_testkit::s3::{Effect, Fault, Op};
use std::io::ErrorKind;

/// The mount of one node, with the directory `tmp`, and a program on the other.
fn start(mode: &str) -> (Node, PathBuf, Program) {
    let node = Node::in_cluster(1, 2);
    let here = writable_volume(&node, mode);
    fs::create_dir(here.join("tmp")).unwrap();
    let mut there = Program::start(&node.attach(&volume_at(&node, 1)).unwrap());
    there.run("import pathlib; write = lambda name: pathlib.Path(name).write_text('saved')");
    node.await_workers();
    (node, here, there)
}

#[test]
fn a_renamed_directory_takes_the_closed_and_open_files_of_another_node() {
    for mode in ["back", "through"] {
        let (node, here, mut there) = start(mode);
        there.run("log = open('tmp/log', 'xb', 0); log.write(b'1')");
        assert_eq!(
            fs::remove_dir(here.join("tmp")).unwrap_err().kind(),
            ErrorKind::DirectoryNotEmpty
        );
        there.run("write('tmp/shard')");
        fs::rename(here.join("tmp"), here.join("step")).unwrap();
        node.flush();
        assert_eq!(node.object("step/shard").unwrap(), b"saved");
        there.run("log.write(b'2'); log.close()");
        there.end();
        node.await_object("step/log", b"12");
        node.await_clean();
        assert_eq!(
            ["tmp/shard", "tmp/log"].map(|key| node.object(key)),
            [None, None]
        );
    }
}

/// Runs a command of the command line, which waits until the leases of the stopped FUSE host have ended.
fn behind_its_back(node: &Node, words: &str) {
    let master = node.playground.role("master").next().unwrap();
    node.process.signal(Signal::STOP);
    run(master.address.as_ref().unwrap(), words);
    node.process.signal(Signal::CONT);
}

#[test]
fn a_closed_file_is_stored_although_its_directory_was_removed_unnoticed() {
    let (node, here, mut there) = start("back");
    there.run("log = open('tmp/log', 'wb', 0); log.write(b'saved')");
    behind_its_back(&node, "fs rm -r /ns/x/tmp");
    there.run("log.close()");
    there.end();
    node.await_object("tmp/log", b"saved");
    node.await_clean();
    for worker in 0..2 {
        let unsent = fs::read_dir(node.cache(worker, "unsent"));
        assert_eq!(unsent.into_iter().flatten().count(), 0);
    }
    assert_eq!(fs::read(here.join("tmp/log")).unwrap(), b"saved");
}

#[test]
fn an_upload_that_a_rename_has_missed_follows_its_directory() {
    let (node, here, mut there) = start("through");
    let fault = Fault::new(Effect::Hold).on(Op::Put).below("x/tmp/log");
    let held = node.world.server.inject(fault);
    there.send("log = open('tmp/log', 'wb', 0); log.write(b'saved'); log.close()");
    assert!(held.wait_for_hits(1, PATIENCE));
    behind_its_back(&node, "fs mv /ns/x/tmp /ns/x/step");
    held.lift();
    assert_eq!(there.answer().unwrap(), "ok");
    there.end();
    assert_eq!(node.object("step/log").unwrap(), b"saved");
    assert_eq!(fs::read(here.join("step/log")).unwrap(), b"saved");
}

#[test]
fn an_open_file_follows_a_rename_that_has_waited_for_that_of_its_own_node() {
    let (node, here, mut there) = start("through");
    let hold = |key| {
        node.world
            .server
            .inject(Fault::new(Effect::Hold).on(Op::Put).below(key))
    };
    there.run("os.mkdir('first'); file = open('tmp/f', 'wb', 0); file.write(b'early')");
    let own = hold("x/first/");
    there.send("os.rename('tmp', 'first'); file.write(b' and late'); file.close()");
    assert!(own.wait_for_hits(1, PATIENCE));
    thread::scope(|scope| {
        let renamed = scope.spawn(|| fs::rename(here.join("first"), here.join("second")));
        eventually("the second rename waits", PATIENCE, || {
            node.calls("Rename") >= 2
        });
        own.lift();
        renamed.join().unwrap().unwrap();
    });
    assert_eq!(there.answer().unwrap(), "ok");
    assert_eq!(names(&here), ["second"]);
    assert_eq!(names(&here.join("second")), ["f"]);
    assert_eq!(node.object("second/f").unwrap(), b"early and late");
    there.end();
}

#[test]
fn a_file_that_is_created_while_its_node_starts_a_rename_is_stored_once() {
    let (node, _, mut renamer) = start("through");
    let hold = |key| {
        let fault = Fault::new(Effect::Hold).on(Op::Put).below(key);
        node.world.server.inject(fault)
    };
    renamer.run("os.mkdir('tmp/sub'); file = open('tmp/early', 'wb', 0); file.write(b'early')");
    let mut creator = Program::start(Path::new(&format!("/proc/{}/cwd/tmp/sub", renamer.pid())));
    creator.run("pass");
    let upload = hold("x/tmp/early");
    let copies = hold("x/done/");
    renamer.send("os.rename('tmp', 'done'); file.close()");
    assert!(upload.wait_for_hits(1, PATIENCE));
    creator.run("file = open('late', 'wb', 0); file.write(b'late')");
    upload.lift();
    assert!(copies.wait_for_hits(1, PATIENCE));
    creator.send("file.close()");
    assert_eq!(creator.answer_within(Duration::from_millis(300)), None);
    copies.lift();
    assert_eq!(
        [&renamer, &creator].map(|it| it.answer().unwrap()),
        ["ok"; 2]
    );
    assert_eq!(node.object("done/sub/late").unwrap(), b"late");
    assert_eq!(node.object("tmp/sub/late"), None);
    renamer.end();
    creator.end();
}

#[test]
fn a_conflict_copy_that_is_replaced_gets_a_conflict_copy() {
    let (node, here, mut there) = start("back");
    let copies = || {
        let mut all = names(&here.join("tmp"));
        all.retain(|name| name.contains(".conflict-"));
        all
    };
    there.run("log = open('tmp/log', 'wb', 0); log.write(b'1')");
    node.world.put_bytes("x/tmp/log", b"other");
    there.run("os.fsync(log)");
    eventually("the conflict is found", PATIENCE, || copies().len() == 1);
    let first = copies().remove(0);
    node.flush();
    node.world.put_bytes(&format!("x/tmp/{first}"), b"another");
    there.run("log.write(b'2')");
    there.send("log.close()");
    there.answer();
    there.end();
    eventually("both are kept", PATIENCE, || copies().len() == 2);
    node.flush();
    let stored = copies().into_iter();
    let stored: Vec<_> = stored
        .map(|name| node.object(&format!("tmp/{name}")).unwrap())
        .collect();
    assert_eq!(stored, [&b"another"[..], b"12"]);
}

#[test]
fn a_file_is_found_as_soon_as_another_node_has_closed_it() {
    for mode in ["back", "through"] {
        let (_node, here, mut there) = start(mode);
        for name in (0..20).map(|n| format!("tmp/{n}")) {
            assert!(!here.join(&name).exists());
            there.run(&format!("write('{name}')"));
            assert_eq!(fs::read(here.join(name)).unwrap(), b"saved");
        }
        there.end();
    }
}

#[test]
fn a_file_that_cannot_be_uploaded_follows_its_directory() {
    let (node, here, mut there) = start("back");
    let refusal = node.refuse_uploads("tmp/shard");
    there.run("write('tmp/shard')");
    there.end();
    assert!(refusal.wait_for_hits(1, PATIENCE));
    fs::rename(here.join("tmp"), here.join("step")).unwrap();
    assert_eq!(fs::read(here.join("step/shard")).unwrap(), b"saved");
    node.await_object("step/shard", b"saved");
}

#[test]
fn the_files_of_a_lost_node_follow_their_directory() {
    let (mut node, here, there) = start("back");
    there.end();
    let refusal = node.refuse_uploads("tmp/shard");
    fs::write(here.join("tmp/shard"), "saved").unwrap();
    let worker_socket = volume_at(&node, 1).worker_socket;
    node.lose();
    refusal.lift();
    let other = Volume {
        writable: true,
        worker_socket,
        ..node.volume("3", "/ns/x")
    };
    let other = node.attach(&other).unwrap();
    fs::rename(other.join("tmp"), other.join("step")).unwrap();
    node.await_object("step/shard", b"saved");
    assert_eq!(node.object("tmp/shard"), None);
}

#[test]
fn the_old_checkpoint_stays_until_the_store_has_the_new_one_or_refuses_it() {
    let (node, _, mut there) = start("back");
    let rotate = |old, new| {
        format!(
            "file = open('{new}', 'wb', 0); file.write(b'saved'); os.fsync(file); file.close(); os.remove('{old}')"
        )
    };
    there.run("write('step1')");
    node.await_clean();
    let held = node
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Put).below("x/step2"));
    there.run(&rotate("step1", "step2"));
    // The deletion would have been sent with this later file.
    there.run("write('later')");
    node.await_object("later", b"saved");
    assert!(held.wait_for_hits(1, PATIENCE) && node.object("step1").is_some());
    held.lift();
    node.flush();
    assert_eq!(
        ["step1", "step2"].map(|key| node.object(key).is_some()),
        [false, true]
    );
    let refusal = node.refuse_uploads("step3");
    there.run(&rotate("step2", "step3"));
    eventually("the old one is deleted", PATIENCE, || {
        node.object("step2").is_none()
    });
    refusal.lift();
    there.end();
    node.await_object("step3", b"saved");
}

#[test]
fn the_next_leader_finishes_a_rename_over_a_file_that_was_read() {
    let node = Node::in_cluster(3, 1);
    node.world.put_bytes("x/new", b"second");
    node.world.put_bytes("x/old", b"first");
    let mut program = Program::start(&writable_volume(&node, "through"));
    node.await_workers();
    program.run("assert open('old').read() == 'first'");
    let deletion = Fault::new(Effect::Hold).on(Op::Delete).below("x/new");
    let deletion = node.world.server.inject(deletion.times(1));
    program.send("os.rename('new', 'old')");
    assert!(deletion.wait_for_hits(1, PATIENCE));
    let leader = node.playground.leader().unwrap();
    node.process.signal(Signal::STOP);
    node.playground.kill(leader).unwrap();
    // The next leader finds the copy before the call is repeated.
    run(&node.master.addresses().to_string(), "fs sync /ns/x");
    node.process.signal(Signal::CONT);
    assert_eq!(program.answer().unwrap(), "ok");
    program.run("assert os.listdir() == ['old'] and open('old').read() == 'second'");
    assert_eq!(node.object("new"), None);
    program.end();
}
