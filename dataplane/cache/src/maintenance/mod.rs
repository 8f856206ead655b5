//! Background work: eviction, demotion, promotion, and health checks of the tiers.

use crate::{
    CachedFile, Store,
    file::{RetiredFile, pages::PageSet},
    index::Index,
    store::MAX_EMPTY,
    tier::{
        Tier,
        device::{self, Device},
        watermark::Usage,
    },
};
use forebay_kv::Batch;
use forebay_types::{FileId, PageIndex, page};
use std::{
    collections::VecDeque,
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
};

mod damage;
mod recover;
pub(crate) mod signal;
mod verify;

/// Leased files that one round returns at most.
const MAX_LEASED: usize = 1024;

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
        self.clean_up_released();
        self.probe();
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
                self.evict(n, &mut leased);
            }
        }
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
        match self.reconcile(tier) {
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
        let (mut kept, mut retired) = (VecDeque::new(), Vec::new());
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

    fn usages(&self) -> Vec<Usage> {
        self.tiers.iter().map(|tier| tier.usage()).collect()
    }

    /// Brings a tier below its low watermark if it is above the high one, or makes room for a
    /// failed reservation.
    fn evict(&self, n: usize, leased: &mut Vec<FileId>) {
        let tier = &self.tiers[n];
        tier.update_removed();
        tier.refresh_limit();
        let wanted = tier.take_wanted();
        // A policy may have to visit all files several times before it finds one that is not in
        // use.
        let rounds = 8 + tier.policy.lock().len() / 100;
        for _ in 0..rounds {
            let need = self.watermarks.excess(tier.usage(), wanted);
            if need == 0 {
                return;
            }
            let victims = tier
                .policy
                .lock()
                .victims(need, &mut |id| self.is_evictable(id, leased));
            let (mut freed, mut in_use) = (0, false);
            let mut retired = Vec::new();
            for id in victims.files {
                if freed >= need {
                    // Enough was freed before this victim's turn.
                    self.keep(tier, id);
                } else if tier.is_read(id) {
                    // Still open after its lease ended with the worker or the FUSE host. Deleting
                    // the file would not free its blocks.
                    self.keep(tier, id);
                    in_use = true;
                } else {
                    freed += self.demote_or_evict(n, id, need - freed, &mut retired);
                }
            }
            self.clean_up(&retired);
            if freed == 0 && !victims.more && !in_use {
                return;
            }
        }
    }

    /// Whether a file may be evicted. Leased files are added to `leased`.
    pub(crate) fn is_evictable(&self, id: FileId, leased: &mut Vec<FileId>) -> bool {
        let Some(file) = self.find(id) else {
            return true;
        };
        let state = file.state.lock();
        if state.leases > 0 && !state.retired && leased.len() < MAX_LEASED && !leased.contains(&id)
        {
            leased.push(id);
        }
        state.retired || state.is_evictable()
    }

    /// Returns a victim to its policy.
    fn keep(&self, tier: &Arc<Tier>, id: FileId) {
        let Some(file) = self.find(id) else { return };
        let weight = {
            let state = file.state.lock();
            if state.retired || state.pinned || !Arc::ptr_eq(&state.tier, tier) {
                return;
            }
            state.pages.bytes(file.size())
        };
        if weight > 0 {
            tier.policy.lock().weigh(id, weight);
        }
    }

    /// Demotes or evicts a victim, possibly only a part of it. Returns the bytes freed.
    fn demote_or_evict(
        &self,
        n: usize,
        id: FileId,
        need: u64,
        retired: &mut Vec<RetiredFile>,
    ) -> u64 {
        let tier = &self.tiers[n];
        let Some(file) = self.find(id) else { return 0 };
        let bytes = file.cached_bytes();
        if let Some(to) = self.watermarks.demotion(&self.usages(), n, bytes)
            && self.relocate(&file, tier, &self.tiers[to])
        {
            self.counters.demoted_files.fetch_add(1, Relaxed);
            return bytes;
        }
        self.evict_file(&file, tier, need, retired)
    }

    /// Evicts a file, or only its last `need` bytes. Returns the bytes freed.
    pub(crate) fn evict_file(
        &self,
        file: &Arc<CachedFile>,
        tier: &Arc<Tier>,
        need: u64,
        retired: &mut Vec<RetiredFile>,
    ) -> u64 {
        let (id, bytes) = (file.id(), file.cached_bytes());
        if need < bytes
            && let Some(cut) = self.truncate(file, tier, need)
        {
            return cut;
        }
        let evicted = {
            let mut state = file.state.lock();
            let goes = state.is_evictable() && Arc::ptr_eq(&state.tier, tier);
            if goes { state.retire(file) } else { None }
        };
        let Some(evicted) = evicted else {
            self.keep(tier, id);
            return 0;
        };
        let pages = u64::from(evicted.pages.count());
        self.counters.evicted_pages.fetch_add(pages, Relaxed);
        retired.push(evicted);
        bytes
    }

    /// Evicts pages from the end of a file until `need` bytes are free. `None`: evict the whole
    /// file instead.
    fn truncate(&self, file: &Arc<CachedFile>, tier: &Arc<Tier>, need: u64) -> Option<u64> {
        let (id, size) = (file.id(), file.size());
        let pages = {
            let mut state = file.state.lock();
            if !state.is_evictable() || !Arc::ptr_eq(&state.tier, tier) {
                return None;
            }
            let pages = tail(&state.pages, size, need);
            if pages.len() as u32 == state.pages.count() {
                return None;
            }
            for page in &pages {
                state.drop_page(file, *page);
            }
            state.untrimmed = true;
            // Until the rows are deleted, a new writer could lose the rows of its pages.
            state.busy = true;
            pages
        };
        let mut batch = Batch::default();
        for page in &pages {
            Index::delete_page(&mut batch, id, *page);
        }
        if let Err(error) = self.index().write(&batch) {
            tracing::warn!(file = %id, %error, "rows of evicted pages remain in the page index");
        }
        let freed = pages.iter().map(|page| page::page_len(size, *page)).sum();
        self.counters
            .evicted_pages
            .fetch_add(pages.len() as u64, Relaxed);
        let rest = self.no_longer_busy(file);
        if !self.trim(file) {
            return None;
        }
        tier.policy.lock().spare(id, rest);
        Some(freed)
    }

    /// Frees the blocks of all absent pages. Returns `false` if the file is open or the file system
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
            let all = 0..state.pages.pages();
            (Arc::clone(&state.tier), state.pages.missing(all))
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

    /// Allows writers again. Returns the bytes of cached pages.
    fn no_longer_busy(&self, file: &Arc<CachedFile>) -> u64 {
        let mut state = file.state.lock();
        state.busy = false;
        if state.free_on_release && state.leases == 0 {
            self.released.lock().push(Arc::clone(file));
            self.signal.raise();
        }
        state.pages.bytes(file.size())
    }

    /// Moves a file to another tier: copy it, write its row, switch over, delete the old one. A new
    /// lease aborts this, because its holder may write to the old file.
    fn relocate(&self, file: &Arc<CachedFile>, from: &Arc<Tier>, to: &Arc<Tier>) -> bool {
        let (id, size) = (file.id(), file.size());
        let (pages, bytes) = {
            let mut state = file.state.lock();
            let bytes = state.pages.bytes(size);
            if !state.is_evictable()
                || state.free_on_release
                || !Arc::ptr_eq(&state.tier, from)
                || !to.reserve(bytes)
            {
                return false;
            }
            state.busy = true;
            (state.pages.clone(), bytes)
        };
        let copied = copy_pages(file, &pages, from, to);
        let moved = copied && {
            let mut state = file.state.lock();
            let mut batch = Batch::default();
            Index::put_file(&mut batch, id, file.row(to));
            let free_to_go =
                state.leases == 0 && !state.retired && !state.free_on_release && !state.pinned;
            if free_to_go && !to.is_faulty() && self.index().write(&batch).is_ok() {
                from.pages_removed(bytes, true);
                to.page_added(bytes, true);
                state.tier = Arc::clone(to);
                state.disk = std::sync::Weak::new();
                state.uses = 0;
                true
            } else {
                false
            }
        };
        to.unreserve(bytes);
        let leftover = if moved { from } else { to };
        if let Err(error) = leftover.remove(id) {
            leftover.fail(error, 0);
        }
        if moved {
            from.policy.lock().remove(id);
            to.policy.lock().weigh(id, bytes);
        }
        self.no_longer_busy(file);
        moved
    }

    /// Moves frequently used files to faster tiers with free space.
    fn promote(&self) {
        let hot = std::mem::take(&mut *self.hot.lock());
        let mut candidates = Vec::new();
        for file in hot.into_iter().filter_map(|id| self.find(id)) {
            let state = file.state.lock();
            let bytes = state.pages.bytes(file.size());
            let from = self
                .tiers
                .iter()
                .position(|tier| Arc::ptr_eq(tier, &state.tier));
            if let Some(from) = from
                && state.is_evictable()
                && state.serves()
                && bytes > 0
            {
                candidates.push((file.id(), from, bytes));
            }
        }
        for (id, to) in self.watermarks.promotions(&self.usages(), &candidates) {
            let Some(file) = self.find(id) else { continue };
            let from = Arc::clone(&file.state.lock().tier);
            // While the old copy is open, moving would free nothing.
            if !from.is_read(id) && self.relocate(&file, &from, &self.tiers[to]) {
                self.counters.promoted_files.fetch_add(1, Relaxed);
            }
        }
    }
}

/// Copies the cached pages of a file. Stops when the file is leased.
fn copy_pages(file: &CachedFile, pages: &PageSet, from: &Tier, to: &Tier) -> bool {
    let (id, size) = (file.id(), file.size());
    let source = match from.device().open_read(id) {
        Ok(source) => source,
        Err(error) => {
            from.fail_open(id, error);
            return false;
        }
    };
    let copied = to.create(id, size).and_then(|target| {
        for page in pages.iter() {
            if file.state.lock().leases > 0 {
                return Ok(false);
            }
            device::copy(&source, &target, page::bytes_of(page..page + 1, size))?;
        }
        Ok(true)
    });
    match copied {
        Ok(all) => all,
        Err(error) => {
            // Either tier may be the cause; the next use of each will show.
            tracing::warn!(file = %id, from = %from.dir.display(), to = %to.dir.display(), %error,
                "cached file could not be moved");
            false
        }
    }
}

/// The last pages that together have at least `need` bytes, last one first.
fn tail(pages: &PageSet, size: u64, need: u64) -> Vec<PageIndex> {
    let mut got = 0;
    pages
        .iter()
        .rev()
        .take_while(|page| {
            let more = got < need;
            got += page::page_len(size, *page);
            more
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use forebay_types::PAGE_SIZE;

    #[test]
    fn the_end_of_a_file_goes_first() {
        let mut pages = PageSet::new(6);
        for page in [0, 1, 3, 4, 5] {
            pages.insert(page, true);
        }
        let size = 5 * PAGE_SIZE + 10;
        assert_eq!(tail(&pages, size, 1), [5]);
        assert_eq!(tail(&pages, size, 11), [5, 4]);
        assert_eq!(tail(&pages, size, u64::MAX), [5, 4, 3, 1, 0]);
    }
}
