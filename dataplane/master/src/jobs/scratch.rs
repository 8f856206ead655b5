//! Moves the contents of scratch files off a worker that is drained, and counts those whose worker is gone.

use super::{context::JobContext, free::in_batches};
use forebay_client::{Topology, WorkerInfo};
use forebay_meta::Command;
use forebay_namespace::{
    error::{Error, Result, blocking},
    jobs::{
        table::{self, Job},
        walk::Filter,
    },
    ports::Journal as _,
};
use forebay_proto::v1::{CopyTask, copy_event::Kind};
use forebay_types::{Code, FileRef, Ino, MountId, ScratchContent, WorkerId};
use futures::{StreamExt as _, stream};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};
use tokio::{sync::mpsc, time::sleep};
use tokio_stream::wrappers::ReceiverStream;

/// Files that are looked at together, and of which some are moved at the same time.
const BATCH: usize = 1_024;
const PARALLEL: usize = 16;
/// Workers that are asked to take a content.
const TARGETS: usize = 3;
/// A worker is left by its scratch files if it has got no new one for this long, …
const QUIET: Duration = Duration::from_secs(3);
/// … after this many moves of all of them at most.
const ROUNDS: u32 = 3;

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

/// Whether a worker holds the content of a scratch file.
pub(super) async fn holds_files(context: &JobContext, worker: WorkerId) -> Result<bool> {
    Ok(!count(context, move |it| it == worker).await?.is_empty())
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
    /// Moves what the source holds, and what it gets meanwhile. Failures are those of the job.
    pub(super) async fn run(&self) -> Result<()> {
        // Other drains may have chosen the source as a target before this one began.
        drop(self.context.moving_scratch.write().await);
        for _ in 0..ROUNDS {
            if !holds_files(self.context, self.source).await? {
                return Ok(());
            }
            self.job.resume();
            self.for_each_held(|file| self.relocate(file)).await?;
            if self.job.progress().files_failed > 0 {
                return Ok(());
            }
            sleep(QUIET).await;
        }
        let why = "a program on the node keeps writing scratch files, which would be lost: stop it";
        self.for_each_held(|file| async move { self.fail(file.id.ino, why.to_owned()) })
            .await
    }

    /// Calls `each` for the files whose content the source holds, and counts them.
    async fn for_each_held<F: Future<Output = ()>>(
        &self,
        each: impl Fn(FileRef) -> F,
    ) -> Result<()> {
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
                    let held = files.into_iter().filter_map(|file| self.held(file.id.ino));
                    stream::iter(held)
                        .for_each_concurrent(PARALLEL, &each)
                        .await;
                    Ok(())
                },
            )
            .await?;
        }
        Ok(())
    }

    /// A file may have been removed since the walk found it, or moved under another of its names.
    fn held(&self, ino: Ino) -> Option<FileRef> {
        let file = self.context.namespace.file(ino, false).ok()?;
        if file.scratch_content()?.worker != self.source {
            return None;
        }
        self.job.update(|progress| {
            progress.files_total += 1;
            progress.bytes_total += file.size();
        });
        Some(file)
    }

    fn fail(&self, ino: Ino, why: String) {
        let path = self.context.namespace.meta().path(ino).ok().flatten();
        self.job.fail(path.unwrap_or_default().into(), why);
    }

    /// Moves the content to the first of its homes that can take it.
    async fn relocate(&self, file: FileRef) {
        let ino = file.id.ino;
        let namespace = &self.context.namespace;
        let mut failure = no_worker();
        let homes = self.targets.homes(file.id, 0).into_iter();
        for target in homes.filter(|it| self.stays(it)).take(TARGETS) {
            match self.move_to(target, &file).await {
                Err(error) if namespace.file(ino, false).is_ok_and(|now| now == file) => {
                    failure = error;
                }
                _ => return self.job.done(file.size()),
            }
        }
        self.fail(
            ino,
            format!("cannot move a scratch file, which would be lost: {failure}"),
        );
    }

    fn stays(&self, worker: &WorkerInfo) -> bool {
        let leaving = self.context.jobs.active(table::Kind::Drain);
        !leaving.contains(&worker.id.to_string())
    }

    async fn move_to(&self, target: &WorkerInfo, file: &FileRef) -> Result<()> {
        let copy = self.copy_to(target, file).await?;
        let _moving = self.context.moving_scratch.read().await;
        let original = file.scratch_content().filter(|_| self.stays(target));
        let command = Command::MoveContent {
            ino: file.id.ino,
            original: original.ok_or_else(no_worker)?,
            copy,
        };
        self.context.proposer.propose(command).await.map(drop)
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

fn no_worker() -> Error {
    Error::new(
        Code::Unavailable,
        "no worker is left that could take it: add one",
    )
}
