//! The gRPC service for the console.

use crate::{
    insight::{activity::activity, browse::browse, explain::explain, search::search},
    leader::leadership::Leadership,
    metrics::Metrics,
    raft::proposer::Proposer,
};
use forebay_namespace::error::{Error, blocking};
use forebay_proto::{
    convert::{to_any_voter, wants_any_voter},
    v1::{self, insight_client::InsightClient, insight_server::Insight},
};
use forebay_rpc::{Dialer, MAX_MESSAGE};
use forebay_types::Code;
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};
use tonic::{Request, Response, Status};

/// Searches that run at the same time, …
const SEARCHES: usize = 2;
/// … and for how long each.
const SEARCH_TIME: Duration = Duration::from_secs(1);

pub(crate) struct InsightService {
    dialer: Dialer,
    leadership: Arc<Leadership>,
    proposer: Arc<Proposer>,
    metrics: Arc<Metrics>,
    searches: Arc<Semaphore>,
    /// Followers that have failed to search: the next one is asked then.
    failures: AtomicUsize,
}

impl InsightService {
    pub(crate) fn beside(admin: &super::admin::AdminService) -> InsightService {
        InsightService {
            dialer: admin.dialer.clone(),
            leadership: admin.leadership.clone(),
            proposer: admin.proposer.clone(),
            metrics: admin.metrics.clone(),
            searches: Arc::new(Semaphore::new(SEARCHES)),
            failures: AtomicUsize::new(0),
        }
    }

    /// A new search is refused at once. One that has begun waits for the others.
    async fn turn_of(&self, request: &v1::SearchRequest) -> Result<OwnedSemaphorePermit, Error> {
        let patience = if request.cursor.is_empty() {
            Duration::ZERO
        } else {
            5 * SEARCH_TIME
        };
        let turn = timeout(patience, self.searches.clone().acquire_owned()).await;
        turn.ok().and_then(Result::ok).ok_or_else(|| {
            Error::new(
                Code::QuotaExceeded,
                "two other searches are running: try again in a moment",
            )
        })
    }

    async fn search_on_follower(
        &self,
        request: v1::SearchRequest,
    ) -> Option<Response<v1::SearchResponse>> {
        let members = self.proposer.raft().members();
        let followers: Vec<_> = members
            .iter()
            .filter(|it| it.voter && it.id != self.leadership.node())
            .collect();
        let address = self
            .leadership
            .address(followers[self.failures.load(Relaxed).checked_rem(followers.len())?])?;
        let mut client = InsightClient::new(self.dialer.channel(&address))
            .max_decoding_message_size(MAX_MESSAGE);
        let answer = timeout(2 * SEARCH_TIME, client.search(to_any_voter(request)))
            .await
            .ok()
            .and_then(Result::ok);
        self.failures.fetch_add(answer.is_none().into(), Relaxed);
        answer.map(|answer| Response::new(answer.into_inner()))
    }
}

#[tonic::async_trait]
impl Insight for InsightService {
    async fn search(
        &self,
        request: Request<v1::SearchRequest>,
    ) -> Result<Response<v1::SearchResponse>, Status> {
        self.metrics.call("Search");
        let is_passed_on = wants_any_voter(&request);
        let source = self.leadership.source(is_passed_on).await?;
        let request = request.into_inner();
        let turn = self.turn_of(&request).await?;
        if !is_passed_on && let Some(answer) = self.search_on_follower(request.clone()).await {
            return Ok(answer);
        }
        let meta = source.ready().await?.meta().clone();
        let found = blocking(move || {
            let _turn = turn;
            search(&meta, &request, Instant::now() + SEARCH_TIME)
        });
        Ok(Response::new(found.await??))
    }

    async fn activity(
        &self,
        request: Request<v1::ActivityRequest>,
    ) -> Result<Response<v1::ActivityResponse>, Status> {
        self.metrics.call("Activity");
        let term = self.leadership.confirmed_term().await?;
        Ok(Response::new(activity(&term, request.into_inner()).await?))
    }

    async fn daily_usage(
        &self,
        request: Request<v1::DailyUsageRequest>,
    ) -> Result<Response<v1::DailyUsageResponse>, Status> {
        self.metrics.call("DailyUsage");
        let term = self.leadership.confirmed_term().await?;
        Ok(Response::new(
            term.ledger.daily(request.into_inner()).await?,
        ))
    }

    async fn browse(
        &self,
        request: Request<v1::BrowseRequest>,
    ) -> Result<Response<v1::BrowseResponse>, Status> {
        self.metrics.call("Browse");
        let term = self.leadership.confirmed_term().await?;
        Ok(Response::new(browse(&term, request.into_inner()).await?))
    }

    async fn explain(
        &self,
        request: Request<v1::ExplainRequest>,
    ) -> Result<Response<v1::Explanation>, Status> {
        self.metrics.call("Explain");
        let term = self.leadership.confirmed_term().await?;
        Ok(Response::new(
            explain(&term, &request.get_ref().path).await?,
        ))
    }
}
