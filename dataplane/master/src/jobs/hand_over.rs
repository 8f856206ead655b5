//! Copies the cached pages of one worker to the homes of their extents. It only copies: nothing is freed, and no under
//! store is read.

use super::context::JobContext;
use forebay_client::{
    Topology, WorkerInfo,
    placement::{Candidate, EXTENT_SIZE, is_first},
};
use forebay_namespace::{
    error::{Result, blocking},
    jobs::table::Job,
    tree::Namespace,
};
use forebay_proto::v1::{self, PageRange, PieceRange, list_response::File};
use forebay_types::{
    Code, FileId, FileRef, Ino, WorkerId,
    page::{EXTENT_PAGES, bytes_of, page_count},
};
use futures::{TryStreamExt as _, future::try_join_all, stream};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};

/// Messages of a listing whose files are copied at the same time.
const AT_ONCE: usize = 8;

pub(super) struct HandOver<'a> {
    pub(super) context: &'a JobContext,
    pub(super) job: &'a Job,
    pub(super) source: &'a WorkerInfo,
    /// The workers that may be homes. If the source is one, it counts as a copy.
    pub(super) homes: &'a Topology,
    /// Homes of each extent that get it.
    pub(super) copies: usize,
    /// The source is leaving, so the homes keep the files like their own, with their pins.
    pub(super) is_final: bool,
}

/// A file whose copies are being made.
struct Transfer {
    /// Workers that have yet to answer.
    pending: usize,
    bytes: u64,
    failure: Option<String>,
}

impl HandOver<'_> {
    /// Hands over the files that a request lists, and adds them to the progress of the job. Returns the mark with which
    /// the next call gets only newer ones.
    pub(super) async fn run(&self, request: v1::ListRequest) -> Result<u64> {
        let listing = self.context.fleet.list(self.source, request).await?;
        self.job.update(|progress| {
            progress.files_total += listing.totals.files_total;
            progress.bytes_total = progress
                .bytes_total
                .saturating_add(listing.totals.bytes_total);
        });
        let (totals, mut listed) = (listing.totals.clone(), (0, 0_u64));
        let messages = stream::try_unfold(listing, |mut listing| async move {
            Ok(listing.next().await?.map(|files| (files, listing)))
        });
        messages
            .try_for_each_concurrent(AT_ONCE, |files: Vec<File>| {
                listed = files.iter().fold(listed, |(count, bytes), file| {
                    (count + 1, bytes.saturating_add(file.cached_bytes))
                });
                let namespace = self.context.namespace.clone();
                let locate = move |file: File| (current(&namespace, &file), file);
                async move {
                    self.copy(blocking(move || files.into_iter().map(locate).collect()).await?)
                        .await
                }
            })
            .await?;
        // The cache has changed meanwhile.
        self.job.update(|progress| {
            progress.files_total =
                (progress.files_total + listed.0).saturating_sub(totals.files_total);
            progress.bytes_total = progress
                .bytes_total
                .saturating_add(listed.1)
                .saturating_sub(totals.bytes_total);
        });
        Ok(totals.mark)
    }

    async fn copy(&self, files: Vec<(Option<FileRef>, File)>) -> Result<()> {
        let mut loads = BTreeMap::<WorkerId, Vec<v1::LoadFile>>::new();
        let mut transfers = HashMap::new();
        for (reference, file) in files {
            let is_shared = |it: &FileRef| !it.is_isolated && it.scratch_content().is_none();
            let Some(reference) = reference.filter(is_shared) else {
                self.job.update(|progress| {
                    progress.files_total = progress.files_total.saturating_sub(1);
                    progress.bytes_total = progress.bytes_total.saturating_sub(file.cached_bytes);
                });
                continue;
            };
            let mut shares = shares(self.homes, self.copies, &reference, &file);
            shares.remove(&self.source.id);
            let transfer = Transfer {
                pending: shares.len(),
                bytes: file.cached_bytes,
                failure: None,
            };
            if shares.is_empty() {
                self.count(reference.id.ino, transfer);
                continue;
            }
            // The further copies of a worker that leaves must not displace what others keep.
            let is_kept = self.is_final && (file.pinned || self.is_home(&reference));
            transfers.insert(reference.id.ino, transfer);
            for (worker, Share { pages, pieces }) in shares {
                loads.entry(worker).or_default().push(v1::LoadFile {
                    file: Some(reference.clone().into()),
                    holder: self.source.id.0,
                    pages,
                    pieces,
                    is_on_trial: !is_kept,
                    cached_s: file.cached_s,
                    pin: self.is_final && file.pinned,
                    ..v1::LoadFile::default()
                });
            }
        }
        let transfers = Mutex::new(transfers);
        let targets = self.homes.workers.iter();
        let sends = targets.filter_map(|it| Some(self.send(it, loads.remove(&it.id)?, &transfers)));
        try_join_all(sends.collect::<Vec<_>>()).await.map(drop)
    }

    /// Whether the source ranks before all other homes for an extent of a file.
    fn is_home(&self, file: &FileRef) -> bool {
        let source = Candidate {
            id: self.source.id,
            capacity: self.source.capacity,
        };
        let mut offsets = (0..file.size()).step_by(EXTENT_SIZE as usize);
        offsets.any(|offset| is_first(file.id, offset, &source, self.homes.candidates()))
    }

    async fn send(
        &self,
        target: &WorkerInfo,
        files: Vec<v1::LoadFile>,
        transfers: &Mutex<HashMap<Ino, Transfer>>,
    ) -> Result<()> {
        let fleet = &self.context.fleet;
        let load = async {
            let mut answers = fleet
                .client(target)
                .load(stream::iter(files))
                .await?
                .into_inner();
            while let Some(answer) = answers.message().await? {
                let (ino, code) = (Ino(answer.ino), Code::from_number(answer.code as u8));
                let mut transfers = transfers.lock();
                let Some(mut transfer) = transfers.remove(&ino) else {
                    continue;
                };
                transfer.pending -= 1;
                // What the source has evicted meanwhile is no loss.
                if answer.code != 0 && code != Code::NotFound {
                    let at = &target.address;
                    transfer.failure = Some(format!("{code}: worker {at}: {}", answer.reason));
                }
                if transfer.pending == 0 {
                    self.count(ino, transfer);
                } else {
                    transfers.insert(ino, transfer);
                }
            }
            Ok(())
        };
        fleet.while_live("load", target, load).await
    }

    fn count(&self, ino: Ino, transfer: Transfer) {
        if let Some(reason) = transfer.failure {
            let path = self.context.namespace.meta().path(ino).ok().flatten();
            self.job.fail(path.unwrap_or_default().into(), reason);
        } else {
            self.job.update(|progress| {
                progress.files_done += 1;
                progress.bytes_done = progress.bytes_done.saturating_add(transfer.bytes);
            });
        }
    }
}

/// The reference of a cached file, unless it was replaced or removed.
fn current(namespace: &Namespace, file: &File) -> Option<FileRef> {
    let id = FileId::from(file.file?);
    namespace.file(id.ino, false).ok().filter(|it| it.id == id)
}

/// What one worker gets of a file.
#[derive(Default)]
struct Share {
    pages: Vec<PageRange>,
    pieces: Vec<PieceRange>,
}

/// What each worker gets: the bytes of the extents for which it is among the first `copies` homes.
fn shares(
    homes: &Topology,
    copies: usize,
    file: &FileRef,
    cached: &File,
) -> BTreeMap<WorkerId, Share> {
    let mut shares = BTreeMap::<WorkerId, Share>::new();
    for range in &cached.pieces {
        for home in homes.homes(file.id, range.start).into_iter().take(copies) {
            shares.entry(home.id).or_default().pieces.push(*range);
        }
    }
    for range in &cached.pages {
        let (mut start, last) = (range.start, range.end.min(page_count(file.size())));
        while start < last {
            let end = last.min((start - start % EXTENT_PAGES).saturating_add(EXTENT_PAGES));
            let offset = bytes_of(start..end, file.size()).start;
            for home in homes.homes(file.id, offset).into_iter().take(copies) {
                shares
                    .entry(home.id)
                    .or_default()
                    .pages
                    .push(PageRange { start, end });
            }
            start = end;
        }
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::ContentVersion;
    use forebay_types::PAGE_SIZE;

    #[test]
    fn each_extent_goes_to_its_own_homes() {
        let worker = |id| WorkerInfo {
            id: WorkerId(id),
            address: "127.0.0.1:1".parse().unwrap(),
            capacity: 1,
            joined_s: 0,
            zone: v1::Zone::default(),
        };
        let homes = Topology::new(String::new(), Vec::new(), (1..=50).map(worker).collect());
        let id = FileId {
            ino: Ino(5),
            version: ContentVersion(1),
        };
        let range = |start, end| PageRange { start, end };
        let file = FileRef::unlocated(id, EXTENT_SIZE + 9 * PAGE_SIZE);
        let piece = PieceRange {
            start: EXTENT_SIZE,
            end: EXTENT_SIZE + 1,
        };
        let cached = File {
            pages: vec![range(3, 5), range(1000, u32::MAX)],
            pieces: vec![piece],
            ..File::default()
        };
        let shares = shares(&homes, 1, &file, &cached);
        let of = |offset| &shares[&homes.homes(id, offset)[0].id];
        assert_eq!(of(0).pages, [range(3, 5), range(1000, 1024)]);
        assert_eq!(of(EXTENT_SIZE).pages, [range(1024, 1033)]);
        assert_eq!(of(EXTENT_SIZE).pieces, [piece]);
    }
}
