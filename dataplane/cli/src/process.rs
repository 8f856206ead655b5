//! Start of every long-running command.

use prometheus_client::registry::Registry;
use rustix::process::{Pid, Signal, getppid, set_parent_process_death_signal};

/// Environment variable with the process ID of the playground, set for its children. They stop when
/// it dies.
pub(crate) const PARENT: &str = "PLAYGROUND_PID";

/// Sets up logging, limits and the death signal of the parent. Returns the metrics registry.
pub(crate) fn init() -> Registry {
    forebay_service::telemetry::init();
    prepare()
}

/// Like [`init`], for a process that has set up its logging.
pub(crate) fn prepare() -> Registry {
    forebay_service::limits::raise_open_files();
    if let Some(parent) = std::env::var(PARENT).ok().and_then(|p| p.parse().ok()) {
        // The signal does not cover a parent that died before this call; the check below does.
        if let Err(error) = set_parent_process_death_signal(Some(Signal::TERM)) {
            tracing::warn!(%error, "this process keeps running if the playground dies");
        }
        if getppid() != Pid::from_raw(parent) {
            std::process::exit(1);
        }
    }
    Registry::default()
}

/// Prints `ready ENDPOINT` on a line of its own, which scripts and the playground wait for, and
/// notifies systemd if that started this process.
pub(crate) fn print_ready(endpoint: &str) {
    use std::io::Write;
    let mut out = std::io::stdout().lock();
    // If the reader is gone, the daemon keeps running.
    let _ = writeln!(out, "ready {endpoint}").and_then(|()| out.flush());
    if let Err(error) = sd_notify::notify(&[sd_notify::NotifyState::Ready]) {
        tracing::warn!(%error, "cannot notify systemd; it will report that the start timed out");
    }
}
