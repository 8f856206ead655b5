//! Uploads in parts. Parts are counted from 1, as in S3.

use super::{Content, unable};
use crate::{
    description::Description,
    error::{Error, Result},
};
use bytes::Bytes;
use forebay_types::{
    AccessChange, Code, Fingerprint,
    object::{Headers, Receipt},
};
use std::ops::Range;

/// Most parts or uploads of a listing.
pub(crate) const MAX_LISTED: usize = 10_000;

/// An upload that is not complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upload {
    /// The key of the object.
    pub key: Bytes,
    /// The upload ID of the store.
    pub id: String,
    /// What the object will be recognized by. Only the process that has started the upload knows it.
    pub mark: Option<String>,
    /// The object that it is a copy of.
    pub original: Option<Box<Description>>,
    /// What protects its parts. S3 demands the same for all of them, and that the start of the upload names a CRC.
    pub checksum: Checksum,
    /// As in a [`NewObject`](super::NewObject). It can be set until the upload is completed.
    pub access: AccessChange,
}

/// What protects the body of a request to an object store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksum {
    Md5,
    /// CRC32C in a header.
    Header,
    /// Also in a trailer, so that a stream is read once.
    Trailer,
}

impl Upload {
    /// An upload that any process may have started.
    pub fn with_id(key: &[u8], id: &str) -> Upload {
        Upload {
            key: Bytes::copy_from_slice(key),
            id: id.to_owned(),
            mark: None,
            original: None,
            checksum: Checksum::Md5,
            access: AccessChange::default(),
        }
    }
}

/// Where the bytes of a part come from.
pub enum PartContent<'a> {
    Sent(Content<'a>),
    /// Bytes from a caller that reads the object back. They are sent without a checksum, unless the store demands one.
    Unchecked(Bytes),
    /// The store copies them. Some stores do not compare the version, so the caller checks it afterwards.
    Copied {
        /// `None`: the object that the upload is going to replace.
        original: Option<&'a Description>,
        version: &'a Fingerprint,
        range: Range<u64>,
    },
}

impl From<Bytes> for PartContent<'_> {
    fn from(bytes: Bytes) -> Self {
        PartContent::Sent(Content::Whole(bytes))
    }
}

impl<'a> PartContent<'a> {
    /// For a store that cannot copy parts.
    pub(crate) fn sent(self) -> Result<Content<'a>> {
        match self {
            PartContent::Sent(content) => Ok(content),
            PartContent::Unchecked(bytes) => Ok(Content::Whole(bytes)),
            PartContent::Copied { .. } => Err(unable("copy parts")),
        }
    }
}

/// A part that the store has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    pub number: u32,
    /// Without quotes.
    pub etag: String,
    /// As in a [`Receipt`].
    pub encryption: Headers,
    /// Its CRC32C in Base64, if the completion has to repeat that.
    pub crc: Option<String>,
}

impl Part {
    pub fn new(number: u32, etag: &str) -> Part {
        let unquoted = etag.strip_prefix('"').and_then(|it| it.strip_suffix('"'));
        Part {
            number,
            etag: unquoted.unwrap_or(etag).to_owned(),
            encryption: Headers::new(),
            crc: None,
        }
    }
}

impl From<Part> for Receipt {
    fn from(part: Part) -> Receipt {
        Receipt {
            encryption: part.encryption,
            ..Receipt::of_part(part.etag)
        }
    }
}

/// The object of a completed upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Completed {
    pub version: Fingerprint,
    /// For an upload that was known by its ID: its content headers, metadata and encryption.
    pub headers: Headers,
}

impl From<Fingerprint> for Completed {
    fn from(version: Fingerprint) -> Completed {
        Completed {
            version,
            headers: Headers::new(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListedPart {
    pub number: u32,
    /// Without quotes.
    pub etag: String,
    pub size: u64,
    pub mtime_ns: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListedUpload {
    pub key: Bytes,
    pub id: String,
    pub started_ns: i64,
}

pub(crate) fn too_many_uploads() -> Error {
    let text = format!("more than {MAX_LISTED} uploads are incomplete: use a longer prefix");
    Error::new(Code::TooLarge, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_weak_etag_stays_whole() {
        let etags = ["x", r#""x""#, r#"W/"x""#].map(|etag| Part::new(1, etag).etag);
        assert_eq!(etags, ["x", "x", r#"W/"x""#]);
    }
}
