//! Memory for what is read ahead, shared by all readers of a process.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The unit in which the memory is counted.
const GRAIN: u64 = 4 << 10;
/// Grains that a mount may use for each one that is free: a single mount gets four fifths, and one whose
/// workers or under store hang leaves memory for the others.
const SHARE: usize = 4;

/// Memory for what is read ahead; clones are the same memory.
#[derive(Clone, Debug)]
pub struct ReadAhead {
    grains: Arc<Semaphore>,
    bytes: u64,
}

/// How much of it one mount uses; clones count together.
#[derive(Clone, Debug, Default)]
pub(crate) struct MountUsage(Arc<AtomicUsize>);

/// Reserved memory; returned when dropped.
#[derive(Debug)]
pub(crate) struct Reservation {
    usage: MountUsage,
    grains: OwnedSemaphorePermit,
}

impl ReadAhead {
    /// At most `bytes` at any time, for all readers that share it.
    pub fn new(bytes: u64) -> ReadAhead {
        let grains = usize::try_from(bytes / GRAIN).unwrap_or(usize::MAX);
        let grains = Arc::new(Semaphore::new(grains.min(Semaphore::MAX_PERMITS)));
        ReadAhead { grains, bytes }
    }

    /// All of it, used or not.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Reserves `bytes` if there is enough for this mount.
    pub(crate) fn reserve(&self, usage: &MountUsage, bytes: u64) -> Option<Reservation> {
        if usage.0.load(Relaxed) >= SHARE * self.grains.available_permits() {
            return None;
        }
        let grains = u32::try_from(bytes.div_ceil(GRAIN)).ok()?;
        let grains = self.grains.clone().try_acquire_many_owned(grains).ok()?;
        usage.0.fetch_add(grains.num_permits(), Relaxed);
        Some(Reservation {
            usage: usage.clone(),
            grains,
        })
    }
}

impl MountUsage {
    /// Whether the caller has the only reference.
    pub(crate) fn is_idle(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.usage.0.fetch_sub(self.grains.num_permits(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_mount_gets_most_and_leaves_room_for_others() {
        let (memory, page) = (ReadAhead::new(100 << 20), 1 << 20);
        let (one, other) = (MountUsage::default(), MountUsage::default());
        let held: Vec<Reservation> = std::iter::from_fn(|| memory.reserve(&one, page)).collect();
        assert_eq!(held.len(), 80);
        let more: Vec<Reservation> = std::iter::from_fn(|| memory.reserve(&other, page)).collect();
        assert_eq!(more.len(), 16);
        drop(held);
        assert!(one.is_idle() && !other.is_idle());
        assert!(memory.reserve(&other, page).is_some());
    }
}
