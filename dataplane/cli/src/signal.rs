//! The signals that end a process: SIGINT, SIGTERM, and SIGHUP from a closed terminal.

use crate::failure::Failure;
use forebay_service::Shutdown;
use std::{fs, future::pending, io, sync::OnceLock};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The first signal that has interrupted a one-shot command.
static INTERRUPTION: OnceLock<SignalKind> = OnceLock::new();

/// Catches the signals from its creation on, including those that arrive before `wait`.
pub(crate) struct StopSignals {
    interrupt: Signal,
    terminate: Signal,
    /// `None`: the process was started with `nohup`.
    hangup: Option<Signal>,
    is_one_shot: bool,
}

impl StopSignals {
    /// For mounts and servers, for which a signal is the normal end.
    pub(crate) fn install() -> io::Result<StopSignals> {
        let hangup = SignalKind::hangup();
        let hangup = (!is_ignored(hangup)?).then(|| signal(hangup)).transpose()?;
        Ok(StopSignals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup,
            is_one_shot: false,
        })
    }

    /// For a one-shot command that cleans up first. See [`die_if_interrupted`].
    pub(crate) fn for_command() -> io::Result<StopSignals> {
        let install = || {
            let mut signals = StopSignals::install()?;
            signals.is_one_shot = true;
            Ok(signals)
        };
        // The handlers stay installed, so a signal also counts when the command no longer waits for it.
        let mut watcher: StopSignals = install()?;
        tokio::spawn(async move { watcher.wait().await });
        install()
    }

    /// Waits for the next signal.
    pub(crate) async fn wait(&mut self) {
        let hangup = async {
            match &mut self.hangup {
                Some(hangup) => hangup.recv().await,
                None => pending().await,
            }
        };
        let kind = tokio::select! {
            _ = self.interrupt.recv() => SignalKind::interrupt(),
            _ = self.terminate.recv() => SignalKind::terminate(),
            _ = hangup => SignalKind::hangup(),
        };
        if self.is_one_shot {
            INTERRUPTION.get_or_init(|| kind);
        }
    }

    /// Waits for a signal, or for a fatal error of this process, which is logged where it happens.
    pub(crate) async fn wait_or(&mut self, shutdown: &Shutdown) -> Result<(), Failure> {
        tokio::select! {
            () = self.wait() => Ok(()),
            () = shutdown.begun() => {
                Err(Failure::run("stopped after a fatal error: see the log above"))
            },
        }
    }
}

/// Ends the process by the signal that has interrupted its command. A shell stops a script only then.
#[expect(
    unsafe_code,
    reason = "tokio cannot restore the default action of a signal"
)]
pub(crate) fn die_if_interrupted() {
    let Some(number) = INTERRUPTION.get().map(SignalKind::as_raw_value) else {
        return;
    };
    // SAFETY: neither call touches memory, and the default action runs no code of this process.
    unsafe {
        libc::signal(number, libc::SIG_DFL);
        libc::raise(number);
    }
    // The first process of a container is immune to default actions.
    std::process::exit(128 + number);
}

/// Whether the process that started this one has made it ignore a signal.
fn is_ignored(kind: SignalKind) -> io::Result<bool> {
    let status = fs::read_to_string("/proc/self/status")?;
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    Ok(mask.is_some_and(|mask| mask & (1 << (kind.as_raw_value() - 1)) != 0))
}
