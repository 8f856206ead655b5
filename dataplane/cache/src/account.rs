//! Accounts for the cached bytes of each mount and claim, and for those whose first home is this worker.
//!
//! The home of an extent depends on the topology, which the store does not know; it is given a
//! [`HomeRule`]. The result is kept with each file, one bit per extent, so that pages are
//! subtracted as they were added.

use crate::{CachedFile, Store, Summary, budget::Budget, file::pages::PageSet};
use forebay_types::{
    Claim, FileId, MountId, PageIndex,
    page::{self, EXTENT_PAGES, EXTENT_SIZE, PAGE_SIZE, in_blocks},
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

/// The files of a mount that count against one tenant: those of a claim, or those outside of claims.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Share {
    pub mount: MountId,
    pub claim: Option<Claim>,
}

impl From<MountId> for Share {
    fn from(mount: MountId) -> Share {
        Share { mount, claim: None }
    }
}

/// Cached bytes of a share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShareBytes {
    /// In all cached pages.
    pub cached: u64,
    /// In those of files that were replaced or removed.
    pub outdated: u64,
    /// In extents of the other files whose first home is this worker.
    pub home: u64,
}

/// Where the bytes of a file are counted within its mount.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Booking {
    pub(crate) claim: Option<Claim>,
    pub(crate) is_outdated: bool,
}

impl Booking {
    pub(crate) fn share(&self, mount: MountId) -> Share {
        Share {
            mount,
            claim: self.claim.clone(),
        }
    }
}

/// The extents of a file whose first home is this worker, one bit each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HomeExtents {
    Few(u64),
    Many(Box<[u64]>),
}

impl HomeExtents {
    /// Evaluates `is_home` for each extent of a file of `size` bytes.
    pub(crate) fn of(size: u64, mut is_home: impl FnMut(u64) -> bool) -> HomeExtents {
        let extents = size.div_ceil(EXTENT_SIZE).max(1);
        let mut word = |first: u64| {
            (first..extents.min(first + 64))
                .map(|extent| u64::from(is_home(extent * EXTENT_SIZE)) << (extent - first))
                .sum()
        };
        if extents <= 64 {
            HomeExtents::Few(word(0))
        } else {
            HomeExtents::Many((0..extents).step_by(64).map(word).collect())
        }
    }

    /// Whether the extent at an offset within the file is included.
    pub(crate) fn has(&self, offset: u64) -> bool {
        let extent = offset / EXTENT_SIZE;
        let word = match self {
            HomeExtents::Few(word) => *word,
            HomeExtents::Many(words) => words[extent as usize / 64],
        };
        word >> (extent % 64) & 1 == 1
    }

    pub(crate) fn has_page(&self, page: PageIndex) -> bool {
        self.has(u64::from(page) * PAGE_SIZE)
    }

    /// Cached bytes in these extents, for a file of `size` bytes.
    pub(crate) fn bytes(&self, pages: &PageSet, size: u64) -> u64 {
        if pages.pages() <= EXTENT_PAGES {
            return pages.bytes(size) * u64::from(self.has(0));
        }
        let ours = page::extents(size)
            .filter(|extent| self.has_page(extent.start))
            .flatten();
        ours.map(|page| pages.bytes_in(page, size)).sum()
    }
}

/// Bytes of memory for a partial page: an entry of a B-tree, with the room that stays free.
const PARTIAL_BYTES: u64 = 48;

pub(crate) struct Accounts {
    /// What the [`Budget`] has spent.
    memory: Arc<AtomicU64>,
    shares: RwLock<BTreeMap<Share, Account>>,
    /// See [`Store::next_generation`].
    pub(crate) generation: AtomicU32,
}

#[derive(Default)]
struct Account {
    cached: AtomicU64,
    /// The cached bytes in whole blocks.
    occupied: AtomicU64,
    outdated: AtomicU64,
    home: AtomicU64,
}

impl Accounts {
    pub(crate) fn new(budget: &Budget) -> Accounts {
        Accounts {
            memory: Arc::clone(&budget.used),
            shares: RwLock::default(),
            generation: AtomicU32::new(0),
        }
    }

    /// The number of partial pages of a file has changed.
    pub(crate) fn count_partial(&self, before: usize, now: usize) {
        if now != before {
            let pages = (now as u64).wrapping_sub(before as u64);
            self.memory
                .fetch_add(pages.wrapping_mul(PARTIAL_BYTES), Relaxed);
        }
    }

    /// A file has gained `bytes`, of which `home` are at home here.
    pub(crate) fn add(&self, mount: MountId, booking: &Booking, bytes: u64, home: u64) {
        self.change(mount, booking, [bytes, home], |figure, by| {
            figure.fetch_add(by, Relaxed)
        });
    }

    pub(crate) fn subtract(&self, mount: MountId, booking: &Booking, bytes: u64, home: u64) {
        self.change(mount, booking, [bytes, home], |figure, by| {
            figure.fetch_sub(by, Relaxed)
        });
    }

    fn change(
        &self,
        mount: MountId,
        booking: &Booking,
        [bytes, home]: [u64; 2],
        change: fn(&AtomicU64, u64) -> u64,
    ) {
        let book = |account: &Account| {
            change(&account.cached, bytes);
            change(&account.occupied, in_blocks(bytes));
            if booking.is_outdated {
                change(&account.outdated, bytes);
            } else {
                change(&account.home, home);
            }
        };
        let share = booking.share(mount);
        if let Some(account) = self.shares.read().get(&share) {
            return book(account);
        }
        book(self.shares.write().entry(share).or_default());
    }

    /// The cached bytes of these shares together, in whole blocks.
    pub(crate) fn occupied(&self, shares: &[Share]) -> u64 {
        let accounts = self.shares.read();
        let accounts = shares.iter().filter_map(|share| accounts.get(share));
        accounts.map(|account| account.occupied.load(Relaxed)).sum()
    }

    /// Drops the accounts of some mounts, unless they still have cached bytes.
    pub(crate) fn forget(&self, mounts: impl Fn(MountId) -> bool) {
        let empty = |account: &Account| account.cached.load(Relaxed) == 0;
        let mut accounts = self.shares.write();
        accounts.retain(|share, account| !mounts(share.mount) || !empty(account));
    }
}

impl Store {
    /// The cached bytes of each share.
    pub fn shares(&self) -> BTreeMap<Share, ShareBytes> {
        let accounts = self.accounts.shares.read();
        let bytes = |account: &Account| ShareBytes {
            cached: account.cached.load(Relaxed),
            outdated: account.outdated.load(Relaxed),
            home: account.home.load(Relaxed),
        };
        let rows = accounts.iter();
        rows.map(|(share, account)| (share.clone(), bytes(account)))
            .collect()
    }

    /// Notes that a file was replaced or removed. Returns its cached bytes, if it has any. A restart forgets that.
    pub fn outdate(&self, id: FileId) -> Option<u64> {
        let file = self.find(id)?;
        self.rebook(&file, |booking| booking.is_outdated = true);
        Some(file.cached_bytes())
    }

    /// Changes where the bytes of a file are counted. Its state must not be locked.
    pub(crate) fn rebook(&self, file: &CachedFile, change: impl FnOnce(&mut Booking)) {
        let mut state = file.state.lock();
        let former = state.booking.clone();
        change(&mut state.booking);
        if state.booking == former {
            return;
        }
        let bytes = state.pages.bytes(file.size());
        let home = state.homes.bytes(&state.pages, file.size());
        self.accounts.subtract(file.mount(), &former, bytes, home);
        self.accounts.add(file.mount(), &state.booking, bytes, home);
        drop(state);
        self.update_tenants_of(&former.share(file.mount()), file);
        self.update_tenants(file);
    }

    /// Replaces the rule for homes. For files already cached, `change` gives the new answer from
    /// the previous one (initially false) and must agree with the rule. Visits every file: call it
    /// in the background, once at a time.
    pub fn set_homes(&self, rule: HomeRule, change: impl Fn(FileId, u64, bool) -> bool) {
        // Creating a file holds this lock until the file is in the map, so no file with an answer
        // of the old rule is added after this point.
        *self.homes.write() = rule;
        let may_differ = |file: &Summary| {
            file.size > EXTENT_SIZE || change(file.id, 0, file.is_home) != file.is_home
        };
        for file in self.sweep(|_| true, may_differ) {
            let mut state = file.state.lock();
            let homes =
                HomeExtents::of(file.size(), |at| change(file.id(), at, state.homes.has(at)));
            if homes == state.homes {
                continue;
            }
            let [before, now] =
                [&state.homes, &homes].map(|homes| homes.bytes(&state.pages, file.size()));
            if now != before {
                self.accounts
                    .add(file.mount(), &state.booking, 0, now.wrapping_sub(before));
            }
            state.homes = homes;
            state.count_copies(&file);
            drop(state);
            self.enlist(&file);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn extents_are_told_apart() {
        let gib = EXTENT_SIZE;
        let size = 3 * EXTENT_SIZE + 5;
        let odd = HomeExtents::of(size, |at| at / gib % 2 == 1);
        assert_eq!(odd, HomeExtents::Few(0b1010));
        assert!(odd.has(gib) && odd.has(2 * gib - 1) && !odd.has(2 * gib) && odd.has(3 * gib));
        assert_eq!(HomeExtents::of(0, |_| true), HomeExtents::Few(1));
        let huge = HomeExtents::of(100 * gib, |at| at == 31 * gib);
        assert!(huge.has(31 * gib) && !huge.has(99 * gib) && !huge.has(30 * gib));

        let mut pages = PageSet::new(3 * EXTENT_PAGES + 1);
        for page in [0, 1023, 1024, 1030, 2048, 3072] {
            pages.insert(page, true);
        }
        assert_eq!(odd.bytes(&pages, size), 2 * PAGE_SIZE + 5);
        assert_eq!(
            HomeExtents::Few(0b1111).bytes(&pages, size),
            pages.bytes(size)
        );
        assert_eq!(HomeExtents::Few(0).bytes(&pages, size), 0);
    }
}
