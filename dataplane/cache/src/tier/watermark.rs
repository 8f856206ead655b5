//! Decides how many bytes to evict and which files move between tiers. Pure.

use crate::tier::admission::{self, Capacity};
use forebay_types::{FileId, Medium};

/// Uses after which a file on a slower tier becomes a candidate for a faster one.
pub(crate) const PROMOTE_USES: u16 = 3;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Usage {
    pub(crate) medium: Medium,
    /// The bytes that the tier may hold now.
    pub(crate) limit: u64,
    /// Bytes held and bytes reserved for writers.
    pub(crate) taken: u64,
    /// Whether the tier is in service.
    pub(crate) healthy: bool,
}

/// The watermarks, as fractions of a tier's limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Watermarks {
    pub(crate) high: f64,
    pub(crate) low: f64,
}

fn part(limit: u64, fraction: f64) -> u64 {
    (limit as f64 * fraction) as u64
}

impl Watermarks {
    pub(crate) fn is_low(self, taken: u64, limit: u64) -> bool {
        taken <= part(limit, self.low)
    }

    /// What is beyond the low watermark, once the high one is exceeded.
    pub(crate) fn surplus(self, taken: u64, limit: u64) -> u64 {
        if taken > part(limit, self.high) {
            taken - part(limit, self.low)
        } else {
            0
        }
    }

    /// Whether eviction is due.
    pub(crate) fn is_high(self, usage: Usage) -> bool {
        usage.taken > part(usage.limit, self.high)
    }

    /// The bytes to evict: down to the low watermark if the high one is exceeded, and enough for a
    /// failed reservation of `wanted` bytes, but at most half of the tier for that.
    pub(crate) fn excess(self, usage: Usage, wanted: u64) -> u64 {
        let wanted = wanted.min(usage.limit / 2);
        let mut target = u64::MAX;
        if self.is_high(usage) {
            target = part(usage.limit, self.low);
        }
        if wanted > usage.limit.saturating_sub(usage.taken) {
            target =
                target.min(part(usage.limit, self.low).min(usage.limit.saturating_sub(wanted)));
        }
        usage.taken.saturating_sub(target)
    }

    /// The slower tier that can take a victim of `bytes` without evicting.
    pub(crate) fn demotion(self, tiers: &[Usage], from: usize, bytes: u64) -> Option<usize> {
        tiers
            .iter()
            .enumerate()
            .filter(|(_, tier)| {
                tier.healthy
                    && tier.medium > tiers[from].medium
                    && tier.taken + bytes <= part(tier.limit, self.high)
            })
            .min_by_key(|(_, tier)| (tier.medium, tier.taken))
            .map(|(n, _)| n)
    }

    /// Chooses the candidates (file, its tier, its bytes) that move to a faster tier, in order, as
    /// long as the target stays below its low watermark.
    pub(crate) fn promotions(
        self,
        tiers: &[Usage],
        candidates: &[(FileId, usize, u64)],
    ) -> Vec<(FileId, usize)> {
        let mut tiers = tiers.to_vec();
        let mut plan = Vec::new();
        for (id, from, bytes) in candidates {
            let from_medium = tiers[*from].medium;
            let to = tiers
                .iter()
                .enumerate()
                .filter(|(_, tier)| {
                    tier.medium < from_medium
                        && admission::fits(
                            Capacity {
                                medium: tier.medium,
                                limit: tier.limit,
                                free: 0,
                                healthy: tier.healthy,
                            },
                            *bytes,
                        )
                        && tier.taken + bytes <= part(tier.limit, self.low)
                })
                .min_by_key(|(_, tier)| (tier.medium, tier.taken))
                .map(|(n, _)| n);
            if let Some(to) = to {
                tiers[to].taken += bytes;
                plan.push((*id, to));
            }
        }
        plan
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::tests::id;

    const WATERMARKS: Watermarks = Watermarks {
        high: 0.9,
        low: 0.8,
    };

    fn usage(medium: Medium, limit: u64, taken: u64) -> Usage {
        Usage {
            medium,
            limit,
            taken,
            healthy: true,
        }
    }

    #[test]
    fn eviction_goes_from_the_high_to_the_low_watermark() {
        assert_eq!(WATERMARKS.excess(usage(Medium::Ssd, 1000, 900), 0), 0);
        assert_eq!(WATERMARKS.excess(usage(Medium::Ssd, 1000, 901), 0), 101);
        assert_eq!(WATERMARKS.excess(usage(Medium::Ssd, 0, 10), 0), 10);
    }

    #[test]
    fn a_writer_that_found_no_room_gets_it_below_the_high_watermark_too() {
        assert_eq!(WATERMARKS.excess(usage(Medium::Ssd, 1000, 850), 150), 0);
        assert_eq!(WATERMARKS.excess(usage(Medium::Ssd, 1000, 850), 151), 50);
        assert_eq!(WATERMARKS.excess(usage(Medium::Ssd, 1000, 850), 500), 350);
        assert_eq!(WATERMARKS.excess(usage(Medium::Ssd, 1000, 850), 5000), 350);
    }

    #[test]
    fn victims_go_to_the_next_tier_that_has_room() {
        let tiers = [
            usage(Medium::Mem, 100, 95),
            usage(Medium::Ssd, 1000, 880),
            usage(Medium::Hdd, 10_000, 0),
        ];
        assert_eq!(WATERMARKS.demotion(&tiers, 0, 20), Some(1));
        assert_eq!(WATERMARKS.demotion(&tiers, 0, 21), Some(2));
        assert_eq!(WATERMARKS.demotion(&tiers, 2, 1), None);
        let mut broken = tiers;
        broken[1].healthy = false;
        assert_eq!(WATERMARKS.demotion(&broken, 0, 20), Some(2));
    }

    #[test]
    fn promotions_stop_at_the_low_watermark() {
        let tiers = [usage(Medium::Mem, 100, 60), usage(Medium::Ssd, 1000, 500)];
        let candidates = [(id(1), 1, 12), (id(2), 1, 12), (id(3), 1, 8), (id(4), 0, 1)];
        assert_eq!(
            WATERMARKS.promotions(&tiers, &candidates),
            [(id(1), 0), (id(3), 0)]
        );
        assert!(
            WATERMARKS.promotions(&tiers, &[(id(1), 1, 13)]).is_empty(),
            "larger than its share of the tier"
        );
    }
}
