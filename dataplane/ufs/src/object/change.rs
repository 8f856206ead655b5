//! Changes to objects, and how the services differ in making them.

use super::{
    properties::{Properties, is_archive},
    request::Draft,
};
use crate::{
    error::Result,
    http::{client::Client, endpoint::Endpoint},
    writer::{LargePart, Limits, Part, Precondition, Upload},
};
use bytes::Bytes;
use forebay_types::{Code, Fingerprint};
use http::{HeaderMap, HeaderName, header::ETAG};
use std::{ops::Range, sync::Arc};

/// A change to an object. Each service has its own request for it.
#[derive(Clone, Copy)]
pub(crate) enum Change<'a> {
    /// Stores the whole object.
    Put {
        content: &'a Bytes,
        mark: &'a str,
        replaces: &'a Expected<'a>,
        properties: &'a HeaderMap,
    },
    /// Stores a whole object that does not fit in memory.
    PutLarge {
        content: &'a dyn LargePart,
        mark: &'a str,
        replaces: &'a Expected<'a>,
        properties: &'a HeaderMap,
    },
    /// Starts an upload in parts.
    CreateUpload {
        mark: &'a str,
        properties: &'a HeaderMap,
    },
    /// Uploads the part with this number, counted from 1.
    UploadPart {
        upload: &'a Upload,
        number: u32,
        content: &'a Bytes,
        has_checksum: bool,
    },
    /// Uploads a part that does not fit in memory.
    UploadLargePart {
        upload: &'a Upload,
        number: u32,
        content: &'a dyn LargePart,
    },
    /// Fills a part from another object.
    CopyPart {
        upload: &'a Upload,
        number: u32,
        from: &'a [u8],
        version: &'a Fingerprint,
        range: &'a Range<u64>,
    },
    /// Makes an object of all parts. It has properties if the service has no request that starts an upload.
    CompleteUpload {
        upload: &'a Upload,
        parts: &'a [Part],
        replaces: &'a Expected<'a>,
        properties: &'a HeaderMap,
    },
    /// Deletes the parts of an upload.
    AbortUpload { upload: &'a Upload },
    /// Copies another object with its metadata.
    Copy {
        from: &'a [u8],
        version: &'a Fingerprint,
        /// Its headers.
        source: &'a HeaderMap,
        replaces: &'a Expected<'a>,
        properties: &'a HeaderMap,
    },
    /// Renames a file or directory of a hierarchical namespace.
    Move {
        from: &'a [u8],
        version: &'a Fingerprint,
        replaces: &'a Expected<'a>,
    },
    /// Replaces the tags of an object by those of a query string.
    Tag { tags: &'a str },
    /// Deletes an object; `None`: in any version.
    Delete { version: Option<&'a Expected<'a>> },
}

impl<'a> Change<'a> {
    /// This upload or deletion with another expectation.
    pub(crate) fn replacing(mut self, expected: &'a Expected<'a>) -> Change<'a> {
        if let Change::Put { replaces, .. }
        | Change::PutLarge { replaces, .. }
        | Change::CompleteUpload { replaces, .. }
        | Change::Delete {
            version: Some(replaces),
        } = &mut self
        {
            *replaces = expected;
        }
        self
    }

    /// What must be under the key.
    pub(crate) fn expected(&self) -> Option<&Expected<'_>> {
        match self {
            Change::Put { replaces, .. }
            | Change::PutLarge { replaces, .. }
            | Change::CompleteUpload { replaces, .. }
            | Change::Copy { replaces, .. }
            | Change::Move { replaces, .. } => Some(replaces),
            Change::Delete { version } => *version,
            Change::CreateUpload { .. }
            | Change::UploadPart { .. }
            | Change::UploadLargePart { .. }
            | Change::CopyPart { .. }
            | Change::Tag { .. }
            | Change::AbortUpload { .. } => None,
        }
    }

    /// The headers that give the object its properties.
    pub(crate) fn properties(&self) -> Option<&HeaderMap> {
        match self {
            Change::Put { properties, .. }
            | Change::PutLarge { properties, .. }
            | Change::CreateUpload { properties, .. }
            | Change::CompleteUpload { properties, .. }
            | Change::Copy { properties, .. } => Some(properties),
            _ => None,
        }
    }
}

/// What must be under a key for a change to be made.
pub(crate) enum Expected<'a> {
    /// The store compares when it makes the change.
    Unchecked(&'a Precondition),
    /// It was compared before, or does not matter. Contains the headers of the object, if there is one.
    Checked(Option<HeaderMap>),
}

/// Why the version of an object matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Another object or a copy replaces it.
    Replace,
    /// An upload in parts replaces it.
    CompleteUpload,
    /// It is deleted.
    Delete,
}

/// How far the store is with a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CopyState {
    Pending,
    Done,
    Failed,
}

/// How a service keeps the tags of an object.
pub(crate) struct Tagging {
    /// The header that counts them, if the caller may read them, and the one that sets them.
    pub(crate) headers: [&'static str; 2],
    /// The parameter that requests them.
    pub(crate) query: (&'static str, &'static [u8]),
    /// Whether a copy has them by itself.
    pub(crate) is_copied: bool,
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

    /// Whether the store may know `x-amz-checksum-crc32c`.
    fn may_verify_crc(&self) -> bool {
        false
    }

    fn limits(&self) -> Limits;

    /// What to change in an absolute key that the service would refuse or rewrite, with the code of that.
    fn refuses_key(&self, key: &[u8]) -> Option<(Code, &'static str)>;

    fn properties(&self) -> &Properties;

    fn tagging(&self) -> Option<Tagging> {
        None
    }

    /// The headers with which a copy gets the metadata and the tags of its request, if it can.
    fn directives(&self) -> [Option<&'static str>; 2] {
        [None, None]
    }

    /// Whether the service has requests that start and abort uploads.
    fn has_uploads(&self) -> bool {
        true
    }

    /// The ID of an upload that no request has started.
    fn upload_id(&self, mark: &str, _properties: &HeaderMap) -> String {
        mark.to_owned()
    }

    /// The mark of an upload, if its ID has it.
    fn mark_of<'a>(&self, _upload: &'a str) -> Option<&'a str> {
        None
    }

    /// Whether a conflict of this change makes its upload useless.
    fn ends_upload(&self, change: &Change<'_>) -> bool {
        self.has_uploads() && matches!(change, Change::CompleteUpload { .. })
    }

    /// The client for a change that goes to another host than the others.
    fn client_for(&self, _change: &Change<'_>) -> Option<&Arc<Client>> {
        None
    }

    /// Whether the object with these headers can be moved.
    fn is_hierarchical(&self, _headers: &HeaderMap) -> bool {
        false
    }

    /// Whether the object with these headers has to be restored before it is read.
    fn is_archived(&self, headers: &HeaderMap) -> bool {
        self.properties().class(headers).is_some_and(is_archive)
    }

    /// The request that makes a change; `None`: the service does not need one.
    fn request(
        &self,
        endpoint: &Endpoint,
        key: &[u8],
        change: &Change<'_>,
    ) -> Result<Option<Draft>>;

    /// The ETag of a part, by the response to its upload.
    fn etag_of_part(&self, _upload: &Upload, _number: u32, response: &HeaderMap) -> Option<String> {
        Some(response.get(ETAG)?.to_str().ok()?.to_owned())
    }

    /// By the headers of a copy, or of the response to it.
    fn copy_state(&self, _headers: &HeaderMap) -> CopyState {
        CopyState::Done
    }
}

/// Longest key of all services.
pub(crate) const MAX_KEY: usize = 1024;
pub(crate) const TOO_LONG: (Code, &str) = (
    Code::NameTooLong,
    "its key is longer than the 1024 bytes that the store allows: use shorter names",
);
pub(crate) const NOT_TEXT: (Code, &str) = (
    Code::InvalidArgument,
    "the store takes only names in UTF-8: use another name",
);

/// How many times as long as usual the store may take to join parts: by default 5 minutes, and one more for 1,000 parts.
pub(crate) fn completion_patience(parts: &[Part]) -> u32 {
    20 + (parts.len() / 250) as u32
}
