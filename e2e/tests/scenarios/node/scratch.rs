//! A scratch mount in a cluster: one worker holds a file, and all nodes use it.

use super::{
    program::Program,
    writing::{volume_at, write_while_replaced},
    *,
};
use std::os::unix::fs::MetadataExt as _;

/// A volume of a new scratch mount for each worker, as on different nodes.
pub(super) fn volumes<const WORKERS: usize>(node: &Node) -> [PathBuf; WORKERS] {
    let spec = MountSpec {
        path: "/ns/x".to_owned(),
        uri: MountSpec::SCRATCH.to_owned(),
        options: [].into(),
        sync: SyncPolicy::Never,
        credentials: None,
    };
    node.runtime.block_on(node.master.mount(&spec)).unwrap();
    std::array::from_fn(|worker| node.attach(&volume_at(node, worker)).unwrap())
}

#[test]
fn programs_write_on_while_the_fuse_host_is_replaced() {
    let node = Node::start();
    let [at] = volumes(&node);
    write_while_replaced(node, &at);
}

#[test]
fn another_node_reads_a_file_from_its_holder_also_across_a_restart() {
    let node = Node::in_cluster(1, 2);
    let [here, there] = volumes(&node);
    node.await_workers();
    let (mut writer, mut reader) = (Program::start(&here), Program::start(&there));
    writer.run("for name in 'abc': write(name, name.encode() * 3_000_000)");
    eventually("the other node sees the files", PATIENCE, || {
        names(&there).len() == 3
    });
    reader.run("assert open('a').read() == 'a' * 3_000_000");

    node.signal_worker(0, Signal::KILL);
    reader.run("assert open('a').read() == 'a' * 3_000_000");
    reader.send("assert open('b').read() == 'b' * 3_000_000");
    let _worker = node.restart_worker(0);
    assert_eq!(reader.answer().as_deref(), Some("ok"));

    // Now the other worker holds it.
    reader.run("file = open('c', 'a'); file.write('d'); file.close()");
    eventually("the first node sees the change", PATIENCE, || {
        fs::metadata(here.join("c")).unwrap().len() == 3_000_001
    });
    writer.run("assert open('c').read() == 'c' * 3_000_000 + 'd'");
    let held = |worker| {
        names(
            &node
                .world
                .dir
                .path()
                .join(format!("pg/worker-{worker}/cache/scratch")),
        )
        .len()
    };
    eventually("the old content is deleted", PATIENCE, || {
        (held(0), held(1)) == (2, 1)
    });
}

#[test]
fn files_of_a_lost_tier_keep_their_names_and_fail_until_they_are_overwritten() {
    let node = Node::in_cluster(1, 2);
    let [here, there] = volumes(&node);
    node.await_workers();
    Program::start(&here).run("write('file', b'only copy')");
    eventually("the other node sees the file", PATIENCE, || {
        there.join("file").exists()
    });
    node.signal_worker(0, Signal::KILL);
    fs::remove_dir_all(node.cache(0, "")).unwrap();
    let _worker = node.restart_worker(0);
    let mut program = Program::start(&there);
    program.send("open('file').read()");
    let answer = program.answer().unwrap();
    assert!(["ESTALE", "ETIMEDOUT"].contains(&&answer[..]), "{answer}");
    program.run("write('file', b'new'); assert open('file').read() == 'new'");
}

#[test]
fn a_new_version_has_another_number_while_the_old_one_is_read() {
    let node = Node::in_cluster(1, 2);
    let [here, there] = volumes(&node).map(|volume| volume.join("log"));
    node.await_workers();
    let ino = || fs::metadata(&here).map(|file| file.ino()).ok();
    fs::write(&there, "1").unwrap();
    eventually("the file shows", PATIENCE, || ino().is_some());
    let number = ino();
    for content in ["12", "123"] {
        // This is how `tail -F` notices that it must open the file again.
        let reader = fs::File::open(&here).unwrap();
        fs::write(&there, content).unwrap();
        eventually("the new version shows", PATIENCE, || ino() != number);
        assert_eq!(Some(reader.metadata().unwrap().ino()), number);
        drop(reader);
        eventually("the number is back", PATIENCE, || ino() == number);
    }
}

#[test]
fn an_exclusive_create_excludes_other_nodes() {
    let node = Node::in_cluster(1, 2);
    let [here, there] = volumes(&node);
    node.await_workers();
    let (mut first, mut second) = (Program::start(&here), Program::start(&there));
    second.run("assert not os.path.exists('closed')");
    first.run("open('closed', 'x').close()");
    second.send("open('closed', 'x')");
    assert_eq!(second.answer().as_deref(), Some("EEXIST"));

    first.run("file = open('open', 'xb', 0)");
    second.send("file = open('open', 'xb', 0)");
    assert_eq!(second.answer().as_deref(), Some("EEXIST"));
    first.run("file.close()");
}

#[test]
fn two_nodes_that_write_one_file_lose_neither_version() {
    let node = Node::in_cluster(1, 2);
    let [here, there] = volumes(&node);
    node.await_workers();
    let (mut first, mut second) = (Program::start(&here), Program::start(&there));
    first.run("write('file', b'old')");
    eventually("the other node sees the file", PATIENCE, || {
        there.join("file").exists()
    });
    first.run("file = open('file', 'ab', 0); file.write(b', first')");
    second.run("file = open('file', 'ab', 0); file.write(b', second')");
    first.run("file.close()");
    second.send("file.close()");
    assert_eq!(second.answer().as_deref(), Some("ESTALE"));
    eventually("both versions are there", PATIENCE, || {
        names(&here).len() == 2
    });
    let versions = names(&here)
        .into_iter()
        .map(|name| fs::read_to_string(here.join(name)).unwrap());
    assert_eq!(versions.collect::<Vec<_>>(), ["old, first", "old, second"]);

    // A rename keeps the inode, but the new name does not lead to the open file.
    first.run("open_file = open('open', 'wb', 0); os.fsync(open_file.fileno())");
    eventually("the other node sees the file", PATIENCE, || {
        there.join("open").exists()
    });
    second.run("os.rename('open', 'renamed')");
    eventually("the first node sees the rename", PATIENCE, || {
        here.join("renamed").exists()
    });
    first.run("write('renamed', b'new'); assert open('renamed').read() == 'new'");
}
