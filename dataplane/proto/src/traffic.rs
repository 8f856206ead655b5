//! Sums and differences of [`Traffic`]. They saturate, because the figures come over the network.

use crate::v1::Traffic;
use std::{iter::Sum, ops::AddAssign};

impl Traffic {
    /// The counters in the order of their field numbers, as the masters store them.
    pub fn counts(&self) -> [u64; 11] {
        let Traffic {
            opens,
            opens_whole,
            bytes_opened,
            bytes_from_peers,
            bytes_from_store,
            gets,
            heads,
            lists,
            writes,
            bytes_read,
            bytes_missed,
        } = *self;
        [
            opens,
            opens_whole,
            bytes_opened,
            bytes_from_peers,
            bytes_from_store,
            gets,
            heads,
            lists,
            writes,
            bytes_read,
            bytes_missed,
        ]
    }

    /// The reverse; missing counters are 0.
    pub fn from_counts(counts: impl IntoIterator<Item = u64>) -> Traffic {
        let mut counts = counts.into_iter();
        let [
            opens,
            opens_whole,
            bytes_opened,
            bytes_from_peers,
            bytes_from_store,
            gets,
            heads,
            lists,
            writes,
            bytes_read,
            bytes_missed,
        ] = std::array::from_fn(|_| counts.next().unwrap_or(0));
        Traffic {
            opens,
            opens_whole,
            bytes_opened,
            bytes_from_peers,
            bytes_from_store,
            gets,
            heads,
            lists,
            writes,
            bytes_read,
            bytes_missed,
        }
    }

    /// What was added after `earlier`.
    #[must_use]
    pub fn since(&self, earlier: &Traffic) -> Traffic {
        self.combine(earlier, u64::saturating_sub)
    }

    /// The bytes that were read and did not come from the under store. Read-ahead that nobody has used lowers it.
    pub fn bytes_hit(&self) -> u64 {
        self.bytes_read.saturating_sub(self.bytes_missed)
    }

    /// All requests to the under store.
    pub fn requests(&self) -> u64 {
        [self.gets, self.heads, self.lists, self.writes]
            .into_iter()
            .fold(0, u64::saturating_add)
    }

    fn combine(&self, other: &Traffic, with: fn(u64, u64) -> u64) -> Traffic {
        let pairs = self.counts().into_iter().zip(other.counts());
        Traffic::from_counts(pairs.map(|(ours, theirs)| with(ours, theirs)))
    }
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, other: Traffic) {
        *self = self.combine(&other, u64::saturating_add);
    }
}

impl Sum for Traffic {
    fn sum<I: Iterator<Item = Traffic>>(all: I) -> Traffic {
        all.fold(Traffic::default(), |sum, next| {
            sum.combine(&next, u64::saturating_add)
        })
    }
}
