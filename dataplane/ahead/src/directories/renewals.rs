//! Decides which directories are listed shortly before they are due, so that no reader waits for the store.

use forebay_types::Ino;
use std::collections::HashMap;

/// Directories that are scheduled or being listed. Others are compared when they are due.
const MAX_PLANNED: usize = 32_768;
/// Listings after a proven use. A reader who shuffles many directories may leave one alone for minutes.
const ROUNDS: u8 = 3;
/// Fewer lookups in all planned directories during one round are a look at some files, not a job that reads on.
const LOOKUPS_OF_A_JOB: u64 = 64;

/// The directories in steady use.
#[derive(Default)]
pub struct Renewals {
    planned: HashMap<Ino, Plan>,
    /// Lookups in planned directories.
    lookups: u64,
}

#[derive(Default)]
struct Plan {
    /// Listings that are left.
    rounds: u8,
    /// A name was looked up since the last one.
    is_used: bool,
    /// [`Renewals::lookups`] at the last one.
    lookups: Option<u64>,
}

impl Renewals {
    /// Plans one listing, or several for a short directory whose use is proven. Returns whether it had no plan before.
    pub fn plan(&mut self, dir: Ino, is_proven_and_short: bool) -> bool {
        let is_new = !self.planned.contains_key(&dir);
        if is_new && self.planned.len() >= MAX_PLANNED {
            return false;
        }
        let plan = self.planned.entry(dir).or_default();
        plan.rounds = plan
            .rounds
            .max(if is_proven_and_short { ROUNDS } else { 1 });
        is_new
    }

    /// A client that visits a directory rarely never holds its listing, so only the leader sees that use.
    pub fn count_lookup(&mut self, dir: Ino) {
        if let Some(plan) = self.planned.get_mut(&dir) {
            plan.is_used = true;
            self.lookups += 1;
        }
    }

    /// Whether a job has used a directory since its last round. Lookups of the first round may belong to the only visit.
    pub fn take_use(&mut self, dir: Ino) -> bool {
        self.planned.get_mut(&dir).is_some_and(|plan| {
            let before = plan.lookups.replace(self.lookups);
            let is_job = before.is_some_and(|before| self.lookups - before >= LOOKUPS_OF_A_JOB);
            std::mem::take(&mut plan.is_used) && is_job
        })
    }

    /// Whether a directory that is about to be due is listed now.
    pub fn take_round(&mut self, dir: Ino) -> bool {
        let plan = self.planned.get_mut(&dir).filter(|plan| plan.rounds > 0);
        plan.map(|plan| plan.rounds -= 1).is_some()
    }

    pub fn end(&mut self, dir: Ino) {
        self.planned.remove(&dir);
    }
}
