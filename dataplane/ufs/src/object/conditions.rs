//! What a service has shown of its support for conditional uploads (`docs/internals/writing.md`). Pure.
//!
//! S3-compatible services enforce, ignore or refuse conditions, and nothing says which. A *probe* finds out: it repeats an
//! upload that has just created an object, so its condition no longer holds.

use std::time::{Duration, Instant};

/// After this many refusals in a row, bodies are no longer sent twice. A single one may have another cause.
const MAX_REFUSALS: u32 = 3;
/// Small objects that are created before a probe pays off.
pub(crate) const PROBE_AFTER: u32 = 16;
/// Bytes of the largest small object. A server that refuses a longer body may close the connection before its answer is read.
pub(crate) const MAX_SMALL: usize = 250_000;
/// How long a probe counts. Another service may take over the address.
const TRUSTED: Duration = Duration::from_mins(10);

#[derive(Debug, Default)]
pub(super) struct Conditions {
    /// Consecutive uploads that were refused with a condition that held, and accepted without it.
    refusals: u32,
    /// Small objects that were created since the last probe, while none counted.
    created: u32,
    enforced_until: Option<Instant>,
    are_ignored: bool,
}

impl Conditions {
    /// Whether uploads with a body are sent without conditions.
    pub(super) fn are_refused(&self) -> bool {
        self.refusals >= MAX_REFUSALS
    }

    /// Whether a small object can be created without a HEAD.
    pub(super) fn are_enforced(&self, now: Instant) -> bool {
        !self.are_ignored && self.enforced_until.is_some_and(|until| now < until)
    }

    /// Records an upload that was accepted only without its condition. Returns whether that was one too many.
    pub(super) fn refused(&mut self) -> bool {
        (self.refusals, self.enforced_until) = (self.refusals + 1, None);
        self.refusals == MAX_REFUSALS
    }

    /// Records an upload that was accepted with its condition. Returns whether to repeat it as a probe.
    pub(super) fn accepted(&mut self, is_small_and_new: bool, now: Instant) -> bool {
        self.refusals = 0;
        if !is_small_and_new || self.are_ignored || self.are_enforced(now) {
            return false;
        }
        self.created = (self.created + 1) % PROBE_AFTER;
        self.created == 0
    }

    /// Records that a probe failed because of its condition.
    pub(super) fn enforced(&mut self, now: Instant) {
        self.enforced_until = Some(now + TRUSTED);
    }

    /// Records that a probe was stored. No further one is sent, because each would add a version of an object.
    pub(super) fn ignored(&mut self) {
        self.are_ignored = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn probes(conditions: &mut Conditions, now: Instant) -> usize {
        let uploads = 0..2 * PROBE_AFTER;
        uploads.filter(|_| conditions.accepted(true, now)).count()
    }

    #[test]
    fn a_probe_counts_for_a_while_and_until_it_is_contradicted() {
        let mut conditions = Conditions::default();
        let now = Instant::now();
        assert_eq!(probes(&mut conditions, now), 2, "the first had no answer");
        assert!(!conditions.are_enforced(now));
        conditions.enforced(now);
        assert!(conditions.are_enforced(now) && !conditions.are_enforced(now + TRUSTED));
        assert_eq!(probes(&mut conditions, now), 0);
        assert_eq!(probes(&mut conditions, now + TRUSTED), 2);
        conditions.refused();
        assert!(!conditions.are_enforced(now));
        conditions.ignored();
        conditions.enforced(now);
        assert!(!conditions.are_enforced(now));
        assert_eq!(probes(&mut conditions, now), 0);
    }
}
