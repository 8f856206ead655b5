//! A scratch mount in a cluster: one worker holds a file, and all nodes use it.

use super::{
    program::Program,
    write_back::RECOVERY,
    writing::{volume_at, write_while_replaced},
    *,
};
use crate::releases::command;
use std::os::unix::fs::MetadataExt as _;

/// A volume of a new scratch mount for each worker, as on different nodes.
pub(super) fn volumes<const WORKERS: usize>(node: &Node) -> [PathBuf; WORKERS] {
    volumes_with(node, &[])
}

fn volumes_with<const WORKERS: usize>(node: &Node, options: &[(&str, &str)]) -> [PathBuf; WORKERS] {
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    let spec = MountSpec {
        path: "/ns/x".to_owned(),
        uri: MountSpec::SCRATCH.to_owned(),
        options: options.iter().map(owned).collect(),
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
    let mut writer = Program::start(&here);
    let mut reader = Program::start(&there);
    writer.run("for name in 'abc': write(name, name.encode() * 3_000_000)");
    eventually("the other node sees the files", PATIENCE, || {
        names(&there).len() == 3
    });
    reader.run("assert open('a').read() == 'a' * 3_000_000");

    node.signal_worker(0, Signal::KILL);
    reader.run("assert open('a').read() == 'a' * 3_000_000");
    reader.send("assert open('b').read() == 'b' * 3_000_000");
    node.restart_worker(0);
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
    node.restart_worker(0);
    let mut program = Program::start(&there);
    program.send("open('file').read()");
    let answer = program.answer().unwrap();
    assert!(["ESTALE", "ETIMEDOUT"].contains(&&answer[..]), "{answer}");
    program.run("write('file', b'new'); assert open('file').read() == 'new'");
}

fn lost_files(node: &Node) -> u64 {
    let ask = async {
        node.master
            .admin()
            .report(forebay_proto::v1::ReportRequest {})
            .await
    };
    let report = node.runtime.block_on(ask).unwrap().into_inner();
    report.usage.iter().map(|mount| mount.lost_files).sum()
}

fn drain_command(node: &Node, worker: usize) -> Forebay {
    let master = node.playground.role("master").next().unwrap();
    let words = format!("drain {}", node.worker(worker).address.as_ref().unwrap());
    command(master.address.as_ref().unwrap(), &words)
}

/// Runs `forebay drain`. An error is what that has printed.
fn drain(node: &Node, worker: usize) -> Result<(), String> {
    let ended = drain_command(node, worker).run().unwrap();
    let said = String::from_utf8(ended.stderr).unwrap();
    ended.status.success().then_some(()).ok_or(said)
}

#[test]
fn workers_that_are_drained_together_send_nothing_to_each_other() {
    let node = Node::in_cluster(1, 3);
    let [here, _, there] = volumes(&node);
    node.await_workers();
    Program::start(&here).run("for n in range(60): write(str(n), bytes([n]) * 3_000_000)");
    let mut first = drain_command(&node, 0).spawn().unwrap();
    eventually("the second worker gets files", PATIENCE, || {
        fs::read_dir(node.cache(1, "scratch")).is_ok_and(|mut it| it.next().is_some())
    });
    drain(&node, 1).unwrap();
    node.signal_worker(1, Signal::KILL);
    assert!(first.wait(2 * PATIENCE).unwrap().success());
    node.signal_worker(0, Signal::KILL);
    Program::start(&there)
        .run("assert all(open(str(n), 'rb').read() == bytes([n]) * 3_000_000 for n in range(60))");
}

#[test]
fn a_drain_fails_while_a_program_keeps_writing_and_succeeds_afterwards() {
    let node = Node::in_cluster(1, 2);
    let [here, there] = volumes(&node);
    node.await_workers();
    let mut writer = Program::start(&here);
    writer.run("import threading; log = open('log', 'wb', 0); stop = threading.Event()");
    writer.run("append = lambda: (log.write(b'1'), os.fsync(log), stop.wait(0.3))[2]; append()");
    writer
        .run("thread = threading.Thread(target=lambda: list(iter(append, True))); thread.start()");
    let refusal = drain(&node, 0).unwrap_err();
    assert!(
        refusal.contains("/ns/x/log: a program on the node keeps writing"),
        "{refusal}"
    );
    writer.run("stop.set(); thread.join(); log.write(b'2'); log.close()");
    drain(&node, 0).unwrap();
    node.signal_worker(0, Signal::KILL);
    Program::start(&there).run("assert open('log').read().lstrip('1') == '2'");
}

#[test]
fn a_drain_moves_the_contents_under_readers_and_writers() {
    let node = Node::in_cluster(1, 2);
    let [here, there] = volumes(&node);
    node.await_workers();
    let mut writer = Program::start(&here);
    writer.run("os.mkdir('d'); write('d/large', b'abc' * 7_000_000); os.link('d/large', 'link')");
    writer.run("for n in range(50): write(f'd/{n}', b'%d' % n)");
    writer.run("log = open('log', 'wb', 0); log.write(b'1'); os.fsync(log)");
    let before = fs::metadata(here.join("link")).unwrap();
    eventually("the other node sees the files", PATIENCE, || {
        there.join("log").exists()
    });
    let mut reader = Program::start(&there);
    reader.run("large = open('link', 'rb', 0)");

    drain(&node, 0).unwrap();
    writer.run("log.write(b'2'); log.close()");
    writer.end();
    drain(&node, 0).unwrap();
    node.signal_worker(0, Signal::KILL);

    reader.run("assert large.read() == b'abc' * 7_000_000");
    reader.run("assert all(open(f'd/{n}').read() == str(n) for n in range(50))");
    reader
        .run("assert open('log').read() == '12' and sorted(os.listdir()) == ['d', 'link', 'log']");
    let after = fs::metadata(there.join("d/large")).unwrap();
    assert_eq!(
        (after.modified().unwrap(), after.nlink()),
        (before.modified().unwrap(), 2)
    );
    assert_eq!(names(&node.cache(1, "scratch")).len(), 52);
}

#[test]
fn files_of_a_lost_worker_are_counted_fail_and_can_be_removed() {
    let node = Node::in_cluster(1, 2);
    let [here, there] = volumes(&node);
    node.await_workers();
    Program::start(&here).run("write('a', b'only copy'); write('b', b'only copy')");
    let mut program = Program::start(&there);
    program.run("write('c', b'safe')");
    assert_eq!(lost_files(&node), 0);
    node.signal_worker(0, Signal::KILL);
    eventually("they count as lost", 2 * PATIENCE, || {
        lost_files(&node) == 2
    });
    program.send("open('a').read()");
    assert_eq!(program.answer().as_deref(), Some("ETIMEDOUT"));
    program.run("os.remove('a'); os.remove('b'); assert open('c').read() == 'safe'");
    assert_eq!(lost_files(&node), 0);
}

#[test]
fn a_quota_counts_the_files_of_all_nodes() {
    let node = Node::in_cluster(1, 2);
    let [here, there] = volumes_with(&node, &[("quota", "3MiB")]);
    node.await_workers();
    Program::start(&here).run("os.mkdir('d'); write('d/a', b'a' * 2_000_000)");
    let mut program = Program::start(&there);
    program.send("write('b', b'b' * 2_000_000)");
    assert_eq!(program.answer().as_deref(), Some("EDQUOT"));
    program.run("os.remove('d/a'); write('b', b'b' * 2_000_000)");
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
    let mut first = Program::start(&here);
    let mut second = Program::start(&there);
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
    let mut first = Program::start(&here);
    let mut second = Program::start(&there);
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

/// Sends SIGTERM to the first worker, and waits for its end.
fn stop_worker(node: &Node) {
    node.signal_worker(0, Signal::TERM);
    node.playground.await_end(node.worker(0)).unwrap();
}

#[test]
fn a_drained_worker_hands_over_what_was_written_since_when_it_stops() {
    let node = Node::in_cluster(1, 2);
    let [here, there] = volumes(&node);
    node.await_workers();
    let mut writer = Program::start(&here);
    writer.run("log = open('log', 'wb', 0); log.write(b'1'); os.fsync(log)");
    drain(&node, 0).unwrap();
    writer.run("log.write(b'2'); log.close()");
    stop_worker(&node);
    Program::start(&there).run("assert open('log').read() == '12'");
}

#[test]
fn a_worker_that_stops_keeps_its_files_unless_its_tiers_are_ephemeral() {
    let node = Node::in_cluster(1, 2);
    let [here, there] = volumes(&node);
    node.await_workers();
    Program::start(&here).run("for n in range(20): write(str(n), bytes([n]) * 1_000_000)");
    stop_worker(&node);
    assert_eq!(names(&node.cache(0, "scratch")).len(), 20);
    assert!(!node.cache(1, "scratch").exists());

    let command = node.playground.command(node.worker(0)).unwrap();
    let mut worker = command
        .env("POD_HAS_EPHEMERAL_TIERS", "true")
        .spawn()
        .unwrap();
    worker.line(RECOVERY).unwrap();
    worker.signal(Signal::TERM);
    assert!(worker.wait(2 * PATIENCE).unwrap().success());
    Program::start(&there)
        .run("assert all(open(str(n), 'rb').read() == bytes([n]) * 1_000_000 for n in range(20))");
}
