//! Ends silent lock sessions, in two steps: the session expires on time, and its exclusive locks and claims are
//! released when no worker has older dirty files in their directory.

use super::Renewals;
use crate::{raft::proposer::Proposer, workers::registry::Workers};
use forebay_meta::{Command, HolderState, LockCommand, LockHolder, Meta};
use forebay_namespace::{
    error::Result, jobs::dirty::reported_below, mounts::Mounts, ports::Journal as _,
};
use forebay_types::Ino;
use futures::future::{join, try_join_all};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::sleep;

/// The longest pause between two checks.
const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Expiry {
    pub(crate) renewals: Arc<Renewals>,
    pub(crate) meta: Arc<Meta>,
    pub(crate) mounts: Arc<Mounts>,
    pub(crate) workers: Arc<Workers>,
    pub(crate) proposer: Arc<Proposer>,
}

impl Expiry {
    /// Runs until the term ends.
    pub(crate) async fn run(self) {
        let timeout = self.renewals.timeout;
        let interval = INTERVAL.min(timeout / 10);
        let expire = async {
            loop {
                let start = Instant::now();
                sleep(interval).await;
                // The silence is that of this process, which was suspended.
                if start.elapsed() > timeout / 2 {
                    self.renewals.restart(Instant::now());
                }
                if let Err(error) = self.expire().await {
                    tracing::warn!(%error, "cannot expire lock sessions; retrying");
                }
            }
        };
        let release = async {
            loop {
                sleep(interval).await;
                if let Err(error) = self.release().await {
                    tracing::warn!(%error, "cannot release expired locks; retrying");
                }
            }
        };
        join(expire, release).await;
    }

    async fn expire(&self) -> Result<()> {
        let table = self.meta.locks().table;
        let live = || {
            table
                .holders()
                .filter_map(|(incarnation, holder)| match holder.state {
                    HolderState::Live(session) => Some((session, incarnation, holder)),
                    HolderState::Expired { .. } => None,
                })
        };
        let sessions = live().map(|(session, ..)| session).collect();
        let has_only_locks = |session| {
            let rows = table.session(session).map(|(_, holder)| &holder.rows);
            rows.is_some_and(|rows| rows.claims.is_empty() && rows.count() > 0)
        };
        let silent = self
            .renewals
            .silent(&sessions, has_only_locks, Instant::now());
        let mut expiries = Vec::new();
        for (session, incarnation, holder) in live().filter(|(id, ..)| silent.contains(id)) {
            expiries.push(async move {
                self.propose(LockCommand::Expire { incarnation }).await?;
                self.renewals.expired(session);
                if let rows @ 1.. = holder.rows.count() {
                    let node = holder.node.as_deref();
                    tracing::warn!(node, rows, "a silent client has lost its locks and claims");
                }
                Result::Ok(())
            });
        }
        try_join_all(expiries).await.map(drop)
    }

    async fn release(&self) -> Result<()> {
        let table = self.meta.locks().table;
        let mut expired = Vec::new();
        for (incarnation, holder) in table.holders() {
            if let HolderState::Expired { since_ns } = holder.state {
                expired.push((incarnation, since_ns, holder));
            }
        }
        if expired.is_empty() {
            return Ok(());
        }
        let mounts = self.mounts.rows();
        if mounts.iter().any(|(_, mount)| mount.spec.has_dirty_files()) {
            self.workers.reported().await;
        }
        for (incarnation, since_ns, holder) in expired {
            let dirs = self.clean_dirs(holder, since_ns)?;
            if !dirs.is_empty() {
                self.propose(LockCommand::Release { incarnation, dirs })
                    .await?;
            }
        }
        Ok(())
    }

    /// The directories of a holder without files that were dirty at its expiry.
    fn clean_dirs(&self, holder: &LockHolder, expired_ns: i64) -> Result<Vec<Ino>> {
        let mut clean = Vec::new();
        for dir in holder.rows.dirs() {
            let path = self.meta.path(dir)?;
            let dirty = path.and_then(|path| {
                reported_below(
                    &self.mounts,
                    |mount| self.workers.dirty(mount, std::time::Instant::now()),
                    &path,
                )
            });
            if dirty.is_none_or(|dirty| dirty.oldest_ns > expired_ns) {
                clean.push(dir);
            }
        }
        Ok(clean)
    }

    async fn propose(&self, command: LockCommand) -> Result<()> {
        let proposed = self.proposer.propose(Command::Lock(command)).await;
        proposed.map(drop)
    }
}
