//! What the errors of HDFS mean.

use crate::{
    error::Error,
    retry::{Failure, Retry},
};
use forebay_types::Code;
use hdfs_native::HdfsError;

/// `GSS_S_NO_CRED`: there is no ticket, and none can be had.
const NO_CREDENTIALS: u32 = 7 << 16;
/// `KRB5_KDC_UNREACH`: no Kerberos server responds, also after the retries of the library.
const KDC_UNREACHABLE: u32 = 2_529_639_068;
/// What the library says if it cannot load `libgssapi_krb5`.
const NO_GSSAPI: &str = "Failed to load libgssapi_krb";
/// What it says if the DataNodes do not confirm the last block of a file.
const NOT_COMPLETED: &str = "Failed to complete file in time";

/// The failure of `action`, such as `stat hdfs://namenode/file`.
pub(super) fn failure(action: &str, error: &HdfsError) -> Failure {
    let (code, retry) = match error {
        HdfsError::FileNotFound(_) => (Code::NotFound, Retry::Never),
        HdfsError::AlreadyExists(_) => (Code::AlreadyExists, Retry::Never),
        HdfsError::OperationFailed(text) if text == NOT_COMPLETED => {
            (Code::Unavailable, Retry::Backoff)
        }
        HdfsError::RPCError(class, message) | HdfsError::FatalRPCError(class, message) => {
            of_exception(class, message)
        }
        HdfsError::GSSAPIError(_, KDC_UNREACHABLE, _) => (Code::Unavailable, Retry::Never),
        HdfsError::PermissionDenied(_)
        | HdfsError::SASLError(_)
        | HdfsError::GSSAPIError(..)
        | HdfsError::NoSASLMechanism => (Code::PermissionDenied, Retry::Never),
        HdfsError::IOError(_)
        | HdfsError::DataTransferError(_)
        | HdfsError::ChecksumError
        | HdfsError::BlocksNotFound(_) => (Code::Unavailable, Retry::Backoff),
        HdfsError::UnsupportedFeature(_) | HdfsError::UnsupportedErasureCodingPolicy(_) => {
            (Code::Unsupported, Retry::Never)
        }
        HdfsError::OperationFailed(text) if text == NO_GSSAPI => (Code::Unsupported, Retry::Never),
        _ => (Code::Internal, Retry::Never),
    };
    let is_denial = matches!(error, HdfsError::PermissionDenied(_));
    let error = Error {
        is_denial,
        ..Error::new(code, format!("cannot {action}: {}", reason(error)))
    };
    Failure { error, retry }
}

/// By the name of the Java class. Standby servers and those that are starting ask to be asked again.
fn of_exception(class: &str, message: &str) -> (Code, Retry) {
    match class.rsplit(['.', '$']).next().unwrap_or_default() {
        "FileNotFoundException" | "ParentNotDirectoryException" => (Code::NotFound, Retry::Never),
        "AccessControlException"
        | "AuthorizationException"
        | "InvalidToken"
        | "SaslException"
        | "GSSException" => (Code::PermissionDenied, Retry::Never),
        "DSQuotaExceededException"
        | "NSQuotaExceededException"
        | "QuotaByStorageTypeExceededException" => (Code::QuotaExceeded, Retry::Never),
        "MaxDirectoryItemsExceededException" => (Code::NoSpace, Retry::Never),
        "PathComponentTooLongException" => (Code::NameTooLong, Retry::Never),
        "PathIsNotEmptyDirectoryException" => (Code::NotEmpty, Retry::Never),
        // These have no class of their own.
        "IOException" if message.contains("directory is not empty") => {
            (Code::NotEmpty, Retry::Never)
        }
        "IOException" if message.contains("must both be directories") => {
            (Code::AlreadyExists, Retry::Never)
        }
        "IOException" if message.contains("datanode(s) running") => {
            (Code::Unavailable, Retry::Backoff)
        }
        "StandbyException"
        | "LeaseExpiredException"
        | "NotReplicatedYetException"
        | "RetriableException"
        | "ObserverRetryOnActiveException"
        | "SafeModeException"
        | "ServerNotRunningYetException" => (Code::Unavailable, Retry::Backoff),
        _ => (Code::Internal, Retry::Never),
    }
}

/// In one line: messages of Java go on with the stack.
fn reason(error: &HdfsError) -> String {
    let text = match error {
        HdfsError::AlreadyExists(message)
        | HdfsError::PermissionDenied(message)
        | HdfsError::RPCError(_, message)
        | HdfsError::FatalRPCError(_, message) => message.clone(),
        HdfsError::IOError(error) => error.to_string(),
        HdfsError::GSSAPIError(status, _, message) => of_kerberos(status.raw(), message),
        HdfsError::OperationFailed(text) if text == NO_GSSAPI => {
            "Kerberos needs libgssapi_krb5: install the package libgssapi-krb5-2 or krb5-libs"
                .to_owned()
        }
        other => other.to_string(),
    };
    text.lines().next().unwrap_or_default().trim().to_owned()
}

/// `message` is a general sentence and the cause, which is `Success` if there is nothing to add.
fn of_kerberos(status: u32, message: &str) -> String {
    let cause = match message.split_once(": ") {
        Some((sentence, "Success")) => sentence,
        Some((_, cause)) => cause,
        None => message,
    };
    if status == NO_CREDENTIALS || cause.contains("expired") {
        format!(
            "no valid Kerberos ticket ({cause}): run kinit, or set KRB5_CLIENT_KTNAME to a keytab"
        )
    } else {
        format!("Kerberos failed: {cause}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_become_one_line_with_a_code() {
        let denied = HdfsError::PermissionDenied(
            "Permission denied: user=ann, access=READ\n\tat org.apache…".to_owned(),
        );
        let Failure { error, retry } = failure("read hdfs://nn/x", &denied);
        assert_eq!((error.code, retry), (Code::PermissionDenied, Retry::Never));
        assert!(error.is_denial);
        assert_eq!(
            error.message,
            "cannot read hdfs://nn/x: Permission denied: user=ann, access=READ"
        );
        let class = "org.apache.hadoop.ipc.StandbyException".to_owned();
        let standby = failure("list", &HdfsError::FatalRPCError(class, String::new()));
        assert_eq!(standby.retry, Retry::Backoff);
    }

    #[test]
    fn without_a_ticket_the_message_says_how_to_get_one() {
        for (status, message, expected) in [
            (
                0x7_0000,
                "No credentials were supplied: No Kerberos credentials available (default cache: /tmp/cc)",
                "no valid Kerberos ticket (No Kerberos credentials available (default cache: /tmp/cc)): \
                 run kinit, or set KRB5_CLIENT_KTNAME to a keytab",
            ),
            (
                0xc_0000,
                "The referenced context has expired: Success",
                "no valid Kerberos ticket (The referenced context has expired): \
                 run kinit, or set KRB5_CLIENT_KTNAME to a keytab",
            ),
            (
                0xd_0000,
                "Unspecified GSS failure: Ticket expired",
                "no valid Kerberos ticket (Ticket expired): \
                 run kinit, or set KRB5_CLIENT_KTNAME to a keytab",
            ),
            (
                0xd_0000,
                "Unspecified GSS failure: Server not found in Kerberos database",
                "Kerberos failed: Server not found in Kerberos database",
            ),
        ] {
            assert_eq!(of_kerberos(status, message), expected);
        }
    }
}
