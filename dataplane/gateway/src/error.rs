//! Forebay's errors as those of S3.

use forebay_client::Error;
use forebay_types::Code;
use http::StatusCode;
use s3s::{S3Error, S3ErrorCode};

/// An error whose code `s3s` does not know.
pub(crate) fn custom(
    code: &'static str,
    status: StatusCode,
    message: impl Into<String>,
) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), message.into());
    error.set_status_code(status);
    error
}

pub(crate) fn wrong_hash() -> S3Error {
    custom(
        "XAmzContentSHA256Mismatch",
        StatusCode::BAD_REQUEST,
        "the body does not have the hash in x-amz-content-sha256",
    )
}

/// A message without the address of the master that has passed it on.
fn for_client(message: String) -> String {
    match message.split_once(": ") {
        Some((call, rest)) if call.contains(" at ") && !call.contains('\'') => rest.to_owned(),
        _ => message,
    }
}

pub(crate) fn from(Error { code, message }: Error) -> S3Error {
    let message = for_client(message);
    let (code, remedy) = match code {
        Code::NotFound => (S3ErrorCode::NoSuchKey, ""),
        Code::NotDirectory | Code::IsDirectory | Code::AlreadyExists => (
            S3ErrorCode::InvalidRequest,
            ": a file and a directory cannot have the same name; use another key",
        ),
        Code::PermissionDenied | Code::ReadOnly => (S3ErrorCode::AccessDenied, ""),
        Code::QuotaExceeded => return custom("QuotaExceeded", StatusCode::FORBIDDEN, message),
        Code::NoSpace => {
            return custom(
                "InsufficientStorage",
                StatusCode::INSUFFICIENT_STORAGE,
                message,
            );
        }
        Code::Unseen => (S3ErrorCode::OperationAborted, ""),
        Code::Busy | Code::Renaming | Code::TooManyFiles => (S3ErrorCode::SlowDown, ""),
        Code::NotLeader
        | Code::Timeout
        | Code::Unavailable
        | Code::Unconfirmed
        | Code::UpgradePending
        | Code::Stale => (S3ErrorCode::ServiceUnavailable, ""),
        Code::Unsupported | Code::CrossMount => (S3ErrorCode::NotImplemented, ""),
        Code::InvalidArgument | Code::NotEmpty => (S3ErrorCode::InvalidRequest, ""),
        Code::TooLarge => (S3ErrorCode::EntityTooLarge, ""),
        Code::NameTooLong => (S3ErrorCode::KeyTooLongError, ""),
        Code::Corrupt | Code::Internal | Code::TooManyLinks | Code::Cancelled => {
            tracing::warn!(error = message, "a request has failed");
            (S3ErrorCode::InternalError, "")
        }
    };
    S3Error::with_message(code, message + remedy)
}

/// The S3 error for a failed change, where `Stale` means that its condition does not hold.
pub(crate) fn of_change(error: Error) -> S3Error {
    match error.code {
        Code::Stale => S3Error::with_message(
            S3ErrorCode::PreconditionFailed,
            "the condition of the request does not hold",
        ),
        _ => from(error),
    }
}

/// The S3 error for a failed request about a multipart upload.
pub(crate) fn of_upload(error: Error) -> S3Error {
    match error.code {
        Code::NotFound => S3Error::with_message(
            S3ErrorCode::NoSuchUpload,
            "there is no such upload: it may have been completed or aborted",
        ),
        _ => of_change(error),
    }
}
