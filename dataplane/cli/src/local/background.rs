//! `forebay mount`: starts `forebay local` as a process of its own, and returns when that is ready.
//!
//! Until then, the two share standard error, and the command passes on standard output and the exit code.

use crate::{failure::Failure, signal::StopSignals};
use rustix::process::{Pid, Signal, kill_process, setsid};
use std::{
    env,
    ffi::OsString,
    fs::{self, File},
    io::{self, Write as _},
    os::{fd::AsRawFd as _, unix::fs::OpenOptionsExt as _},
    path::Path,
    process::Stdio,
};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::{ChildStdout, Command},
};

/// The environment variable that is set for the process in the background.
const MARK: &str = "MOUNT_IN_BACKGROUND";
/// The log in the data directory, and that of the start before.
pub(super) const LOG: &str = "forebay.log";
pub(super) const PREVIOUS_LOG: &str = "forebay.log.1";

/// Proves that this process has left the session of its terminal.
pub(crate) struct Background(());

impl Background {
    /// `None` unless [`start`] has started this process.
    pub(crate) fn enter() -> Option<Background> {
        env::var_os(MARK)?;
        // Fails only for the leader of a process group, which a new child is not.
        let _ = setsid();
        Some(Background(()))
    }

    /// Releases the standard error of the caller, whose pipe would otherwise never end.
    #[expect(
        clippy::unused_self,
        reason = "only the background process may call it"
    )]
    pub(super) fn redirect_output(&self, data_dir: &Path) {
        let path = data_dir.join(LOG);
        // The first start has no log yet.
        let _ = fs::rename(&path, data_dir.join(PREVIOUS_LOG));
        let log = File::options()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(&path);
        let log = log.or_else(|error| {
            tracing::warn!(%error, path = %path.display(), "cannot create the log; going on without one");
            File::options().write(true).open("/dev/null")
        });
        if let Err(error) = log.and_then(|log| replace_stderr(&log)) {
            tracing::warn!(%error, "cannot redirect the log");
        }
    }
}

#[expect(
    unsafe_code,
    reason = "the standard library cannot replace a descriptor"
)]
fn replace_stderr(file: &File) -> io::Result<()> {
    // SAFETY: both descriptors are open, and no value owns that of standard error.
    match unsafe { libc::dup2(file.as_raw_fd(), libc::STDERR_FILENO) } {
        -1 => Err(io::Error::last_os_error()),
        _ => Ok(()),
    }
}

/// This program with `args`, which start with `mount`.
pub(crate) fn command(args: impl IntoIterator<Item = OsString>) -> io::Result<Command> {
    let mut command = Command::new(env::current_exe()?);
    command.arg0("forebay").args(args);
    Ok(command)
}

pub(crate) async fn start(mut command: Command) -> Result<(), Failure> {
    let mut stop = StopSignals::for_command()?;
    command
        .env(MARK, "1")
        .stdin(Stdio::null())
        .stdout(Stdio::piped());
    let mut child = command
        .spawn()
        .map_err(|error| Failure::run(format!("cannot start the mount: {error}")))?;
    let output = child.stdout.take().expect("it is piped");
    tokio::select! {
        is_ready = relay_until_ready(output) => {
            if is_ready? {
                return Ok(());
            }
        }
        () = stop.wait() => {
            if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
                // It may have ended by itself.
                let _ = kill_process(pid, Signal::TERM);
            }
            child.wait().await?;
            return Err(Failure::run("interrupted; nothing is mounted"));
        }
    }
    let status = child.wait().await?;
    Err(match status.code() {
        // It has said why.
        Some(code @ (1 | 2)) => Failure::silent(code as u8),
        _ => Failure::run(format!("the mount ended before it was ready ({status})")),
    })
}

/// Copies lines to standard output. Returns `false` if they end without `ready`.
async fn relay_until_ready(output: ChildStdout) -> io::Result<bool> {
    let mut lines = BufReader::new(output).lines();
    while let Some(line) = lines.next_line().await? {
        // The mount does not depend on a reader.
        let _ = writeln!(io::stdout(), "{line}");
        if line.starts_with("ready ") {
            return Ok(true);
        }
    }
    Ok(false)
}
