//! The last release runs beside this version, and older ones are refused.

mod dirty_files;
mod floor;
mod open_files;
mod renames;
mod rolling;

use super::{write_back::RECOVERY, *};
use crate::releases::{command, program, run};
use forebay_testkit::{
    playground::Member,
    process::wait_for_end,
    s3::{Backend as _, Query},
};
use std::process::{Child, Command, Stdio};

/// Writes, renames and reads files until a file `stop` exists, and counts its rounds in the file `rounds`.
const LOAD: &str = "
import os, sys
at, stop, progress = sys.argv[1:]
content = lambda n: str(n).encode() * 1000
n = 0
while not os.path.exists(stop):
    os.makedirs(f'{at}/{n // 50}', exist_ok=True)
    with open(f'{at}/unfinished', 'wb') as file:
        file.write(content(n))
    os.rename(f'{at}/unfinished', f'{at}/{n // 50}/{n}')
    for k in n, n // 2:
        with open(f'{at}/{k // 50}/{k}', 'rb') as file:
            assert file.read() == content(k), k
    n += 1
    with open(progress, 'a') as file:
        file.write('.')
";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Version {
    /// The last release.
    Old,
    New,
}

impl Version {
    fn program(self) -> PathBuf {
        match self {
            Version::Old => program("0.5"),
            Version::New => forebay().unwrap(),
        }
    }
}

struct Cluster {
    node: Node,
    /// None, or one that writes through and one that writes back.
    loads: Vec<Child>,
}

const MODES: [&str; 2] = ["through", "back"];

impl Cluster {
    /// A cluster that the last release has created, with some of its parts upgraded. It has two workers and no volume.
    fn upgraded(masters: Version, workers: Version, host: Version) -> Cluster {
        let mut cluster = Cluster {
            node: Node::of(&Version::Old.program(), 1, 2, &[]),
            loads: Vec::new(),
        };
        for (role, version) in [("master", masters), ("worker", workers)] {
            if version == Version::New {
                cluster.replace(role, version);
            }
        }
        if host == Version::New {
            let node = &mut cluster.node;
            node.process.kill();
            node.keeper.kill();
            node.keeper = start_keeper(node.world.dir.path());
            node.process = start_host(node.world.dir.path());
        }
        cluster.node.await_workers();
        cluster
    }

    fn under_load(program: &Path) -> Cluster {
        let node = Node::of(program, 3, 2, &[]);
        let dir = node.world.dir.path();
        let loads = MODES.iter().map(|mode| {
            let path = format!("/ns/{mode}");
            node.mount(&path, mode, &node.world.credentials.secret_key, mode)
                .unwrap();
            let volume = Volume {
                writable: true,
                ..node.volume(mode, &path)
            };
            let mut python = Command::new("python3");
            let python = python.args(["-c", LOAD]).arg(node.attach(&volume).unwrap());
            python
                .arg(dir.join("stop"))
                .arg(dir.join(mode))
                .stdin(Stdio::null())
                .spawn()
                .unwrap()
        });
        let loads = loads.collect();
        Cluster { node, loads }
    }

    fn masters(&self) -> String {
        self.node.master.addresses().to_string()
    }

    fn members(&self, role: &str) -> Vec<Member> {
        self.node.playground.role(role).cloned().collect()
    }

    fn rounds(&self) -> [u64; 2] {
        MODES.map(|mode| {
            fs::metadata(self.node.world.dir.path().join(mode)).map_or(0, |file| file.len())
        })
    }

    /// Both programs go on without an error, and no master has stopped.
    fn assert_works(&mut self) {
        let before = self.rounds();
        eventually("the programs go on", 3 * RECOVERY, || {
            for load in &mut self.loads {
                assert!(
                    load.try_wait().unwrap().is_none(),
                    "a program has failed: {}",
                    self.node.process.stderr()
                );
            }
            self.rounds()
                .iter()
                .zip(before)
                .all(|(now, before)| *now > before + 3)
        });
        for master in self.members("master") {
            assert!(
                wait_for_end(self.node.playground.pid(&master), Duration::ZERO).is_err(),
                "master {:?} has stopped",
                master.id
            );
        }
    }

    fn stop(&self, member: &Member) {
        self.node.playground.end(member, Signal::TERM).unwrap();
    }

    fn daemon(&self, member: &Member, program: &Path) -> Forebay {
        let command = Forebay::at(program, &member.role);
        self.node.playground.configured(command, member)
    }

    fn launch(&self, member: &Member, program: &Path) {
        let playground = &self.node.playground;
        playground
            .spawn(member, self.daemon(member, program))
            .unwrap();
        playground.await_ready(member).unwrap();
    }

    fn replace(&mut self, role: &str, version: Version) {
        for member in self.members(role) {
            self.stop(&member);
            self.launch(&member, &version.program());
        }
    }

    /// Kills the worker of the node, and starts a successor.
    fn kill_own_worker(&mut self, successor: Version) {
        let worker = self.members("worker").remove(0);
        self.node.playground.kill(&worker).unwrap();
        self.launch(&worker, &successor.program());
        self.node.await_workers();
    }

    fn replace_host(&mut self, successor: Version, signal: Signal) {
        self.node.process.signal(signal);
        let status = self.node.process.wait(RECOVERY).unwrap();
        assert!(status.success() || signal == Signal::KILL);
        let config = self.node.world.dir.path().join("node.toml");
        self.node.process = daemon_of(&successor.program(), "node", &config);
    }

    /// Waits until nothing is dirty. The under store must then have these files below `x/`, and no others.
    #[track_caller]
    fn assert_clean_with(&self, files: &[String]) {
        self.node.await_clean();
        let all = Query {
            prefix: "x/".to_owned(),
            delimiter: None,
            after: None,
            limit: 1000,
        };
        let objects = self.node.world.store.list(BUCKET, &all).unwrap().objects;
        let keys = objects.iter().map(|(key, _)| &key[all.prefix.len()..]);
        let stored: Vec<_> = keys.filter(|key| !key.ends_with('/')).collect();
        let mut files = files.to_vec();
        files.sort();
        assert_eq!(stored, files);
    }

    /// Each new master leads for a while, so that the others apply its commands.
    fn roll(&mut self, role: &str, program: &Path) {
        for member in self.members(role) {
            self.stop(&member);
            self.launch(&member, program);
            if let Some(id) = member.id {
                eventually("it leads", RECOVERY, || {
                    command(&self.masters(), &format!("quorum transfer {id}"))
                        .output()
                        .is_ok()
                });
            }
            self.assert_works();
        }
    }

    fn roll_host(&mut self, program: &Path) {
        assert!(self.node.process.terminate().unwrap().success());
        self.node.process = daemon_of(
            program,
            "node",
            &self.node.world.dir.path().join("node.toml"),
        );
        self.assert_works();
    }

    fn roll_keeper(&mut self, program: &Path) {
        assert!(self.node.keeper.terminate().unwrap().success());
        self.node.keeper = daemon_of(
            program,
            "keeper",
            &self.node.world.dir.path().join("keeper.toml"),
        );
        self.assert_works();
    }

    fn finish(&mut self) {
        fs::write(self.node.world.dir.path().join("stop"), "").unwrap();
        for load in &mut self.loads {
            assert!(load.wait().unwrap().success());
        }
        for (mode, rounds) in MODES.iter().zip(self.rounds()) {
            for n in 0..rounds {
                let key = format!("{mode}/{}/{n}", n / 50);
                eventually(&key, 3 * RECOVERY, || {
                    self.node.world.store.open(BUCKET, &key).is_ok()
                });
                let content = self.node.world.store.open(BUCKET, &key).unwrap().content;
                assert!(
                    content.bytes(0..content.size()).unwrap()
                        == n.to_string().repeat(1000).as_bytes(),
                    "{key}"
                );
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for load in &mut self.loads {
            let _ = load.kill();
        }
    }
}
