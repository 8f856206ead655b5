//! Pages: the unit of I/O, presence and eviction.

use std::ops::Range;

/// Bytes of a page; the last page of a file may be shorter.
pub const PAGE_SIZE: u64 = 1 << 20;

/// Bytes of a piece: what is fetched at least of a columnar file, whose queries skip most of each page.
pub const PIECE_SIZE: u64 = PAGE_SIZE / 64;

/// Bytes of an extent: the unit of striping of very large files (pages of one extent share their
/// homes).
pub const EXTENT_SIZE: u64 = 1 << 30;

/// Pages of an extent.
pub const EXTENT_PAGES: PageIndex = (EXTENT_SIZE / PAGE_SIZE) as PageIndex;

/// The pages of each extent of a file of `size` bytes. An empty file has one extent.
pub fn extents(size: u64) -> impl ExactSizeIterator<Item = Range<PageIndex>> {
    let pages = page_count(size);
    (0..pages.max(1))
        .step_by(EXTENT_PAGES as usize)
        .map(move |first| first..pages.min(first.saturating_add(EXTENT_PAGES)))
}

/// What `bytes` take on a disk: whole blocks of 4 KiB.
pub fn in_blocks(bytes: u64) -> u64 {
    bytes.next_multiple_of(4096)
}

/// The number of a page within its file.
pub type PageIndex = u32;

/// Bytes of the largest file that can be read, nearly 4 PiB: its pages can be counted. References to larger files are
/// refused where they come from the wire.
pub const MAX_FILE_SIZE: u64 = PageIndex::MAX as u64 * PAGE_SIZE;

/// A number of pages, cut at that of the largest file.
fn pages(count: u64) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

/// Pages that a file of `size` bytes has. An empty file has none.
pub fn page_count(size: u64) -> u32 {
    pages(size.div_ceil(PAGE_SIZE))
}

/// Bytes that `page` holds in a file of `size` bytes.
pub fn page_len(size: u64, page: PageIndex) -> u64 {
    let start = u64::from(page) * PAGE_SIZE;
    size.saturating_sub(start).min(PAGE_SIZE)
}

/// The pages that the bytes `range` touch, cut at the end of a file of `size` bytes.
pub fn pages_of(range: Range<u64>, size: u64) -> Range<PageIndex> {
    let end = range.end.min(size);
    if range.start >= end {
        return 0..0;
    }
    pages(range.start / PAGE_SIZE)..pages(end.div_ceil(PAGE_SIZE))
}

/// The bytes that `pages` hold in a file of `size` bytes.
pub fn bytes_of(pages: Range<PageIndex>, size: u64) -> Range<u64> {
    (u64::from(pages.start) * PAGE_SIZE).min(size)..(u64::from(pages.end) * PAGE_SIZE).min(size)
}

/// The bytes of all units of `unit` bytes that `range` touches, cut at the end of a file of `size` bytes.
pub fn aligned(range: Range<u64>, unit: u64, size: u64) -> Range<u64> {
    let end = range.end.min(size);
    if range.start >= end {
        return 0..0;
    }
    range.start - range.start % unit..end.next_multiple_of(unit).min(size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_and_bytes_agree() {
        assert_eq!(page_count(0), 0);
        assert_eq!(page_count(1), 1);
        assert_eq!(page_count(PAGE_SIZE), 1);
        assert_eq!(page_count(PAGE_SIZE + 1), 2);
        assert_eq!(page_len(PAGE_SIZE + 7, 1), 7);
        assert_eq!(page_len(PAGE_SIZE + 7, 2), 0);
        assert_eq!(aligned(5..9, 4, 11), 4..11);
        assert_eq!(aligned(11..12, 4, 11), 0..0);
        assert_eq!(pages_of(0..1, 10), 0..1);
        assert_eq!(pages_of(10..20, 10), 0..0);
        assert_eq!(pages_of(PAGE_SIZE - 1..PAGE_SIZE + 1, 3 * PAGE_SIZE), 0..2);
        assert_eq!(bytes_of(1..2, PAGE_SIZE + 7), PAGE_SIZE..PAGE_SIZE + 7);
    }

    #[test]
    fn page_numbers_do_not_start_again_behind_the_largest_file() {
        let last = PageIndex::MAX - 1;
        assert_eq!(page_count(MAX_FILE_SIZE), PageIndex::MAX);
        assert_eq!(page_len(MAX_FILE_SIZE, last), PAGE_SIZE);
        assert_eq!(page_count(MAX_FILE_SIZE + PAGE_SIZE + 1), PageIndex::MAX);
        assert!(pages_of(MAX_FILE_SIZE + PAGE_SIZE..u64::MAX, u64::MAX).is_empty());
    }
}
