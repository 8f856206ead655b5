//! Errors of under stores.

use forebay_types::Code;
use std::sync::Arc;

/// A failed call to an under store.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The kind of failure.
    pub code: Code,
    /// What failed and on which object, in one line without credentials.
    pub message: String,
    /// The cause, if a library returned one.
    #[source]
    pub source: Option<Arc<dyn std::error::Error + Send + Sync>>,
    /// The store itself has refused these credentials: it is no expiry, clock skew or failure of a token service.
    pub is_denial: bool,
}

impl Error {
    /// An error with the library's error that caused it.
    pub fn caused(
        code: Code,
        message: impl Into<String>,
        source: impl std::error::Error + Send + Sync + 'static,
    ) -> Error {
        Error {
            code,
            message: message.into(),
            source: Some(Arc::new(source)),
            is_denial: false,
        }
    }

    /// An error without a further cause.
    pub fn new(code: Code, message: impl Into<String>) -> Error {
        Error {
            code,
            message: message.into(),
            source: None,
            is_denial: false,
        }
    }

    /// The kind of failure.
    pub fn code(&self) -> Code {
        self.code
    }

    /// Turns a missing store into `Unavailable`, for requests about keys, where `NotFound` would mean that a key is
    /// missing.
    pub(crate) fn into_unavailable(self) -> Error {
        match self.code {
            Code::NotFound | Code::NotDirectory => Error {
                code: Code::Unavailable,
                ..self
            },
            _ => self,
        }
    }
}

/// The result of an under-store call.
pub type Result<T, E = Error> = std::result::Result<T, E>;
