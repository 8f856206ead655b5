//! The gRPC service for administration: the command line and the operator use it.

use super::{Answer, backup, load};
use crate::{
    access::changes,
    backup::checkpoint::Checkpoints,
    insight::ledger::commit_before_leaving,
    jobs::{drain, free::free, location::location, pin},
    leader::{leadership::Leadership, term::LeaderTerm},
    metrics::Metrics,
    raft::{membership, node_id, proposer::Proposer},
    report::Reporter,
};
use forebay_consensus::Member;
use forebay_meta::WarmupSpec;
use forebay_namespace::{
    error::{Error, Result},
    jobs::{copy, dirty::require_clean, refresh::refresh, volume},
    ports::Levels as _,
    sync::Call,
};
use forebay_proto::{
    convert::requested_mount,
    v1::{self, admin_server::Admin},
};
use forebay_rpc::{Dialer, caller_name};
use forebay_service::audit::Entry;
use forebay_types::{Address, Code, Level};
use futures::StreamExt;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

pub(crate) struct AdminService {
    pub(crate) reporter: Reporter,
    /// Held while the access policy is replaced.
    pub(crate) policy_turn: tokio::sync::Mutex<()>,
    pub(crate) dialer: Dialer,
    pub(crate) checkpoints: Checkpoints,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) metrics: Arc<Metrics>,
}

impl AdminService {
    /// For calls to all workers, which must have registered with a new leader first.
    async fn settled_term(&self) -> Result<Arc<LeaderTerm>> {
        let term = self.leadership.confirmed_term().await?;
        term.settled().await;
        Ok(term)
    }

    async fn set_pin(&self, path: &[u8], pinned: bool) -> Result<v1::PinResponse> {
        let term = self.settled_term().await?;
        let start = term.namespace.resolve(path).await?;
        pin::set(&term.namespace, &term.fleet, &self.proposer, start, pinned).await
    }
}

#[tonic::async_trait]
impl Admin for AdminService {
    type LoadStream = Answer<v1::JobProgress>;
    type LoadListStream = Self::LoadStream;

    async fn load(
        &self,
        request: Request<v1::LoadRequest>,
    ) -> std::result::Result<Response<Self::LoadStream>, Status> {
        self.metrics.call("Load");
        let term = self.settled_term().await?;
        let progress = load::start(&term, request.into_inner(), None, Call::now()).await?;
        Ok(Response::new(progress.boxed()))
    }

    async fn load_list(
        &self,
        request: Request<Streaming<v1::LoadListRequest>>,
    ) -> std::result::Result<Response<Self::LoadStream>, Status> {
        self.metrics.call("LoadList");
        let term = self.settled_term().await?;
        let progress = load::start_listed(&term, request.into_inner()).await?;
        Ok(Response::new(progress.boxed()))
    }

    async fn free(
        &self,
        request: Request<v1::PathRequest>,
    ) -> std::result::Result<Response<v1::FreeResponse>, Status> {
        self.metrics.call("Free");
        let term = self.settled_term().await?;
        let start = term.namespace.resolve(&request.into_inner().path).await?;
        let freed = free(&term.namespace, &term.fleet, start).await?;
        Ok(Response::new(freed))
    }

    async fn pin(
        &self,
        request: Request<v1::PathRequest>,
    ) -> std::result::Result<Response<v1::PinResponse>, Status> {
        self.metrics.call("Pin");
        Ok(Response::new(
            self.set_pin(&request.into_inner().path, true).await?,
        ))
    }

    async fn unpin(
        &self,
        request: Request<v1::PathRequest>,
    ) -> std::result::Result<Response<v1::PinResponse>, Status> {
        self.metrics.call("Unpin");
        Ok(Response::new(
            self.set_pin(&request.into_inner().path, false).await?,
        ))
    }

    async fn sync(
        &self,
        request: Request<v1::PathRequest>,
    ) -> std::result::Result<Response<v1::SyncResponse>, Status> {
        self.metrics.call("Sync");
        let request = request.into_inner();
        let term = self.leadership.confirmed_term().await?;
        let start = term.namespace.resolve(&request.path).await?;
        let done = refresh(&term.namespace, start, request.recursive).await?;
        Ok(Response::new(done))
    }

    async fn location(
        &self,
        request: Request<v1::PathRequest>,
    ) -> std::result::Result<Response<v1::LocationResponse>, Status> {
        self.metrics.call("Location");
        let term = self.settled_term().await?;
        let start = term.namespace.resolve(&request.into_inner().path).await?;
        let found = location(&term.namespace, &term.fleet, &start).await?;
        Ok(Response::new(found))
    }

    async fn problems(
        &self,
        request: Request<v1::ProblemsRequest>,
    ) -> std::result::Result<Response<v1::ProblemsResponse>, Status> {
        self.metrics.call("Problems");
        let term = self.leadership.confirmed_term().await?;
        Ok(Response::new(
            super::problems::list(&term, request.get_ref().limit).await?,
        ))
    }

    async fn discard(
        &self,
        request: Request<v1::PathRequest>,
    ) -> std::result::Result<Response<v1::DiscardResponse>, Status> {
        self.metrics.call("Discard");
        let who = caller_name(&request);
        let v1::PathRequest { path, recursive } = request.into_inner();
        let term = self.leadership.confirmed_term().await?;
        let entry = Entry::new(who, "discard", path.escape_ascii());
        let discarded = term.stores.through.outbox.discard(&path, recursive).await;
        entry.close(&discarded);
        Ok(Response::new(v1::DiscardResponse { paths: discarded? }))
    }

    async fn report(
        &self,
        _request: Request<v1::ReportRequest>,
    ) -> std::result::Result<Response<v1::ReportResponse>, Status> {
        self.metrics.call("Report");
        Ok(Response::new(self.reporter.report().await?))
    }

    async fn quorum(
        &self,
        request: Request<v1::QuorumRequest>,
    ) -> std::result::Result<Response<v1::QuorumResponse>, Status> {
        self.metrics.call("Quorum");
        if request.into_inner().of_leader {
            self.leadership.term().await?;
        }
        let raft = self.proposer.raft();
        let status = raft.status();
        let member = |member: &Member| v1::quorum_response::Member {
            id: node_id::master_of(member.id),
            node: member.id,
            address: (self.leadership.address(member)).map_or_else(String::new, |a| a.to_string()),
            voter: member.voter,
        };
        Ok(Response::new(v1::QuorumResponse {
            id: node_id::master_of(self.leadership.node()),
            leader: status.leader,
            term: status.term,
            committed: status.committed,
            applied: status.applied,
            members: raft.members().iter().map(member).collect(),
        }))
    }

    type BackupStream = Answer<v1::BackupResponse>;

    async fn backup(
        &self,
        request: Request<Streaming<v1::BackupRequest>>,
    ) -> std::result::Result<Response<Self::BackupStream>, Status> {
        self.metrics.call("Backup");
        let who = caller_name(&request);
        let term = self.leadership.confirmed_term().await?;
        let meta = term.namespace.meta().clone();
        let asked = request.into_inner();
        let entry = Entry::new(who, "export metadata", &term.cluster);
        let checkpoint = self.checkpoints.reserve();
        entry.close(&checkpoint);
        let answers = backup::serve(checkpoint?, meta, asked, &term.shutdown);
        Ok(Response::new(answers.boxed()))
    }

    async fn add_master(
        &self,
        request: Request<v1::AddMasterRequest>,
    ) -> std::result::Result<Response<v1::AddMasterResponse>, Status> {
        self.metrics.call("AddMaster");
        let who = caller_name(&request);
        let term = self.leadership.term().await?;
        let address = request.into_inner().address;
        let address =
            (address.parse::<Address>()).map_err(|why| Error::new(Code::InvalidArgument, why))?;
        let entry = Entry::new(who, "add master", &address);
        let _level_stays = term.upgrade.hold().await;
        let raft = self.proposer.raft();
        let level = term.upgrade.level();
        let node = membership::add(raft, &self.dialer, &term.cluster, level, &address).await;
        entry.close(&node);
        Ok(Response::new(v1::AddMasterResponse { node: node? }))
    }

    async fn remove_master(
        &self,
        request: Request<v1::RemoveMasterRequest>,
    ) -> std::result::Result<Response<v1::RemoveMasterResponse>, Status> {
        self.metrics.call("RemoveMaster");
        let who = caller_name(&request);
        self.leadership.term().await?;
        let id = request.into_inner().id;
        let entry = Entry::new(who, "remove master", id);
        // It may be this one.
        commit_before_leaving(&self.leadership).await;
        let removed = membership::remove(self.proposer.raft(), id).await;
        entry.close(&removed);
        removed?;
        Ok(Response::new(v1::RemoveMasterResponse {}))
    }

    async fn transfer(
        &self,
        request: Request<v1::TransferRequest>,
    ) -> std::result::Result<Response<v1::TransferResponse>, Status> {
        self.metrics.call("Transfer");
        self.leadership.term().await?;
        commit_before_leaving(&self.leadership).await;
        membership::transfer(self.proposer.raft(), request.into_inner().id).await?;
        Ok(Response::new(v1::TransferResponse {}))
    }

    async fn mount(
        &self,
        request: Request<v1::MountRequest>,
    ) -> std::result::Result<Response<v1::MountResponse>, Status> {
        self.metrics.call("Mount");
        let who = caller_name(&request);
        let before = request.get_ref().before.clone().unwrap_or_default();
        let spec = requested_mount(request.into_inner())?;
        let term = self.leadership.term().await?;
        let id = super::mount::mount(&term, who, spec, &before).await?.0;
        Ok(Response::new(v1::MountResponse { id }))
    }

    async fn copy(
        &self,
        request: Request<v1::CopyRequest>,
    ) -> std::result::Result<Response<v1::Job>, Status> {
        self.metrics.call("Copy");
        let term = self.settled_term().await?;
        let who = caller_name(&request);
        Ok(Response::new(
            copy::ensure(&term.stores, who, request.into_inner()).await?,
        ))
    }

    async fn r#move(
        &self,
        request: Request<v1::MoveRequest>,
    ) -> std::result::Result<Response<v1::MoveResponse>, Status> {
        self.metrics.call("Move");
        let term = self.leadership.confirmed_term().await?;
        Ok(Response::new(
            term.moves.request(request.into_inner()).await?,
        ))
    }

    async fn unmount(
        &self,
        request: Request<v1::UnmountRequest>,
    ) -> std::result::Result<Response<v1::UnmountResponse>, Status> {
        self.metrics.call("Unmount");
        let who = caller_name(&request);
        let v1::UnmountRequest { path, force } = request.into_inner();
        let term = self.leadership.term().await?;
        if !force {
            require_clean(&term.stores, &path).await?;
        }
        let entry = Entry::new(who, "unmount", &path);
        let unmounted = term.mounts.unmount(&*self.proposer, &path).await;
        entry.close(&unmounted);
        unmounted?;
        Ok(Response::new(v1::UnmountResponse {}))
    }

    async fn changed(
        &self,
        request: Request<v1::ChangedRequest>,
    ) -> std::result::Result<Response<v1::ChangedResponse>, Status> {
        self.metrics.call("Changed");
        let v1::ChangedRequest { mount, body } = request.into_inner();
        let term = self.leadership.confirmed_term().await?;
        term.events.post(&mount, &body)?;
        Ok(Response::new(v1::ChangedResponse {}))
    }

    async fn set_access_policy(
        &self,
        request: Request<v1::AccessPolicy>,
    ) -> std::result::Result<Response<v1::SetAccessPolicyResponse>, Status> {
        self.metrics.call("SetAccessPolicy");
        let who = caller_name(&request);
        let _turn = self.policy_turn.lock().await;
        let term = self.leadership.confirmed_term().await?;
        let meta = term.namespace.meta();
        if request.get_ref().unless_lost && meta.awaits_policy() {
            return Err(
                Error::new(Code::Unavailable, "the mounts must be checked after a loss").into(),
            );
        }
        changes::replace(meta, &self.proposer, request.into_inner().into(), &who).await?;
        term.workers().set_policy(changes::for_workers(meta));
        Ok(Response::new(v1::SetAccessPolicyResponse {}))
    }

    async fn set_gateway_access(
        &self,
        request: Request<v1::GatewayAccess>,
    ) -> std::result::Result<Response<v1::SetGatewayAccessResponse>, Status> {
        self.metrics.call("SetGatewayAccess");
        let term = self.leadership.confirmed_term().await?;
        let who = caller_name(&request);
        let tenants = request.get_ref().tenants.len();
        if term.announced.set_gateway_access(request.into_inner()) {
            tracing::info!(
                who,
                tenants,
                "the keys or buckets of the gateways have changed"
            );
        }
        Ok(Response::new(v1::SetGatewayAccessResponse {}))
    }

    async fn set_volume_pods(
        &self,
        request: Request<v1::VolumePods>,
    ) -> std::result::Result<Response<v1::SetVolumePodsResponse>, Status> {
        self.metrics.call("SetVolumePods");
        let term = self.leadership.confirmed_term().await?;
        term.announced.set_pods(request.into_inner());
        Ok(Response::new(v1::SetVolumePodsResponse {}))
    }

    async fn set_backup_due(
        &self,
        request: Request<v1::BackupDue>,
    ) -> std::result::Result<Response<v1::SetBackupDueResponse>, Status> {
        self.metrics.call("SetBackupDue");
        let term = self.leadership.confirmed_term().await?;
        *term.announced.backup_due_s.write() = request.into_inner().at_s;
        Ok(Response::new(v1::SetBackupDueResponse {}))
    }

    async fn set_zones(
        &self,
        request: Request<v1::Zones>,
    ) -> std::result::Result<Response<v1::SetZonesResponse>, Status> {
        self.metrics.call("SetZones");
        let term = self.leadership.confirmed_term().await?;
        term.workers().set_zones(request.into_inner())?;
        Ok(Response::new(v1::SetZonesResponse {}))
    }

    async fn run_volume_job(
        &self,
        request: Request<v1::VolumeJob>,
    ) -> std::result::Result<Response<v1::VolumeJobProgress>, Status> {
        self.metrics.call("RunVolumeJob");
        let term = self.leadership.confirmed_term().await?;
        let done = volume::run(&term.stores, caller_name(&request), request.into_inner()).await?;
        Ok(Response::new(v1::VolumeJobProgress { done }))
    }

    async fn levels(
        &self,
        _request: Request<v1::LevelsRequest>,
    ) -> std::result::Result<Response<v1::LevelsResponse>, Status> {
        self.metrics.call("Levels");
        let term = self.leadership.confirmed_term().await?;
        let processes = term.upgrade.survey().await;
        Ok(Response::new(v1::LevelsResponse {
            level: term.upgrade.level().0,
            highest: Level::HIGHEST.0,
            processes: processes.into_iter().map(Into::into).collect(),
        }))
    }

    async fn finish_upgrade(
        &self,
        request: Request<v1::FinishUpgradeRequest>,
    ) -> std::result::Result<Response<v1::FinishUpgradeResponse>, Status> {
        self.metrics.call("FinishUpgrade");
        let term = self.leadership.confirmed_term().await?;
        let entry = Entry::new(caller_name(&request), "finish upgrade", &term.cluster);
        let raised = term.upgrade.raise(Level::HIGHEST).await;
        entry.close(&raised);
        raised?;
        let level = term.upgrade.level().0;
        Ok(Response::new(v1::FinishUpgradeResponse { level }))
    }

    async fn jobs(
        &self,
        _request: Request<v1::JobsRequest>,
    ) -> std::result::Result<Response<v1::JobsResponse>, Status> {
        self.metrics.call("Jobs");
        let jobs = self.leadership.confirmed_term().await?.context.jobs.list();
        Ok(Response::new(v1::JobsResponse { jobs }))
    }

    async fn drain(
        &self,
        request: Request<v1::DrainRequest>,
    ) -> std::result::Result<Response<v1::Job>, Status> {
        self.metrics.call("Drain");
        let term = self.settled_term().await?;
        let job = drain::ensure(&term.context, request.get_ref()).await?;
        Ok(Response::new(job))
    }

    async fn cancel_job(
        &self,
        request: Request<v1::CancelJobRequest>,
    ) -> std::result::Result<Response<v1::CancelJobResponse>, Status> {
        self.metrics.call("CancelJob");
        let term = self.leadership.confirmed_term().await?;
        let id = request.get_ref().id;
        let entry = Entry::new(caller_name(&request), "cancel job", id);
        let cancelled = term.context.jobs.cancel(id).await;
        entry.close(&cancelled);
        cancelled?;
        Ok(Response::new(v1::CancelJobResponse {}))
    }

    async fn start_warmup(
        &self,
        request: Request<v1::StartWarmupRequest>,
    ) -> std::result::Result<Response<v1::StartWarmupResponse>, Status> {
        self.metrics.call("StartWarmup");
        let v1::StartWarmupRequest {
            name,
            run,
            spec,
            wait_for,
        } = request.into_inner();
        let spec = spec.unwrap_or_default();
        let follow = spec.follow;
        let list = Some(spec.file_list).filter(|path| !path.is_empty());
        let spec = WarmupSpec {
            path: spec.path,
            include: spec.include,
            newer_than_s: spec.newer_than_s,
            copies: spec.copies,
            pin: spec.pin,
            bandwidth: spec.bandwidth,
        };
        let term = self.leadership.term().await?;
        if !wait_for.is_empty() {
            term.warmups.require_file(&wait_for).await?;
        }
        term.warmups.start(name, run, spec, list, follow).await?;
        Ok(Response::new(v1::StartWarmupResponse {}))
    }

    async fn remove_warmup(
        &self,
        request: Request<v1::RemoveWarmupRequest>,
    ) -> std::result::Result<Response<v1::RemoveWarmupResponse>, Status> {
        self.metrics.call("RemoveWarmup");
        let term = self.leadership.term().await?;
        term.warmups.remove(request.into_inner().name).await?;
        Ok(Response::new(v1::RemoveWarmupResponse {}))
    }

    async fn warmups(
        &self,
        _request: Request<v1::WarmupsRequest>,
    ) -> std::result::Result<Response<v1::WarmupsResponse>, Status> {
        self.metrics.call("Warmups");
        let term = self.leadership.confirmed_term().await?;
        let warmups = term.warmups.list()?;
        Ok(Response::new(v1::WarmupsResponse { warmups }))
    }
}
