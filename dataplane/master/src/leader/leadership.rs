//! Whether this master leads, or who does: starts and ends leader terms as raft elects.

use super::{
    follower::Follower,
    source::Source,
    term::{LeaderTerm, MasterContext},
};
use crate::{
    metrics::Metrics,
    raft::{membership, node_id, proposer::refused, state_machine::Outcomes, transport::Peers},
};
use forebay_consensus::{Member, ProposeError, Raft, Status};
use forebay_namespace::error::{Error, Result};
use forebay_service::{Shutdown, data_dir::DataDir};
use forebay_types::{Address, Code};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

/// How often the state of raft is polled: adds to the time without a leader.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// How often a single master polls the state of raft. It cannot lose the leadership.
const POLL_INTERVAL_SINGLE: Duration = Duration::from_secs(1);

/// The pause after a failed attempt to start a term.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// How long a call waits for a term that is starting.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// A follower that lags further behind is not ready; in entries of the journal.
const MAX_LAG: u64 = 10_000;

/// This master's role, and who leads.
#[derive(Clone, Default)]
struct Role {
    /// Node of the leader; 0: none is known.
    leader: u64,
    /// Present while this master leads.
    term: Option<Arc<LeaderTerm>>,
    /// Present while it does not.
    follower: Option<Arc<Follower>>,
    /// Why this master cannot lead although raft has elected it.
    fault: Option<Error>,
}

pub(crate) struct Leadership {
    node: u64,
    /// The addresses of masters in the configuration; they take precedence over those in the journal.
    configured: BTreeMap<u64, Address>,
    raft: Raft<Outcomes>,
    peers: Arc<Peers>,
    role: watch::Sender<Role>,
}

impl Leadership {
    /// Needs [`Leadership::run`]. `configured`: addresses by master.
    pub(crate) fn new(
        node: u64,
        configured: BTreeMap<u64, Address>,
        raft: Raft<Outcomes>,
        peers: Arc<Peers>,
    ) -> Leadership {
        Leadership {
            node,
            configured,
            raft,
            peers,
            role: watch::Sender::default(),
        }
    }

    pub(crate) fn node(&self) -> u64 {
        self.node
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.peers
    }

    /// Where a member of the quorum serves.
    pub(crate) fn address(&self, member: &Member) -> Option<Address> {
        let configured = self.configured.get(&node_id::master_of(member.id));
        configured.cloned().or_else(|| membership::address(member))
    }

    /// Where a node serves that is a member or belongs to a configured master. A master that was partitioned
    /// may not know yet that the node is a member.
    pub(crate) fn address_of(&self, node: u64) -> Option<Address> {
        let members = self.raft.members();
        let member = members.iter().find(|member| member.id == node);
        let configured = self.configured.get(&node_id::master_of(node));
        member
            .and_then(|member| self.address(member))
            .or_else(|| configured.cloned())
    }

    /// Where all nodes of the quorum serve, this one included.
    fn addresses(&self, members: &[Member]) -> BTreeMap<u64, Address> {
        let known = members
            .iter()
            .filter_map(|m| Some((m.id, self.address(m)?)));
        known.collect()
    }

    /// The current term; fails with `NotLeader` if another master leads. It may be outdated already: only
    /// proposals and barriers prove that this master still leads.
    pub(crate) async fn term(&self) -> Result<Arc<LeaderTerm>> {
        if let Some(term) = &self.role.borrow().term {
            return Ok(term.clone());
        }
        if self.raft.status().is_leader {
            let mut role = self.role.subscribe();
            let started = role.wait_for(|role| {
                role.term.is_some() || role.fault.is_some() || !self.raft.status().is_leader
            });
            let started = timeout(START_TIMEOUT, started).await;
            if let Ok(Ok(role)) = &started {
                if let Some(term) = &role.term {
                    return Ok(term.clone());
                }
                if let Some(fault) = &role.fault {
                    let text = format!("the leader cannot serve: {fault}");
                    return Err(Error::new(Code::Unavailable, text));
                }
            } else {
                let text = "the leader is not ready yet";
                return Err(Error::new(Code::Unavailable, text));
            }
        }
        let leader = Some(self.role.borrow().leader).filter(|leader| *leader != 0);
        Err(refused(ProposeError::NotLeader { leader }))
    }

    /// What answers reads here. With `any_voter` this master also answers while another leads.
    pub(crate) async fn source(&self, any_voter: bool) -> Result<Source> {
        match self.term().await {
            Ok(term) => Ok(Source::Leader(term)),
            Err(error) => match self.role.borrow().follower.clone() {
                Some(follower) if any_voter => Ok(Source::Follower(follower)),
                _ => Err(error),
            },
        }
    }

    /// The current term, after proof that this master still leads: what is read from the state afterwards
    /// shows everything that was ever acknowledged.
    pub(crate) async fn confirmed_term(&self) -> Result<Arc<LeaderTerm>> {
        let term = self.term().await?;
        term.namespace.barrier().await?;
        Ok(term)
    }

    /// Where the leader serves; waits up to `patience` for an election.
    pub(crate) async fn leader(&self, patience: Duration) -> Option<Address> {
        let mut role = self.role.subscribe();
        let known = timeout(patience, role.wait_for(|role| role.leader != 0)).await;
        let leader = known.ok()?.ok()?.leader;
        self.addresses(&self.raft.members()).remove(&leader)
    }

    /// Resolves when the first term of this master has started, or has failed to.
    pub(crate) async fn started(&self) -> Result<()> {
        let mut role = self.role.subscribe();
        let started = role
            .wait_for(|role| role.term.is_some() || role.fault.is_some())
            .await;
        match started.ok().and_then(|role| role.fault.clone()) {
            Some(fault) => Err(fault),
            None => Ok(()),
        }
    }

    /// Why this master is not ready to serve; `None` when it is.
    pub(crate) fn unready(&self) -> Option<String> {
        let Status {
            leader,
            is_leader,
            committed,
            applied,
            disk_full,
            ..
        } = self.raft.status();
        let role = self.role.borrow();
        let is_own_vote = |member: &Member| member.id == self.node && member.voter;
        if leader == 0 {
            Some("no leader".to_owned())
        } else if disk_full {
            Some(
                "the disk is full, all changes are refused: free space in the data directory"
                    .to_owned(),
            )
        } else if let Some(fault) = &role.fault {
            Some(fault.to_string())
        } else if !self.raft.members().iter().any(is_own_vote) {
            // Or a rolling update of masters without disks would replace the next one, and lose the majority.
            Some("not a voter yet".to_owned())
        } else if is_leader && role.term.is_none() {
            Some("taking over the leadership".to_owned())
        } else if committed.saturating_sub(applied) > MAX_LAG {
            Some(format!("{} entries behind", committed - applied))
        } else {
            None
        }
    }

    /// Follows raft until it is dropped.
    pub(crate) async fn run(
        self: Arc<Self>,
        context: MasterContext,
        data_dir: Arc<DataDir>,
        metrics: Arc<Metrics>,
        shutdown: Shutdown,
    ) {
        self.end(&context);
        let mut serving = None;
        let mut members = Vec::new();
        loop {
            let now = self.raft.members();
            if now != members {
                members = now;
                let addresses = self.addresses(&members);
                for (node, address) in &addresses {
                    self.peers.learn(*node, address);
                }
                self.peers.forget(|node| self.raft.was_removed(node));
            }
            let interval = if members.len() == 1 {
                POLL_INTERVAL_SINGLE
            } else {
                POLL_INTERVAL
            };
            let status = self.raft.status();
            metrics.record_raft(&status);
            metrics.feature_level.set(context.proposer.level().0.into());
            let elected = status.is_leader.then_some(status.term);
            if serving != elected {
                self.end(&context);
                serving = None;
            }
            self.role.send_if_modified(|role| {
                let changed = role.leader != status.leader;
                role.leader = status.leader;
                if elected.is_none() {
                    role.fault = None;
                }
                changed
            });
            if let (Some(term), None) = (elected, serving)
                && Box::pin(self.start_term(&context, term)).await
            {
                serving = elected;
            }
            if data_dir.cluster().is_none()
                && let Err(error) = bind(&context, &data_dir)
            {
                tracing::error!(%error, "shutting down");
                shutdown.begin();
                return;
            }
            sleep(interval).await;
        }
    }

    /// Returns whether the term has started.
    async fn start_term(&self, context: &MasterContext, term: u64) -> bool {
        tracing::info!(term, "elected: taking over the leadership");
        match context.start_term().await {
            Ok(started) => {
                tracing::info!(term, cluster = started.cluster, "this master is the leader");
                let started = Arc::new(started);
                self.role.send_modify(|role| {
                    role.term = Some(started);
                    role.fault = None;
                    if let Some(follower) = role.follower.take() {
                        follower.shutdown.begin();
                    }
                });
                true
            }
            Err(error) if !self.raft.status().is_leader => {
                tracing::info!(term, %error, "lost the leadership before the term started");
                false
            }
            Err(error) => {
                tracing::error!(term, %error, "cannot take over the leadership; retrying");
                self.role.send_modify(|role| role.fault = Some(error));
                sleep(RETRY_INTERVAL).await;
                false
            }
        }
    }

    /// Ends what this master did in the last term, as the leader or as a follower.
    fn end(&self, context: &MasterContext) {
        let now = Role {
            follower: Some(Arc::new(Follower::new(context))),
            ..Role::default()
        };
        let former = self.role.send_replace(now);
        if let Some(term) = former.term {
            tracing::info!("lost leadership");
            term.shutdown.begin();
        }
        if let Some(follower) = former.follower {
            follower.shutdown.begin();
        }
    }
}

/// Binds the data directory to the cluster once the journal names it.
fn bind(context: &MasterContext, data_dir: &DataDir) -> anyhow::Result<()> {
    if let Some(cluster) = context.machine.meta().cluster()? {
        data_dir.bind(&cluster)?;
    }
    Ok(())
}
