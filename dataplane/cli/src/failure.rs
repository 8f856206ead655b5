//! Error message and exit code of a failed command.

use std::{
    fmt,
    io::{self, Write as _},
    process::ExitCode,
};

#[derive(Debug)]
pub(crate) struct Failure {
    /// Empty: there is nothing to say.
    line: String,
    code: u8,
}

impl Failure {
    /// The command line or configuration is invalid: exit code 2.
    pub(crate) fn usage(line: impl Into<String>) -> Failure {
        Failure {
            line: line.into(),
            code: 2,
        }
    }

    /// The command failed: exit code 1.
    pub(crate) fn run(line: impl Into<String>) -> Failure {
        Failure {
            line: line.into(),
            code: 1,
        }
    }

    /// Another process has reported the error, or nobody wants to read it.
    pub(crate) fn silent(code: u8) -> Failure {
        Failure {
            line: String::new(),
            code,
        }
    }

    /// Prints the message, and returns the exit code.
    pub(crate) fn report(&self) -> ExitCode {
        if !self.line.is_empty() {
            // The exit code remains if standard error is closed.
            let _ = writeln!(io::stderr(), "forebay: {self}");
        }
        ExitCode::from(self.code)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Always one line, although messages of libraries may have several.
        f.write_str(&self.line.split_whitespace().collect::<Vec<_>>().join(" "))
    }
}

impl From<forebay_client::Error> for Failure {
    fn from(error: forebay_client::Error) -> Failure {
        Failure::run(error.to_string())
    }
}

impl From<forebay_service::config::ConfigError> for Failure {
    fn from(error: forebay_service::config::ConfigError) -> Failure {
        Failure::usage(error.to_string())
    }
}

impl From<forebay_fuse::mount::MountError> for Failure {
    fn from(error: forebay_fuse::mount::MountError) -> Failure {
        Failure::usage(error.to_string())
    }
}

/// For errors of starting daemons. A configuration error anywhere in the chain counts as usage.
impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        let usage = error.chain().any(|cause| {
            cause.is::<forebay_service::config::ConfigError>()
                || cause.is::<forebay_fuse::mount::MountError>()
        });
        let line = forebay_types::error::chain(error.as_ref());
        if usage {
            Failure::usage(line)
        } else {
            Failure::run(line)
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        match error.kind() {
            // The reader of the output, such as `head`, has seen enough.
            io::ErrorKind::BrokenPipe => Failure::silent(1),
            _ => Failure::run(error.to_string()),
        }
    }
}
