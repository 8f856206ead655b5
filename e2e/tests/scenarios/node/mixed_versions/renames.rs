//! A new FUSE host renames open files at masters of both versions.

use super::{Cluster, Version::*};
use crate::node::{
    program::Program, renamed_elsewhere::RENAME_DIRECTORY, writing::writable_volume, *,
};

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn a_writer_continues_its_own_version() {
    for masters in [Old, New] {
        let cluster = Cluster::upgraded(masters, masters, New);
        let node = &cluster.node;
        node.world.put_bytes("x/old/unfetched", b"abc");
        let at = writable_volume(node, "through");
        let mut writer = Program::start(&at);
        writer.run("unfetched = os.open('old/unfetched', os.O_WRONLY)");
        writer.run("log = open('old/first', 'ab', 0); log.write(b'1' * 3_000_000)");
        writer.run("os.rename('old/first', 'old/log'); log.write(b'2')");
        writer.run(RENAME_DIRECTORY);
        writer.run("log.write(b'3'); log.close(); os.write(unfetched, b'A'); os.close(unfetched)");
        assert_eq!(names(&at.join("new")), ["log", "unfetched"]);
        node.await_object("new/log", ("1".repeat(3_000_000) + "23").as_bytes());
        node.await_object("new/unfetched", b"Abc");
    }
}
