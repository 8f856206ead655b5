//! Reads the index into the table. The store serves meanwhile: a file that is asked for is read ahead of its turn.

use crate::{CachedFile, Error, Store, account::HomeExtents, index::stored::Stored};
use forebay_types::{FileId, Medium, MountId};
use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// Until it is known what the tiers hold, one part in this many of the smallest may be added.
const BLIND_SHARE: u64 = 20;

#[derive(Default)]
pub(crate) struct Loading {
    ended: OnceLock<()>,
    /// Bytes that writers have asked for meanwhile.
    added: AtomicU64,
    /// Files that were dropped for lack of memory.
    surplus: AtomicU64,
}

impl Store {
    /// Reads the index, and drops what only it or only the tiers have. `goes_on` gets the number of files so far, and ends the
    /// work by returning `false`. After an error, the store works with the files that it has read.
    pub fn load(&self, mut goes_on: impl FnMut(u64) -> bool) -> Result<(), Error> {
        let mut read = 0;
        let loaded = self
            .index()
            .stored(None)
            .take_while(|_| {
                read += 1;
                goes_on(read)
            })
            .try_for_each(|stored| self.restore(&stored?, false));
        if goes_on(read) {
            self.table.set_loaded();
        }
        self.loading.ended.get_or_init(|| ());
        for tier in &self.tiers {
            (0..=u8::MAX)
                .take_while(|_| goes_on(read))
                .try_for_each(|shard| self.reconcile(tier, shard))?;
            tier.refresh_limit();
        }
        if let files @ 1.. = self.loading.surplus.load(Relaxed) {
            tracing::warn!(
                files,
                "dropped cached files for which the worker has no memory"
            );
        }
        let (files, bytes) = self.tiers.iter().fold((0, 0), |(files, bytes), tier| {
            (files + tier.files(), bytes + tier.used())
        });
        tracing::info!(
            files,
            bytes,
            dropped = read.saturating_sub(files),
            "page store is open"
        );
        self.signal.raise();
        loaded
    }

    /// Whether [`Store::load`] has read the index.
    pub fn is_loaded(&self) -> bool {
        self.loading.ended.get().is_some()
    }

    /// Blocks until it has.
    pub fn await_loaded(&self) {
        self.loading.ended.wait();
    }

    pub(crate) fn admit_while_loading(&self, bytes: u64) -> bool {
        self.is_loaded() || {
            let added = self.loading.added.fetch_add(bytes, Relaxed) + bytes;
            self.tiers
                .iter()
                .all(|tier| added <= tier.usage().limit / BLIND_SHARE)
        }
    }

    /// No lock of the store may be held.
    pub(crate) fn find(&self, id: FileId) -> Option<Arc<CachedFile>> {
        if let Some(file) = self.table.get(id) {
            return Some(file);
        }
        if self.table.may_lack(id) {
            let stored = self
                .index()
                .stored(Some(id))
                .next()
                .and_then(Result::ok)
                .unwrap_or_else(|| Stored::none(id));
            if let Err(error) = self.restore(&stored, true) {
                tracing::debug!(file = %id, %error, "cannot drop the rows of a file");
            }
        }
        self.table.get(id)
    }

    fn restore(&self, stored: &Stored, is_early: bool) -> Result<(), Error> {
        let id = stored.id;
        // It may be gone, or was replaced.
        let tier = stored.row.and_then(|row| {
            self.tiers
                .iter()
                .find(|tier| tier.device().identity == row.tier)
        });
        let (mount, size) = stored
            .row
            .map_or((MountId(0), 0), |row| (row.mount, row.size));
        let is_surplus = tier.is_some() && !stored.is_pinned && self.budget.is_spent();
        let is_kept =
            tier.is_some() && !is_surplus && (stored.is_pinned || !stored.pages.is_empty());
        // With these locks, a change of the rules either applies here or finds the file.
        let homes = self.homes.read();
        let rules = self.rules.read();
        let file = Arc::new(CachedFile::new(
            id,
            mount,
            size,
            Arc::clone(tier.unwrap_or(&self.tiers[0])),
            HomeExtents::of(size, |offset| homes(id, offset)),
        ));
        let mut state = file.state.lock();
        state.retired = !is_kept;
        if !self.table.restore(&file, is_early) {
            return Ok(());
        }
        let written = self.index().write(&stored.deletions(is_kept));
        if !is_kept {
            self.loading.surplus.fetch_add(is_surplus.into(), Relaxed);
            // Its bytes go when the directory is compared.
            self.table.remove(&file);
            return Ok(written?);
        }
        (state.created, state.recorded, state.pinned) = (true, true, stored.is_pinned);
        let key = stored.origin.as_ref().map(|origin| origin.key.as_slice());
        state.booking.claim = rules.claim(mount, key);
        for (page, pieces) in &stored.pages {
            match pieces {
                Some(pieces) => state.set_pieces(&file, *page, *pieces, false),
                None => state.add_page(&file, *page, false),
            }
        }
        // A process that was killed may have left incomplete pages.
        state.untrimmed = !state.pages.is_full();
        state.description.is_in_memory = state.tier.medium == Medium::Mem;
        if let Some(origin) = &stored.origin {
            state.description.restore(origin);
        }
        let follows_rules =
            state
                .description
                .assess_restored(&file, stored.origin.as_ref(), &rules);
        let is_allowed = rules.media(mount).contains(state.tier.medium);
        drop((state, rules, homes));
        self.enlist(&file);
        if !(follows_rules && is_allowed || self.reassess_file(&file)) {
            self.free_if(&file, |_| true);
        }
        Ok(written?)
    }
}
