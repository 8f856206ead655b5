//! What stores report about their changes. An event is only a hint: it may be late, repeated or forged, so the
//! caller asks the store before it changes anything.
//!
//! Queues and inotify are [`ChangeSource`]s in the folders of their stores. The [`Feed`] works on any store, and
//! [`Scope::read`] reads what queues and webhooks carry.

mod feed;
mod notification;
pub(crate) mod queue;

pub use feed::Feed;
pub use notification::Scope;

use crate::error::{Error, Result};
use async_trait::async_trait;
use bytes::Bytes;

/// Says that something has happened to a key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Event {
    /// Relative to the URI of the mount. Ends in `/` for the marker of a directory.
    pub key: Bytes,
    pub kind: EventKind,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    /// An object was stored. With its ETag without quotes, which is empty if it is not known.
    Written(String),
    Removed,
    /// Either of the two.
    Changed,
    /// The name and anything below it may have changed, as after the rename of a directory.
    Tree,
}

impl EventKind {
    /// A longer ETag is not worth its memory.
    const MAX_ETAG: usize = 128;

    /// An object was stored with this ETag, which may have quotes.
    pub fn written(etag: &str) -> EventKind {
        let etag = Some(etag.trim_matches('"')).filter(|etag| etag.len() <= EventKind::MAX_ETAG);
        EventKind::Written(etag.unwrap_or_default().to_owned())
    }
}

/// What a source has delivered at once.
#[derive(Debug, Default)]
pub struct Delivery {
    pub events: Vec<Event>,
    /// Events were lost, so anything may have changed.
    pub has_gap: bool,
    /// The sender promises to deliver something every few seconds.
    pub has_heartbeat: bool,
    /// Messages that could not be read.
    pub malformed: u64,
    /// For [`ChangeSource::acknowledge`], one for each message of a queue.
    pub receipts: Vec<String>,
    /// Why the source works only in part.
    pub fault: Option<Error>,
}

/// Delivers the events of a store.
#[async_trait]
pub trait ChangeSource: Send + Sync {
    /// The next events, or none. With `wait`, it waits up to 20 s for some. Failures are not retried.
    async fn receive(&self, wait: bool) -> Result<Delivery>;

    /// Removes messages from their queue, which otherwise delivers them again.
    async fn acknowledge(&self, _receipts: &[String]) -> Result<()> {
        Ok(())
    }
}
