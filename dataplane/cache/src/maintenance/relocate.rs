//! Moves files between tiers.

use crate::{
    CachedFile, Store,
    file::{pages::PageSet, pieces},
    index::Index,
    tier::{Tier, device, watermark::Usage},
};
use forebay_kv::Batch;
use forebay_types::Media;
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
};

impl Store {
    /// Tiers of other media count as out of service.
    fn usages(&self, media: Media) -> Vec<Usage> {
        let restrict = |tier: Usage| Usage {
            healthy: tier.healthy && media.contains(tier.medium),
            ..tier
        };
        self.tiers
            .iter()
            .map(|tier| restrict(tier.usage()))
            .collect()
    }

    /// Moves a victim of tier `n` to a slower one, if that has room.
    pub(super) fn demote(&self, file: &Arc<CachedFile>, n: usize) -> bool {
        if file.state.lock().description.is_in_memory {
            return false;
        }
        let usages = self.usages(self.media(file.mount()));
        let to = self.watermarks.demotion(&usages, n, file.cached_bytes());
        let moved = to.is_some_and(|to| self.relocate(file, &self.tiers[n], &self.tiers[to]));
        self.counters.demoted_files.fetch_add(moved.into(), Relaxed);
        moved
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
            from.order.lock().place(id, None);
            self.enlist(file);
        }
        self.no_longer_busy(file);
        moved
    }

    /// Moves frequently used files to faster tiers with free space.
    pub(super) fn promote(&self) {
        let hot = std::mem::take(&mut *self.hot.lock());
        let mut candidates = BTreeMap::<Media, Vec<_>>::new();
        for file in hot.into_iter().filter_map(|id| self.find(id)) {
            let media = self.media(file.mount());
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
                candidates
                    .entry(media)
                    .or_default()
                    .push((file.id(), from, bytes));
            }
        }
        let plans = candidates.iter();
        let plans =
            plans.map(|(media, files)| self.watermarks.promotions(&self.usages(*media), files));
        for (id, to) in plans.flatten() {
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
            for run in pieces::runs(pages.mask(page), page, size) {
                device::copy(&source, &target, run)?;
            }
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
