use forebay_types::Medium;
use std::{
    path::PathBuf,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

#[derive(Clone, Debug)]
pub struct TierStatus {
    pub medium: Medium,
    pub dir: PathBuf,
    pub quota: u64,
    /// Bytes of cached pages.
    pub used: u64,
    /// Bytes of deleted files that are still open. They count against the quota, too.
    pub removed: u64,
    pub files: u64,
    /// Why the tier is out of service, or can hold next to nothing.
    pub fault: Option<String>,
    pub bound: Option<Bound>,
}

/// What keeps the used bytes of a tier far below its quota.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bound {
    pub cause: &'static str,
    pub remedy: String,
}

/// Counted since the store was opened.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    pub evicted_pages: u64,
    /// Pages dropped because of a wrong checksum.
    pub corrupt_pages: u64,
    /// When the last one was, in seconds since the Unix epoch.
    pub corrupt_at_s: u64,
    /// Files moved to a faster tier.
    pub promoted_files: u64,
    /// Files moved to a slower tier.
    pub demoted_files: u64,
}

#[derive(Default)]
pub(crate) struct AtomicCounters {
    pub(crate) evicted_pages: AtomicU64,
    pub(crate) corrupt_pages: AtomicU64,
    pub(crate) corrupt_at_s: AtomicU64,
    pub(crate) promoted_files: AtomicU64,
    pub(crate) demoted_files: AtomicU64,
}

impl AtomicCounters {
    pub(crate) fn read(&self) -> Counters {
        Counters {
            evicted_pages: self.evicted_pages.load(Relaxed),
            corrupt_pages: self.corrupt_pages.load(Relaxed),
            corrupt_at_s: self.corrupt_at_s.load(Relaxed),
            promoted_files: self.promoted_files.load(Relaxed),
            demoted_files: self.demoted_files.load(Relaxed),
        }
    }
}
