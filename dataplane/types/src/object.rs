//! What an object has besides its bytes, by the names that S3 gives it.

use crate::Fingerprint;
use std::collections::BTreeMap;

/// Content headers, user metadata, encryption and tags. The names are in lower case.
pub type Headers = BTreeMap<String, String>;

/// Headers that a store sends to readers as they were given.
pub const CONTENT: [&str; 6] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
];
/// What the names of user metadata start with.
pub const METADATA: &str = "x-amz-meta-";
/// Metadata in which rclone, s3fs, s3cmd and gsutil record the time or checksum of the bytes. It would be wrong for others.
pub const OF_BYTES: [&str; 4] = [
    "mtime",
    "md5chksum",
    "s3cmd-attrs",
    "goog-reserved-file-mtime",
];
/// The kind of encryption, its key, and whether the bucket has a key of its own.
pub const ENCRYPTION: [&str; 3] = [
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-bucket-key-enabled",
];
/// The tags, in the form of a query string.
pub const TAGGING: &str = "x-amz-tagging";

/// Whether it is a content header or user metadata.
pub fn is_content(name: &str) -> bool {
    CONTENT.contains(&name)
        || name
            .strip_prefix(METADATA)
            .is_some_and(|key| !key.is_empty())
}

pub fn is_encryption(name: &str) -> bool {
    ENCRYPTION.contains(&name)
}

pub fn is_of_bytes(name: &str) -> bool {
    name.strip_prefix(METADATA)
        .is_some_and(|key| OF_BYTES.contains(&key))
}

/// What a store says of an object or part that it has taken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    /// A part has only an ETag, without quotes.
    pub content: Fingerprint,
    /// Clients take an ETag for an MD5, unless these headers name a key.
    pub encryption: Headers,
}

impl Receipt {
    /// Of a part in a store that does not encrypt.
    pub fn of_part(etag: String) -> Receipt {
        Fingerprint {
            etag,
            ..Fingerprint::default()
        }
        .into()
    }
}

impl From<Fingerprint> for Receipt {
    fn from(content: Fingerprint) -> Receipt {
        Receipt {
            content,
            encryption: Headers::new(),
        }
    }
}

/// Headers in little memory: a line `name:value` for each.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Packed(Box<str>);

impl Packed {
    /// Leaves out what no response could have.
    pub fn new(headers: &Headers) -> Packed {
        let valid = headers
            .iter()
            .filter(|(name, value)| !name.contains([':', '\n']) && !value.contains('\n'));
        Packed(
            valid
                .flat_map(|(name, value)| [name, ":", value, "\n"])
                .collect(),
        )
    }

    pub fn headers(&self) -> Headers {
        let lines = self.0.split('\n').filter_map(|line| line.split_once(':'));
        lines
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect()
    }

    pub fn bytes(&self) -> usize {
        self.0.len()
    }
}
