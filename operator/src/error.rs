//! Errors of reconciliation.

use crate::plan::reason::Reason;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A request to the API server failed.
    #[error("{what}: {}", summary(source))]
    Api {
        what: String,
        source: Box<kube::Error>,
    },
    /// An object with the required name belongs to somebody else.
    #[error("{0} already exists and does not belong to Forebay: rename or delete it")]
    NameInUse(String),
    /// The webhook cannot be served.
    #[error("cannot serve the webhook: {0}")]
    Webhook(String),
    /// There is no authority for certificates.
    #[error("no certificate authority: {0}")]
    Authority(String),
    /// Credentials cannot be encrypted.
    #[error(transparent)]
    Seal(#[from] forebay_seal::SealError),
    /// A call to the masters.
    #[error(transparent)]
    Call(#[from] forebay_client::Error),
}

pub(crate) type Result<T> = std::result::Result<T, Error>;

impl Error {
    /// A failed request.
    pub(crate) fn api(what: impl Into<String>) -> impl FnOnce(kube::Error) -> Error {
        let what = what.into();
        move |source| Error::Api {
            what,
            source: Box::new(source),
        }
    }

    /// For conditions, events and metrics.
    pub(crate) fn reason(&self) -> Reason {
        match self {
            Error::Api { source, .. } => match &**source {
                kube::Error::Api(status) if status.code == 403 => Reason::Forbidden,
                kube::Error::Api(status) if status.code == 422 => Reason::Rejected,
                _ => Reason::ApiServerFailed,
            },
            Error::NameInUse(_) => Reason::NameInUse,
            Error::Webhook(_) => Reason::WebhookFailed,
            Error::Authority(_) => Reason::SecretUnreadable,
            Error::Seal(_) => Reason::SealFailed,
            Error::Call(error) => crate::plan::dataset::mount::reason(error.code),
        }
    }

    /// Whether a retry is pointless until somebody changes something.
    pub(crate) fn is_refusal(&self) -> bool {
        match self {
            Error::Api { source, .. } => {
                matches!(&**source, kube::Error::Api(s) if matches!(s.code, 400 | 403 | 405 | 422))
            }
            Error::NameInUse(_) | Error::Seal(_) => true,
            Error::Webhook(_) | Error::Authority(_) | Error::Call(_) => false,
        }
    }
}

impl Error {
    /// Whether the API server has refused an object because of this field.
    pub(crate) fn rejects(&self, field: &str) -> bool {
        self.reason() == Reason::Rejected && self.to_string().contains(field)
    }

    /// Whether an object could not be created because its namespace is being deleted.
    pub(crate) fn is_namespace_ending(&self) -> bool {
        let Error::Api { source, .. } = self else {
            return false;
        };
        let kube::Error::Api(status) = &**source else {
            return false;
        };
        let causes = status.details.iter().flat_map(|details| &details.causes);
        let mut reasons = causes.map(|cause| cause.reason.as_str());
        reasons.any(|reason| reason == "NamespaceTerminating")
    }
}

/// The message of the API server, or of the client library.
fn summary(error: &kube::Error) -> String {
    match error {
        kube::Error::Api(status) => status.message.clone(),
        other => other.to_string(),
    }
}

/// Whether a request failed because the object does not exist.
pub(crate) fn is_missing(error: &kube::Error) -> bool {
    has_code(error, 404)
}

/// Whether a request failed with an HTTP status code.
pub(crate) fn has_code(error: &kube::Error, code: u16) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == code)
}
