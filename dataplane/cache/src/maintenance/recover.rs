//! Reconciles the index with the tiers, at startup and when a tier comes back into service.

use crate::{
    CachedFile, Error, Store,
    index::{Index, Row},
    tier::Tier,
};
use forebay_kv::Batch;
use forebay_types::{FileId, Medium};
use std::sync::Arc;

/// Deletions per write.
const DELETIONS: usize = 1024;

impl Store {
    /// Loads the index and deletes rows whose files are gone.
    pub(crate) fn load(&self) -> Result<(), Error> {
        let strays = self.load_rows()?;
        for group in strays.chunks(DELETIONS) {
            let mut batch = Batch::default();
            for key in group {
                batch.delete(key.clone());
            }
            self.index().write(&batch)?;
        }
        self.load_pins()?;
        self.load_origins()?;
        for tier in &self.tiers {
            self.reconcile(tier)?;
        }
        // Their uses are unknown, so they are added in the order of their keys.
        for file in self.files() {
            self.enlist(&file);
        }
        let tiers = self.tiers();
        let files: u64 = tiers.iter().map(|tier| tier.files).sum();
        let bytes: u64 = tiers.iter().map(|tier| tier.used).sum();
        tracing::info!(files, bytes, "page store is open");
        for tier in &self.tiers {
            tier.refresh_limit();
        }
        self.signal.raise();
        Ok(())
    }

    /// Creates the files from the index. Returns the keys of orphaned rows.
    fn load_rows(&self) -> Result<Vec<Vec<u8>>, Error> {
        let mut strays = Vec::new();
        let mut current: Option<Arc<CachedFile>> = None;
        for row in self.index().rows() {
            match row? {
                Row::File(id, row) => {
                    let tier = self
                        .tiers
                        .iter()
                        .find(|tier| tier.device().identity == row.tier);
                    let Some(tier) = tier else {
                        // Its tier is gone or was replaced.
                        current = None;
                        strays.push(Index::file_key(id));
                        continue;
                    };
                    let file = CachedFile::new(id, row.mount, row.size, Arc::clone(tier));
                    let file = Arc::new(file);
                    {
                        let mut state = file.state.lock();
                        state.created = true;
                        state.recorded = true;
                    }
                    self.insert(Arc::clone(&file));
                    current = Some(file);
                }
                Row::Page(id, page, _) => {
                    let known = current.as_ref().filter(|file| file.id() == id);
                    let taken =
                        known.is_some_and(|file| file.state.lock().add_page(file, page, false));
                    if !taken {
                        strays.push(Index::page_key(id, page));
                    }
                }
                Row::Unknown(key) => strays.push(key),
            }
        }
        Ok(strays)
    }

    fn load_pins(&self) -> Result<(), Error> {
        let mut batch = Batch::default();
        for id in self.index().pins() {
            let id = id?;
            match self.find(id) {
                Some(file) => file.state.lock().pinned = true,
                None => Index::delete_pin(&mut batch, id),
            }
        }
        Ok(self.index().write(&batch)?)
    }

    /// Older versions drop files without knowing these rows.
    fn load_origins(&self) -> Result<(), Error> {
        for file in self.files() {
            let mut state = file.state.lock();
            state.description.is_in_memory = state.tier.medium == Medium::Mem;
        }
        let mut batch = Batch::default();
        for row in self.index().origins() {
            let (id, origin) = row?;
            match self.find(id).zip(origin) {
                Some((file, origin)) => file.state.lock().description.restore(&origin),
                None => Index::delete_origin(&mut batch, id),
            }
            if batch.ops.len() >= DELETIONS {
                self.index().write(&std::mem::take(&mut batch))?;
            }
        }
        Ok(self.index().write(&batch)?)
    }

    /// Compares the directory of a tier with the index: deletes unknown files, and drops files that
    /// are missing or have no pages. The remaining pages count as unverified.
    ///
    /// Leased files are dropped, too: the descriptors of their holders may refer to other files
    /// than the ones that are there now.
    pub(crate) fn reconcile(&self, tier: &Arc<Tier>) -> Result<(), Error> {
        let device = tier.device();
        let mut unknown: Vec<FileId> = Vec::new();
        let listed = device.list(|id| {
            let known = self.find(id).is_some_and(|file| {
                let mut state = file.state.lock();
                let here = Arc::ptr_eq(&state.tier, tier)
                    && state.created
                    && state.leases == 0
                    && !state.retired
                    && (state.pages.count() > 0 || state.pinned);
                state.seen = here;
                here
            });
            if !known {
                unknown.push(id);
            }
        });
        let removed = listed.and_then(|()| unknown.iter().try_for_each(|id| tier.remove(*id)));
        removed.map_err(|source| Error::Device {
            dir: tier.dir.clone(),
            source,
        })?;
        let mut retired = Vec::new();
        for file in self.files() {
            let mut state = file.state.lock();
            if !Arc::ptr_eq(&state.tier, tier) || !state.created {
                continue;
            }
            let kept = std::mem::take(&mut state.seen) && (state.pages.count() > 0 || state.pinned);
            if kept {
                state.pages.forget_verified();
                // A process that was killed may have left incomplete pages.
                state.untrimmed = !state.pages.is_full();
                state.disk = std::sync::Weak::new();
            } else {
                retired.extend(state.retire(&file));
            }
        }
        if !retired.is_empty() || !unknown.is_empty() {
            tracing::warn!(tier = %tier.dir.display(), without_file = retired.len(), without_row = unknown.len(),
                "cache tier and page index differed; dropped what only one of them had");
        }
        self.clean_up(&retired);
        Ok(())
    }
}
