//! Why a request fails: the errno that the caller gets, and a line for the log.

use forebay_types::{Code, Ino, Name, NameError};

/// A failed request.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// The Linux errno.
    pub errno: i32,
    /// What failed.
    pub message: String,
}

impl Failure {
    /// No attribute of that name.
    pub const NO_DATA: i32 = 61;
    /// A name over 255 bytes.
    pub const NAME_TOO_LONG: i32 = 36;

    /// A failure with an errno of its own.
    pub fn new(errno: i32, message: impl Into<String>) -> Failure {
        Failure {
            errno,
            message: message.into(),
        }
    }

    /// For what no under store can hold, in the plural.
    pub fn only_in_scratch(what: &str) -> Failure {
        Failure::new(libc::EPERM, format!("only scratch mounts have {what}"))
    }

    /// This failure as an error of `close` or `fsync`: `EIO`, unless the errno tells of lost data and its cause. Programs take
    /// `EINVAL` and `EOPNOTSUPP` for a file system that needs no `fsync`, and go on.
    #[must_use]
    pub fn of_saving(self) -> Failure {
        let telling = [
            Code::PermissionDenied,
            Code::ReadOnly,
            Code::NoSpace,
            Code::QuotaExceeded,
            Code::Stale,
            Code::TooLarge,
        ];
        if telling.map(Code::errno).contains(&self.errno) {
            return self;
        }
        Failure::of(Code::Internal, self.message)
    }

    /// This failure as an error of an `open` for writing. `EAGAIN` would mean that it has not waited.
    #[must_use]
    pub fn of_opening(self) -> Failure {
        if self.errno != libc::EAGAIN {
            return self;
        }
        Failure::of(Code::Internal, self.message)
    }

    /// This failure as an error of `read`. After `EAGAIN`, Python returns what it has so far as if that were the whole file.
    #[must_use]
    pub fn of_reading(self) -> Failure {
        if self.errno != libc::EAGAIN {
            return self;
        }
        Failure::new(libc::ETIMEDOUT, self.message)
    }

    /// A failure of a kind.
    pub fn of(code: Code, message: impl Into<String>) -> Failure {
        Failure {
            errno: code.errno(),
            message: message.into(),
        }
    }
}

impl From<forebay_client::Error> for Failure {
    fn from(error: forebay_client::Error) -> Failure {
        Failure {
            errno: error.code.errno(),
            message: error.message,
        }
    }
}

/// For a node that leads nowhere any more. The kernel looks the path up again.
pub(super) fn stale(node: Ino) -> Failure {
    let text = format!("the file with inode {node} was replaced or removed");
    Failure::of(Code::Stale, text)
}

/// A name that a request contains.
pub(super) fn name_of(name: &[u8]) -> Result<Name> {
    Name::new(name.to_vec()).map_err(|error| match error {
        NameError::TooLong => Failure::new(Failure::NAME_TOO_LONG, "name is longer than 255 bytes"),
        error => Failure::of(Code::NotFound, error.to_string()),
    })
}

/// The result of a request.
pub type Result<T> = std::result::Result<T, Failure>;
