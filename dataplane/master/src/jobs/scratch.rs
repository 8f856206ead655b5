//! Moves the contents of scratch files off a worker that is drained, and counts those whose worker is gone (decision 4).

use super::{context::JobContext, free::in_batches};
use forebay_client::{Topology, WorkerInfo};
use forebay_meta::Command;
use forebay_namespace::{
    error::{Error, Result, blocking},
    jobs::{table::Job, walk::Filter},
    ports::Journal as _,
};
use forebay_proto::v1::{CopyTask, copy_event::Kind};
use forebay_types::{Code, FileRef, Ino, MountId, ScratchContent, WorkerId};
use futures::{StreamExt as _, stream};
use std::{collections::BTreeMap, time::Instant};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Files that are looked at together, and of which some are moved at the same time.
const BATCH: usize = 1_024;
const PARALLEL: usize = 16;
/// Workers that are asked to take a content.
const TARGETS: usize = 3;

/// By mount, the files whose worker is not live. None while workers may still be looking for a new leader.
pub(crate) async fn lost_files(
    context: &JobContext,
    now: Instant,
) -> Result<BTreeMap<MountId, u64>> {
    if now < context.fleet.workers().settled_at() {
        return Ok(BTreeMap::new());
    }
    let live = context.fleet.ids();
    count(context, move |worker| !live.contains(&worker)).await
}

async fn count(
    context: &JobContext,
    is_chosen: impl Fn(WorkerId) -> bool + Send + 'static,
) -> Result<BTreeMap<MountId, u64>> {
    let meta = context.namespace.meta().clone();
    Ok(blocking(move || meta.count_contents(is_chosen)).await??)
}

pub(super) struct Evacuation<'a> {
    pub(super) context: &'a JobContext,
    pub(super) job: &'a Job,
    pub(super) source: WorkerId,
    pub(super) targets: &'a Topology,
}

impl Evacuation<'_> {
    /// Moves what the source holds now. Failures are those of the job.
    pub(super) async fn run(&self) -> Result<()> {
        let namespace = &self.context.namespace;
        let source = self.source;
        for mount in count(self.context, move |worker| worker == source)
            .await?
            .into_keys()
        {
            let Some(row) = namespace.meta().mount(mount) else {
                continue;
            };
            let top = namespace.resolve(row.spec.path.as_bytes()).await?;
            in_batches(
                BATCH,
                namespace,
                top,
                Filter::within(mount),
                async |files| {
                    let moves = stream::iter(files).map(|file| self.relocate(file.id.ino));
                    moves.buffer_unordered(PARALLEL).count().await;
                    Ok(())
                },
            )
            .await?;
        }
        Ok(())
    }

    async fn relocate(&self, ino: Ino) {
        let namespace = &self.context.namespace;
        // It may have been removed, or moved under another of its names.
        let Ok(file) = namespace.file(ino, false) else {
            return;
        };
        let Some(original) = file.scratch_content().filter(|it| it.worker == self.source) else {
            return;
        };
        self.job.update(|progress| {
            progress.files_total += 1;
            progress.bytes_total += file.size();
        });
        let moved = async {
            let copy = self.copy(&file).await?;
            let command = Command::MoveContent {
                ino,
                original,
                copy,
            };
            self.context.proposer.propose(command).await
        };
        match moved.await {
            Err(error) if namespace.file(ino, false).is_ok_and(|now| now == file) => {
                let path = namespace
                    .meta()
                    .path(ino)
                    .ok()
                    .flatten()
                    .unwrap_or_default();
                let why = format!("cannot move a scratch file, which would be lost: {error}");
                self.job.fail(path.into(), why);
            }
            _ => self.job.done(file.size()),
        }
    }

    /// Has the first of its homes that can do so hold a copy.
    async fn copy(&self, file: &FileRef) -> Result<ScratchContent> {
        let mut copied = Err(Error::new(Code::Unavailable, "no worker is left"));
        for target in self.targets.homes(file.id, 0).into_iter().take(TARGETS) {
            copied = self.copy_to(target, file).await;
            if copied.is_ok() {
                break;
            }
        }
        copied
    }

    async fn copy_to(&self, target: &WorkerInfo, file: &FileRef) -> Result<ScratchContent> {
        let fleet = &self.context.fleet;
        let task = CopyTask {
            source: Some(file.clone().into()),
            mount: file.mount.0,
            key: file.key.clone(),
            // So the copy is synced.
            replaces: Some(file.fingerprint.clone().into()),
            ..CopyTask::default()
        };
        let (permits, permitted) = mpsc::channel(1);
        let messages = stream::iter([task]).chain(ReceiverStream::new(permitted));
        let mut client = fleet.copies(target);
        let call = fleet.while_live("copy", target, client.copy(messages));
        let mut events = call.await?.into_inner();
        let mut permits = Some(permits);
        let mut copy = None;
        while let Some(event) = fleet.while_live("copy", target, events.message()).await? {
            if event.kind() == Kind::Ended {
                copy = event.copy.and_then(|it| ScratchContent::of(&it.into()));
                permits = None;
            } else if let Some(permits) = &permits {
                // If the call has failed, the next event says why.
                let _ = permits.send(CopyTask::default()).await;
            }
        }
        let own = copy.filter(|it| it.worker == target.id && it.mount == file.mount);
        own.ok_or_else(|| Error::new(Code::Unavailable, "the worker has ended the copy early"))
    }
}
