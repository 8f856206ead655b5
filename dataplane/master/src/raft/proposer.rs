//! Proposes commands and waits until they are applied.

use super::{
    notices::Effect,
    state_machine::{Machine, Outcomes},
};
use crate::disk::Disk;
use forebay_consensus::{ProposeError, Raft};
use forebay_meta::{Command, Invalidated, Outcome, Proposal, Reply};
use forebay_namespace::{
    error::{Error, Result},
    ports::{Clock, Journal, Observer},
};
use forebay_types::{Code, Level, RequestId};
use std::{
    cell::LazyCell,
    sync::{Arc, Weak},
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
    disk: Arc<Disk>,
    memory: u64,
}

impl Proposer {
    pub(crate) fn new(raft: Raft<Outcomes>, machine: Arc<Machine>, memory: u64) -> Proposer {
        Proposer {
            raft,
            machine,
            disk: Arc::default(),
            memory,
        }
    }

    pub(crate) fn disk(&self) -> &Arc<Disk> {
        &self.disk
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

    /// Refuses commands above `level`, at which some master could stop.
    async fn propose_within(
        &self,
        level: Level,
        commands: impl IntoIterator<Item = (Option<RequestId>, Command)>,
    ) -> Result<Vec<Reply>> {
        let now_ns = now_ns();
        let proposal = |(request, mut command): (_, Command)| {
            command.limit_to(level);
            Proposal {
                now_ns,
                request,
                command,
            }
        };
        let proposals: Vec<Proposal> = commands.into_iter().map(proposal).collect();
        let needed = proposals.iter().map(|proposal| proposal.command.level());
        if let Some(needed) = needed.max().filter(|needed| *needed > level) {
            let text = format!(
                "this needs feature level {needed}, and the cluster has level {level}: run 'forebay upgrade finish'"
            );
            return Err(Error::new(Code::UpgradePending, text));
        }
        let meta = self.machine.meta();
        proposals
            .iter()
            .try_for_each(|proposal| self.disk.admit(&meta, &proposal.command))?;
        drop(meta);
        let bytes = postcard::to_vec(&proposals)
            .map_err(|e| Error::new(Code::Internal, format!("cannot encode a command: {e}")))?;
        let outcomes = self.raft.propose(bytes.into()).await.map_err(refused)?;
        self.notify(&proposals, &outcomes).await;
        Ok(outcomes.into_iter().map(|outcome| outcome.reply).collect())
    }

    /// Waits until every other client would see the changes of names at its next `open`.
    async fn notify(&self, proposals: &[Proposal], outcomes: &[Outcome]) {
        let hub = self.machine.hub();
        let mut awaited = Vec::new();
        let mut has_changed_names = false;
        for (proposal, outcome) in proposals.iter().zip(outcomes) {
            let effect = Effect::of(&proposal.command);
            let author = proposal.request.map(|request| request.session);
            let is_move = LazyCell::new(|| effect.is_move(&self.machine.meta()));
            for dir in effect.directories(&outcome.invalidated.entries) {
                awaited.extend(hub.give_notice(dir, author, || *is_move));
            }
            // The outcome of a repeated operation shows no change, but a silent leader may have applied it.
            has_changed_names |= effect != Effect::None;
        }
        hub.await_confirmations(awaited).await;
        if has_changed_names {
            hub.succession().await;
        }
    }
}

impl Clock for Proposer {
    fn now_ns(&self) -> i64 {
        now_ns()
    }
}

#[tonic::async_trait]
impl Journal for Proposer {
    async fn propose_all(&self, commands: Vec<(Option<RequestId>, Command)>) -> Result<Vec<Reply>> {
        self.propose_within(self.level(), commands).await
    }

    async fn barrier(&self) -> Result<()> {
        self.raft.read_barrier().await.map_err(refused)
    }

    async fn confirm_leadership(&self) -> Result<()> {
        self.barrier().await?;
        if self.raft.status().is_leader {
            Ok(())
        } else {
            Err(self.not_leader())
        }
    }

    fn not_leader(&self) -> Error {
        let leader = Some(self.raft.status().leader).filter(|leader| *leader != 0);
        refused(ProposeError::NotLeader { leader })
    }

    fn memory(&self) -> u64 {
        self.memory
    }

    fn observe(&self, observer: Weak<dyn Observer>) {
        self.machine.observe(observer);
    }

    fn invalidate(&self, invalidated: &Invalidated) {
        self.machine.hub().invalidate(invalidated);
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(crate) fn refused(error: ProposeError) -> Error {
    let code = match &error {
        ProposeError::NotLeader { .. } => Code::NotLeader,
        ProposeError::Closed(_) => Code::Unavailable,
        ProposeError::NoSpace => Code::NoSpace,
    };
    let hint = match &error {
        ProposeError::NotLeader {
            leader: Some(leader),
        } => format!(": master {leader} is the leader"),
        ProposeError::NoSpace => ": free space in the master's data directory".to_owned(),
        _ => String::new(),
    };
    Error::new(code, format!("{error}{hint}"))
}
