//! With `write=back`, each acknowledged file reaches the under store during an upgrade. Only a FUSE host and a worker of
//! the last release make dirty files then. Every other mixture writes through.

use super::{Cluster, Version, Version::*};
use crate::node::{program::Program, write_back::RECOVERY, writing::writable_volume, *};
use forebay_testkit::s3::FaultHandle;

/// The versions of masters, workers and FUSE host.
type Versions = [Version; 3];

const NEW_HOST: Versions = [New, Old, New];
const ONLY_NEW_HOST: Versions = [Old, Old, New];
const OLD_HOST: Versions = [New, New, Old];
const ONLY_NEW_MASTERS: Versions = [New, Old, Old];

fn model() -> Vec<u8> {
    b"weights".repeat(500_000)
}

/// A program in a volume with two copies.
struct Writing {
    cluster: Cluster,
    program: Program,
    /// The names that the under store should have.
    expected: Vec<String>,
}

impl Writing {
    fn start([masters, workers, host]: Versions) -> Writing {
        let cluster = Cluster::upgraded(masters, workers, host);
        let mut program = Program::start(&writable_volume(&cluster.node, "back"));
        program.run("read = lambda name: open(name, 'rb').read(); model = b'weights' * 500_000");
        Writing {
            cluster,
            program,
            expected: Vec::new(),
        }
    }

    /// Leaves dirty files of all kinds in the directory `job`, while the under store refuses them. `log` stays open.
    fn with_dirty_files() -> (Writing, FaultHandle) {
        let mut writing = Writing::start(ONLY_NEW_MASTERS);
        writing.begin_job("job");
        let refusal = writing.cluster.node.refuse_uploads("job/");
        writing.write_job();
        (writing, refusal)
    }

    fn begin_job(&mut self, dir: &str) {
        let begin = format!("d = '{dir}/'; os.mkdir(d); write(d + 'old', b'1')");
        self.program.run(&begin);
        self.cluster.node.await_object(&format!("{dir}/old"), b"1");
    }

    fn write_job(&mut self) {
        let program = &mut self.program;
        program.run("write(d + 'tmp', model); os.rename(d + 'tmp', d + 'model')");
        program.run("write(d + 'old', b'2'); write(d + 'old', b'3')");
        program.run("write(d + 'junk', b'x'); os.remove(d + 'junk'); write(d + 'first', b'a')");
        program.run("log = os.open(d + 'log', os.O_WRONLY | os.O_CREAT)");
        program.run("os.write(log, b'one'); os.fsync(log); write(d + '_SUCCESS', b'')");
    }

    fn read_job(&mut self) {
        let program = &mut self.program;
        program.run("assert read(d + 'model') == model and read(d + 'old') == b'3'");
        program.run("assert sorted(os.listdir(d)) == ['_SUCCESS', 'first', 'log', 'model', 'old']");
    }

    /// Lets the under store take all but the `model`, and then that, too. The marker has to wait for it.
    fn let_store_take_job(&mut self, refusal: FaultHandle) {
        let node = &self.cluster.node;
        let slow = node.refuse_uploads("job/model");
        drop(refusal);
        node.await_object("job/old", b"3");
        node.await_object("job/first", b"a");
        assert!(slow.wait_for_hits(2, RECOVERY));
        assert_eq!(node.object("job/_SUCCESS"), None);
        slow.lift();
        node.await_object("job/_SUCCESS", b"");
        assert!(node.object("job/model") == Some(model()));
    }

    /// Changes the files of a job, and renames their directory to `dir` while `log` is open.
    fn end_job(&mut self, dir: &str) {
        let program = &mut self.program;
        program.run("os.rename(d + 'first', d + 'second')");
        program.run("with open(d + 'second', 'ab') as file: file.write(b'b')");
        program.run(&format!("os.rename(d, '{dir}')"));
        program.run("os.write(log, b', two'); os.close(log)");
        self.assert_stored(dir, [("second", "ab"), ("log", "one, two")]);
    }

    /// The under store has the job in `dir` by now, with these two files.
    fn assert_stored(&mut self, dir: &str, changed: [(&str, &str); 2]) {
        let model = String::from_utf8(model()).unwrap();
        let others = [("_SUCCESS", ""), ("model", &model), ("old", "3")];
        for (name, content) in changed.into_iter().chain(others) {
            let name = format!("{dir}/{name}");
            let stored = self.cluster.node.object(&name);
            assert!(stored.as_deref() == Some(content.as_bytes()), "{name}");
            self.expected.push(name);
        }
        self.cluster.assert_clean_with(&self.expected);
    }
}

fn files_survive_kills(versions @ [_, workers, host]: Versions) {
    let mut writing = Writing::start(versions);
    for victim in ["nothing", "host", "worker"] {
        writing.begin_job("job");
        writing.write_job();
        assert!(writing.cluster.node.object("job/model") == Some(model()));
        match victim {
            "host" => writing.cluster.replace_host(host, Signal::KILL),
            "worker" => writing.cluster.kill_own_worker(workers),
            _ => {}
        }
        writing.read_job();
        writing.end_job(victim);
    }
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn files_of_a_new_host_survive_kills_with_old_workers() {
    files_survive_kills(NEW_HOST);
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn files_of_a_new_host_survive_kills_with_old_workers_and_masters() {
    files_survive_kills(ONLY_NEW_HOST);
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn files_of_an_old_host_survive_kills_with_new_workers() {
    files_survive_kills(OLD_HOST);
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn a_new_host_stores_the_dirty_files_of_an_old_one() {
    for signal in [Signal::TERM, Signal::KILL] {
        let (mut writing, refusal) = Writing::with_dirty_files();
        writing.cluster.replace_host(New, signal);
        assert!(refusal.wait_for_hits(refusal.hits() + 6, RECOVERY));
        writing.read_job();
        writing.let_store_take_job(refusal);
        writing.end_job("done");
    }
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn an_old_host_stores_its_dirty_files_through_a_new_worker() {
    let (mut writing, refusal) = Writing::with_dirty_files();
    writing.cluster.kill_own_worker(New);
    writing.read_job();
    writing.let_store_take_job(refusal);
    writing.end_job("done");
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn a_new_worker_stores_the_dirty_files_of_an_old_host_without_successor() {
    let (mut writing, refusal) = Writing::with_dirty_files();
    writing.cluster.node.process.kill();
    writing.cluster.node.keeper.kill();
    writing.cluster.kill_own_worker(New);
    writing.let_store_take_job(refusal);
    writing.cluster.node.await_clean();
    writing.assert_stored("job", [("first", "a"), ("log", "one")]);
}
