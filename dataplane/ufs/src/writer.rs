//! The interface for changes to an under store.

use crate::{
    description::Description,
    error::{Error, Result},
    object_api::ObjectApi,
};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{Code, Fingerprint};
use futures::stream::BoxStream;
use std::ops::Range;

/// Largest object that is stored by one request, and usual size of the parts of larger ones, in bytes.
pub const PART_SIZE: u64 = 16 << 20;

/// How the keys start that [`StoreWriter::enforces_conditions`] creates.
pub const PROBE_PREFIX: &str = ".forebay-probe-";

/// How large objects can be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Most parts of an upload.
    pub parts: u64,
    /// Most bytes of an object.
    pub size: u64,
}

impl Limits {
    /// Of a store without any.
    pub const NONE: Limits = Limits {
        parts: u64::MAX,
        size: u64::MAX,
    };

    /// Bytes of the parts of an object: [`PART_SIZE`], or the least multiple of 1 MiB with which they are not too many.
    pub fn part_size(self, size: u64) -> Result<u64> {
        if size > self.size {
            let text = format!(
                "the file has {size} bytes, and the store takes at most {}: split it",
                self.size
            );
            return Err(Error::new(Code::TooLarge, text));
        }
        Ok(size
            .div_ceil(self.parts)
            .next_multiple_of(1 << 20)
            .max(PART_SIZE))
    }
}

/// A part that does not fit in memory.
pub trait LargePart: Sync {
    /// Its bytes in total.
    fn length(&self) -> u64;
    /// Reads it from its start, in pieces of at most [`PART_SIZE`] bytes.
    fn pieces(&self) -> BoxStream<'_, Result<Bytes>>;
}

/// What must be under a key for a change to be made; otherwise it fails with [`Code::Stale`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// No object.
    Absent,
    /// The object with this fingerprint.
    Version(Fingerprint),
}

impl From<Option<Fingerprint>> for Precondition {
    fn from(present: Option<Fingerprint>) -> Precondition {
        present.map_or(Precondition::Absent, Precondition::Version)
    }
}

/// A request that takes an object away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    Delete,
    Rename,
}

/// An upload in parts that is not complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upload {
    /// The key of the object.
    pub key: Bytes,
    /// The upload ID of the store.
    pub id: String,
    /// What the object will be recognized by.
    pub mark: String,
    /// The object that it is a copy of.
    pub original: Option<Box<Description>>,
}

/// An uploaded part, as the store identifies it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// From 0.
    pub number: u32,
    pub id: String,
}

/// Changes to an under store. Keys are relative to the URI of its mount.
///
/// An error with a transient code may mean that the change was made although its response was lost.
/// Readers of the store see an object in its old or its new version, never a part of it. Some stores cannot
/// compare and change an object at once: a change that another client makes at the same moment may be lost.
/// An object that is replaced or copied passes on its properties, such as content type, metadata and encryption.
#[async_trait]
pub trait StoreWriter: Send + Sync {
    /// How large objects can be.
    fn limits(&self) -> Limits {
        Limits::NONE
    }

    /// Most bytes that [`StoreWriter::copy`] takes.
    fn max_copy(&self) -> u64 {
        u64::MAX
    }

    /// Whether [`StoreWriter::copy_part`] is worth an attempt.
    fn copies_parts_of(&self, _original: &Description) -> bool {
        false
    }

    /// The same store for the clients of an S3 gateway.
    fn object_api(&self) -> Option<&dyn ObjectApi> {
        None
    }

    /// Fails for a key that the store would refuse or rewrite. Sends no request.
    fn check_key(&self, _key: &[u8]) -> Result<()> {
        Ok(())
    }

    /// Whether the store itself refuses an upload whose condition does not hold. Where only an attempt can show that,
    /// this creates and deletes a small object.
    async fn enforces_conditions(&self) -> Result<bool> {
        Ok(true)
    }

    /// The same for [`Precondition::Absent`] alone.
    async fn creates_exclusively(&self) -> Result<bool> {
        self.enforces_conditions().await
    }

    /// Whether the request is known to destroy no other version of its object, however late it arrives.
    fn spares_later_versions(&self, _request: Request) -> bool {
        false
    }

    /// Counts the changes that got no answer, and may still take effect.
    fn unanswered(&self) -> u64 {
        0
    }

    /// The properties of an object that its copy in this store would lack.
    fn drops(&self, original: &Description) -> Vec<&'static str> {
        original.dropped_by("", false)
    }

    /// Stores an object of at most [`PART_SIZE`] bytes.
    async fn put(
        &self,
        key: &[u8],
        content: Bytes,
        condition: &Precondition,
    ) -> Result<Fingerprint>;

    /// The same for a copy from another store, with its properties.
    async fn put_with(
        &self,
        key: &[u8],
        content: Bytes,
        _original: &Description,
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        self.put(key, content, condition).await
    }

    /// Starts the upload of a larger object. It occupies space until it is completed or aborted.
    async fn create_upload(&self, key: &[u8]) -> Result<Upload>;

    /// The same for a copy, as [`StoreWriter::put_with`].
    async fn create_upload_with(&self, key: &[u8], _original: &Description) -> Result<Upload> {
        self.create_upload(key).await
    }

    /// Uploads a part of an object for which [`Limits::part_size`] exceeds [`PART_SIZE`].
    async fn upload_large_part(
        &self,
        _upload: &Upload,
        _number: u32,
        _content: &dyn LargePart,
    ) -> Result<Part> {
        Err(Error::new(
            Code::Unsupported,
            "the store takes no large parts",
        ))
    }

    /// Uploads the part with this number, counted from 0. Parts may be uploaded in any order and at the same
    /// time. All but the last have [`PART_SIZE`] bytes; none is empty.
    async fn upload_part(&self, upload: &Upload, number: u32, content: Bytes) -> Result<Part>;

    /// The same for a caller that reads the object back: without a checksum, unless the store demands one.
    async fn upload_unchecked_part(
        &self,
        upload: &Upload,
        number: u32,
        content: Bytes,
    ) -> Result<Part> {
        self.upload_part(upload, number, content).await
    }

    /// Has the store fill a part, of at most [`StoreWriter::max_copy`] bytes, from a version of the upload's original.
    async fn copy_part(
        &self,
        _upload: &Upload,
        _number: u32,
        _version: &Fingerprint,
        _range: Range<u64>,
    ) -> Result<Part> {
        Err(Error::new(Code::Unsupported, "the store cannot copy parts"))
    }

    /// Has the store fill a part from the version of the object that the upload is going to replace.
    async fn reuse_part(
        &self,
        _upload: &Upload,
        _number: u32,
        _version: &Fingerprint,
        _range: Range<u64>,
    ) -> Result<Part> {
        Err(Error::new(Code::Unsupported, "the store cannot copy parts"))
    }

    /// Completes the upload: the object consists of all parts, in their order. [`Code::NotFound`]: the store has dropped
    /// the upload, and a new one may succeed.
    async fn complete_upload(
        &self,
        upload: &Upload,
        parts: &[Part],
        condition: &Precondition,
    ) -> Result<Fingerprint>;

    /// Deletes the parts of an upload, which Azure does by itself within a week. Succeeds if there is no such upload.
    async fn abort_upload(&self, upload: &Upload) -> Result<()>;

    /// Copies the version `expected` of an object within the store. Fails with [`Code::Unsupported`] if the
    /// store cannot copy that many bytes.
    async fn copy(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint>;

    /// The same for an object below `uri`, at the same service. [`Code::Unsupported`] unless it is in the same bucket.
    async fn import(
        &self,
        _uri: &str,
        _from: &[u8],
        _expected: &Fingerprint,
        _to: &[u8],
        _condition: &Precondition,
    ) -> Result<Fingerprint> {
        Err(Error::new(
            Code::Unsupported,
            "the store cannot copy from another mount",
        ))
    }

    /// Deletes the version `expected` of an object. Succeeds if there is no such object.
    async fn delete(&self, key: &[u8], expected: &Fingerprint) -> Result<()>;

    /// The same for a caller that would go on to delete any other version: that may happen at once, if it saves a request.
    async fn delete_any(&self, key: &[u8], expected: &Fingerprint) -> Result<()> {
        self.delete(key, expected).await
    }

    /// Moves the version `expected` of an object within the store, with the errors of [`StoreWriter::copy`].
    /// Where the store can only copy, readers see both objects for a moment.
    async fn rename(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let copy = self.copy(from, expected, to, condition).await?;
        delete_original(self, from, expected).await.map(|()| copy)
    }

    /// Fails with [`Code::Unsupported`] if a listing has shown an object below `prefix` that cannot be copied.
    async fn check_copyable(&self, _prefix: &[u8]) -> Result<()> {
        Ok(())
    }

    /// Renames a directory with everything below, if the store can do that at once; `false` if not. Both names end in `/`;
    /// an empty directory is replaced.
    async fn rename_directory(&self, _from: &[u8], _to: &[u8]) -> Result<bool> {
        Ok(false)
    }

    /// Creates a directory, which stays although it is empty. `prefix` ends in `/`. Succeeds if it exists.
    async fn create_directory(&self, prefix: &[u8]) -> Result<()>;

    /// Gives a directory of a file system the mode of its original.
    async fn copy_mode(&self, _key: &[u8], _original: &Description) -> Result<()> {
        Ok(())
    }

    /// Removes one of [`UnderStore::links`](crate::UnderStore::links), and nothing of what it leads to.
    async fn remove_link(&self, _key: &[u8]) -> Result<()> {
        Ok(())
    }

    /// Removes an empty directory. Succeeds if it does not exist.
    async fn remove_directory(&self, prefix: &[u8]) -> Result<()>;
}

/// Ends a rename by a copy. What another client has stored there since the copy is a new object, and stays.
pub(crate) async fn delete_original(
    writer: &(impl StoreWriter + ?Sized),
    key: &[u8],
    version: &Fingerprint,
) -> Result<()> {
    match writer.delete(key, version).await {
        Err(error) if error.code != Code::Stale => Err(error),
        _ => Ok(()),
    }
}
