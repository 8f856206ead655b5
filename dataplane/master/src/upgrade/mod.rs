//! The leader's part in upgrades: it raises the feature level of the cluster once every process knows the new one
//! (`docs/decisions/0038-feature-levels.md`).

pub(crate) mod hosts;
pub(crate) mod survey;

use crate::{
    raft::{node_id, proposer::Proposer, transport::Peers},
    workers::registry::Workers,
};
use forebay_namespace::{
    error::{Error, Result},
    ports::Levels,
};
use forebay_types::{Code, Level};
use futures::future::join_all;
use hosts::Hosts;
use std::{sync::Arc, time::Duration};
use survey::{Process, Role, obstacle};
use tokio::{
    sync::{Mutex, MutexGuard},
    time::{Instant, sleep_until},
};

/// How long a new leader waits for the FUSE hosts of the previous one, which retry every two to four seconds.
const HOSTS_RETURN: Duration = Duration::from_secs(5);

/// Refuses a worker or FUSE host that knows only a level below the floor.
pub(crate) fn admit_version(known: Level, peer: String) -> Result<()> {
    match known.refuse_peer(peer) {
        Some(why) => Err(Error::new(Code::UpgradePending, why)),
        None => Ok(()),
    }
}

/// Exists for one term.
pub(crate) struct Upgrade {
    proposer: Arc<Proposer>,
    peers: Arc<Peers>,
    workers: Arc<Workers>,
    pub(crate) hosts: Hosts,
    /// From when on `hosts` is taken for complete.
    hosts_known: Instant,
    /// Held from the survey until the level is raised, and while a master is added.
    turn: Mutex<()>,
}

impl Upgrade {
    /// `predecessor`: there was a leader before, whose FUSE hosts will connect soon.
    pub(crate) fn new(
        proposer: Arc<Proposer>,
        peers: Arc<Peers>,
        workers: Arc<Workers>,
        predecessor: bool,
    ) -> Upgrade {
        let patience = if predecessor {
            HOSTS_RETURN
        } else {
            Duration::ZERO
        };
        Upgrade {
            proposer,
            peers,
            workers,
            hosts: Hosts::default(),
            hosts_known: Instant::now() + patience,
            turn: Mutex::default(),
        }
    }

    pub(crate) fn level(&self) -> Level {
        self.proposer.level()
    }

    /// Keeps the level as it is.
    pub(crate) async fn hold(&self) -> MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    /// All masters, live workers and connected FUSE hosts, once they have had time to find this leader.
    pub(crate) async fn survey(&self) -> Vec<Process> {
        self.workers.settled().await;
        sleep_until(self.hosts_known).await;
        let members = self.proposer.raft().members();
        let masters = members.iter().map(async |member| Process {
            role: Role::Master,
            name: node_id::master_of(member.id).to_string(),
            level: self.peers.level_of(member.id).await,
        });
        let mut processes = join_all(masters).await;
        processes.extend(self.workers.processes(Instant::now().into_std()));
        processes.extend(self.hosts.processes());
        processes
    }

    /// Raises the level without a message about older versions. Returns whether it was lower.
    pub(crate) async fn raise_silently(&self, wanted: Level) -> Result<bool> {
        let _turn = self.hold().await;
        if self.level() >= wanted {
            return Ok(false);
        }
        if let Some(why) = obstacle(&self.survey().await, wanted) {
            return Err(Error::new(Code::UpgradePending, why));
        }
        self.proposer.raise_level(wanted).await?;
        Ok(true)
    }
}

#[tonic::async_trait]
impl Levels for Upgrade {
    async fn raise(&self, wanted: Level) -> Result<()> {
        if self.raise_silently(wanted).await? {
            tracing::info!(
                level = wanted.0,
                "raised the feature level: older versions can no longer open this cluster"
            );
        }
        Ok(())
    }
}
