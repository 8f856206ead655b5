//! Stores the files of mounts with `write=back` after programs have closed them.
//!
//! A pending file counts as open for writing, so it is shown, renamed and removed like any other that is written. Files are
//! stored in the order in which they were closed first, several at a time. An empty one waits for everything in its
//! directory and below that was closed before it: markers such as `_SUCCESS` never reach the under store before their data.

use super::{Fs, Result, request::RequestId, writing::time_ns};
use crate::inodes::Backing;
use forebay_proto::v1::DirtyFiles;
use forebay_types::{Code, Ino};
use forebay_vfs::Draft;
use futures::{StreamExt as _, stream::FuturesUnordered};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};
use tokio::{sync::Notify, time::sleep_until};

/// How long a file waits after it was closed: many are renamed or removed at once.
const REST: Duration = Duration::from_secs(1);
/// How long a file waits that a program has synced, or opened again, and keeps open.
const OPEN_REST: Duration = Duration::from_secs(15);
/// Files that are stored at the same time.
const PARALLEL: usize = 16;
/// How long a file waits after a failure, twice as long after each further one …
const RETRY: Duration = Duration::from_secs(1);
/// … up to this.
const MAX_RETRY: Duration = Duration::from_mins(1);

/// Files that wait for the under store.
#[derive(Default)]
pub(super) struct Pending {
    queue: Mutex<Queue>,
    changed: Notify,
}

/// The files in the order in which they were closed first.
#[derive(Default)]
struct Queue {
    files: BTreeMap<u64, Waiting>,
    next: u64,
    /// The process ends: each file with a smaller number is tried once more.
    end: Option<u64>,
}

#[derive(Debug)]
struct Waiting {
    ino: Ino,
    /// When it is stored; `None`: it is being stored, or was tried for the last time.
    due: Option<Instant>,
    failures: u32,
}

impl Queue {
    fn push(&mut self, ino: Ino, due: Instant) {
        let file = Waiting {
            ino,
            due: Some(due),
            failures: 0,
        };
        self.files.insert(self.next, file);
        self.next += 1;
    }

    /// The next file to store, with its number; else when to ask again, if nothing changes before. Files that have failed
    /// come last, so that they hold up no other mount. `follows`: whether the first file has to be stored after the second.
    fn take(
        &mut self,
        now: Instant,
        follows: impl Fn(Ino, Ino) -> bool,
    ) -> std::result::Result<(u64, Ino), Option<Instant>> {
        let all = ..self.end.unwrap_or(u64::MAX);
        let is_free = |number: u64, file: &Waiting| {
            let mut before = self.files.range(..number);
            before.all(|(_, other)| !follows(file.ino, other.ino))
        };
        let find = |has_failed: bool| {
            let mut files = self.files.range(all);
            files.find(|(number, file)| {
                let is_due = file.due.is_some_and(|due| due <= now);
                is_due && (file.failures > 0) == has_failed && is_free(**number, file)
            })
        };
        if let Some((&number, file)) = find(false).or_else(|| find(true)) {
            let ino = file.ino;
            self.files.entry(number).and_modify(|file| file.due = None);
            return Ok((number, ino));
        }
        let dues = self.files.range(all).filter_map(|(_, file)| file.due);
        Err(dues.filter(|due| *due > now).min())
    }

    /// A file was written again while it was stored, or a program has it open.
    fn again(&mut self, number: u64, now: Instant) {
        if let Some(file) = self.files.get_mut(&number) {
            file.due = self.end.is_none().then_some(now + REST);
            file.failures = 0;
        }
    }

    /// A file could not be stored. Returns whether it is the only one.
    fn failed(&mut self, number: u64, now: Instant) -> bool {
        if let Some(file) = self.files.get_mut(&number) {
            let wait = RETRY * 2_u32.saturating_pow(file.failures.min(8));
            let due = now + wait.min(MAX_RETRY);
            file.due = self.end.is_none().then_some(due);
            file.failures += 1;
        }
        let mut failed = self.files.values().filter(|file| file.failures > 0);
        failed.next().is_some_and(|file| file.failures == 1) && failed.next().is_none()
    }

    /// Each file is due for the last time.
    fn finish(&mut self, now: Instant) {
        self.end = Some(self.next);
        for file in self.files.values_mut() {
            (file.due, file.failures) = (Some(now), 0);
        }
    }
}

/// Whether an empty file is in the directory of a dirty one or above, so that it has to be stored after that.
fn follows(marker: &Draft, other: &Draft) -> bool {
    let is_earlier = |other| marker.kept_ns().is_none_or(|marker| other <= marker);
    if marker.attr().size > 0 || other.is_uploaded() || !other.kept_ns().is_some_and(is_earlier) {
        return false;
    }
    let (marker, other) = (marker.record().0, other.record().0);
    let end = marker.key.iter().rposition(|byte| *byte == b'/');
    let directory = &marker.key[..end.map_or(0, |end| end + 1)];
    // The keys of scratch files do not name their directories, and their data is published by `close`.
    !marker.is_scratch() && marker.mount == other.mount && other.key.starts_with(directory)
}

impl<B: Backing> Fs<B> {
    /// Counts a close. If the under store lacks the file and the cache keeps it, it is stored later.
    pub(super) fn close_draft(&self, ino: Ino, writes: bool, request: RequestId) {
        if !self.drafts.close(ino, writes, request) {
            self.store_later(ino, REST);
        }
    }

    /// Queues an open file, if the cache keeps it or a mapping may outlive it.
    pub(super) fn set_pending(&self, ino: Ino) {
        if self.drafts.set_pending(ino) {
            self.store_later(ino, REST);
        }
    }

    /// Queues the pending files of a predecessor.
    pub(super) fn resume_pending(&self) {
        let mut all = self.drafts.all();
        all.sort_by_cached_key(|(_, draft)| draft.kept_ns());
        for (ino, _) in all {
            if self.drafts.counts(ino).pending || self.drafts.set_pending(ino) {
                self.store_later(ino, Duration::ZERO);
            }
        }
    }

    /// The files of this volume that have been dirty since `before` or longer.
    pub(crate) fn dirty(&self, before: SystemTime) -> Option<DirtyFiles> {
        DirtyFiles::total(self.drafts.all().into_iter().filter_map(|(_, draft)| {
            let oldest_ns = draft
                .kept_ns()
                .filter(|since| *since <= time_ns(before) && !draft.is_uploaded())?;
            Some(DirtyFiles {
                files: 1,
                bytes: draft.attr().size,
                oldest_ns,
                ..DirtyFiles::default()
            })
        }))
    }

    /// Stores what a file has to follow that is about to be written through.
    pub(super) async fn store_predecessors(&self, draft: &Arc<Draft>) -> Result<()> {
        if draft.is_changed() && draft.attr().size == 0 {
            for (_, other) in self.drafts.all() {
                if other.attr().size > 0 && follows(draft, &other) {
                    self.vfs.store_closed(&other).await?;
                }
            }
        }
        Ok(())
    }

    fn store_later(&self, ino: Ino, rest: Duration) {
        let mut queue = self.pending.queue.lock();
        queue.push(ino, Instant::now() + rest);
        self.metrics.pending.set(queue.files.len() as i64);
        drop(queue);
        self.pending.changed.notify_one();
    }

    /// Stores files after they were closed; never ends.
    pub async fn write_back(&self) {
        loop {
            self.store_pending().await;
            self.pending.changed.notified().await;
        }
    }

    /// Files that only the cache has, because the under store does not have them yet.
    pub fn pending(&self) -> usize {
        let all = self.drafts.all().into_iter();
        all.filter(|(_, draft)| draft.is_kept() && draft.is_changed())
            .count()
    }

    /// Stores everything that the cache keeps for the under store, also what programs have open, and tries each file once.
    /// [`Fs::write_back`] must have ended.
    pub async fn finish_write_back(&self) {
        for (ino, draft) in self.drafts.all() {
            if draft.is_kept() {
                draft.set_closed(true);
                self.set_pending(ino);
            }
        }
        self.pending.queue.lock().finish(Instant::now());
        self.store_pending().await;
    }

    /// Stores files until none waits, or each was tried for the last time.
    async fn store_pending(&self) {
        let mut under_way = FuturesUnordered::new();
        loop {
            let next = if under_way.len() < PARALLEL {
                let mut queue = self.pending.queue.lock();
                queue.take(Instant::now(), |file, other| {
                    let both = self.drafts.get(file).zip(self.drafts.get(other));
                    both.is_some_and(|(file, other)| follows(&file, &other))
                })
            } else {
                Err(None)
            };
            let again = match next {
                Ok((number, ino)) => {
                    under_way.push(async move {
                        self.stored(number, ino, self.store(ino).await);
                        self.record(ino).await;
                    });
                    continue;
                }
                Err(again) => again,
            };
            if under_way.is_empty() && again.is_none() {
                return;
            }
            let wait = async {
                match again {
                    Some(time) => sleep_until(time.into()).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                Some(()) = under_way.next() => {}
                () = self.pending.changed.notified() => {}
                () = wait => {}
            }
        }
    }

    /// Stores a pending file, unless a program has it open and may close it soon.
    async fn store(&self, ino: Ino) -> Result<()> {
        let Some(draft) = self.drafts.get(ino) else {
            return Ok(());
        };
        self.end_mapped(ino, &draft, 0).await;
        let now = SystemTime::now();
        let is_recent = |since| (time_ns(now - OPEN_REST)..=time_ns(now)).contains(&since);
        let is_closed = draft.is_closed();
        // A closed file is stored at once, although a mapping may go on writing.
        if !is_closed || draft.kept().is_some_and(|(.., since)| !is_recent(since)) {
            self.vfs.follow_guarded(&draft).await?;
        }
        if !is_closed && draft.kept_ns().is_none_or(is_recent) {
            return Ok(());
        }
        if draft.is_changed() {
            self.keep_for_readers(draft.ino()).await;
        }
        if !is_closed {
            return Ok(self.vfs.store_kept(&draft, self.record(ino)).await?);
        }
        if let Err(error) = self.vfs.store_closed(&draft).await
            // If another program has stored something else, both are kept by now.
            && draft.is_changed()
        {
            // It was pending only for a mapping, and `close` has reported the failure.
            let is_refused =
                draft.has_had_passthrough() && draft.passthrough().is_none() && !draft.is_kept();
            if is_refused && self.vfs.rescue(&draft, &error).await {
                // It keeps its name for a program that has opened it meanwhile.
                self.drafts.end_pending(ino, true);
                return Ok(());
            }
            let is_settled = (draft.is_uploaded() || error.code == Code::NotFound)
                && match self.vfs.refusal(&draft).await {
                    Some(Code::NotFound) => self.vfs.give_up(&draft, &error).await,
                    // The ticket has ended with the last pod.
                    Some(Code::PermissionDenied) => draft.disown(),
                    _ => false,
                };
            if !is_settled {
                return Err(error.into());
            }
        }
        self.vfs.hand_over(&draft, draft.freeze()).await;
        Ok(())
    }

    fn stored(&self, number: u64, ino: Ino, stored: Result<()>) {
        let now = Instant::now();
        let mut queue = self.pending.queue.lock();
        let Err(failure) = stored else {
            if self.drafts.end_pending(ino, false) {
                queue.files.remove(&number);
                self.metrics.pending.set(queue.files.len() as i64);
            } else {
                queue.again(number, now);
            }
            return;
        };
        if queue.failed(number, now) {
            let file = self.drafts.get(ino).map(|draft| draft.record().0.key);
            let file = file.unwrap_or_default();
            tracing::warn!(%failure, file = %file.escape_ascii(), "a file cannot be stored: the cache keeps it, and it is tried again");
        }
    }

    /// Goes on with the files that the cache has kept since an earlier process ended. After a failure the mount must not
    /// serve, because it would show older contents than were acknowledged.
    pub async fn resume_write_back(&self) -> Result<()> {
        let kept = self.vfs.kept_drafts().await?;
        if !kept.is_empty() {
            tracing::info!(
                files = kept.len(),
                "stores what was written before the last stop"
            );
        }
        for draft in kept {
            let ino = self.drafts.add_pending(draft);
            self.store_later(ino, Duration::ZERO);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_stored_in_order_and_markers_after_their_data() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        // 2 is a marker for 1.
        let follows = |file: Ino, other: Ino| (file.0, other.0) == (2, 1);
        queue.push(Ino(1), now + REST);
        assert_eq!(queue.take(now, follows), Err(Some(now + REST)));
        queue.push(Ino(2), now);
        queue.push(Ino(3), now);
        assert_eq!(queue.take(now, follows), Ok((2, Ino(3))));
        let later = now + REST;
        assert_eq!(queue.take(later, follows), Ok((0, Ino(1))));
        assert_eq!(queue.take(later, follows), Err(None), "the marker waits");
        // Written again: it keeps its place.
        queue.again(0, later);
        assert_eq!(queue.take(later, follows), Err(Some(later + REST)));
        queue.files.remove(&0);
        assert_eq!(queue.take(later, follows), Ok((1, Ino(2))));
    }

    #[test]
    fn failures_wait_longer_each_time_and_let_others_pass() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        let never = |_, _| false;
        queue.push(Ino(1), now);
        let mut waits = Vec::new();
        for failures in 0..9 {
            assert_eq!(queue.failed(0, now), failures == 0);
            waits.push(queue.take(now, never).unwrap_err().unwrap() - now);
        }
        assert_eq!(waits[..3], [RETRY, 2 * RETRY, 4 * RETRY]);
        assert_eq!(waits[8], MAX_RETRY);
        let later = now + MAX_RETRY;
        queue.push(Ino(2), later);
        assert_eq!(queue.take(later, never), Ok((1, Ino(2))));
        assert_eq!(queue.take(later, never), Ok((0, Ino(1))));
    }

    #[test]
    fn at_the_end_each_file_is_tried_once() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        let never = |_, _| false;
        queue.push(Ino(1), now + REST);
        queue.finish(now);
        queue.push(Ino(2), now);
        assert_eq!(queue.take(now, never), Ok((0, Ino(1))));
        queue.failed(0, now);
        assert_eq!(queue.take(now + MAX_RETRY, never), Err(None));
    }
}
