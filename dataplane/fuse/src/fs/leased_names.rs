//! The names for which the kernel may have a lease in a writable mount. Pure.
//!
//! To end a lease, the kernel has to lock the directory, which programs that write there hold most of the time. So it is
//! only asked for names that are in here. Most changes are of new files, which are not.

use forebay_types::Ino;
use std::{
    collections::HashSet,
    hash::{BuildHasher as _, RandomState},
    time::{Duration, Instant},
};

/// The longest lease.
pub(super) const LONGEST: Duration = Duration::from_mins(1);
/// Names that get a lease within that time, at 9 to 18 bytes each.
const MOST: usize = 1 << 20;

pub(super) struct LeasedNames {
    hasher: RandomState,
    /// The names since `since`, and those of the period before.
    periods: [HashSet<u64>; 2],
    since: Instant,
    /// Until then, the kernel may have leases of a predecessor.
    unknown_until: Instant,
}

impl LeasedNames {
    pub(super) fn new(now: Instant, has_predecessor: bool) -> LeasedNames {
        LeasedNames {
            hasher: RandomState::new(),
            periods: Default::default(),
            since: now,
            unknown_until: if has_predecessor { now + LONGEST } else { now },
        }
    }

    fn advance(&mut self, now: Instant) {
        if now.saturating_duration_since(self.since) > LONGEST {
            self.periods = [HashSet::new(), std::mem::take(&mut self.periods[0])];
            self.since = now;
        }
    }

    /// The lease for a name whose answer is `valid` for so long.
    pub(super) fn grant(&mut self, name: (Ino, &[u8]), valid: Duration, now: Instant) -> Duration {
        self.advance(now);
        if valid.is_zero() || self.periods[0].len() >= MOST {
            return Duration::ZERO;
        }
        self.periods[0].insert(self.hasher.hash_one(name));
        valid.min(LONGEST)
    }

    pub(super) fn may_have(&self, name: (Ino, &[u8]), now: Instant) -> bool {
        let hash = self.hasher.hash_one(name);
        now < self.unknown_until || self.periods.iter().any(|names| names.contains(&hash))
    }

    /// The kernel moves a lease with its name. Returns whether there may be one.
    pub(super) fn rename(&mut self, from: (Ino, &[u8]), to: (Ino, &[u8]), now: Instant) -> bool {
        let may_have = self.may_have(from, now);
        if may_have {
            self.advance(now);
            self.periods[0].insert(self.hasher.hash_one(to));
        }
        may_have
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_remembered_at_least_as_long_as_its_lease() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let [a, b, other] = [b"a", b"b", b"c"].map(|name| (Ino(1), &name[..]));
        let mut names = LeasedNames::new(start, false);
        assert_eq!(names.grant(a, Duration::MAX, at(59)), LONGEST);
        names.rename(a, b, at(59));
        assert!(!names.may_have(other, at(59)));
        names.grant(other, LONGEST, at(61));
        names.grant(other, LONGEST, at(119));
        assert!(names.may_have(a, at(119)) && names.may_have(b, at(119)));
        names.grant(other, LONGEST, at(122));
        assert!(!names.may_have(a, at(122)));
        assert!(LeasedNames::new(start, true).may_have(a, at(59)));
    }
}
