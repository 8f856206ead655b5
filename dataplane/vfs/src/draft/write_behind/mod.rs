//! Answers large writes before the content has them, so that the next one arrives while this one is copied (decision 31).
//!
//! A write waits in a slot, in the queue of its draft. The thread that has answered it applies it. Whatever needs the content first
//! applies the queue itself. A write that fails stays in the queue, so each such call retries it and reports the error.

mod buffer;
pub(super) mod queue;
mod slots;

pub use buffer::WriteBuffer;

use super::{
    disk::{FOLIO, failed, write_at},
    file::Draft,
    progress::{Custody, Event},
};
use forebay_client::{Error, Result};
use forebay_types::Code;
use futures::FutureExt as _;
use parking_lot::Mutex;
use queue::MIN_LENGTH;
use rustix::fs::fstatfs;
use slots::{Header, Slots, content_id};
use std::{
    fs::File,
    future::ready,
    io,
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::time::sleep;

/// Large writes in a row that must go to one file before the next is queued. Several writers keep the cores busy anyway.
/// For a small file, `close` would wait at once.
const MIN_STREAK: u64 = 4;
/// Bytes that the disk must have free. Below that, `write` itself finds out whether there is room.
const MIN_FREE: u64 = 64 << 20;
/// How long a write waits for a slot while others are applied. After that, it applies the queue and itself.
const PATIENCE: Duration = Duration::from_millis(10);
/// How long the slots keep their memory after the last write.
const IDLE: Duration = Duration::from_secs(1);

/// Queues the large writes of a mount.
pub struct WriteBehind {
    slots: Arc<Slots>,
    /// The draft of the last large write, and how many it has had in a row.
    streak: Mutex<(Weak<Draft>, u64)>,
}

impl WriteBehind {
    /// Keeps writes in `memory`, a memory file that grows to 8 MiB. Writes that a predecessor left there are applied to
    /// `drafts`. If the result is dropped before the drafts, failed writes stay in `memory` for a successor.
    pub(crate) fn start(memory: File, drafts: &[Arc<Draft>]) -> io::Result<WriteBehind> {
        let ids = drafts
            .iter()
            .map(|draft| Ok(content_id(&draft.content().metadata()?)));
        let ids: Vec<_> = ids.collect::<io::Result<_>>()?;
        let (slots, left) = Slots::open(memory)?;
        for slot in left {
            if let Some(found) = ids.iter().position(|id| *id == slot.header.content) {
                drafts[found].queue.writes.lock().push(slot);
            }
        }
        for draft in drafts {
            draft.drain_queue();
        }
        Ok(WriteBehind {
            slots,
            streak: Mutex::default(),
        })
    }

    /// Queues a write of the first `length` bytes of `buffer` if that is faster. Returns whether it did. In that case, `buffer`
    /// has lost the bytes, and [`Draft::drain_queue`] has to follow.
    pub(crate) fn try_queue(
        &self,
        draft: &Arc<Draft>,
        offset: u64,
        buffer: &mut WriteBuffer,
        length: usize,
    ) -> bool {
        let is_faster = if length as u64 >= MIN_LENGTH {
            self.extend_streak(draft) > MIN_STREAK
        } else {
            draft.queue.is_continued_at(offset)
        };
        is_faster
            && !draft.queue.writes.lock().has_failed
            && self.push(draft, offset, buffer, length).is_some()
    }

    /// Returns the memory of free slots to the kernel whenever none has been used for a second; never ends.
    pub async fn shrink_when_idle(&self) {
        loop {
            self.slots.freed.notified().await;
            sleep(IDLE).await;
            while self.slots.freed.notified().now_or_never().is_some() {
                sleep(IDLE).await;
            }
            self.slots.shrink();
        }
    }

    /// Counts a large write, and returns how many in a row went to this draft.
    fn extend_streak(&self, draft: &Arc<Draft>) -> u64 {
        let mut streak = self.streak.lock();
        if streak.0.as_ptr() != Arc::as_ptr(draft) {
            *streak = (Arc::downgrade(draft), 0);
        }
        streak.1 += 1;
        streak.1
    }

    fn push(
        &self,
        draft: &Draft,
        offset: u64,
        buffer: &mut WriteBuffer,
        length: usize,
    ) -> Option<()> {
        let range = offset..offset.saturating_add(length as u64);
        let change = draft.try_begin_write(&range)?;
        let disk = fstatfs(&change.file).ok()?;
        if disk.f_bavail.saturating_mul(disk.f_bsize as u64) < MIN_FREE
            || draft.state.lock().progress.custody == Custody::Shared
        {
            return None;
        }
        // The end of the queue first, because writes move from there to the content.
        let (end, content) = (draft.queue.end(), change.file.metadata().ok()?);
        // An offset beyond the end may be too large for the disk, and that write could never be applied.
        if offset > end.max(content.len()) {
            return None;
        }
        // Only writes that were applied are announced, and the upload must not wait for a further one.
        if !draft.is_scratch()
            && draft
                .state
                .lock()
                .content
                .streaming
                .may_complete_step(range)
        {
            return None;
        }
        let is_draining = draft.queue.writes.lock().is_draining;
        let take = || {
            self.slots.take(if is_draining {
                PATIENCE
            } else {
                Duration::ZERO
            })
        };
        let (slot, next) = (buffer.slot(length, take)?, take()?);
        let mut state = draft.state.lock();
        if !state.has(&change.file) {
            return None;
        }
        let mut writes = draft.queue.writes.lock();
        let header = Header {
            number: writes.next,
            content: content_id(&content),
            offset,
            length: length as u64,
        };
        self.slots.commit(slot, header).ok()?;
        writes.push(std::mem::replace(slot, next));
        state.change(Event::Wrote);
        Some(())
    }
}

impl Draft {
    /// Applies queued writes until there are none or one fails, unless another thread is doing that.
    pub(crate) fn drain_queue(&self) {
        if std::mem::replace(&mut self.queue.writes.lock().is_draining, true) {
            return;
        }
        let applied = loop {
            let applied = self.try_apply_queued();
            let mut writes = self.queue.writes.lock();
            if applied.is_err() || writes.slots.is_empty() {
                writes.is_draining = false;
                break applied;
            }
        };
        if let Err(error) = applied {
            let file = self.record().key;
            tracing::warn!(%error, file = %file.escape_ascii(), "a queued write failed: the next call on the file retries it");
        }
    }

    /// Calls `empty`, which removes all bytes of the draft. If that succeeds, writes that cannot be applied are dropped.
    pub(super) fn empty_with(&self, empty: impl FnOnce() -> Result<()>) -> Result<()> {
        // The cache may keep the old content.
        let _ = self.try_apply_queued();
        let _applying = self.queue.applying.lock();
        empty()?;
        let mut writes = self.queue.writes.lock();
        writes.dropped += writes.slots.drain(..).count();
        writes.has_failed = false;
        Ok(())
    }

    /// Applies the writes that were queued before this call.
    pub(super) fn try_apply_queued(&self) -> Result<()> {
        let count = self.queue.writes.lock().slots.len();
        // At least once: a successor would repeat a write whose slot is not free yet, and undo the caller's change.
        for _ in 0..count.max(1) {
            let _applying = self.queue.applying.lock();
            let Some(slot) = self.queue.writes.lock().slots.front().cloned() else {
                break;
            };
            let written = write_at(&self.content(), slot.header.offset, slot.bytes(), FOLIO);
            let mut state = self.state.lock();
            let mut writes = self.queue.writes.lock();
            writes.has_failed = written.is_err();
            written.map_err(|error| failed("write", &error))?;
            state
                .content
                .streaming
                .wrote(slot.header.offset..slot.end());
            writes.slots.pop_front();
        }
        Ok(())
    }

    /// The same, but cached files give way if the disk is full.
    pub(crate) async fn apply_queued(&self) -> Result<()> {
        let dropped = || self.queue.writes.lock().dropped;
        let (before, apply) = (dropped(), || ready(self.try_apply_queued()));
        self.context
            .with_room(&self.content(), slots::CAPACITY, apply)
            .await?;
        if dropped() != before {
            let text = "the file was emptied before earlier writes could be applied";
            return Err(Error::new(Code::Internal, text));
        }
        Ok(())
    }
}
