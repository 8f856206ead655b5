//! The interface for changes to an under store.

use crate::error::{Error, Result};
use async_trait::async_trait;
use bytes::Bytes;
use forebay_types::{Code, Fingerprint};

/// Largest object that is stored by one request, and size of the parts of larger ones, in bytes.
pub const PART_SIZE: u64 = 16 << 20;

/// What must be under a key for a change to be made; otherwise it fails with [`Code::Stale`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// No object.
    Absent,
    /// The object with this fingerprint.
    Version(Fingerprint),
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
}

/// An uploaded part, as the store identifies it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part(pub String);

/// Changes to an under store. Keys are relative to the URI of its mount.
///
/// An error with a transient code may mean that the change was made although its response was lost.
/// Readers of the store see an object in its old or its new version, never a part of it. Some stores cannot
/// compare and change an object at once: a change that another client makes at the same moment may be lost.
#[async_trait]
pub trait StoreWriter: Send + Sync {
    /// Stores an object of at most [`PART_SIZE`] bytes.
    async fn put(
        &self,
        key: &[u8],
        content: Bytes,
        condition: &Precondition,
    ) -> Result<Fingerprint>;

    /// Starts the upload of a larger object. It occupies space until it is completed or aborted.
    async fn create_upload(&self, key: &[u8]) -> Result<Upload>;

    /// Uploads the part with this number, counted from 0. Parts may be uploaded in any order and at the same
    /// time. All but the last have [`PART_SIZE`] bytes; none is empty.
    async fn upload_part(&self, upload: &Upload, number: u32, content: Bytes) -> Result<Part>;

    /// Completes the upload: the object consists of all parts, in their order.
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

    /// Moves the version `expected` of an object within the store, with the errors of [`StoreWriter::copy`].
    /// Where the store can only copy, readers see both objects for a moment.
    async fn rename(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let moved = self.copy(from, expected, to, condition).await?;
        match self.delete(from, expected).await {
            // What another client has stored there since the copy is a new object.
            Err(error) if error.code != Code::Stale => Err(error),
            _ => Ok(moved),
        }
    }

    /// Renames a directory with everything below, if the store can do that at once; `false` if not. Both names end in `/`;
    /// an empty directory is replaced.
    async fn rename_directory(&self, _from: &[u8], _to: &[u8]) -> Result<bool> {
        Ok(false)
    }

    /// Creates a directory, which stays although it is empty. `prefix` ends in `/`. Succeeds if it exists.
    async fn create_directory(&self, prefix: &[u8]) -> Result<()>;

    /// Removes an empty directory. Succeeds if it does not exist.
    async fn remove_directory(&self, prefix: &[u8]) -> Result<()>;
}
