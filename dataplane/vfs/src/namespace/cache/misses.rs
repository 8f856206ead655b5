//! Decides when questions about single names and files are better answered together.

use super::{MetaCache, Trust};
use crate::namespace::Listing;
use bytes::Bytes;
use forebay_types::Ino;
use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

/// The numbers of misses in one directory after which the whole directory is fetched, if it can be. The master declines until
/// it has listed a long directory.
const MISSES: [u32; 6] = [4, 16, 64, 256, 1_024, 4_096];

/// Misses further apart than this do not add up.
pub(super) const MISS_WINDOW: Duration = Duration::from_secs(30);

/// Lookups in a directory that missed.
#[derive(Clone, Copy)]
pub(super) struct Misses {
    count: u32,
    until: Instant,
    is_large: bool,
    /// It was not worth fetching with this limit.
    tried: usize,
}

/// How much of a directory to ask for after a lookup that missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::namespace) enum Miss {
    /// The name, and all of the directory if it is small.
    First,
    /// All of the directory, if the master can list it quickly.
    Many,
    /// The name.
    Other,
}

/// Entries of a directory that is fetched whole after a few misses, …
pub(in crate::namespace) const PREFETCHED: usize = 65_536;
/// … and for each of many.
const ENTRIES_PER_MISS: usize = 512;
/// Nothing is prefetched with room for fewer entries of this size.
const MIN_ROOM: usize = 4_096;
const ENTRY_BYTES: usize = 32;
/// Files whose references are fetched together. As many come with the first lookup in a small directory.
pub(in crate::namespace) const BATCH: usize = 64;
/// The pages of this many names are worth one hit: the leader lists as many for a few lookups.
const NAMES_PER_HIT: usize = 4_000;
/// Fewer hits in all directories together are a look at some files, not a job that reads on.
const HITS_OF_A_JOB: usize = 64;

impl MetaCache {
    /// Counts a lookup that missed.
    pub(in crate::namespace) fn missed(&self, parent: Ino, now: Instant) -> Miss {
        let known = self.misses.get(&parent);
        let is_large = known.is_some_and(|misses| misses.is_large);
        let (count, until) = match known {
            Some(misses) if now < misses.until => (misses.count + 1, misses.until),
            _ => (1, now + MISS_WINDOW),
        };
        let misses = Misses {
            count,
            until,
            is_large,
            tried: known.map_or(0, |misses| misses.tried),
        };
        self.misses.insert(parent, misses);
        match count {
            1 if !is_large => Miss::First,
            _ if MISSES.contains(&count) => Miss::Many,
            _ => Miss::Other,
        }
    }

    /// Records that the master does not answer lookups in a directory with all of it.
    pub(in crate::namespace) fn set_large(&self, dir: Ino) {
        if let Some(misses) = self.misses.get(&dir) {
            let is_large = true;
            self.misses.insert(dir, Misses { is_large, ..misses });
        }
    }

    /// The most entries with which a directory should be prefetched now.
    pub(in crate::namespace) fn prefetch_limit(&self, dir: Ino, now: Instant) -> Option<usize> {
        let misses = self.misses.get(&dir)?;
        let wanted = PREFETCHED.max(misses.count as usize * ENTRIES_PER_MISS);
        let least = MIN_ROOM.max(2 * misses.tried);
        if wanted < least {
            return None;
        }
        let room =
            self.listings.make_room((wanted * ENTRY_BYTES) as u64, now) as usize / ENTRY_BYTES;
        (room >= least).then_some(wanted.min(room))
    }

    /// Records that a prefetch with this limit was in vain.
    pub(in crate::namespace) fn set_tried(&self, dir: Ino, tried: usize) {
        if let Some(misses) = self.misses.get(&dir) {
            self.misses.insert(dir, Misses { tried, ..misses });
        }
    }

    /// A listing of which no change was missed, whatever its lease, and whether it is in steady use. Each open is two hits.
    pub(in crate::namespace) fn renewable(
        &self,
        dir: Ino,
        now: Instant,
    ) -> Option<(Arc<Listing>, bool)> {
        let kept = self.listings.get(dir, None).filter(|kept| {
            kept.epoch == self.epoch.load(Ordering::Acquire) && kept.value.settings != 0
        })?;
        let names = kept.value.names.len();
        let (hits, all_hits) = self.listings.recent_hits(dir, now);
        // Many small directories that are read once in a while share their pages (`docs/internals/metadata.md`).
        let is_in_use = if names > BATCH {
            hits > names / NAMES_PER_HIT && all_hits >= HITS_OF_A_JOB
        } else {
            hits > 4 * (names + 1)
        };
        (names > BATCH || is_in_use).then_some((kept.value, is_in_use))
    }

    /// Counts a missing reference. After the second one among neighbours, and while references displace none, returns their
    /// directory and the name before them.
    pub(in crate::namespace) fn missed_file(&self, ino: Ino, now: Instant) -> Option<(Ino, Bytes)> {
        let (listing, position) = self.listings.with_inode(ino, None)?;
        let listing = self.trusted(listing, Trust::Leased(now))?.value;
        let batch @ (dir, first) = (listing.directory.ino, position - position % BATCH);
        let misses = self.missed_files.get(&batch).unwrap_or(0).saturating_add(1);
        self.missed_files.insert(batch, misses);
        if misses != 2
            || listing.settings == 0
            || self.files.weight() > self.files.capacity() / 4 * 3
        {
            return None;
        }
        match first.checked_sub(1) {
            Some(before) => Some((dir, listing.entries(before).next()?.ok()?.name.into_bytes())),
            None => Some((dir, Bytes::new())),
        }
    }
}
