//! Requests to the under store that later calls make unnecessary, or could overtake.

use super::{
    program::Program,
    write_back::{SOON, start, start_with},
    writing::writable_volume,
    *,
};
use forebay_testkit::s3::{Effect, Fault, Op};

#[test]
fn a_rename_that_is_taken_back_needs_no_store_and_moves_no_other_file() {
    let (node, at) = start();
    let mut program = Program::start(&at);
    program.run("os.mkdir('d'); write('d/ours', b'ours')");
    node.flush();
    program.run("os.listdir('d')");
    node.world.put_bytes("x/d/theirs", b"theirs");
    let held = Fault::new(Effect::Hold).below("x/d/theirs");
    let held = node.world.server.inject(held);
    program.send("os.rename('d/ours', 'd/theirs'); os.rename('d/theirs', 'd/ours')");
    assert_eq!(program.answer_within(PATIENCE).as_deref(), Some("ok"));
    held.lift();
    node.flush();
    assert_eq!(node.object("d/ours").unwrap(), b"ours");
    assert_eq!(node.object("d/theirs").unwrap(), b"theirs");
    program.run("assert open('d/ours').read() == 'ours'");
}

#[test]
fn a_removed_name_is_created_exclusively_before_the_store_has_followed() {
    let (node, at) = start();
    let mut program = Program::start(&at);
    program.run("write('file', b'old'); os.listdir('.')");
    node.flush();
    let held = node.world.server.inject(Fault::new(Effect::Hold));
    program.send("os.remove('file'); file = open('file', 'x'); file.write('new'); file.close()");
    assert_eq!(program.answer_within(PATIENCE).as_deref(), Some("ok"));
    held.lift();
    node.await_object("file", b"new");
}

#[test]
fn a_new_file_that_a_holder_has_stored_during_its_close_is_no_conflict() {
    let (node, at) = start_with(&SOON);
    let mut program = Program::start(&at);
    program.run("write('first', b'opens the stream to the holder')");
    node.await_clean();
    node.signal_worker(1, Signal::STOP);
    program.send("write('file', b'only version')");
    eventually("the origin has the file", PATIENCE, || {
        node.gauge(0, "dirty_files") == 1
    });
    node.signal_worker(0, Signal::STOP);
    node.signal_worker(1, Signal::CONT);
    node.await_object("file", b"only version");
    eventually("the holder has published it", PATIENCE, || {
        node.gauge(1, "dirty_files") == 0
    });
    node.signal_worker(0, Signal::CONT);
    assert_eq!(program.answer().as_deref(), Some("ok"));
    node.await_clean();
    assert_eq!(names(&at), ["file", "first"]);
}

/// Otherwise it could reach the store after the rename, and bring the old name back.
#[test]
fn the_next_fuse_host_waits_for_the_upload_of_a_killed_one() {
    let mut node = Node::start();
    let at = writable_volume(&node, "through");
    let mut program = Program::start(&at);
    let held = Fault::new(Effect::Hold).on(Op::Put).below("x/new").times(1);
    let held = node.world.server.inject(held);
    program.send("write('new', b'saved'); os.rename('new', 'final')");
    assert!(held.wait_for_hits(1, PATIENCE));
    node.replace_host(true);
    assert_eq!(program.answer_within(Duration::from_secs(3)), None);
    held.lift();
    assert_eq!(program.answer().as_deref(), Some("ok"));
    assert_eq!(node.object("final").unwrap(), b"saved");
    assert_eq!(node.object("new"), None);
}
