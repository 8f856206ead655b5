//! When each lock session has last called this leader, and what others want of it. The caller passes the time.

use forebay_namespace::error::{Error, Result};
use forebay_types::{Code, Lock, LockSessionId};
use parking_lot::Mutex;
use std::{
    collections::{BTreeSet, HashMap, HashSet},
    time::{Duration, Instant},
};
use tokio::sync::Notify;

/// How long a silent session keeps locks that nobody asks for.
const COURTESY: Duration = Duration::from_hours(1);

/// Exists for one term, so a new leader gives every session the full timeout.
pub(crate) struct Renewals {
    /// A session expires after this long without a call.
    pub(crate) timeout: Duration,
    sessions: Mutex<HashMap<LockSessionId, Renewal>>,
    asking: Notify,
}

struct Renewal {
    at: Instant,
    /// Calls with a lower sequence are outdated.
    floor: u64,
    /// Its expiry may be in the journal, so no renewal may be confirmed.
    is_expiring: bool,
    /// One of its locks has prevented another since its last call.
    is_in_way: bool,
    /// The locks of its node that it has to give up, until it is told.
    asked: BTreeSet<Lock>,
}

impl Renewal {
    fn new(at: Instant) -> Renewal {
        Renewal {
            at,
            floor: 0,
            is_expiring: false,
            is_in_way: false,
            asked: BTreeSet::new(),
        }
    }
}

impl Renewals {
    pub(crate) fn new(timeout: Duration) -> Renewals {
        Renewals {
            timeout,
            sessions: Mutex::default(),
            asking: Notify::new(),
        }
    }

    /// Records a call. Refuses one that its client has given up: a late unlock would release a later lock.
    pub(crate) fn renew(
        &self,
        session: LockSessionId,
        (sequence, floor): (u64, u64),
        now: Instant,
    ) -> Result<()> {
        let mut sessions = self.sessions.lock();
        let renewal = sessions.entry(session).or_insert(Renewal::new(now));
        if renewal.is_expiring {
            return Err(Error::new(Code::Busy, "the lock session is expiring"));
        }
        if sequence < renewal.floor {
            let text = "a later call of the lock session has overtaken this one";
            return Err(Error::new(Code::InvalidArgument, text));
        }
        (renewal.at, renewal.floor) = (now.max(renewal.at), floor.max(renewal.floor));
        renewal.is_in_way = false;
        Ok(())
    }

    /// Records that a lock of a session prevents another one. `must_yield`: the session has to give it up or correct it.
    /// Returns whether it is about to end.
    pub(crate) fn ask(
        &self,
        session: LockSessionId,
        held: &Lock,
        must_yield: bool,
        now: Instant,
    ) -> bool {
        let mut sessions = self.sessions.lock();
        let renewal = sessions.entry(session).or_insert(Renewal::new(now));
        renewal.is_in_way = true;
        if must_yield && renewal.asked.insert(held.clone()) {
            self.asking.notify_waiters();
        }
        must_yield || now >= renewal.at + self.timeout
    }

    /// Waits until a session has to give up or correct locks.
    pub(crate) async fn asked(&self, session: LockSessionId) -> BTreeSet<Lock> {
        loop {
            let asking = self.asking.notified();
            let take = |it: &mut Renewal| std::mem::take(&mut it.asked);
            let asked = self.sessions.lock().get_mut(&session).map(take);
            match asked {
                Some(asked) if !asked.is_empty() => return asked,
                _ => asking.await,
            }
        }
    }

    /// Whether the session has called recently.
    pub(crate) fn knows(&self, session: LockSessionId) -> bool {
        self.sessions.lock().contains_key(&session)
    }

    /// Those of the `live` sessions that must expire. They are refused until [`Renewals::expired`]. One that
    /// `has_only_locks` lasts while it is in nobody's way, so that they outlast a slow restart of their client.
    pub(crate) fn silent(
        &self,
        live: &HashSet<LockSessionId>,
        has_only_locks: impl Fn(LockSessionId) -> bool,
        now: Instant,
    ) -> HashSet<LockSessionId> {
        let is_silent = |renewal: &Renewal| now >= renewal.at + self.timeout;
        let mut sessions = self.sessions.lock();
        sessions.retain(|session, renewal| {
            live.contains(session) || !renewal.is_expiring && !is_silent(renewal)
        });
        let expiring = live.iter().copied().filter(|session| {
            let renewal = sessions.entry(*session).or_insert(Renewal::new(now));
            let is_spared =
                || !renewal.is_in_way && now < renewal.at + COURTESY && has_only_locks(*session);
            renewal.is_expiring |= is_silent(renewal) && !is_spared();
            renewal.is_expiring
        });
        expiring.collect()
    }

    /// The expiry is applied: the client may open the session again.
    pub(crate) fn expired(&self, session: LockSessionId) {
        self.sessions.lock().remove(&session);
    }

    /// Gives every session the full timeout again.
    pub(crate) fn restart(&self, now: Instant) {
        for renewal in self.sessions.lock().values_mut() {
            renewal.at = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SESSION: LockSessionId = LockSessionId(7);

    #[test]
    fn no_renewal_is_confirmed_between_the_decision_to_expire_and_its_commit() {
        let renewals = Renewals::new(Duration::from_secs(30));
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let live = HashSet::from([SESSION]);
        assert!(
            renewals.silent(&live, |_| false, at(100)).is_empty(),
            "a new leader"
        );
        renewals.renew(SESSION, (1, 1), at(120)).unwrap();
        assert!(renewals.silent(&live, |_| false, at(149)).is_empty());
        assert_eq!(renewals.silent(&live, |_| false, at(150)), live);
        let refused = renewals.renew(SESSION, (2, 2), at(150)).unwrap_err();
        assert!(refused.code.is_transient());
        renewals.restart(at(151));
        assert_eq!(renewals.silent(&live, |_| false, at(151)), live);
        renewals.expired(SESSION);
        renewals.renew(SESSION, (2, 2), at(152)).unwrap();
        renewals.silent(&HashSet::new(), |_| false, at(182));
        assert!(renewals.sessions.lock().is_empty());
    }

    #[test]
    fn locks_of_a_silent_session_last_until_they_are_in_the_way() {
        use forebay_types::{Ino, LockFamily, LockKind, LockedFile, Name};
        let renewals = Renewals::new(Duration::from_secs(30));
        let start = Instant::now();
        let live = HashSet::from([SESSION]);
        let late = start + Duration::from_mins(10);
        let file = LockedFile {
            dir: Ino(1),
            name: Name::new("f").unwrap(),
            serial: Ino(2),
        };
        renewals.renew(SESSION, (1, 1), start).unwrap();
        assert!(renewals.silent(&live, |_| true, late).is_empty());
        let held = Lock::of_node(file, LockFamily::Flock, LockKind::Shared);
        assert!(renewals.ask(SESSION, &held, held.is_of_node(), late));
        assert_eq!(renewals.silent(&live, |_| true, late), live);
    }

    #[test]
    fn a_call_that_its_client_has_given_up_is_refused() {
        let renewals = Renewals::new(Duration::from_secs(30));
        let now = Instant::now();
        let calls = [(2, 1), (1, 1), (3, 3), (2, 1), (3, 3)];
        let accepted = calls.map(|call| renewals.renew(SESSION, call, now).is_ok());
        assert_eq!(accepted, [true, true, true, false, true]);
    }
}
