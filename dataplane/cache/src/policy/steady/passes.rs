//! Finds the files that every job has read in its current pass, without knowing the jobs.
//!
//! A pass adds one use to each file of a dataset. So the counts of two files differ only by the jobs that have read one
//! of them in their current pass and have yet to read the other, whatever the number and the speed of the jobs. The
//! file with the higher count is needed later.
//!
//! Where some files are more popular than others, the opposite holds. Pairs of files show which is the case.

use crate::file::map;
use forebay_types::FileId;
use std::collections::VecDeque;

/// One use, in the unit of a [`Count`].
const USE: i16 = 256;
/// A file is in step with the others while its count is closer than this to their level.
const IN_STEP: i16 = 3 * USE / 2;
/// A file that is further from the level is moved up to this distance.
const MAX_LEAD: i16 = 3 * USE;
/// Each use takes one part in this many off the lead of a file, so that an aborted pass fades.
const FADE: i16 = 16;
/// Counts that are not trusted fade faster, so that the files are in step when passes start.
const DOUBTED_FADE: i16 = 4;
/// The level is the mean of about this many uses.
const LEVEL_USES: i16 = 16;
/// Files that are out of step move the level as one of this many uses. A few hot ones must not move it,
/// but another dataset must.
const STRAY_USES: i16 = 128;
/// Pairs that wait for a use, at most. The doubt is the mean of about as many outcomes.
const PAIRS: usize = 32;
/// Counts are trusted below this doubt. At one half they would say nothing.
const MAX_DOUBT: f32 = 0.45;
/// Counts are trusted from the start, but a few outcomes end that.
const FIRST_DOUBT: f32 = 0.4;
/// Below this doubt, outcomes have confirmed the counts.
const PROVEN_DOUBT: f32 = 0.35;

/// The uses of a file. Only differences have a meaning, so it wraps around.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Count(i16);

impl Count {
    fn minus(self, other: Count) -> i16 {
        self.0.wrapping_sub(other.0)
    }

    fn plus(self, amount: i16) -> Count {
        Count(self.0.wrapping_add(amount))
    }

    pub(super) fn is_ahead_of(self, other: Count) -> bool {
        self.minus(other) > USE / 2
    }
}

/// The hashes of two files that were used one after the other, and of which one had more uses.
struct Pair {
    behind: u64,
    ahead: u64,
}

/// The passes over the files of one mount.
pub(super) struct Passes {
    /// The mean count with which files have lately come back.
    level: Count,
    /// The share of the pairs whose file with more uses was used first.
    doubt: f32,
    pairs: VecDeque<Pair>,
    /// The hash and the count of the last file that was in step.
    previous: Option<(u64, Count)>,
    /// Uses since the last pair was formed.
    unpaired: usize,
}

impl Default for Passes {
    fn default() -> Passes {
        Passes {
            level: Count::default(),
            doubt: FIRST_DOUBT,
            pairs: VecDeque::new(),
            previous: None,
            unpaired: 0,
        }
    }
}

impl Passes {
    pub(super) const MEMORY: usize = size_of::<Passes>() + PAIRS * size_of::<Pair>();

    /// The count of a file that is new, or was forgotten.
    pub(super) fn first_count(&self) -> Count {
        self.level
    }

    /// Records a further use of a file, and returns its new count. The policy has `cached` files.
    pub(super) fn repeat(&mut self, id: FileId, count: Count, cached: usize) -> Count {
        let hash = map::hash(id);
        self.decide_pairs(hash);
        let lead = count.minus(self.level).clamp(-MAX_LEAD, MAX_LEAD);
        let fade = if self.doubt < MAX_DOUBT {
            FADE
        } else {
            DOUBTED_FADE
        };
        let count = self.level.plus(lead - lead / fade + USE);
        if lead.abs() < IN_STEP {
            self.level = self.level.plus(lead / LEVEL_USES);
            self.form_pair(hash, count, cached);
        } else {
            self.level = self.level.plus(lead / STRAY_USES);
        }
        count
    }

    fn decide_pairs(&mut self, used: u64) {
        self.pairs.retain(|pair| {
            let is_decided = used == pair.ahead || used == pair.behind;
            if is_decided {
                self.doubt += (f32::from(used == pair.ahead) - self.doubt) / PAIRS as f32;
            }
            !is_decided
        });
    }

    /// Pairs are spaced so that each lasts for at least as many uses as files are cached.
    fn form_pair(&mut self, hash: u64, count: Count, cached: usize) {
        self.unpaired += 1;
        let Some((other, other_count)) = self.previous.replace((hash, count)) else {
            return;
        };
        if other == hash || self.unpaired < cached / PAIRS {
            return;
        }
        let (behind, ahead) = if count.is_ahead_of(other_count) {
            (other, hash)
        } else if other_count.is_ahead_of(count) {
            (hash, other)
        } else {
            return;
        };
        if self.pairs.len() == PAIRS {
            self.pairs.pop_front();
        }
        self.pairs.push_back(Pair { behind, ahead });
        self.unpaired = 0;
    }

    /// Whether the mount is read in passes, and the file is not used more often than they explain.
    pub(super) fn explains(&self, count: Count) -> bool {
        self.doubt < MAX_DOUBT && count.minus(self.level) < USE + IN_STEP
    }

    /// Whether a file that was just used had at least the mean count before, apart from rounding and fading.
    pub(super) fn is_done(&self, count: Count) -> bool {
        self.explains(count) && count.minus(self.level) > USE - USE / 10
    }

    /// Whether pairs have shown that several jobs share the files. Two datasets that are read at different speeds have
    /// different counts too.
    pub(super) fn are_shared(&self) -> bool {
        self.doubt < PROVEN_DOUBT
    }

    /// Whether a file that was done is still not due.
    pub(super) fn is_ahead(&self, count: Count) -> bool {
        self.explains(count) && count.is_ahead_of(self.level)
    }
}
