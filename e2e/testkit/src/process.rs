//! The `forebay` command, started by tests, demonstration and benchmark, and ended with them.

use crate::interrupt::Entered;
use anyhow::{Context, bail};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{MemfdFlags, OFlags, fcntl_setfl, memfd_create},
    io::Errno,
    mount::{UnmountFlags, unmount},
    process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open},
};
use std::{
    env,
    ffi::{OsStr, OsString},
    fs::File,
    io::{BufRead, BufReader},
    os::unix::{fs::FileExt, process::CommandExt},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError, channel},
    thread,
    time::{Duration, Instant},
};

/// How long a process may take until it is ready.
pub(crate) const READY: Duration = Duration::from_mins(1);
/// How long a process may take to end. After a kill, its uploads wait 25 s for requests of its predecessor, and
/// its mount 5 s for namespaces that have copied it.
const END: Duration = Duration::from_mins(1);

/// Waits until a process has ended, also one that somebody else started: from then on it holds no lock and no address.
/// Its command line is no sign of that, since it goes first.
pub fn wait_for_end(pid: u32, limit: Duration) -> anyhow::Result<()> {
    let id = Pid::from_raw(pid.cast_signed()).context("no process has this number")?;
    let process = match pidfd_open(id, PidfdFlags::empty()) {
        Err(Errno::SRCH) => return Ok(()),
        opened => opened?,
    };
    let limit_spec = Timespec::try_from(limit)?;
    match poll(
        &mut [PollFd::new(&process, PollFlags::IN)],
        Some(&limit_spec),
    )? {
        0 => bail!("process {pid} did not end in {limit:?}"),
        _ => Ok(()),
    }
}

/// The built `forebay`: `$FOREBAY_BIN`, else beside this executable in the target directory.
pub fn forebay() -> anyhow::Result<PathBuf> {
    if let Some(path) = env::var_os("FOREBAY_BIN") {
        return Ok(path.into());
    }
    let executable = env::current_exe().context("cannot find this executable")?;
    // Binaries lie in the profile's directory itself, tests in `deps` below it.
    executable
        .ancestors()
        .skip(1)
        .take(2)
        .map(|directory| directory.join("forebay"))
        .find(|path| path.is_file())
        .with_context(|| {
            format!(
                "no forebay beside {}: build it (cargo build --release -p forebay-cli) or set FOREBAY_BIN",
                executable.display()
            )
        })
}

/// A `forebay` command about to be started.
#[derive(Debug)]
pub struct Forebay {
    command: Command,
}

impl Forebay {
    /// `forebay SUBCOMMAND`, without any credentials of the caller's environment.
    pub fn new(subcommand: &str) -> anyhow::Result<Forebay> {
        Ok(Forebay::at(&forebay()?, subcommand))
    }

    /// `program SUBCOMMAND`, without any credentials of the caller's environment.
    pub fn at(program: &Path, subcommand: &str) -> Forebay {
        let mut command = Command::new(program);
        command.arg(subcommand);
        for (name, _) in env::vars_os() {
            if name.to_str().is_some_and(|name| name.starts_with("AWS_")) {
                command.env_remove(name);
            }
        }
        // Nothing outside this machine is asked for credentials, and Ctrl-C is for the parent.
        command
            .env("AWS_EC2_METADATA_DISABLED", "true")
            .process_group(0);
        Forebay { command }
    }

    /// Adds an argument.
    #[must_use]
    pub fn arg(mut self, arg: impl AsRef<OsStr>) -> Forebay {
        self.command.arg(arg);
        self
    }

    /// Adds arguments.
    #[must_use]
    pub fn args<A: AsRef<OsStr>>(mut self, args: impl IntoIterator<Item = A>) -> Forebay {
        self.command.args(args);
        self
    }

    /// Sets a variable of the environment.
    #[must_use]
    pub fn env(mut self, name: impl AsRef<OsStr>, value: impl AsRef<OsStr>) -> Forebay {
        self.command.env(name, value);
        self
    }

    /// The variables that were set for it.
    pub(crate) fn variables(&self) -> Vec<(OsString, OsString)> {
        let set = self.command.get_envs();
        set.filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned())))
            .collect()
    }

    /// Sets its clock off by `offset`, such as `+1h`. Needs libfaketime.
    pub fn with_clock(self, offset: &str) -> anyhow::Result<Forebay> {
        let dirs = std::fs::read_dir("/usr/lib")?.flatten();
        let mut libraries = dirs.map(|dir| dir.path().join("faketime/libfaketime.so.1"));
        let found = libraries.find(|library| library.exists());
        let found = found.context("libfaketime is not installed")?;
        Ok(self
            .env("LD_PRELOAD", found)
            .env("FAKETIME", offset)
            .env("FAKETIME_DONT_FAKE_MONOTONIC", "1"))
    }

    /// `--option KEY=VALUE` and the environment for the S3 server at `endpoint`.
    #[must_use]
    pub fn s3(self, endpoint: &str, credentials: Option<&crate::s3::Credentials>) -> Forebay {
        let this = self.args([
            "--option",
            &format!("endpoint={endpoint}"),
            "--option",
            "region=us-east-1",
            "--option",
            "path_style=true",
        ]);
        match credentials {
            Some(credentials) => this
                .env("AWS_ACCESS_KEY_ID", &credentials.access_key)
                .env("AWS_SECRET_ACCESS_KEY", &credentials.secret_key),
            None => this.args(["--option", "anonymous=true"]),
        }
    }

    /// Runs it where `dir` is a disk in memory of `mib` MiB that holds what `dir` does: in name spaces
    /// of its own, so that no privilege is needed. Others see it below `/proc/PID/root`.
    #[must_use]
    pub fn with_disk(self, dir: &Path, mib: u64) -> Forebay {
        let script =
            "set -e; cp -a \"$2\" \"$2.copy\"; mount -t tmpfs -o \"size=$1\" forebay \"$2\"
                      cp -a \"$2.copy/.\" \"$2\"; rm -r \"$2.copy\"; shift 2; exec \"$@\"";
        let mut command = Command::new("unshare");
        command
            .args([
                "--user",
                "--map-root-user",
                "--mount",
                "sh",
                "-c",
                script,
                "sh",
            ])
            .arg(format!("{mib}m"))
            .arg(dir)
            .arg(self.command.get_program())
            .args(self.command.get_args())
            .process_group(0);
        for (name, value) in self.command.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        Forebay { command }
    }

    /// Runs it to its end and returns what it wrote to standard output; an error if it fails.
    pub fn output(mut self) -> anyhow::Result<String> {
        let output = self.command.output().context("cannot start forebay")?;
        if !output.status.success() {
            bail!(
                "{:?} ended with {}: {}",
                self.command,
                output.status,
                String::from_utf8_lossy(&output.stderr)
            );
        }
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs it to its end, whatever that is.
    pub fn run(mut self) -> anyhow::Result<std::process::Output> {
        self.command.output().context("cannot start forebay")
    }

    /// Starts it in the background.
    pub fn spawn(mut self) -> anyhow::Result<Running> {
        let errors = File::from(memfd_create("stderr", MemfdFlags::CLOEXEC)?);
        // Its children write there too.
        fcntl_setfl(&errors, OFlags::APPEND)?;
        let mut child = self
            .command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(errors.try_clone()?)
            .spawn()
            .context("cannot start forebay")?;
        let stdout = child.stdout.take().context("no standard output")?;
        let (send, lines) = channel();
        thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                // Read on when nobody listens: a full pipe would stop the process.
                let _ = send.send(line);
            }
        });
        Ok(Running {
            _entered: Entered::process(child.id()),
            child,
            lines,
            errors,
        })
    }
}

/// A process in the background; killed when this is dropped.
#[derive(Debug)]
pub struct Running {
    _entered: Entered,
    child: Child,
    lines: Receiver<String>,
    /// Its standard error. A file has each line as soon as it is written; the reader of a pipe can lag.
    errors: File,
}

impl Running {
    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// What it wrote to standard error so far.
    pub fn stderr(&self) -> String {
        let size = self.errors.metadata().expect("it is in memory").len();
        let mut bytes = vec![0; size as usize];
        self.errors
            .read_exact_at(&mut bytes, 0)
            .expect("it only grows");
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// The next line of its standard output.
    pub fn line(&mut self, limit: Duration) -> anyhow::Result<String> {
        match self.lines.recv_timeout(limit) {
            Ok(line) => Ok(line),
            Err(RecvTimeoutError::Timeout) => {
                bail!(
                    "forebay said nothing in {limit:?}; it complained: {}",
                    self.stderr()
                )
            }
            Err(RecvTimeoutError::Disconnected) => {
                let status = self.child.wait()?;
                bail!("forebay ended with {status}: {}", self.stderr())
            }
        }
    }

    /// The next line of its standard output, if it has written one.
    pub fn try_line(&mut self) -> anyhow::Result<Option<String>> {
        match self.lines.try_recv() {
            Err(TryRecvError::Empty) => Ok(None),
            Ok(line) => Ok(Some(line)),
            Err(TryRecvError::Disconnected) => self.line(Duration::ZERO).map(Some),
        }
    }

    /// Sends a signal.
    pub fn signal(&self, signal: Signal) {
        if let Some(pid) = Pid::from_raw(self.child.id() as i32) {
            // Gone already is as good.
            let _ = kill_process(pid, signal);
        }
    }

    /// Waits for its end.
    pub fn wait(&mut self, limit: Duration) -> anyhow::Result<ExitStatus> {
        let end = Instant::now() + limit;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            if Instant::now() >= end {
                bail!("forebay did not end in {limit:?}: {}", self.stderr());
            }
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// SIGTERM, and its exit status. Passes its standard error on if that is a failure.
    pub fn terminate(&mut self) -> anyhow::Result<ExitStatus> {
        self.signal(Signal::TERM);
        let status = self.wait(END)?;
        if !status.success() {
            eprintln!("forebay ended with {status}: {}", self.stderr());
        }
        Ok(status)
    }

    /// SIGKILL.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Resident memory now and at its highest, in bytes, as the kernel counts it.
    pub fn memory(&self) -> anyhow::Result<(u64, u64)> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let field = |name: &str| {
            let line = status.lines().find(|line| line.starts_with(name))?;
            let kib: u64 = line.split_whitespace().nth(1)?.parse().ok()?;
            Some(kib << 10)
        };
        let now = field("VmRSS:");
        let high = field("VmHWM:");
        now.zip(high).context("no memory figures for the process")
    }
}

/// Bytes of each log that a failed test prints.
const LOG_TAIL: usize = 4 << 10;

impl Drop for Running {
    fn drop(&mut self) {
        if thread::panicking() {
            let log = self.stderr();
            let last = log.floor_char_boundary(log.len().saturating_sub(LOG_TAIL));
            eprintln!("the log of process {} ends:\n{}", self.pid(), &log[last..]);
        }
        self.kill();
    }
}

/// `forebay local`, serving; killed and unmounted when this is dropped.
#[derive(Debug)]
pub struct Local {
    /// The process.
    pub process: Running,
    /// Where it is mounted.
    pub mount_point: PathBuf,
    _entered: Entered,
}

impl Local {
    /// Starts `forebay local MOUNTPOINT URI... MORE...` as `command` (made by
    /// [`Forebay::new`]`("local")`) and waits until the mount serves.
    pub fn start<A: AsRef<OsStr>>(
        command: Forebay,
        mount_point: &Path,
        uris: impl IntoIterator<Item = A>,
    ) -> anyhow::Result<Local> {
        Local::configured(command.arg(mount_point).args(uris), mount_point)
    }

    /// Starts a command that already says what it mounts at `mount_point`, and waits until the mount serves.
    pub fn configured(command: Forebay, mount_point: &Path) -> anyhow::Result<Local> {
        let process = command.spawn()?;
        let mut local = Local {
            process,
            mount_point: mount_point.to_owned(),
            _entered: Entered::mount(mount_point),
        };
        let line = local.process.line(READY)?;
        let mut expected = OsString::from("ready ");
        expected.push(mount_point);
        if OsStr::new(&line) != expected {
            bail!(
                "forebay local said '{line}' and not '{}'",
                expected.display()
            );
        }
        Ok(local)
    }

    /// SIGTERM; waits until the process has ended and the mount is gone.
    pub fn stop(mut self) -> anyhow::Result<ExitStatus> {
        self.process.terminate()
    }
}

impl Drop for Local {
    fn drop(&mut self) {
        self.process.kill();
        detach(&self.mount_point);
    }
}

/// Unmounts what is mounted at `mount_point`, used or not; nothing happens if nothing is.
pub fn detach(mount_point: &Path) {
    let mounted = || {
        std::fs::read_to_string("/proc/self/mounts").is_ok_and(|mounts| {
            mounts
                .lines()
                .filter_map(|line| line.split(' ').nth(1))
                .any(|at| Path::new(&at.replace("\\040", " ")) == mount_point)
        })
    };
    while mounted() {
        if unmount(mount_point, UnmountFlags::DETACH).is_err() {
            // Not root: the helper that mounted it may also unmount it.
            let helped = Command::new("fusermount3")
                .arg("-uz")
                .arg(mount_point)
                .stderr(Stdio::null())
                .status();
            if !helped.is_ok_and(|status| status.success()) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts shells that write much to standard error, end it with `last`, and then run `next`.
    fn complaining(next: &str) -> impl Iterator<Item = Running> {
        let script = format!("printf '%60000s' last >&2; {next}");
        (0..200).map(move |_| {
            let shell = Forebay::at(Path::new("sh"), "-c");
            shell.arg(&script).spawn().unwrap()
        })
    }

    #[test]
    fn the_error_of_a_process_that_ends_has_its_last_words() {
        for mut process in complaining("exit 1") {
            let said = process.line(READY).unwrap_err().to_string();
            assert!(said.ends_with("last"), "cut after {} bytes", said.len());
        }
    }

    #[test]
    fn what_was_logged_before_a_line_is_there_with_the_line() {
        for mut process in complaining("echo ready") {
            assert_eq!(process.line(READY).unwrap(), "ready");
            assert_eq!(process.stderr().len(), 60000);
        }
    }
}
