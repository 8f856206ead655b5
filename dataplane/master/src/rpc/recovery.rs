//! The gRPC service for backups in stores, and for what people decide after a loss.

use crate::{
    OpenUnderStore,
    backup::{checkpoint::Checkpoints, store::BackupStore},
    leader::{leadership::Leadership, term::LeaderTerm},
    metrics::Metrics,
    raft::proposer::Proposer,
    recovery::{heal::require_empty, survivor},
};
use forebay_meta::Command;
use forebay_namespace::{
    error::{self, Error},
    ports::Journal as _,
};
use forebay_proto::{
    convert::requested_mount,
    v1::{self, recovery_server::Recovery},
};
use forebay_rpc::{Dialer, caller_name};
use forebay_service::{Shutdown, audit::Entry, data_dir::DataDir};
use forebay_types::{Code, MountSpec};
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub(crate) struct RecoveryService {
    pub(crate) checkpoints: Checkpoints,
    pub(crate) under_stores: OpenUnderStore,
    pub(crate) data_dir: Arc<DataDir>,
    pub(crate) dialer: Dialer,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) shutdown: Shutdown,
}

impl RecoveryService {
    async fn store(
        &self,
        term: &LeaderTerm,
        spec: &MountSpec,
        keep: u32,
    ) -> error::Result<v1::StoreBackupResponse> {
        let store = (self.under_stores)(spec)?;
        let meta = term.namespace.meta();
        store.probe().await?;
        let (checkpoint, manifest) = self.checkpoints.reserve()?.write(meta.clone()).await?;
        let store = BackupStore {
            store,
            cluster: term.cluster.clone(),
        };
        Ok(v1::StoreBackupResponse {
            name: store
                .add(&checkpoint.dir, &manifest, meta.era()?, keep)
                .await?,
            bytes: manifest.files.iter().map(|item| item.size).sum(),
            // The credentials may be only for the directory of this cluster.
            other_clusters: store.strangers().await.unwrap_or_default(),
        })
    }

    async fn force(&self) -> error::Result<()> {
        let refusal = |text| Error::new(Code::InvalidArgument, text);
        let raft = self.proposer.raft();
        if self.data_dir.cluster().is_none() {
            return Err(refusal(
                "this master is empty: give the address of the one that has kept its disk",
            ));
        }
        if raft.status().leader != 0 {
            return Err(refusal(
                "the masters have a leader, and empty ones join it by themselves",
            ));
        }
        let members = raft.members();
        let others = members
            .iter()
            .filter(|member| member.id != self.leadership.node());
        let others: Option<Vec<_>> = others
            .map(|member| self.leadership.address(member))
            .collect();
        let others = others
            .ok_or_else(|| refusal("the address of a master is unknown: add it to 'peers'"))?;
        require_empty(&self.dialer, &others).await?;
        survivor::request(self.data_dir.path(), None).map_err(|error| {
            Error::new(
                Code::Internal,
                format!("cannot write to the data directory: {error}"),
            )
        })?;
        self.shutdown.begin();
        Ok(())
    }
}

#[tonic::async_trait]
impl Recovery for RecoveryService {
    async fn store_backup(
        &self,
        request: Request<v1::StoreBackupRequest>,
    ) -> Result<Response<v1::StoreBackupResponse>, Status> {
        self.metrics.call("StoreBackup");
        let who = caller_name(&request);
        let request = request.into_inner();
        let spec = requested_mount(request.store.unwrap_or_default())?;
        let term = self.leadership.confirmed_term().await?;
        let entry = Entry::new(who, "export metadata", &term.cluster);
        let stored = self.store(&term, &spec, request.keep).await;
        // Not the message: it may name the URI, and that a secret.
        entry.close(&stored.as_ref().map_err(|error| error.code));
        Ok(Response::new(stored?))
    }

    async fn force_quorum(
        &self,
        request: Request<v1::ForceQuorumRequest>,
    ) -> Result<Response<v1::ForceQuorumResponse>, Status> {
        self.metrics.call("ForceQuorum");
        let entry = Entry::new(
            caller_name(&request),
            "force quorum",
            self.leadership.node(),
        );
        let forced = self.force().await;
        entry.close(&forced);
        forced?;
        Ok(Response::new(v1::ForceQuorumResponse {}))
    }

    async fn release_lost(
        &self,
        request: Request<v1::ReleaseLostRequest>,
    ) -> Result<Response<v1::ReleaseLostResponse>, Status> {
        self.metrics.call("ReleaseLost");
        let term = self.leadership.confirmed_term().await?;
        let entry = Entry::new(caller_name(&request), "release lost files", &term.cluster);
        let released = term.context.proposer.propose(Command::ReleaseLost).await;
        entry.close(&released);
        released?;
        Ok(Response::new(v1::ReleaseLostResponse {}))
    }
}
