//! The crash matrix: each victim is killed during each kind of call, with `write=through`, with `write=back` and two
//! copies, and in scratch. A ledger records what was acknowledged, and both the mount and the bucket must match it. In
//! scratch, the volume of another worker takes the place of the bucket.
//!
//! Five victims, twelve moments and three modes make 180 crashes with 252 SIGKILLs, because a node has three processes. The 24
//! crashes of the store come on top. It runs in the test's process, so it drops its connections and requests instead.

mod ledger;

use super::{
    program::Program,
    write_back::RECOVERY,
    writing::{volume_at, writable_volume},
    *,
};
use forebay_testkit::{
    playground::Member,
    proc::thread_states,
    s3::{Backend as _, Effect, Fault, FaultHandle, Op, Query, S3Server},
};
use ledger::{Entry, MOMENTS, Mode, Moment, Tree, Victim, WITNESSES, WaitsFor};
use std::{io, net::SocketAddr};

fn send_signal(pid: u32, signal: Signal) -> rustix::io::Result<()> {
    kill_process(Pid::from_raw(pid.cast_signed()).unwrap(), signal)
}

/// A process that is stopped until this is dropped.
struct Stopped(u32);

impl Stopped {
    fn new(pid: u32) -> Stopped {
        let stopped = Stopped(pid);
        send_signal(pid, Signal::STOP).unwrap();
        eventually("the process stops", RECOVERY, || {
            thread_states(pid).iter().all(|state| *state == 'T')
        });
        stopped
    }
}

impl Drop for Stopped {
    fn drop(&mut self) {
        let _ = send_signal(self.0, Signal::CONT);
    }
}

/// The crashes of one victim, again and again in the same cluster.
struct Crashes {
    node: Node,
    victim: Victim,
    mode: Mode,
    at: PathBuf,
    /// In scratch, the volume of the other worker.
    other: Option<PathBuf>,
    store: SocketAddr,
    kills: usize,
    /// Crashes at which the call had not returned.
    interrupted: usize,
}

impl Crashes {
    fn start(victim: Victim, mode: Mode) -> Crashes {
        let node = Node::in_cluster(if victim == Victim::Leader { 3 } else { 1 }, 2);
        let (at, other) = match mode {
            Mode::Through => (writable_volume(&node, "through"), None),
            Mode::Back => (writable_volume(&node, "back"), None),
            Mode::Scratch => {
                let [at, other] = scratch::volumes(&node);
                (at, Some(other))
            }
        };
        Crashes {
            at,
            other,
            store: node.world.server.address(),
            node,
            victim,
            mode,
            kills: 0,
            interrupted: 0,
        }
    }

    /// Kills the victim during a call, recovers, and returns the entry for the ledger.
    fn crash(&mut self, moment: &Moment) -> Entry {
        let victim = self.victim;
        let mode = self.mode;
        let dir = moment.name;
        println!("victim {victim:?}, moment {dir}, mode {mode:?}");
        self.node.await_workers();
        let member = self.member();

        let mut program = Program::start(&self.at);
        program.run(&format!("cell = b'{dir}'; os.mkdir(cell); os.chdir(cell)"));
        program.run(moment.prepare);
        if moment.waits_for == WaitsFor::Store(Op::Delete) {
            eventually("the files are stored", RECOVERY, || self.node.is_clean());
        }
        program.run(WITNESSES);

        let (stopped, held) = self.stall(moment);
        program.send(moment.call);
        let mut answer = None;
        eventually("the call waits", RECOVERY, || {
            answer = program.try_answer();
            let sleeps = || !thread_states(program.pid()).contains(&'R');
            answer.is_some() || held.as_ref().map_or_else(sleeps, |held| held.hits() > 0)
        });
        self.interrupted += usize::from(answer.is_none());
        self.kill(&program, &member);
        drop((stopped, held));
        self.recover(&member);

        let mut answer = answer.or_else(|| program.answer());
        let opens = moment.waits_for == WaitsFor::Worker;
        assert!(
            victim != Victim::FuseHost
                || answer.as_deref() == Some("ok")
                || (opens && answer.as_deref() == Some("ESTALE")),
            "moment {dir}, mode {mode:?}: the next FUSE host answered {answer:?}"
        );
        if !moment.commits() && answer.as_deref() == Some("ok") {
            answer = if victim == Victim::Program {
                None
            } else {
                program.send("os.close(fd)");
                program.answer()
            };
        }
        let entry = Entry::new(victim, mode, moment, answer.as_deref() == Some("ok"));
        println!("{}: {answer:?}", entry.label);
        if mode == Mode::Through && entry.is_acknowledged {
            // Without waiting, and before the end of the program closes its files.
            assert_eq!(entry.check("bucket", &self.bucket(dir)), Ok(()));
        }
        program.end();
        entry
    }

    /// The process of the playground that may be killed: the leader, or the worker of the node.
    fn member(&self) -> Member {
        if self.victim != Victim::Leader {
            return self.node.worker(0).clone();
        }
        self.node.playground.leader().unwrap().clone()
    }

    fn pid(&self, member: &Member) -> u32 {
        self.node.playground.pid(member)
    }

    fn stall(&self, moment: &Moment) -> (Option<Stopped>, Option<FaultHandle>) {
        let stop = |pid| (Some(Stopped::new(pid)), None);
        let hold = |op| {
            let prefix = format!("x/{}/", moment.name);
            let fault = Fault::new(Effect::Hold).on(op).below(&prefix);
            (None, Some(self.node.world.server.inject(fault)))
        };
        match moment.waits_for {
            WaitsFor::FuseHost => stop(self.node.process.pid()),
            WaitsFor::Worker => stop(self.pid(self.node.worker(0))),
            _ if self.mode == Mode::Scratch => {
                stop(self.pid(self.node.playground.leader().unwrap()))
            }
            WaitsFor::Copy if self.mode == Mode::Back => stop(self.pid(self.node.worker(1))),
            WaitsFor::Copy => hold(Op::Put),
            WaitsFor::Store(op) => hold(op),
        }
    }

    fn kill(&mut self, program: &Program, member: &Member) {
        let host = self.node.process.pid();
        let keeper = self.node.keeper.pid();
        let pids = match self.victim {
            Victim::Program => vec![program.pid()],
            Victim::FuseHost => vec![host],
            Victim::Worker | Victim::Leader => vec![self.pid(member)],
            Victim::Node => vec![host, self.pid(member), keeper],
            Victim::Store => {
                // Drops the server. Nobody knows the port of the substitute.
                let world = &mut self.node.world;
                world.server = S3Server::start(world.store.clone(), None).unwrap();
                Vec::new()
            }
        };
        for pid in pids {
            send_signal(pid, Signal::KILL).unwrap();
            self.kills += 1;
        }
    }

    fn recover(&mut self, member: &Member) {
        match self.victim {
            Victim::Program => {}
            Victim::FuseHost => self.node.replace_host(true),
            Victim::Worker | Victim::Leader => self.node.playground.restart(member).unwrap(),
            Victim::Node => {
                self.abort_mounts();
                self.node.keeper.kill();
                self.node.playground.restart(member).unwrap();
                self.node.keeper = start_keeper(self.node.world.dir.path());
                self.node.replace_host(true);
                for worker in 0..self.mounts().count() {
                    let volume = volume_at(&self.node, worker);
                    eventually("the volume is attached again", RECOVERY, || {
                        self.node.attach(&volume).is_ok()
                    });
                }
            }
            Victim::Store => {
                let address = self.store;
                let world = &mut self.node.world;
                // A process that another test is starting may still have the old socket.
                eventually("the store listens again", RECOVERY, || {
                    let credentials = Some(world.credentials.clone());
                    let server = S3Server::start_at(address, world.store.clone(), credentials);
                    server.map(|server| world.server = server).is_ok()
                });
            }
        }
    }

    /// Fails the calls that wait. Until then, a killed keeper cannot exit if it waits for a directory that they have locked.
    fn abort_mounts(&self) {
        for at in self.mounts() {
            let _ = unmount(at, UnmountFlags::FORCE | UnmountFlags::DETACH)
                .or_else(|_| unmount(at, UnmountFlags::DETACH));
        }
    }

    fn mounts(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.at].into_iter().chain(&self.other)
    }

    fn bucket(&self, dir: &str) -> Tree {
        let query = Query {
            prefix: format!("x/{dir}/"),
            limit: 1000,
            ..Query::default()
        };
        let objects = self.node.world.store.list(BUCKET, &query).unwrap().objects;
        let files = objects.iter().filter_map(|(key, _)| {
            let name = key.strip_prefix(query.prefix.as_str())?;
            let content = self.node.object(&format!("{dir}/{name}"))?;
            let content = ledger::short(&String::from_utf8_lossy(&content));
            (!name.is_empty()).then(|| (name.to_owned(), content))
        });
        files.collect()
    }

    /// Waits until nothing is dirty, and both the bucket and the mount have what the ledger allows.
    fn verify(&self, entry: &Entry) {
        let deadline = Instant::now() + RECOVERY;
        while let Err(mismatch) = self.compare(entry) {
            assert!(Instant::now() < deadline, "{mismatch}");
            thread::park_timeout(Duration::from_millis(20));
        }
    }

    fn compare(&self, entry: &Entry) -> Result<(), String> {
        // First, because a late upload could still change the bucket.
        let is_clean = self.node.is_clean();
        let label = &entry.label;
        let (place, stored) = match &self.other {
            Some(other) => {
                let shown = mounted(&other.join(entry.dir));
                let failed = |error| format!("{label}: the other node answers {error}");
                ("other node", shown.map_err(failed)?)
            }
            None => ("bucket", self.bucket(entry.dir)),
        };
        entry.check(place, &stored)?;
        if !is_clean {
            return Err(format!("{label}: a worker still has dirty files"));
        }
        let shown = mounted(&self.at.join(entry.dir));
        if shown.as_ref().is_ok_and(|shown| *shown == stored) {
            return Ok(());
        }
        if !entry.is_acknowledged && self.mode != Mode::Scratch {
            // The store may have a change that the masters learn of only with the next sync.
            let masters = self.node.master.addresses().to_string();
            let sync = Forebay::new("fs").unwrap().args(["sync", "-r", "--master"]);
            let _ = sync.arg(masters).arg(format!("/ns/x/{}", entry.dir)).run();
        }
        Err(format!(
            "{label}: the mount has {shown:?}, but the {place} has {stored:?}"
        ))
    }
}

impl Drop for Crashes {
    fn drop(&mut self) {
        self.node.process.signal(Signal::KILL);
        self.abort_mounts();
    }
}

fn mounted(dir: &Path) -> io::Result<Tree> {
    let mut tree = Tree::new();
    for file in fs::read_dir(dir)? {
        let file = file?;
        let name = file.file_name().to_string_lossy().into_owned();
        if file.file_type()?.is_dir() {
            tree.insert(format!("{name}/"), String::new());
        } else {
            tree.insert(name, ledger::short(&fs::read_to_string(file.path())?));
        }
    }
    Ok(tree)
}

/// Runs all moments in all modes, and returns the number of SIGKILLs.
fn crash_at_every_moment(victim: Victim) -> usize {
    let run = |mode: Mode| {
        let mut cluster = Crashes::start(victim, mode);
        let mut ledger = Vec::new();
        for moment in &MOMENTS {
            let entry = cluster.crash(moment);
            cluster.verify(&entry);
            ledger.push(entry);
        }
        // Later crashes must not have undone anything.
        for entry in &ledger {
            cluster.verify(entry);
        }
        // Not all: a worker that avoids its peer after a failure writes through, so a stopped peer delays nothing.
        let interrupted = cluster.interrupted;
        assert!(
            interrupted >= MOMENTS.len() / 2,
            "victim {victim:?}, mode {mode:?}: only {interrupted} calls were under way"
        );
        cluster.kills
    };
    let kills = thread::scope(|scope| {
        let back = scope.spawn(|| run(Mode::Back));
        run(Mode::Through) + back.join().unwrap()
    });
    match victim {
        Victim::Store => kills,
        _ => kills + run(Mode::Scratch),
    }
}

#[test]
fn a_killed_program_loses_nothing() {
    assert_eq!(crash_at_every_moment(Victim::Program), 36);
}

#[test]
fn a_killed_fuse_host_loses_nothing() {
    assert_eq!(crash_at_every_moment(Victim::FuseHost), 36);
}

#[test]
fn a_killed_worker_loses_nothing() {
    assert_eq!(crash_at_every_moment(Victim::Worker), 36);
}

#[test]
fn a_killed_node_loses_nothing() {
    assert_eq!(crash_at_every_moment(Victim::Node), 108);
}

#[test]
fn a_killed_leader_loses_nothing() {
    assert_eq!(crash_at_every_moment(Victim::Leader), 36);
}

#[test]
fn a_crashed_store_loses_nothing() {
    assert_eq!(crash_at_every_moment(Victim::Store), 0);
}
