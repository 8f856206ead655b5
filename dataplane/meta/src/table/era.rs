//! Eras. An era starts when a cluster is founded or restored. Workers, clients and kernels may then hold
//! ids that the tables know nothing of, so the counters move to ranges that no earlier era has used.

use super::{counters::Counters, schema};
use crate::error::Result;
use forebay_kv::Read;
use forebay_types::{Ino, MountId};
use serde::{Deserialize, Serialize};

/// 2026-01-01, in nanoseconds since the Unix epoch.
const ORIGIN_NS: i64 = 1_767_225_600_000_000_000;
/// The clock advances by two million ids a second, which is more than a cluster can use. Ids stay below 2^52 until 2097.
const NS_PER_ID: u64 = 500;
/// More ids than a cluster uses between a backup and its loss.
const GAP: u64 = 1 << 40;
/// More mounts than an era ever has.
const MOUNTS: u32 = 1 << 22;

/// The present era.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Era {
    /// Inodes and sessions of earlier eras have lower numbers.
    pub first_ino: Ino,
    pub(crate) first_mount: u32,
    /// The mounts of the backup.
    inherited: Vec<MountId>,
    /// A person has given up what workers keep from earlier eras.
    pub is_released: bool,
    /// `None`: the cluster is new.
    pub(crate) loss: Option<Loss>,
}

/// The loss of the masters' state with which an era has started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// When the masters went on, in nanoseconds since the Unix epoch.
    pub at_ns: i64,
    /// The time of the last change that they kept.
    pub kept_until_ns: i64,
    /// What they went on from, for people. `None`: nothing.
    pub source: Option<String>,
    /// Lower inodes may be unknown although nobody has removed them.
    pub first_ino: Ino,
}

impl Era {
    /// The era that follows a state with these counters and mounts. `chance` is random.
    pub(crate) fn after(
        counters: &Counters,
        inherited: Vec<MountId>,
        now_ns: i64,
        chance: u64,
    ) -> Era {
        let used = counters.next_ino.max(counters.next_session);
        let by_clock = u64::try_from(now_ns.saturating_sub(ORIGIN_NS)).unwrap_or(0) / NS_PER_ID;
        let is_clock_right = now_ns >= counters.now_ns && by_clock > used;
        let by_chance = used + GAP + (chance >> 20);
        // Mount ids are too short for a clock, and need no order.
        let candidates =
            (0..u32::MAX / MOUNTS).map(|step| (chance as u32).wrapping_add(step * MOUNTS));
        let mut candidates = candidates.filter(|first| (MOUNTS..u32::MAX - MOUNTS).contains(first));
        let first_mount = candidates.find(|first| {
            let mut taken = inherited.iter().map(|id| id.0).chain([counters.next_mount]);
            taken.all(|id| id.abs_diff(*first) >= MOUNTS)
        });
        Era {
            first_ino: Ino(if is_clock_right { by_clock } else { by_chance }),
            first_mount: first_mount.unwrap_or(counters.next_mount),
            inherited,
            is_released: false,
            loss: None,
        }
    }

    /// `None` in a cluster that a release before 0.4 has founded, until it is restored.
    pub(crate) fn load(reader: &dyn Read) -> Result<Option<Era>> {
        let row = reader.get(&schema::era())?;
        row.map(|row| schema::decode(&row, "era")).transpose()
    }

    /// Whether files of a mount may have lost their names with the masters' state, so that their contents must stay.
    pub fn may_lack_names(&self, mount: MountId) -> bool {
        !self.is_released && mount.0.wrapping_sub(self.first_mount) >= MOUNTS
    }

    /// Whether a mount that the tables lack was lost with the masters' state, and not unmounted.
    pub fn has_lost(&self, mount: MountId) -> bool {
        self.may_lack_names(mount) && !self.inherited.contains(&mount)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000_000;
    const NOW: i64 = ORIGIN_NS + 365 * 86_400 * SECOND;

    fn after(now_ns: i64, chance: u64) -> Era {
        let backup = Counters {
            now_ns: NOW,
            next_ino: 1000,
            next_mount: 7 * MOUNTS,
            ..Counters::first()
        };
        Era::after(
            &backup,
            vec![MountId(1), MountId(5 * MOUNTS)],
            now_ns,
            chance,
        )
    }

    #[test]
    fn a_second_restore_starts_beyond_what_the_first_can_have_used() {
        let [first, second] = [NOW, NOW + SECOND].map(|now| after(now, 0).first_ino.0);
        assert!(first > 1000 + GAP && second >= first + 2_000_000);
        assert!(
            after(i64::MAX, 0).first_ino.0 < 1 << 56,
            "the limit of FUSE hosts"
        );
    }

    #[test]
    fn chance_stands_in_for_a_clock_that_is_behind_the_backup() {
        for now in [0, ORIGIN_NS + 1_000_000, NOW - SECOND] {
            let [first, second] = [0, 1 << 60].map(|chance| after(now, chance).first_ino.0);
            assert!(first >= 1000 + GAP && second >= first + GAP);
        }
    }

    #[test]
    fn new_mounts_keep_clear_of_known_ones() {
        for (chance, first) in [
            (0, 2 * MOUNTS),
            (u32::MAX, 2 * MOUNTS - 1),
            (5 * MOUNTS - 1, 9 * MOUNTS - 1),
        ] {
            assert_eq!(after(NOW, chance.into()).first_mount, first);
        }
    }

    #[test]
    fn only_mounts_of_earlier_eras_are_spared_until_they_are_released() {
        let mut era = after(NOW, 0);
        let mounts = [1, 2, era.first_mount].map(MountId);
        let judge = |era: &Era| mounts.map(|id| (era.may_lack_names(id), era.has_lost(id)));
        assert_eq!(judge(&era), [(true, false), (true, true), (false, false)]);
        era.is_released = true;
        assert_eq!(judge(&era), [(false, false); 3]);
    }
}
