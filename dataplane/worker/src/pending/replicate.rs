//! The calls of a worker to the others that have its dirty files.

use super::{digest, table::Entry};
use crate::{engine::Engine, upload::size};
use forebay_client::{Error, Result, call::error_of};
use forebay_proto::v1::{
    CheckDirtyRequest, CheckDirtyResponse, Digest, PendingFile, PutReplicaRequest,
    RemoveReplicaRequest, put_replica_request::Part, replication_client::ReplicationClient,
};
use forebay_types::{Code, MountId, PAGE_SIZE, WorkerId};
use futures::{
    SinkExt as _,
    channel::mpsc,
    future::{join_all, try_join, try_join_all},
};
use std::{fs::File, sync::Arc, time::Duration};
use tokio::time::timeout;
use tonic::{Response, Status, transport::Channel};

/// Timeout of calls without content.
const TIMEOUT: Duration = Duration::from_secs(2);
/// A holder may take this long for a replica, and a second more for each `MIN_RATE` bytes.
const PUT_TIMEOUT: Duration = Duration::from_secs(10);
const MIN_RATE: u64 = 4 << 20;

impl Engine {
    /// Sends a record to its holders, with the content unless it has a digest. Returns the digest of the replicas.
    pub(super) async fn replicate(
        &self,
        content: &Arc<File>,
        row: &PendingFile,
    ) -> Result<Option<Digest>> {
        if row.holders.is_empty() {
            return Ok(None);
        }
        let (size, mount) = (
            size(content)?,
            MountId(row.file.as_ref().map_or(0, |file| file.mount)),
        );
        let limit = PUT_TIMEOUT + Duration::from_secs(size / MIN_RATE);
        let _turn = self
            .replication_room
            .acquire_many(size.min(PAGE_SIZE) as u32)
            .await;
        let (mut senders, mut calls) = (Vec::new(), Vec::new());
        for holder in &row.holders {
            // Record, content and digest of a small file leave in one packet.
            let (sender, parts) = mpsc::channel(if size <= PAGE_SIZE { 3 } else { 1 });
            senders.push(sender);
            calls.push(async move {
                let put = self.call(*holder, limit, |mut client| async move {
                    client.put(parts).await
                });
                put.await
                    .inspect_err(|error| self.sources.avoid(WorkerId(*holder), mount, error))
            });
        }
        let produce = async move {
            send(&mut senders, Part::Record(row.clone())).await;
            if row.digest.is_some() {
                return Ok(row.digest);
            }
            let mut sum = Digest::default();
            for range in digest::pieces(size) {
                let bytes = self.part(content, range).await?;
                sum = digest::extend(sum, &bytes);
                send(&mut senders, Part::Data(bytes)).await;
            }
            send(&mut senders, Part::Digest(sum)).await;
            Ok(Some(sum))
        };
        Ok(try_join(produce, try_join_all(calls)).await?.0)
    }

    /// A holder that misses this learns of it from its next check.
    pub(super) async fn remove_replicas(&self, entry: &Entry) {
        let request = RemoveReplicaRequest {
            id: entry.row.id,
            number: entry.row.number,
        };
        let remove = |holder: &u64| {
            self.call(*holder, TIMEOUT, move |mut client| async move {
                client.remove(request).await
            })
        };
        join_all(entry.row.holders.iter().map(remove)).await;
    }

    /// Asks a worker what has become of files. `None`: it is unreachable.
    pub(super) async fn check(&self, worker: u64, ids: Vec<u64>) -> Option<CheckDirtyResponse> {
        let check = self.call(worker, TIMEOUT, |mut client| async move {
            client.check(CheckDirtyRequest { ids }).await
        });
        // Another worker may have got its address.
        check
            .await
            .ok()
            .filter(|response| response.worker == worker)
    }

    async fn call<T, F>(
        &self,
        worker: u64,
        limit: Duration,
        call: impl FnOnce(ReplicationClient<Channel>) -> F,
    ) -> Result<T>
    where
        F: Future<Output = std::result::Result<Response<T>, Status>>,
    {
        let unreachable = || {
            Error::new(
                Code::Unavailable,
                format!("worker {} is unreachable", WorkerId(worker)),
            )
        };
        let view = self.sources.view();
        let known = view
            .topology
            .workers
            .iter()
            .find(|known| known.id.0 == worker);
        let address = &known.ok_or_else(unreachable)?.address;
        let response = timeout(limit, call(self.sources.workers.replication(address))).await;
        let response = response.map_err(|_| unreachable())?;
        response
            .map(Response::into_inner)
            .map_err(|status| error_of(address, "replication", &status))
    }
}

async fn send(holders: &mut [mpsc::Sender<PutReplicaRequest>], part: Part) {
    for holder in holders {
        // If the call has ended, it has the error.
        let _ = holder
            .send(PutReplicaRequest {
                part: Some(part.clone()),
            })
            .await;
    }
}
