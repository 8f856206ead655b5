//! Frees files: drops their cached data on all workers.

use crate::workers::{
    fleet::{Client, FILES, Fleet},
    roster::Roster,
};
use forebay_namespace::{
    error::{Error, Result},
    jobs::walk::{File, Filter, Found, Unlisted, walk},
    tree::{Namespace, Resolved},
};
use forebay_proto::v1;
use forebay_types::{FileId, MountId, WorkerId, policy::is_within};
use futures::{FutureExt, future::join_all};
use parking_lot::Mutex;
use std::{collections::BTreeSet, future::Future, time::Instant};
use tokio::sync::mpsc;

/// Calls `each` with the known files at and below `start` that match the filter, `size` at a time;
/// returns the number of inodes.
pub(crate) async fn in_batches<F>(
    size: usize,
    namespace: &Namespace,
    start: Resolved,
    filter: Filter,
    mut each: impl FnMut(Vec<File>) -> F,
) -> Result<u64>
where
    F: Future<Output = Result<()>>,
{
    let (out, mut found) = mpsc::channel(4);
    let walking = walk(namespace.clone(), start, filter, Unlisted::Skip, out).map(Ok::<_, Error>);
    let working = async {
        let mut inodes = 0;
        let mut batch = Vec::new();
        while let Some(found) = found.recv().await {
            match found {
                Found::Directory(_) => inodes += 1,
                Found::Files(files) => {
                    inodes += files.len() as u64;
                    batch.extend(files);
                    while batch.len() >= size {
                        let rest = batch.split_off(size);
                        each(std::mem::replace(&mut batch, rest)).await?;
                    }
                }
                Found::Failed(_, error) => return Err(error),
            }
        }
        if !batch.is_empty() {
            each(batch).await?;
        }
        Ok(inodes)
    };
    Ok(futures::future::try_join(walking, working).await?.1)
}

/// Adds up the answers of workers.
#[derive(Default)]
struct Freed {
    sum: v1::FreeResponse,
    holders: BTreeSet<WorkerId>,
}

impl Freed {
    fn add(&mut self, worker: WorkerId, answer: v1::FilesResponse) {
        self.sum.copies = self.sum.copies.saturating_add(answer.files);
        self.sum.bytes = self.sum.bytes.saturating_add(answer.bytes);
        self.holders.extend((answer.files > 0).then_some(worker));
    }
}

pub(crate) async fn free(
    namespace: &Namespace,
    fleet: &Fleet,
    start: Resolved,
) -> Result<v1::FreeResponse> {
    let down = Roster::read(fleet.workers(), namespace.meta(), Instant::now())?.missing();
    let freed = Mutex::new(Freed::default());
    if let Some(mounts) = whole_mounts(namespace, &start)? {
        free_mounts(fleet, &mounts, &freed).await?;
    } else {
        in_batches(FILES, namespace, start, Filter::default(), async |files| {
            let files: Vec<FileId> = files.iter().map(|file| file.id).collect();
            let call = async |mut client: Client, request| client.free(request).await;
            for (worker, answer) in fleet.ask_all("free", &files, call).await? {
                freed.lock().add(worker.id, answer);
            }
            Ok(())
        })
        .await?;
    }
    let Freed { sum, holders } = freed.into_inner();
    Ok(v1::FreeResponse {
        workers: holders.len() as u64,
        skipped: down.into_iter().map(|worker| worker.name).collect(),
        ..sum
    })
}

/// The mounts at and below a directory, unless it is a part of another.
fn whole_mounts(namespace: &Namespace, start: &Resolved) -> Result<Option<Vec<MountId>>> {
    let meta = namespace.meta();
    let ino = start.attr.ino;
    let Some((state, path)) = meta.dir_state(ino)?.zip(meta.path(ino)?) else {
        return Ok(None);
    };
    let below: Vec<_> = meta
        .mounts()
        .into_iter()
        .filter(|(_, mount)| is_within(mount.spec.path.as_bytes(), &path))
        .map(|(id, _)| id)
        .collect();
    Ok(state
        .mount
        .is_none_or(|own| below.contains(&own))
        .then_some(below))
}

async fn free_mounts(fleet: &Fleet, mounts: &[MountId], freed: &Mutex<Freed>) -> Result<()> {
    let workers = fleet.workers().live(Instant::now());
    let mut result = Ok(());
    for MountId(mount) in mounts.iter().copied() {
        let calls: Vec<_> = workers
            .iter()
            .map(|worker| {
                fleet.while_live("free", worker, async move {
                    fleet
                        .client(worker)
                        .free_mount(v1::FreeMountRequest { mount })
                        .await
                })
            })
            .collect();
        for (answer, worker) in join_all(calls).await.into_iter().zip(&workers) {
            result =
                result.and(answer.map(|answer| freed.lock().add(worker.id, answer.into_inner())));
        }
    }
    result
}
