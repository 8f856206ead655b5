//! The outbox: a row for each key in which an under store differs from the tree. It is a state, not a log.

use super::schema;
use crate::error::Result;
use bytes::Bytes;
use forebay_kv::Read;
use forebay_types::{Fingerprint, Ino, MountId, SCRATCH_PREFIX, ScratchContent};
use serde::{Deserialize, Serialize};

/// What the store must have under a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wanted {
    Nothing,
    /// The marker of a directory, whose key ends in `/`.
    Marker(Ino),
    File {
        ino: Ino,
        /// The key that has its content: another one of the store, or [`SCRATCH_PREFIX`] if workers hold it.
        source: Bytes,
        is_empty: bool,
    },
}

impl Wanted {
    /// The key of the store that has to be copied.
    pub fn copied_key(&self) -> Option<&Bytes> {
        match self {
            Wanted::File { source, .. } if source != SCRATCH_PREFIX => Some(source),
            _ => None,
        }
    }

    pub fn is_held(&self) -> bool {
        matches!(self, Wanted::File { source, .. } if source == SCRATCH_PREFIX)
    }
}

/// The index of the journal puts changes into their order, and the clock says how long they have waited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Moment {
    pub index: u64,
    pub ns: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutboxRow {
    pub wanted: Wanted,
    /// Counts the changes of `wanted`.
    pub revision: u64,
    /// The version that the store had when Forebay last looked. For a marker, any value means that there may be one.
    pub seen: Option<Fingerprint>,
    /// A request that may have reached the store. Each leader repeats it until it has an answer.
    pub sent: Option<Sent>,
    /// Since when the store has lacked something, …
    pub since: Moment,
    /// … and when `wanted` last changed.
    pub changed: Moment,
    pub failure: Option<SendFailure>,
    /// A deletion also takes another version than was seen, if that was written before the change.
    pub deletes_any: bool,
}

impl OutboxRow {
    /// Whether the store has nothing under the key, and is about to get nothing.
    pub fn is_untouched(&self) -> bool {
        self.seen.is_none() && self.sent.is_none()
    }

    /// Whether the last request has failed for a reason that will not pass by itself.
    pub fn is_refused(&self) -> bool {
        self.failure.as_ref().is_some_and(|it| it.is_refusal)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sent {
    pub wanted: Wanted,
    pub revision: u64,
    /// The index at which that became wanted.
    pub index: u64,
    /// What the source of a file has.
    pub content: Fingerprint,
}

impl Sent {
    pub fn held_content(&self) -> Option<ScratchContent> {
        ScratchContent::of(&self.content).filter(|_| self.wanted.is_held())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SendFailure {
    pub reason: String,
    pub is_refusal: bool,
    /// Of the journal, when it was recorded.
    pub index: u64,
}

/// A step in sending a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutboxStep {
    /// Records what is wanted as sent, unless it has changed since this revision.
    Send(u64),
    /// The store has this under the key now.
    Stored(Option<Fingerprint>),
    /// The key has another version than was seen.
    Overtaken {
        /// That decides on the name of a conflict copy.
        is_in_table: bool,
    },
    /// The bytes that were sent are no longer at their source.
    SourceGone,
    /// The request has no answer, and has to be repeated.
    Failed(String),
    /// The request has changed nothing, and will not be repeated before a while.
    Refused(String),
    /// A person gives a refused row up.
    Discard,
    /// A change that went to the store first has failed to delete this version, whose key has no row.
    Delete(Fingerprint),
}

/// The rows of a mount whose keys start with `prefix`, in the order of their keys.
pub(crate) fn below<'a>(
    reader: &'a dyn Read,
    mount: MountId,
    prefix: &[u8],
) -> impl Iterator<Item = Result<(Bytes, OutboxRow)>> + use<'a> {
    let range = schema::outbox_below(mount, prefix);
    let rows = reader.scan(range.start.as_slice()..range.end.as_slice());
    rows.map(|row| {
        let (key, value) = row?;
        Ok((
            schema::into_store_key(key),
            schema::decode(&value, "outbox")?,
        ))
    })
}

pub(crate) fn get(reader: &dyn Read, mount: MountId, key: &[u8]) -> Result<Option<OutboxRow>> {
    let row = reader.get(&schema::outbox(mount, key))?;
    row.map(|row| schema::decode(&row, "outbox")).transpose()
}
