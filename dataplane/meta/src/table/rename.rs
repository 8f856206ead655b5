//! Directories that have a new name in the tree while their under store follows (`docs/internals/writing.md`).

use super::schema;
use crate::error::Result;
use bytes::Bytes;
use forebay_kv::Read;
use forebay_types::{Fingerprint, Ino, MountId, Name};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The rename of a directory, from the change of the tree until the old keys are gone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackgroundRename {
    pub mount: MountId,
    /// The old key prefix, ending in `/`.
    pub from: Bytes,
    /// The new one.
    pub to: Bytes,
    /// The old parent and name.
    pub former: (Ino, Name),
    /// Nanoseconds since the Unix epoch.
    pub since_ns: i64,
    /// The under store has all objects under the new prefix, and they are read there.
    pub is_switched: bool,
    /// Objects that were copied so far.
    pub copied: u64,
    /// How many of their originals were deleted.
    pub deleted: u64,
    /// Why it does not go on.
    pub failure: Option<String>,
}

impl BackgroundRename {
    /// Whether a prefix is the old or the new one, or above or below one of them.
    pub fn overlaps(&self, mount: MountId, prefix: &[u8]) -> bool {
        let overlaps = |own: &Bytes| own.starts_with(prefix) || prefix.starts_with(own);
        self.mount == mount && (overlaps(&self.from) || overlaps(&self.to))
    }

    /// The part of a key below the old or the new prefix.
    fn rest<'a>(&self, mount: MountId, key: &'a [u8]) -> Option<&'a [u8]> {
        let rest = key
            .strip_prefix(&self.from[..])
            .or_else(|| key.strip_prefix(&self.to[..]));
        rest.filter(|_| self.mount == mount)
    }

    /// The new key of an object, by the part below the directory.
    pub fn new_key(&self, rest: &[u8]) -> Bytes {
        [&self.to, rest].concat().into()
    }
}

/// An object that the under store has under both prefixes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectCopy {
    /// Relative to the directory.
    pub key: Bytes,
    pub original: Fingerprint,
    /// Many stores give a copy another etag.
    pub copy: Fingerprint,
}

/// What the leader has done for a [`BackgroundRename`], in this order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RenameStep {
    /// These objects were copied.
    Copied(Vec<ObjectCopy>),
    /// All were copied.
    Switch,
    /// The originals with these relative keys were deleted. Their files get the fingerprints of the copies.
    Deleted(Vec<Bytes>),
    /// These directories get their new prefixes.
    Rekey(Vec<Ino>),
    /// Nothing is left to do.
    End,
    /// At any time: the last attempt has failed for this reason.
    Failed(String),
    /// Before the switch: the copies with these relative keys are about to be deleted.
    Uncopied(Vec<Bytes>),
    /// Before the switch: the directory gets its former name again, and the rename ends.
    Undo,
}

/// A rename that the under store has made, and that the tree follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreRename {
    /// The old parent and name.
    pub from: (Ino, Name),
    /// The new ones.
    pub to: (Ino, Name),
    /// The inode that had the old name when the under store was asked.
    pub ino: Ino,
    pub moved: Moved,
}

/// What the under store has moved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Moved {
    /// A file, with its fingerprint under the new key.
    File(Fingerprint),
    /// A directory, with the objects below it. None are listed if they have kept their fingerprints.
    Directory(Vec<ObjectCopy>),
}

impl StoreRename {
    pub fn is_of_file(&self) -> bool {
        matches!(self.moved, Moved::File(_))
    }
}

/// All renames under way, by their directory. No two of them overlap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Renames(pub(crate) BTreeMap<Ino, BackgroundRename>);

impl Renames {
    pub(crate) fn load(reader: &dyn Read) -> Result<Renames> {
        let range = schema::renames();
        let rows = reader.scan(range.start.as_slice()..range.end.as_slice());
        let rows = rows.map(|row| {
            let (key, value) = row?;
            Ok((schema::inode_of(&key)?, schema::decode(&value, "rename")?))
        });
        rows.collect::<Result<_>>().map(Renames)
    }

    /// The rename that moves a key or prefix, which may be the old or the new one, and its part below the directory.
    pub(crate) fn of<'a>(
        &self,
        mount: MountId,
        key: &'a [u8],
    ) -> Option<(Ino, &BackgroundRename, &'a [u8])> {
        let mut all = self.0.iter();
        all.find_map(|(dir, rename)| Some((*dir, rename, rename.rest(mount, key)?)))
    }

    /// The rename that `of` finds for a key, but only if the key is already read at its new place.
    pub(crate) fn switched<'a>(
        &self,
        mount: MountId,
        key: &'a [u8],
    ) -> Option<(Ino, &BackgroundRename, &'a [u8])> {
        self.of(mount, key)
            .filter(|(_, rename, _)| rename.is_switched)
    }

    /// Whether a name in the directory with this prefix is the old or new name of a renamed directory.
    pub(crate) fn has_name(&self, mount: MountId, prefix: &[u8], name: &Name) -> bool {
        self.0.values().any(|rename| {
            let is_named = |own: &Bytes| {
                own.strip_prefix(prefix)
                    .and_then(|rest| rest.strip_suffix(b"/"))
                    == Some(name.as_bytes())
            };
            rename.mount == mount && (is_named(&rename.from) || is_named(&rename.to))
        })
    }
}

/// The copy of an object, by its key relative to the directory.
pub(crate) fn copy(reader: &dyn Read, dir: Ino, key: &[u8]) -> Result<Option<ObjectCopy>> {
    let row = reader.get(&schema::copy(dir, key))?;
    row.map(|bytes| schema::decode(&bytes, "copy")).transpose()
}
