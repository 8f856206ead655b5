//! Proposes the results of a comparison.

use crate::{
    conflicts::Conflicts,
    error::Result,
    moments::{Moment, as_of},
    ports::Journal,
};
use forebay_meta::{Command, Reply};
use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use std::{sync::Arc, task::Poll};

/// How many names commands have added, changed and removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EntryChanges {
    pub(crate) added: u64,
    pub(crate) changed: u64,
    pub(crate) removed: u64,
}

impl std::ops::AddAssign for EntryChanges {
    fn add_assign(&mut self, other: EntryChanges) {
        self.added += other.added;
        self.changed += other.changed;
        self.removed += other.removed;
    }
}

impl From<&Reply> for EntryChanges {
    fn from(reply: &Reply) -> EntryChanges {
        match *reply {
            Reply::Entries {
                added,
                changed,
                removed,
            } => EntryChanges {
                added,
                changed,
                removed,
            },
            _ => EntryChanges::default(),
        }
    }
}

/// Proposes the results of a comparison in order, with a few in flight.
pub(crate) struct Pipeline {
    journal: Arc<dyn Journal>,
    conflicts: Arc<Conflicts>,
    /// When the comparison has begun.
    moment: Option<Moment>,
    in_flight: FuturesUnordered<BoxFuture<'static, Result<Reply>>>,
    changes: EntryChanges,
}

impl Pipeline {
    /// Proposals in flight. One fsync serves all of them, so more would only take memory.
    const DEPTH: usize = 4;

    pub(crate) fn new(
        journal: Arc<dyn Journal>,
        conflicts: Arc<Conflicts>,
        moment: Option<Moment>,
    ) -> Pipeline {
        Pipeline {
            journal,
            conflicts,
            moment,
            in_flight: FuturesUnordered::new(),
            changes: EntryChanges::default(),
        }
    }

    pub(crate) fn moment(&self) -> Option<&Moment> {
        self.moment.as_ref()
    }

    /// Proposes a command after all that were pushed before; waits while too many are in flight. The error may be that of
    /// an earlier command.
    pub(crate) async fn push(&mut self, command: Command) -> Result<()> {
        while self.in_flight.len() >= Pipeline::DEPTH {
            self.complete_one().await?;
        }
        self.conflicts.note_compared(&command);
        let journal = self.journal.clone();
        let command = as_of(self.moment.as_ref(), command)?;
        let mut proposal = async move { journal.propose(command).await }.boxed();
        // The first poll hands it to the journal, which therefore keeps the order.
        match futures::poll!(&mut proposal) {
            Poll::Ready(reply) => self.changes += EntryChanges::from(&reply?),
            Poll::Pending => self.in_flight.push(proposal),
        }
        Ok(())
    }

    /// Waits for all commands; returns what they did since the last call.
    pub(crate) async fn drain(&mut self) -> Result<EntryChanges> {
        while !self.in_flight.is_empty() {
            self.complete_one().await?;
        }
        Ok(std::mem::take(&mut self.changes))
    }

    async fn complete_one(&mut self) -> Result<()> {
        if let Some(reply) = self.in_flight.next().await {
            self.changes += EntryChanges::from(&reply?);
        }
        Ok(())
    }
}
