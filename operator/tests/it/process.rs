//! Processes that end with the test.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

/// How many lines of each log a failed test prints.
const LAST_LINES: usize = 8;

/// A process; killed at the end. If the test failed, its state and the end of its log are printed.
pub(crate) struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts it, with its output in a file of `dir`.
    pub(crate) fn start(dir: &Path, name: &str, command: &mut Command) -> Process {
        let log = dir.join(format!("{name}.log"));
        let output = File::create(&log).unwrap();
        let child = command
            .stdin(Stdio::null())
            .stdout(output.try_clone().unwrap())
            .stderr(output)
            .spawn()
            .unwrap_or_else(|error| panic!("{name}: {error}"));
        Process { child, log }
    }

    fn print_log(&mut self) {
        let exit = self.child.try_wait().ok().flatten();
        let state = exit.map_or("running".to_owned(), |status| status.to_string());
        eprintln!("--- {} ({state})", self.log.display());
        let text = std::fs::read_to_string(&self.log).unwrap_or_default();
        let earlier = text.lines().count().saturating_sub(LAST_LINES);
        for line in text.lines().skip(earlier) {
            eprintln!("{line}");
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_log();
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A port for a server that starts soon.
pub(crate) fn port() -> u16 {
    forebay_testkit::port::reserve().unwrap().port()
}

/// The binaries of Kubernetes.
pub(crate) fn kubernetes(name: &str) -> PathBuf {
    let home = std::env::var("HOME").unwrap();
    let dir = std::env::var("KUBERNETES_BIN");
    PathBuf::from(dir.unwrap_or(format!("{home}/.cache/forebay/kubernetes"))).join(name)
}

/// Runs a command that must succeed.
pub(crate) fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(
        output.status.success(),
        "{command:?}: {text}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    text
}
