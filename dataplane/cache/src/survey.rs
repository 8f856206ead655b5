//! Work on all files of some mounts, a 256th of them at a time.

use crate::{CachedFile, Store};
use forebay_types::{FileId, MountId, caching::Treatment};
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// A file as it was a moment ago. See the functions of [`CachedFile`].
#[derive(Clone, Copy, Debug)]
pub struct Summary {
    pub id: FileId,
    pub mount: MountId,
    pub size: u64,
    pub cached_bytes: u64,
    pub treatment: Treatment,
    pub cached_s: u32,
    /// The [generation](Store::next_generation) in which it last gained a page.
    pub generation: u32,
    pub is_pinned: bool,
    pub is_leaving: bool,
    /// Whether this worker is the home of its first extent.
    pub(crate) is_home: bool,
    /// The tier that has it. `None`: it was not created yet.
    pub(crate) tier: Option<usize>,
}

impl Summary {
    /// `None`: it was dropped.
    pub(crate) fn of(file: &CachedFile) -> Option<Summary> {
        let state = file.state.lock();
        (!state.retired).then(|| Summary {
            id: file.id(),
            mount: file.mount(),
            size: file.size(),
            cached_bytes: state.pages.bytes(file.size()),
            treatment: state.description.treatment,
            cached_s: state.description.cached_s,
            generation: state.generation,
            is_pinned: state.pinned,
            is_leaving: state.free_on_release,
            is_home: state.homes.has(0),
            tier: state.created.then_some(state.tier.number),
        })
    }
}

impl Store {
    /// The [loaded](Store::load) files of some mounts, in no order. Each one that exists all the time comes once. `mounts` must
    /// not call the store. May block on disks.
    pub fn survey(&self, mounts: impl Fn(MountId) -> bool) -> impl Iterator<Item = Summary> {
        (0..=u8::MAX).flat_map(move |shard| self.table.survey(shard, &mounts))
    }

    /// Those of them that are `wanted`, to be changed.
    pub(crate) fn sweep(
        &self,
        mounts: impl Fn(MountId) -> bool,
        wanted: impl Fn(&Summary) -> bool,
    ) -> impl Iterator<Item = Arc<CachedFile>> {
        self.survey(mounts)
            .filter(wanted)
            .filter_map(|file| self.table.get(file.id))
    }

    /// Whether the tier of a file is in service.
    pub fn serves(&self, file: &Summary) -> bool {
        file.tier.is_none_or(|tier| !self.tiers[tier].is_faulty())
    }

    /// Starts a generation, and returns its number. The store is opened in generation 0.
    pub fn next_generation(&self) -> u32 {
        self.accounts.generation.fetch_add(1, Relaxed) + 1
    }

    /// [Frees](Store::free) all files of some mounts. Returns their number and their cached bytes.
    pub fn free_mounts(&self, mounts: impl Fn(MountId) -> bool) -> (u64, u64) {
        let freed = self.survey(&mounts).fold((0, 0), |(files, bytes), file| {
            (files + 1, bytes + self.free(file.id))
        });
        self.accounts.forget(mounts);
        freed
    }
}
