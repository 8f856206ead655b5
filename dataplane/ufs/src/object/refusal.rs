//! The meaning of a refused request: an error code, an explanation for the user, and whether to try
//! again.

use super::xml::ErrorDocument;
use crate::retry::Retry;
use forebay_types::Code;
use http::{HeaderMap, StatusCode};

/// A kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    List,
    Stat,
    /// A read of an object that a listing has shown.
    Read,
    /// A change.
    Write,
}

impl Operation {
    pub(crate) fn verb(self) -> &'static str {
        match self {
            Operation::List => "list",
            Operation::Stat => "stat",
            Operation::Read => "read",
            Operation::Write => "write",
        }
    }
}

/// A response that is not a success.
pub(crate) struct Refusal<'a> {
    pub(crate) operation: Operation,
    /// The URI that was requested.
    pub(crate) uri: &'a str,
    pub(crate) status: StatusCode,
    pub(crate) headers: &'a HeaderMap,
    pub(crate) document: ErrorDocument,
    /// Whether the request named a version, or demanded that there is none.
    pub(crate) had_condition: bool,
}

/// What a refusal means.
pub(crate) type Explanation = (Code, Retry, String);

/// Maximum length of the server's message in ours, in characters.
const SERVER_MESSAGE: usize = 200;

impl Refusal<'_> {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The error code of the service. Responses to HEAD have it in a header, if at all.
    pub(crate) fn code(&self) -> &str {
        if self.document.code.is_empty() {
            self.header("x-ms-error-code").unwrap_or_default()
        } else {
            &self.document.code
        }
    }

    /// Whether it forbids the request for another reason than time. Expired tokens of Google and Azure get 401.
    pub(crate) fn is_denial(&self) -> bool {
        const CODES: [&str; 4] = [
            "ExpiredToken",
            "ExpiredTokenException",
            "TokenRefreshRequired",
            "RequestTimeTooSkewed",
        ];
        const AZURE_DETAILS: [&str; 3] = ["date header", "time frame", "expiry time"];
        let is_said = |words: &&str| self.document.detail.contains(words);
        self.status == StatusCode::FORBIDDEN
            && !CODES.contains(&self.code())
            && !AZURE_DETAILS.iter().any(is_said)
    }

    /// The server's own words, on one line.
    pub(crate) fn server_message(&self) -> String {
        let status = self.status.as_u16();
        let code = self.code();
        if code.is_empty() {
            return format!("the store returned {status}");
        }
        let first_line = self.document.message.lines().next().unwrap_or_default();
        let words: String = first_line.chars().take(SERVER_MESSAGE).collect();
        let code = code.escape_debug();
        if words.is_empty() {
            return format!("the store returned {status} {code}");
        }
        format!(
            "the store returned {status} {code} ({})",
            words.escape_debug()
        )
    }

    /// The meaning by its status. `permissions` are those that the operation requires.
    pub(crate) fn explain(&self, permissions: &str) -> Explanation {
        let said = || self.server_message();
        match (self.status.as_u16(), self.code()) {
            (408, _) => (Code::Timeout, Retry::Backoff, said()),
            (400, "BadDigest" | "InvalidDigest" | "Md5Mismatch" | "XAmzContentSHA256Mismatch") => {
                let why = format!(
                    "{}: the data was damaged on its way: check the network and proxies",
                    said()
                );
                (Code::Unavailable, Retry::Backoff, why)
            }
            (401 | 403, _) if self.operation == Operation::Write => {
                let why = format!("{}: the credentials need {permissions}", said());
                (Code::PermissionDenied, Retry::Never, why)
            }
            (401 | 403, _) => {
                let mut remedy = format!(
                    "{}: the credentials need {permissions}; for a public bucket, set the option anonymous=true",
                    said()
                );
                if self.operation == Operation::List {
                    remedy.push_str(
                        "; to open files by path without permission to list, listing=false",
                    );
                }
                (Code::PermissionDenied, Retry::Never, remedy)
            }
            (404, "NoSuchBucket" | "ContainerNotFound") if self.operation != Operation::Read => {
                let why = "no such bucket: check its name and the endpoint";
                (Code::NotFound, Retry::Never, why.to_owned())
            }
            // The error code proves it: a gateway without its backend answers 404, too.
            (404, "NoSuchKey" | "NoSuchVersion" | "BlobNotFound")
                if matches!(self.operation, Operation::Read | Operation::Write) =>
            {
                let why = "the object has been deleted";
                (Code::Stale, Retry::Never, why.to_owned())
            }
            (404, _) => match self.operation {
                Operation::Read => (Code::Unavailable, Retry::Backoff, said()),
                Operation::Write => (Code::NotFound, Retry::Never, said()),
                Operation::Stat => (Code::NotFound, Retry::Never, "no such object".to_owned()),
                Operation::List => {
                    let why = format!(
                        "{}: check that the endpoint is an object store, without the bucket in its path",
                        said()
                    );
                    (Code::NotFound, Retry::Never, why)
                }
            },
            (412, _) if !self.had_condition => (Code::PermissionDenied, Retry::Never, said()),
            (412, _) => {
                let why = "the object has changed";
                (Code::Stale, Retry::Never, why.to_owned())
            }
            (416, _) => {
                let why = "the object has been truncated";
                (Code::Stale, Retry::Never, why.to_owned())
            }
            (429 | 503, _) => (Code::Busy, Retry::SlowDown, said()),
            (405 | 501, _) => (Code::Unsupported, Retry::Never, said()),
            (409 | 500..=599, _) => (Code::Unavailable, Retry::Backoff, said()),
            (400..=499, _) => (Code::InvalidArgument, Retry::Never, said()),
            (status, _) => {
                let why = format!("unexpected status {status}");
                (Code::Unsupported, Retry::Never, why)
            }
        }
    }
}

/// For objects that were moved to an archive.
pub(crate) fn archived() -> Explanation {
    let why = "the object is archived: restore it first";
    (Code::Unsupported, Retry::Never, why.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::object::xml::error_document;

    #[test]
    fn expiry_and_clock_skew_are_no_denial() {
        for (status, code, detail, expected) in [
            (403, "AccessDenied", "", true),
            (403, "InvalidAccessKeyId", "", true),
            (
                403,
                "AuthenticationFailed",
                "Signature did not match.",
                true,
            ),
            (
                403,
                "AuthenticationFailed",
                "Request date header too old",
                false,
            ),
            (403, "RequestTimeTooSkewed", "", false),
            (403, "ExpiredToken", "", false),
            (401, "AuthenticationRequired", "", false),
        ] {
            let detail = format!("<AuthenticationErrorDetail>{detail}</AuthenticationErrorDetail>");
            let document = format!("<Error><Code>{code}</Code>{detail}</Error>");
            let refusal = Refusal {
                had_condition: true,
                operation: Operation::Read,
                uri: "s3://b/k",
                status: StatusCode::from_u16(status).unwrap(),
                headers: &HeaderMap::new(),
                document: error_document(document.as_bytes()),
            };
            assert_eq!(refusal.is_denial(), expected, "{document}");
        }
    }
}
