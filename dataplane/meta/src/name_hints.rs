//! A lossy cache of edges, which is not invalidated. Each inode has one place, so the caller checks in the row
//! of the inode whether the hint is still right.
//!
//! Since wrong hints are detected, a hint takes only eight bytes: twelve bits of the hash of the name, and the
//! number of the inode. This way many more names than rows fit into memory, and a lookup of an uncached row
//! reads one block of the store instead of two.

use forebay_types::{Ino, Name};
use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::atomic::{AtomicU64, Ordering},
};

/// Hints in a group: one line of the CPU cache.
const WAYS: usize = 8;

/// Bits for the number of an inode; larger numbers are not cached.
const INO_BITS: u32 = 52;

pub(crate) struct NameHints {
    /// Groups of [`WAYS`]; zero: free. Allocated at the start.
    slots: Box<[AtomicU64]>,
}

impl NameHints {
    pub(crate) fn new(bytes: u64) -> NameHints {
        let groups = (bytes as usize / size_of::<[AtomicU64; WAYS]>()).max(1);
        let slots = vec![0_u64; groups * WAYS];
        NameHints {
            slots: slots.into_iter().map(AtomicU64::new).collect(),
        }
    }

    /// The inode that a name had, perhaps long ago, or that of another name.
    pub(crate) fn get(&self, dir: Ino, name: &Name) -> Option<Ino> {
        let (group, tag) = self.place(dir, name);
        let found = group
            .iter()
            .map(|slot| slot.load(Ordering::Relaxed))
            .find(|slot| *slot != 0 && slot >> INO_BITS == tag)?;
        Some(Ino(found & ((1 << INO_BITS) - 1)))
    }

    pub(crate) fn put(&self, dir: Ino, name: &Name, ino: Ino) {
        if ino.0 >> INO_BITS != 0 {
            return;
        }
        let (group, tag) = self.place(dir, name);
        let slots = group.iter().map(|slot| slot.load(Ordering::Relaxed));
        let known = slots
            .clone()
            .position(|slot| slot != 0 && slot >> INO_BITS == tag);
        let at = known
            .or_else(|| slots.clone().position(|slot| slot == 0))
            // Evict any of them: inode numbers are random enough.
            .unwrap_or(ino.0 as usize % WAYS);
        group[at].store(tag << INO_BITS | ino.0, Ordering::Relaxed);
    }

    /// The group of a name, and its tag.
    fn place(&self, dir: Ino, name: &Name) -> (&[AtomicU64], u64) {
        let mut hasher = DefaultHasher::new();
        dir.hash(&mut hasher);
        name.hash(&mut hasher);
        let hash = hasher.finish();
        let groups = self.slots.len() / WAYS;
        let group = (hash % groups as u64) as usize * WAYS;
        (&self.slots[group..group + WAYS], hash >> INO_BITS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(number: u64) -> Name {
        Name::new(number.to_string()).unwrap()
    }

    #[test]
    fn it_keeps_nearly_as_many_names_as_fit_and_forgets_others() {
        let hints = NameHints::new(80_000);
        let right = |names: u64| {
            let right = |ino: &u64| hints.get(Ino(1), &name(*ino)) == Some(Ino(*ino));
            (0..names).filter(right).count()
        };
        for ino in 0..5_000 {
            hints.put(Ino(1), &name(ino), Ino(ino));
        }
        assert!(right(5_000) > 4_900, "{}", right(5_000));
        for ino in 0..50_000 {
            hints.put(Ino(1), &name(ino), Ino(ino));
        }
        let kept = right(50_000);
        assert!((9_000..=10_000).contains(&kept), "{kept}");
    }

    #[test]
    fn the_last_word_counts_and_numbers_too_large_are_left_out() {
        let hints = NameHints::new(100);
        hints.put(Ino(1), &name(7), Ino(7));
        hints.put(Ino(1), &name(7), Ino(8));
        assert_eq!(hints.get(Ino(1), &name(7)), Some(Ino(8)));
        assert_eq!(hints.get(Ino(2), &name(7)), None);
        hints.put(Ino(2), &name(7), Ino(u64::MAX));
        assert_eq!(hints.get(Ino(2), &name(7)), None);
    }
}
