//! Lists the cached files, for the leader that hands them over to other workers.

use crate::dirty::table::random_id;
use forebay_cache::{CachedFile, Store};
use forebay_proto::v1::{ListRequest, ListResponse, PageRange, PieceRange, list_response::File};
use std::{
    collections::BTreeSet,
    iter,
    ops::Range,
    sync::{Arc, LazyLock},
};

/// Files in a message …
const BATCH: usize = 256;
/// … and ranges of each, which keeps a message below 4 MiB. One of pieces counts twice.
const MAX_RANGES: usize = 1024;

/// Tells the marks of this process from those of earlier ones, whose generations began at 0, too.
static PROCESS: LazyLock<u64> = LazyLock::new(|| (random_id() | 1) << 32);

/// Pinned files come first. The totals are those of the start, and the files those of their turn. Blocks on disks.
pub(super) fn list(store: &Store, request: ListRequest) -> impl Iterator<Item = ListResponse> {
    let since = if request.since >> 32 == *PROCESS >> 32 {
        request.since as u32
    } else {
        0
    };
    let mut totals = ListResponse {
        mark: *PROCESS | u64::from(store.next_generation()),
        ..ListResponse::default()
    };
    let wanted = move || {
        store
            .survey(move |mount| [0, mount.0].contains(&request.mount))
            .filter(move |file| {
                let is_kept =
                    file.treatment.is_admitted && !file.is_leaving && file.cached_bytes > 0;
                file.generation >= since
                    && store.serves(file)
                    && (file.is_pinned || !request.only_pinned && is_kept)
            })
    };
    let mut kinds = BTreeSet::new();
    for file in wanted() {
        totals.files_total += 1;
        totals.bytes_total += file.cached_bytes;
        kinds.insert(file.is_pinned);
    }
    let files = kinds
        .into_iter()
        .rev()
        .flat_map(move |is_pinned| wanted().filter(move |file| file.is_pinned == is_pinned));
    let mut files = files
        .filter_map(|file| store.get(file.id))
        .map(|file| describe(&file));
    let batches = iter::repeat_with(move || ListResponse {
        files: files.by_ref().take(BATCH).collect(),
        ..ListResponse::default()
    });
    iter::once(totals).chain(batches.take_while(|batch| !batch.files.is_empty()))
}

fn describe(file: &Arc<CachedFile>) -> File {
    let ranges = file.present().into_iter().take(MAX_RANGES);
    let range = |pages: Range<u32>| PageRange {
        start: pages.start,
        end: pages.end,
    };
    let pieces = file
        .pieces()
        .into_iter()
        .take((MAX_RANGES - ranges.len()) / 2);
    File {
        file: Some(file.id().into()),
        pages: ranges.map(range).collect(),
        pieces: pieces
            .map(|Range { start, end }| PieceRange { start, end })
            .collect(),
        cached_bytes: file.cached_bytes(),
        pinned: file.is_pinned(),
        cached_s: file.cached_s(),
    }
}
