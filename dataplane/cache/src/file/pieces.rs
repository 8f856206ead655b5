//! The cached pieces of a page that is not whole (`docs/internals/reading.md`). Pure.
//!
//! A CRC is linear: that of a page is the exclusive or of one term for each of its parts. So pieces are added in any
//! order, and their sum becomes the checksum of the page when the last one arrives.

use forebay_types::{
    PAGE_SIZE, PageIndex,
    page::{PIECE_SIZE, bytes_of},
};
use std::{io, iter, ops::Range};

/// The mask of a whole page.
pub(crate) const ALL: u64 = u64::MAX;

const _: () = assert!(PAGE_SIZE / PIECE_SIZE == u64::BITS as u64);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pieces {
    /// One bit for each piece, the first in the lowest.
    pub(crate) mask: u64,
    pub(crate) sum: u32,
}

impl Pieces {
    /// The pieces `run` of one page, whose bytes have this CRC32C, in a file of `size` bytes.
    pub(crate) fn of(run: &Range<u64>, crc: u32, size: u64) -> Pieces {
        let page_end = run.end.next_multiple_of(PAGE_SIZE).min(size);
        Pieces {
            mask: mask_of(run),
            sum: crc32c::crc32c_combine(crc, 0, (page_end - run.end) as usize),
        }
    }

    /// Both must have different pieces of one page.
    #[must_use]
    pub(crate) fn with(self, other: Pieces) -> Pieces {
        debug_assert_eq!(self.mask & other.mask, 0);
        Pieces {
            mask: self.mask | other.mask,
            sum: self.sum ^ other.sum,
        }
    }

    pub(crate) fn is_whole(self, page: PageIndex, size: u64) -> bool {
        runs(!self.mask, page, size).next().is_none()
    }

    /// Whether they still have their sum. `crc` reads bytes of the file, and returns their CRC32C.
    pub(crate) fn are_intact(
        self,
        page: PageIndex,
        size: u64,
        mut crc: impl FnMut(Range<u64>) -> io::Result<u32>,
    ) -> io::Result<bool> {
        let mut sum = 0;
        for run in runs(self.mask, page, size) {
            sum ^= Pieces::of(&run, crc(run.clone())?, size).sum;
        }
        Ok(sum == self.sum)
    }
}

/// The pieces that some bytes of one page touch. The range must not be empty.
pub(crate) fn mask_of(bytes: &Range<u64>) -> u64 {
    let first = bytes.start % PAGE_SIZE / PIECE_SIZE;
    let last = (bytes.end - 1) % PAGE_SIZE / PIECE_SIZE;
    ALL << first & ALL >> (63 - last)
}

/// The bytes of the pieces of a page, joined where they are contiguous, and cut at the end of the file.
pub(crate) fn runs(mut mask: u64, page: PageIndex, size: u64) -> impl Iterator<Item = Range<u64>> {
    let bytes = bytes_of(page..page + 1, size);
    iter::from_fn(move || {
        let first = mask.trailing_zeros();
        let end = first + mask.checked_shr(first)?.trailing_ones();
        mask &= ALL.checked_shl(end).unwrap_or(0);
        let offset = |piece| bytes.end.min(bytes.start + u64::from(piece) * PIECE_SIZE);
        Some(offset(first)..offset(end)).filter(|run| !run.is_empty())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn the_pieces_of_a_page_add_up_to_its_checksum(mask: u64, length in 1..=PAGE_SIZE) {
            let size = PAGE_SIZE + length;
            let file: Vec<u8> = (0..size).map(|at| (at * 31 % 251) as u8).collect();
            let crc = |run: Range<u64>| crc32c::crc32c(&file[run.start as usize..run.end as usize]);
            let add = |all: Pieces, run: Range<u64>| all.with(Pieces::of(&run, crc(run.clone()), size));
            let some = runs(mask, 1, size).fold(Pieces::default(), add);
            prop_assert!(some.are_intact(1, size, |run| Ok(crc(run))).unwrap());
            let all = runs(!mask, 1, size).fold(some, add);
            prop_assert!(all.is_whole(1, size));
            prop_assert_eq!(all.sum, crc(PAGE_SIZE..size));
        }
    }

    #[test]
    fn runs_end_with_their_file() {
        let found = |mask| runs(mask, 0, 3 * PIECE_SIZE + 5).collect::<Vec<_>>();
        assert_eq!(
            found(0b1101),
            [0..PIECE_SIZE, 2 * PIECE_SIZE..3 * PIECE_SIZE + 5]
        );
        assert_eq!(found(1 << 63), []);
        assert_eq!(mask_of(&(PAGE_SIZE..2 * PAGE_SIZE)), ALL);
    }
}
