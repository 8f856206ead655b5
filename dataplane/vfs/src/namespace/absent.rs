//! Which names a directory does not have, after its listing was invalidated. Pure.
//!
//! Every new file is looked up first, and changes its directory. The masters report each new name, so all others are
//! still absent, and a program that creates many files need not ask for them.

use super::Listing;
use forebay_types::{
    Name,
    strict::{Scope, is_columnar},
};
use std::{
    collections::HashSet,
    hash::{BuildHasher as _, RandomState},
};

/// Most names that are remembered of a directory.
const MAX_NAMES: usize = 28_000;

/// The hashes of all names that a directory may have.
pub(super) struct Absent {
    hasher: RandomState,
    possible: HashSet<u64>,
}

impl Absent {
    /// `None`: there are too many names, they cannot be read, or only the store may say what is absent.
    pub(super) fn beside(listing: &Listing) -> Option<Absent> {
        let hasher = RandomState::new();
        if listing.names.len() >= MAX_NAMES || listing.scope >= Scope::Absences {
            return None;
        }
        let possible = listing
            .entries(0)
            .map(|entry| Some(hasher.hash_one(entry.ok()?.name)))
            .collect::<Option<_>>()?;
        Some(Absent { hasher, possible })
    }

    /// Notes a name that has changed. `false`: nothing is known any more, because that is one too many, or may make the
    /// directory a table.
    pub(super) fn change(&mut self, name: &Name) -> bool {
        self.possible.insert(self.hasher.hash_one(name));
        self.possible.len() <= MAX_NAMES && !is_columnar(name.as_bytes())
    }

    pub(super) fn contains(&self, name: &Name) -> bool {
        !self.possible.contains(&self.hasher.hash_one(name))
    }
}
