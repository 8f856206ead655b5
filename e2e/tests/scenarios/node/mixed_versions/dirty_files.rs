//! With `write=back`, a FUSE host and workers of different versions bring each acknowledged file to the under store.

use super::{Cluster, Version, Version::*};
use crate::node::{program::Program, write_back::RECOVERY, writing::writable_volume, *};

/// What is killed while files are dirty. It is replaced by the same version.
#[derive(Clone, Copy, Debug)]
enum Kill {
    Nothing,
    Host,
    Worker,
}

/// A program in a volume with two copies.
struct Writing {
    cluster: Cluster,
    program: Program,
    workers: Version,
    host: Version,
    /// The names that the under store should have.
    expected: Vec<String>,
}

/// The versions of masters, workers and FUSE host.
type Versions = [Version; 3];

const NEW_HOST: Versions = [New, Old, New];
const ONLY_NEW_HOST: Versions = [Old, Old, New];
const OLD_HOST: Versions = [New, New, Old];

fn model() -> Vec<u8> {
    b"weights".repeat(500_000)
}

impl Writing {
    fn start([masters, workers, host]: Versions) -> Writing {
        let cluster = Cluster::upgraded(masters, workers, host);
        let mut program = Program::start(&writable_volume(&cluster.node, "back"));
        program.run("read = lambda name: open(name, 'rb').read(); model = b'weights' * 500_000");
        Writing {
            cluster,
            program,
            workers,
            host,
            expected: Vec::new(),
        }
    }

    fn kill(&mut self, kill: Kill) {
        match kill {
            Kill::Nothing => {}
            Kill::Host => self.cluster.replace_host(self.host, Signal::KILL),
            Kill::Worker => self.cluster.kill_own_worker(self.workers),
        }
    }

    fn await_object(&mut self, name: String, content: &[u8]) {
        self.cluster.node.await_object(&name, content);
        self.expected.push(name);
    }

    /// Lets the under store take all but the `model` in a directory, and then that, too. The marker has to wait for it.
    fn persist(&mut self, dir: &str, refusals: impl Sized, others: &[(&str, &str)]) {
        let slow = self.cluster.node.refuse_uploads(&format!("{dir}/model"));
        drop(refusals);
        for (name, content) in others {
            self.await_object(format!("{dir}/{name}"), content.as_bytes());
        }
        assert_eq!(self.cluster.node.object(&format!("{dir}/_SUCCESS")), None);
        slow.lift();
        self.await_object(format!("{dir}/_SUCCESS"), b"");
        let name = format!("{dir}/model");
        let stored = self.cluster.node.object(&name);
        assert!(stored == Some(model()), "the marker precedes {name}");
        self.expected.push(name);
        self.cluster.assert_clean_with(&self.expected);
    }

    /// Leaves dirty files of all kinds in a new directory, while the under store refuses them.
    fn write_job(&mut self, dir: &str) -> impl Sized + use<> {
        let (node, program) = (&self.cluster.node, &mut self.program);
        program.run(&format!(
            "d = '{dir}/'; os.mkdir(d); write(d + 'old', b'1')"
        ));
        node.await_object(&format!("{dir}/old"), b"1");
        let refusal = node.refuse_uploads(&format!("{dir}/"));
        program.run("write(d + 'tmp', model); os.rename(d + 'tmp', d + 'model')");
        program.run("write(d + 'old', b'2'); write(d + 'old', b'3')");
        program.run("write(d + 'junk', b'x'); os.remove(d + 'junk'); write(d + 'first', b'a')");
        program.run("log = os.open(d + 'log', os.O_WRONLY | os.O_CREAT)");
        program.run("os.write(log, b'one'); os.fsync(log)");
        refusal
    }
}

fn files_survive_kills(versions: Versions) {
    let mut writing = Writing::start(versions);
    for kill in [Kill::Nothing, Kill::Host, Kill::Worker] {
        let dir = format!("{kill:?}");
        let refusal = writing.write_job(&dir);
        writing.kill(kill);
        let program = &mut writing.program;
        program.run("assert read(d + 'model') == model and read(d + 'old') == b'3'");
        program.run("os.rename(d + 'first', d + 'second'); os.write(log, b', two'); os.close(log)");
        program.run("with open(d + 'second', 'ab') as file: file.write(b'b')");
        program.run("write(d + '_SUCCESS', b'')");
        writing.kill(kill);
        let shown = "['_SUCCESS', 'log', 'model', 'old', 'second']";
        let list = format!("assert sorted(os.listdir(d)) == {shown}, os.listdir(d)");
        writing.program.run(&list);
        let others = [("old", "3"), ("second", "ab"), ("log", "one, two")];
        writing.persist(&dir, refusal, &others);
        writing.program.run(&list);
    }
}

fn files_follow_their_directory(versions: Versions) {
    let mut writing = Writing::start(versions);
    for kill in [Kill::Nothing, Kill::Host, Kill::Worker] {
        let [from, to] = ["from", "to"].map(|name| format!("{name}-{kill:?}"));
        let (node, program) = (&writing.cluster.node, &mut writing.program);
        program.run(&format!("a, b = '{from}', '{to}'; os.mkdir(a)"));
        program.run("write(a + '/stored', b's')");
        node.await_object(&format!("{from}/stored"), b"s");
        let refusal = node.refuse_uploads(&format!("{from}/"));
        program.run("log = os.open(a + '/log', os.O_WRONLY | os.O_CREAT); os.write(log, b'one')");
        program.run("write(a + '/dirty', b'd')");
        // The rename uploads the dirty files below it.
        refusal.lift();
        program.run("os.rename(a, b)");
        let refusals = node.refuse_uploads(&format!("{to}/"));
        program.run("write(b + '/model', model); write(b + '/_SUCCESS', b'')");
        writing.kill(kill);
        let program = &mut writing.program;
        program.run("os.write(log, b', two'); os.close(log)");
        program.run("assert read(b + '/model') == model and not os.path.exists(a)");
        let others = [("stored", "s"), ("dirty", "d"), ("log", "one, two")];
        writing.persist(&to, refusals, &others);
    }
}

fn the_worker_takes_over(versions: Versions) {
    let mut writing = Writing::start(versions);
    let refusal = writing.write_job("job");
    writing.program.run("write(d + '_SUCCESS', b'')");
    writing.cluster.node.process.kill();
    writing.cluster.node.keeper.kill();
    let node = &writing.cluster.node;
    let slow = node.refuse_uploads("job/model");
    drop(refusal);
    assert!(slow.wait_for_hits(1, RECOVERY));
    let others = [("old", "3"), ("first", "a"), ("log", "one")];
    writing.persist("job", slow, &others);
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
fn files_of_a_new_host_follow_their_directory_with_old_workers() {
    files_follow_their_directory(NEW_HOST);
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn files_of_an_old_host_follow_their_directory_with_new_workers() {
    files_follow_their_directory(OLD_HOST);
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn an_old_worker_uploads_the_files_of_a_new_host_without_successor() {
    the_worker_takes_over(NEW_HOST);
}

#[test]
#[ignore = "needs the last release: make upgrade-processes"]
fn a_new_worker_uploads_the_files_of_an_old_host_without_successor() {
    the_worker_takes_over(OLD_HOST);
}
