//! Where a draft differs from what other workers and the under store have, so that only that is sent.

use forebay_client::{Changes, LocalWorker};
use forebay_types::{Fingerprint, Ranges};
use std::{
    hash::{BuildHasher as _, RandomState},
    mem::take,
    ops::Range,
    sync::{Arc, OnceLock},
};

/// Adjacent bytes that are sent to other workers while the program writes on.
const AHEAD: u64 = 8 << 20;

/// Must learn of each change after it is made.
pub(super) struct Tracker {
    series: u64,
    reports: u64,
    unreported: Ranges,
    /// The longest of them; `None`: the worker wants nothing ahead.
    longest: Option<u64>,
    /// Set if it knows the series.
    worker: Option<Arc<dyn LocalWorker>>,
    pub(super) edits: Edits,
    /// What has changed since the content was copied from its twin.
    pub(super) since_copy: Ranges,
}

/// The differences to a version in the under store.
#[derive(Default)]
pub(super) struct Edits {
    /// Empty if there is none, or while it is uploaded.
    version: Arc<OnceLock<Fingerprint>>,
    ranges: Ranges,
}

/// The edits of a content that is uploaded while the draft continues in a copy.
pub(super) struct Forked {
    pub(super) edits: Edits,
    /// The version of the copy's edits.
    pub(super) uploaded: Arc<OnceLock<Fingerprint>>,
}

impl Edits {
    pub(super) fn of(version: Fingerprint) -> Edits {
        Edits {
            version: Arc::new(version.into()),
            ranges: Ranges::default(),
        }
    }

    pub(super) fn since(&self, version: &Fingerprint) -> Option<Ranges> {
        (self.version.get() == Some(version)).then(|| self.ranges.clone())
    }

    pub(super) fn fork(&mut self) -> Forked {
        Forked {
            edits: take(self),
            uploaded: self.version.clone(),
        }
    }
}

impl Default for Tracker {
    fn default() -> Tracker {
        Tracker {
            series: RandomState::new().hash_one(0),
            reports: 0,
            unreported: Ranges::default(),
            longest: Some(0),
            worker: None,
            edits: Edits::default(),
            since_copy: Ranges::default(),
        }
    }
}

impl Tracker {
    pub(super) fn wrote(&mut self, range: Range<u64>) {
        self.edits.ranges.add(range.clone());
        self.since_copy.add(range.clone());
        let run = self.unreported.add(range);
        self.longest = self.longest.map(|it| it.max(run));
    }

    pub(super) fn has_enough_ahead(&self) -> bool {
        self.longest >= Some(AHEAD)
    }

    /// The changes since the last report.
    pub(super) fn report(&mut self, worker: &Arc<dyn LocalWorker>) -> Changes {
        self.reports += 1;
        (self.longest, self.worker) = (self.longest.map(|_| 0), Some(worker.clone()));
        Changes {
            series: self.series,
            number: self.reports,
            ranges: take(&mut self.unreported),
        }
    }

    /// Takes back what the worker did not want ahead.
    pub(super) fn declined(&mut self, changes: &Changes) {
        if changes.series == self.series {
            self.unreported.extend(changes.ranges.all());
            self.longest = None;
        }
    }
}

impl Drop for Tracker {
    fn drop(&mut self) {
        if let Some(worker) = &self.worker {
            worker.end_series(self.series);
        }
    }
}
