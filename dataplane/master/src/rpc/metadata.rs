//! The gRPC service for the namespace: FUSE hosts and the command line use it.

use super::{Answer, calls::Calls, listing::Listing};
use crate::{
    error::Error,
    leader::leadership::Leadership,
    metrics::Metrics,
    raft::{proposer::Proposer, watch::Hub},
};
use forebay_meta::{Command, Reply};
use forebay_proto::{
    convert::{status, wants_any_voter},
    v1::{self, metadata_server::Metadata},
};
use forebay_service::Shutdown;
use forebay_types::{Code, FileRef, Ino, Name};
use futures::{StreamExt, future, stream};
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

pub(crate) struct MetadataService {
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) shutdown: Shutdown,
}

#[tonic::async_trait]
impl Metadata for MetadataService {
    async fn open_session(
        &self,
        request: Request<v1::OpenSessionRequest>,
    ) -> Result<Response<v1::OpenSessionResponse>, Status> {
        self.metrics.call("OpenSession");
        let client = request.into_inner().client;
        let term = self.leadership.term().await?;
        match self
            .proposer
            .propose(Command::OpenSession { client })
            .await?
        {
            Reply::Session(session) => Ok(Response::new(v1::OpenSessionResponse {
                cluster: term.cluster.clone(),
                session: session.0,
            })),
            _ => Err(status(
                Code::Internal,
                "the journal answered without a session",
            )),
        }
    }

    type CallsStream = Answer<v1::AnswerBatch>;

    async fn calls(
        &self,
        request: Request<Streaming<v1::CallBatch>>,
    ) -> Result<Response<Self::CallsStream>, Status> {
        self.metrics.call("Calls");
        // The stream ends with this term; the next leader answers the calls after it.
        let source = self.leadership.source(wants_any_voter(&request)).await?;
        let shutdown = source.shutdown().clone();
        let calls = Calls::new(
            request.into_inner(),
            source,
            self.proposer.clone(),
            self.metrics.clone(),
        );
        let answers = calls.take_until(async move { shutdown.begun().await });
        Ok(Response::new(answers.boxed()))
    }

    type ReadDirStream = Answer<v1::ReadDirResponse>;

    async fn read_dir(
        &self,
        request: Request<v1::ReadDirRequest>,
    ) -> Result<Response<Self::ReadDirStream>, Status> {
        self.metrics.call("ReadDir");
        let source = self.leadership.source(wants_any_voter(&request)).await?;
        let tree = source.ready().await?;
        let request = request.into_inner();
        let after = Some(request.after).filter(|after| !after.is_empty());
        let after = after.map(Name::new).transpose().map_err(Error::from)?;
        let dir = Ino(request.ino);
        let limit = Some(request.limit).filter(|limit| *limit > 0);
        if request.ahead && !tree.is_quickly_listed(dir).await? {
            return Ok(Response::new(stream::empty().boxed()));
        }
        let listing = Listing::open(&tree, dir, after, limit).await?;
        let batches = stream::try_unfold(listing, Listing::next);
        let batches = batches.take_until({
            let shutdown = self.shutdown.clone();
            async move { shutdown.begun().await }
        });
        Ok(Response::new(batches.boxed()))
    }

    type WatchStream = Answer<v1::Invalidation>;

    async fn watch(
        &self,
        _request: Request<v1::WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        self.metrics.call("Watch");
        let leadership = self.leadership.clone();
        let term = leadership.confirmed_term().await?;
        let changes = self.hub.subscribe(term.shutdown.clone());
        // Clients keep their leases while messages arrive. A partitioned master misses changes, so it must
        // prove that it leads before it sends a heartbeat.
        let proven = changes.then(move |message| {
            let leadership = leadership.clone();
            async move {
                if message == v1::Invalidation::default() {
                    leadership.confirmed_term().await?;
                }
                Ok(message)
            }
        });
        // The stream ends with the first failure.
        let proven = proven.scan(true, |sound, message: Result<_, Status>| {
            let go_on = std::mem::replace(sound, message.is_ok());
            future::ready(go_on.then_some(message))
        });
        Ok(Response::new(proven.boxed()))
    }

    async fn report_stale(
        &self,
        request: Request<v1::FileRef>,
    ) -> Result<Response<v1::ReportStaleResponse>, Status> {
        self.metrics.call("ReportStale");
        let file = FileRef::try_from(request.into_inner())?;
        let term = self.leadership.confirmed_term().await?;
        term.namespace.is_current(file.id.ino, true).await?;
        Ok(Response::new(v1::ReportStaleResponse {}))
    }

    async fn is_current(
        &self,
        request: Request<v1::FileRef>,
    ) -> Result<Response<v1::IsCurrentResponse>, Status> {
        self.metrics.call("IsCurrent");
        let file = FileRef::try_from(request.into_inner())?;
        let term = self.leadership.confirmed_term().await?;
        let current = term.namespace.is_current(file.id.ino, false).await?;
        Ok(Response::new(v1::IsCurrentResponse { current }))
    }

    async fn following(
        &self,
        request: Request<v1::FollowingRequest>,
    ) -> Result<Response<v1::FollowingResponse>, Status> {
        self.metrics.call("Following");
        let v1::FollowingRequest { ino, count } = request.into_inner();
        let term = self.leadership.confirmed_term().await?;
        let files = term.namespace.following(Ino(ino), count as usize)?;
        let files = files.into_iter().map(v1::FileRef::from).collect();
        Ok(Response::new(v1::FollowingResponse { files }))
    }

    async fn quotas(
        &self,
        request: Request<v1::QuotasRequest>,
    ) -> Result<Response<v1::QuotasResponse>, Status> {
        self.metrics.call("Quotas");
        let term = self.leadership.confirmed_term().await?;
        let quotas = term.quotas.quotas(request.into_inner()).await?;
        Ok(Response::new(v1::QuotasResponse { quotas }))
    }

    async fn usage(
        &self,
        request: Request<v1::UsageRequest>,
    ) -> Result<Response<v1::UsageResponse>, Status> {
        self.metrics.call("Usage");
        let term = self.leadership.confirmed_term().await?;
        let usage = term.mounts.usage(&request.into_inner().path);
        Ok(Response::new(v1::UsageResponse {
            files: usage.files,
            bytes: usage.bytes,
        }))
    }
}
