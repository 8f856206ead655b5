//! Takes victims from the eviction order of a tier or tenant, and frees their space.
//!
//! FUSE hosts keep the leases of files that were closed, to open them faster next time. So a victim with a reader is
//! probably not open: its lease is recalled, and its bytes count as freed for some rounds. Skipping it instead would
//! evict files that the policy wants to keep.

use crate::{
    CachedFile, Store,
    file::{Cause, FileState, RetiredFile},
    index::Index,
    policy::order::{Order, Readiness},
};
use forebay_kv::Batch;
use forebay_types::{FileId, PageIndex, page};
use parking_lot::Mutex;
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// Rounds after which a file whose lease was recalled counts as open.
pub(crate) const RECALL_PATIENCE: u8 = 16;
/// Rounds that pass over a file that was read ahead. By default, a fifth of the tier is fetched in that time.
pub(crate) const AHEAD_ROUNDS: u8 = 4;
/// Files in use that one round returns at most, beside those that it waits for.
const MAX_LEASED: usize = 1024;

/// What a round of eviction has to free.
#[derive(Clone, Copy)]
pub(crate) enum Need {
    /// Victims of the tier `from` may move to a slower one, and the last one may keep a part.
    Bytes { bytes: u64, from: Option<usize> },
    /// Whole files. Policies know only bytes, so each counts as one of the `average` size.
    Files { count: u64, average: u64 },
}

impl Store {
    /// Brings a tier below its low watermark if it is above the high one, or makes room for a
    /// failed reservation.
    pub(super) fn evict_tier(&self, n: usize, leased: &mut Vec<FileId>) {
        let tier = &self.tiers[n];
        tier.update_removed();
        tier.refresh_limit();
        let bytes = self.watermarks.excess(tier.usage(), tier.take_wanted());
        self.evict(
            &tier.order,
            Need::Bytes {
                bytes,
                from: Some(n),
            },
            leased,
        );
        self.evict_files(tier, tier.surplus_files(), leased);
    }

    /// Evicts files of an order. Adds those whose leases should be recalled to `leased`.
    pub(crate) fn evict(&self, order: &Mutex<Order>, goal: Need, leased: &mut Vec<FileId>) {
        let mut need = match goal {
            Need::Bytes { bytes, .. } => bytes,
            Need::Files { count, average } => count * average,
        };
        // They return to the order afterwards, or they would be chosen again at once.
        let mut spared = Vec::new();
        let mut awaited = Vec::new();
        // A policy may have to visit all files several times before it finds one that is not in use.
        let calls = 8 + order.lock().len() / 100;
        for _ in 0..calls {
            if need == 0 {
                break;
            }
            let victims = order
                .lock()
                .victims(need, &mut |id| self.readiness(id, leased));
            let mut retired = Vec::new();
            for file in victims.files.iter().filter_map(|id| self.find(*id)) {
                let freed = match condemn(&file, need) {
                    Verdict::Spared => {
                        spared.push(file);
                        continue;
                    }
                    Verdict::Open => {
                        self.enlist(&file);
                        continue;
                    }
                    Verdict::Awaited => {
                        awaited.push(file.id());
                        spared.push(Arc::clone(&file));
                        file.cached_bytes()
                    }
                    Verdict::Goes => match goal {
                        Need::Bytes { from, .. } => self.shed(&file, need, from, &mut spared),
                        Need::Files { .. } => None,
                    }
                    .unwrap_or_else(|| self.evict_whole(&file, &mut retired)),
                };
                need = need.saturating_sub(match goal {
                    Need::Files { average, .. } if freed > 0 => average,
                    _ => page::in_blocks(freed),
                });
            }
            self.clean_up(&retired);
            if victims.files.is_empty() && !victims.more {
                break;
            }
        }
        for file in spared.iter().rev() {
            self.enlist(file);
            let place = file.state.lock().place(file);
            if let Some(place) = place {
                order.lock().spare(file.id(), place);
            }
        }
        if !awaited.is_empty() {
            leased.append(&mut awaited);
            self.signal.raise();
        }
    }

    /// A file that is in use is added to `leased`, if it has a lease.
    fn readiness(&self, id: FileId, leased: &mut Vec<FileId>) -> Readiness {
        let Some(file) = self.table.get(id) else {
            return Readiness::Ready(0);
        };
        let mut state = file.state.lock();
        if let Cause::Ahead(rounds @ 1..) = state.cause {
            state.cause = Cause::Ahead(rounds - 1);
            return Readiness::Deferred;
        }
        if state.retired || state.is_evictable() || may_be_closed(&state) {
            return Readiness::Ready(page::in_blocks(state.pages.bytes(file.size())));
        }
        if state.leases > 0 && leased.len() < MAX_LEASED && !leased.contains(&id) {
            leased.push(id);
        }
        // Without a reader, it is being fetched, which ends soon.
        if state.readers == 0 && state.leases > 0 {
            return Readiness::Deferred;
        }
        Readiness::InUse
    }

    /// Demotes a victim, or evicts a part of it. Returns the bytes freed; `None`: all of it has to go.
    fn shed(
        &self,
        file: &Arc<CachedFile>,
        need: u64,
        from: Option<usize>,
        spared: &mut Vec<Arc<CachedFile>>,
    ) -> Option<u64> {
        let bytes = file.cached_bytes();
        if from.is_some_and(|n| self.demote(file, n)) {
            return Some(bytes);
        }
        let had_copies = file.state.lock().has_copies;
        let freed = self.truncate(file, need)?;
        if had_copies && !file.state.lock().has_copies {
            // What is left has its home here, and is judged anew.
            self.enlist(file);
        } else {
            spared.push(Arc::clone(file));
        }
        Some(freed)
    }

    /// Returns the bytes freed.
    fn evict_whole(&self, file: &Arc<CachedFile>, retired: &mut Vec<RetiredFile>) -> u64 {
        let evicted = {
            let mut state = file.state.lock();
            state.is_evictable().then(|| state.retire(file)).flatten()
        };
        let Some(evicted) = evicted else {
            self.enlist(file);
            return 0;
        };
        let pages = u64::from(evicted.pages.count());
        let bytes = evicted.bytes;
        self.counters.evicted_pages.fetch_add(pages, Relaxed);
        retired.push(evicted);
        bytes
    }

    /// Evicts the [`least_useful`] pages of a file. `None`: evict the whole file instead.
    fn truncate(&self, file: &Arc<CachedFile>, need: u64) -> Option<u64> {
        let id = file.id();
        let (pages, freed) = {
            let mut state = file.state.lock();
            if !state.is_evictable() {
                return None;
            }
            let pages = least_useful(file, &state, need);
            if pages.len() as u32 == state.pages.count() {
                return None;
            }
            let mut freed = 0;
            for page in &pages {
                freed += state.pages.bytes_in(*page, file.size());
                state.drop_page(file, *page);
            }
            state.count_copies(file);
            state.untrimmed = true;
            // Until the rows are deleted, a new writer could lose the rows of its pages.
            state.busy = true;
            (pages, freed)
        };
        let mut batch = Batch::default();
        for page in &pages {
            Index::delete_page(&mut batch, id, *page);
        }
        if let Err(error) = self.index().write(&batch) {
            tracing::warn!(file = %id, %error, "rows of evicted pages remain in the page index");
        }
        self.counters
            .evicted_pages
            .fetch_add(pages.len() as u64, Relaxed);
        self.no_longer_busy(file);
        self.trim(file).then_some(freed)
    }
}

/// What becomes of a victim.
enum Verdict {
    Goes,
    /// Its readers are asked to release it.
    Awaited,
    Open,
    /// Enough was freed before its turn.
    Spared,
}

fn condemn(file: &CachedFile, need: u64) -> Verdict {
    if need == 0 {
        return Verdict::Spared;
    }
    let (tier, has_leases) = {
        let mut state = file.state.lock();
        state.cause = Cause::Read;
        (Arc::clone(&state.tier), state.leases > 0)
    };
    // It may be open after its lease has ended with the worker or the FUSE host. Deleting it would not free its blocks.
    if !has_leases && !tier.is_read(file.id()) {
        return Verdict::Goes;
    }
    let mut state = file.state.lock();
    // The kernel closes a file a moment after its lease was returned.
    let is_closing = !has_leases && (1..RECALL_PATIENCE).contains(&state.recalls);
    if is_closing || has_leases && may_be_closed(&state) {
        state.recalls += 1;
        return Verdict::Awaited;
    }
    Verdict::Open
}

/// Whether only readers hold a file, and may have closed it. They keep the leases of complete files only.
fn may_be_closed(state: &FileState) -> bool {
    let is_free = !state.pinned && !state.busy && state.leases == state.readers;
    is_free && state.pages.is_full() && state.recalls < RECALL_PATIENCE
}

/// Pages with at least `need` bytes, from the end of the file. A footer comes last. While the file has pages whose home is
/// another worker, only those are taken.
fn least_useful(file: &CachedFile, state: &FileState, need: u64) -> Vec<PageIndex> {
    let has_footer = state.description.treatment.has_footer;
    let footer = state.pages.pages().checked_sub(1).filter(|_| has_footer);
    let body = state
        .pages
        .iter()
        .rev()
        .filter(|page| Some(*page) != footer);
    let pages = body.chain(footer.filter(|page| state.pages.holds(*page)));
    let mut got = 0;
    pages
        .filter(|page| !state.has_copies || !state.homes.has_page(*page))
        .take_while(|page| {
            let more = got < need;
            got += page::in_blocks(state.pages.bytes_in(*page, file.size()));
            more
        })
        .collect()
}
