//! Background work: eviction, demotion, promotion, and health checks of the tiers.

use crate::{
    CachedFile, Store,
    store::MAX_EMPTY,
    tier::{Tier, device::Device},
};
use forebay_types::FileId;
use std::{collections::VecDeque, io, sync::Arc};

mod damage;
pub(crate) mod evict;
pub(crate) mod load;
mod reconcile;
mod relocate;
mod scrub;
pub(crate) mod signal;
mod verify;

impl Store {
    /// Runs one round: evicts down to the low watermark, demotes, promotes, and tests tiers that
    /// are out of service. Returns leased files that prevent reaching the low watermark; their
    /// holders should release them.
    ///
    /// Blocks on disks. Call it when [`Store::needs_maintenance`] is true, and every few seconds in
    /// any case, because only this notices a directory that vanished.
    pub fn maintain(&self) -> Vec<FileId> {
        let _one = self.maintenance.lock();
        self.signal.lower();
        // The fill that would have written them may be slow, or have failed.
        self.index().try_flush();
        self.record_descriptions();
        self.clean_up_released();
        self.probe();
        self.unsent.recount();
        self.drop_empty();
        for tier in &self.tiers {
            tier.device().drop_prepared();
        }
        let untrimmed = std::mem::take(&mut *self.untrimmed.lock());
        for file in untrimmed.into_iter().filter_map(|id| self.find(id)) {
            self.trim(&file);
        }
        let mut leased = Vec::new();
        self.evict_tenants(&mut leased);
        // Slowest first, because demotion from a faster tier needs space there.
        for n in (0..self.tiers.len()).rev() {
            if !self.tiers[n].is_faulty() {
                self.evict_tier(n, &mut leased);
            }
        }
        self.evict_for_memory(&mut leased);
        self.promote();
        leased
    }

    /// Drops files that were freed while leased, and files found missing.
    fn clean_up_released(&self) {
        let mut retired = Vec::new();
        let freed = std::mem::take(&mut *self.released.lock());
        for file in freed {
            let mut state = file.state.lock();
            // If it was leased again, it comes back here after that. If it was pinned since, it stays.
            if state.free_on_release && state.leases == 0 && !state.busy {
                retired.extend(state.retire(&file));
            }
        }
        for tier in &self.tiers {
            for id in tier.take_lost() {
                retired.extend(self.find(id).and_then(|file| file.retire()));
            }
        }
        self.clean_up(&retired);
    }

    /// Takes tiers out of service whose directory is gone, and back into service when they work
    /// again.
    fn probe(&self) {
        for tier in &self.tiers {
            if !tier.is_faulty() {
                match tier.check() {
                    Ok(()) => continue,
                    Err(error) => tier.mark_faulty(&error),
                }
            }
            match tier.device().reopen() {
                Err(error) => tier.mark_faulty(&error),
                Ok(device) => self.take_back(tier, device),
            }
        }
    }

    fn take_back(&self, tier: &Arc<Tier>, device: Device) {
        tier.replace_device(device);
        self.distrust(tier);
        match (0..=u8::MAX).try_for_each(|shard| self.reconcile(tier, shard)) {
            Ok(()) => tier.mark_healthy(),
            Err(error) => {
                tier.mark_faulty(&io::Error::other(forebay_types::error::chain(&error)));
            }
        }
    }

    /// Drops the oldest files without pages if there are too many.
    fn drop_empty(&self) {
        let noted = {
            let mut empty_files = self.empty_files.lock();
            if empty_files.len() <= MAX_EMPTY {
                return;
            }
            std::mem::take(&mut *empty_files)
        };
        // Nearly all of them have pages by now. If those stayed, each new file would cause a round.
        let noted = noted.into_iter().filter_map(|id| self.find(id));
        let empty: Vec<_> = noted
            .filter(|file| file.state.lock().pages.count() == 0)
            .collect();
        let mut surplus = empty.len().saturating_sub(MAX_EMPTY);
        let mut kept = VecDeque::new();
        let mut retired = Vec::new();
        for file in empty {
            let mut state = file.state.lock();
            if state.pages.count() > 0 || state.retired || state.pinned {
                continue;
            }
            if surplus > 0 && state.is_evictable() {
                retired.extend(state.retire(&file));
                surplus -= 1;
            } else {
                kept.push_back(file.id());
            }
        }
        {
            let mut empty_files = self.empty_files.lock();
            kept.append(&mut empty_files);
            *empty_files = kept;
        }
        self.clean_up(&retired);
    }

    /// Frees the blocks of all absent bytes. Returns `false` if the file is open or the file system
    /// does not support holes.
    fn trim(&self, file: &Arc<CachedFile>) -> bool {
        let id = file.id();
        let (tier, absent) = {
            let mut state = file.state.lock();
            if state.leases > 0 || state.busy || !state.serves() || !state.created {
                return false;
            }
            // Until the holes are punched, a new writer could lose its bytes.
            state.busy = true;
            let absent = state.pages.absent(0..file.size(), file.size());
            (Arc::clone(&state.tier), absent)
        };
        let trimmed = tier.device().claim(id).and_then(|claimed| {
            let Some(claimed) = claimed else {
                return Ok(false);
            };
            let mut runs = absent.into_iter();
            runs.try_for_each(|run| claimed.punch(run)).map(|()| true)
        });
        let trimmed = trimmed.unwrap_or_else(|error| {
            tracing::debug!(file = %id, %error, "cannot punch a hole");
            false
        });
        // Only after releasing the claim: a thread that is blocked opening the file holds the lock.
        file.state.lock().untrimmed = !trimmed;
        self.no_longer_busy(file);
        trimmed
    }

    /// Allows writers again.
    fn no_longer_busy(&self, file: &Arc<CachedFile>) {
        let mut state = file.state.lock();
        state.busy = false;
        if state.free_on_release && state.leases == 0 {
            self.released.lock().push(Arc::clone(file));
            self.signal.raise();
        }
    }
}
