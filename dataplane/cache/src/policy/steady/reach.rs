//! How far back the recent uses reach: the longest time after which a file has come back. Time counts uses.

/// The reach covers the last one or two periods of this many uses.
const PERIOD: u64 = 100;
/// No file is overdue at a lower age.
const MIN_AGE: u64 = 100;

#[derive(Default)]
pub(super) struct Reach {
    current: u64,
    previous: u64,
    /// In the current period.
    uses: u64,
}

impl Reach {
    /// Records a use, with the time since the previous one of its file; 0 for the first.
    pub(super) fn record(&mut self, interval: u64) {
        if self.uses == PERIOD {
            *self = Reach {
                previous: self.current,
                ..Reach::default()
            };
        }
        self.uses += 1;
        self.current = self.current.max(interval);
    }

    /// Whether no file of nearly this age has come back lately. The margin is for those that the periods have missed.
    pub(super) fn is_overdue(&self, age: u64) -> bool {
        age > MIN_AGE.max(self.current.max(self.previous) * 3 / 2)
    }
}
