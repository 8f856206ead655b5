//! Finds the files that could not be uploaded, for `problems`, `retry` and `discard`.

use crate::{cluster::Target, failure::Failure};
use forebay_client::{TopologyCache, WorkerPool, call::error_of};
use forebay_proto::v1::{ListUnsentRequest, UnsentFile, UnsentId};
use forebay_rpc::Dialer;
use forebay_types::{Address, policy::is_within};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::{cmp::Reverse, time::Duration};
use tokio::time::timeout;

/// Workers that are asked at the same time, and how long each may take.
const PARALLEL: usize = 64;
const TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct FailedUploads {
    pub(super) pool: WorkerPool,
    /// With their workers; the newest first.
    pub(super) files: Vec<(Address, UnsentFile)>,
    /// An error if a live worker did not answer.
    pub(super) complete: Result<(), Failure>,
}

impl FailedUploads {
    /// Those of the whole cluster.
    pub(super) async fn list(dialer: &Dialer, target: &Target) -> Result<FailedUploads, Failure> {
        let topology = TopologyCache::new(target.master.clone()).get().await?;
        let pool = WorkerPool::new(dialer);
        let ask = async |worker: Address| {
            let list = async {
                let files = pool.unsent(&worker).list(ListUnsentRequest {}).await?;
                files
                    .into_inner()
                    .map_ok(|file| (worker.clone(), file))
                    .try_collect::<Vec<_>>()
                    .await
            };
            match timeout(TIMEOUT, list).await {
                Ok(files) => files
                    .map_err(|status| error_of(&worker, "listing unsent files", &status).into()),
                Err(_) => Err(Failure::run(format!(
                    "worker {worker} does not answer: it may have more unsent files"
                ))),
            }
        };
        let answers =
            stream::iter(topology.workers.iter()).map(|worker| ask(worker.address.clone()));
        let mut files = Vec::new();
        let mut complete = Ok(());
        for answer in answers.buffer_unordered(PARALLEL).collect::<Vec<_>>().await {
            complete = complete.and(answer.map(|more| files.extend(more)));
        }
        files.sort_by_key(|(_, file)| Reverse(file.since_ns));
        Ok(FailedUploads {
            pool,
            files,
            complete,
        })
    }

    /// The unsent ones at or below a path. Fails if there are none, or if some may be missing.
    pub(super) fn unsent(self, target: &Target) -> Result<(WorkerPool, Vec<Unsent>), Failure> {
        self.complete?;
        let mut files = self.files;
        files.retain(|(_, file)| is_within(&file.path, &target.path));
        let why = if files.is_empty() {
            "give a path that 'forebay fs problems' lists as unsent, or as refused by the store"
        } else {
            "dirty ones are retried automatically"
        };
        let unsent = |(worker, file): (_, UnsentFile)| {
            Some(Unsent {
                worker,
                id: file.id?,
                file,
            })
        };
        let unsent: Vec<_> = files.into_iter().filter_map(unsent).collect();
        if unsent.is_empty() {
            return Err(Failure::run(format!(
                "{}: no unsent files: {why}",
                target.shown()
            )));
        }
        Ok((self.pool, unsent))
    }
}

pub(super) struct Unsent {
    pub(super) worker: Address,
    pub(super) id: UnsentId,
    pub(super) file: UnsentFile,
}
