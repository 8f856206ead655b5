//! Nodes that write in one directory, as the ranks of a distributed checkpoint do.

use super::{
    program::Program,
    writing::{volume_at, writable_volume},
    *,
};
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
fn a_file_that_cannot_be_uploaded_keeps_its_directory_in_place() {
    let (node, here, mut there) = start("back");
    let refusal = node.refuse_uploads("tmp/shard");
    there.run("write('tmp/shard')");
    there.end();
    assert!(!here.join("tmp/shard").exists());
    fs::rename(here.join("tmp"), here.join("step")).unwrap_err();
    refusal.lift();
    fs::rename(here.join("tmp"), here.join("step")).unwrap();
    assert_eq!(node.object("step/shard").unwrap(), b"saved");
}

#[test]
fn a_rename_waits_for_the_replicas_of_a_lost_node() {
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
    assert_eq!(node.object("step/shard").unwrap(), b"saved");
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
    there.send(&rotate("step1", "step2"));
    assert!(held.wait_for_hits(1, PATIENCE) && node.object("step1").is_some());
    held.lift();
    there.answer();
    assert_eq!(
        ["step1", "step2"].map(|key| node.object(key).is_some()),
        [false, true]
    );
    let refusal = node.refuse_uploads("step3");
    there.run(&rotate("step2", "step3"));
    refusal.lift();
    there.end();
    node.await_object("step3", b"saved");
}
