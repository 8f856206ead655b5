//! The set of cached pages of a file, and which of them are verified.

use super::pieces::{self, Pieces};
use forebay_types::{
    PAGE_SIZE, PageBitmap, PageIndex,
    page::{self, PIECE_SIZE},
};
use std::{collections::BTreeMap, ops::Range};

/// The cached pages of a file, whole or partial, and the verified ones among them. Sets for up to
/// 64 pages need no heap memory, unless one is partial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PageSet {
    Small {
        present: u64,
        verified: u64,
        pages: u8,
    },
    Large(Box<LargeSet>),
}

/// A page is at most in one of `present` and `partial`, and only then in `verified`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LargeSet {
    present: PageBitmap,
    verified: PageBitmap,
    partial: BTreeMap<PageIndex, Pieces>,
    /// The number of pieces in `partial`.
    pieces: u64,
}

impl LargeSet {
    fn new(pages: u32) -> LargeSet {
        LargeSet {
            present: PageBitmap::new(pages),
            verified: PageBitmap::new(pages),
            partial: BTreeMap::new(),
            pieces: 0,
        }
    }

    /// Returns whether the page had pieces.
    fn remove_pieces(&mut self, page: PageIndex) -> bool {
        let removed = self.partial.remove(&page);
        self.pieces -= removed.map_or(0, |it| u64::from(it.mask.count_ones()));
        removed.is_some()
    }
}

fn bit(page: PageIndex) -> u64 {
    1 << page
}

fn bits(range: &Range<PageIndex>) -> u64 {
    let upto = |n: PageIndex| if n >= 64 { u64::MAX } else { bit(n) - 1 };
    upto(range.end) & !upto(range.start)
}

impl PageSet {
    pub(crate) fn new(pages: u32) -> PageSet {
        if pages <= 64 {
            PageSet::Small {
                present: 0,
                verified: 0,
                pages: pages as u8,
            }
        } else {
            PageSet::Large(Box::new(LargeSet::new(pages)))
        }
    }

    /// The number of pages of the file.
    pub(crate) fn pages(&self) -> u32 {
        match self {
            PageSet::Small { pages, .. } => u32::from(*pages),
            PageSet::Large(set) => set.present.pages(),
        }
    }

    /// The number of cached pages, whole or partial.
    pub(crate) fn count(&self) -> u32 {
        self.whole_pages() + self.partial().len() as u32
    }

    fn whole_pages(&self) -> u32 {
        match self {
            PageSet::Small { present, .. } => present.count_ones(),
            PageSet::Large(set) => set.present.count(),
        }
    }

    /// The pages of which only some pieces are cached.
    pub(crate) fn partial(&self) -> &BTreeMap<PageIndex, Pieces> {
        static NONE: BTreeMap<PageIndex, Pieces> = BTreeMap::new();
        match self {
            PageSet::Small { .. } => &NONE,
            PageSet::Large(set) => &set.partial,
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.whole_pages() == self.pages()
    }

    pub(crate) fn is_verified(&self) -> bool {
        match self {
            PageSet::Small {
                present, verified, ..
            } => present == verified,
            PageSet::Large(set) => self.count() == set.verified.count(),
        }
    }

    /// Cached bytes, for a file of `size` bytes.
    pub(crate) fn bytes(&self, size: u64) -> u64 {
        let pieces = match self {
            PageSet::Small { .. } => 0,
            PageSet::Large(set) => set.pieces,
        };
        let full = u64::from(self.whole_pages()) * PAGE_SIZE + pieces * PIECE_SIZE;
        let Some(last) = self.pages().checked_sub(1) else {
            return 0;
        };
        full - u64::from(self.mask(last).count_ones()) * PIECE_SIZE + self.bytes_in(last, size)
    }

    /// Cached bytes of one page.
    pub(crate) fn bytes_in(&self, page: PageIndex, size: u64) -> u64 {
        let runs = pieces::runs(self.mask(page), page, size);
        runs.map(|run| run.end - run.start).sum()
    }

    /// The cached pieces of a page.
    pub(crate) fn mask(&self, page: PageIndex) -> u64 {
        if self.contains(page) {
            return pieces::ALL;
        }
        self.partial().get(&page).map_or(0, |pieces| pieces.mask)
    }

    /// Whether any piece of a page is cached.
    pub(crate) fn holds(&self, page: PageIndex) -> bool {
        self.mask(page) != 0
    }

    /// Whether a whole page is cached.
    pub(crate) fn contains(&self, page: PageIndex) -> bool {
        match self {
            PageSet::Small { present, .. } => page < 64 && present & bit(page) != 0,
            PageSet::Large(set) => set.present.contains(page),
        }
    }

    pub(crate) fn is_unverified(&self, page: PageIndex) -> bool {
        match self {
            PageSet::Small {
                present, verified, ..
            } => page < 64 && present & !verified & bit(page) != 0,
            PageSet::Large(set) => self.holds(page) && !set.verified.contains(page),
        }
    }

    /// Adds a whole page. Returns whether any of it was absent.
    pub(crate) fn insert(&mut self, page: PageIndex, verified: bool) -> bool {
        if page >= self.pages() {
            return false;
        }
        let absent = match self {
            PageSet::Small { present, .. } => {
                let absent = *present & bit(page) == 0;
                *present |= bit(page);
                absent
            }
            PageSet::Large(set) => {
                set.remove_pieces(page);
                set.present.insert(page)
            }
        };
        if verified {
            self.mark_verified(page);
        }
        absent
    }

    /// Replaces what is cached of a page that is not whole.
    pub(crate) fn set_pieces(&mut self, page: PageIndex, pieces: Pieces, verified: bool) {
        debug_assert!(!self.contains(page) && pieces.mask != 0);
        if let PageSet::Small { .. } = self {
            let large = PageSet::Large(Box::new(LargeSet::new(self.pages())));
            let small = std::mem::replace(self, large);
            for page in small.iter() {
                self.insert(page, !small.is_unverified(page));
            }
        }
        if let PageSet::Large(set) = self {
            set.remove_pieces(page);
            set.partial.insert(page, pieces);
            set.pieces += u64::from(pieces.mask.count_ones());
        }
        if verified {
            self.mark_verified(page);
        }
    }

    /// Removes a page. Returns whether any of it was cached.
    pub(crate) fn remove(&mut self, page: PageIndex) -> bool {
        match self {
            PageSet::Small {
                present, verified, ..
            } => {
                let was = page < 64 && *present & bit(page) != 0;
                if was {
                    *present &= !bit(page);
                    *verified &= !bit(page);
                }
                was
            }
            PageSet::Large(set) => {
                set.verified.remove(page);
                set.remove_pieces(page) || set.present.remove(page)
            }
        }
    }

    /// Marks a page as verified; no effect if it is absent.
    pub(crate) fn mark_verified(&mut self, page: PageIndex) {
        if !self.holds(page) {
            return;
        }
        match self {
            PageSet::Small { verified, .. } => *verified |= bit(page),
            PageSet::Large(set) => {
                set.verified.insert(page);
            }
        }
    }

    /// Marks all pages as unverified.
    pub(crate) fn forget_verified(&mut self) {
        match self {
            PageSet::Small { verified, .. } => *verified = 0,
            PageSet::Large(set) => set.verified = PageBitmap::new(set.present.pages()),
        }
    }

    /// The ranges of pages that are not whole within a range, cut at the end of the file.
    pub(crate) fn missing(&self, range: Range<PageIndex>) -> Vec<Range<PageIndex>> {
        let range = range.start..range.end.min(self.pages());
        match self {
            PageSet::Small { present, .. } => {
                let mut left = if range.start < range.end {
                    bits(&range) & !present
                } else {
                    0
                };
                let mut runs = Vec::new();
                while left != 0 {
                    let start = left.trailing_zeros();
                    let end = start + (left >> start).trailing_ones();
                    runs.push(start..end);
                    left &= !bits(&(start..end));
                }
                runs
            }
            PageSet::Large(set) if set.present.is_full() => Vec::new(),
            PageSet::Large(set) => set.present.missing(range),
        }
    }

    /// The bytes of the absent pieces that `bytes` touch, in a file of `size` bytes.
    pub(crate) fn absent(&self, bytes: Range<u64>, size: u64) -> Vec<Range<u64>> {
        let bytes = page::aligned(bytes, PIECE_SIZE, size);
        let mut absent: Vec<Range<u64>> = Vec::new();
        let mut add = |run: Range<u64>| {
            let run = run.start.max(bytes.start)..run.end.min(bytes.end);
            match absent.last_mut() {
                _ if run.is_empty() => {}
                Some(last) if last.end == run.start => last.end = run.end,
                _ => absent.push(run),
            }
        };
        for mut pages in self.missing(page::pages_of(bytes.clone(), size)) {
            for (page, held) in self.partial().range(pages.clone()) {
                add(page::bytes_of(pages.start..*page, size));
                pieces::runs(!held.mask, *page, size).for_each(&mut add);
                pages.start = page + 1;
            }
            add(page::bytes_of(pages, size));
        }
        absent
    }

    /// The unverified pages within a range, in order.
    pub(crate) fn unverified(&self, range: Range<PageIndex>) -> Vec<PageIndex> {
        if self.is_verified() {
            return Vec::new();
        }
        (range.start..range.end.min(self.pages()))
            .filter(|page| self.is_unverified(*page))
            .collect()
    }

    /// The cached pages, whole or partial, in order.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = PageIndex> + '_ {
        (0..self.pages()).filter(|page| self.holds(*page))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    #[test]
    fn a_small_set_needs_no_heap() {
        assert!(size_of::<PageSet>() <= 24);
        assert!(matches!(PageSet::new(64), PageSet::Small { .. }));
        assert!(matches!(PageSet::new(65), PageSet::Large(_)));
    }

    #[test]
    fn the_last_page_counts_with_its_own_length() {
        let mut set = PageSet::new(2);
        set.insert(1, false);
        assert_eq!(set.bytes(PAGE_SIZE + 7), 7);
        set.insert(0, false);
        assert_eq!(set.bytes(PAGE_SIZE + 7), PAGE_SIZE + 7);
        assert_eq!(set.bytes(2 * PAGE_SIZE), 2 * PAGE_SIZE);
        assert_eq!(PageSet::new(0).bytes(0), 0);
        assert!(PageSet::new(0).is_full());
    }

    proptest! {
        #[test]
        fn pieces_agree_with_a_naive_set(
            size in 1..4 * PAGE_SIZE,
            masks in prop::collection::vec(prop_oneof![Just(0), Just(pieces::ALL), any::<u64>()], 4),
            from in 0..4 * PAGE_SIZE, length in 0..4 * PAGE_SIZE,
        ) {
            let mut set = PageSet::new(page::page_count(size));
            for (page, mask) in (0..set.pages()).zip(&masks) {
                let runs = pieces::runs(*mask, page, size);
                let mask = runs.map(|run| pieces::mask_of(&run)).sum();
                let pieces = Pieces { mask, sum: 0 };
                if pieces.is_whole(page, size) {
                    set.insert(page, true);
                } else if mask != 0 {
                    set.set_pieces(page, pieces, true);
                }
            }
            let has = |at: &u64| masks[(at / PAGE_SIZE) as usize] >> (at / PIECE_SIZE % 64) & 1 == 1;
            let starts = |bytes: Range<u64>| bytes.step_by(PIECE_SIZE as usize);
            let held = starts(0..size).filter(has).map(|at| PIECE_SIZE.min(size - at));
            prop_assert_eq!(set.bytes(size), held.sum::<u64>());
            let absent = set.absent(from..from + length, size).into_iter().flat_map(starts);
            let touched = starts(page::aligned(from..from + length, PIECE_SIZE, size));
            prop_assert!(absent.eq(touched.filter(|at| !has(at))));
            prop_assert!(set.is_verified());
        }

        #[test]
        fn agrees_with_a_naive_set(
            pages in prop_oneof![0u32..8, 60u32..70, 120u32..140],
            ops in prop::collection::vec((0u8..5, 0u32..140), 0..60),
            from in 0u32..140, to in 0u32..140,
        ) {
            let mut set = PageSet::new(pages);
            let mut model: BTreeMap<u32, bool> = BTreeMap::new();
            for (op, page) in ops {
                match op {
                    0 | 1 => {
                        let absent = page < pages && !model.contains_key(&page);
                        prop_assert_eq!(set.insert(page, op == 1), absent);
                        if page < pages {
                            let proven = model.entry(page).or_insert(false);
                            *proven |= op == 1;
                        }
                    }
                    2 => prop_assert_eq!(set.remove(page), model.remove(&page).is_some()),
                    3 => {
                        set.mark_verified(page);
                        if let Some(proven) = model.get_mut(&page) { *proven = true; }
                    }
                    _ => {
                        if page == 0 {
                            set.forget_verified();
                            for proven in model.values_mut() { *proven = false; }
                        }
                    }
                }
            }
            prop_assert_eq!(set.iter().collect::<Vec<_>>(), model.keys().copied().collect::<Vec<_>>());
            prop_assert_eq!(set.count() as usize, model.len());
            prop_assert_eq!(set.is_verified(), model.values().all(|proven| *proven));
            let missing: Vec<u32> = set.missing(from..to).into_iter().flatten().collect();
            let expected: Vec<u32> = (from..to.min(pages)).filter(|p| !model.contains_key(p)).collect();
            prop_assert_eq!(missing, expected);
            let unverified = (from..to).filter(|p| model.get(p) == Some(&false)).collect::<Vec<_>>();
            prop_assert_eq!(set.unverified(from..to), unverified);
        }
    }
}
