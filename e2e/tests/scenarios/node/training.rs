//! Links and logs of training jobs on two nodes.

use super::{program::Program, writing::volume_at, *};
use forebay_testkit::s3::{Effect, Fault, Op};
use std::{
    fs::File,
    io::{ErrorKind, Read as _},
    thread,
};

/// Longer than a live file waits for its upload.
const LONG: Duration = Duration::from_mins(1);

fn start(mode: &str, option: (&str, &str), may_both_write: bool) -> (Node, [PathBuf; 2]) {
    let node = Node::in_cluster(1, 2);
    node.mount_with(
        "/ns/x",
        "x",
        &node.world.credentials.secret_key,
        mode,
        &[option],
    )
    .unwrap();
    let volumes = [
        volume_at(&node, 0),
        Volume {
            writable: may_both_write,
            ..volume_at(&node, 1)
        },
    ];
    let mounts = volumes.map(|volume| node.attach(&volume).unwrap());
    node.await_workers();
    (node, mounts)
}

#[test]
fn one_of_two_nodes_gets_a_name_by_a_link() {
    for mode in ["back", "through"] {
        let (node, mounts) = start(mode, ("links", "copy"), true);
        for name in (0..10).map(|n| format!("commit-{n}")) {
            let link = |rank: usize| {
                let own = mounts[rank].join(rank.to_string());
                fs::write(&own, [rank as u8]).unwrap();
                let linked = fs::hard_link(&own, mounts[rank].join(&name));
                fs::write(&own, "changed").unwrap();
                linked.map_err(|error| error.kind())
            };
            let results = thread::scope(|scope| {
                [0, 1]
                    .map(|rank| scope.spawn(move || link(rank)))
                    .map(|it| it.join().unwrap())
            });
            let winner = usize::from(results[0].is_err());
            assert_eq!(
                [results[winner], results[1 - winner]],
                [Ok(()), Err(ErrorKind::AlreadyExists)]
            );
            assert_eq!(node.object(&name).unwrap(), [winner as u8]);
        }
    }
}

fn follow_a_log(mode: &str, may_both_write: bool) {
    let (node, [here, there]) = start(mode, ("live", "*.log"), may_both_write);
    let mut trainer = Program::start(&here);
    // The reader comes while only workers have the file.
    let upload = node
        .world
        .server
        .inject(Fault::new(Effect::Hold).on(Op::Put));
    trainer.run("import os; log, other = [open(name, 'wb', 0) for name in ('a.log', 'other')]; other.write(b'x'); log.write(b'1')");
    eventually("the open log shows", LONG, || there.join("a.log").exists());
    let mut log = File::open(there.join("a.log")).unwrap();
    let mut seen = String::new();
    upload.lift();
    eventually("it is uploaded", LONG, || node.object("a.log").is_some());
    trainer.run(
        "log.write(b'2'); log.close(); log = open('a.log', 'r+b', 0); log.seek(2); log.write(b'3')",
    );
    eventually("the reader follows", LONG, || {
        log.read_to_string(&mut seen).unwrap();
        seen == "123"
    });
    assert_eq!(node.object("other"), None);

    trainer.run("log.seek(0); log.write(b'rewritten'); os.fsync(log.fileno())");
    assert!(mode == "back" || node.object("a.log").unwrap() == b"rewritten");
    eventually("a new reader has the new version", LONG, || {
        fs::read(there.join("a.log")).is_ok_and(|it| it == b"rewritten")
    });
    assert_eq!(log.read_to_string(&mut seen).unwrap(), 0);
    trainer.end();
}

#[test]
fn a_read_only_volume_follows_the_appends_to_an_open_log() {
    follow_a_log("through", false);
}

#[test]
fn a_writable_volume_follows_the_appends_to_an_open_log() {
    follow_a_log("back", true);
}
