//! Chooses the tier for a new file. Pure.

use forebay_types::Medium;
use std::cmp::Reverse;

/// The capacity of a tier, as far as admission needs it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Capacity {
    pub(crate) medium: Medium,
    /// The bytes that the tier may hold now: its quota, or less while the disk has less space.
    pub(crate) limit: u64,
    /// Bytes that it can take without evicting.
    pub(crate) free: u64,
    /// Whether the tier is in service.
    pub(crate) healthy: bool,
}

/// A file larger than one part in this many of a tier goes to a slower one, because it would evict
/// too much.
pub(crate) const SHARE: u64 = 8;

/// Whether a file of `size` bytes is small enough for the tier.
pub(crate) fn fits(tier: Capacity, size: u64) -> bool {
    tier.healthy && size <= tier.limit / SHARE
}

/// The tier for a new file of `size` bytes: the fastest with enough free space; else the fastest
/// that the file fits; else the largest, which will hold a part of it. `None` if no tier is in
/// service. Among tiers of one medium, the one with the most free space.
pub(crate) fn choose(tiers: &[Capacity], size: u64) -> Option<usize> {
    let fastest = |able: &dyn Fn(&Capacity) -> bool| {
        tiers
            .iter()
            .enumerate()
            .filter(|(_, tier)| able(tier))
            .min_by_key(|(_, tier)| (tier.medium, Reverse(tier.free)))
            .map(|(n, _)| n)
    };
    fastest(&|tier| fits(*tier, size) && tier.free >= size)
        .or_else(|| fastest(&|tier| fits(*tier, size)))
        .or_else(|| {
            tiers
                .iter()
                .enumerate()
                .filter(|(_, tier)| tier.healthy)
                .max_by_key(|(_, tier)| (tier.limit, tier.medium))
                .map(|(n, _)| n)
        })
}

/// Another tier for a file for which `from` has no room after all: the fastest that can take
/// `bytes` and is no faster than `from`.
pub(crate) fn elsewhere(tiers: &[Capacity], from: usize, bytes: u64) -> Option<usize> {
    tiers
        .iter()
        .enumerate()
        .filter(|(n, tier)| {
            *n != from && tier.healthy && tier.medium >= tiers[from].medium && tier.free >= bytes
        })
        .min_by_key(|(_, tier)| (tier.medium, Reverse(tier.free)))
        .map(|(n, _)| n)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tier(medium: Medium, limit: u64, free: u64) -> Capacity {
        Capacity {
            medium,
            limit,
            free,
            healthy: true,
        }
    }

    #[test]
    fn the_fastest_tier_with_room_takes_a_small_file() {
        let tiers = [
            tier(Medium::Mem, 800, 100),
            tier(Medium::Ssd, 8000, 8000),
            tier(Medium::Hdd, 80_000, 80_000),
        ];
        assert_eq!(choose(&tiers, 100), Some(0));
        assert_eq!(choose(&tiers, 101), Some(1), "over an eighth of MEM");
        assert_eq!(choose(&tiers, 1001), Some(2));
        assert_eq!(choose(&tiers, 1_000_000), Some(2), "a part of it");
    }

    #[test]
    fn a_full_tier_is_passed_over_unless_all_are_full() {
        let full = [tier(Medium::Mem, 800, 5), tier(Medium::Ssd, 8000, 50)];
        assert_eq!(choose(&full, 10), Some(1));
        assert_eq!(choose(&full, 60), Some(0), "eviction will make room");
        assert_eq!(elsewhere(&full, 0, 50), Some(1));
        assert_eq!(elsewhere(&full, 0, 51), None);
        assert_eq!(elsewhere(&full, 1, 1), None, "never faster");
    }

    #[test]
    fn a_faulty_tier_takes_nothing() {
        let mut tiers = [tier(Medium::Mem, 800, 800), tier(Medium::Ssd, 8000, 8000)];
        tiers[0].healthy = false;
        assert_eq!(choose(&tiers, 1), Some(1));
        tiers[1].healthy = false;
        assert_eq!(choose(&tiers, 1), None);
        assert_eq!(elsewhere(&tiers, 0, 1), None);
    }

    #[test]
    fn disks_of_one_medium_share_the_load() {
        let tiers = [tier(Medium::Ssd, 8000, 100), tier(Medium::Ssd, 8000, 200)];
        assert_eq!(choose(&tiers, 10), Some(1));
    }
}
