//! The leases that readers on this node hold.

use crate::{
    fill::{FillHandle, Filler},
    model::Signature,
};
use forebay_cache::{CachedFile, Lease};
use forebay_client::{LeaseEvent, LeaseId};
use forebay_types::{FileId, FileRef};
use parking_lot::Mutex;
use std::{
    collections::{HashMap, HashSet},
    fmt,
    num::NonZeroU16,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

/// Layout of a lease ID: generation (16 bits), slot (28 bits), shard (4 bits). Clients of the
/// socket keep 48 bits.
const SHARD_BITS: u32 = 4;
const SLOT_BITS: u32 = 28;
/// Events queued for one holder; further ones are dropped and repeated later.
const MAX_EVENTS: usize = 1024;

/// A file that a reader has open.
pub(crate) struct LeasedFile {
    /// `None` for the content of a scratch file, which is whole and is never evicted.
    lease: Option<Lease>,
    pub(crate) file_ref: Arc<FileRef>,
    owner: u64,
    fill: OnceLock<FillHandle>,
    /// Ends when the file is closed.
    pub(crate) prefetch: OnceLock<Option<AbortOnDropHandle<()>>>,
    pub(crate) signature: Signature,
}

impl LeasedFile {
    pub(crate) fn new(
        lease: Option<Lease>,
        file_ref: FileRef,
        owner: u64,
        fill: Option<FillHandle>,
        prefetch: Option<AbortOnDropHandle<()>>,
    ) -> LeasedFile {
        LeasedFile {
            lease,
            file_ref: Arc::new(file_ref),
            owner,
            signature: Signature::default(),
            fill: fill.map_or_default(OnceLock::from),
            prefetch: prefetch.map(Some).map_or_default(OnceLock::from),
        }
    }

    pub(crate) fn file(&self) -> Option<&Arc<CachedFile>> {
        self.lease.as_ref().map(Lease::file)
    }

    /// The fill of the file; joined on first use, which never happens for a complete file.
    pub(crate) fn fill(&self, filler: &Arc<Filler>) -> Option<&FillHandle> {
        let file = self.file()?;
        Some(self.fill.get_or_init(|| filler.join(file, &self.file_ref)))
    }
}

pub(crate) struct Leases {
    shards: Box<[Mutex<Shard>]>,
    next_shard: AtomicUsize,
    next_owner: AtomicU64,
    owners: Mutex<Vec<(u64, mpsc::Sender<LeaseEvent>)>>,
}

impl fmt::Debug for Leases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Leases")
            .field("held", &self.count())
            .finish()
    }
}

#[derive(Default)]
struct Shard {
    slots: Vec<Slot>,
    free: Vec<u32>,
}

struct Slot {
    /// Never 0, so that no lease has ID 0, which means "none" in the messages of the socket.
    generation: NonZeroU16,
    held: Option<Arc<LeasedFile>>,
}

impl Default for Slot {
    fn default() -> Slot {
        Slot {
            generation: NonZeroU16::MIN,
            held: None,
        }
    }
}

impl Leases {
    pub(crate) fn new() -> Leases {
        Leases {
            shards: (0..1 << SHARD_BITS).map(|_| Mutex::default()).collect(),
            next_shard: AtomicUsize::new(0),
            next_owner: AtomicU64::new(1),
            owners: Mutex::default(),
        }
    }

    /// Registers a holder of leases; returns its ID and the events of its leases.
    pub(crate) fn add_owner(&self) -> (u64, mpsc::Receiver<LeaseEvent>) {
        let owner = self.next_owner.fetch_add(1, Ordering::Relaxed);
        let (report, events) = mpsc::channel(MAX_EVENTS);
        self.owners.lock().push((owner, report));
        (owner, events)
    }

    /// Releases all leases of a holder that is gone.
    pub(crate) fn remove_owner(&self, owner: u64) {
        self.owners.lock().retain(|(o, _)| *o != owner);
        for index in 0..self.shards.len() {
            let mut gone = Vec::new();
            let mut shard = self.shards[index].lock();
            for slot in 0..shard.slots.len() {
                if shard.slots[slot]
                    .held
                    .as_ref()
                    .is_some_and(|h| h.owner == owner)
                {
                    gone.extend(shard.vacate(slot as u32));
                }
            }
            // Dropped after unlocking, because the store takes its own lock.
            drop(shard);
        }
    }

    pub(crate) fn insert(&self, held: LeasedFile) -> LeaseId {
        let index = self.next_shard.fetch_add(1, Ordering::Relaxed) % self.shards.len();
        let mut shard = self.shards[index].lock();
        let slot = shard.free.pop().unwrap_or_else(|| {
            shard.slots.push(Slot::default());
            shard.slots.len() as u32 - 1
        });
        let entry = &mut shard.slots[slot as usize];
        entry.held = Some(Arc::new(held));
        pack(entry.generation.get(), slot, index)
    }

    /// The lease, if `owner` holds it.
    pub(crate) fn get(&self, owner: u64, lease: LeaseId) -> Option<Arc<LeasedFile>> {
        let (generation, slot, index) = unpack(lease);
        let shard = self.shards.get(index)?.lock();
        let entry = shard
            .slots
            .get(slot as usize)
            .filter(|s| s.generation.get() == generation)?;
        entry.held.clone().filter(|h| h.owner == owner)
    }

    /// Releases the lease, if `owner` holds it.
    pub(crate) fn remove(&self, owner: u64, lease: LeaseId) -> Option<Arc<LeasedFile>> {
        let (generation, slot, index) = unpack(lease);
        let mut shard = self.shards.get(index)?.lock();
        let entry = shard
            .slots
            .get(slot as usize)
            .filter(|s| s.generation.get() == generation)?;
        entry.held.as_ref().filter(|h| h.owner == owner)?;
        shard.vacate(slot)
    }

    /// Asks the holders of `files` and of freed files to release them, and revokes leases on files that are no longer
    /// served. May block on a disk.
    pub(crate) fn recall(&self, files: &[FileId]) {
        let files: HashSet<FileId> = files.iter().copied().collect();
        let owners = self.owners.lock().clone();
        for index in 0..self.shards.len() {
            let all = self.shards[index].lock().held(index);
            // Without the shard's lock: the file's own lock may be held during a disk call.
            for (lease, held) in all {
                let Some(cached) = &held.lease else { continue };
                let event = if !cached.file().is_served() {
                    LeaseEvent::Revoked(lease)
                } else if files.contains(&held.file_ref.id) || cached.file().is_leaving() {
                    LeaseEvent::Recalled(lease)
                } else {
                    continue;
                };
                if let Some((_, report)) = owners.iter().find(|(o, _)| *o == held.owner) {
                    // A holder that does not keep up is asked again in the next round.
                    let _ = report.try_send(event);
                }
            }
        }
    }

    /// The files with a lease.
    pub(crate) fn files(&self) -> HashMap<FileId, Arc<CachedFile>> {
        let shards = self.shards.iter().enumerate();
        let held = shards.flat_map(|(index, shard)| shard.lock().held(index));
        held.filter_map(|(_, held)| Some((held.file_ref.id, held.file()?.clone())))
            .collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.shards
            .iter()
            .map(|s| s.lock())
            .map(|s| s.slots.len() - s.free.len())
            .sum()
    }
}

impl Shard {
    /// The leases of the shard, whose number is `index`.
    fn held(&self, index: usize) -> Vec<(LeaseId, Arc<LeasedFile>)> {
        let slots = self.slots.iter().enumerate();
        let held = slots.filter_map(|(slot, entry)| {
            let lease = pack(entry.generation.get(), slot as u32, index);
            Some((lease, entry.held.clone()?))
        });
        held.collect()
    }

    fn vacate(&mut self, slot: u32) -> Option<Arc<LeasedFile>> {
        let entry = &mut self.slots[slot as usize];
        let held = entry.held.take()?;
        entry.generation = entry.generation.checked_add(1).unwrap_or(NonZeroU16::MIN);
        self.free.push(slot);
        Some(held)
    }
}

fn pack(generation: u16, slot: u32, shard: usize) -> LeaseId {
    LeaseId(
        u64::from(generation) << (SHARD_BITS + SLOT_BITS)
            | u64::from(slot) << SHARD_BITS
            | shard as u64,
    )
}

fn unpack(lease: LeaseId) -> (u16, u32, usize) {
    let generation = lease.0 >> (SHARD_BITS + SLOT_BITS);
    let slot = lease.0 >> SHARD_BITS & ((1 << SLOT_BITS) - 1);
    // Generations have 16 bits: this ID was never issued.
    let shard = if generation > u64::from(u16::MAX) {
        usize::MAX
    } else {
        (lease.0 & 15) as usize
    };
    (generation as u16, slot as u32, shard)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_read_back_and_fit_48_bits() {
        for (generation, slot, shard) in
            [(0, 0, 0), (u16::MAX, (1 << SLOT_BITS) - 1, 15), (7, 9, 3)]
        {
            let lease = pack(generation, slot, shard);
            assert_eq!(unpack(lease), (generation, slot, shard));
            assert!(lease.0 < 1 << 48);
        }
        assert_eq!(unpack(LeaseId(u64::MAX)).2, usize::MAX);
    }
}
