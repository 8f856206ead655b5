//! When to send a value that the leader keeps in memory only, and so loses with its leadership.

use forebay_types::Code;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

/// Pause after masters were too old for a call.
const TOO_OLD_PAUSE: SignedDuration = SignedDuration::from_secs(30);

/// The outcome of the last call.
#[derive(Debug)]
pub enum Delivery<T> {
    Never,
    Accepted { value: T, at: Timestamp },
    Failed { retry_at: Timestamp },
}

impl<T: PartialEq> Delivery<T> {
    /// After a call that has ended at `now`.
    pub fn after(value: T, error: Option<Code>, now: Timestamp) -> Delivery<T> {
        match error {
            None => Delivery::Accepted { value, at: now },
            Some(Code::Unsupported) => Delivery::Failed {
                retry_at: now + TOO_OLD_PAUSE,
            },
            Some(_) => Delivery::Failed { retry_at: now },
        }
    }

    /// Whether to call even with the same value. `leader_has` is from a report that was requested at
    /// `seen`: an older one says nothing about the last call.
    pub fn is_missing(&self, leader_has: bool, seen: Timestamp) -> bool {
        match self {
            Delivery::Never => true,
            Delivery::Accepted { at, .. } => !leader_has && seen > *at,
            Delivery::Failed { retry_at } => seen > *retry_at,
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
        for (error, wanted, leader_has, seen, expected) in [
            (None, 1, true, 99, false),
            (None, 2, true, 9, true),
            (None, 1, false, 9, false),
            (None, 1, false, 11, true),
            (Some(Code::Timeout), 1, true, 9, false),
            (Some(Code::Timeout), 1, true, 11, true),
            (Some(Code::Unsupported), 2, false, 39, false),
            (Some(Code::Unsupported), 1, false, 41, true),
        ] {
            let is_due = Delivery::after(1, error, at(10)).is_due(&wanted, leader_has, at(seen));
            assert_eq!(is_due, expected, "{error:?} {wanted} {leader_has} {seen}");
        }
    }
}
