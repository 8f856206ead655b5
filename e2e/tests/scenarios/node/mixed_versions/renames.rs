//! Renames of open files at feature level 0, where a renamed file gets a new inode.

use super::{Cluster, Version::*};
use crate::{
    node::{
        program::Program,
        renamed_elsewhere::*,
        write_back::RECOVERY,
        writing::{volume_at, writable_volume},
        *,
    },
    releases::run,
};

#[test]
#[ignore = "needs the releases: make upgrades"]
fn a_writer_does_not_replace_the_version_of_another_node() {
    for rename in [RENAME_FILE, RENAME_DIRECTORY] {
        rename_after_overwrite(&Cluster::upgraded(New, New, New).node, FSYNC, 0, rename);
    }
}

#[test]
#[ignore = "needs the releases: make upgrades"]
fn a_writer_does_not_replace_the_version_of_another_tool() {
    for rename in [RENAME_DIRECTORY, RENAME_FILE] {
        rename_after_overwrite_in_store(&Cluster::upgraded(New, New, New).node, rename);
    }
}

#[test]
#[ignore = "needs the releases: make upgrades"]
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

#[test]
#[ignore = "needs the releases: make upgrades"]
fn a_dirty_file_is_stored_below_the_old_name_when_another_node_has_renamed_its_directory() {
    let cluster = Cluster::upgraded(New, New, New);
    let node = &cluster.node;
    node.world.put_bytes("x/old/below/log", b"1");
    let mut writer = Program::start(&writable_volume(node, "back"));
    writer.run("log = open('old/below/log', 'ab', 0)");
    Program::start(&node.attach(&volume_at(node, 1)).unwrap()).run(RENAME_DIRECTORY);
    writer.run("log.write(b'2'); log.close()");
    eventually("it is stored", RECOVERY, || {
        let copies = run(&cluster.masters(), "fs ls -R /");
        copies.contains("log.conflict-")
    });
    node.await_clean();
    assert!(!run(&cluster.masters(), "fs problems /").contains("unsent"));
    node.await_object("new/below/log", b"1");
}
