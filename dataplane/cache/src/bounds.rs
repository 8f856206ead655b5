//! What limits the cache beside the bytes of its tiers: memory, inodes, and the share of one file.

use crate::{
    Bound, CachedFile, Error, Store, TierStatus,
    maintenance::evict::Need,
    policy::order::{Class, Order},
    rules::{Description, Rank},
    tier::{
        Tier,
        admission::{self, SHARE},
    },
};
use forebay_types::{ByteSize, FileId, FileRef, MountId, caching::Prefetch};
use parking_lot::Mutex;
use std::sync::Arc;

impl Store {
    /// The bytes of memory that the files take.
    pub fn memory(&self) -> u64 {
        self.budget.used()
    }

    /// Fails if there is no memory for another file.
    pub(crate) fn admit_file(&self) -> Result<(), Error> {
        if self.memory_excess() > 0 {
            self.signal.raise();
        }
        if self.budget.is_spent() {
            Err(Error::NoMemory)
        } else {
            Ok(())
        }
    }

    fn memory_excess(&self) -> u64 {
        self.watermarks
            .surplus(self.budget.used(), self.budget.limit)
    }

    /// Evicts the same part of the files of each tier if they take too much memory.
    pub(crate) fn evict_for_memory(&self, leased: &mut Vec<FileId>) {
        self.table.pack(self.memory_excess() > 0);
        let part = self.memory_excess() as f64 / self.budget.used().max(1) as f64;
        for tier in &self.tiers {
            self.evict_files(tier, (tier.files() as f64 * part).ceil() as u64, leased);
        }
        // The policies have looked at others, too.
        if part > 0.0 {
            self.table.pack(true);
        }
    }

    pub(crate) fn evict_files(&self, tier: &Tier, count: u64, leased: &mut Vec<FileId>) {
        let average = (tier.occupied() / tier.files().max(1)).max(1);
        self.evict(&tier.order, Need::Files { count, average }, leased);
    }

    /// Whether a file may get `bytes` more. One that holds an eighth of its tier or quota takes only free room, unless somebody
    /// has asked for it, or the policy prefers it to others. Its pages cannot be evicted while it is open.
    pub fn may_grow(&self, file: &CachedFile, bytes: u64) -> bool {
        let state = file.state.lock();
        let held = state.pages.bytes(file.size());
        if held == 0
            || state.pinned
            || state.cause.is_requested()
            || state.description.rank == Rank::Replica
        {
            return true;
        }
        let tier = Arc::clone(&state.tier);
        let class = state.class();
        let is_wanted_whole = matches!(
            state.description.treatment.prefetch,
            Prefetch::Whole | Prefetch::AfterHeader
        );
        drop(state);
        let fits = |taken: u64, limit: u64, order: &Mutex<Order>| {
            held < limit / SHARE
                || is_wanted_whole && file.size() <= limit / 2
                || self.watermarks.is_low(taken + bytes, limit)
                || order.lock().may_displace(file.id(), class)
        };
        let usage = tier.usage();
        fits(usage.taken, usage.limit, &tier.order)
            && self
                .tenants_of(&file.share())
                .iter()
                .all(|tenant| fits(tenant.taken(&self.accounts), tenant.limit(), &tenant.order))
    }

    /// Whether to copy a file of another worker for a reader: if there is room, a rule wants it, or the policy would keep it.
    /// Otherwise this counts the use.
    pub fn admit_copy(&self, reference: &FileRef) -> bool {
        let id = reference.id;
        let size = reference.size();
        let Some(tier) = admission::choose(&self.capacities(self.media(reference.mount)), size)
            .map(|at| &self.tiers[at])
        else {
            return true;
        };
        let usage = tier.usage();
        let tenants = self.tenants_of(&self.share_of(reference));

        let order = match tenants
            .iter()
            .find(|tenant| !self.is_spare(size, tenant.taken(&self.accounts), tenant.limit()))
        {
            Some(tenant) => &tenant.order,
            None if !self.has_spare_room(reference.mount, size) => &tier.order,
            None => return true,
        };
        let Description {
            treatment, rank, ..
        } = self.assess(reference);
        self.contains(id)
            || rank == Rank::Replica
            || !treatment.is_admitted
            || treatment.prefetch != Prefetch::Auto && size <= usage.limit / 2
            || rank == Rank::Optional
                && order.lock().admit_copy(id, Class::Kept(treatment.priority))
    }

    /// Whether a tier can take a file, or the share of a large one, and stay below its low watermark.
    pub fn has_spare_room(&self, mount: MountId, size: u64) -> bool {
        self.usable(mount)
            .map(|tier| tier.usage())
            .any(|it| self.is_spare(size, it.taken, it.limit))
    }

    /// Whether the tier and the quotas of a file can take all that it lacks, and stay below their low watermarks.
    pub fn has_room_to_complete(&self, file: &CachedFile) -> bool {
        let missing = file.size().saturating_sub(file.cached_bytes());
        let fits = |taken: u64, limit| self.watermarks.is_low(taken.saturating_add(missing), limit);
        let tier = Arc::clone(&file.state.lock().tier);
        let usage = tier.usage();
        fits(usage.taken, usage.limit)
            && self
                .tenants_of(&file.share())
                .iter()
                .all(|tenant| fits(tenant.taken(&self.accounts), tenant.limit()))
    }

    fn is_spare(&self, size: u64, taken: u64, limit: u64) -> bool {
        self.watermarks
            .is_low(taken.saturating_add(size.min(limit / SHARE)), limit)
    }

    /// The tiers, fastest first.
    pub fn tiers(&self) -> Vec<TierStatus> {
        self.tiers
            .iter()
            .map(|tier| TierStatus {
                bound: self.bound_of(tier),
                ..tier.status()
            })
            .collect()
    }

    /// See [`TierStatus::bound`]. The figures are rough, so that the text seldom changes.
    fn bound_of(&self, tier: &Tier) -> Option<Bound> {
        let is_reached = |taken: u64, limit| !self.watermarks.is_low(taken + taken / 8, limit);
        let usage = tier.usage();
        if tier.files() == 0 {
            return None;
        }
        if is_reached(usage.taken, usage.limit) {
            return (tier.used() < tier.occupied() / 2).then(|| Bound {
                cause: "it is full, because each file takes a block of 4 KiB",
                remedy: "raise its quota, or pack tiny files into larger ones".to_owned(),
            });
        }
        if is_reached(tier.files(), tier.max_files()) {
            return Some(Bound {
                cause: "the inodes of its disk limit the files",
                remedy: "format it with more, or as XFS".to_owned(),
            });
        }
        is_reached(self.budget.used(), self.budget.limit).then(|| self.bound_by_memory())
    }

    fn bound_by_memory(&self) -> Bound {
        let room: u64 = self.tiers.iter().map(|tier| tier.usage().limit).sum();
        let occupied: u64 = self.tiers.iter().map(|tier| tier.occupied()).sum();
        let spent = self.budget.used() as f64 / self.budget.limit as f64;
        let times = (spent * room as f64 / (occupied + 1) as f64).ceil() as u64;
        let times = times
            .max(2)
            .next_multiple_of(1 << times.max(4).ilog2().saturating_sub(2));
        let budget = ByteSize(self.budget.limit.saturating_mul(times));
        Bound {
            cause: "memory limits the files",
            remedy: format!(
                "give the worker {times} times as much to fill its tiers (a budget of {budget})"
            ),
        }
    }
}
