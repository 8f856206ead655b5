//! Counts the misses and hits that decide when to fetch whole directories and batches of files.

use super::{MetaCache, Trust};
use crate::namespace::Listing;
use bytes::Bytes;
use forebay_ahead::{
    directories::lookups::{BATCH, Misses, fetches_batch, is_in_use},
    files::{Directory, MAX_NAMES},
};
use forebay_types::{FileKind, Ino};
use std::{
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

/// Bytes of memory for an entry of a listing.
const ENTRY_BYTES: usize = 32;

impl MetaCache {
    /// Changes what is known of the lookups in a directory that have missed.
    pub(in crate::namespace) fn with_misses<T>(
        &self,
        dir: Ino,
        change: impl FnOnce(&mut Misses) -> T,
    ) -> T {
        let mut misses = self.misses.get(&dir).unwrap_or_default();
        let result = change(&mut misses);
        self.misses.insert(dir, misses);
        result
    }

    /// The most entries with which a directory should be prefetched now.
    pub(in crate::namespace) fn prefetch_limit(&self, dir: Ino, now: Instant) -> Option<usize> {
        self.misses.get(&dir)?.limit(|entries| {
            self.listings.make_room((entries * ENTRY_BYTES) as u64, now) as usize / ENTRY_BYTES
        })
    }

    /// The directory of a file as it was last listed, if it is small.
    pub(in crate::namespace) fn small_directory_of(&self, ino: Ino) -> Option<Directory> {
        let listing = self.listings.with_inode(ino, None)?.0.value;
        (listing.names.len() <= MAX_NAMES).then(|| {
            let attrs = listing.entries(0).map_while(Result::ok).map(|it| it.attr);
            let files = attrs.filter(|attr| attr.kind == FileKind::File);
            Directory {
                ino: listing.directory.ino,
                files: files.map(|attr| (attr.ino, attr.size)).collect(),
            }
        })
    }

    /// A listing of which no change was missed, whatever its lease, and whether it is in steady use.
    pub(in crate::namespace) fn renewable(
        &self,
        dir: Ino,
        now: Instant,
    ) -> Option<(Arc<Listing>, bool)> {
        let kept = self.listings.get(dir, None).filter(|kept| {
            kept.epoch == self.epoch.load(Ordering::Acquire) && kept.value.settings != 0
        })?;
        let names = kept.value.names.len();
        let (hits, all_hits) = self.listings.recent_hits(dir, now);
        let is_in_use = is_in_use(names, hits, all_hits);
        (names > BATCH || is_in_use).then_some((kept.value, is_in_use))
    }

    /// Counts a missing reference. If its batch is due, and references displace none, returns their directory and
    /// the name before them.
    pub(in crate::namespace) fn missed_file(&self, ino: Ino, now: Instant) -> Option<(Ino, Bytes)> {
        let (listing, position) = self.listings.with_inode(ino, None)?;
        let listing = self.trusted(listing, Trust::Leased(now))?.value;
        let batch @ (dir, first) = (listing.directory.ino, position - position % BATCH);
        let misses = self.missed_files.get(&batch).unwrap_or(0).saturating_add(1);
        self.missed_files.insert(batch, misses);
        if !fetches_batch(misses)
            || listing.settings == 0
            || self.files.weight() > self.files.capacity() / 4 * 3
        {
            return None;
        }
        match first.checked_sub(1) {
            Some(before) => Some((dir, listing.entries(before).next()?.ok()?.name.into_bytes())),
            None => Some((dir, Bytes::new())),
        }
    }
}
