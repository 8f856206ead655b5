//! Decides which orphans are uploaded next. Pure.
//!
//! They go in the order in which they became dirty, several at a time. An empty file is a *marker*, such as `_SUCCESS`: it
//! waits for everything in its directory and below that became dirty before it.

use super::table::{Entry, Table};
use forebay_concurrency::Backoff;
use forebay_types::{ContentId, MountId};
use std::time::{Duration, Instant};

/// How long a file waits after failures.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(1));

/// When a file may be uploaded next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Schedule {
    not_before: Option<Instant>,
    /// Commits that have failed in a row.
    failures: u32,
}

/// Whether `data` is in the directory of the marker with this key, or below.
pub(super) fn is_marked_by(data: &Entry, mount: MountId, marker: &[u8]) -> bool {
    let end = marker.iter().rposition(|byte| *byte == b'/');
    let directory = &marker[..end.map_or(0, |end| end + 1)];
    data.mount() == mount && data.key().starts_with(directory)
}

impl Table {
    fn lacks_data_of(&self, marker: &Entry) -> bool {
        self.unstored().any(|data| {
            data.row.since_ns <= marker.row.since_ns
                && data.size > 0
                && data.uploaded.is_none()
                && (!data.row.is_replica || data.is_orphan || data.silent_since.is_some())
                // It may be an earlier content of the marker itself.
                && data.key() != marker.key()
                && is_marked_by(data, marker.mount(), marker.key())
        })
    }

    /// Up to `most` orphans of a mount, other than those with which the worker `is_busy`. Those that have failed come last,
    /// so that they hold up no others.
    pub(super) fn due_orphans(
        &self,
        mount: MountId,
        is_busy: impl Fn(ContentId) -> bool,
        most: usize,
        now: Instant,
    ) -> Vec<Entry> {
        let is_due = |entry: &&Entry| {
            entry.is_orphan
                && entry.mount() == mount
                && !is_busy(entry.content)
                && entry.schedule.not_before.is_none_or(|at| at <= now)
                && (entry.size > 0 || !self.lacks_data_of(entry))
        };
        let mut due: Vec<_> = self.entries.values().filter(is_due).collect();
        due.sort_by_key(|entry| (entry.schedule.failures, entry.row.since_ns));
        due.into_iter().take(most).cloned().collect()
    }

    /// Records that the commit of a file has failed. That is logged if it is the first of all.
    pub(super) fn fail(&mut self, id: ContentId, failure: &str, now: Instant) {
        let is_first = self.entries.values().all(|it| it.schedule.failures == 0);
        let Some(entry) = self.entries.get_mut(&id) else {
            return;
        };
        let failures = entry.schedule.failures.saturating_add(1);
        entry.schedule = Schedule {
            not_before: Some(now + BACKOFF.after(failures)),
            failures,
        };
        entry.error = Some(failure.to_owned());
        if is_first {
            tracing::warn!(%failure, file = %entry.key().escape_ascii(), "a file cannot be stored: the cache keeps it, and it is tried again");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dirty::table::tests::entry;

    fn id(inode: u64) -> ContentId {
        ContentId { device: 0, inode }
    }

    fn orphans(files: &[(&str, u64)]) -> Table {
        let mut table = Table::default();
        for (number, (key, size)) in (0..).zip(files) {
            let mut orphan = entry(key, *size);
            orphan.content = id(number);
            orphan.row.since_ns = number.cast_signed();
            orphan.is_orphan = true;
            table.put(orphan);
        }
        table
    }

    fn due(table: &Table, now: Instant) -> Vec<u64> {
        let due = table.due_orphans(MountId(0), |_| false, 8, now);
        due.iter().map(|entry| entry.content.inode).collect()
    }

    #[test]
    fn files_go_in_order_and_markers_after_their_data() {
        let mut table = orphans(&[
            ("a/x/part", 1),
            ("a/_SUCCESS", 0),
            ("b/_SUCCESS", 0),
            ("a/later", 1),
        ]);
        assert_eq!(due(&table, Instant::now()), [0, 2, 3]);
        table.remove(id(0));
        assert_eq!(due(&table, Instant::now()), [1, 2, 3]);
    }

    #[test]
    fn failures_wait_and_let_others_pass() {
        let mut table = orphans(&[("a", 1), ("b", 1)]);
        let now = Instant::now();
        table.fail(id(0), "refused", now);
        assert_eq!(due(&table, now), [1]);
        assert_eq!(due(&table, now + Duration::from_mins(2)), [1, 0]);
    }
}
