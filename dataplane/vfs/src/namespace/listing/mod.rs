//! Answers about the namespace, as their readers get them. Listings are packed and shared.

mod block;
pub(super) mod inodes;
pub(super) mod names;
pub(super) mod spill;
pub(super) mod table;
#[cfg(test)]
mod tests;

use forebay_client::Result;
use forebay_types::{Attr, Ino, Name, Tag, strict::Scope};
use names::Names;
use std::{
    iter::from_fn,
    sync::Arc,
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

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub name: Name,
    pub attr: Attr,
    pub(super) tag: Option<Tag>,
}

/// A whole directory at one moment, in the order of names. Reads fail only if a part of it is on a disk that does.
#[derive(Clone, Debug)]
pub struct Listing {
    /// The directory.
    pub directory: Attr,
    /// Its parent (the root is its own).
    pub parent: Ino,
    /// Whether its reader wants symbolic links in place of the files that hold them.
    pub shows_links: bool,
    /// See [`ReadDirResponse::settings`](forebay_proto::v1::ReadDirResponse::settings).
    pub(super) settings: u64,
    /// The answers that programs must not get from it.
    pub(super) scope: Scope,
    pub(super) names: Arc<Names>,
    /// Files that the masters do not know yet, with their positions.
    added: Vec<(usize, Listed)>,
}

impl Listing {
    /// One outside of any budget. The entries must be sorted.
    pub fn new(
        directory: Attr,
        parent: Ino,
        entries: impl IntoIterator<Item = (Name, Attr)>,
    ) -> Listing {
        let mut names = Names::new(Arc::default());
        for (name, attr) in entries {
            names.push(&name, attr, None);
        }
        Listing::of(directory, parent, 0, names)
    }

    pub(super) fn of(directory: Attr, parent: Ino, settings: u64, names: Names) -> Listing {
        Listing {
            directory,
            parent,
            shows_links: false,
            settings,
            scope: Scope::Nothing,
            names: Arc::new(names.finish()),
            added: Vec::new(),
        }
    }

    /// A listing of the masters with further names, unless it has them.
    pub(crate) fn with(self: Arc<Self>, mut more: Vec<(Name, Attr)>) -> Result<Arc<Listing>> {
        more.sort_by(|a, b| a.0.cmp(&b.0));
        let mut added = Vec::new();
        for (name, attr) in more {
            if let (before, None) = self.names.search(name.as_bytes())? {
                added.push((
                    before + added.len(),
                    Listed {
                        name,
                        attr,
                        tag: None,
                    },
                ));
            }
        }
        Ok(if added.is_empty() {
            self
        } else {
            Arc::new(Listing {
                added,
                names: self.names.clone(),
                ..*self
            })
        })
    }

    /// The attributes of a name.
    pub fn find(&self, name: &Name) -> Result<Option<Attr>> {
        match self
            .added
            .binary_search_by(|(_, entry)| entry.name.cmp(name))
        {
            Ok(at) => Ok(Some(self.added[at].1.attr)),
            Err(_) => Ok(self.names.search(name.as_bytes())?.1),
        }
    }

    /// Whether each program that lists the directory has the store listed.
    pub fn is_strict(&self) -> bool {
        self.scope >= Scope::Listings
    }

    /// Whether the directory belongs to a table, or counts as if it did.
    pub fn is_of_table(&self) -> bool {
        self.scope == Scope::Everything
    }

    /// Whether each lookup of a name has the store asked, so that `found` must not be cached.
    pub fn is_strict_about(&self, name: &[u8], found: Option<&Attr>) -> bool {
        self.scope.covers(name, found.map(|attr| attr.kind))
    }

    /// The entries from a position on.
    pub fn entries(&self, mut position: usize) -> impl Iterator<Item = Result<Listed>> {
        let skipped = self.added.partition_point(|(at, _)| *at < position);
        let mut added = self.added[skipped..].iter().peekable();
        let mut names = self.names.entries(position - skipped);
        from_fn(move || {
            let next = added
                .next_if(|(at, _)| *at == position)
                .map(|(_, entry)| Ok(entry.clone()))
                .or_else(|| names.next())?;
            position += 1;
            Some(next)
        })
    }

    /// Whether a name ends in [`Name::LINK_SUFFIX`].
    pub fn has_links(&self) -> bool {
        self.names.has_links
            || self
                .added
                .iter()
                .any(|(_, entry)| entry.name.as_bytes().ends_with(Name::LINK_SUFFIX))
    }

    /// Whether two listings of the masters say the same.
    pub(super) fn is_same(&self, other: &Listing) -> bool {
        let key = |it: &Listing| {
            (
                it.directory,
                it.parent,
                it.settings,
                it.scope,
                it.names.len(),
                it.names.digest(),
            )
        };
        key(self) == key(other)
    }

    pub(super) fn may_contain(&self, ino: Ino) -> bool {
        self.directory.ino == ino || self.names.inodes.may_contain(ino)
    }
}
