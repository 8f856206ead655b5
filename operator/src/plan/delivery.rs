//! When to send a value that the leader keeps in memory only, and so loses with its leadership.

use k8s_openapi::jiff::Timestamp;

/// The outcome of the last call.
#[derive(Debug)]
pub enum Delivery<T> {
    Never,
    Accepted { value: T, at: Timestamp },
    Failed { at: Timestamp },
}

impl<T: PartialEq> Delivery<T> {
    /// After a call that has ended at `now`.
    pub fn after(value: T, is_accepted: bool, now: Timestamp) -> Delivery<T> {
        if is_accepted {
            Delivery::Accepted { value, at: now }
        } else {
            Delivery::Failed { at: now }
        }
    }

    /// Whether to call even with the same value. `leader_has` is from a report that was requested at
    /// `seen`: an older one says nothing about the last call.
    pub fn is_missing(&self, leader_has: bool, seen: Timestamp) -> bool {
        match self {
            Delivery::Never => true,
            Delivery::Accepted { at, .. } => !leader_has && seen > *at,
            Delivery::Failed { at } => seen > *at,
        }
    }

    pub fn is_due(&self, wanted: &T, leader_has: bool, seen: Timestamp) -> bool {
        let differs = matches!(self, Delivery::Accepted { value, .. } if value != wanted);
        differs || self.is_missing(leader_has, seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_sent_when_it_changes_or_the_leader_lacks_it() {
        let at = |second| Timestamp::from_second(second).unwrap();
        assert!(Delivery::Never.is_due(&1, true, at(0)), "a new operator");
        // The call has sent 1 at second 10.
        for (is_accepted, wanted, leader_has, seen, expected) in [
            (true, 1, true, 99, false),
            (true, 2, true, 9, true),
            (true, 1, false, 9, false),
            (true, 1, false, 11, true),
            (false, 1, true, 9, false),
            (false, 1, true, 11, true),
        ] {
            let is_due =
                Delivery::after(1, is_accepted, at(10)).is_due(&wanted, leader_has, at(seen));
            assert_eq!(
                is_due, expected,
                "{is_accepted} {wanted} {leader_has} {seen}"
            );
        }
    }
}
