//! The gRPC service `Replication`: keeps replicas of the dirty files of other workers.

use super::{digest, table::Entry};
use crate::engine::Engine;
use forebay_client::{DraftRecord, Error, Result};
use forebay_proto::{
    convert::status,
    v1::{
        CheckDirtyRequest, CheckDirtyResponse, Digest, PendingFile, PutReplicaRequest,
        PutReplicaResponse, RemoveReplicaRequest, RemoveReplicaResponse, put_replica_request::Part,
        replication_server::Replication,
    },
};
use forebay_types::{Code, MountId};
use futures::{TryFutureExt as _, future::try_join};
use std::{
    collections::HashSet, fs::File, io, os::unix::fs::FileExt as _, sync::Arc, time::Duration,
};
use tokio::time::timeout;
use tonic::{Request, Response, Status, Streaming};

/// How long the next part of a replica may take.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

type Answer<T> = std::result::Result<Response<T>, Status>;

pub(crate) struct ReplicationService(pub(crate) Arc<Engine>);

#[tonic::async_trait]
impl Replication for ReplicationService {
    async fn put(
        &self,
        request: Request<Streaming<PutReplicaRequest>>,
    ) -> Answer<PutReplicaResponse> {
        let put = self.0.put_replica(request.into_inner()).await;
        put.map_err(|error| status(error.code, error.message))?;
        Ok(Response::new(PutReplicaResponse {}))
    }

    async fn remove(
        &self,
        request: Request<RemoveReplicaRequest>,
    ) -> Answer<RemoveReplicaResponse> {
        let RemoveReplicaRequest { id, number } = request.into_inner();
        for entry in self
            .0
            .replicas(id)
            .into_iter()
            .filter(|entry| entry.row.number <= number)
        {
            let removed = self.0.forget_entry(&entry).await;
            removed.map_err(|error| status(error.code, error.message))?;
        }
        Ok(Response::new(RemoveReplicaResponse {}))
    }

    async fn check(&self, request: Request<CheckDirtyRequest>) -> Answer<CheckDirtyResponse> {
        let ids: HashSet<_> = request.into_inner().ids.into_iter().collect();
        let table = self.0.pending.lock();
        let kept = table.entries.values().map(|entry| entry.row.id);
        Ok(Response::new(CheckDirtyResponse {
            worker: self.0.sources.own.0,
            incarnation: table.incarnation,
            kept: kept.filter(|id| ids.contains(id)).collect(),
            recovered: table
                .recovered
                .iter()
                .copied()
                .filter(|id| ids.contains(id))
                .collect(),
        }))
    }
}

fn refused(why: &str) -> Error {
    Error::new(Code::Unavailable, format!("cannot keep a replica: {why}"))
}

async fn next(parts: &mut Streaming<PutReplicaRequest>) -> Result<Option<Part>> {
    let message = timeout(IDLE_TIMEOUT, parts.message())
        .await
        .map_err(|_| refused("timed out"))?;
    Ok(message
        .map_err(|status| refused(status.message()))?
        .and_then(|request| request.part))
}

impl Engine {
    /// The replica of a file. There are two while it is being replaced, and after a crash at that moment.
    fn replicas(&self, id: u64) -> Vec<Entry> {
        self.pending
            .lock()
            .select(|entry| entry.row.is_replica && entry.row.id == id)
    }

    async fn put_replica(&self, mut parts: Streaming<PutReplicaRequest>) -> Result<()> {
        let Some(Part::Record(row)) = next(&mut parts).await? else {
            return Err(refused("it has no record"));
        };
        let mut row = PendingFile {
            is_replica: true,
            holders: Vec::new(),
            ..row
        };
        let record = row.file.clone().and_then(DraftRecord::read);
        let mount = record
            .ok_or_else(|| refused("its record is invalid"))?
            .mount;
        let mount = self.present(mount);
        let mounted = self.sources.mounted(mount).await?;
        if !mounted.spec().has_dirty_files()
            || mounted.spec().is_isolated()
            || row.origin == self.sources.own.0
        {
            return Err(refused("its mount has no replicas here"));
        }
        // The origin must not choose where an unsent file is retried.
        row.mount_path.clone_from(&mounted.spec().path);
        // Gets its credentials while the masters are reachable.
        self.sources.store_of(mount).await?;
        let mut before = self.replaceable(&row)?;
        // A certificate is not enough to have objects stored: a worker that the masters admit must know the random id.
        if before.is_empty()
            && self
                .check(row.origin, vec![row.id])
                .await
                .is_none_or(|origin| origin.kept.is_empty())
        {
            self.sources.suspect();
            return Err(refused("its origin does not confirm it"));
        }
        let content = if row.digest.is_none() {
            let (content, digest) = self.receive(mount, &mut parts).await?;
            row.digest = Some(digest);
            content
        } else {
            let same = before.pop().filter(|entry| entry.row.digest == row.digest);
            let content = self
                .open_pending(&same.ok_or_else(|| refused("its content is missing"))?)
                .await?;
            content.ok_or_else(|| refused("its content is lost"))?
        };
        let _turn = self.takeover.read().await;
        let before = self.replaceable(&row)?;
        if !self.put_pending(&content, &row, true).await? {
            return Err(refused("too many dirty files"));
        }
        let id = super::id_of(&content)?;
        for entry in before.iter().filter(|entry| entry.content != id) {
            self.forget_entry(entry).await?;
        }
        Ok(())
    }

    /// The replicas that a record would replace. Fails if it must not.
    fn replaceable(&self, row: &PendingFile) -> Result<Vec<Entry>> {
        let before = self.replicas(row.id);
        let table = self.pending.lock();
        if table.is_draining {
            Err(refused("this worker is stopping"))
        } else if table.recovered.contains(&row.id) || before.iter().any(|entry| entry.is_orphan) {
            Err(refused("this worker has taken the file over"))
        } else if before.iter().any(|entry| entry.row.number > row.number) {
            Err(refused("it is outdated"))
        } else {
            Ok(before)
        }
    }

    /// Receives content into a file without a name.
    async fn receive(
        &self,
        mount: MountId,
        parts: &mut Streaming<PutReplicaRequest>,
    ) -> Result<(Arc<File>, Digest)> {
        let content = Arc::new(self.create_draft(mount).await?);
        let room = self
            .store
            .tiers()
            .iter()
            .map(|tier| tier.quota / 2)
            .max()
            .unwrap_or(0);
        let (mut sum, mut part) = (Digest::default(), next(parts).await?);
        loop {
            match part {
                Some(Part::Data(_)) if sum.size > room => return Err(refused("it is too large")),
                Some(Part::Data(bytes)) => {
                    let (content, length) = (content.clone(), bytes.len() as u64);
                    let write = move || {
                        content.write_all_at(&bytes, sum.size)?;
                        Ok(digest::extend(sum, &bytes))
                    };
                    let written = self
                        .disk
                        .sized(length, write)
                        .map_err(|error: io::Error| refused(&error.to_string()));
                    // The disk takes about as long as the network.
                    (sum, part) = try_join(written, next(parts)).await?;
                }
                Some(Part::Digest(sent)) if sent == sum => return Ok((content, sum)),
                _ => return Err(refused("its content is incomplete")),
            }
        }
    }
}
