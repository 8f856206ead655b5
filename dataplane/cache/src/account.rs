//! Accounts for the cached bytes of each mount, and for those whose first home is this worker.
//!
//! The home of an extent depends on the topology, which the store does not know; it is given a
//! [`HomeRule`]. The result is kept with each file, one bit per extent, so that pages are
//! subtracted as they were added.

use crate::{CachedFile, Store, file::pages::PageSet};
use forebay_types::{
    FileId, MountId, PageIndex,
    page::{EXTENT_SIZE, PAGE_SIZE},
};
use parking_lot::RwLock;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
    },
};

/// Whether this worker is the first home of the extent of a file at an offset.
pub type HomeRule = Arc<dyn Fn(FileId, u64) -> bool + Send + Sync>;

/// Extents tracked per file; the last one stands for all further ones.
const EXTENTS: u64 = u32::BITS as u64;
const EXTENT_PAGES: u64 = EXTENT_SIZE / PAGE_SIZE;

/// Cached bytes of a mount.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MountBytes {
    /// In all cached pages.
    pub cached: u64,
    /// In extents whose first home is this worker.
    pub home: u64,
}

/// The extents of a file whose first home is this worker, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HomeExtents(pub(crate) u32);

impl HomeExtents {
    /// Evaluates `is_home` for each extent of a file of `size` bytes.
    pub(crate) fn of(size: u64, mut is_home: impl FnMut(u64) -> bool) -> HomeExtents {
        let extents = size.div_ceil(EXTENT_SIZE).clamp(1, EXTENTS);
        let bits = (0..extents).map(|extent| u32::from(is_home(extent * EXTENT_SIZE)) << extent);
        HomeExtents(bits.sum())
    }

    /// Whether the extent at an offset is included.
    pub(crate) fn has(self, offset: u64) -> bool {
        self.0 >> (offset / EXTENT_SIZE).min(EXTENTS - 1) & 1 == 1
    }

    pub(crate) fn has_page(self, page: PageIndex) -> bool {
        self.has(u64::from(page) * PAGE_SIZE)
    }

    /// Cached bytes in these extents, for a file of `size` bytes.
    pub(crate) fn bytes(self, pages: &PageSet, size: u64) -> u64 {
        if self.0 == 0 {
            return 0;
        }
        if u64::from(pages.pages()) <= EXTENT_PAGES || self == HomeExtents::of(size, |_| true) {
            return pages.bytes(size);
        }
        let ours = pages.iter().filter(|page| self.has_page(*page));
        ours.map(|page| forebay_types::page::page_len(size, page))
            .sum()
    }
}

#[derive(Default)]
pub(crate) struct Accounts {
    mounts: RwLock<BTreeMap<MountId, Account>>,
    /// See [`Store::changed_since`].
    pub(crate) generation: AtomicU32,
}

#[derive(Default)]
struct Account {
    cached: AtomicU64,
    home: AtomicU64,
}

impl Accounts {
    pub(crate) fn page_added(&self, file: &CachedFile, page: PageIndex, bytes: u64) {
        let home = if file.homes().has_page(page) {
            bytes
        } else {
            0
        };
        self.with(file.mount(), |account| {
            account.cached.fetch_add(bytes, Relaxed);
            account.home.fetch_add(home, Relaxed);
        });
    }

    pub(crate) fn page_removed(&self, file: &CachedFile, page: PageIndex, bytes: u64) {
        let home = if file.homes().has_page(page) {
            bytes
        } else {
            0
        };
        self.left(file.mount(), bytes, home);
    }

    /// All pages of a file were removed, `bytes` in total.
    pub(crate) fn pages_removed(&self, file: &CachedFile, pages: &PageSet, bytes: u64) {
        let home = file.homes().bytes(pages, file.size());
        self.left(file.mount(), bytes, home);
    }

    /// The homes of a file with these pages have changed.
    fn homes_changed(
        &self,
        file: &CachedFile,
        pages: &PageSet,
        before: HomeExtents,
        now: HomeExtents,
    ) {
        let [before, now] = [before, now].map(|homes| homes.bytes(pages, file.size()));
        if now != before {
            self.with(file.mount(), |account| {
                account.home.fetch_add(now.wrapping_sub(before), Relaxed);
            });
        }
    }

    fn left(&self, mount: MountId, bytes: u64, home: u64) {
        self.with(mount, |account| {
            account.cached.fetch_sub(bytes, Relaxed);
            account.home.fetch_sub(home, Relaxed);
        });
    }

    fn with(&self, mount: MountId, change: impl Fn(&Account)) {
        if let Some(account) = self.mounts.read().get(&mount) {
            return change(account);
        }
        change(self.mounts.write().entry(mount).or_default());
    }

    /// The cached bytes of these mounts together.
    pub(crate) fn cached(&self, mounts: &[MountId]) -> u64 {
        let accounts = self.mounts.read();
        let accounts = mounts.iter().filter_map(|mount| accounts.get(mount));
        accounts.map(|account| account.cached.load(Relaxed)).sum()
    }

    /// Drops the accounts of other mounts, unless they still have cached bytes.
    pub(crate) fn retain(&self, mounts: &[MountId]) {
        let empty = |account: &Account| account.cached.load(Relaxed) == 0;
        let mut accounts = self.mounts.write();
        accounts.retain(|mount, account| mounts.contains(mount) || !empty(account));
    }
}

impl Store {
    /// The cached bytes of each mount.
    pub fn mounts(&self) -> BTreeMap<MountId, MountBytes> {
        let accounts = self.accounts.mounts.read();
        let bytes = |account: &Account| MountBytes {
            cached: account.cached.load(Relaxed),
            home: account.home.load(Relaxed),
        };
        let rows = accounts.iter();
        rows.map(|(mount, account)| (*mount, bytes(account)))
            .collect()
    }

    /// The files that have gained pages since a generation began, and the number of the one that begins now. The store
    /// is opened in generation 0.
    pub fn changed_since(&self, generation: u32) -> (Vec<Arc<CachedFile>>, u32) {
        let next = self.accounts.generation.fetch_add(1, Relaxed) + 1;
        let mut files = self.files();
        files.retain(|file| file.state.lock().generation >= generation);
        (files, next)
    }

    /// Replaces the rule for homes. For files already cached, `change` gives the new answer from
    /// the previous one (initially false) and must agree with the rule. Visits every file: call it
    /// in the background, once at a time.
    pub fn set_homes(&self, rule: HomeRule, change: impl Fn(FileId, u64, bool) -> bool) {
        // Creating a file holds this lock until the file is in the map, so no file with an answer
        // of the old rule is added after this point.
        *self.homes.write() = rule;
        for file in self.files() {
            let mut before = file.homes();
            loop {
                let id = file.id();
                let now = HomeExtents::of(file.size(), |at| change(id, at, before.has(at)));
                if now == before {
                    break;
                }
                let mut state = file.state.lock();
                if file.homes() == before {
                    file.set_homes(now);
                    self.accounts
                        .homes_changed(&file, &state.pages, before, now);
                    state.count_copies(&file);
                    drop(state);
                    self.enlist(&file);
                    break;
                }
                before = file.homes();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extents_are_told_apart_and_the_last_one_stands_for_the_rest() {
        let (gib, size) = (EXTENT_SIZE, 3 * EXTENT_SIZE + 5);
        let odd = HomeExtents::of(size, |at| at / gib % 2 == 1);
        assert_eq!(odd, HomeExtents(0b1010));
        assert!(odd.has(gib) && odd.has(2 * gib - 1) && !odd.has(2 * gib) && odd.has(3 * gib));
        assert_eq!(HomeExtents::of(0, |_| true), HomeExtents(1));
        let huge = HomeExtents::of(100 * gib, |at| at == 31 * gib);
        assert!(huge.has(31 * gib) && huge.has(99 * gib) && !huge.has(30 * gib));

        let mut pages = PageSet::new(3 * EXTENT_PAGES as u32 + 1);
        for page in [0, 1023, 1024, 1030, 2048, 3072] {
            pages.insert(page, true);
        }
        assert_eq!(odd.bytes(&pages, size), 2 * PAGE_SIZE + 5);
        assert_eq!(HomeExtents(0b1111).bytes(&pages, size), pages.bytes(size));
        assert_eq!(HomeExtents(0).bytes(&pages, size), 0);
    }
}
