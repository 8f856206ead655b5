//! The workers, as the namespace sees them.

use super::fleet::{Client, Fleet};
use crate::access::node::{Need, permits};
use forebay_client::WorkerInfo;
use forebay_meta::Meta;
use forebay_namespace::{
    error::{Error, Result},
    ports::Workers,
};
use forebay_proto::v1::{CopyEvent, CopyTask, DirtyFiles};
use forebay_types::{Code, FileId, FileRef, MountId};
use futures::{StreamExt as _, TryFutureExt as _, stream, stream::BoxStream};
use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Instant,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

pub(crate) struct Port {
    fleet: Fleet,
    meta: Arc<Meta>,
    next: AtomicUsize,
}

impl Port {
    pub(crate) fn new(fleet: Fleet, meta: Arc<Meta>) -> Port {
        Port {
            fleet,
            meta,
            next: AtomicUsize::new(0),
        }
    }

    /// The next worker that may have the credentials of these mounts.
    fn choose(&self, mounts: [u32; 2]) -> Result<WorkerInfo> {
        let meta = &self.meta;
        let workers = self.fleet.workers();
        let rows = mounts.into_iter().filter_map(|id| meta.mount(MountId(id)));
        let isolated: Vec<_> = rows.filter(|mount| mount.spec.is_isolated()).collect();
        let mut live = workers.live(Instant::now());
        let mut none = "no worker is registered: start one";
        if let Some(policy) = meta.policy().filter(|_| !isolated.is_empty()) {
            none = "an isolated Dataset is copied only where pods use it: start a pod first";
            live.retain(|worker| {
                let node = workers
                    .node_of(worker.id)
                    .and_then(|node| policy.access.nodes.get(&node));
                let mut paths = isolated.iter().map(|mount| mount.spec.path.as_bytes());
                node.is_some_and(|node| {
                    paths.all(|path| permits(&node.tickets, Need::Traverse, path))
                })
            });
        }
        let at = self.next.fetch_add(1, Relaxed).checked_rem(live.len());
        at.map(|at| live.swap_remove(at))
            .ok_or_else(|| Error::new(Code::Unavailable, none))
    }
}

#[tonic::async_trait]
impl Workers for Port {
    fn count(&self) -> usize {
        self.fleet.ids().len()
    }

    async fn settled(&self) {
        self.fleet.workers().settled().await;
    }

    async fn staffed(&self) {
        self.fleet.staffed().await;
    }

    async fn reported(&self) {
        self.fleet.workers().reported().await;
    }

    fn dirty(&self, mount: MountId) -> Vec<DirtyFiles> {
        self.fleet.workers().dirty(mount, Instant::now())
    }

    fn copy(
        &self,
        task: CopyTask,
        permits: mpsc::Receiver<CopyTask>,
    ) -> BoxStream<'_, Result<CopyEvent>> {
        let fleet = &self.fleet;
        let call = async move {
            let source = task.source.clone().filter(|_| task.is_held);
            let held = source.and_then(|file| FileRef::try_from(file).ok()?.scratch_content());
            let worker = match held {
                Some(content) => {
                    let mut live = fleet.workers().live(std::time::Instant::now()).into_iter();
                    let gone = || Error::new(Code::Unconfirmed, "the worker that holds it is gone");
                    live.find(|it| it.id == content.worker).ok_or_else(gone)?
                }
                None => self.choose([
                    task.source.as_ref().map_or(0, |file| file.mount),
                    task.mount,
                ])?,
            };
            let mut client = fleet.copies(&worker);
            let messages = stream::iter([task]).chain(ReceiverStream::new(permits));
            let events = fleet
                .while_live("copy", &worker, client.copy(messages))
                .await?
                .into_inner();
            Ok(stream::try_unfold(
                (worker, events),
                move |(worker, mut events)| async move {
                    let event = fleet.while_live("copy", &worker, events.message()).await?;
                    Ok(event.map(|event| (event, (worker, events))))
                },
            ))
        };
        call.try_flatten_stream().boxed()
    }

    async fn share(&self, pairs: &[FileId]) -> Result<()> {
        let alias = |mut client: Client, request| async move { client.alias(request).await };
        self.fleet.ask_all("alias", pairs, alias).await.map(drop)
    }
}
