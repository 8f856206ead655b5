//! STEADY keeps its files until another one proves to be needed sooner (decision 42).
//!
//! An epoch reads each file once, so keeping any fixed set of files gives the best possible hit ratio (Mohan,
//! Phanishayee, Raniwala, Chidambaram: Analyzing and Mitigating Data Stalls in DNN Training, VLDB 2021). Policies that go
//! by recency evict just those files that the epoch has yet to read.
//!
//! New files wait on trial, and victims are taken from there. The oldest one becomes a resident if there is room, or if it
//! can replace one:
//!
//! | A file on trial | replaces |
//! |---|---|
//! | on its home | a cold copy |
//! | with three uses | a guest that has waited for longer than the file took to come back |
//! | with two uses since the last of the oldest resident | that resident, if it is overdue ([`reach`]) |
//! | with three such uses, unless the [`passes`] of several jobs explain them | that resident |
//! | that a job has yet to read in its pass | a resident that all jobs have read |
//! | on its home, while residents of another mount are overdue | one of them, as a guest |
//!
//! The trial queue has a [`window`] that grows while LRU would hit more. At its largest, STEADY is close to LRU.

mod history;
mod passes;
mod queues;
mod reach;
#[cfg(test)]
mod tests;
mod window;

use super::{Entry, Policy, Role, VISITS, Victims};
use forebay_types::{FileId, MountId};
use history::{Ghost, History, Uses};
use passes::Passes;
use queues::{Mark, Queues, Standing};
use reach::Reach;
use std::collections::BTreeMap;
use window::{Outcome, Window};

/// At least one part in this many stays for files on trial.
const TRIAL_SHARE: u64 = 50;
/// The window leaves one part in this many to residents.
const RESIDENT_SHARE: u64 = 10;
/// Guests replace residents until they have one part in this many of their room. The first pass over a new dataset
/// looks like a scan, so this is both what the second pass can hit and what a scan of another mount can displace.
const GUEST_SHARE: u64 = 3;
/// Uses with which a file replaces a resident.
const PROOF: usize = 3;
/// The room that is left for open files shrinks by one byte for this many that are evicted.
const HEADROOM_DECAY: u64 = 64;

#[derive(Default)]
pub(super) struct Steady {
    queues: Queues,
    history: History,
    reach: Reach,
    /// Counts uses.
    clock: u64,
    mounts: BTreeMap<MountId, Mount>,
    /// Bytes on trial that were open when a resident had to go. Residents leave that much free, or they would come and
    /// go with every large file.
    headroom: u64,
    /// The room on trial for which residents are evicted, because new files come back sooner.
    window: Window,
    /// The state of a search for victims that continues in the next call.
    refused: Refused,
}

#[derive(Default)]
struct Mount {
    files: usize,
    passes: Passes,
}

/// Files that were in use, and went to the front of their queues.
#[derive(Clone, Copy, Default)]
struct Refused {
    on_trial: usize,
    residents: usize,
}

impl Steady {
    fn mark(&self, at: u32) -> &Mark {
        self.queues.mark(at)
    }

    /// The passes that count the uses of a file, once it has come back. A copy sees only those of one node, so it has none.
    fn passes(&self, at: u32) -> Option<&Passes> {
        let mark = self.mark(at);
        let mount = self.mounts.get(&mark.mount)?;
        (mark.role == Role::Home && mark.uses.since(0) > 1).then_some(&mount.passes)
    }

    fn add(&mut self, id: FileId, entry: Entry, standing: Standing) -> u32 {
        let ghost = self.history.take(id);
        let mark = Mark {
            standing,
            role: entry.role,
            was_resident: ghost.was_resident,
            mount: entry.mount,
            uses: ghost.uses,
        };
        let at = self.queues.add(id, entry.weight, mark);
        self.mounts.entry(entry.mount).or_default().files += 1;
        if ghost.is_missed {
            let outcome = match self.overdue_resident() {
                Some(_) => Outcome::NeedlessMiss,
                None => Outcome::Miss,
            };
            self.learn(at, outcome);
        }
        at
    }

    fn remember(&mut self, id: FileId, ghost: Ghost) {
        let oldest = self.queues.oldest_resident();
        let oldest = oldest.map_or(u64::MAX, |at| self.mark(at).uses.last());
        self.history.put(id, ghost, self.len(), oldest);
    }

    fn drop_file(&mut self, at: u32) {
        let id = self.queues.node(at).id;
        let mark = *self.mark(at);
        self.queues.remove(at);
        let ghost = Ghost {
            uses: mark.uses,
            was_resident: mark.was_resident,
            is_missed: false,
        };
        self.remember(id, ghost);
        let mount = self.mounts.entry(mark.mount).or_default();
        mount.files -= 1;
        if mount.files == 0 {
            self.mounts.remove(&mark.mount);
        }
    }

    fn record_use(&mut self, at: u32) {
        self.clock += 1;
        self.queues.uses_mut(at).add(self.clock);
        self.queues.renew(at);
        self.learn(at, Outcome::Hit);
    }

    /// Evaluates the last use of a file. After a miss, that has to wait until its mount and role are known.
    fn learn(&mut self, at: u32, outcome: Outcome) {
        let mark = *self.mark(at);
        let [interval, _] = mark.uses.intervals();
        self.reach.record(interval.unwrap_or(0));
        if mark.role == Role::Copy {
            return;
        }
        let id = self.queues.node(at).id;
        let cached = self.len();
        self.window.record(self.clock, interval, outcome, cached);
        let passes = &mut self.mounts.entry(mark.mount).or_default().passes;
        self.queues.uses_mut(at).count = match interval {
            Some(_) => passes.repeat(id, mark.uses.count, cached),
            None => passes.first_count(),
        };
        self.rank_if_done(at);
    }

    /// Makes a file that all jobs have read in their passes the first of its kind to go.
    fn rank_if_done(&mut self, at: u32) {
        let count = self.mark(at).uses.count;
        if !self.passes(at).is_some_and(|it| it.is_done(count)) {
            return;
        }
        if self.mark(at).standing.is_resident() {
            self.queues.shift(at, Standing::Done);
        } else if self.queues.resident_bytes() > 0 {
            // The first eviction makes residents of all files, which must be in the order of their uses for that.
            self.queues.shift(at, Standing::DoneOnTrial);
        }
    }

    /// The resident that was done last, unless the next pass has started.
    fn done_resident(&self) -> Option<u32> {
        let at = self.queues.done.front()?;
        let is_ahead = self.passes(at)?.is_ahead(self.mark(at).uses.count);
        is_ahead.then_some(at)
    }

    fn is_overdue(&self, at: u32) -> bool {
        self.reach
            .is_overdue(self.clock - self.mark(at).uses.last())
    }

    /// Whether a file on trial is overdue. One that was read ahead has no use to go by.
    fn is_stale(&self, at: u32) -> bool {
        self.mark(at).uses.last() > 0 && self.is_overdue(at)
    }

    fn overdue_resident(&self) -> Option<u32> {
        let oldest = self.queues.oldest_resident();
        oldest.filter(|at| self.is_overdue(*at))
    }

    fn beats(&self, challenger: Uses, resident: u32) -> bool {
        let proof = PROOF - usize::from(self.is_overdue(resident));
        challenger.since(self.mark(resident).uses.last()) >= proof
    }

    /// The oldest copy, unless it is hot: it could replace the oldest home.
    fn cold_copy(&self) -> Option<u32> {
        let queues = &self.queues;
        let copy = queues.copies.back()?;
        let home = queues.oldest([&queues.homes, &queues.guests, &queues.done]);
        let since = home.map_or(0, |at| self.mark(at).uses.last());
        (self.mark(copy).uses.since(since) < PROOF).then_some(copy)
    }

    /// The resident that a file with these uses beats, if `oldest` is the one to challenge.
    fn beaten_by(&self, uses: Uses, role: Role, oldest: Option<u32>) -> Option<u32> {
        let beaten = |resident: &u32| self.beats(uses, *resident);
        let copy = self.cold_copy();
        copy.filter(|copy| role == Role::Home || beaten(copy))
            .or(oldest.filter(beaten))
    }

    /// The oldest guest, if it has waited for longer than a file with these uses took to come back.
    fn late_guest(&self, uses: Uses) -> Option<u32> {
        let guest = self.queues.guests.back()?;
        let [last, earlier] = uses.intervals();
        let age = self.clock - self.mark(guest).uses.last();
        (last?.min(earlier?) < age).then_some(guest)
    }

    /// A resident that is done, if a file on trial has a use less. That file was done in the previous pass, or another
    /// job has yet to read it.
    fn resident_ahead(&self, challenger: &Mark, passes: &Passes) -> Option<u32> {
        let at = self.done_resident()?;
        let done = self.mark(at);
        let is_comparable = done.mount == challenger.mount
            && (challenger.standing == Standing::DoneOnTrial || passes.are_shared());
        (is_comparable && done.uses.count.is_ahead_of(challenger.uses.count)).then_some(at)
    }

    /// The resident that a file on trial replaces by its uses.
    fn loser(&self, at: u32) -> Option<u32> {
        let challenger = self.mark(at);
        let Mark { uses, role, .. } = *challenger;
        let passes = self.passes(at).filter(|it| it.explains(uses.count));
        // The passes of several jobs give any file three uses before long.
        let is_shared = passes.is_some_and(Passes::are_shared);
        let is_exempt = |at: &u32| {
            is_shared && self.mark(*at).mount == challenger.mount && !self.is_overdue(*at)
        };
        let oldest = self.queues.oldest_resident().filter(|at| !is_exempt(at));
        self.beaten_by(uses, role, oldest)
            .or_else(|| self.resident_ahead(challenger, passes?))
            .or_else(|| self.late_guest(uses).filter(|_| role == Role::Home))
    }

    /// The resident that makes room for a guest. If the residents only pause, one that is done costs them least.
    fn host(&self, guest: u32, share: u64) -> Option<u32> {
        let queues = &self.queues;
        let guests = queues.guests.bytes + queues.node(guest).weight();
        if self.mark(guest).role == Role::Copy || guests > share / GUEST_SHARE {
            return None;
        }
        let oldest = queues.oldest([&queues.copies, &queues.homes, &queues.done]);
        let is_foreign = |at: &u32| self.mark(*at).mount != self.mark(guest).mount;
        let overdue = oldest.filter(|at| self.is_overdue(*at) && is_foreign(at))?;
        self.done_resident().filter(is_foreign).or(Some(overdue))
    }

    /// Makes the oldest file on trial a resident, if there is room within `share` bytes or it can replace one.
    fn promote(&mut self, at: u32, share: u64) -> bool {
        if !matches!(
            self.mark(at).standing,
            Standing::Trial | Standing::DoneOnTrial
        ) {
            return false;
        }
        let mut is_proven = self.mark(at).uses.since(0) > 1;
        if self.queues.resident_bytes() + self.queues.node(at).weight() > share {
            let loser = self.loser(at);
            is_proven &= loser.is_some();
            let Some(loser) = loser.or_else(|| self.host(at, share)) else {
                return false;
            };
            self.queues.shift(loser, Standing::Beaten);
        }
        if is_proven {
            self.queues.shift(at, Standing::Resident);
            self.rank_if_done(at);
        } else {
            self.queues.shift(at, Standing::Guest);
        }
        true
    }

    /// The resident that goes when nothing on trial can, after `refused` plain ones were in use. Guests and done files
    /// that are in use leave their queues.
    fn weakest_resident(&self, refused: usize) -> Option<u32> {
        let queues = &self.queues;
        if refused == 0 {
            return (self.cold_copy())
                .or_else(|| self.overdue_resident())
                .or_else(|| self.done_resident())
                .or_else(|| queues.oldest_resident());
        }
        if refused <= queues.copies.len {
            return queues.copies.back();
        }
        let has_untried_home = refused <= queues.copies.len + queues.homes.len;
        (self.done_resident())
            .or_else(|| queues.homes.back().filter(|_| has_untried_home))
            .or_else(|| queues.oldest([&queues.guests, &queues.done]))
    }

    /// The next file to evict or to promote.
    fn candidate(&self, window: u64) -> Option<u32> {
        let queues = &self.queues;
        let oldest = queues.trial.back();
        let oldest = oldest.filter(|_| self.refused.on_trial < queues.trial.len);
        let is_spent = |at: &u32| self.mark(*at).standing == Standing::Beaten || self.is_stale(*at);
        let on_trial = queues.done_on_trial.front().or(oldest);
        (oldest.filter(is_spent))
            .or(on_trial.filter(|_| queues.bytes_on_trial() > window))
            .or_else(|| self.weakest_resident(self.refused.residents))
            .or(on_trial)
    }

    fn refuse(&mut self, at: u32) {
        let mark = *self.mark(at);
        match mark.standing {
            standing if !standing.is_resident() => self.refused.on_trial += 1,
            Standing::Guest | Standing::Done if mark.role == Role::Home => {}
            _ => self.refused.residents += 1,
        }
        self.queues.renew(at);
    }

    fn evict(&mut self, at: u32) {
        let mark = *self.mark(at);
        if !mark.standing.is_resident() {
            let decay = self.queues.node(at).weight() / HEADROOM_DECAY;
            self.headroom = self.headroom.saturating_sub(decay);
        } else if self.refused.on_trial >= self.queues.files_on_trial() {
            self.headroom = self.headroom.max(self.queues.bytes_on_trial());
        }
        self.drop_file(at);
    }

    /// Whether a file with these uses would replace a resident, or else the oldest other file on trial.
    fn is_preferred(&self, uses: Uses, role: Role, own: Option<u32>) -> bool {
        let is_other = |at: &u32| Some(*at) != own;
        let oldest = self.queues.oldest_resident().filter(is_other);
        let beaten = self.beaten_by(uses, role, oldest);
        if beaten.as_ref().is_some_and(is_other) {
            return true;
        }
        // Until the first eviction, all files are on trial.
        let on_trial = self.queues.trial.back().filter(is_other);
        let since = on_trial.map_or(0, |at| self.mark(at).uses.last());
        oldest.is_none() && uses.since(since) >= PROOF
    }
}

impl Policy for Steady {
    fn weigh(&mut self, id: FileId, entry: Entry) {
        let at = match self.queues.arena.find(id) {
            Some(at) => {
                self.queues.update(at, entry.weight, entry.role);
                at
            }
            None => self.add(id, entry, Standing::Trial),
        };
        if entry.is_requested && !self.mark(at).standing.is_resident() {
            self.queues.shift(at, Standing::Resident);
            self.record_use(at);
        }
    }

    fn touch(&mut self, id: FileId) {
        if let Some(at) = self.queues.arena.find(id) {
            return self.record_use(at);
        }
        self.clock += 1;
        let mut uses = self.history.take(id).uses;
        uses.add(self.clock);
        let ghost = Ghost {
            uses,
            was_resident: false,
            is_missed: true,
        };
        self.remember(id, ghost);
    }

    fn remove(&mut self, id: FileId) {
        if let Some(at) = self.queues.arena.find(id) {
            self.drop_file(at);
        }
    }

    fn victims(&mut self, need: u64, is_evictable: &mut dyn FnMut(FileId) -> bool) -> Victims {
        let rest = self.queues.bytes().saturating_sub(need);
        let window = self.window.share(self.len()) * self.queues.bytes() as f64;
        let window = (window as u64).min(rest - rest / RESIDENT_SHARE);
        let share = rest - self.headroom.max(window).clamp(rest / TRIAL_SHARE, rest);
        let mut victims = Victims::default();
        let mut got = 0;
        let mut open = Vec::new();
        let mut visits = 0;
        while got < need
            && let Some(at) = self.candidate(window)
        {
            if visits == VISITS {
                victims.more = true;
                return victims;
            }
            visits += 1;
            let id = self.queues.node(at).id;
            if !is_evictable(id) {
                self.refuse(at);
                open.push(id);
            } else if !self.promote(at, share) {
                got += self.queues.node(at).weight();
                self.evict(at);
                victims.files.push(id);
            }
        }
        self.refused = Refused::default();
        // A file that is done is usually still open at the eviction that it causes. It stays first for the next.
        for id in open.into_iter().rev() {
            if let Some(at) = self.queues.arena.find(id) {
                self.rank_if_done(at);
            }
        }
        victims
    }

    fn spare(&mut self, id: FileId, entry: Entry) {
        self.remove(id);
        self.add(id, entry, Standing::Beaten);
    }

    fn may_displace(&self, id: FileId) -> bool {
        self.queues.arena.find(id).is_none_or(|at| {
            let mark = self.mark(at);
            self.is_preferred(mark.uses, mark.role, Some(at))
        })
    }

    fn admit_copy(&mut self, id: FileId) -> bool {
        let mut uses = self.history.get(id);
        uses.add(self.clock + 1);
        let is_admitted = self.is_preferred(uses, Role::Copy, None);
        if !is_admitted {
            self.touch(id);
        }
        is_admitted
    }

    fn memory(&self) -> u64 {
        let passes = self.mounts.len() * Passes::MEMORY;
        self.queues.arena.memory() + self.history.memory() + passes as u64
    }

    fn len(&self) -> usize {
        self.queues.arena.len()
    }
}
