//! The second mount of a writable volume, for the pods that only read.

use super::{program::Program, write_back::start, writing::volume_at, *};
use forebay_types::policy::READERS;

const PRELUDE: &str = "from fcntl import *; import sqlite3; LARGE = 3 << 20";

/// A writer, and a reader on the same node.
fn programs(node: &Node, at: &Path) -> [Program; 2] {
    let mut volume = volume_at(node, 0);
    volume.id += READERS;
    volume.mount_point += READERS;
    fs::create_dir(&volume.mount_point).unwrap();
    [at, &node.attach(&volume).unwrap()].map(|at| {
        let mut program = Program::start(at);
        program.run(PRELUDE);
        program
    })
}

#[test]
fn a_large_file_is_read_in_passthrough_and_a_lock_never_shows_its_old_version() {
    let (node, at) = start();
    node.world.put_bytes("x/model", &vec![b'a'; 3 << 20]);
    let [mut writer, mut reader] = programs(&node, &at);
    writer.run("assert len(open('model').read()) == LARGE");

    reader.run("old = os.open('model', os.O_RDONLY)");
    node.process.signal(Signal::STOP);
    reader.run("assert os.pread(old, 1, LARGE - 1) == b'a'");
    node.process.signal(Signal::CONT);

    writer.run("write('model', b'b' * LARGE)");
    reader.run("assert open('model').read(1) == 'b'");
    reader.send("flock(old, LOCK_SH)");
    assert_eq!(reader.answer().unwrap(), "ESTALE");

    reader.run("new = os.open('model', os.O_RDONLY)");
    writer.run("with open('model', 'r+') as it: flock(it, LOCK_EX | LOCK_NB); it.write('c')");
    reader.run("flock(new, LOCK_SH); assert os.pread(new, 1, 0) == b'c'");
    reader.end();
    writer.end();
}

#[test]
fn a_small_file_is_locked_and_then_shows_its_latest_version() {
    let (node, at) = start();
    let [mut writer, mut reader] = programs(&node, &at);
    writer.run("write('state', b'old'); own = open('state', 'r+'); flock(own, LOCK_EX)");
    reader.send("state = os.open('state', os.O_RDONLY); flock(state, LOCK_SH | LOCK_NB)");
    assert_eq!(reader.answer().unwrap(), "EAGAIN");
    writer.run("own.write('new'); own.close()");
    reader.run("flock(state, LOCK_SH); assert os.pread(state, 9, 0) == b'new'");
    reader.end();
    writer.end();
}

#[test]
fn a_connection_to_a_large_database_sees_each_commit() {
    let (node, at) = start();
    let [mut writer, mut reader] = programs(&node, &at);
    let connect = "db = sqlite3.connect('db', isolation_level=None)";
    writer.run(connect);
    writer.run("db.execute('CREATE TABLE t AS SELECT zeroblob(?) AS b', [LARGE]); db.close()");
    reader.run("db = sqlite3.connect('file:db?mode=ro', uri=True)");
    writer.run(connect);
    for rows in 1..4 {
        let count = "db.execute('SELECT count(*) FROM t').fetchall()";
        reader.run(&format!("assert {count} == [({rows},)]"));
        writer.run("db.execute('INSERT INTO t VALUES (1)')");
    }
    reader.end();
    writer.end();
}
