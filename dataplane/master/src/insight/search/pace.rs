//! Keeps a search from delaying other threads (`docs/internals/metadata.md`).

use std::{
    cell::Cell,
    thread,
    time::{Duration, Instant},
};

/// How long a search keeps its core: about the work of one lookup. Linux would leave it there for milliseconds.
const SLICE: Duration = Duration::from_micros(20);
/// Rows between two looks at the clock.
const ROWS: u32 = 16;
/// The highest ratio of waiting to work, so that a search also ends on a machine without an idle core.
const MOST_WAITING: u32 = 4;

pub(super) struct Pace {
    rows: Cell<u32>,
    started: Instant,
    resumed: Cell<Instant>,
    waited: Cell<Duration>,
}

impl Pace {
    pub(super) fn new() -> Pace {
        let started = Instant::now();
        Pace {
            rows: Cell::new(0),
            started,
            resumed: Cell::new(started),
            waited: Cell::default(),
        }
    }

    pub(super) fn count_row(&self) {
        self.rows.set((self.rows.get() + 1) % ROWS);
        if self.rows.get() == 0 {
            self.give_way();
        }
    }

    /// Lets the threads run that wait for this core.
    pub(super) fn give_way(&self) {
        let now = Instant::now();
        if self.is_due(now) {
            thread::yield_now();
            self.record_pause(now, Instant::now());
        }
    }

    fn is_due(&self, now: Instant) -> bool {
        let worked = || (now - self.started).saturating_sub(self.waited.get());
        now - self.resumed.get() >= SLICE && self.waited.get() < worked() * MOST_WAITING
    }

    fn record_pause(&self, start: Instant, end: Instant) {
        self.resumed.set(end);
        self.waited.update(|it| it + (end - start));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pauses in 100 ms of work, if each takes `length`.
    fn pauses(length: Duration) -> u32 {
        let pace = Pace::new();
        let mut count = 0;
        let mut now = pace.started;
        for _ in 0..10_000 {
            now += Duration::from_micros(10);
            if pace.is_due(now) {
                pace.record_pause(now, now + length);
                (now, count) = (now + length, count + 1);
            }
        }
        count
    }

    #[test]
    fn it_gives_way_after_each_slice_but_keeps_a_fifth_of_a_busy_core() {
        assert_eq!(pauses(Duration::from_micros(1)), 5_000);
        assert_eq!(pauses(Duration::from_millis(4)), 100);
    }
}
