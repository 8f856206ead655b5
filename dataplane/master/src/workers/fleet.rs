//! Connections to the live workers, and calls to all of them.

use super::registry::Workers;
use forebay_client::{Topology, WorkerInfo, WorkerPool};
use forebay_namespace::error::{Error, Result};
use forebay_proto::{
    convert::code_of,
    v1::{
        self, copies_client::CopiesClient, worker_data_client::WorkerDataClient,
        worker_insight_client::WorkerInsightClient,
    },
};
use forebay_rpc::Dialer;
use forebay_types::{Code, FileId, WorkerId};
use futures::future::try_join_all;
use std::{
    collections::BTreeSet,
    future::Future,
    sync::Arc,
    time::{Duration, Instant},
};
use tonic::{Response, Status, Streaming, transport::Channel};

/// Most files of a request.
pub(crate) const FILES: usize = 4_096;

/// Timeout for a request with [`FILES`] files.
const LIMIT: Duration = Duration::from_secs(30);
/// The pause between checks whether a worker is there.
const VACANCY_PAUSE: Duration = Duration::from_secs(2);

pub(crate) type Client = WorkerDataClient<Channel>;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Fleet {
    workers: Arc<Workers>,
    pool: Arc<WorkerPool>,
}

/// The answer of a worker to `List`.
pub(crate) struct Listing<'a> {
    fleet: &'a Fleet,
    worker: &'a WorkerInfo,
    pub(crate) totals: v1::ListResponse,
    messages: Streaming<v1::ListResponse>,
}

impl Listing<'_> {
    /// The next files; `None` after the last.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<v1::list_response::File>>> {
        let message = self
            .fleet
            .while_live("list", self.worker, self.messages.message());
        Ok(message.await?.map(|message| message.files))
    }
}

impl Fleet {
    pub(crate) fn new(workers: Arc<Workers>, dialer: &Dialer) -> Fleet {
        Fleet {
            workers,
            pool: Arc::new(WorkerPool::new(dialer)),
        }
    }

    pub(crate) fn workers(&self) -> &Workers {
        &self.workers
    }

    pub(crate) fn topology(&self) -> Topology {
        self.workers.topology(Instant::now())
    }

    /// The live workers.
    pub(crate) fn ids(&self) -> BTreeSet<WorkerId> {
        let live = self.workers.live(Instant::now());
        live.iter().map(|worker| worker.id).collect()
    }

    /// Resolves when the workers have had time to register, and there is one.
    pub(crate) async fn staffed(&self) {
        self.workers.settled().await;
        while self.ids().is_empty() {
            tokio::time::sleep(VACANCY_PAUSE).await;
        }
    }

    pub(crate) fn client(&self, worker: &WorkerInfo) -> Client {
        self.pool.get(&worker.address)
    }

    pub(crate) fn copies(&self, worker: &WorkerInfo) -> CopiesClient<Channel> {
        self.pool.copies(&worker.address)
    }

    pub(crate) fn insight(&self, worker: &WorkerInfo) -> WorkerInsightClient<Channel> {
        self.pool.insight(&worker.address)
    }

    /// Calls every live worker about `files`; returns the answers in the order of worker ids.
    pub(crate) async fn ask_all<T, F>(
        &self,
        what: &str,
        files: &[FileId],
        ask: impl Fn(Client, v1::FilesRequest) -> F,
    ) -> Result<Vec<(WorkerInfo, T)>>
    where
        F: Future<Output = std::result::Result<Response<T>, Status>>,
    {
        let workers = self.workers.live(Instant::now());
        try_join_all(workers.into_iter().map(async |worker| {
            let request = v1::FilesRequest {
                files: files.iter().copied().map(Into::into).collect(),
            };
            let answer = self
                .ask(what, &worker, ask(self.client(&worker), request))
                .await?;
            Ok((worker, answer))
        }))
        .await
    }

    /// The cached files of a worker.
    pub(crate) async fn list<'a>(
        &'a self,
        worker: &'a WorkerInfo,
        request: v1::ListRequest,
    ) -> Result<Listing<'a>> {
        let mut messages = self
            .ask("list", worker, self.client(worker).list(request))
            .await?;
        let totals = self.while_live("list", worker, messages.message()).await?;
        Ok(Listing {
            fleet: self,
            worker,
            totals: totals.unwrap_or_default(),
            messages,
        })
    }

    /// Waits for work of a worker that may take any time. A stream to a dead machine does not end, but its heartbeats do.
    pub(crate) async fn while_live<T>(
        &self,
        what: &str,
        worker: &WorkerInfo,
        work: impl Future<Output = std::result::Result<T, Status>>,
    ) -> Result<T> {
        let death = async {
            loop {
                tokio::time::sleep(VACANCY_PAUSE).await;
                if !self.workers.is_live(worker.id, Instant::now()) {
                    return Error::new(Code::Unavailable, "it no longer sends heartbeats");
                }
            }
        };
        let result = tokio::select! {
            done = work => done.map_err(|status| Error::new(code_of(&status), status.message())),
            error = death => Err(error),
        };
        result.map_err(|error| error.context(format!("{what} at worker {}", worker.address)))
    }

    /// Waits for the answer of a worker, up to a timeout.
    pub(crate) async fn ask<T>(
        &self,
        what: &str,
        worker: &WorkerInfo,
        answer: impl Future<Output = std::result::Result<Response<T>, Status>>,
    ) -> Result<T> {
        let at = &worker.address;
        match tokio::time::timeout(LIMIT, answer).await {
            Ok(Ok(answer)) => Ok(answer.into_inner()),
            Ok(Err(status)) => Err(Error::new(
                code_of(&status),
                format!("{what} at worker {at}: {}", status.message()),
            )),
            Err(_) => {
                let text = format!("{what} at worker {at}: no answer in {} s", LIMIT.as_secs());
                Err(Error::new(Code::Timeout, text))
            }
        }
    }
}
