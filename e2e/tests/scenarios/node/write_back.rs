//! `write=back` in a cluster: what was closed or synced reaches the under store, whichever part is lost.

use super::{
    program::Program,
    writing::{volume_at, writable_volume, write_while_replaced},
    *,
};
use crate::write_disk::Disk;
use forebay_proto::v1::{AwaitRequest, DirtyFiles, DirtyRequest};
use forebay_testkit::{
    playground::Member,
    s3::{Backend as _, Effect, Fault, FaultHandle, Op},
};
use std::{os::unix::fs::MetadataExt as _, process::Command};
use walkdir::WalkDir;

/// Includes the time after which a holder takes over.
pub(super) const RECOVERY: Duration = Duration::from_mins(1);

/// For tests that wait until a holder takes over.
pub(super) const SOON: [&str; 2] = ["--takeover-seconds", "3"];

/// A node with a volume, in a cluster of two workers.
pub(super) fn start() -> (Node, PathBuf) {
    start_with(&[])
}

pub(super) fn start_with(playground: &[&str]) -> (Node, PathBuf) {
    let node = Node::in_playground(1, 2, playground);
    let at = writable_volume(&node, "back");
    node.await_workers();
    (node, at)
}

impl Node {
    pub(super) fn worker(&self, n: usize) -> &Member {
        self.playground.role("worker").nth(n).unwrap()
    }

    pub(super) fn gauge(&self, worker: usize, name: &str) -> u64 {
        let mut answer = None;
        eventually("the worker serves its metrics", PATIENCE, || {
            answer = self.worker(worker).metric(name);
            answer.is_some()
        });
        answer.unwrap()
    }

    pub(super) fn first_master(&self) -> &Member {
        self.playground.first("master")
    }

    /// How often the first master has got a call.
    pub(super) fn calls(&self, method: &str) -> u64 {
        let name = format!(r#"calls_total{{method="{method}"}}"#);
        self.first_master().metric(&name).unwrap()
    }

    pub(super) fn await_workers(&self) {
        self.playground.await_workers().unwrap();
    }

    /// Mounts `/ns/x` in a write mode or as `scratch`, and returns its volumes on the nodes of both workers.
    pub(super) fn two_volumes(&self, mode: &str) -> [PathBuf; 2] {
        let volumes = if mode == "scratch" {
            scratch::volumes(self)
        } else {
            let first = writable_volume(self, mode);
            [first, self.attach(&volume_at(self, 1)).unwrap()]
        };
        self.await_workers();
        volumes
    }

    pub(super) fn signal_worker(&self, n: usize, signal: Signal) {
        self.playground.signal(self.worker(n), signal).unwrap();
        if signal == Signal::KILL {
            self.playground.await_end(self.worker(n)).unwrap();
        }
    }

    pub(super) fn restart_worker(&self, n: usize) {
        self.playground.restart(self.worker(n)).unwrap();
    }

    /// Kills all processes of the node. The new FUSE host stands for that of another node.
    pub(super) fn lose(&mut self) {
        self.signal_worker(0, Signal::KILL);
        self.process.kill();
        self.keeper.kill();
        self.keeper = start_keeper(self.world.dir.path());
        self.process = start_host(self.world.dir.path());
    }

    pub(super) fn cache(&self, worker: usize, directory: &str) -> PathBuf {
        self.world
            .dir
            .path()
            .join(format!("pg/worker-{worker}/cache/{directory}"))
    }

    pub(super) fn refuse_uploads(&self, prefix: &str) -> FaultHandle {
        self.world.server.inject(
            Fault::new(Effect::AccessDenied)
                .on(Op::Put)
                .below(&format!("x/{prefix}")),
        )
    }

    pub(super) fn object(&self, name: &str) -> Option<Vec<u8>> {
        let found = self.world.store.open(BUCKET, &format!("x/{name}")).ok()?;
        Some(found.content.bytes(0..found.meta.size).unwrap())
    }

    pub(super) fn await_object(&self, name: &str, content: &[u8]) {
        eventually(&format!("{name} is stored"), RECOVERY, || {
            self.object(name).as_deref() == Some(content)
        });
    }

    pub(super) fn is_clean(&self) -> bool {
        (0..2).all(|n| {
            ["pending", "dirty"]
                .map(|it| self.cache(n, it))
                .iter()
                .all(|dir| !dir.exists() || names(dir).is_empty())
        })
    }

    /// Waits until the store has what the tree has.
    pub(super) fn flush(&self) {
        let namespace = forebay_vfs::Namespace::uncached(self.master.clone());
        let flush = namespace.flush(forebay_types::Ino::ROOT, None);
        self.runtime.block_on(flush).unwrap();
    }

    pub(super) fn await_clean(&self) {
        eventually("no worker has dirty files", RECOVERY, || self.is_clean());
    }

    pub(super) fn dirty(&self, path: &'static str) -> Option<DirtyFiles> {
        let request = DirtyRequest {
            path: path.into(),
            fresh: true,
        };
        self.runtime
            .block_on(self.master.write_back().dirty(request))
            .unwrap()
            .into_inner()
            .dirty
    }
}

fn pod_of(volume: &str) -> AwaitRequest {
    AwaitRequest {
        id: volume.to_owned(),
        ..AwaitRequest::default()
    }
}

#[test]
fn programs_write_on_while_the_fuse_host_is_replaced() {
    let (node, at) = start();
    write_while_replaced(node, &at);
}

#[test]
fn another_worker_stores_the_files_of_a_lost_node() {
    let (mut node, at) = start();
    let mut program = Program::start(&at);
    let refusal = node.refuse_uploads("");
    program.run(
        "write('tmp', b'weights' * 3_000_000); os.chmod('tmp', 0o600); os.rename('tmp', 'model')",
    );
    program.run(
        "write('latest', b'1'); write('latest', b'2'); write('junk', b'x'); os.remove('junk')",
    );
    program.run("log = open('log', 'wb', 0); log.write(b'synced'); os.fsync(log.fileno()); log.write(b', not synced')");
    program.run("write('_SUCCESS', b''); never = open('never', 'wb', 0); never.write(b'closed')");
    program.run("half = open('latest', 'wb', 0); half.write(b'half'); open('latest').close(); os.chmod('latest', 0o640)");
    node.lose();
    let slow = node.refuse_uploads("model");
    refusal.lift();
    node.await_object("latest", b"2");
    assert!(slow.wait_for_hits(2, RECOVERY));
    assert_eq!(node.object("_SUCCESS"), None);
    slow.lift();

    node.await_object("_SUCCESS", b"");
    node.await_object("log", b"synced");
    eventually("the holder is done", RECOVERY, || {
        node.gauge(1, "dirty_files") == 0
    });

    // The next pod sees everything, although the mount is never synced.
    let socket = node.world.dir.path().join("pg/w1.sock");
    let volume = Volume {
        writable: true,
        worker_socket: socket.display().to_string(),
        ..node.volume("2", "/ns/x")
    };
    let at = node.attach(&volume).unwrap();
    assert_eq!(names(&at), ["_SUCCESS", "latest", "log", "model"]);
    assert_eq!(fs::metadata(at.join("model")).unwrap().mode(), 0o100_600);
    assert!(node.object("model").unwrap() == b"weights".repeat(3_000_000));
    assert_eq!(node.object("log").unwrap(), b"synced");

    // The node returns, and undoes nothing.
    Program::start(&at).run("os.remove('model'); write('latest', b'3')");
    assert_eq!(
        node.object("latest").unwrap(),
        b"3",
        "a single worker writes through"
    );
    node.restart_worker(0);
    node.await_clean();
    node.flush();
    assert_eq!(names(&at), ["_SUCCESS", "latest", "log"]);
    assert_eq!(
        (node.object("model"), node.object("latest").unwrap()),
        (None, b"3".into())
    );
}

#[test]
fn a_read_of_a_held_file_outlasts_the_loss_of_its_worker() {
    let (node, here) = start();
    let there = node.attach(&volume_at(&node, 1)).unwrap();
    let _refusal = node.refuse_uploads("");
    let content = b"weights".repeat(1_000_000);
    fs::write(here.join("model"), &content).unwrap();
    node.signal_worker(0, Signal::KILL);
    // The kernel repeats no direct read.
    let mut reader = Program::start(&there);
    reader.run("import mmap; model = os.open('model', os.O_RDONLY | os.O_DIRECT); start = mmap.mmap(-1, 4096)");
    reader.run("os.readv(model, [start]); assert start[:7] == b'weights'");
    reader.end();
    assert!(fs::read(there.join("model")).unwrap() == content);
}

#[test]
fn a_restarted_node_stores_its_files_and_leaves_damaged_ones_to_the_holder() {
    let (mut node, at) = start();
    let refusal = node.refuse_uploads("");
    Program::start(&at).run("for name in 'whole', 'torn', 'lost': write(name, name.encode())");
    node.lose();
    for name in names(&node.cache(0, "dirty")) {
        let path = node.cache(0, "dirty").join(name);
        match &fs::read(&path).unwrap()[..] {
            b"torn" => fs::write(path, [0; 4]).unwrap(),
            b"lost" => fs::remove_file(path).unwrap(),
            _ => {}
        }
    }
    node.restart_worker(0);
    refusal.lift();
    for name in ["whole", "torn", "lost"] {
        node.await_object(name, name.as_bytes());
    }
}

#[test]
fn what_was_synced_survives_a_lost_node_and_a_power_cut_of_its_holder() {
    let (mut node, at) = start_with(&SOON);
    let [image, after] = ["image", "after"].map(|name| node.world.dir.path().join(name));
    node.signal_worker(1, Signal::KILL);
    let disk = Disk::new(&image, 5 << 30, node.cache(1, ""));
    node.restart_worker(1);
    node.await_workers();
    let refusal = node.refuse_uploads("");
    let mut program = Program::start(&at);
    program.run(
        "file = open('file', 'wb', 0); file.write(b'synced' * 100_000); os.fsync(file.fileno())",
    );
    node.signal_worker(1, Signal::KILL);
    assert!(
        Command::new("cp")
            .args([&image, &after])
            .status()
            .unwrap()
            .success()
    );
    node.lose();
    drop(disk);

    let _disk = Disk::mount(&after, node.cache(1, ""));
    node.restart_worker(1);
    refusal.lift();
    node.await_object("file", &b"synced".repeat(100_000));
    // Before its disk goes.
    node.signal_worker(1, Signal::KILL);
}

#[test]
fn another_node_sees_a_file_when_it_is_closed() {
    for mode in ["through", "back"] {
        let node = Node::in_cluster(1, 2);
        let [here, there] = node.two_volumes(mode);
        let mut program = Program::start(&here);
        let _refusal = (mode == "back").then(|| node.refuse_uploads(""));
        for text in ["first", "second"] {
            // The other node caches what it sees, and the mount is never synced.
            let before = fs::read_to_string(there.join("file")).ok();
            program.run(&format!(
                "file = open('file', 'wb', 0); file.write(b'{text}')"
            ));
            assert_eq!(fs::read_to_string(there.join("file")).ok(), before);
            program.run("file.close()");
            eventually("the other node sees it", PATIENCE, || {
                fs::read_to_string(there.join("file")).is_ok_and(|found| found == text)
            });
            assert_eq!(
                node.object("file"),
                (mode == "through").then(|| text.into())
            );
        }
    }
}

#[test]
fn a_node_that_was_taken_for_lost_writes_on_without_a_conflict() {
    let (node, at) = start_with(&SOON);
    let mut program = Program::start(&at);
    let refusal = node.refuse_uploads("");
    program.run("write('latest', b'1'); log = open('log', 'wb', 0); log.write(b'one'); os.fsync(log.fileno())");
    program.run("latest = open('latest', 'wb', 0); latest.write(b'2'); log.write(b', two')");
    node.signal_worker(0, Signal::STOP);
    refusal.lift();
    node.await_object("log", b"one");
    node.await_object("latest", b"1");
    node.signal_worker(0, Signal::CONT);
    program.run("latest.close(); log.close()");
    node.await_object("log", b"one, two");
    node.await_object("latest", b"2");
    node.await_clean();
    assert_eq!(names(&at), ["latest", "log"]);
}

#[test]
fn a_holder_that_its_origin_has_overtaken_keeps_no_conflict_copy() {
    let (node, at) = start_with(&SOON);
    let mut program = Program::start(&at);
    let refusal = node.refuse_uploads("");
    program.run("latest = open('latest', 'wb', 0); latest.write(b'1'); os.fsync(latest)");
    node.signal_worker(0, Signal::STOP);
    let is_logged = |text| {
        let log = fs::read_to_string(&node.worker(1).log).unwrap();
        log.contains(text)
    };
    eventually("the holder takes over", RECOVERY, || {
        is_logged("owner is gone")
    });
    let slow = Fault::new(Effect::Hold).on(Op::Put).times(1);
    let slow = node.world.server.inject(slow);
    refusal.lift();
    assert!(slow.wait_for_hits(1, RECOVERY));
    node.signal_worker(0, Signal::CONT);
    program.run("os.pwrite(latest.fileno(), b'2', 0); latest.close()");
    node.await_object("latest", b"2");
    slow.lift();
    eventually("the holder gives up", PATIENCE, || {
        is_logged("leaving a dirty file to its origin")
    });
    node.await_clean();
    assert_eq!(names(&at), ["latest"]);
}

#[test]
fn an_open_that_the_next_fuse_host_repeats_truncates_the_file() {
    let (mut node, at) = start();
    let mut program = Program::start(&at);
    let refusal = node.refuse_uploads("");
    program.run("import threading; write('file', b'the longer content')");
    node.signal_worker(0, Signal::STOP);
    program.run("writer = threading.Thread(None, write, args=('file', b'short')); writer.start()");
    // Each call records the file for a successor, while the open waits for the worker.
    program.run("for _ in range(1000): os.chown('file', -1, -1)");
    node.replace_host(true);
    node.signal_worker(0, Signal::CONT);
    program.run("writer.join()");
    assert_eq!(fs::read(at.join("file")).unwrap(), b"short");
    refusal.lift();
    node.await_object("file", b"short");
}

#[test]
fn a_synced_file_that_is_removed_under_the_next_fuse_host_stays_removed() {
    let (mut node, at) = start();
    let mut program = Program::start(&at);
    program.run("file = open('file', 'wb', 0); file.write(b'synced'); os.fsync(file)");
    node.replace_host(true);
    program.run("os.remove('file'); file.close()");
    program.end();
    node.await_clean();
    assert_eq!(node.object("file"), None);
}

#[test]
fn the_next_fuse_host_does_not_write_into_a_file_that_the_cache_took_late() {
    let mut node = Node::start();
    let at = writable_volume(&node, "through");
    let mut program = Program::start(&at);
    program.run("file = open('file', 'wb', 0); file.write(b'old'); os.fsync(file.fileno())");
    node.signal_worker(0, Signal::STOP);
    // The request to cache the file is sent meanwhile.
    program.run("file.close(); [os.stat('file') for _ in range(1000)]");
    program.run("file = open('file', 'r+b', 0)");
    node.replace_host(true);
    node.signal_worker(0, Signal::CONT);
    let cached = || {
        let entries = WalkDir::new(node.cache(0, "files")).into_iter();
        let mut contents = entries.filter_map(|entry| fs::read(entry.ok()?.path()).ok());
        contents.next()
    };
    eventually("the file is cached", PATIENCE, || cached().is_some());
    program.run("file.write(b'new')");
    assert_eq!(cached().unwrap(), b"old");
    program.run("file.close()");
    assert_eq!(node.object("file").unwrap(), b"new");
}

#[test]
fn files_that_stay_open_are_stored_as_they_were_acknowledged() {
    let (mut node, at) = start();
    let mut program = Program::start(&at);
    program.run("log = open('log', 'wb', 0); log.write(b'one'); os.fsync(log.fileno())");
    program.run("write('model', b'whole'); model = open('model', 'wb', 0); model.write(b'half')");
    node.replace_host(true);
    node.await_object("log", b"one");
    node.await_object("model", b"whole");
    node.await_clean();
    program.run("log.write(b', two'); log.close(); model.write(b' and half'); model.close()");
    node.runtime
        .block_on(node.host.clone().await_uploads(pod_of("1")))
        .unwrap();
    assert_eq!(node.object("log").unwrap(), b"one, two");
    assert_eq!(node.object("model").unwrap(), b"half and half");
    assert_eq!(names(&at), ["log", "model"]);
}

#[test]
fn unmounting_and_stopping_wait_for_dirty_files_and_say_so() {
    let (node, at) = start();
    let refusal = node.refuse_uploads("a/file");
    Program::start(&at).run("os.mkdir('a'); write('a/file', b'precious')");
    eventually("the failure is counted", PATIENCE, || {
        node.gauge(0, "dirty_failed_files") == 1
    });
    assert_eq!([0, 1].map(|n| node.gauge(n, "dirty_bytes")), [8, 0]);
    assert_eq!(node.dirty("/ns/x/a").map(|dirty| dirty.bytes), Some(8));
    assert_eq!(node.dirty("/ns/x/b"), None);
    let report = Forebay::new("report").unwrap().arg(&at).output().unwrap();
    assert!(
        report.contains("/ns/x: 1 file (8 B) has been waiting"),
        "{report}"
    );
    let unmounted = node.runtime.block_on(node.master.unmount("/ns/x", false));
    let replaced = node.mount("/ns/x", "y", &node.world.credentials.secret_key, "back");
    for error in [unmounted.unwrap_err(), replaced.unwrap_err()] {
        assert!(
            error.message.contains("1 file (8 B) has been waiting"),
            "{error}"
        );
    }
    node.detach("1");
    for n in 0..2 {
        node.signal_worker(n, Signal::TERM);
        eventually("the worker waits", PATIENCE, || {
            fs::read_to_string(&node.worker(n).log)
                .unwrap()
                .contains("not stopping yet")
        });
    }
    refusal.lift();
    for n in 0..2 {
        node.playground.await_end(node.worker(n)).unwrap();
    }
    assert_eq!(node.object("a/file").unwrap(), b"precious");
    node.await_clean();
}

#[test]
fn a_forced_unmount_sets_dirty_files_aside() {
    let (node, at) = start();
    let refusal = node.refuse_uploads("");
    Program::start(&at).run("write('file', b'precious')");
    node.runtime
        .block_on(node.master.unmount("/ns/x", true))
        .unwrap();
    node.await_clean();
    refusal.lift();
    let master = node
        .playground
        .role("master")
        .next()
        .unwrap()
        .address
        .as_ref()
        .unwrap();
    let retry = || {
        Forebay::new("fs")
            .unwrap()
            .args(["--master", master, "retry", "/ns/x"])
            .output()
    };
    let refused = retry().unwrap_err().to_string();
    assert!(refused.contains("for writing at /ns/x again"), "{refused}");
    node.mount("/ns/x", "x", &node.world.credentials.secret_key, "back")
        .unwrap();
    eventually("the worker knows the mount", PATIENCE, || retry().is_ok());
    assert_eq!(node.object("file").unwrap(), b"precious");
}

#[test]
fn an_origin_that_a_power_cut_has_set_back_does_not_remove_a_later_replica() {
    let (mut node, at) = start();
    let mut program = Program::start(&at);
    let refusal = node.refuse_uploads("");
    program.run("write('log', b'one')");
    let pending = node.cache(0, "dirty");
    let on_disk: Vec<_> = names(&pending)
        .into_iter()
        .chain(["../dirty.log".to_owned()])
        .filter_map(|name| Some((fs::read(pending.join(&name)).ok()?, name)))
        .collect();
    program.run("with open('log', 'ab') as log: log.write(b', two')");
    node.lose();
    for (bytes, name) in on_disk {
        fs::write(pending.join(name), bytes).unwrap();
    }
    refusal.lift();
    node.restart_worker(0);
    node.await_object("log", b"one, two");
}

#[test]
fn a_holder_that_has_missed_a_removal_by_a_restarted_origin_does_not_bring_the_file_back() {
    let (node, at) = start();
    let mut program = Program::start(&at);
    let refusal = node.refuse_uploads("");
    program.run("write('file', b'one')");
    node.signal_worker(1, Signal::KILL);
    node.signal_worker(0, Signal::KILL);
    node.restart_worker(0);
    program.run("os.remove('file')");
    refusal.lift();
    node.restart_worker(1);
    node.await_clean();
    assert_eq!(node.object("file"), None);
}

#[test]
fn a_reader_that_closes_a_file_does_not_store_half_of_it() {
    let node = Node::start();
    let mut program = Program::start(&writable_volume(&node, "through"));
    program.run("half = open('file', 'wb', 0); half.write(b'half'); open('file').close()");
    program.run("for n in range(20): write('later', b'later')");
    assert_eq!(node.object("file"), None);
}

/// A descriptor in an unread message delays the kernel's last request about it.
#[test]
fn a_late_release_does_not_store_half_of_what_the_next_writer_writes() {
    let node = Node::start();
    let mut program = Program::start(&writable_volume(&node, "through"));
    program.run("import socket; near, far = socket.socketpair(); first = open('file', 'wb', 0); first.write(b'old')");
    program.run("socket.send_fds(near, [b'x'], [first.fileno()]); first.close()");
    program.run("second = open('file', 'ab', 0); second.write(b', half'); far.close()");
    program.run("for n in range(20): write('later', b'later')");
    assert_eq!(node.object("file").unwrap(), b"old");
    program.run("second.close()");
    assert_eq!(node.object("file").unwrap(), b"old, half");
}

#[test]
fn opening_with_o_trunc_sets_the_time() {
    let node = Node::start();
    let at = writable_volume(&node, "through");
    let mut program = Program::start(&at);
    program.run("write('stamp', b''); os.utime('stamp', (1, 1))");
    crate::writing::await_closed(&at.join("stamp"));
    program.run("write('stamp', b''); assert os.stat('stamp').st_mtime > 1");
}

#[test]
fn a_command_finds_its_path_through_a_volume() {
    let node = Node::start();
    let at = writable_volume(&node, "through");
    Program::start(&at).run("write('file', b'content')");
    let cat = Forebay::new("fs").unwrap().arg("cat").arg(at.join("file"));
    assert_eq!(cat.output().unwrap(), "content");
}
