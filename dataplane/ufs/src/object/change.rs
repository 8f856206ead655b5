//! Changes to objects, and how the services differ in making them.

use super::request::Draft;
use crate::{
    error::Result,
    http::endpoint::Endpoint,
    writer::{Part, Precondition, Upload},
};
use bytes::Bytes;
use forebay_types::Fingerprint;
use http::{
    HeaderMap, HeaderName,
    header::{ETAG, HeaderValue},
};

/// A change to an object. Each service has its own request for it.
#[derive(Clone, Copy)]
pub(crate) enum Change<'a> {
    /// Stores the whole object.
    Put {
        content: &'a Bytes,
        mark: &'a str,
        replaces: &'a Expected<'a>,
    },
    /// Starts an upload in parts.
    CreateUpload { mark: &'a str },
    /// Uploads the part with this number, counted from 0.
    UploadPart {
        upload: &'a Upload,
        number: u32,
        content: &'a Bytes,
    },
    /// Makes an object of all parts.
    CompleteUpload {
        upload: &'a Upload,
        parts: &'a [Part],
        replaces: &'a Expected<'a>,
    },
    /// Deletes the parts of an upload.
    AbortUpload { upload: &'a Upload },
    /// Copies another object with its metadata.
    Copy {
        from: &'a [u8],
        version: &'a Fingerprint,
        source: &'a Expected<'a>,
        replaces: &'a Expected<'a>,
    },
    /// Deletes an object; `None`: in any version.
    Delete { version: Option<&'a Expected<'a>> },
}

impl<'a> Change<'a> {
    /// The same upload with another expectation.
    pub(crate) fn replacing(mut self, expected: &'a Expected<'a>) -> Change<'a> {
        if let Change::Put { replaces, .. } | Change::CompleteUpload { replaces, .. } = &mut self {
            *replaces = expected;
        }
        self
    }

    /// What must be under the key.
    pub(crate) fn expected(&self) -> Option<&Expected<'_>> {
        match self {
            Change::Put { replaces, .. }
            | Change::CompleteUpload { replaces, .. }
            | Change::Copy { replaces, .. } => Some(replaces),
            Change::Delete { version } => *version,
            Change::CreateUpload { .. }
            | Change::UploadPart { .. }
            | Change::AbortUpload { .. } => None,
        }
    }
}

/// What must be under a key for a change to be made.
pub(crate) enum Expected<'a> {
    /// The store compares when it makes the change.
    Unchecked(&'a Precondition),
    /// It was compared before. Contains the headers of the object, if there is one.
    Checked(Option<HeaderMap>),
}

/// Why the version of an object matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Another object or a copy replaces it.
    Replace,
    /// An upload in parts replaces it.
    CompleteUpload,
    /// It is copied.
    Copy,
    /// It is deleted.
    Delete,
}

/// How a service changes objects.
pub(crate) trait WriteProtocol: Send + Sync {
    /// The header that marks an object with the upload that made it. A copy has the mark of its source.
    fn mark(&self) -> HeaderName;

    /// The permissions that changes require, for messages.
    fn permissions(&self) -> &'static str;

    /// Maximum number of bytes that are copied with one request.
    fn max_copy(&self) -> u64;

    /// Whether the store compares versions when it makes the change. Otherwise they are compared before.
    fn compares(&self, purpose: Purpose, condition: &Precondition) -> bool;

    /// Whether the store may compare the versions of uploads although that is not certain.
    fn may_compare(&self) -> bool {
        false
    }

    /// Whether the store verifies a body by the signature of its request. Otherwise it gets a checksum.
    fn verifies_signed_body(&self) -> bool {
        false
    }

    /// The request that makes a change; `None`: the service does not need one.
    fn request(
        &self,
        endpoint: &Endpoint,
        key: &[u8],
        change: &Change<'_>,
    ) -> Result<Option<Draft>>;

    /// Identifies a part by the response to its upload.
    fn part(&self, _upload: &Upload, _number: u32, response: &HeaderMap) -> Option<Part> {
        let etag = response.get(ETAG).map(HeaderValue::to_str)?;
        Some(Part(etag.ok()?.to_owned()))
    }

    /// Whether the object with these headers is still being copied.
    fn is_copying(&self, _headers: &HeaderMap) -> bool {
        false
    }
}
