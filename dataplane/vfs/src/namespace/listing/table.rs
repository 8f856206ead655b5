//! The cached listings, by directory and by the inodes in them. The budget covers those of open directories, too.

use super::{Listing, inodes::group_of, names::Names};
use crate::namespace::bounded::Cached;
use forebay_types::Ino;
use parking_lot::RwLock;
use std::{
    collections::{BTreeSet, HashMap},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Instant,
};

/// A listing is in use for this many seconds after it has answered.
const IN_USE_S: u64 = 60;
/// A use continues those of a lease that has ended at most this many seconds ago.
const STEADY_S: u64 = 300;
/// Without a file to spill to, listings may take twice their budget, or this many bytes.
const MIN_CEILING: u64 = 16 << 20;

type Answer = Cached<Arc<Listing>>;

pub(in crate::namespace) struct Listings {
    state: RwLock<State>,
    limit: AtomicU64,
    memory: Arc<AtomicU64>,
    hits: AtomicUsize,
    start: Instant,
}

#[derive(Default)]
struct State {
    kept: HashMap<Ino, Kept>,
    /// Directories by [`Kept::queued_s`].
    queue: BTreeSet<(u64, Ino)>,
    /// Directories by the groups of their inodes, …
    groups: BTreeSet<(u64, Ino)>,
    /// … unless those are unknown.
    scattered: BTreeSet<Ino>,
}

struct Kept {
    answer: Answer,
    /// Under this lease.
    hits: AtomicUsize,
    /// Those of all listings when it began.
    hits_before: usize,
    /// Its last use, and the last one that the queue knows of.
    used_s: AtomicU64,
    queued_s: u64,
}

impl State {
    fn remove(&mut self, dir: Ino) -> Option<Answer> {
        let kept = self.kept.remove(&dir)?;
        self.queue.remove(&(kept.queued_s, dir));
        self.scattered.remove(&dir);
        for group in kept.answer.value.names.inodes.groups() {
            self.groups.remove(&(group, dir));
        }
        Some(kept.answer)
    }

    fn near(&self, ino: Ino) -> impl Iterator<Item = &Ino> {
        let group = group_of(ino);
        self.groups
            .range((group, Ino(0))..=(group, Ino(u64::MAX)))
            .map(|(_, dir)| dir)
    }
}

impl Listings {
    pub(in crate::namespace) fn new(limit: u64) -> Listings {
        Listings {
            state: RwLock::default(),
            limit: limit.into(),
            memory: Arc::default(),
            hits: 0.into(),
            start: Instant::now(),
        }
    }

    fn seconds(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.start).as_secs()
    }

    fn limit(&self) -> u64 {
        self.limit.load(Relaxed)
    }

    pub(in crate::namespace) fn memory(&self) -> u64 {
        self.memory.load(Relaxed)
    }

    pub(in crate::namespace) fn set_limit(&self, bytes: u64) {
        self.limit.store(bytes, Relaxed);
        self.evict(bytes, u64::MAX);
    }

    fn hit(&self, kept: &Kept, now: Option<Instant>) -> Answer {
        if let Some(now) = now {
            kept.used_s.store(self.seconds(now), Relaxed);
            self.hits.fetch_add(1, Relaxed);
            kept.hits
                .fetch_add((now < kept.answer.until).into(), Relaxed);
        }
        kept.answer.clone()
    }

    /// With a time, that is a use.
    pub(in crate::namespace) fn get(&self, dir: Ino, now: Option<Instant>) -> Option<Answer> {
        Some(self.hit(self.state.read().kept.get(&dir)?, now))
    }

    /// The listing that has an inode, and its position there. With a time, that is a use.
    pub(in crate::namespace) fn with_inode(
        &self,
        ino: Ino,
        now: Option<Instant>,
    ) -> Option<(Answer, usize)> {
        let state = self.state.read();
        state
            .near(ino)
            .map(|dir| &state.kept[dir])
            .find_map(|kept| {
                let position = kept.answer.value.names.inodes.position(ino)?;
                Some((self.hit(kept, now), position))
            })
    }

    /// Ends the steady use of a listing whose renewal has failed, or each lookup would try again.
    pub(in crate::namespace) fn forget_hits(&self, dir: Ino) {
        if let Some(kept) = self.state.read().kept.get(&dir) {
            kept.hits.store(0, Relaxed);
        }
    }

    /// How often a listing has answered under its lease, if that has just ended, and all listings since it began.
    pub(in crate::namespace) fn recent_hits(&self, dir: Ino, now: Instant) -> (usize, usize) {
        let state = self.state.read();
        state
            .kept
            .get(&dir)
            .filter(|kept| now.saturating_duration_since(kept.answer.until).as_secs() < STEADY_S)
            .map_or((0, 0), |kept| {
                (
                    kept.hits.load(Relaxed),
                    self.hits.load(Relaxed) - kept.hits_before,
                )
            })
    }

    pub(in crate::namespace) fn insert(&self, answer: Answer, now: Instant) {
        self.evict(self.limit(), u64::MAX);
        let (dir, now_s, mut state) = (
            answer.value.directory.ino,
            self.seconds(now),
            self.state.write(),
        );
        if let Some(kept) = state
            .kept
            .get_mut(&dir)
            .filter(|kept| Arc::ptr_eq(&kept.answer.value, &answer.value))
        {
            (kept.answer, kept.hits) = (answer, 0.into());
            kept.hits_before = self.hits.load(Relaxed);
            return;
        }
        state.remove(dir);
        let inodes = &answer.value.names.inodes;
        state
            .groups
            .extend(inodes.groups().map(|group| (group, dir)));
        state.scattered.extend(inodes.is_scattered.then_some(dir));
        state.queue.insert((now_s, dir));
        state.kept.insert(
            dir,
            Kept {
                answer,
                hits: 0.into(),
                used_s: now_s.into(),
                queued_s: now_s,
                hits_before: self.hits.load(Relaxed),
            },
        );
    }

    pub(in crate::namespace) fn remove(&self, dir: Ino) -> Option<Answer> {
        self.state.write().remove(dir)
    }

    /// Removes those that may have the attributes of an inode.
    pub(in crate::namespace) fn remove_inode(&self, ino: Ino) {
        let mut state = self.state.write();
        let dirs = state
            .near(ino)
            .chain(&state.scattered)
            .copied()
            .filter(|dir| state.kept[dir].answer.value.may_contain(ino));
        for dir in dirs.chain([ino]).collect::<Vec<_>>() {
            state.remove(dir);
        }
    }

    /// Removes the listings that were used longest ago, and before a time, until all take at most `bytes`. Those of open
    /// directories stay: that would free nothing, and the next reader would get another copy.
    fn evict(&self, bytes: u64, before_s: u64) {
        if self.memory() <= bytes {
            return;
        }
        let (state, mut open) = (&mut *self.state.write(), Vec::new());
        while self.memory() > bytes
            && let Some((queued_s, dir)) = state
                .queue
                .first()
                .copied()
                .filter(|(queued_s, _)| *queued_s < before_s)
        {
            state.queue.pop_first();
            let kept = state.kept.get_mut(&dir).expect("queued listings are kept");
            kept.queued_s = queued_s.max(*kept.used_s.get_mut());
            if kept.queued_s > queued_s {
                state.queue.insert((kept.queued_s, dir));
            } else if Arc::strong_count(&kept.answer.value)
                + Arc::strong_count(&kept.answer.value.names)
                > 2
            {
                open.push((queued_s, dir));
            } else {
                state.remove(dir);
            }
        }
        state.queue.extend(open);
    }

    /// Frees up to `bytes` without displacing a listing that is in use. Returns what is free.
    pub(in crate::namespace) fn make_room(&self, bytes: u64, now: Instant) -> u64 {
        self.evict(
            self.limit().saturating_sub(bytes),
            self.seconds(now).saturating_sub(IN_USE_S),
        );
        self.limit().saturating_sub(self.memory())
    }

    /// The start of a listing that counts against the budget.
    pub(in crate::namespace) fn begin(&self) -> Names {
        Names::new(self.memory.clone())
    }

    /// Whether a growing listing may stay in memory: up to half of the budget, and up to an eighth at the cost of those in use.
    pub(in crate::namespace) fn admit(&self, names: &mut Names, now: Instant) -> bool {
        let limit = self.limit();
        names.inodes.limit(limit / 3 * 2);
        let own = names.charge();
        self.evict(
            limit,
            if own <= limit / 8 {
                u64::MAX
            } else {
                self.seconds(now).saturating_sub(IN_USE_S)
            },
        );
        own <= limit / 2 && self.memory() <= limit
    }

    /// Whether listings take too much for another one, even without those that nobody has open.
    pub(in crate::namespace) fn is_exhausted(&self) -> bool {
        let ceiling = MIN_CEILING.max(self.limit().saturating_mul(2));
        self.evict(ceiling, u64::MAX);
        self.memory() > ceiling
    }
}
