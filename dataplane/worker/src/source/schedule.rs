//! Decides which request to a source is sent next. Pure; [`super::limiter`] does the waiting.
//!
//! Mounts take turns, urgent requests before read-ahead. The number of requests that a mount may
//! have in progress depends on the free capacity: at most [`SHARE`] times as many as are free. A
//! single mount gets four fifths of the capacity, and there is always room for a mount that has
//! none (A. K. Choudhury, E. L. Hahne: "Dynamic queue length thresholds for shared-memory packet
//! switches", IEEE/ACM Transactions on Networking 6(2), 1998).
//!
//! A mount whose source does not answer gets no more requests until it answers or all unanswered
//! requests have failed; then it is probed with one at a time. Meanwhile its requests count as one,
//! so that several such mounts leave capacity for the others.

use forebay_types::MountId;
use std::{
    collections::{HashMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

/// Requests that a mount may have in progress for each free one.
const SHARE: usize = 4;

/// A mount is unresponsive when requests are unanswered and nothing was received for this long.
pub const SILENCE: Duration = Duration::from_secs(5);

/// Whether a reader waits for the bytes. A read-ahead becomes urgent when a reader catches up with it.
#[derive(Debug)]
pub struct Urgency(AtomicBool);

impl Urgency {
    pub fn new(urgent: bool) -> Arc<Urgency> {
        Arc::new(Urgency(AtomicBool::new(urgent)))
    }

    /// A reader waits from now on. Returns whether that is news; if so, the limiter must be asked to
    /// reprioritize.
    pub fn raise(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }

    pub fn is_urgent(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

/// Limits of the requests in progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    pub requests: usize,
    /// Memory that the requests may hold, in bytes.
    pub bytes: u64,
}

impl Limits {
    /// The part available to read-ahead; the rest is reserved for readers.
    fn for_read_ahead(self) -> Limits {
        Limits {
            requests: (self.requests * 3 / 4).max(1),
            bytes: self.bytes * 3 / 4,
        }
    }

    fn less(self, used: Limits) -> Limits {
        Limits {
            requests: self.requests.saturating_sub(used.requests),
            bytes: self.bytes.saturating_sub(used.bytes),
        }
    }
}

/// The requests of all mounts, in progress and waiting. `W` stands for the waiting caller.
#[derive(Debug)]
pub struct Schedule<W> {
    limits: Limits,
    lanes: HashMap<MountId, Lane<W>>,
    /// Mounts with waiting requests, the next one first.
    turns: VecDeque<MountId>,
}

/// The requests of one mount.
#[derive(Debug)]
struct Lane<W> {
    held: Limits,
    /// How many of them are unanswered.
    unanswered: usize,
    /// When the source answered last, or when it was asked after all requests had been answered.
    heard: Instant,
    /// The last request failed, and the source has not answered since.
    failing: bool,
    waiting: VecDeque<Waiting<W>>,
}

#[derive(Debug)]
struct Waiting<W> {
    urgency: Arc<Urgency>,
    bytes: u64,
    waiter: W,
}

/// A request that may be sent now.
#[derive(Debug, PartialEq, Eq)]
pub struct Grant<W> {
    pub mount: MountId,
    pub bytes: u64,
    pub waiter: W,
}

impl<W> Schedule<W> {
    pub fn new(limits: Limits) -> Schedule<W> {
        Schedule {
            limits,
            lanes: HashMap::new(),
            turns: VecDeque::new(),
        }
    }

    /// Queues a request that holds up to `bytes` of memory.
    pub fn enqueue(
        &mut self,
        mount: MountId,
        urgency: Arc<Urgency>,
        bytes: u64,
        waiter: W,
        now: Instant,
    ) {
        // A request for more than the limit would wait forever.
        let bytes = bytes.min(self.limits.for_read_ahead().bytes);
        let lane = self.lanes.entry(mount).or_insert_with(|| Lane::new(now));
        if lane.waiting.is_empty() {
            self.turns.push_back(mount);
        }
        lane.waiting.push_back(Waiting {
            urgency,
            bytes,
            waiter,
        });
    }

    /// The next request to send. It counts as unanswered from now on.
    pub fn next(&mut self, now: Instant) -> Option<Grant<W>> {
        if self.turns.is_empty() {
            return None;
        }
        let used = self.used(now);
        [true, false].into_iter().find_map(|urgent| {
            let limits = if urgent {
                self.limits
            } else {
                self.limits.for_read_ahead()
            };
            let (turn, at) = self.turns.iter().enumerate().find_map(|(turn, mount)| {
                let lane = self.lanes.get(mount)?;
                let mut waiting = lane.waiting.iter();
                let at = waiting.position(|w| w.urgency.is_urgent() == urgent)?;
                let fits = lane.admits(lane.waiting[at].bytes, used, limits, now);
                fits.then_some((turn, at))
            })?;
            self.grant(turn, at, now)
        })
    }

    fn grant(&mut self, turn: usize, at: usize, now: Instant) -> Option<Grant<W>> {
        let mount = self.turns.remove(turn)?;
        let lane = self.lanes.get_mut(&mount)?;
        let Waiting { bytes, waiter, .. } = lane.waiting.remove(at)?;
        if !lane.waiting.is_empty() {
            self.turns.push_back(mount);
        }
        lane.held.requests += 1;
        lane.held.bytes += bytes;
        lane.ask(now);
        Some(Grant {
            mount,
            bytes,
            waiter,
        })
    }

    /// A request in progress waits for the source again.
    pub fn ask(&mut self, mount: MountId, now: Instant) {
        if let Some(lane) = self.lanes.get_mut(&mount) {
            lane.ask(now);
        }
    }

    /// The source has answered a request.
    pub fn answered(&mut self, mount: MountId, now: Instant) {
        if let Some(lane) = self.lanes.get_mut(&mount) {
            lane.unanswered -= 1;
            lane.heard = now;
            lane.failing = false;
        }
    }

    /// A request sent at `asked` got no answer. If the source has not answered anything since then,
    /// the waiting requests of the mount fail, too, and are returned.
    pub fn failed(&mut self, mount: MountId, asked: Instant) -> Vec<W> {
        let Some(lane) = self.lanes.get_mut(&mount) else {
            return Vec::new();
        };
        lane.unanswered -= 1;
        if lane.heard > asked {
            return Vec::new();
        }
        lane.failing = true;
        self.turns.retain(|turn| *turn != mount);
        lane.waiting.drain(..).map(|w| w.waiter).collect()
    }

    /// A request has ended that held `bytes`. `unanswered`: it was cancelled while waiting for the
    /// source.
    pub fn release(&mut self, mount: MountId, bytes: u64, unanswered: bool) {
        let Some(lane) = self.lanes.get_mut(&mount) else {
            return;
        };
        lane.held.requests -= 1;
        lane.held.bytes -= bytes;
        lane.unanswered -= usize::from(unanswered);
        if lane.held.requests == 0 && lane.waiting.is_empty() && !lane.failing {
            self.lanes.remove(&mount);
        }
    }

    /// Drops waiting requests whose callers have given up.
    pub fn forget(&mut self, given_up: impl Fn(&W) -> bool) {
        let lanes = &mut self.lanes;
        self.turns.retain(|mount| {
            let Some(lane) = lanes.get_mut(mount) else {
                return false;
            };
            lane.waiting.retain(|w| !given_up(&w.waiter));
            !lane.waiting.is_empty()
        });
        self.lanes
            .retain(|_, lane| lane.held.requests > 0 || !lane.waiting.is_empty() || lane.failing);
    }

    /// Drops the failure state of mounts that no longer exist.
    pub fn retain_mounts(&mut self, is_mounted: impl Fn(MountId) -> bool) {
        self.lanes.retain(|mount, lane| {
            lane.held.requests > 0 || !lane.waiting.is_empty() || is_mounted(*mount)
        });
    }

    pub fn has_waiting(&self) -> bool {
        !self.turns.is_empty()
    }

    /// The number of requests in progress and waiting.
    pub fn load(&self) -> (usize, usize) {
        let lanes = self.lanes.values();
        lanes.fold((0, 0), |(held, waiting), lane| {
            (held + lane.held.requests, waiting + lane.waiting.len())
        })
    }

    fn used(&self, now: Instant) -> Limits {
        let mut used = Limits::default();
        for lane in self.lanes.values() {
            let counted = lane.counted(now);
            used.requests += counted.requests;
            used.bytes += counted.bytes;
        }
        used
    }
}

impl<W> Lane<W> {
    fn new(now: Instant) -> Lane<W> {
        Lane {
            held: Limits::default(),
            unanswered: 0,
            heard: now,
            failing: false,
            waiting: VecDeque::new(),
        }
    }

    fn ask(&mut self, now: Instant) {
        if self.unanswered == 0 && !self.failing {
            self.heard = now;
        }
        self.unanswered += 1;
    }

    fn is_silent(&self, now: Instant) -> bool {
        self.failing || self.unanswered > 0 && now.saturating_duration_since(self.heard) >= SILENCE
    }

    /// The capacity that the mount's requests count for.
    fn counted(&self, now: Instant) -> Limits {
        if self.unanswered <= 1 || !self.is_silent(now) {
            return self.held;
        }
        let requests = self.held.requests - self.unanswered + 1;
        Limits {
            requests,
            bytes: self.held.bytes * requests as u64 / self.held.requests as u64,
        }
    }

    /// Whether the mount may send another request of `bytes` while `used` of `limits` is taken.
    fn admits(&self, bytes: u64, used: Limits, limits: Limits, now: Instant) -> bool {
        if self.is_silent(now) && self.unanswered > 0 {
            return false;
        }
        if used.requests == 0 {
            return true;
        }
        let free = limits.less(used);
        bytes <= free.bytes
            && self.held.requests < SHARE * free.requests
            && self.held.bytes < SHARE as u64 * free.bytes.max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SICK: MountId = MountId(1);
    const WELL: MountId = MountId(2);

    struct Table {
        schedule: Schedule<u32>,
        now: Instant,
        count: u32,
    }

    impl Table {
        fn new(requests: usize) -> Table {
            let bytes = 1 << 30;
            Table {
                schedule: Schedule::new(Limits { requests, bytes }),
                now: Instant::now(),
                count: 0,
            }
        }

        fn ask(&mut self, mount: MountId, requests: usize, urgent: bool) {
            for _ in 0..requests {
                self.count += 1;
                let urgency = Urgency::new(urgent);
                self.schedule
                    .enqueue(mount, urgency, 1, self.count, self.now);
            }
        }

        /// The mounts of the requests that may be sent, in order.
        fn granted(&mut self) -> Vec<MountId> {
            std::iter::from_fn(|| self.schedule.next(self.now))
                .map(|grant| grant.mount)
                .collect()
        }
    }

    #[test]
    fn one_mount_gets_most_and_others_still_find_room() {
        let mut table = Table::new(80);
        table.ask(SICK, 100, true);
        assert_eq!(table.granted().len(), 64);
        table.ask(WELL, 100, true);
        assert_eq!(table.granted().len(), 13);
        for mount in 3..6 {
            table.ask(MountId(mount), 1, true);
            assert_eq!(table.granted(), [MountId(mount)]);
        }
        table.ask(MountId(6), 1, true);
        assert_eq!(table.granted(), [], "the limit holds");
    }

    #[test]
    fn mounts_take_turns_however_many_requests_one_has() {
        let mut table = Table::new(1);
        table.ask(SICK, 3, true);
        table.ask(WELL, 2, true);
        let mut order = Vec::new();
        for _ in 0..5 {
            let granted = table.granted();
            table.schedule.answered(granted[0], table.now);
            table.schedule.release(granted[0], 1, false);
            order.extend(granted);
        }
        assert_eq!(order, [SICK, WELL, SICK, WELL, SICK]);
        assert!(table.schedule.lanes.is_empty());
    }

    #[test]
    fn a_read_ahead_goes_after_the_demand_of_any_mount() {
        let mut table = Table::new(1);
        table.ask(SICK, 1, false);
        table.ask(WELL, 1, true);
        assert_eq!(table.granted(), [WELL]);
    }

    #[test]
    fn silent_mounts_count_as_one_request_each() {
        let mut table = Table::new(10);
        for mount in 10..20 {
            table.ask(MountId(mount), 10, true);
        }
        assert_eq!(table.granted().len(), 10);
        table.ask(WELL, 8, true);
        assert_eq!(table.granted(), []);
        table.now += SILENCE;
        // Each of the ten counts as one request: that is the limit.
        assert_eq!(table.granted(), []);
        let mut table = Table::new(10);
        table.ask(SICK, 20, true);
        table.ask(MountId(3), 20, true);
        let held = table.granted().len();
        assert!(held >= 8, "{held}");
        table.now += SILENCE;
        table.ask(WELL, 8, true);
        assert_eq!(table.granted(), [WELL; 7]);
    }

    #[test]
    fn a_mount_that_fails_is_probed_with_one_request_until_it_answers() {
        let mut table = Table::new(80);
        table.ask(SICK, 70, true);
        assert_eq!(table.granted().len(), 64);
        let asked = table.now;
        table.now += SILENCE;
        let failed = table.schedule.failed(SICK, asked);
        assert_eq!(failed.len(), 6, "those that wait fail, too");
        table.schedule.release(SICK, 1, false);
        table.ask(SICK, 2, true);
        assert_eq!(table.granted(), [], "63 are still unanswered");
        for _ in 0..63 {
            table.schedule.release(SICK, 1, true);
        }
        assert_eq!(table.granted(), [SICK]);
        assert_eq!(table.granted(), [], "one at a time");
        table.schedule.answered(SICK, table.now);
        assert_eq!(table.granted(), [SICK]);
    }

    #[test]
    fn one_failure_among_answers_changes_nothing() {
        let mut table = Table::new(80);
        table.ask(SICK, 3, true);
        let asked = table.now;
        assert_eq!(table.granted().len(), 3);
        table.now += SILENCE;
        table.schedule.answered(SICK, table.now);
        table.ask(SICK, 1, true);
        assert!(table.schedule.failed(SICK, asked).is_empty());
        assert_eq!(table.granted(), [SICK]);
    }

    #[test]
    fn a_reader_that_pauses_does_not_hold_up_its_mount() {
        let mut table = Table::new(80);
        table.ask(WELL, 1, true);
        assert_eq!(table.granted(), [WELL]);
        table.schedule.answered(WELL, table.now);
        // All its requests are answered, and it sends no more.
        table.now += 10 * SILENCE;
        table.ask(WELL, 2, true);
        assert_eq!(table.granted(), [WELL; 2]);
    }

    #[test]
    fn mounts_that_are_gone_leave_nothing_behind() {
        let mut table = Table::new(80);
        table.ask(SICK, 1, true);
        assert_eq!(table.granted(), [SICK]);
        table.schedule.failed(SICK, table.now);
        table.schedule.release(SICK, 1, false);
        assert!(!table.schedule.lanes.is_empty());
        table.schedule.retain_mounts(|_| false);
        assert!(table.schedule.lanes.is_empty());
    }
}
