//! Lists the cached files, for the leader that hands them over to other workers.

use crate::pending::table::random_id;
use forebay_cache::{CachedFile, Store};
use forebay_proto::v1::{ListRequest, ListResponse, PageRange, list_response::File};
use std::{
    iter,
    sync::{Arc, LazyLock},
};

/// Files in a message …
const BATCH: usize = 256;
/// … and ranges of each, which keeps a message below 4 MiB.
const MAX_RANGES: usize = 1024;

/// Tells the marks of this process from those of earlier ones, whose generations began at 0, too.
static PROCESS: LazyLock<u64> = LazyLock::new(|| (random_id() | 1) << 32);

/// Visits every file before it returns.
pub(super) fn list(
    store: &Store,
    request: ListRequest,
) -> impl Iterator<Item = ListResponse> + use<> {
    let is_own = request.since >> 32 == *PROCESS >> 32;
    let (mut files, generation) =
        store.changed_since(if is_own { request.since as u32 } else { 0 });
    files.retain(|file| {
        let is_kept =
            || file.treatment().is_admitted && !file.is_leaving() && file.cached_bytes() > 0;
        [0, file.mount().0].contains(&request.mount)
            && file.is_served()
            && (file.is_pinned() || !request.only_pinned && is_kept())
    });
    files.sort_by_cached_key(|file| (!file.is_pinned(), file.id()));
    let totals = ListResponse {
        files: Vec::new(),
        files_total: files.len() as u64,
        bytes_total: files.iter().map(|file| file.cached_bytes()).sum(),
        mark: *PROCESS | u64::from(generation),
    };
    let batches = (0..files.len())
        .step_by(BATCH)
        .map(move |first| ListResponse {
            files: files[first..].iter().take(BATCH).map(describe).collect(),
            ..ListResponse::default()
        });
    iter::once(totals).chain(batches)
}

fn describe(file: &Arc<CachedFile>) -> File {
    let ranges = file.present().into_iter().take(MAX_RANGES);
    let range = |pages: std::ops::Range<u32>| PageRange {
        start: pages.start,
        end: pages.end,
    };
    File {
        file: Some(file.id().into()),
        pages: ranges.map(range).collect(),
        cached_bytes: file.cached_bytes(),
        pinned: file.is_pinned(),
        cached_s: file.cached_s(),
    }
}
