//! Proposes commands and waits until they are applied.

use super::{
    moments::{Moment, as_of},
    state_machine::{Machine, Outcomes},
};
use crate::error::{Error, Result};
use forebay_consensus::Raft;
use forebay_meta::{Command, Proposal, Reply};
use forebay_types::{Code, Level, RequestId};
use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use std::{
    sync::Arc,
    task::Poll,
    time::{SystemTime, UNIX_EPOCH},
};

/// Nanoseconds since the Unix epoch.
pub(crate) fn now_ns() -> i64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(since.as_nanos()).unwrap_or(i64::MAX)
}

pub(crate) struct Proposer {
    raft: Raft<Outcomes>,
    machine: Arc<Machine>,
}

impl Proposer {
    pub(crate) fn new(raft: Raft<Outcomes>, machine: Arc<Machine>) -> Proposer {
        Proposer { raft, machine }
    }

    /// The feature level of the cluster, as far as it is applied here.
    pub(crate) fn level(&self) -> Level {
        self.machine.meta().level()
    }

    /// The caller has made sure that every master knows the level.
    pub(crate) async fn raise_level(&self, level: Level) -> Result<()> {
        let raise = [(None, Command::RaiseLevel { level })];
        self.propose_within(level, raise).await.map(drop)
    }

    pub(crate) fn raft(&self) -> &Raft<Outcomes> {
        &self.raft
    }

    /// Proposes a command of the master itself; resolves when it is durable and applied here.
    pub(crate) async fn propose(&self, command: Command) -> Result<Reply> {
        match self.propose_all([(None, command)]).await?.pop() {
            Some(Reply::Refused { code, reason }) => Err(Error::new(code, reason)),
            Some(reply) => Ok(reply),
            None => Err(Error::new(Code::Internal, "a command without an outcome")),
        }
    }

    /// Proposes commands as one entry of the journal; more than one only if all are small. Resolves when they are durable
    /// and applied here, with a reply to each.
    pub(crate) async fn propose_all(
        &self,
        commands: impl IntoIterator<Item = (Option<RequestId>, Command)>,
    ) -> Result<Vec<Reply>> {
        self.propose_within(self.level(), commands).await
    }

    /// Refuses commands above `level`, at which some master could stop.
    async fn propose_within(
        &self,
        level: Level,
        commands: impl IntoIterator<Item = (Option<RequestId>, Command)>,
    ) -> Result<Vec<Reply>> {
        let now_ns = now_ns();
        let proposal = |(request, command)| Proposal {
            now_ns,
            request,
            command,
        };
        let proposals: Vec<Proposal> = commands.into_iter().map(proposal).collect();
        let needed = proposals.iter().map(|proposal| proposal.command.level());
        if let Some(needed) = needed.max().filter(|needed| *needed > level) {
            let text = format!(
                "this needs feature level {needed}, and the cluster has level {level}: run 'forebay upgrade finish'"
            );
            return Err(Error::new(Code::UpgradePending, text));
        }
        let bytes = postcard::to_allocvec(&proposals)
            .map_err(|e| Error::new(Code::Internal, format!("cannot encode a command: {e}")))?;
        let outcomes = self.raft.propose(bytes.into()).await?;
        Ok(outcomes.into_iter().map(|outcome| outcome.reply).collect())
    }
}

/// How many names commands have added, changed and removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct EntryChanges {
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
    proposer: Arc<Proposer>,
    /// When the comparison has begun.
    moment: Option<Moment>,
    in_flight: FuturesUnordered<BoxFuture<'static, Result<Reply>>>,
    changes: EntryChanges,
}

impl Pipeline {
    /// Proposals in flight. One fsync serves all of them, so more would only take memory.
    const DEPTH: usize = 4;

    pub(crate) fn new(proposer: Arc<Proposer>, moment: Option<Moment>) -> Pipeline {
        Pipeline {
            proposer,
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
        let (proposer, command) = (self.proposer.clone(), as_of(self.moment.as_ref(), command)?);
        let mut proposal = async move { proposer.propose(command).await }.boxed();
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
