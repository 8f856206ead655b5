//! The gRPC service that lets workers delete the contents of scratch files, and hand them over when they stop.

use crate::{
    access::{Authorizer, worker_of},
    jobs::drain,
    leader::{leadership::Leadership, term::LeaderTerm},
    metrics::Metrics,
    raft::proposer::Proposer,
};
use forebay_meta::{Command, Meta};
use forebay_namespace::{
    change::outbox::Outbox,
    error::{Error, Result, blocking},
    ports::Journal as _,
};
use forebay_proto::{
    MAX_COLLECTED,
    v1::{self, scratch_server::Scratch},
};
use forebay_types::{Code, ScratchContent, WorkerId};
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub(crate) struct ScratchService {
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) leadership: Arc<Leadership>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) metrics: Arc<Metrics>,
}

/// Returns the term, if the caller is that worker of this cluster.
pub(super) async fn admit(
    leadership: &Leadership,
    authorizer: &Authorizer,
    node: Option<String>,
    worker: WorkerId,
    cluster: &str,
) -> Result<Arc<LeaderTerm>> {
    let term = leadership.confirmed_term().await?;
    authorizer.admit_worker(node.as_deref())?;
    let is_registered = |node: String| {
        term.workers()
            .of_node(&node)
            .is_some_and(|known| known.id == worker.0)
    };
    if cluster != term.cluster || !node.is_none_or(is_registered) {
        let text = format!("worker {worker} is not registered with this cluster");
        return Err(Error::new(Code::Unavailable, text));
    }
    Ok(term)
}

impl ScratchService {
    async fn answer(
        &self,
        node: Option<String>,
        request: v1::CollectRequest,
    ) -> Result<v1::CollectResponse> {
        let worker = WorkerId(request.worker);
        let term = admit(
            &self.leadership,
            &self.authorizer,
            node,
            worker,
            &request.cluster,
        )
        .await?;
        let read = |contents: Vec<v1::ScratchContent>| {
            contents
                .into_iter()
                .take(MAX_COLLECTED)
                .map(ScratchContent::from)
        };
        let contents: Vec<_> = read(request.deleted)
            .filter(|content| content.worker == worker)
            .collect();
        // Its tiers may have contents of an earlier worker.
        let held = read(request.held).collect();
        if !contents.is_empty() {
            self.proposer
                .propose(Command::ForgetContents { contents })
                .await?;
        }
        let meta = term.namespace.meta().clone();
        let outbox = term.stores.through.outbox.clone();
        blocking(move || check(&meta, &outbox, worker, held)).await?
    }
}

fn check(
    meta: &Meta,
    outbox: &Outbox,
    worker: WorkerId,
    held: Vec<ScratchContent>,
) -> Result<v1::CollectResponse> {
    let mut garbage = meta.garbage(worker, MAX_COLLECTED)?;
    let mut unknown = Vec::new();
    outbox.spare(&mut garbage);
    let era = meta.era()?;
    let mut spared = 0;
    for content in held {
        let is_mounted = meta.mount(content.mount).is_some();
        if is_mounted && meta.has_content(content)? {
            continue;
        }
        if era
            .as_ref()
            .is_some_and(|era| era.may_lack_names(content.mount))
        {
            spared += 1;
        } else if is_mounted {
            unknown.push(content.into());
        } else {
            garbage.push(content);
        }
    }
    if spared > 0 {
        tracing::warn!(
            %worker,
            files = spared,
            "a worker keeps scratch files that have lost their names in a restore: copy what you need from its tiers, then run 'forebay release-lost'"
        );
    }
    let garbage = garbage.into_iter().map(Into::into).collect();
    Ok(v1::CollectResponse { garbage, unknown })
}

#[tonic::async_trait]
impl Scratch for ScratchService {
    async fn collect(
        &self,
        request: Request<v1::CollectRequest>,
    ) -> std::result::Result<Response<v1::CollectResponse>, Status> {
        self.metrics.call("Collect");
        let node = worker_of(&request);
        Ok(Response::new(
            self.answer(node, request.into_inner()).await?,
        ))
    }

    async fn leave(
        &self,
        request: Request<v1::LeaveRequest>,
    ) -> std::result::Result<Response<v1::LeaveResponse>, Status> {
        self.metrics.call("Leave");
        let node = worker_of(&request);
        let request = request.into_inner();
        let worker = WorkerId(request.worker);
        let term = admit(
            &self.leadership,
            &self.authorizer,
            node,
            worker,
            &request.cluster,
        )
        .await?;
        term.settled().await;
        let answer = drain::leave(&term.context, worker, request.is_ephemeral).await?;
        Ok(Response::new(answer))
    }
}
