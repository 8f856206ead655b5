//! Compares the directories of a tier with the table, after a start and when the tier comes back into service.

use crate::{CachedFile, Error, Store, account::HomeExtents, tier::Tier};
use forebay_types::{FileId, MountId};
use std::{
    collections::HashSet,
    io,
    sync::{Arc, Weak},
};

impl Store {
    /// Makes the pages of a tier count as unverified. Leased files are dropped: the descriptors of their holders may refer to
    /// other files than the ones that are there now.
    pub(super) fn distrust(&self, tier: &Tier) {
        for file in self.sweep(|_| true, |file| file.tier == Some(tier.number)) {
            let mut state = file.state.lock();
            state.pages.forget_verified();
            state.untrimmed = !state.pages.is_full();
            state.disk = Weak::new();
            let is_kept = state.leases == 0 && (state.pages.count() > 0 || state.pinned);
            let retired = if is_kept { None } else { state.retire(&file) };
            drop(state);
            self.clean_up(retired.as_slice());
        }
    }

    /// Deletes the unknown files of one directory, and drops those that it lacks. The tier may be in use.
    pub(super) fn reconcile(&self, tier: &Arc<Tier>, shard: u8) -> Result<(), Error> {
        let failed = |source| Error::Device {
            dir: tier.dir.clone(),
            source,
        };
        let known = self.table.survey(shard, &|_| true).into_iter();
        let mut expected: HashSet<_> = known
            .filter(|file| file.tier == Some(tier.number))
            .map(|file| file.id)
            .collect();
        for id in tier.device().list(shard).map_err(failed)? {
            if !expected.remove(&id) {
                self.remove_stray(tier, id).map_err(failed)?;
            }
        }
        for file in expected.into_iter().filter_map(|id| self.table.get(id)) {
            let mut state = file.state.lock();
            let is_lost = state.created && !state.busy && state.tier.device().lacks(file.id());
            let retired = if is_lost { state.retire(&file) } else { None };
            drop(state);
            self.clean_up(retired.as_slice());
        }
        Ok(())
    }

    /// Deletes a file of a tier, unless the table has got it meanwhile.
    fn remove_stray(&self, tier: &Arc<Tier>, id: FileId) -> io::Result<()> {
        // Keeps others from creating the file.
        let dropped = Arc::new(CachedFile::new(
            id,
            MountId(0),
            0,
            Arc::clone(tier),
            HomeExtents::Few(0),
        ));
        dropped.state.lock().retired = true;
        let Some(file) = self.find(id).or_else(|| self.table.insert(&dropped).err()) else {
            let removed = tier.remove(id);
            self.table.remove(&dropped);
            return removed;
        };
        let state = file.state.lock();
        if state.retired || state.busy || state.created && Arc::ptr_eq(&state.tier, tier) {
            Ok(())
        } else {
            tier.remove(id)
        }
    }
}
