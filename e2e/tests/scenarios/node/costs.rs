//! The calls, commits and copies that files cost. Heartbeats and reports of leases come on top.

use super::{Node, PATIENCE, program::Program, write_back::start, writing::volume_at};
use crate::{releases::run, world::eventually};
use forebay_proto::v1::ResolveRequest;
use forebay_testkit::{
    http::{get, metric},
    process::{Forebay, forebay},
};
use std::{fs, path::PathBuf, process::Command};

const FILES: u64 = 256;

/// Counters of the leader, and of the worker of the writing node.
#[derive(Debug)]
struct Costs {
    lookups: u64,
    opens: u64,
    syncs: u64,
    socket_calls: u64,
}

/// Changes share a sync when they arrive during the previous one. On the machine's own disk, their number would depend on its speed.
fn start_with_slow_journal() -> (Node, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let library = dir.path().join("slow_journal.so");
    let compiler = Command::new("cc")
        .args([
            "-shared",
            "-fPIC",
            "tests/scenarios/node/slow_journal.c",
            "-o",
        ])
        .arg(&library)
        .status();
    assert!(compiler.unwrap().success());
    let playground = Forebay::new("playground")
        .unwrap()
        .env("LD_PRELOAD", library.to_str().unwrap());
    let node = Node::around(playground, &forebay().unwrap(), 1, 2);
    let secret = &node.world.credentials.secret_key;
    node.mount("/ns/x", "x", secret, "back").unwrap();
    let at = node.attach(&volume_at(&node, 0)).unwrap();
    node.await_workers();
    (node, at)
}

fn costs(node: &Node, work: impl FnOnce()) -> Costs {
    let read = || {
        let master = node.playground.role("master").next().unwrap();
        let mut all = String::new();
        let index = node
            .runtime
            .block_on(node.master.report())
            .unwrap()
            .journal_index;
        eventually("the metrics of Raft are sampled", PATIENCE, || {
            all = get(&master.http, "/metrics").unwrap().1;
            metric(&all, "forebay_master_raft_applied") as u64 >= index
        });
        let count = |name: &str| metric(&all, &format!("forebay_master_{name}")) as u64;
        let calls = |method| count(&format!("calls_total{{method=\"{method}\"}}"));
        [
            calls("Lookup") + calls("GetAttr"),
            calls("OpenFile"),
            count("raft_syncs_total"),
            node.gauge(0, "socket_calls_total"),
        ]
    };
    let before = read();
    work();
    let after = read();
    let [lookups, opens, syncs, socket_calls] = std::array::from_fn(|n| after[n] - before[n]);
    let costs = Costs {
        lookups,
        opens,
        syncs,
        socket_calls,
    };
    println!("{costs:?}");
    costs
}

#[test]
fn a_file_that_was_just_closed_is_opened_again_without_lookups() {
    let (node, at) = start();
    let mut program = Program::start(&at);
    program.run("os.listdir(); write('log', b'x')");
    let comparisons = node.calls("IsCurrent");
    let costs = costs(&node, || {
        program.run(&format!(
            "for _ in range({FILES}): open('log', 'ab').write(b'x')"
        ));
    });
    // Each upload makes the next open ask again.
    assert!(costs.lookups <= FILES / 4, "{costs:?}");
    assert!(node.calls("IsCurrent") - comparisons <= FILES / 4);
}

#[test]
fn a_new_file_takes_two_calls_of_the_leader_and_one_request() {
    let (node, at) = start();
    let mut program = Program::start(&at);
    program.run("os.mkdir('d'); write('d/first', b'x')");
    node.await_clean();
    program.run("os.listdir('d')");
    let before = node.world.server.stats();
    let costs = costs(&node, || {
        program.run(&format!(
            "for n in range({FILES}): write(f'd/{{n}}', bytes(4096))"
        ));
        node.await_clean();
    });
    // Until the worker knows that the store enforces conditions, it repeats each 16th PUT.
    let puts = (node.world.server.stats() - before).put;
    assert!((FILES..=FILES + FILES / 16).contains(&puts), "{puts}");
    assert!((FILES..FILES + FILES / 8).contains(&costs.opens));
    assert!(costs.lookups <= FILES / 8);
    // At worst, its close and the two records of its upload share none.
    assert!(costs.syncs <= 3 * FILES + FILES / 8);
    // A draft, and its record.
    assert!(costs.socket_calls <= 2 * FILES + FILES / 4);
}

#[test]
fn exclusive_creates_in_new_directories_share_their_claims() {
    let (node, at) = start();
    let mut program = Program::start(&at);
    let before = node.calls("Lock");
    program.run(&format!(
        "for n in range({FILES}): os.makedirs(str(n // 8), exist_ok=True); open(f'{{n // 8}}/{{n}}', 'x').close()"
    ));
    // The first file of each directory, its claim, and the end of that. A slow machine needs more.
    let calls = node.calls("Lock") - before;
    assert!(calls < FILES * 3 / 4, "{calls}");
}

fn remove_tree(node: &Node, remove: impl FnOnce(&str)) -> Costs {
    for n in 0..FILES {
        node.world.put_bytes(&format!("x/tree/{n}"), b"x");
    }
    let masters = node.master.addresses().to_string();
    run(&masters, "fs sync -r /ns/x");
    let costs = costs(node, || remove(&masters));
    assert!(costs.lookups <= FILES / 8);
    node.flush();
    assert_eq!(node.object("tree/7"), None);
    costs
}

#[test]
fn listed_names_are_removed_without_lookups() {
    let (node, at) = start();
    let mut program = Program::start(&at);
    remove_tree(&node, |_| {
        program.run("for name in os.listdir('tree'): os.remove('tree/' + name)");
    });
}

#[test]
fn a_tree_is_removed_without_lookups_and_shares_commits() {
    let (node, _at) = start_with_slow_journal();
    assert!(
        remove_tree(&node, |masters| drop(run(masters, "fs rm -r /ns/x/tree"))).syncs <= FILES / 2
    );
}

#[test]
fn a_marker_is_published_after_its_data() {
    let (node, at) = start();
    let mut program = Program::start(&at);
    program.run("os.mkdir('d'); write('d/part', b'x'); os.mknod('d/_SUCCESS')");
    node.await_clean();
    let [part, marker] = ["/ns/x/d/part", "/ns/x/d/_SUCCESS"].map(|path| {
        let request = ResolveRequest {
            path: path.into(),
            ..Default::default()
        };
        node.runtime
            .block_on(async { node.master.calls().resolve(request).await })
            .unwrap()
            .attr
            .unwrap()
            .ino
    });
    assert!(
        part < marker,
        "inodes are numbered in the order of their publication"
    );
}

#[test]
fn large_reads_of_a_writable_mount_are_not_copied_by_the_fuse_host() {
    let (node, at) = start();
    let mut program = Program::start(&at);
    program.run("data = os.urandom(16 << 20); write('f', data)");
    node.await_clean();
    let read = || {
        let all = fs::read_to_string(format!("/proc/{}/io", node.process.pid())).unwrap();
        all.lines()
            .find_map(|line| line.strip_prefix("rchar: ")?.parse::<u64>().ok())
            .unwrap()
    };
    // The draft ends a moment after the file is clean.
    eventually("the bytes are spliced", PATIENCE, || {
        let before = read();
        program.run("f = open('f', 'rb', 0); os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED); assert f.read() == data; f.close()");
        read() - before < 1 << 20
    });
}
