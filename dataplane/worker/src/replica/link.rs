//! The stream of an origin to a holder.

use super::{STAGE_HEADER, STAGE_PATH, patience};
use crate::source::Sources;
use bytes::Bytes;
use forebay_client::{Error, Result, call::error_of};
use forebay_proto::v1::{
    Delta, MirrorRequest, MirrorResponse, PendingFile,
    mirror_request::{Hello, Seal, What},
};
use forebay_rpc::frames;
use forebay_types::{Address, Code, MountId, WorkerId};
use futures::{StreamExt as _, TryStreamExt as _, future::join_all, stream};
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout,
};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Request, Status};

/// Requests that wait to be sent.
const QUEUE: usize = 64;

/// The calls without an answer; `None` once the stream has ended.
type Waiting = Mutex<Option<HashMap<u64, oneshot::Sender<MirrorResponse>>>>;

pub(super) struct Link {
    holder: WorkerId,
    address: Address,
    stream: u64,
    requests: mpsc::Sender<MirrorRequest>,
    waiting: Arc<Waiting>,
    calls: AtomicU64,
    _receiver: AbortOnDropHandle<()>,
}

pub(super) fn unreachable(worker: WorkerId) -> Error {
    Error::new(Code::Unavailable, format!("worker {worker} is unreachable"))
}

impl Link {
    pub(super) async fn open(
        sources: &Sources,
        holder: WorkerId,
        address: Address,
        stream: u64,
    ) -> std::result::Result<Link, Status> {
        let (requests, mut queued) = mpsc::channel(QUEUE);
        let hello = MirrorRequest {
            call: 0,
            what: Some(What::Hello(Hello {
                origin: sources.own.0,
                stream,
            })),
        };
        let all =
            stream::iter([hello]).chain(stream::poll_fn(move |context| queued.poll_recv(context)));
        let mut responses = sources
            .workers
            .replication(&address)
            .mirror(all)
            .await?
            .into_inner();
        let waiting = Arc::new(Waiting::new(Some(HashMap::new())));
        let callers = waiting.clone();
        let receiver = tokio::spawn(async move {
            while let Ok(Some(response)) = responses.message().await {
                if let Some(caller) = callers
                    .lock()
                    .as_mut()
                    .and_then(|all| all.remove(&response.call))
                {
                    // It may have given up.
                    let _ = caller.send(response);
                }
            }
            *callers.lock() = None;
        });
        Ok(Link {
            holder,
            address,
            stream,
            requests,
            waiting,
            calls: AtomicU64::new(1),
            _receiver: AbortOnDropHandle::new(receiver),
        })
    }

    pub(super) fn leads_to(&self, address: &Address) -> bool {
        self.address == *address && self.waiting.lock().is_some()
    }

    pub(super) async fn call(&self, what: What) -> Result<()> {
        let ask = async {
            let (place, call, (caller, response)) = (
                self.requests.reserve().await.ok()?,
                self.calls.fetch_add(1, Relaxed),
                oneshot::channel(),
            );
            self.waiting.lock().as_mut()?.insert(call, caller);
            place.send(MirrorRequest {
                call,
                what: Some(what),
            });
            response.await.ok()
        };
        match ask.await.ok_or_else(|| unreachable(self.holder))? {
            MirrorResponse { code: 0, .. } => Ok(()),
            MirrorResponse { code, reason, .. } => Err(Error::new(
                Code::from_number(code as u8),
                format!("worker {}: {reason}", self.address),
            )),
        }
    }
}

/// The streams to all holders of a file.
#[derive(Clone)]
pub(crate) struct Links {
    pub(super) sources: Arc<Sources>,
    pub(super) mount: MountId,
    pub(super) all: Vec<Arc<Link>>,
}

impl Links {
    pub(super) fn are(&self, other: &Links) -> bool {
        self.all
            .iter()
            .map(|it| it.stream)
            .eq(other.all.iter().map(|it| it.stream))
    }

    /// `Stale`: a holder would get another content.
    pub(crate) async fn seal(&self, row: &PendingFile, delta: Option<Delta>) -> Result<()> {
        self.each(patience(row.digest.map_or(0, |it| it.size)), |link| {
            link.call(What::Seal(Seal {
                record: Some(row.clone()),
                delta: delta.clone(),
            }))
        })
        .await
    }

    pub(super) async fn stage(&self, stage: u64, offset: u64, bytes: &Bytes) -> Result<()> {
        self.each(patience(0), |link| async move {
            let mut request = Request::new(frames::with_bytes(bytes.clone()));
            request.metadata_mut().insert(
                STAGE_HEADER,
                format!("{} {stage} {} {offset}", link.stream, self.mount.0)
                    .parse()
                    .expect("it has only digits"),
            );
            let sent = async {
                self.sources
                    .workers
                    .transfer(&link.address, STAGE_PATH, request, bytes.len() as u64)
                    .await?
                    .try_next()
                    .await
            };
            sent.await
                .map(drop)
                .map_err(|status| error_of(&link.address, "replication", &status))
        })
        .await
    }

    pub(super) fn discard(&self, stage: u64) {
        for link in &self.all {
            // Otherwise it expires.
            let _ = link.requests.try_send(MirrorRequest {
                call: 0,
                what: Some(What::Discard(stage)),
            });
        }
    }

    /// Waits for all, so that no call overtakes another.
    async fn each<'a, F: Future<Output = Result<()>>>(
        &'a self,
        limit: Duration,
        call: impl Fn(&'a Link) -> F,
    ) -> Result<()> {
        let calls: Vec<_> = self
            .all
            .iter()
            .map(|link| timeout(limit, call(link)))
            .collect();
        let mut result = Ok(());
        for (answer, link) in join_all(calls).await.into_iter().zip(&self.all) {
            match answer.unwrap_or_else(|_| Err(unreachable(link.holder))) {
                Err(error) if error.code != Code::Stale => {
                    self.sources.avoid(link.holder, self.mount, &error);
                    result = Err(error);
                }
                answer => result = result.and(answer),
            }
        }
        result
    }
}
