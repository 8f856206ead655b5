//! The usage of a mount: what the metadata knows, and what workers report. Pure.

use forebay_client::WorkerInfo;
use forebay_meta::Usage;
use forebay_proto::v1;
use forebay_types::{MountId, WorkerId, claims::Claim};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    iter::once,
};

/// The workers that are listed: those that cache most of the mount.
const HOLDERS: usize = 10;

/// The report of one worker for some mounts.
pub(crate) struct WorkerUsage {
    pub(crate) info: WorkerInfo,
    pub(crate) tiers: Vec<v1::Tier>,
    pub(crate) traffic: v1::Traffic,
    pub(crate) cached_bytes: u64,
    pub(crate) at_cache_limit: bool,
}

/// A whole mount, or one of its claims.
pub(crate) type Part = (MountId, Option<Claim>);

/// The counters of a mount, and those of each claim in it.
pub(super) fn parts(
    counters: &v1::MountCounters,
) -> impl Iterator<Item = (Part, &v1::MountCounters)> {
    let mount = MountId(counters.mount);
    let claims = counters.claims.iter();
    let claims =
        claims.map(move |(claim, of_claim)| ((mount, Some(claim.as_str().into())), of_claim));
    once(((mount, None), counters)).chain(claims)
}

/// What heartbeats have added to the counters of mounts, until it is taken.
#[derive(Default)]
pub(super) struct Growth {
    pub(super) traffic: BTreeMap<Part, v1::Traffic>,
    /// The mounts whose stores have failed a read.
    pub(super) failing: BTreeSet<MountId>,
}

impl Growth {
    /// Adds what has happened between two reports of a worker, which are ordered by mount.
    pub(super) fn add(&mut self, before: &[v1::MountCounters], now: &[v1::MountCounters]) {
        for counters in now {
            let at = before.binary_search_by_key(&counters.mount, |old| old.mount);
            let old = at.ok().map(|at| &before[at]);
            if counters.failed_reads > old.map_or(0, |old| old.failed_reads) {
                self.failing.insert(MountId(counters.mount));
            }
            for (part, new) in parts(counters) {
                let old = match &part.1 {
                    Some(claim) => old.and_then(|old| old.claims.get(&**claim)),
                    None => old,
                };
                let old = old.and_then(|old| old.traffic).unwrap_or_default();
                if let Some(new) = new.traffic.filter(|new| *new != old) {
                    *self.traffic.entry(part).or_default() += new.since(&old);
                }
            }
        }
    }
}

/// The reports of the live workers for a [`Part`], added up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReportedUsage {
    pub(crate) cached: u64,
    home: u64,
    /// The most bytes of current files that a worker has.
    most: u64,
    /// The most that its tenant has cached and pinned on a worker.
    pub(crate) tenant_cached: u64,
    pub(crate) tenant_pinned: u64,
    opens: u64,
    opens_whole: u64,
    bytes_read: u64,
    bytes_missed: u64,
    at_cache_limit: bool,
    at_pin_limit: bool,
    dirty: Vec<v1::DirtyFiles>,
    /// The workers with the most cached bytes, the fullest first.
    holders: BTreeSet<(Reverse<u64>, WorkerId)>,
}

impl ReportedUsage {
    /// Adds the report of a worker.
    pub(crate) fn add(&mut self, worker: WorkerId, counters: &v1::MountCounters) {
        // The values come over the network: avoid overflows.
        let add = |sum: &mut u64, more: u64| *sum = sum.saturating_add(more);
        add(&mut self.cached, counters.cached_bytes);
        add(&mut self.home, counters.home_bytes);
        add(&mut self.opens, counters.opens);
        add(&mut self.opens_whole, counters.opens_whole);
        let traffic = counters.traffic.unwrap_or_default();
        add(&mut self.bytes_read, traffic.bytes_read);
        add(&mut self.bytes_missed, traffic.bytes_missed);
        self.at_cache_limit |= counters.at_cache_limit;
        self.at_pin_limit |= counters.at_pin_limit;
        self.dirty.extend_from_slice(&counters.dirty);
        self.most = self.most.max(
            counters
                .cached_bytes
                .saturating_sub(counters.outdated_bytes),
        );
        self.tenant_cached = self.tenant_cached.max(counters.tenant_cached_bytes);
        self.tenant_pinned = self.tenant_pinned.max(counters.tenant_pinned_bytes);
        if counters.cached_bytes > 0 {
            self.holders
                .insert((Reverse(counters.cached_bytes), worker));
            if self.holders.len() > HOLDERS {
                self.holders.pop_last();
            }
        }
    }

    /// Opened files, and how many of them were completely cached on their node.
    pub(crate) fn opens(&self) -> (u64, u64) {
        (self.opens, self.opens_whole)
    }

    /// Completes the reports with what the metadata knows.
    pub(crate) fn with_metadata(self, mount: MountId, usage: Usage) -> v1::MountUsage {
        // A worker never has a byte twice, and no two workers are the first home of a byte. Workers learn of
        // replaced files a moment later, so the sum can exceed the current size.
        let unique = self.home.max(self.most);
        let holder = |(Reverse(cached_bytes), worker): (Reverse<u64>, WorkerId)| v1::Holder {
            worker: worker.0,
            cached_bytes,
        };
        let holders = self.holders.into_iter().map(holder);
        v1::MountUsage {
            mount: mount.0,
            files: usage.files,
            bytes: usage.bytes,
            unlisted: usage.unlisted,
            last_sync_ns: usage.last_sync_ns,
            cached_bytes: self.cached,
            unique_bytes: unique.min(self.cached).min(usage.bytes),
            opens: self.opens,
            opens_whole: self.opens_whole,
            bytes_read: self.bytes_read,
            bytes_missed: self.bytes_missed,
            holders: holders.collect(),
            at_cache_limit: self.at_cache_limit,
            at_pin_limit: self.at_pin_limit,
            dirty: v1::DirtyFiles::total(self.dirty),
            ..v1::MountUsage::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reported(workers: &[(u64, u64)]) -> ReportedUsage {
        let mut reported = ReportedUsage::default();
        for (id, (cached_bytes, home_bytes)) in workers.iter().enumerate() {
            let counters = v1::MountCounters {
                cached_bytes: *cached_bytes,
                home_bytes: *home_bytes,
                opens: 3,
                opens_whole: 2,
                ..v1::MountCounters::default()
            };
            reported.add(WorkerId(id as u64), &counters);
        }
        reported
    }

    fn unique(workers: &[(u64, u64)], bytes: u64) -> u64 {
        let usage = Usage {
            bytes,
            ..Usage::default()
        };
        reported(workers)
            .with_metadata(MountId(7), usage)
            .unique_bytes
    }

    #[test]
    fn the_unique_part_is_never_more_than_there_is() {
        assert_eq!(unique(&[], 100), 0);
        assert_eq!(unique(&[(40, 40), (50, 30)], 100), 70, "homes");
        assert_eq!(unique(&[(40, 0), (50, 3)], 100), 50, "the fullest one");
        assert_eq!(unique(&[(80, 80), (80, 20)], 90), 90, "replaced since");
        assert_eq!(unique(&[(4, 40)], 90), 4, "in the midst of a change");
        assert_eq!(unique(&[(u64::MAX, u64::MAX); 2], 90), 90);
    }

    #[test]
    fn opens_are_summed() {
        let usage = reported(&[(1, 1), (2, 2)]).with_metadata(MountId(7), Usage::default());
        assert_eq!((usage.mount, usage.cached_bytes), (7, 3));
        assert_eq!((usage.opens, usage.opens_whole), (6, 4));
    }

    #[test]
    fn the_fullest_workers_are_listed() {
        let holders = |workers: &[(u64, u64)]| -> Vec<(u64, u64)> {
            let usage = reported(workers).with_metadata(MountId(7), Usage::default());
            let holders = usage.holders.iter();
            holders.map(|h| (h.worker, h.cached_bytes)).collect()
        };
        assert_eq!(holders(&[(0, 0)]), []);
        assert_eq!(holders(&[(5, 0), (0, 0), (7, 0)]), [(2, 7), (0, 5)]);
        let many: Vec<(u64, u64)> = (1..=12).map(|bytes| (bytes, 0)).collect();
        let most = holders(&many);
        assert_eq!((most.len(), most[0], most[9]), (10, (11, 12), (2, 3)));
        assert_eq!(holders(&[(4, 0); 12])[9], (9, 4), "the first of equals");
    }
}
