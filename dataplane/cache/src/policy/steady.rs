//! STEADY keeps its files until another one proves to be used more (decision 42).
//!
//! An epoch reads each file once, so keeping any fixed set of files gives the best possible hit ratio (Mohan,
//! Phanishayee, Raniwala, Chidambaram: Analyzing and Mitigating Data Stalls in DNN Training, VLDB 2021). Policies that go
//! by recency evict just those files that the epoch has yet to read.
//!
//! New files wait on trial, and victims are taken from there. The oldest one becomes a resident if there is room. Otherwise it
//! challenges the least recently used resident, and replaces it if it was used three times since that resident's last
//! use, which the epochs of one job never cause. Twice is enough if the resident's mount is idle. A file on its home
//! replaces a cold copy without any use.

use super::{
    Entry, Policy, Role, VISITS, Victims,
    history::{History, Uses},
    list::{Arena, List},
};
use forebay_types::{FileId, MountId};
use std::collections::BTreeMap;

/// One part in this many stays for files on trial.
const TRIAL_SHARE: u64 = 50;
/// Uses with which a file replaces a resident.
const PROOF: usize = 3;
/// A mount is idle if none of its residents was used while one part in this many of the cache was filled.
const IDLE_SHARE: u64 = 8;
/// That takes this many uses at least. A few large files in a row miss by chance.
const IDLE_USES: u64 = 100;
/// The room that is left for open files shrinks by one byte for this many that are evicted.
const HEADROOM_DECAY: u64 = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    Trial,
    /// At the end of the trial queue, and the next victim unless it is used.
    Beaten,
    Resident,
}

struct Mark {
    standing: Standing,
    role: Role,
    mount: MountId,
    uses: Uses,
}

/// The files on trial, the resident homes and the resident copies, each in the order of their last use.
#[derive(Default)]
pub(super) struct Steady {
    arena: Arena<Mark>,
    trial: List,
    homes: List,
    copies: List,
    history: History,
    /// Counts uses.
    clock: u64,
    /// Bytes that were ever added, or offered.
    filled: u64,
    mounts: BTreeMap<MountId, Activity>,
    /// Bytes on trial that were open when a resident had to go. Residents leave that much free, or they would come and
    /// go with every large file.
    headroom: u64,
    /// Files on trial and residents that were in use, if the search for victims goes on in the next call.
    refused: (usize, usize),
}

#[derive(Clone, Copy, Default)]
struct Activity {
    files: usize,
    /// [`Steady::filled`] and [`Steady::clock`] at the last use of a resident.
    filled: u64,
    clock: u64,
}

impl Steady {
    fn mark(&self, at: u32) -> &Mark {
        &self.arena.at(at).own
    }

    fn list(&mut self, at: u32) -> (&mut List, &mut Arena<Mark>) {
        let mark = self.mark(at);
        let list = match (mark.standing, mark.role) {
            (Standing::Resident, Role::Home) => &mut self.homes,
            (Standing::Resident, Role::Copy) => &mut self.copies,
            _ => &mut self.trial,
        };
        (list, &mut self.arena)
    }

    fn unlink(&mut self, at: u32) {
        let (list, arena) = self.list(at);
        list.remove(arena, at);
    }

    fn link(&mut self, at: u32, standing: Standing) {
        self.arena.at_mut(at).own.standing = standing;
        let (list, arena) = self.list(at);
        if standing == Standing::Beaten {
            list.push_back(arena, at);
        } else {
            list.push_front(arena, at);
        }
    }

    fn shift(&mut self, at: u32, standing: Standing) {
        self.unlink(at);
        self.link(at, standing);
    }

    /// Moves a file to the front of its queue.
    fn renew(&mut self, at: u32) {
        match self.mark(at).standing {
            Standing::Resident => self.shift(at, Standing::Resident),
            _ => self.shift(at, Standing::Trial),
        }
    }

    fn add(&mut self, id: FileId, entry: Entry, standing: Standing) -> u32 {
        let mark = Mark {
            standing,
            role: entry.role,
            mount: entry.mount,
            uses: self.history.take(id),
        };
        let at = self.arena.add(id, entry.weight, mark);
        self.mounts.entry(entry.mount).or_default().files += 1;
        self.link(at, standing);
        at
    }

    fn record_use(&mut self, at: u32) {
        self.clock += 1;
        let mark = &mut self.arena.at_mut(at).own;
        mark.uses.add(self.clock);
        if mark.standing == Standing::Resident
            && let Some(activity) = self.mounts.get_mut(&mark.mount)
        {
            (activity.filled, activity.clock) = (self.filled, self.clock);
        }
    }

    fn resident_bytes(&self) -> u64 {
        self.homes.bytes + self.copies.bytes
    }

    fn beats(&self, challenger: Uses, resident: u32) -> bool {
        let resident = self.mark(resident);
        let used = self
            .mounts
            .get(&resident.mount)
            .copied()
            .unwrap_or_default();
        let held = self.resident_bytes() + self.trial.bytes;
        let is_idle =
            self.filled - used.filled > held / IDLE_SHARE && self.clock - used.clock >= IDLE_USES;
        challenger.since(resident.uses.last()) >= PROOF - usize::from(is_idle)
    }

    /// The oldest copy, unless it is hot: it could replace the oldest home.
    fn cold_copy(&self) -> Option<u32> {
        let since = self.homes.back().map_or(0, |at| self.mark(at).uses.last());
        let is_cold = |at: &u32| self.mark(*at).uses.since(since) < PROOF;
        self.copies.back().filter(is_cold)
    }

    fn oldest_resident(&self) -> Option<u32> {
        let oldest = self.copies.back().into_iter().chain(self.homes.back());
        oldest.min_by_key(|at| self.mark(*at).uses.last())
    }

    /// The resident that a file on trial replaces.
    fn loser(&self, challenger: u32) -> Option<u32> {
        let is_home = self.mark(challenger).role == Role::Home;
        let beaten = |resident: &u32| self.beats(self.mark(challenger).uses, *resident);
        match self.cold_copy() {
            Some(copy) if is_home || beaten(&copy) => Some(copy),
            _ => self.oldest_resident().filter(beaten),
        }
    }

    /// Makes the oldest file on trial a resident, if there is room within `share` bytes or it beats one.
    fn promote(&mut self, at: u32, share: u64) -> bool {
        if self.mark(at).standing != Standing::Trial {
            return false;
        }
        if self.resident_bytes() + self.arena.at(at).weight() > share {
            let Some(loser) = self.loser(at) else {
                return false;
            };
            self.shift(loser, Standing::Beaten);
        }
        self.shift(at, Standing::Resident);
        true
    }

    /// The resident that goes when nothing on trial can, after `refused` others were in use.
    fn weakest_resident(&self, refused: usize) -> Option<u32> {
        let weakest = self.cold_copy().or_else(|| self.oldest_resident());
        match refused {
            0 => weakest,
            _ if refused <= self.copies.len => self.copies.back(),
            _ if refused <= self.copies.len + self.homes.len => self.homes.back(),
            _ => None,
        }
    }
}

impl Policy for Steady {
    fn weigh(&mut self, id: FileId, entry: Entry) {
        let at = if let Some(at) = self.arena.find(id) {
            self.filled += entry.weight.saturating_sub(self.arena.at(at).weight());
            let (list, arena) = self.list(at);
            list.weigh(arena, at, entry.weight);
            if self.mark(at).role != entry.role {
                self.unlink(at);
                self.arena.at_mut(at).own.role = entry.role;
                self.link(at, self.mark(at).standing);
            }
            at
        } else {
            self.filled += entry.weight;
            self.add(id, entry, Standing::Trial)
        };
        if entry.is_requested && self.mark(at).standing != Standing::Resident {
            self.shift(at, Standing::Resident);
            self.record_use(at);
        }
    }

    fn touch(&mut self, id: FileId) {
        if let Some(at) = self.arena.find(id) {
            self.record_use(at);
            self.renew(at);
        } else {
            self.clock += 1;
            let mut uses = self.history.take(id);
            uses.add(self.clock);
            self.history.put(id, uses, self.arena.len());
        }
    }

    fn remove(&mut self, id: FileId) {
        let Some(at) = self.arena.find(id) else {
            return;
        };
        self.unlink(at);
        let Mark { mount, uses, .. } = *self.mark(at);
        self.arena
            .free(at, [&mut self.trial, &mut self.homes, &mut self.copies]);
        self.history.put(id, uses, self.arena.len());
        let activity = self.mounts.entry(mount).or_default();
        activity.files -= 1;
        if activity.files == 0 {
            self.mounts.remove(&mount);
        }
    }

    fn victims(&mut self, need: u64, is_evictable: &mut dyn FnMut(FileId) -> bool) -> Victims {
        let rest = (self.resident_bytes() + self.trial.bytes).saturating_sub(need);
        let share = rest - self.headroom.clamp(rest / TRIAL_SHARE, rest);
        let (mut victims, mut got) = (Victims::default(), 0);
        let (mut open, mut open_residents) = std::mem::take(&mut self.refused);
        for _ in 0..VISITS {
            if got >= need {
                return victims;
            }
            let on_trial = self.trial.back().filter(|_| open < self.trial.len);
            let Some(at) = on_trial.or_else(|| self.weakest_resident(open_residents)) else {
                return victims;
            };
            let (id, weight) = (self.arena.at(at).id, self.arena.at(at).weight());
            if !is_evictable(id) {
                open += usize::from(on_trial.is_some());
                open_residents += usize::from(on_trial.is_none());
                self.renew(at);
            } else if !self.promote(at, share) {
                self.headroom = match on_trial {
                    Some(_) => self.headroom.saturating_sub(weight / HEADROOM_DECAY),
                    None => self.headroom.max(self.trial.bytes),
                };
                self.remove(id);
                got += weight;
                victims.files.push(id);
            }
        }
        self.refused = (open, open_residents);
        victims.more = true;
        victims
    }

    fn spare(&mut self, id: FileId, entry: Entry) {
        self.remove(id);
        self.add(id, entry, Standing::Beaten);
    }

    fn may_displace(&self, id: FileId) -> bool {
        let Some(at) = self.arena.find(id) else {
            return true;
        };
        if self.loser(at).is_some_and(|loser| loser != at) {
            return true;
        }
        if self.oldest_resident().is_some_and(|oldest| oldest != at) {
            return false;
        }
        // Until the first eviction, all files are on trial.
        let oldest = self.trial.back().filter(|oldest| *oldest != at);
        self.mark(at)
            .uses
            .since(oldest.map_or(0, |oldest| self.mark(oldest).uses.last()))
            >= PROOF
    }

    fn admit_copy(&mut self, id: FileId, weight: u64) -> bool {
        let mut uses = self.history.get(id);
        uses.add(self.clock + 1);
        let is_admitted = match self.oldest_resident() {
            Some(oldest) => self
                .cold_copy()
                .into_iter()
                .chain([oldest])
                .any(|resident| self.beats(uses, resident)),
            // Until the first eviction, all files are on trial.
            None => {
                uses.since(
                    self.trial
                        .back()
                        .map_or(0, |oldest| self.mark(oldest).uses.last()),
                ) >= PROOF
            }
        };
        if !is_admitted {
            self.filled += weight;
            self.touch(id);
        }
        is_admitted
    }

    fn memory(&self) -> u64 {
        self.arena.memory() + self.history.memory()
    }

    fn len(&self) -> usize {
        self.arena.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        PolicyKind,
        policy::{
            Request, SimulatedTier, new, replay,
            tests::{entry, id, inos},
        },
    };
    use std::ops::Range;

    fn request(file: u64) -> Request {
        Request {
            id: id(file),
            entry: entry(10),
        }
    }

    /// The files in another order for each seed.
    fn epoch(files: Range<u64>, seed: u64) -> Vec<Request> {
        let mut files: Vec<u64> = files.collect();
        files.sort_by_key(|file| crate::file::map::hash(id(file * 7919 + (seed << 32))));
        files.into_iter().map(request).collect()
    }

    fn epochs(files: &Range<u64>, seeds: Range<u64>) -> Vec<Request> {
        seeds.flat_map(|seed| epoch(files.clone(), seed)).collect()
    }

    /// For 1,000 files.
    fn tier(kind: PolicyKind) -> SimulatedTier {
        SimulatedTier::new(new(kind), 10_000)
    }

    #[test]
    fn shuffled_epochs_over_twice_the_cache_hit_what_it_holds() {
        let ratio = |kind| {
            let mut tier = tier(kind);
            replay(&mut tier, &epoch(0..2000, 0));
            replay(&mut tier, &epochs(&(0..2000), 1..8))
        };
        let (steady, s3fifo) = (ratio(PolicyKind::Steady), ratio(PolicyKind::S3Fifo));
        assert!(steady > 0.43 && s3fifo < 0.35, "{steady}, {s3fifo}");
    }

    #[test]
    fn so_do_epochs_over_few_large_files() {
        let mut tier = SimulatedTier::new(Box::new(Steady::default()), 200);
        replay(&mut tier, &epoch(0..40, 0));
        let ratio = replay(&mut tier, &epochs(&(0..40), 1..20));
        assert!(ratio >= 0.42, "{ratio}");
    }

    #[test]
    fn a_scan_displaces_nothing_and_the_next_dataset_takes_over() {
        let mut tier = tier(PolicyKind::Steady);
        replay(&mut tier, &epochs(&(0..800), 0..2));
        replay(&mut tier, &epoch(10_000..15_000, 0));
        assert!(replay(&mut tier, &epoch(0..800, 2)) > 0.99);
        replay(&mut tier, &epochs(&(20_000..20_800), 0..2));
        assert!(replay(&mut tier, &epoch(20_000..20_800, 2)) > 0.9);
    }

    #[test]
    fn homes_displace_cold_copies_and_hot_copies_stay() {
        let copy = |file| {
            let mut request = request(file);
            request.entry.role = Role::Copy;
            request
        };
        let mut tier = tier(PolicyKind::Steady);
        let hot: Vec<_> = (5000..5100).map(copy).collect();
        replay(&mut tier, &(1000..3000).map(copy).collect::<Vec<_>>());
        for part in epoch(0..750, 0).chunks(50) {
            replay(&mut tier, part);
            replay(&mut tier, &hot);
        }
        replay(&mut tier, &(3000..5000).map(copy).collect::<Vec<_>>());
        assert!(replay(&mut tier, &epoch(0..750, 1)) > 0.99);
        assert!(replay(&mut tier, &hot) > 0.99);
    }

    #[test]
    fn a_requested_file_is_a_resident_at_once() {
        let mut tier = tier(PolicyKind::Steady);
        replay(&mut tier, &epoch(0..2000, 0));
        let mut warm: Vec<_> = (5000..5300).map(request).collect();
        for request in &mut warm {
            request.entry.is_requested = true;
        }
        replay(&mut tier, &warm);
        replay(&mut tier, &epoch(6000..7000, 0));
        assert!(replay(&mut tier, &warm) > 0.99);
    }

    #[test]
    fn many_open_files_on_trial_do_not_stop_eviction() {
        let (mut steady, open) = (Steady::default(), 3 * VISITS as u64);
        let requested = Entry {
            is_requested: true,
            ..entry(1)
        };
        steady.weigh(id(open), requested);
        for file in 0..open {
            steady.weigh(id(file), entry(1));
        }
        let calls = (0..4).flat_map(|_| inos(&steady.victims(1, &mut |it| it == id(open))));
        assert_eq!(calls.collect::<Vec<_>>(), [open]);
    }

    #[test]
    fn residents_leave_room_for_large_open_files() {
        let mut steady = Steady::default();
        for file in 0..10 {
            steady.weigh(id(file), entry(10));
        }
        assert_eq!(inos(&steady.victims(5, &mut |_| true)), [9]);
        steady.weigh(id(10), entry(30));
        assert_eq!(inos(&steady.victims(30, &mut |it| it != id(10))), [0, 1, 2]);
        steady.weigh(id(11), entry(10));
        assert_eq!(inos(&steady.victims(35, &mut |_| true)), [10, 11]);
        steady.weigh(id(12), entry(10));
        steady.weigh(id(13), entry(10));
        assert_eq!(inos(&steady.victims(1, &mut |_| true)), [12]);
    }
}
