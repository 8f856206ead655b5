//! The error of every request to a master: a code and one line. It can be cloned because all who wait for the
//! same work share its failure.

use forebay_proto::{Status, convert};
use forebay_types::{Code, NameError, error::chain};
use tokio::runtime::{Handle, RuntimeFlavor};

/// A failed request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The kind.
    pub code: Code,
    /// One line.
    pub message: String,
}

/// The result of a request.
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub fn new(code: Code, message: impl Into<String>) -> Error {
        Error {
            code,
            message: message.into(),
        }
    }

    /// This error, with what was being done in front.
    #[must_use]
    pub fn context(self, what: impl std::fmt::Display) -> Error {
        Error {
            code: self.code,
            message: format!("{what}: {}", self.message),
        }
    }
}

impl From<forebay_meta::Error> for Error {
    fn from(error: forebay_meta::Error) -> Error {
        let code = match error {
            forebay_meta::Error::Damaged(_) => Code::Corrupt,
            _ => Code::Internal,
        };
        Error::new(code, chain(&error))
    }
}

impl From<forebay_ufs::Error> for Error {
    fn from(error: forebay_ufs::Error) -> Error {
        Error::new(error.code, chain(&error))
    }
}

impl From<NameError> for Error {
    fn from(error: NameError) -> Error {
        Error::new(Code::InvalidArgument, format!("invalid name: {error}"))
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Status {
        convert::status(error.code, error.message)
    }
}

/// Runs store reads that may touch the disk for long off the runtime's threads.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T> {
    // A simulation has one thread, so that a seed decides the order of everything.
    if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
        return Ok(work());
    }
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|_| Error::new(Code::Unavailable, "the master is stopping"))
}
