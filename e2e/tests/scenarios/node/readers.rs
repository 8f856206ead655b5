//! The second mount of a writable volume, for the pods that only read.

use super::{program::Program, write_back::start, writing::volume_at, *};
use forebay_types::policy::READERS;

#[test]
fn readers_get_passthrough_new_versions_and_locks() {
    let (node, at) = start();
    let mut volume = volume_at(&node, 0);
    volume.id += READERS;
    volume.mount_point += READERS;
    fs::create_dir(&volume.mount_point).unwrap();
    node.world.put_bytes("x/model", b"first");
    let mut writer = Program::start(&at);
    let mut reader = Program::start(&node.attach(&volume).unwrap());

    reader.run("old = os.open('model', os.O_RDONLY)");
    writer.run("write('model', b'second'); write('lock', b'')");
    reader.run("assert open('model').read() == 'second'");
    node.process.signal(Signal::STOP);
    reader.run("assert os.pread(old, 5, 0) == b'first'");
    node.process.signal(Signal::CONT);

    writer.run("from fcntl import *; flock(os.open('lock', os.O_RDWR), LOCK_EX)");
    reader.send("from fcntl import *; flock(os.open('lock', os.O_RDONLY), LOCK_SH | LOCK_NB)");
    assert_eq!(reader.answer().unwrap(), "EAGAIN");
    reader.end();
    writer.end();
}
