//! What callers say about the objects that they store, copy and delete.

use super::unable;
use crate::{description::Description, error::Result};
use bytes::Bytes;
use forebay_types::{AccessChange, Fingerprint, object::Headers};
use futures::stream::BoxStream;

/// What must be under a key for a change to be made; otherwise it fails with `Stale`.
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

/// An object or part that does not fit in memory.
pub trait LargePart: Sync {
    /// Its bytes in total.
    fn length(&self) -> u64;
    /// Reads it from its start, in pieces of at most [`PART_SIZE`](super::PART_SIZE) bytes.
    fn pieces(&self) -> BoxStream<'_, Result<Bytes>>;
}

/// The bytes of an object or a part.
#[derive(Clone)]
pub enum Content<'a> {
    Whole(Bytes),
    /// Only for stores that serve gateways, or that limit the number of parts.
    Large(&'a dyn LargePart),
}

impl Content<'_> {
    pub(crate) fn length(&self) -> u64 {
        match self {
            Content::Whole(bytes) => bytes.len() as u64,
            Content::Large(part) => part.length(),
        }
    }

    /// For a store that takes nothing else.
    pub fn whole(self) -> Result<Bytes> {
        match self {
            Content::Whole(bytes) => Ok(bytes),
            Content::Large(_) => Err(unable("take bytes that are read while they are sent")),
        }
    }
}

/// Where a new object gets its properties, such as content type, metadata and encryption.
#[derive(Clone, Copy)]
pub enum PropertiesFrom<'a> {
    /// The object that it replaces, if there is one.
    Replaced,
    /// The object that it is a copy of, which may be in another store.
    Original(&'a Description),
    /// The client of a gateway. A copy keeps the encryption and class of its original.
    Client {
        headers: &'a Headers,
        original: Option<&'a Description>,
    },
}

/// An object to store with one request.
#[derive(Clone)]
pub struct NewObject<'a> {
    pub key: &'a [u8],
    pub content: Content<'a>,
    /// `None`: it replaces whatever is there. Only for stores that serve gateways.
    pub condition: Option<&'a Precondition>,
    pub properties: PropertiesFrom<'a>,
    /// Letters and digits, for an upload that another process may have attempted. If the object that is there has this
    /// mark, the condition counts as met. Directories keep no marks.
    pub mark: Option<&'a str>,
    /// Takes precedence over `properties`. Only file systems keep it.
    pub access: AccessChange,
}

impl<'a> NewObject<'a> {
    /// The next content of a key.
    pub fn new(key: &'a [u8], content: Bytes, condition: &'a Precondition) -> NewObject<'a> {
        NewObject {
            key,
            content: Content::Whole(content),
            condition: Some(condition),
            properties: PropertiesFrom::Replaced,
            mark: None,
            access: AccessChange::default(),
        }
    }

    /// Gives the new object the properties of an original.
    #[must_use]
    pub fn copy_of(self, original: &'a Description) -> NewObject<'a> {
        NewObject {
            properties: PropertiesFrom::Original(original),
            ..self
        }
    }

    /// The condition, for a store that does not serve gateways.
    pub fn required_condition(&self) -> Result<&'a Precondition> {
        self.condition
            .ok_or_else(|| unable("store an object without a condition"))
    }
}

/// What a store copies, and what the copy may replace.
#[derive(Clone, Copy)]
pub enum CopySource<'a> {
    /// An object of this store.
    Key(&'a [u8], &'a Precondition),
    /// An object below another URI at the same service. It has to be in the same bucket.
    Mount {
        uri: &'a str,
        key: &'a [u8],
        condition: &'a Precondition,
    },
    /// An object that is copied for the client of a gateway, which chooses the headers. The copy replaces whatever has
    /// its key.
    Described(&'a Description, &'a Headers),
}

impl<'a> CopySource<'a> {
    /// For a store that copies only within itself.
    pub fn own(self) -> Result<(&'a [u8], &'a Precondition)> {
        match self {
            CopySource::Key(key, condition) => Ok((key, condition)),
            _ => Err(unable("copy from another mount")),
        }
    }
}

/// What to delete under a key.
#[derive(Clone, Copy, Debug)]
pub enum Deletion<'a> {
    /// This version.
    Only(&'a Fingerprint),
    /// The caller expects this version, but would go on to delete any other. That may happen at once, if it saves a request.
    Any(&'a Fingerprint),
}

impl<'a> Deletion<'a> {
    pub fn expected(self) -> &'a Fingerprint {
        match self {
            Deletion::Only(version) | Deletion::Any(version) => version,
        }
    }
}

/// What the removal of a directory does about uploads into it, which a file system has as hidden files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leftovers {
    /// Nobody writes there, so killed processes have left them.
    Delete,
    /// They may be under way. It is no error if the directory stays.
    Keep,
}

/// What can be changed about a key that exists.
#[derive(Clone, Copy)]
pub enum Property<'a> {
    /// The tags of an object, as a query string. Fails in a store without tags.
    Tags(&'a str),
    /// The mode of a directory, which gets that of its original. Does nothing in a store without modes.
    Mode(&'a Description),
}
