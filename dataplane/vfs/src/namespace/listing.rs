//! Answers about the namespace, as their readers get them.

use forebay_types::{Attr, Ino, Name};
use std::{
    collections::HashSet,
    ops::RangeInclusive,
    time::{Duration, Instant},
};

/// An answer with its lease.
#[derive(Clone, Debug)]
pub struct Leased<T> {
    /// The answer.
    pub value: T,
    /// How long it may be kept from now on, also by a kernel.
    pub valid: Duration,
}

impl<T> Leased<T> {
    /// Counts the lease from the question: when the master granted it, in between, is not known here.
    pub(super) fn since(self, asked: Instant) -> Leased<T> {
        let valid = self.valid.saturating_sub(asked.elapsed());
        Leased { valid, ..self }
    }
}

/// A whole directory at one moment, in the order of names.
#[derive(Debug, PartialEq, Eq)]
pub struct Listing {
    /// The directory.
    pub directory: Attr,
    /// Its parent (the root is its own).
    pub parent: Ino,
    /// Names and attributes.
    pub entries: Vec<(Name, Attr)>,
}

impl Listing {
    /// The attributes of a name.
    pub fn find(&self, name: &Name) -> Option<Attr> {
        let at = self.entries.binary_search_by(|(n, _)| n.cmp(name)).ok()?;
        Some(self.entries[at].1)
    }

    /// Bytes that it takes in memory.
    pub(super) fn bytes(&self) -> u64 {
        let row = size_of::<(Name, Attr)>();
        self.entries
            .iter()
            .map(|(name, _)| row + name.as_bytes().len())
            .sum::<usize>() as u64
            + 128
    }

    pub(super) fn contains(&self, ino: Ino) -> bool {
        self.attr(ino).is_some()
    }

    /// The attributes of an inode, if it is the directory or in it.
    pub(super) fn attr(&self, ino: Ino) -> Option<Attr> {
        let mut entries = self.entries.iter().map(|(_, attr)| attr);
        let own = Some(&self.directory).filter(|attr| attr.ino == ino);
        own.or_else(|| entries.find(|attr| attr.ino == ino))
            .copied()
    }

    /// From the lowest to the highest inode of its entries.
    pub(super) fn span(&self) -> Option<RangeInclusive<Ino>> {
        let inos = || self.entries.iter().map(|(_, attr)| attr.ino);
        Some(inos().min()?..=inos().max()?)
    }

    pub(super) fn contains_any(&self, inodes: &HashSet<Ino>) -> bool {
        inodes.contains(&self.directory.ino)
            || self
                .entries
                .iter()
                .any(|(_, attr)| inodes.contains(&attr.ino))
    }
}
