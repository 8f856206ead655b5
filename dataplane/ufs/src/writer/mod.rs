//! The interface for changes to an under store.

mod capabilities;
mod object;
mod upload;

pub use capabilities::{Capabilities, Limits, Relation};
pub use object::{
    Content, CopySource, Deletion, LargePart, Leftovers, NewObject, Precondition, PropertiesFrom,
    Property,
};
pub use upload::{Checksum, Completed, ListedPart, ListedUpload, Part, PartContent, Upload};
pub(crate) use upload::{MAX_LISTED, too_many_uploads};

use crate::{
    description::Description,
    error::{Error, Result},
    under_store::UnderStore,
};
use async_trait::async_trait;
use forebay_types::{Access, AccessChange, Code, Fingerprint, object::Receipt};

/// Largest object that Forebay stores with one request, and usual size of the parts of larger ones, in bytes.
pub const PART_SIZE: u64 = 16 << 20;

/// How the keys start that [`StoreWriter::enforces_conditions`] creates.
pub const PROBE_PREFIX: &str = ".forebay-probe-";

/// What a store reports after [`StoreWriter::change_access`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangedAccess {
    /// As in [`Object::access`](crate::Object::access).
    pub access: Option<Access>,
    /// The version that the unchanged content of a file has now. `None`: it is the expected one.
    pub version: Option<Fingerprint>,
}

/// A directory that a program asks for.
#[derive(Clone, Copy)]
pub struct NewDirectory<'a> {
    pub access: Access,
    /// Equal in each attempt of the call; see [`NewObject::mark`].
    pub mark: Option<&'a str>,
    /// An earlier attempt may have made it. A file system keeps no marks, and assumes that.
    pub is_repeated: bool,
}

/// Changes to an under store. Keys are relative to the URI of its mount.
///
/// An error with a transient code may mean that the change was made although its response was lost.
/// Readers of the store see an object in its old or its new version, never a part of it. Some stores cannot
/// compare and change an object at once: a change that another client makes at the same moment may be lost.
/// What a store cannot do fails with [`Code::Unsupported`].
#[async_trait]
pub trait StoreWriter: Send + Sync {
    fn capabilities(&self) -> Capabilities;

    /// What an object is to this store. Sends no request.
    fn relation(&self, object: &Description) -> Relation;

    /// Fails for a key that the store would refuse or rewrite. Sends no request.
    fn check_key(&self, _key: &[u8]) -> Result<()> {
        Ok(())
    }

    /// Whether the store itself refuses an upload whose condition does not hold. Where only an attempt can show that,
    /// this creates and deletes a small object.
    async fn enforces_conditions(&self) -> Result<bool>;

    /// Stores an object with one request.
    async fn put(&self, object: NewObject<'_>) -> Result<Receipt>;

    /// Starts the upload of a larger object. It occupies space until it is completed or aborted.
    async fn create_upload(&self, key: &[u8], properties: PropertiesFrom<'_>) -> Result<Upload>;

    /// Stores the part with this number, counted from 1. Parts may be stored in any order and at the same time. Unless the
    /// upload is that of a client, none is empty, and all but the last have the [size](Limits::part_size) for their object.
    async fn upload_part(
        &self,
        upload: &Upload,
        number: u32,
        content: PartContent<'_>,
    ) -> Result<Part>;

    /// Makes an object of the parts, in their order. [`Code::NotFound`]: the store has no such upload.
    ///
    /// For an upload that is known only by its ID, the result is what the store has under the key afterwards.
    async fn complete_upload(
        &self,
        upload: &Upload,
        parts: &[Part],
        condition: Option<&Precondition>,
    ) -> Result<Completed>;

    /// Deletes the parts of an upload, which Azure does by itself within a week. Returns `false` if the store says that
    /// there is no such upload.
    async fn abort_upload(&self, upload: &Upload) -> Result<bool>;

    /// The parts of an upload, by number. [`Code::NotFound`]: there is no such upload.
    async fn list_parts(&self, _upload: &Upload) -> Result<Vec<ListedPart>> {
        Err(unable("list the parts of an upload"))
    }

    /// The incomplete uploads whose keys start with `prefix`. [`Code::TooLarge`] beyond 10,000.
    async fn list_uploads(&self, _prefix: &[u8]) -> Result<Vec<ListedUpload>> {
        Err(unable("list uploads"))
    }

    /// Copies the version `expected` of an object, with its properties, if it has at most [`Capabilities::max_copy`] bytes.
    async fn copy(
        &self,
        from: CopySource<'_>,
        expected: &Fingerprint,
        to: &[u8],
    ) -> Result<Receipt>;

    /// Moves the version `expected` of an object within the store, with the errors of [`StoreWriter::copy`].
    /// Where the store can only copy, readers see both objects for a moment.
    async fn rename(
        &self,
        from: &[u8],
        expected: &Fingerprint,
        to: &[u8],
        condition: &Precondition,
    ) -> Result<Fingerprint> {
        let copy = self
            .copy(CopySource::Key(from, condition), expected, to)
            .await?;
        delete_original(self, from, expected).await?;
        Ok(copy.content)
    }

    /// Deletes an object. Succeeds if there is none, and fails with [`Code::Stale`] if another version stays.
    async fn delete(&self, key: &[u8], deletion: Deletion<'_>) -> Result<()>;

    async fn set_property(&self, key: &[u8], property: Property<'_>) -> Result<()>;

    /// Changes the mode and owner of the `expected` version of a file, or without one of the directory whose prefix is
    /// `key`. Fails if others could still read what the mode forbids them to.
    async fn change_access(
        &self,
        _key: &[u8],
        _expected: Option<&Fingerprint>,
        _change: AccessChange,
    ) -> Result<ChangedAccess> {
        Ok(ChangedAccess::default())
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

    /// [`StoreWriter::create_directory`] with a mode and owner, for a program. Returns whether its call has made the
    /// directory. One that exists keeps its mode and owner.
    async fn create_directory_as(&self, prefix: &[u8], new: NewDirectory<'_>) -> Result<bool> {
        let marker = NewObject {
            mark: new.mark,
            ..NewObject::new(prefix, bytes::Bytes::new(), &Precondition::Absent)
        };
        match self.put(marker).await {
            Err(error) if error.code == Code::Stale => Ok(false),
            stored => stored.map(|_| true),
        }
    }

    /// Removes an empty directory. Succeeds if it does not exist.
    async fn remove_directory(&self, prefix: &[u8], leftovers: Leftovers) -> Result<()>;
}

/// Fails with [`Code::ReadOnly`] if the store can only be read.
pub fn writer_of(store: &dyn UnderStore) -> Result<&dyn StoreWriter> {
    let none = || Error::new(Code::ReadOnly, "the under store can only be read");
    store.writer().ok_or_else(none)
}

/// The writer for the request of a gateway's client. Fails if the store can only be read, or serves no gateways.
pub fn writer_for_gateway(store: &dyn UnderStore) -> Result<&dyn StoreWriter> {
    let writer = writer_of(store)?;
    if writer.capabilities().serves_gateways {
        return Ok(writer);
    }
    let text = "the store takes no objects from a gateway";
    Err(Error::new(Code::Unsupported, text))
}

/// Ends a rename by a copy. What another client has stored there since the copy is a new object, and stays.
pub(crate) async fn delete_original(
    writer: &(impl StoreWriter + ?Sized),
    key: &[u8],
    version: &Fingerprint,
) -> Result<()> {
    match writer.delete(key, Deletion::Only(version)).await {
        Err(error) if error.code != Code::Stale => Err(error),
        _ => Ok(()),
    }
}

pub(crate) fn unable(what: &str) -> Error {
    Error::new(Code::Unsupported, format!("the store cannot {what}"))
}
