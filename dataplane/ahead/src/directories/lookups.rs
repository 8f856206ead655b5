//! Decides when a client gets a whole directory from the leader instead of single names and files.

use std::time::{Duration, Instant};

/// The numbers of misses in one directory after which the whole directory is fetched, if it can be. The leader declines until
/// it has listed a long directory.
const MISSES: [u32; 6] = [4, 16, 64, 256, 1_024, 4_096];
/// Misses further apart than this do not add up.
const MISS_WINDOW: Duration = Duration::from_secs(30);
/// Entries of a directory that is fetched whole after a few misses, …
const ENTRIES: usize = 65_536;
/// … and for each of many.
const ENTRIES_PER_MISS: usize = 512;
/// Nothing is fetched with room for fewer entries.
const MIN_ROOM: usize = 4_096;
/// Files whose references are fetched together, after the second miss among them.
pub const BATCH: usize = 64;
/// The pages of this many names are worth one hit: the leader lists as many for a few lookups.
const NAMES_PER_HIT: usize = 4_000;
/// Fewer hits in all directories together are a look at some files, not a job that reads on.
const HITS_OF_A_JOB: usize = 64;

/// The lookups in one directory that have missed.
#[derive(Clone, Copy, Default)]
pub struct Misses {
    count: u32,
    until: Option<Instant>,
    /// The leader does not answer lookups with all of the directory.
    pub is_large: bool,
    /// It was not worth fetching with this limit.
    tried: usize,
}

/// How much of a directory to ask for after a lookup that missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Miss {
    /// The name, and all of the directory if it is small.
    First,
    /// All of the directory, if the leader can list it quickly.
    Many,
    /// The name.
    Other,
}

impl Misses {
    pub fn count(&mut self, now: Instant) -> Miss {
        if self.until.is_none_or(|until| until <= now) {
            self.count = 0;
            self.until = Some(now + MISS_WINDOW);
        }
        self.count += 1;
        match self.count {
            1 if !self.is_large => Miss::First,
            count if MISSES.contains(&count) => Miss::Many,
            _ => Miss::Other,
        }
    }

    /// The most entries with which the directory is fetched now. `make_room` returns for how many there is memory.
    pub fn limit(&self, make_room: impl FnOnce(usize) -> usize) -> Option<usize> {
        let wanted = ENTRIES.max(self.count as usize * ENTRIES_PER_MISS);
        let least = MIN_ROOM.max(2 * self.tried);
        let room = (wanted >= least).then(|| make_room(wanted))?;
        (room >= least).then_some(wanted.min(room))
    }

    /// Records that a listing with this limit had more names, or was outdated on arrival.
    pub fn wasted(&mut self, limit: usize, names: usize) {
        if names > limit.min(ENTRIES) {
            self.tried = limit;
        }
    }
}

/// Whether a listing is in steady use, by its hits and those of all listings during its lease. Each open is two hits.
pub fn is_in_use(names: usize, hits: usize, all_hits: usize) -> bool {
    // Many small directories that are read once in a while share their pages (`docs/internals/metadata.md`).
    if names > BATCH {
        hits > names / NAMES_PER_HIT && all_hits >= HITS_OF_A_JOB
    } else {
        hits > 4 * (names + 1)
    }
}

/// Whether the references of a batch are fetched together after this many misses among them.
pub fn fetches_batch(misses: u8) -> bool {
    misses == 2
}

#[cfg(test)]
mod tests {
    use super::{super::origin, *};

    #[test]
    fn the_first_miss_asks_for_a_small_directory_and_the_fourth_for_a_large_one() {
        use Miss::{First, Many, Other};
        let mut misses = Misses::default();
        let now = origin();
        let asks: Vec<Miss> = (0..6).map(|_| misses.count(now)).collect();
        assert_eq!(asks, [First, Other, Other, Many, Other, Other]);
        assert_eq!(misses.count(now + MISS_WINDOW), First);
        misses.is_large = true;
        assert_eq!(misses.count(now + 2 * MISS_WINDOW), Other);
    }
}
