//! Whether the events of a mount can be relied on, and for how long a comparison is valid because of that. Pure;
//! times are nanoseconds since the Unix epoch, like those of listings.

use crate::sync::freshness::AUTO;
use bytes::Bytes;
use forebay_proto::v1::event_status::State;
use forebay_ufs::events::{Event, EventKind};
use std::{collections::BTreeMap, mem::take, time::Duration};

const MINUTE: i64 = 60_000_000_000;

/// How long a source may fail, and how late an event may be.
const PATIENCE: i64 = MINUTE;

/// How long events are not relied on after one was missed.
const PROBATION: i64 = 60 * MINUTE;

/// Most changes that wait for their events. Others are not counted.
const MAX_UNEXPLAINED: usize = 4_096;

pub(super) struct Health {
    state: State,
    /// Whether silence is a failure. It is not for a webhook without heartbeats.
    must_answer: bool,
    has_answered: bool,
    /// The last answer of the source, or the start.
    answered_ns: i64,
    /// The last failure since then.
    error: Option<String>,
    /// Events have reported every change since then.
    complete_ns: i64,
    /// Comparisons that started earlier are void.
    gap_ns: i64,
    /// Keys of changes that comparisons have found before any event, and when.
    unexplained: BTreeMap<Bytes, i64>,
    missed_ns: Option<i64>,
    /// The last event, or the start.
    quiet_ns: i64,
    /// How long after that the next sample is taken.
    sample_after: i64,
    ends_leases: bool,
}

/// What follows from the passing of time.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Verdict {
    /// Keys for which no event came.
    pub(super) missed: Vec<Bytes>,
    /// Clients may have cached what is no longer valid.
    pub(super) ends_leases: bool,
    /// The source is silent: a listing should show whether the store is, too.
    pub(super) wants_sample: bool,
}

impl Health {
    /// `is_polled`: the leader asks the source. `is_durable`: it has kept what the last leader did not commit.
    pub(super) fn new(is_polled: bool, is_durable: bool, now: i64) -> Health {
        Health {
            state: State::Waiting,
            must_answer: is_polled,
            has_answered: false,
            answered_ns: now,
            error: None,
            complete_ns: now,
            gap_ns: if is_durable { 0 } else { now },
            unexplained: BTreeMap::new(),
            missed_ns: None,
            quiet_ns: now,
            sample_after: MINUTE,
            ends_leases: false,
        }
    }

    pub(super) fn state(&self) -> State {
        self.state
    }

    /// What is wrong, and the remedy.
    pub(super) fn message(&self) -> String {
        match (self.state, &self.error) {
            (State::MissingEvents, _) => {
                "the store has changed without an event: check that all writes and deletions are reported, \
                 and that nothing else reads the same queue"
            }
            (_, Some(error)) => error,
            (State::Failed, None) => {
                "nothing was received for a minute: check the sender of the events and the network"
            }
            (State::Waiting | State::Healthy, None) => "",
        }
        .to_owned()
    }

    pub(super) fn answered(&mut self, has_events: bool, has_heartbeat: bool, now: i64) {
        if !self.has_answered && !self.must_answer {
            // The webhook may have been set up just now.
            self.complete_ns = now;
        }
        if has_events {
            (self.quiet_ns, self.sample_after) = (now, MINUTE);
        }
        self.must_answer |= has_heartbeat;
        (self.has_answered, self.answered_ns, self.error) = (true, now, None);
        self.update(now);
    }

    pub(super) fn failed(&mut self, error: String) {
        self.error = Some(error);
    }

    /// An event was not applied, so earlier comparisons last only as long as without events.
    pub(super) fn doubt(&mut self, now: i64) {
        self.complete_ns = now;
    }

    /// Anything may have changed, so earlier comparisons are void.
    pub(super) fn gap(&mut self, now: i64) {
        (self.complete_ns, self.gap_ns, self.ends_leases) = (now, now, true);
        self.unexplained.clear();
    }

    /// How long the result of a comparison that started at `begun` may be cached. `usual`: the same without events.
    /// A lease is never extended beyond a minute, because old kernels cannot drop all of theirs.
    pub(super) fn lease(
        &self,
        begun: i64,
        usual: Option<Duration>,
        may_extend: bool,
        now: i64,
    ) -> Option<Duration> {
        // A clock that was set back must not make every comparison void.
        if begun < self.gap_ns && self.gap_ns <= now {
            return None;
        }
        if !may_extend || self.state != State::Healthy || !(self.complete_ns..=now).contains(&begun)
        {
            return usual;
        }
        let [minute, hour] = AUTO;
        let left = hour.saturating_sub(Duration::from_nanos(now.abs_diff(begun)));
        (!left.is_zero()).then(|| left.min(minute))
    }

    /// Whether events should have reported every change since then.
    pub(super) fn covers(&self, since: i64) -> bool {
        matches!(self.state, State::Healthy | State::MissingEvents) && since >= self.complete_ns
    }

    /// A comparison has found a change. Its event may be on the way.
    pub(super) fn found(&mut self, key: Bytes, now: i64) {
        if self.unexplained.len() < MAX_UNEXPLAINED {
            self.unexplained.entry(key).or_insert(now);
        }
    }

    /// An event accounts for its key, and for the directories above, which appear and vanish with it.
    pub(super) fn explain(&mut self, event: &Event) {
        if self.unexplained.is_empty() {
            return;
        }
        let prefix = Bytes::from([&event.key[..], b"/"].concat());
        for end in (0..prefix.len()).filter(|at| prefix[*at] == b'/') {
            self.unexplained.remove(&prefix[..end]);
        }
        if matches!(event.kind, EventKind::Tree | EventKind::Removed) {
            // `0` follows `/`.
            let below = prefix..[&event.key[..], b"0"].concat().into();
            self.unexplained
                .extract_if(below, |_, _| true)
                .for_each(drop);
        }
    }

    pub(super) fn judge(&mut self, now: i64) -> Verdict {
        self.update(now);
        let overdue = self
            .unexplained
            .extract_if(.., |_, found| now - *found >= PATIENCE);
        let missed: Vec<_> = overdue.map(|(key, _)| key).collect();
        if !missed.is_empty() {
            self.missed_ns = Some(now);
            self.update(now);
        }
        let quiet = now - self.quiet_ns;
        let wants_sample = self.state == State::Healthy && quiet >= self.sample_after;
        if wants_sample {
            self.sample_after = 2 * quiet;
        }
        Verdict {
            missed,
            ends_leases: take(&mut self.ends_leases),
            wants_sample,
        }
    }

    fn update(&mut self, now: i64) {
        let state = if self.must_answer && now - self.answered_ns >= PATIENCE {
            // No event can be expected for them.
            self.unexplained.clear();
            State::Failed
        } else if self
            .missed_ns
            .is_some_and(|missed| now - missed < PROBATION)
        {
            State::MissingEvents
        } else if self.has_answered {
            State::Healthy
        } else {
            State::Waiting
        };
        match std::mem::replace(&mut self.state, state) {
            before if before == state => {}
            State::Healthy => self.ends_leases = true,
            State::Failed | State::MissingEvents => self.complete_ns = now,
            State::Waiting => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sync::freshness::lease;
    use forebay_types::SyncPolicy;

    fn webhook() -> Health {
        let mut health = Health::new(false, false, 0);
        health.answered(true, false, 0);
        health
    }

    fn is_valid(health: &Health, begun: i64, now: i64) -> bool {
        let usual = lease(SyncPolicy::Auto, Duration::from_nanos(now.abs_diff(begun)));
        health.lease(begun, usual, true, now).is_some()
    }

    #[test]
    fn a_directory_in_use_is_listed_hourly_instead_of_every_minute() {
        let listings_of_a_day = |health: &Health| {
            let mut listed = vec![0];
            for now in (0..24 * 60 * MINUTE).step_by(1_000_000_000) {
                if !is_valid(health, listed[listed.len() - 1], now) {
                    listed.push(now);
                }
            }
            listed.len()
        };
        assert_eq!(listings_of_a_day(&Health::new(false, false, 0)), 1_440);
        assert_eq!(listings_of_a_day(&webhook()), 24);
    }

    #[test]
    fn a_minute_of_errors_ends_leases_and_a_recovery_revives_no_listing() {
        let mut health = Health::new(true, true, 0);
        health.answered(true, false, 5 * MINUTE);
        health.failed("refused".to_owned());
        assert_eq!(health.judge(6 * MINUTE - 1), Verdict::default());
        assert!(is_valid(&health, 1, 6 * MINUTE - 1));
        assert!(health.judge(6 * MINUTE).ends_leases);
        assert_eq!(
            (health.state(), &*health.message()),
            (State::Failed, "refused")
        );
        assert!(!is_valid(&health, 1, 6 * MINUTE));
        health.answered(false, false, 8 * MINUTE);
        assert!(!is_valid(&health, 7 * MINUTE, 9 * MINUTE));
        assert!(is_valid(&health, 8 * MINUTE, 30 * MINUTE));
    }

    #[test]
    fn a_silent_webhook_is_sampled_ever_more_rarely_and_fails_only_if_it_had_heartbeats() {
        let mut health = webhook();
        let sampled = (0..60).filter(|minute| health.judge(minute * MINUTE).wants_sample);
        assert_eq!(sampled.collect::<Vec<_>>(), [1, 2, 4, 8, 16, 32]);
        health.answered(false, true, 60 * MINUTE);
        health.judge(61 * MINUTE);
        assert_eq!(health.state(), State::Failed);
    }

    #[test]
    fn only_a_change_whose_event_never_comes_is_missed() {
        let mut health = webhook();
        for key in ["late", "new", "moved/a/b", "moved-not"] {
            health.found(key.into(), 0);
        }
        for (key, kind) in [
            ("late", EventKind::Changed),
            ("new/a", EventKind::Changed),
            ("moved", EventKind::Tree),
        ] {
            health.explain(&Event {
                key: key.into(),
                kind,
            });
        }
        assert!(health.judge(MINUTE - 1).missed.is_empty());
        assert_eq!(health.judge(MINUTE).missed, ["moved-not"]);
        assert!(!is_valid(&health, MINUTE, 2 * MINUTE));
        health.judge(MINUTE + PROBATION);
        assert_eq!(health.state(), State::Healthy);
    }

    #[test]
    fn a_gap_voids_comparisons_and_a_doubt_shortens_them() {
        let mut health = webhook();
        health.doubt(2);
        assert!(is_valid(&health, 1, 3) && !is_valid(&health, 1, 2 * MINUTE));
        health.gap(4);
        assert!(!is_valid(&health, 3, 5) && is_valid(&health, 4, 2 * MINUTE));
    }
}
