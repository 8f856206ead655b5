//! One request for missing bytes, and the readers that wait for its bytes.

use crate::source::schedule::Urgency;
use forebay_client::Error;
use forebay_types::PAGE_SIZE;
use parking_lot::Mutex;
use std::{
    future::Future,
    ops::Range,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

#[derive(Clone, Debug)]
pub(super) enum FillOutcome {
    Done,
    /// The cache could not take the bytes.
    NotCached,
    /// No source could provide the bytes.
    Failed(Error),
}

/// A request for contiguous pages or pieces, in progress.
#[derive(Debug)]
pub(super) struct PageFill {
    pub(super) bytes: Range<u64>,
    pub(super) urgency: Arc<Urgency>,
    progress: Mutex<Progress>,
}

#[derive(Debug)]
struct Progress {
    /// The bytes before this offset are in the file.
    position: u64,
    outcome: Option<FillOutcome>,
    /// The offset that each reader waits for.
    waiters: Vec<Option<(u64, Waker)>>,
}

impl PageFill {
    pub(super) fn new(bytes: Range<u64>, urgent: bool) -> PageFill {
        let progress = Progress {
            position: bytes.start,
            outcome: None,
            waiters: Vec::new(),
        };
        PageFill {
            bytes,
            urgency: Urgency::new(urgent),
            progress: Mutex::new(progress),
        }
    }

    /// Records that the bytes before `position` are in the file. Returns whether a reader waited
    /// for them.
    pub(super) fn advance(&self, position: u64) -> bool {
        let woken = {
            let mut progress = self.progress.lock();
            // A fill starts again if its file has moved.
            progress.position = position.max(progress.position);
            progress.take_waiters(|end| end <= position)
        };
        let any = !woken.is_empty();
        woken.into_iter().for_each(Waker::wake);
        any
    }

    /// Wakes all readers. Only the first outcome counts.
    pub(super) fn finish(&self, outcome: FillOutcome) {
        let woken = {
            let mut progress = self.progress.lock();
            progress.outcome.get_or_insert(outcome);
            progress.take_waiters(|_| true)
        };
        woken.into_iter().for_each(Waker::wake);
    }

    /// Waits until the bytes before `end` are in the file, or the fill has finished.
    pub(super) fn reached(self: &Arc<Self>, end: u64) -> Reached {
        Reached {
            fill: self.clone(),
            end: end.min(self.bytes.end),
            slot: None,
        }
    }
}

impl Progress {
    fn take_waiters(&mut self, which: impl Fn(u64) -> bool) -> Vec<Waker> {
        let mut woken = Vec::new();
        for waiter in &mut self.waiters {
            if waiter.as_ref().is_some_and(|(end, _)| which(*end)) {
                woken.extend(waiter.take().map(|(_, waker)| waker));
            }
        }
        woken
    }
}

/// The future of [`PageFill::reached`]. It resolves to [`FillOutcome::Done`] as soon as the bytes
/// are there.
#[derive(Debug)]
pub(super) struct Reached {
    fill: Arc<PageFill>,
    end: u64,
    slot: Option<usize>,
}

impl Future for Reached {
    type Output = FillOutcome;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<FillOutcome> {
        let this = &mut *self;
        let mut progress = this.fill.progress.lock();
        let outcome = match &progress.outcome {
            _ if progress.position >= this.end => Some(FillOutcome::Done),
            outcome => outcome.clone(),
        };
        if let Some(outcome) = outcome {
            if let Some(slot) = this.slot.take() {
                progress.waiters[slot] = None;
            }
            return Poll::Ready(outcome);
        }
        let waiter = Some((this.end, context.waker().clone()));
        if let Some(slot) = this.slot {
            progress.waiters[slot] = waiter;
        } else {
            // A slot is never reused, because its future may still refer to it after it was woken.
            // A fill is short and has few readers.
            this.slot = Some(progress.waiters.len());
            progress.waiters.push(waiter);
        }
        Poll::Pending
    }
}

impl Drop for Reached {
    fn drop(&mut self) {
        if let Some(slot) = self.slot {
            self.fill.progress.lock().waiters[slot] = None;
        }
    }
}

/// Joins ranges with less than a page between them. To fetch that again costs less than another request.
pub(crate) fn joined(ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
    let mut joined: Vec<Range<u64>> = Vec::new();
    for range in ranges {
        match joined.last_mut() {
            Some(last) if range.start < last.end + PAGE_SIZE => last.end = range.end,
            _ => joined.push(range),
        }
    }
    joined
}

/// The fills to start: `absent` bytes that are not `busy`, [`joined`], and split at multiples of `cut` bytes.
pub(super) fn plan_fills(absent: &[Range<u64>], busy: &[Range<u64>], cut: u64) -> Vec<Range<u64>> {
    let mut fills = Vec::new();
    for Range { mut start, end } in joined(absent.to_vec()) {
        while start < end {
            if let Some(running) = busy.iter().find(|it| it.contains(&start)) {
                start = running.end;
                continue;
            }
            let later = busy.iter().map(|it| it.start).filter(|at| *at > start);
            let next = later.fold(end.min((start + 1).next_multiple_of(cut)), u64::min);
            let is_needed = |it: &Range<u64>| it.start < next && start < it.end;
            if absent.iter().any(is_needed) {
                fills.push(start..next);
            }
            start = next;
        }
    }
    fills
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::Code;
    use futures::FutureExt;
    use std::pin::pin;

    #[test]
    fn a_waiter_goes_on_when_its_own_bytes_are_there() {
        let fill = Arc::new(PageFill::new(0..2 * PAGE_SIZE, true));
        let mut near = pin!(fill.reached(100));
        let mut far = pin!(fill.reached(PAGE_SIZE + 1));
        assert!(near.as_mut().now_or_never().is_none() && far.as_mut().now_or_never().is_none());
        assert!(!fill.advance(99));
        // `now_or_never` polls with a waker that does nothing, but registers it.
        assert!(fill.advance(100));
        assert!(matches!(
            near.as_mut().now_or_never(),
            Some(FillOutcome::Done)
        ));
        assert!(far.as_mut().now_or_never().is_none());
        fill.finish(FillOutcome::Failed(Error::new(Code::Stale, "changed")));
        assert!(
            matches!(far.as_mut().now_or_never(), Some(FillOutcome::Failed(e)) if e.code == Code::Stale)
        );
        // Bytes that arrived before the failure remain usable.
        assert!(matches!(
            fill.reached(100).now_or_never(),
            Some(FillOutcome::Done)
        ));
    }

    #[test]
    fn flights_join_neighbours_and_are_cut_at_pieces() {
        let mib = PAGE_SIZE;
        let bytes = |pages: Range<u64>| pages.start * mib..pages.end * mib;
        let pages = |fills: Vec<Range<u64>>| {
            let pages = fills.iter().map(|it| it.start / mib..it.end / mib);
            pages.collect::<Vec<_>>()
        };
        let plan = |missing, busy, cut| pages(plan_fills(&[bytes(missing)], &[bytes(busy)], cut));
        assert_eq!(plan(0..20, 0..0, 8 * mib), [0..8, 8..16, 16..20]);
        assert_eq!(plan(3..9, 5..6, 8 * mib), [3..5, 6..8, 8..9]);
        assert_eq!(plan(1..3, 0..4, 8 * mib), []);
        assert_eq!(plan(1..3, 0..0, mib), [1..2, 2..3]);
        assert_eq!(
            pages(plan_fills(&[1..3, 4..6].map(bytes), &[], 8 * mib)),
            [1..3, 4..6]
        );
        assert_eq!(
            plan_fills(&[0..10, 20..30, 40..50], &[30..40, 90..99], mib),
            [0..30, 40..50]
        );
    }
}
