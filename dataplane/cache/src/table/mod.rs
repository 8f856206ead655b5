//! All files of the store, by id (`docs/internals/reading.md`).
//!
//! A file is a [`CachedFile`] while anybody refers to it, or it is partial. Otherwise it soon becomes a record, until it is
//! asked for again. Each shard has the files of one directory of the tiers.

mod record;
mod slabs;

use crate::{
    CachedFile, Summary,
    budget::{Budget, Charge},
    file::map::FileMap,
    tier::Tier,
};
use forebay_types::{FileId, MountId, page::page_count};
use parking_lot::{Mutex, MutexGuard};
use slabs::Slabs;
use std::{collections::HashSet, sync::Arc};

/// Bytes of a [`CachedFile`] with its place in the map and a key, without bitmaps.
const FILE_BYTES: u64 = size_of::<CachedFile>() as u64 + 224;
/// Files that a shard unpacks at least before it packs again.
const FEW: usize = 8;

pub(crate) struct Table {
    shards: Vec<Mutex<Shard>>,
    tiers: Vec<Arc<Tier>>,
}

struct Shard {
    files: FileMap<Arc<CachedFile>>,
    /// The memory of `files`.
    bytes: u64,
    /// The number of `files` at which they are packed.
    pack_at: usize,
    records: Slabs,
    /// Files that were read from the index ahead of their turn. `None` once all are loaded.
    read_early: Option<HashSet<FileId>>,
    memory: Charge,
}

fn memory_of(file: &CachedFile) -> u64 {
    FILE_BYTES + u64::from(page_count(file.size())) / 4
}

impl Shard {
    fn get(&mut self, id: FileId, tiers: &[Arc<Tier>]) -> Option<Arc<CachedFile>> {
        if let Some(file) = self.files.get(&id) {
            return Some(Arc::clone(file));
        }
        let (profile, record) = self.records.take(id)?;
        let file = Arc::new(record.unpack(&profile, tiers));
        self.add(&file);
        Some(file)
    }

    fn add(&mut self, file: &Arc<CachedFile>) {
        if self.files.len() >= self.pack_at {
            self.pack();
        }
        self.files.insert(file.id(), Arc::clone(file));
        self.bytes += memory_of(file);
        self.charge();
    }

    fn pack(&mut self) {
        self.files.retain(|_, file| {
            let Some((profile, record)) = Arc::get_mut(file).and_then(record::pack) else {
                return true;
            };
            self.records.put(profile, record);
            self.bytes -= memory_of(file);
            false
        });
        self.pack_at = self.files.len() + self.files.len() / 4 + FEW;
        self.files.shrink_to(2 * self.pack_at);
        self.charge();
    }

    fn charge(&mut self) {
        self.memory.set(self.bytes + self.records.memory());
    }
}

impl Table {
    pub(crate) fn new(tiers: Vec<Arc<Tier>>, budget: &Budget) -> Table {
        let shard = |_| {
            Mutex::new(Shard {
                files: FileMap::default(),
                bytes: 0,
                pack_at: FEW,
                records: Slabs::default(),
                read_early: Some(HashSet::new()),
                memory: budget.charge(),
            })
        };
        Table {
            shards: (0..=u8::MAX).map(shard).collect(),
            tiers,
        }
    }

    fn shard(&self, id: FileId) -> MutexGuard<'_, Shard> {
        self.shards[usize::from(id.ino.0 as u8)].lock()
    }

    pub(crate) fn get(&self, id: FileId) -> Option<Arc<CachedFile>> {
        self.shard(id).get(id, &self.tiers)
    }

    /// Adds a file, or returns the one that has its id.
    pub(crate) fn insert(&self, file: &Arc<CachedFile>) -> Result<(), Arc<CachedFile>> {
        let mut shard = self.shard(file.id());
        if let Some(other) = shard.get(file.id(), &self.tiers) {
            return Err(other);
        }
        shard.add(file);
        Ok(())
    }

    pub(crate) fn remove(&self, file: &Arc<CachedFile>) {
        let mut shard = self.shard(file.id());
        if shard
            .files
            .get(&file.id())
            .is_some_and(|known| Arc::ptr_eq(known, file))
        {
            shard.files.remove(&file.id());
            shard.bytes -= memory_of(file);
            shard.charge();
        }
    }

    /// Whether the index may have a file that the table lacks.
    pub(crate) fn may_lack(&self, id: FileId) -> bool {
        self.shard(id)
            .read_early
            .as_ref()
            .is_some_and(|read| !read.contains(&id))
    }

    /// Adds a file of the index, unless it was read before: then those rows are outdated.
    pub(crate) fn restore(&self, file: &Arc<CachedFile>, is_early: bool) -> bool {
        let id = file.id();
        let mut shard = self.shard(file.id());
        let is_first = shard.read_early.as_mut().is_some_and(|read| {
            if is_early {
                read.insert(id)
            } else {
                !read.contains(&id)
            }
        });
        let is_new = is_first && shard.get(id, &self.tiers).is_none();
        if is_new {
            shard.add(file);
        }
        is_new
    }

    pub(crate) fn set_loaded(&self) {
        for shard in &self.shards {
            shard.lock().read_early = None;
        }
    }

    /// Packs files ahead of time: in all shards, or in those where that costs little.
    pub(crate) fn pack(&self, is_urgent: bool) {
        for mut shard in self.shards.iter().map(Mutex::lock) {
            if is_urgent || (1..=FEW).contains(&shard.files.len()) {
                shard.pack();
            }
        }
    }

    /// The files of some mounts in a shard.
    pub(crate) fn survey(&self, shard: u8, mounts: &dyn Fn(MountId) -> bool) -> Vec<Summary> {
        let shard = self.shards[usize::from(shard)].lock();
        let mut summaries = shard.records.summaries(mounts);
        let files: Vec<_> = shard
            .files
            .values()
            .filter(|file| mounts(file.mount()))
            .cloned()
            .collect();
        drop(shard);
        summaries.extend(files.iter().filter_map(|file| Summary::of(file)));
        summaries
    }
}
