//! Asks the homes of the files of a warm-up whether they still have them.

use crate::{
    jobs::{dispatch::parts, free::in_batches, load::Load},
    workers::fleet::FILES,
};
use forebay_client::{Topology, WorkerInfo};
use forebay_meta::WarmupEnd;
use forebay_namespace::{
    error::{Result, blocking},
    jobs::walk::File,
};
use forebay_proto::v1::{FilesRequest, stat_response};
use forebay_types::{
    FileId, PAGE_SIZE, PageIndex,
    page::{EXTENT_PAGES, bytes_of},
};
use futures::future::try_join_all;
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, HashMap},
    ops::Range,
    sync::Arc,
};

/// Evicted files that are reported one by one.
const MAX_FAILURES: usize = 20;
/// Copies that are proved in one round: for each worker, and at most.
const PER_WORKER: usize = 256;
const MAX_COPIES: usize = 1 << 17;

/// The pages that a worker must have. Those of a file follow each other.
type Share = Vec<(File, Range<PageIndex>)>;

/// Corrects `end` for files that are no longer cached where they should be.
pub(super) async fn verify(load: &Load, end: &mut WarmupEnd) -> Result<()> {
    let (topology, is_isolated) = load.workers()?;
    let (workers, topology, end) = (topology.workers.len(), Arc::new(topology), Mutex::new(end));
    let copies = load.copies.of(workers);
    let round = ((workers * PER_WORKER).clamp(FILES, MAX_COPIES) / copies.max(1)).max(1);
    in_batches(round, &load.context.namespace, load.start.clone(), load.filter.clone(), async |files| {
let homes = topology.clone();
let shares = blocking(move || shares(&homes, copies, is_isolated, &files)).await?;
let asked: Vec<_> = topology.workers.iter().zip(&shares).map(|(worker, share)| lacking(load, worker, share)).collect();
let missing: BTreeMap<_, _> = try_join_all(asked).await?.into_iter().flatten().map(|file| (file.id, file.size)).collect();
let mut end = end.lock();
for (id, size) in missing {
end.files_done = end.files_done.saturating_sub(1);
end.bytes_done = end.bytes_done.saturating_sub(size);
end.files_failed += 1;
if end.failures.len() < MAX_FAILURES {
let path = load.context.namespace.meta().path(id.ino)?.unwrap_or_default();
let reason = "NoSpace: evicted after it was loaded: give the workers larger tiers, or choose fewer files";
end.failures.push((path.into(), reason.to_owned())); } }
Ok(()) }).await.map(drop)
}

/// In the order of the workers.
fn shares(topology: &Topology, copies: usize, is_isolated: bool, files: &[File]) -> Vec<Share> {
    let mut shares = vec![Share::new(); topology.workers.len()];
    for set in topology.home_sets() {
        let is_everywhere = copies >= set.candidates().len();
        for file in files.iter().filter(|file| file.size > 0) {
            for pages in parts(file.size, is_isolated || is_everywhere) {
                let offset = u64::from(pages.start) * PAGE_SIZE;
                for home in set.first_homes(file.id, offset, copies) {
                    shares[home].push((*file, pages.clone()));
                }
            }
        }
    }
    shares
}

async fn lacking(load: &Load, worker: &WorkerInfo, share: &Share) -> Result<Vec<File>> {
    let (fleet, mut lacking) = (&load.context.fleet, Vec::new());
    for part in share.chunks(FILES) {
        let mut files: Vec<_> = part.iter().map(|(file, _)| file.id.into()).collect();
        files.dedup();
        let found = fleet
            .ask(
                "stat",
                worker,
                fleet.client(worker).stat(FilesRequest { files }),
            )
            .await?
            .files;
        let found: HashMap<_, _> = found
            .iter()
            .filter_map(|it| Some((FileId::from(it.file?), it)))
            .collect();
        lacking.extend(
            part.iter()
                .filter(|(file, pages)| {
                    !found
                        .get(&file.id)
                        .is_some_and(|it| has(it, file.size, pages))
                })
                .map(|(file, _)| *file),
        );
    }
    Ok(lacking)
}

/// Whether a worker has these pages, which lie in one extent.
fn has(found: &stat_response::File, size: u64, pages: &Range<PageIndex>) -> bool {
    let bytes = bytes_of(pages.clone(), size);
    found.cached_bytes >= bytes.end - bytes.start
        && found
            .partial_extents
            .binary_search(&(pages.start / EXTENT_PAGES))
            .is_err()
}
