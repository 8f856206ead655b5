//! The writes of one draft that wait in slots.

use super::slots::Slot;
use parking_lot::Mutex;
use std::{collections::VecDeque, sync::Arc};

/// Bytes of the smallest write for which the second thread pays off.
pub(super) const MIN_LENGTH: u64 = 256 << 10;

/// The acknowledged writes that the content of a draft still lacks.
#[derive(Debug, Default)]
pub(in crate::draft) struct Queue {
    /// Held while a write is applied, and until its slot is free. Locked before the state of the draft.
    pub(super) applying: Mutex<()>,
    /// Locked after the state of the draft.
    pub(super) writes: Mutex<Writes>,
}

#[derive(Debug, Default)]
pub(super) struct Writes {
    /// Oldest first.
    pub(super) slots: VecDeque<Arc<Slot>>,
    /// The number of the next one. It never starts again, because a slot leaves the queue before it is free.
    pub(super) next: u64,
    /// The last attempt to apply the first one failed.
    pub(super) has_failed: bool,
    /// A thread is in [`Draft::drain_queue`].
    pub(super) is_draining: bool,
    /// How many were dropped because the file was emptied.
    pub(super) dropped: usize,
}

impl Writes {
    pub(super) fn push(&mut self, slot: Slot) {
        self.next = slot.header.number + 1;
        self.slots.push_back(Arc::new(slot));
    }
}

impl Queue {
    pub(in crate::draft) fn is_empty(&self) -> bool {
        self.writes.lock().slots.is_empty()
    }

    /// The size that the content has at least once the writes are applied.
    pub(in crate::draft) fn end(&self) -> u64 {
        let writes = self.writes.lock();
        let ends = writes.slots.iter().map(|slot| slot.end());
        ends.max().unwrap_or(0)
    }

    /// Whether the last write is large and ends at `offset`. The kernel splits a write of 1 MiB from an unaligned buffer, and
    /// the small rest must not wait for the first part.
    pub(super) fn is_continued_at(&self, offset: u64) -> bool {
        let writes = self.writes.lock();
        let last = writes.slots.back();
        last.is_some_and(|last| last.end() == offset && last.header.length >= MIN_LENGTH)
    }
}
