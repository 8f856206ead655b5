//! The queue of dirty files: decides whose turn it is to be uploaded. Pure.
//!
//! The FUSE host that owns a file asks for its turn and commits it; the worker does that for orphans. Files go in the order
//! in which they became dirty, several at a time. An empty file is a *marker*, such as `_SUCCESS`: it waits for everything
//! in its directory and below that became dirty before it.

use super::table::{Entry, Table};
use forebay_client::{Due, OwnedFile};
use forebay_concurrency::Backoff;
use forebay_types::{ContentId, MountId};
use std::time::{Duration, Instant};

/// How long a file waits after it was closed: many are renamed or removed at once.
const REST: Duration = Duration::from_secs(1);
/// How long a file waits that a program has synced, or opened again, and keeps open.
const OPEN_REST: Duration = Duration::from_secs(15);
/// How long a file waits after failures.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(1));

/// How long a marker waits for the publication of uploaded data. The masters may be unreachable.
const PUBLICATION: Duration = Duration::from_secs(2);

/// The present, on both clocks. `wall_ns` counts from the Unix epoch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) instant: Instant,
    pub(crate) wall_ns: i64,
}

/// When a file may be uploaded next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Schedule {
    /// It is not uploaded before this.
    not_before: Option<Instant>,
    /// When its rest began, if that was later than it became dirty.
    rests_from_ns: i64,
    /// When it was last uploaded.
    pub(super) uploaded_at: Option<Instant>,
    /// Commits that have failed in a row.
    pub(super) failures: u32,
    /// A marker that a program waits for follows it.
    pub(super) is_urgent: bool,
}

impl Schedule {
    fn take(&mut self, now: Instant) {
        (self.not_before, self.is_urgent) = (Some(now + REST), false);
    }

    fn fail(&mut self, now: Instant) {
        self.failures = self.failures.saturating_add(1);
        self.not_before = Some(now + BACKOFF.after(self.failures));
    }
}

/// Whether `data` is in the directory of the marker with this key, or below.
pub(super) fn is_marked_by(data: &Entry, mount: MountId, marker: &[u8]) -> bool {
    let end = marker.iter().rposition(|byte| *byte == b'/');
    data.mount() == mount
        && data
            .key()
            .starts_with(&marker[..end.map_or(0, |end| end + 1)])
}

impl Table {
    /// The files that a marker has to wait for if it became dirty at `since_ns`.
    pub(super) fn data_of(
        &self,
        (mount, marker): (MountId, &[u8]),
        since_ns: i64,
    ) -> impl Iterator<Item = &Entry> {
        self.unstored().filter(move |data| {
            data.row.since_ns <= since_ns
                && data.size > 0
                && data.uploaded.is_none()
                && (!data.row.is_replica || data.is_orphan)
                // It may be an earlier content of the marker itself.
                && data.key() != marker
                && is_marked_by(data, mount, marker)
        })
    }

    /// Whether data of a marker is uploaded, and may still wait for the rest of its batch. Its entry ends once it is published.
    pub(super) fn is_publishing(
        &self,
        (mount, marker): (MountId, &[u8]),
        since_ns: i64,
        now: Instant,
    ) -> bool {
        self.unstored().any(|data| {
            data.schedule
                .uploaded_at
                .is_some_and(|at| now < at + PUBLICATION)
                && data.row.since_ns <= since_ns
                && data.size > 0
                && data.key() != marker
                && is_marked_by(data, mount, marker)
        })
    }

    fn is_due(&self, entry: &Entry, rest: Duration, is_urgent: bool, now: Moment) -> bool {
        let age_ns = now
            .wall_ns
            .saturating_sub(entry.row.since_ns.max(entry.schedule.rests_from_ns));
        // The clock may have been set back.
        let is_resting = (0..rest.as_nanos() as i64).contains(&age_ns)
            || entry.schedule.not_before.is_some_and(|at| now.instant < at);
        let mut data = self.data_of((entry.mount(), entry.key()), entry.row.since_ns);
        (is_urgent || entry.schedule.is_urgent || !is_resting)
            && (entry.size > 0 || data.next().is_none())
    }

    /// Gives up to `most` of the files their turn. Those that have failed come last, so that they hold up no others.
    fn take_turns(&mut self, mut due: Vec<ContentId>, most: usize, now: Instant) -> Vec<ContentId> {
        due.sort_by_key(|id| {
            let entry = self.entries.get(id);
            entry.map(|entry| {
                (
                    !entry.schedule.is_urgent,
                    entry.schedule.failures,
                    entry.row.since_ns,
                )
            })
        });
        due.truncate(most);
        for id in &due {
            if let Some(entry) = self.entries.get_mut(id) {
                entry.schedule.take(now);
            }
        }
        due
    }

    /// The files that their owner has to commit now. One that this worker does not have is due at once, and one that it has taken over is not.
    pub(super) fn due(&mut self, ask: &Due, now: Moment) -> Vec<ContentId> {
        for file in &ask.files {
            if let Some(failure) = &file.failure {
                self.fail(file.id, failure, now.instant);
            }
        }
        let is_due = |file: &&OwnedFile| {
            let rest = if file.is_open { OPEN_REST } else { REST };
            let entry = self.entries.get(&file.id);
            entry.is_none_or(|entry| {
                !entry.is_orphan && self.is_due(entry, rest, ask.is_urgent, now)
            })
        };
        let due = ask.files.iter().filter(is_due).map(|file| file.id);
        self.take_turns(due.collect(), ask.most, now.instant)
    }

    /// Up to `most` orphans of a mount that the worker has to commit now, other than those with which it `is_busy`.
    pub(super) fn due_orphans(
        &mut self,
        mount: MountId,
        is_busy: impl Fn(ContentId) -> bool,
        most: usize,
        now: Moment,
    ) -> Vec<Entry> {
        let due = self.entries.values().filter(|entry| {
            let is_free = entry.is_orphan && entry.mount() == mount && !is_busy(entry.content);
            is_free && self.is_due(entry, Duration::ZERO, false, now)
        });
        let due = due.map(|entry| entry.content).collect();
        let due = self.take_turns(due, most, now.instant).into_iter();
        due.filter_map(|id| self.entries.get(&id).cloned())
            .collect()
    }

    /// Starts the rest of a file that had just become dirty when its replication was `begun`. A large one would have used it up
    /// before its program can close or rename it.
    pub(super) fn replicated(&mut self, id: ContentId, begun: Moment, now: Moment) {
        if let Some(entry) = self.entries.get_mut(&id)
            && begun.wall_ns.saturating_sub(entry.row.since_ns) < REST.as_nanos() as i64
        {
            entry.schedule.rests_from_ns = now.wall_ns;
        }
    }

    /// Records that the commit of a file has failed. That is logged if it is the first of all.
    pub(super) fn fail(&mut self, id: ContentId, failure: &str, now: Instant) {
        let is_first = self
            .entries
            .values()
            .all(|entry| entry.schedule.failures == 0);
        let Some(entry) = self.entries.get_mut(&id) else {
            return;
        };
        entry.schedule.fail(now);
        entry.error.get_or_insert_with(|| failure.to_owned());
        if is_first {
            tracing::warn!(%failure, file = %entry.key().escape_ascii(), "a file cannot be stored: the cache keeps it, and it is tried again");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dirty::table::tests::entry;
    use forebay_types::Fingerprint;

    struct Queue(Table, Instant);

    fn id(inode: u64) -> ContentId {
        ContentId { device: 1, inode }
    }

    impl Queue {
        /// Files with their keys and sizes, which have become dirty one after the other. Their numbers start at 0.
        fn of(files: &[(&str, u64)]) -> Queue {
            let mut table = Table::default();
            for (number, (key, size)) in (0..).zip(files) {
                let mut entry = entry(key, *size);
                (entry.content, entry.row.since_ns) = (id(number), number as i64);
                table.entries.insert(entry.content, entry);
            }
            Queue(table, Instant::now())
        }

        fn at(&self, seconds: u64) -> Moment {
            let after = Duration::from_secs(seconds) + Duration::from_millis(1);
            Moment {
                instant: self.1 + after,
                wall_ns: after.as_nanos() as i64,
            }
        }

        fn due(&mut self, seconds: u64, files: &[u64], is_open: bool) -> Vec<u64> {
            let file = |number: &u64| OwnedFile {
                id: id(*number),
                is_open,
                failure: None,
            };
            let ask = Due {
                files: files.iter().map(file).collect(),
                most: 2,
                is_urgent: false,
            };
            let due = self.0.due(&ask, self.at(seconds));
            due.into_iter().map(|id| id.inode).collect()
        }

        fn entry(&mut self, number: u64) -> &mut Entry {
            self.0.entries.get_mut(&id(number)).unwrap()
        }
    }

    #[test]
    fn the_first_replication_does_not_count_as_rest() {
        let mut queue = Queue::of(&[("new", 1), ("rewritten", 1)]);
        queue.0.replicated(id(0), queue.at(0), queue.at(20));
        queue.0.replicated(id(1), queue.at(10), queue.at(20));
        assert_eq!(queue.due(21, &[0, 1], true), [1]);
        assert_eq!(queue.due(21, &[0], false), [0]);
    }

    #[test]
    fn files_go_in_order_and_markers_after_their_data() {
        let files = [
            ("a/b/data", 1),
            ("a/_SUCCESS", 0),
            ("c/_SUCCESS", 0),
            ("a/later", 1),
        ];
        let mut queue = Queue::of(&files);
        assert_eq!(queue.due(0, &[0, 1, 2, 3], false), [0; 0]);
        assert_eq!(queue.due(1, &[3, 2, 1, 0], false), [0, 2]);
        assert_eq!(queue.due(1, &[1], false), [0; 0]);
        queue.entry(0).uploaded = Some(Fingerprint::default());
        assert_eq!(queue.due(1, &[1], false), [1], "later data is not its own");
        assert_eq!(queue.due(1, &[9], false), [9], "the worker has lost it");
    }

    #[test]
    fn an_open_file_rests_longer_unless_a_marker_waits() {
        let mut queue = Queue::of(&[("log", 1), ("other", 1)]);
        assert_eq!(queue.due(14, &[0, 1], true), [0; 0]);
        queue.entry(1).schedule.is_urgent = true;
        assert_eq!(queue.due(14, &[0, 1], true), [1]);
        assert_eq!(queue.due(15, &[0], true), [0]);
    }

    #[test]
    fn failures_wait_longer_each_time_and_let_others_pass() {
        let mut queue = Queue::of(&[("refused", 1), ("a", 1), ("b", 1)]);
        let (mut now, mut waits) = (1, Vec::new());
        for _ in 0..8 {
            let failed = queue.at(now).instant;
            queue.0.fail(id(0), "denied", failed);
            let wait = (0..100).find(|wait| queue.due(now + wait, &[0], false) == [0]);
            now += wait.unwrap();
            waits.extend(wait);
        }
        assert_eq!(waits, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(queue.due(now + 60, &[0, 1, 2], false), [1, 2]);
        assert_eq!(queue.entry(0).error.as_deref(), Some("denied"));
    }

    #[test]
    fn orphans_follow_the_same_rules_without_a_rest() {
        let mut queue = Queue::of(&[("data", 1), ("_SUCCESS", 0), ("owned", 1)]);
        (queue.entry(0).is_orphan, queue.entry(1).is_orphan) = (true, true);
        let now = queue.at(0);
        let due = queue.0.due_orphans(MountId(0), |_| false, 8, now);
        assert_eq!(due.iter().map(Entry::key).collect::<Vec<_>>(), [b"data"]);
    }
}
