//! An object of the feed. Clusters of different versions read it, so fields are only added. Pure.

use crate::{
    events::{Event, EventKind},
    http::encode::push_path,
};
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Largest batch, in bytes.
pub(super) const MAX_BYTES: usize = 1 << 20;

/// More than the bytes of JSON around the key and ETag of a change.
const OVERHEAD: usize = 48;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Batch {
    changes: BTreeSet<Change>,
    /// Anything may have changed.
    #[serde(default)]
    pub(super) lost: bool,
    #[serde(skip)]
    bytes: usize,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Change {
    /// Percent-encoded, because a key need not be UTF-8.
    key: String,
    kind: Kind,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    etag: String,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    Written,
    Removed,
    Changed,
    #[serde(other)]
    Tree,
}

impl Batch {
    pub(super) fn is_empty(&self) -> bool {
        self.changes.is_empty() && !self.lost
    }

    pub(super) fn add(&mut self, event: Event) {
        let (kind, etag) = match event.kind {
            EventKind::Written(etag) => (Kind::Written, etag),
            EventKind::Removed => (Kind::Removed, String::new()),
            EventKind::Changed => (Kind::Changed, String::new()),
            EventKind::Tree => (Kind::Tree, String::new()),
        };
        let mut key = String::new();
        push_path(&mut key, &event.key);
        self.insert(Change { key, kind, etag });
    }

    pub(super) fn merge(&mut self, other: Batch) {
        self.lost |= other.lost;
        for change in other.changes {
            self.insert(change);
        }
    }

    fn insert(&mut self, change: Change) {
        let bytes = self.bytes + change.key.len() + change.etag.len() + OVERHEAD;
        if bytes > MAX_BYTES {
            self.lost = true;
        } else if self.changes.insert(change) {
            self.bytes = bytes;
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("it consists of text")
            .into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Batch> {
        serde_json::from_slice(bytes).ok()
    }

    pub(super) fn into_events(self) -> impl Iterator<Item = Event> {
        self.changes.into_iter().map(|change| Event {
            key: percent_decode_str(&change.key).collect(),
            kind: match change.kind {
                Kind::Written => EventKind::written(&change.etag),
                Kind::Removed => EventKind::Removed,
                Kind::Changed => EventKind::Changed,
                Kind::Tree => EventKind::Tree,
            },
        })
    }
}
