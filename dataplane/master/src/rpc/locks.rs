//! The gRPC service of lock sessions. The leader decides each request from memory first, so that only changes are
//! written to the journal.

use crate::{
    access::{Authorizer, node::Need, node_of},
    leader::{leadership::Leadership, term::LeaderTerm},
    metrics::Metrics,
    raft::proposer::Proposer,
};
use forebay_meta::{Command, HolderState, LockChange, LockCommand, LockPlan, Locks, Meta};
use forebay_namespace::{
    change::Claim,
    error::{Error, Result, blocking},
    ports::Journal as _,
    tree::unknown,
};
use forebay_proto::v1::{self, lock_request::Action, locks_server};
use forebay_types::{
    Code, Conflict, Ino, Level, Lock, LockKind, LockSessionId, LockedFile, MountId, MountSpec, Name,
};
use std::{
    ffi::OsStr,
    os::unix::ffi::OsStrExt as _,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};
use tonic::{Request, Response, Status};

/// Proposals for one request. More than one is needed only if a concurrent change gets in between.
const PROPOSALS: usize = 3;
/// How long a session waits for others to ask for its files, before it has to call again.
const AWAITED: Duration = Duration::from_secs(2);

pub(crate) struct LockService {
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) metrics: Arc<Metrics>,
}

/// What a request asks for.
enum Task {
    Renew { list: bool },
    Change(LockChange),
    Test(Lock),
    Close,
}

impl Task {
    fn read(action: Option<Action>) -> std::result::Result<Task, Status> {
        Ok(match action {
            Some(Action::Renew(v1::RenewLocks { list })) => Task::Renew { list },
            Some(Action::Claim(claim)) => {
                let (dir, name) = claim.read()?;
                Task::Change(LockChange::Claim(dir, name))
            }
            Some(Action::Unclaim(claim)) => {
                let (dir, name) = claim.read()?;
                Task::Change(LockChange::Unclaim(dir, name))
            }
            Some(Action::Set(lock)) => Task::Change(LockChange::Set(lock.try_into()?)),
            Some(Action::Test(lock)) => Task::Test(lock.try_into()?),
            Some(Action::Close(_)) => Task::Close,
            None => return Err(Error::new(Code::Unsupported, "unknown lock request").into()),
        })
    }

    /// The ticket that a node needs. It needs none to keep or release what it has: its pod may have been deleted.
    fn need(&self) -> Option<(Need, Ino)> {
        match self {
            Task::Change(LockChange::Claim(dir, _)) => Some((Need::Write, *dir)),
            Task::Change(LockChange::Set(lock)) => match lock.kind {
                LockKind::Exclusive => Some((Need::Write, lock.file.dir)),
                LockKind::Shared => Some((Need::Read, lock.file.dir)),
                LockKind::Unlock => None,
            },
            Task::Test(lock) => Some((Need::Read, lock.file.dir)),
            Task::Change(LockChange::Unclaim(..)) | Task::Renew { .. } | Task::Close => None,
        }
    }
}

/// A request that the confirmed leader is answering.
struct Call<'a> {
    service: &'a LockService,
    term: &'a LeaderTerm,
    meta: &'a Meta,
    node: Option<String>,
    session: LockSessionId,
    /// Its sequence and floor.
    order: (u64, u64),
}

impl Call<'_> {
    async fn answer(&self, task: Task) -> Result<v1::LockResponse> {
        self.admit(&task).await?;
        match task {
            Task::Change(change) => self.change(change).await,
            Task::Test(lock) => {
                self.require_option(lock.file.dir)?;
                let locks = self.renewed()?;
                let conflict = locks.conflict(self.session, &lock)?;
                let conflict = conflict.map(|it| self.ask_holders(&locks, &lock, it));
                Ok(self.response(&locks, conflict))
            }
            Task::Renew { list } => {
                let locks = self.renewed()?;
                let mut response = self.response(&locks, None);
                if list && let Some((_, holder)) = locks.table.session(self.session) {
                    let claims = holder.rows.claims.iter();
                    let claims = claims.map(|(dir, name)| v1::ClaimedName::new(*dir, name));
                    response.claims = claims.collect();
                    response.locks = holder.rows.locks.0.iter().map(Into::into).collect();
                }
                Ok(response)
            }
            Task::Close => {
                let session = self.session;
                if self.renewed()?.table.session(session).is_some() {
                    self.propose(LockCommand::Close { session }).await?;
                }
                Ok(self.response(&self.meta.locks(), None))
            }
        }
    }

    async fn admit(&self, task: &Task) -> Result<()> {
        let table = self.meta.locks().table;
        let holder = table.session(self.session).map(|(_, holder)| holder);
        if self.node.is_some() && holder.is_some_and(|holder| holder.node != self.node) {
            let text = "the lock session belongs to another node";
            return Err(Error::new(Code::PermissionDenied, text));
        }
        if let Some(node) = self.service.authorizer.restrict(self.node.as_deref()) {
            match task.need() {
                Some((need, dir)) => node.admit(need, &node.path(dir)?).await?,
                // The leader remembers every session that has called, so unknown ones are limited.
                None if holder.is_none() && !self.term.renewals.knows(self.session) => {
                    node.admit_opening().await?;
                }
                None => {}
            }
        }
        Ok(())
    }

    async fn change(&self, change: LockChange) -> Result<v1::LockResponse> {
        let claim = match &change {
            LockChange::Claim(dir, name) if name.as_bytes() == Name::PROBE.as_bytes() => {
                self.require_tree_first(*dir)?;
                let (parent, name) = self.meta.parent(*dir)?.ok_or_else(|| unknown(*dir))?;
                Claim::InTree(parent, name)
            }
            LockChange::Claim(dir, name) => {
                // The under store may have a name that the tree lacks.
                self.term.namespace.sync().name_to_claim(*dir, name).await?;
                Claim::InTree(*dir, name.clone())
            }
            LockChange::Set(lock) if lock.kind != LockKind::Unlock => {
                self.require_option(lock.file.dir)?;
                Claim::Nothing
            }
            LockChange::Set(_) | LockChange::Unclaim(..) => Claim::Nothing,
        };
        // An operation that is creating the name in the under store has already found it unclaimed.
        let _held = self.term.stores.through.hold(claim).await?;
        let mut proposals = 0;
        // The answer always comes from a table that shows the change, together with the incarnation that has it.
        loop {
            let locks = self.renewed()?;
            match locks.plan(self.session, self.node.as_deref(), &change)? {
                LockPlan::Unchanged => return Ok(self.response(&locks, None)),
                LockPlan::Conflict(mut conflict) => {
                    if let LockChange::Set(lock) = &change {
                        conflict = self.ask_holders(&locks, lock, conflict);
                    }
                    return Ok(self.response(&locks, Some(conflict)));
                }
                LockPlan::Refused(code, reason) => return Err(Error::new(code, reason)),
                LockPlan::Changed(_) if proposals == PROPOSALS => {
                    return Err(Error::new(Code::Busy, "the lock keeps changing"));
                }
                LockPlan::Changed(_) => proposals += 1,
            }
            let command = LockCommand::Change {
                session: self.session,
                node: self.node.clone(),
                change: change.clone(),
            };
            match self.propose(command).await {
                Err(error) if error.code != Code::Busy => return Err(error),
                _ => {}
            }
        }
    }

    /// Notes that the sessions which prevent a lock are in the way. Returns the conflict, with whether all will yield.
    fn ask_holders(&self, locks: &Locks, wanted: &Lock, conflict: Conflict) -> Conflict {
        let mut is_yielding = true;
        for (_, holder) in locks.table.holders() {
            let HolderState::Live(session) = holder.state else {
                continue;
            };
            for held in holder.rows.locks.conflicts(wanted, session == self.session) {
                let must_yield = held.is_of_node() || self.has_lost_name(&held.file, &wanted.file);
                is_yielding &= self
                    .term
                    .renewals
                    .ask(session, held, must_yield, Instant::now());
            }
        }
        Conflict {
            is_yielding,
            ..conflict
        }
    }

    /// Whether two files meet only by a name that no longer leads to the `held` one.
    fn has_lost_name(&self, held: &LockedFile, wanted: &LockedFile) -> bool {
        let present = || self.meta.lookup(held.dir, &held.name).ok().flatten();
        held.serial != wanted.serial && present().is_some_and(|it| !it.may_continue(held.serial))
    }

    /// Where the store decides on names, it has to be asked for each one.
    fn require_tree_first(&self, dir: Ino) -> Result<()> {
        let mount = self.meta.dir_state(dir)?.and_then(|state| state.mount);
        let spec = mount.and_then(|it| self.meta.mount(it)).map(|it| it.spec);
        if self.meta.level() >= Level::OUTBOX
            && spec.is_some_and(|it| it.goes_ahead() || it.is_scratch())
        {
            return Ok(());
        }
        let text = format!("the names of directory {dir} must be claimed one by one");
        Err(Error::new(Code::Unsupported, text))
    }

    fn require_option(&self, dir: Ino) -> Result<()> {
        if has_cluster_locks(self.meta, dir)? {
            return Ok(());
        }
        let text = format!("the mount of directory {dir} has local locks");
        Err(Error::new(Code::Unsupported, text))
    }

    /// Renews the session. A session that is in the returned table does not expire within the timeout.
    fn renewed(&self) -> Result<Locks<'_>> {
        let renewals = &self.term.renewals;
        renewals.renew(self.session, self.order, Instant::now())?;
        Ok(self.meta.locks())
    }

    async fn propose(&self, command: LockCommand) -> Result<()> {
        let proposed = self.service.proposer.propose(Command::Lock(command));
        proposed.await.map(drop)
    }

    fn response(&self, locks: &Locks, conflict: Option<Conflict>) -> v1::LockResponse {
        let holder = locks.table.session(self.session);
        v1::LockResponse {
            incarnation: holder.map_or(0, |(incarnation, _)| incarnation),
            rows: holder.map_or(0, |(_, holder)| holder.rows.count() as u64),
            index: locks.index,
            timeout_ms: super::millis(self.term.renewals.timeout),
            conflict: conflict.map(Into::into),
            hands_over: self.meta.level() >= Level::OUTBOX,
            ..v1::LockResponse::default()
        }
    }
}

/// The mount of a directory, and those below it.
fn mounts_around(meta: &Meta, dir: Ino) -> Result<Vec<(MountId, Arc<MountSpec>)>> {
    let path = meta.path(dir)?.ok_or_else(|| unknown(dir))?;
    let path = Path::new(OsStr::from_bytes(&path));
    let own = meta.dir_state(dir)?.and_then(|state| state.mount);
    Ok(meta
        .mounts()
        .into_iter()
        .filter(|(id, mount)| Some(*id) == own || Path::new(&mount.spec.path).starts_with(path))
        .map(|(id, mount)| (id, mount.spec))
        .collect())
}

fn has_cluster_locks(meta: &Meta, dir: Ino) -> Result<bool> {
    let state = meta.dir_state(dir)?.ok_or_else(|| unknown(dir))?;
    let mount = state.mount.and_then(|mount| meta.mount(mount));
    Ok(mount.is_some_and(|mount| mount.spec.has_cluster_locks(meta.level())))
}

#[tonic::async_trait]
impl locks_server::Locks for LockService {
    async fn enabled(
        &self,
        request: Request<v1::LocksEnabledRequest>,
    ) -> std::result::Result<Response<v1::LocksEnabledResponse>, Status> {
        self.metrics.call("LocksEnabled");
        let node = node_of(&request);
        let dir = Ino(request.get_ref().dir);
        let v1::LocksEnabledRequest {
            or_below,
            is_mounting,
            ..
        } = request.into_inner();
        let term = self.leadership.confirmed_term().await?;
        if let Some(node) = self.authorizer.restrict(node.as_deref()) {
            // A FUSE host may ask about a directory above that of its ticket.
            node.admit(Need::Traverse, &node.path(dir)?).await?;
        }
        let meta = term.namespace.meta();
        let around = if or_below {
            mounts_around(meta, dir)?
        } else {
            Vec::new()
        };
        let mut mounts: Vec<_> = around.iter().map(|(_, spec)| spec.clone()).collect();
        mounts.retain(|spec| spec.is_writable() || spec.is_scratch());
        let skips_opens = is_mounting && {
            let meta = meta.clone();
            blocking(move || super::opens::are_skipped(&meta, dir, &around)).await??
        };
        Ok(Response::new(v1::LocksEnabledResponse {
            enabled: has_cluster_locks(meta, dir)?
                || mounts
                    .iter()
                    .any(|spec| spec.has_cluster_locks(meta.level())),
            has_snapshots: !mounts.is_empty() && mounts.iter().all(|spec| spec.has_snapshots()),
            is_writable: !mounts.is_empty(),
            skips_opens,
        }))
    }

    async fn await_asked(
        &self,
        request: Request<v1::AwaitAskedRequest>,
    ) -> std::result::Result<Response<v1::AwaitAskedResponse>, Status> {
        self.metrics.call("AwaitAsked");
        let session = LockSessionId(request.get_ref().session);
        let renewals = self.leadership.term().await?.renewals.clone();
        let asked = tokio::time::timeout(AWAITED, renewals.asked(session)).await;
        let locks = asked.iter().flatten().map(Into::into).collect();
        Ok(Response::new(v1::AwaitAskedResponse { locks }))
    }

    async fn call(
        &self,
        request: Request<v1::LockRequest>,
    ) -> std::result::Result<Response<v1::LockResponse>, Status> {
        self.metrics.call("Lock");
        let node = node_of(&request);
        let request = request.into_inner();
        if request.session == 0 {
            return Err(Error::new(Code::InvalidArgument, "a lock session cannot be 0").into());
        }
        let task = Task::read(request.action)?;
        let term = self.leadership.confirmed_term().await?;
        let call = Call {
            service: self,
            term: &term,
            meta: term.namespace.meta(),
            node,
            session: LockSessionId(request.session),
            order: (request.sequence, request.floor),
        };
        Ok(Response::new(call.answer(task).await?))
    }
}
