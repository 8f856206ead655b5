//! The room for files on trial, which adapts by comparing each use with what LRU would have had. Time counts uses.

/// A hit that only LRU has grows the window by this many files of average size. One that only STEADY has shrinks it.
const STEP: f64 = 2.0;
/// The step for a window that grows at the cost of overdue residents.
const FREE_STEP: f64 = 8.0;
/// The step back for a miss of both. A large window leaves too few residents to show that they would hit more.
const DECAY: f64 = 0.125;
/// Growth up to this many files has no effect, because LRU hits some files of any epoch by chance.
const SLACK: f64 = 16.0;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Hit,
    Miss,
    /// A miss while some residents are overdue.
    NeedlessMiss,
}

#[derive(Default)]
pub(super) struct Window {
    /// Its size, including the slack.
    files: f64,
    /// How long LRU keeps an unused file: the time in which as many different files are used as are cached.
    horizon: u64,
    /// When the current measurement of the horizon started.
    start: u64,
    /// The different files that were used since `start`.
    different: usize,
}

impl Window {
    /// The part of the `cached` files that it takes, from 0 to 1.
    pub(super) fn share(&self, cached: usize) -> f64 {
        ((self.files - SLACK) / cached.max(1) as f64).clamp(0.0, 1.0)
    }

    /// Records a use, with the time since the previous one of its file.
    pub(super) fn record(
        &mut self,
        now: u64,
        interval: Option<u64>,
        outcome: Outcome,
        cached: usize,
    ) {
        self.measure_horizon(now, interval, cached);
        let is_lru_hit = interval.is_some_and(|it| it <= self.horizon);
        let step = match (outcome, is_lru_hit) {
            (Outcome::Hit, true) => 0.0,
            (Outcome::Miss, true) => STEP,
            (Outcome::NeedlessMiss, true) => FREE_STEP,
            // A first use hits only after a load or read-ahead, under any policy.
            (Outcome::Hit, false) if interval.is_some() => -STEP,
            (_, false) => -DECAY,
        };
        self.files = (self.files + step).clamp(0.0, cached as f64 + SLACK);
    }

    fn measure_horizon(&mut self, now: u64, interval: Option<u64>, cached: usize) {
        let measured = now - self.start;
        self.horizon = self.horizon.max(measured);
        self.different += usize::from(interval.is_none_or(|it| it >= measured));
        if self.different > cached {
            self.horizon = measured;
            self.different = 0;
            self.start = now;
        }
    }
}
