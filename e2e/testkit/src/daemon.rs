//! A daemon that is killed, stopped and started again, on a playground or beside one.

use crate::{
    playground::Member,
    proc::thread_states,
    process::{Forebay, Running},
};
use anyhow::{Context, ensure};
use rustix::process::{Pid, Signal, kill_process};
use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    process, thread,
    time::{Duration, Instant},
};

/// Until a daemon serves again, on a machine that runs everything else, too.
const START: Duration = Duration::from_mins(1);
/// Until a process has reacted to a signal.
const REACTION: Duration = Duration::from_mins(1);
/// Ties a daemon to the process that started it: it ends when that one dies, however it dies.
const PARENT: &str = "PLAYGROUND_PID";

/// A daemon; what was started here is killed when this is dropped.
#[derive(Debug)]
pub struct Daemon {
    role: String,
    config: PathBuf,
    log: PathBuf,
    /// The process that the playground started, if it did.
    first: Option<u32>,
    own: Option<Running>,
    ready: bool,
}

impl Daemon {
    /// The daemon of a member of a playground.
    pub fn new(member: &Member) -> Daemon {
        Daemon {
            role: member.role.clone(),
            config: member.config.clone(),
            log: member.log.clone(),
            first: Some(member.pid),
            own: None,
            ready: true,
        }
    }

    /// `forebay ROLE --config CONFIG`, not started yet; its log will lie beside the configuration.
    pub fn configured(role: &str, config: &Path) -> Daemon {
        Daemon {
            role: role.to_owned(),
            config: config.to_owned(),
            log: config.with_extension("log"),
            first: None,
            own: None,
            ready: true,
        }
    }

    /// The present process, or the last one; 0 if there was none yet.
    pub fn pid(&self) -> u32 {
        let own = self.own.as_ref().map(Running::pid);
        own.or(self.first).unwrap_or_default()
    }

    /// Its configuration file.
    pub fn config(&self) -> &Path {
        &self.config
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let pid = self.pid();
        let process = Pid::from_raw(pid.cast_signed()).context("no process")?;
        kill_process(process, signal).with_context(|| format!("cannot signal process {pid}"))
    }

    /// SIGKILL; returns when no thread of it is left.
    pub fn kill(&self) -> anyhow::Result<()> {
        self.signal(Signal::KILL)?;
        self.wait_for_end()
    }

    /// Waits until no thread of it is left, though its parent may not have looked yet.
    pub fn wait_for_end(&self) -> anyhow::Result<()> {
        self.until(|state| matches!(state, 'Z' | 'X'))
    }

    /// SIGSTOP; returns when no thread of it runs.
    pub fn stop(&self) -> anyhow::Result<()> {
        self.signal(Signal::STOP)?;
        self.until(|state| state == 'T')
    }

    /// SIGCONT.
    pub fn resume(&self) -> anyhow::Result<()> {
        self.signal(Signal::CONT)
    }

    fn until(&self, holds: impl Fn(char) -> bool) -> anyhow::Result<()> {
        let pid = self.pid();
        let end = Instant::now() + REACTION;
        while !thread_states(pid).into_iter().all(&holds) {
            ensure!(
                Instant::now() < end,
                "process {pid} does not react to signals"
            );
            thread::park_timeout(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Starts it, or starts it again after it has ended. It ends with the calling thread. See [`Daemon::ready`].
    pub fn start(&mut self) -> anyhow::Result<()> {
        let command = Forebay::new(&self.role)?;
        self.run(command)
    }

    /// Starts it [with another clock](Forebay::with_clock).
    pub fn start_with_clock(&mut self, offset: &str) -> anyhow::Result<()> {
        self.run(Forebay::new(&self.role)?.with_clock(offset)?)
    }

    fn run(&mut self, command: Forebay) -> anyhow::Result<()> {
        self.end();
        self.ready = false;
        let command = command.env(PARENT, process::id().to_string());
        self.own = Some(command.arg("--config").arg(&self.config).spawn()?);
        Ok(())
    }

    /// Waits until what was started here serves.
    pub fn ready(&mut self) -> anyhow::Result<()> {
        if let Some(running) = self.own.as_mut().filter(|_| !self.ready) {
            let line = running.line(START)?;
            self.said(&line)?;
        }
        Ok(())
    }

    /// Whether it serves; an error if it has ended.
    pub fn is_ready(&mut self) -> anyhow::Result<bool> {
        if let Some(running) = self.own.as_mut().filter(|_| !self.ready)
            && let Some(line) = running.try_line()?
        {
            self.said(&line)?;
        }
        Ok(self.ready)
    }

    fn said(&mut self, line: &str) -> anyhow::Result<()> {
        self.ready = line.starts_with("ready ");
        ensure!(self.ready, "forebay {} said '{line}'", self.role);
        Ok(())
    }

    /// Ends what was started here, and writes its log down.
    fn end(&mut self) {
        if let Some(mut running) = self.own.take() {
            running.kill();
            let log = fs::File::options()
                .append(true)
                .create(true)
                .open(&self.log);
            // The log is for people who look for a cause; without it there is still the report.
            let _ = log.and_then(|mut log| log.write_all(running.stderr().as_bytes()));
        }
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        self.end();
    }
}
