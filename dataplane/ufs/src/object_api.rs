//! Changes to an under store as the clients of an object store ask for them.
//!
//! Unlike with a [`StoreWriter`](crate::StoreWriter), an object keeps nothing of the one that it replaces, a condition is
//! optional, and the caller chooses numbers and sizes of parts. An upload is known by its ID alone, so any process can
//! continue it.

use crate::{
    description::Description,
    error::Result,
    writer::{LargePart, Precondition},
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{Fingerprint, object::Receipt};
use std::ops::Range;

/// Most parts or uploads of a listing.
pub(crate) const MAX_LISTED: usize = 10_000;

pub use forebay_types::object::Headers;

/// The bytes of an object or a part.
#[derive(Clone, Copy)]
pub enum Content<'a> {
    Whole(&'a Bytes),
    Large(&'a dyn LargePart),
}

impl Content<'_> {
    pub(crate) fn length(self) -> u64 {
        match self {
            Content::Whole(bytes) => bytes.len() as u64,
            Content::Large(part) => part.length(),
        }
    }
}

/// An object to store.
#[derive(Clone, Copy)]
pub struct NewObject<'a> {
    pub key: &'a [u8],
    pub content: Content<'a>,
    pub headers: &'a Headers,
    /// `None`: it replaces whatever is there.
    pub condition: Option<&'a Precondition>,
    /// Letters and digits. If the object that is there has this mark, the condition counts as met. Directories keep no
    /// marks.
    pub mark: &'a str,
    /// The object that it is a copy of, and whose encryption and class it keeps.
    pub original: Option<&'a Description>,
}

/// An upload in parts.
#[derive(Clone, Copy, Debug)]
pub struct UploadId<'a> {
    pub key: &'a [u8],
    pub id: &'a str,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListedPart {
    /// From 1.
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

/// See the [module](self). Calls about an upload fail with [`forebay_types::Code::NotFound`] if there is none.
#[async_trait]
pub trait ObjectApi: Send + Sync {
    /// Stores an object with one request.
    async fn put_object(&self, object: NewObject<'_>) -> Result<Receipt>;

    /// Whether [`ObjectApi::copy_object`] is worth an attempt.
    fn copies(&self, _original: &Description) -> bool {
        false
    }

    /// Whether a key is known to lead to this object, which may be that of another mount.
    fn leads_to(&self, _key: &[u8], _object: &Description) -> bool {
        false
    }

    /// Has the store copy a version of an object, over whatever has the key. `Unsupported`: the bytes have to be sent.
    async fn copy_object(
        &self,
        _original: (&Description, &Fingerprint),
        _key: &[u8],
        _headers: &Headers,
    ) -> Result<Receipt> {
        Err(unable("copy this object"))
    }

    /// The same from a range to a part.
    async fn copy_to_part(
        &self,
        _original: (&Description, &Fingerprint),
        _range: Range<u64>,
        _part: (UploadId<'_>, u32),
    ) -> Result<Receipt> {
        Err(unable("copy parts"))
    }

    /// Whether objects have tags. Otherwise those of a new object are ignored.
    fn has_tags(&self) -> bool {
        false
    }

    /// Replaces the tags of an object by those of a query string.
    async fn set_tags(&self, _key: &[u8], _tags: &str) -> Result<()> {
        Err(unable("keep tags"))
    }

    /// Returns the ID of a new upload.
    async fn start_parts(&self, key: &[u8], headers: &Headers) -> Result<String>;

    /// Stores the part with this number, counted from 1.
    async fn put_part(
        &self,
        upload: UploadId<'_>,
        number: u32,
        content: Content<'_>,
    ) -> Result<Receipt>;

    /// Makes an object of the parts with these numbers and ETags. Returns what the store has under the key afterwards.
    async fn join_parts(
        &self,
        upload: UploadId<'_>,
        parts: &[(u32, String)],
        condition: Option<&Precondition>,
    ) -> Result<(Fingerprint, Headers)>;

    async fn drop_parts(&self, upload: UploadId<'_>) -> Result<()>;

    /// By number.
    async fn list_parts(&self, upload: UploadId<'_>) -> Result<Vec<ListedPart>>;

    /// The incomplete uploads whose keys start with `prefix`. [`forebay_types::Code::TooLarge`] beyond 10,000.
    async fn list_uploads(&self, prefix: &[u8]) -> Result<Vec<ListedUpload>>;

    /// Removes a directory that was found empty, with its marker. An upload into it may be under way.
    async fn prune(&self, prefix: &[u8]) -> Result<()>;
}

pub(crate) fn too_many_uploads() -> crate::Error {
    let text = format!("more than {MAX_LISTED} uploads are incomplete: use a longer prefix");
    crate::Error::new(forebay_types::Code::TooLarge, text)
}

pub(crate) fn unable(what: &str) -> crate::Error {
    crate::Error::new(
        forebay_types::Code::Unsupported,
        format!("the store cannot {what}"),
    )
}
