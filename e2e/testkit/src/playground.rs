//! The test bed for clusters: masters, workers and mounts as processes, which tests kill and start again.

use crate::{
    http::{get, metric},
    process::{Forebay, READY, Running, detach, forebay, wait_for_end},
    wait::wait,
};
use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use serde::Deserialize;
use std::{
    cell::Cell,
    collections::BTreeMap,
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    process::ExitStatus,
    time::Duration,
};

/// How long a member may take to end. A worker first stores or hands over its files.
const END: Duration = Duration::from_mins(3);

/// One process of a playground.
#[derive(Clone, Debug, Deserialize)]
pub struct Member {
    /// `master`, `worker` or `fuse`.
    pub role: String,
    /// The id of its first process; [`Playground::pid`] has that of the present one.
    pub pid: u32,
    /// A master's number.
    #[serde(default)]
    pub id: Option<u64>,
    /// Whether a master led when the playground was ready.
    #[serde(default)]
    pub leader: Option<bool>,
    /// Where it listens, if it does.
    #[serde(default)]
    pub address: Option<String>,
    /// Where it serves `/metrics`, `/healthz` and `/readyz`: host:port.
    pub http: String,
    /// Where it is mounted, if it is a FUSE host.
    #[serde(default)]
    pub mount_point: Option<PathBuf>,
    /// Its configuration: `forebay ROLE --config CONFIG` starts it again.
    pub config: PathBuf,
    /// What it wrote to standard error.
    pub log: PathBuf,
}

impl Member {
    /// The sum of the metric `forebay_ROLE_NAME`; `None` if the member does not answer.
    pub fn metric(&self, name: &str) -> Option<u64> {
        let (_, all) = get(&self.http, "/metrics")?;
        Some(metric(&all, &format!("forebay_{}_{name}", self.role)) as u64)
    }
}

#[derive(Deserialize)]
struct Members {
    processes: Vec<Member>,
}

/// `forebay playground`, all of it ready; taken down when this is dropped.
#[derive(Debug)]
pub struct Playground {
    /// The process that watches over the others.
    pub process: Running,
    /// The others.
    pub members: Vec<Member>,
    /// The variables of the playground, which its members inherit.
    variables: Vec<(OsString, OsString)>,
    /// The members that were started again, by their configuration.
    successors: Mutex<BTreeMap<PathBuf, Running>>,
}

impl Playground {
    /// Starts `command` (made by [`Forebay::new`]`("playground")` with all its arguments) and
    /// waits until every process of it is ready.
    pub fn start(command: Forebay) -> anyhow::Result<Playground> {
        let variables = command.variables();
        let mut process = command.spawn()?;
        let line = process.line(2 * READY)?;
        let members: Members = serde_json::from_str(&line)
            .with_context(|| format!("forebay playground said '{line}'"))?;
        let playground = Playground {
            process,
            members: members.processes,
            variables,
            successors: Mutex::default(),
        };
        playground.await_workers()?;
        Ok(playground)
    }

    /// A worker hears of later ones with its next heartbeat. Until then, two may take the same file for theirs.
    pub fn await_workers(&self) -> anyhow::Result<()> {
        let count = self.role("worker").count() as u64;
        let knows_all = |worker: &Member| worker.metric("cluster_workers") == Some(count);
        wait("the workers know each other", || {
            Ok(self.role("worker").all(knows_all))
        })
    }

    /// The members of one role.
    pub fn role(&self, role: &str) -> impl Iterator<Item = &Member> {
        self.members
            .iter()
            .filter(move |member| member.role == role)
    }

    /// The first member of a role. Panics if there is none.
    pub fn first(&self, role: &str) -> &Member {
        let first = self.members.iter().find(|member| member.role == role);
        first.unwrap_or_else(|| panic!("the playground has no {role}"))
    }

    /// The addresses of the masters, as clients are given them.
    pub fn masters(&self) -> String {
        let addresses = self.role("master").filter_map(|it| it.address.as_deref());
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Waits until a master says that it leads.
    pub fn leader(&self) -> anyhow::Result<&Member> {
        let leader = Cell::new(None);
        wait("a master leads", || {
            let leads = |master: &&Member| master.metric("raft_is_leader") == Some(1);
            leader.set(self.role("master").find(leads));
            Ok(leader.get().is_some())
        })?;
        leader.get().context("no master leads")
    }

    /// The sum of the metric `forebay_ROLE_NAME` over the members that answer.
    pub fn metric(&self, role: &str, name: &str) -> u64 {
        self.role(role).filter_map(|it| it.metric(name)).sum()
    }

    /// The mount points.
    pub fn mount_points(&self) -> Vec<&Path> {
        self.members
            .iter()
            .filter_map(|member| member.mount_point.as_deref())
            .collect()
    }

    /// The present process of a member, or its last one.
    pub fn pid(&self, member: &Member) -> u32 {
        let successors = self.successors.lock();
        successors
            .get(&member.config)
            .map_or(member.pid, Running::pid)
    }

    /// What that process has written to standard error.
    pub fn log(&self, member: &Member) -> anyhow::Result<String> {
        match self.successors.lock().get(&member.config) {
            Some(successor) => Ok(successor.stderr()),
            None => Ok(fs::read_to_string(&member.log)?),
        }
    }

    /// Sends a signal to a member.
    pub fn signal(&self, member: &Member, signal: Signal) -> anyhow::Result<()> {
        let pid = Pid::from_raw(self.pid(member).cast_signed()).context("no process")?;
        kill_process(pid, signal).with_context(|| format!("cannot signal the {}", member.role))
    }

    /// Sends a signal to a member, and waits for its end.
    pub fn end(&self, member: &Member, signal: Signal) -> anyhow::Result<()> {
        self.signal(member, signal)?;
        self.await_end(member)
    }

    /// SIGKILL, unless the member has ended already.
    pub fn kill(&self, member: &Member) -> anyhow::Result<()> {
        let _ = self.signal(member, Signal::KILL);
        self.await_end(member)
    }

    /// Waits until a member holds no lock and no address.
    pub fn await_end(&self, member: &Member) -> anyhow::Result<()> {
        wait_for_end(self.pid(member), END)
    }

    /// The command that starts a member again.
    pub fn command(&self, member: &Member) -> anyhow::Result<Forebay> {
        Ok(self.configured(Forebay::at(&forebay()?, &member.role), member))
    }

    /// Gives a command the configuration and the variables of a member.
    pub fn configured(&self, command: Forebay, member: &Member) -> Forebay {
        let variables = self.variables.iter();
        let command = variables.fold(command, |it, (name, value)| it.env(name, value));
        command.arg("--config").arg(&member.config)
    }

    /// Starts a member again once it has ended, and waits until it serves.
    pub fn restart(&self, member: &Member) -> anyhow::Result<()> {
        self.spawn(member, self.command(member)?)?;
        self.await_ready(member)
    }

    /// Starts a command as the successor of a member, once that has ended.
    pub fn spawn(&self, member: &Member, command: Forebay) -> anyhow::Result<()> {
        self.await_end(member)?;
        let successor = command.spawn()?;
        let mut successors = self.successors.lock();
        successors.insert(member.config.clone(), successor);
        Ok(())
    }

    /// Waits until the successor that was just started serves.
    pub fn await_ready(&self, member: &Member) -> anyhow::Result<()> {
        let mut successors = self.successors.lock();
        let successor = successors.get_mut(&member.config);
        let line = successor.context("it has no successor")?.line(READY)?;
        ensure!(
            line.starts_with("ready "),
            "the {} said '{line}'",
            member.role
        );
        Ok(())
    }

    /// SIGTERM to the watcher, and its exit status.
    pub fn stop(mut self) -> anyhow::Result<ExitStatus> {
        self.process.terminate()
    }
}

impl Drop for Playground {
    fn drop(&mut self) {
        self.successors.get_mut().clear();
        // The watcher takes the others down; killed outright it could not.
        let ended = self.process.terminate().is_ok();
        for member in &self.members {
            if !ended && let Some(pid) = Pid::from_raw(member.pid as i32) {
                let _ = kill_process(pid, Signal::KILL);
            }
            if let Some(mount_point) = &member.mount_point {
                detach(mount_point);
            }
        }
    }
}
