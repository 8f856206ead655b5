//! Asks the homes of the files of a warm-up whether they still have them.

use crate::{
    jobs::{dispatch::parts, free::in_batches, load::Load},
    workers::fleet::FILES,
};
use forebay_client::{Topology, WorkerInfo};
use forebay_meta::{Meta, WarmupEnd};
use forebay_namespace::{
    error::{Result, blocking},
    jobs::walk::File,
};
use forebay_proto::v1::{FilesRequest, stat_response};
use forebay_types::{
    ByteSize, FileId, Ino, PAGE_SIZE, PageIndex,
    caching::CacheSettings,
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

/// The files that are not cached where they should be.
#[derive(Default)]
struct Missing {
    files: u64,
    bytes: u64,
    /// The first [`MAX_FAILURES`].
    first: Vec<Ino>,
}

/// Corrects `end` for files that are no longer cached where they should be.
pub(super) async fn verify(load: &Load, end: &mut WarmupEnd) -> Result<()> {
    let (topology, is_isolated) = load.workers()?;
    let topology = Arc::new(topology);
    let missing = find_missing(load, &topology, is_isolated).await?;
    end.files_done = end
        .files_done
        .min(end.files_total.saturating_sub(missing.files));
    end.bytes_done = end
        .bytes_done
        .min(end.bytes_total.saturating_sub(missing.bytes));
    if missing.files <= end.files_failed {
        return Ok(());
    }
    end.files_failed = missing.files;
    let meta = load.context.namespace.meta();
    let mut failures = Vec::new();
    for ino in missing.first {
        let path = meta.path(ino)?.unwrap_or_default();
        if end.failures.iter().all(|(failed, _)| *failed != path) {
            let limit = tightest_limit(meta, &topology, ino, &path)?;
            let reason =
                format!("NoSpace: evicted after it was loaded: {limit}, or choose fewer files");
            failures.push((path.into(), reason));
        }
    }
    end.failures.splice(..0, failures);
    end.failures.truncate(MAX_FAILURES);
    Ok(())
}

async fn find_missing(load: &Load, topology: &Arc<Topology>, is_isolated: bool) -> Result<Missing> {
    let workers = &topology.workers;
    let copies = load.copies.of(workers.len());
    let round = ((workers.len() * PER_WORKER).clamp(FILES, MAX_COPIES) / copies.max(1)).max(1);
    let missing = Mutex::new(Missing::default());
    let prove = async |files: Vec<File>| {
        let homes = topology.clone();
        let shares = blocking(move || shares(&homes, copies, is_isolated, &files)).await?;
        let asked = workers.iter().zip(&shares);
        let asked: Vec<_> = asked
            .map(|(worker, share)| lacking(load, worker, share))
            .collect();
        let lacking = try_join_all(asked).await?.into_iter().flatten();
        let lacking: BTreeMap<_, _> = lacking.map(|file| (file.id, file.size)).collect();
        let mut missing = missing.lock();
        missing.files += lacking.len() as u64;
        missing.bytes += lacking.values().sum::<u64>();
        missing.first.extend(lacking.keys().map(|id| id.ino));
        missing.first.truncate(MAX_FAILURES);
        Ok(())
    };
    let start = load.start.clone();
    let filter = load.filter.clone();
    in_batches(round, &load.context.namespace, start, filter, |files| {
        prove(files)
    })
    .await?;
    Ok(missing.into_inner())
}

/// Names what leaves a file the least room on a worker, and how to change that.
fn tightest_limit(meta: &Meta, topology: &Topology, ino: Ino, path: &[u8]) -> Result<String> {
    let tiers = topology.workers.iter().map(|worker| worker.capacity).min();
    let mount = meta.file_ref(ino)?.and_then(|file| meta.mount(file.mount));
    let quota = mount.and_then(|mount| CacheSettings::of(&mount.spec).ok()?.quota);
    let of_tenant = meta
        .policy()
        .and_then(|it| it.access.limits.of(it.tenant_at(path)).cache);
    let limits = [
        (tiers, "the tiers hold", "give the workers larger tiers"),
        (quota, "the cache quota is", "raise it"),
        (
            of_tenant,
            "the namespace may cache",
            "raise spec.limits of the CacheCluster",
        ),
    ];
    let set = limits
        .into_iter()
        .filter_map(|(bytes, what, remedy)| Some((bytes?, what, remedy)));
    Ok(set.min().map_or_default(|(bytes, what, remedy)| {
        format!("{what} {} on a worker: {remedy}", ByteSize(bytes))
    }))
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
    let fleet = &load.context.fleet;
    let mut lacking = Vec::new();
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
