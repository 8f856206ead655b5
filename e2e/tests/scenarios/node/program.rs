//! Python in a volume, which runs one line at a time. The test itself must not have files open while it starts processes.

use forebay_testkit::process::wait_for_end;
use std::{
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver, RecvTimeoutError},
    thread,
    time::Duration,
};

/// Longer than a mount waits for masters or a worker.
const TIMEOUT: Duration = Duration::from_mins(3);

const SCRIPT: &str = "
import errno, os, sys
os.chdir(sys.argv[1])
def write(name, data):
    with open(name, 'wb') as file:
        file.write(data)
for line in sys.stdin:
    print('started', flush=True)
    try:
        exec(line)
        print('ok', flush=True)
    except OSError as error:
        print(errno.errorcode[error.errno], flush=True)
";

pub(crate) struct Program {
    child: Child,
    output: Receiver<String>,
}

impl Program {
    pub(crate) fn start(at: &Path) -> Program {
        let (sender, output) = mpsc::channel();
        let mut python = Command::new("python3");
        python.args(["-c", SCRIPT]).arg(at);
        python.stdin(Stdio::piped()).stdout(Stdio::piped());
        let child = python.spawn().unwrap();
        let mut program = Program { child, output };
        let stdout = BufReader::new(program.child.stdout.take().unwrap());
        thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                let _ = sender.send(line);
            }
        });
        program
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Runs a line, which must succeed.
    pub(crate) fn run(&mut self, line: &str) {
        self.send(line);
        assert_eq!(self.answer().as_deref(), Some("ok"), "{line} failed");
    }

    /// Returns when the program has started a line.
    pub(crate) fn send(&mut self, line: &str) {
        writeln!(self.child.stdin.as_mut().unwrap(), "{line}").unwrap();
        assert_eq!(self.answer().as_deref(), Some("started"), "{line}");
    }

    /// Waits for the result of a line: `ok` or the name of an errno. `None`: the program has ended.
    pub(crate) fn answer(&self) -> Option<String> {
        let answer = self.output.recv_timeout(TIMEOUT);
        assert_ne!(answer, Err(RecvTimeoutError::Timeout), "the program hangs");
        answer.ok()
    }

    /// Waits for the result of a line. `None`: the program has ended, or takes longer.
    pub(crate) fn answer_within(&self, patience: Duration) -> Option<String> {
        self.output.recv_timeout(patience).ok()
    }

    /// The result of a line, if it has arrived.
    pub(crate) fn try_answer(&self) -> Option<String> {
        self.output.try_recv().ok()
    }

    /// Kills the program, and waits until the kernel has closed its files.
    pub(crate) fn end(mut self) {
        let _ = self.child.kill();
        wait_for_end(self.pid(), TIMEOUT).unwrap();
        self.child.wait().unwrap();
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.child.kill();
    }
}
