//! The FUSE host is replaced without the help of the kernel. `make old-kernel` runs all such tests this way, and these on Linux 5.10.

use super::{
    program::Program,
    writing::{writable_volume, write_while_replaced},
    *,
};
use forebay_testkit::s3::{Effect, Fault, Op};

/// A file that makes all FUSE hosts of a node do without the newer features.
pub(super) const MARK: &str = "old-kernel";

impl Node {
    pub(super) fn use_old_kernel(&mut self) {
        fs::write(self.world.dir.path().join(MARK), "").unwrap();
        self.replace_host(true);
    }
}

fn start() -> (Node, PathBuf) {
    let mut node = Node::start();
    node.use_old_kernel();
    node.world.put_bytes("x/cold", b"cold");
    let at = writable_volume(&node, "through");
    (node, at)
}

#[test]
fn waiting_requests_outlive_a_replacement_and_a_kill() {
    let (mut node, at) = start();
    let hold = |op, key| {
        node.world
            .server
            .inject(Fault::new(Effect::Hold).on(op).below(key))
    };
    let held = [hold(Op::Get, "x/cold"), hold(Op::Put, "x/new")];
    let mut programs = [(); 2].map(|()| Program::start(&at));
    programs[0].send("assert open('cold').read() == 'cold'");
    programs[1].run("fd = os.open('new', os.O_WRONLY | os.O_CREAT | os.O_SYNC)");
    programs[1].send("assert os.write(fd, b'n' * 500000) == 500000; os.close(fd)");
    assert!(held.iter().all(|held| held.wait_for_hits(1, PATIENCE)));
    for kill in [false, true] {
        node.replace_host(kill);
        eventually("the volume is served", PATIENCE, || {
            node.process.stderr().contains("attached")
        });
    }
    for held in held {
        held.lift();
    }
    for program in programs {
        assert_eq!(program.answer().as_deref(), Some("ok"));
        program.end();
    }
    assert!(node.object("new") == Some(vec![b'n'; 500_000]));
    assert_eq!(names(&at), ["cold", "new"]);
}

#[test]
fn a_mount_that_has_ended_meanwhile_is_forgotten() {
    let (mut node, at) = start();
    node.process.kill();
    unmount(&at, UnmountFlags::DETACH).unwrap();
    node.replace_host(true);
    eventually("no volume is left", PATIENCE, || node.volumes().is_empty());
}

#[test]
fn many_kills_lose_nothing() {
    let (node, at) = start();
    fs::remove_file(at.join("cold")).unwrap();
    write_while_replaced(node, &at);
}
