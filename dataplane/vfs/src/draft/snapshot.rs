//! A draft as one process leaves it to the next.

use super::{
    context::{Context, DraftId},
    file::{DirtyCopy, Draft, Known, State, no_content},
    progress::{Custody, Event, Progress, Tie},
    streaming::Streaming,
};
use forebay_client::DraftRecord;
use std::{fs::File, sync::Arc};

/// What another process needs to continue with a draft.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub record: DraftRecord,
    /// `None`: it equals the published version, and has no local file.
    pub content: Option<Arc<File>>,
    pub dirty: Option<DirtySnapshot>,
    /// The under store may lack something of it.
    pub is_changed: bool,
    /// Its name is claimed at the masters.
    pub is_claimed: bool,
    /// Another writer has taken its name.
    pub is_superseded: bool,
    /// The user who has last opened it for writing.
    pub author: Option<u32>,
}

/// The dirty copy in a [`Snapshot`]: the present content, or an earlier one.
#[derive(Clone, Debug)]
pub struct DirtySnapshot {
    pub content: Arc<File>,
    /// It survives a power cut.
    pub is_durable: bool,
    /// Since when the under store has lacked it, nanoseconds since the Unix epoch.
    pub since_ns: i64,
}

impl Snapshot {
    pub(crate) fn unfetched(record: DraftRecord) -> Snapshot {
        Snapshot {
            record,
            content: None,
            dirty: None,
            is_changed: false,
            is_claimed: false,
            is_superseded: false,
            author: None,
        }
    }
}

impl Draft {
    /// Continues with the draft of an earlier process.
    pub(crate) fn resume(
        context: &Arc<Context>,
        id: DraftId,
        snapshot: Snapshot,
    ) -> std::io::Result<Draft> {
        let Snapshot { record, dirty, .. } = snapshot;
        let custody = match (&snapshot.content, record.adopted) {
            (None, _) => Custody::Unfetched,
            (_, true) => Custody::Frozen,
            _ => Custody::Own,
        };
        let progress = if snapshot.is_changed || dirty.is_some() {
            Progress::resumed(custody)
        } else {
            Progress::unchanged(custody)
        };
        let file = match snapshot.content {
            Some(file) => file,
            None => no_content()?,
        };
        let mut state = State::new(context, record.clone(), file, progress);
        if snapshot.is_superseded {
            state.apply(Event::Tied(Tie::Superseded));
        }
        state.placed_in = None;
        // What was announced may have changed.
        state.content.streaming = Streaming::Off;
        state.is_claimed = snapshot.is_claimed;
        if let Some(dirty) = dirty {
            state.unanswered = record.maybe_stored.then(|| dirty.content.clone());
            state.dirty = Some(DirtyCopy {
                hold: None,
                known: if record.maybe_stored {
                    Known::Maybe
                } else {
                    Known::No
                },
                file: dirty.content,
                record,
                revision: Progress::INHERITED,
                is_durable: dirty.is_durable,
                since_ns: dirty.since_ns,
            });
        }
        let draft = Draft::new(context, id, state);
        *draft.author.lock() = snapshot.author;
        Ok(draft)
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        let state = self.state.lock();
        let custody = state.progress.custody;
        Snapshot {
            record: state.record.clone(),
            content: (custody != Custody::Unfetched).then(|| state.content.file.clone()),
            dirty: state.dirty.as_ref().map(|dirty| DirtySnapshot {
                content: dirty.file.clone(),
                is_durable: dirty.is_durable,
                since_ns: dirty.since_ns,
            }),
            is_changed: state.progress.is_changed(),
            is_claimed: state.is_claimed,
            is_superseded: state.progress.tie == Tie::Superseded,
            author: *self.author.lock(),
        }
    }
}
