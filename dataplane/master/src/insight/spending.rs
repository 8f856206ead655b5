//! How many requests the leader keeps sending to the store of each mount. Pure.

use forebay_types::MountId;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

const WINDOW: Duration = Duration::from_mins(5);
const WINDOWS_PER_DAY: u64 = 288;

/// LIST and HEAD.
type Requests = [u64; 2];

pub(crate) struct Spending {
    /// The present window, and the three before it.
    windows: [BTreeMap<MountId, Requests>; 4],
    since: Instant,
}

impl Spending {
    pub(super) fn new(now: Instant) -> Spending {
        Spending {
            windows: Default::default(),
            since: now,
        }
    }

    pub(super) fn add(&mut self, mount: MountId, [lists, heads]: Requests) {
        let sum = self.windows[0].entry(mount).or_default();
        *sum = [sum[0] + lists, sum[1] + heads];
    }

    pub(super) fn advance(&mut self, now: Instant) {
        if now - self.since >= WINDOW {
            self.windows.rotate_right(1);
            (self.windows[0], self.since) = (BTreeMap::new(), self.since + WINDOW);
        }
    }

    /// By the quietest window, so that one walk over a large tree does not count.
    pub(crate) fn per_day(&self, mount: MountId) -> Requests {
        [0, 1].map(|kind| {
            self.windows[1..]
                .iter()
                .map(|window| window.get(&mount).map_or(0, |sum| sum[kind]))
                .min()
                .unwrap_or(0)
                * WINDOWS_PER_DAY
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_steady_requests_count() {
        let (start, mount) = (Instant::now(), MountId(1));
        let mut spending = Spending::new(start);
        let after = (1..).zip([90_000, 1_000, 1_200, 0]).map(|(n, lists)| {
            spending.add(mount, [lists, 5]);
            spending.advance(start + WINDOW * n);
            spending.per_day(mount)[0]
        });
        assert_eq!(after.collect::<Vec<_>>(), [0, 0, 288_000, 0]);
    }
}
