//! The checksums of a content by page, so that a change costs only its own pages. Pure.

use forebay_proto::v1::Digest;
use forebay_types::page::{PAGE_SIZE, PageIndex, page_count, page_len};
use std::{collections::BTreeMap, ops::Range, sync::LazyLock};
use xxhash_rust::xxh3::Xxh3Default;

/// What each bit of a CRC becomes when a page follows. The library would compute that for each page.
static SHIFT: LazyLock<[u32; 32]> = LazyLock::new(|| {
    std::array::from_fn(|bit| crc32c::crc32c_combine(1 << bit, 0, PAGE_SIZE as usize))
});

/// Records have a CRC32C. It cannot tell versions apart whose blocks end with their own CRC32C, so there is a hash, too.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sum {
    length: u32,
    pub(super) crc: u32,
    hash: u64,
}

impl Sum {
    pub(super) fn of(pieces: &[impl AsRef<[u8]>]) -> Sum {
        let (mut length, mut crc, mut hash) = (0, 0, Xxh3Default::new());
        for piece in pieces.iter().map(AsRef::as_ref) {
            length += piece.len() as u32;
            crc = crc32c::crc32c_append(crc, piece);
            hash.update(piece);
        }
        Sum {
            length,
            crc,
            hash: hash.digest(),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Sums(pub(super) BTreeMap<PageIndex, Sum>);

impl Sums {
    pub(super) fn forget(&mut self, changed: Range<u64>) {
        let [first, end] = [changed.start / PAGE_SIZE, changed.end.div_ceil(PAGE_SIZE)]
            .map(|page| page.try_into().unwrap_or(PageIndex::MAX));
        while let Some((&page, _)) = self.0.range(first..end).next() {
            self.0.remove(&page);
        }
    }

    /// Adapts them to a size, and returns the pages without a sum.
    pub(super) fn missing(&mut self, size: u64) -> Vec<PageIndex> {
        self.0.retain(|page, sum| {
            *page < page_count(size) && u64::from(sum.length) == page_len(size, *page)
        });
        (0..page_count(size))
            .filter(|page| !self.0.contains_key(page))
            .collect()
    }

    /// The digest and the hash of the content, once no page is missing.
    pub(super) fn total(&self) -> (Digest, u64) {
        let (mut digest, mut hash) = (Digest::default(), Xxh3Default::new());
        for sum in self.0.values() {
            let before = digest.crc32c;
            digest.crc32c = if before == 0 || u64::from(sum.length) == PAGE_SIZE {
                (0..32)
                    .filter(|bit| before >> bit & 1 == 1)
                    .fold(sum.crc, |crc, bit| crc ^ SHIFT[bit])
            } else {
                crc32c::crc32c_combine(before, sum.crc, sum.length as usize)
            };
            digest.size += u64::from(sum.length);
            hash.update(&sum.hash.to_le_bytes());
        }
        (digest, hash.digest())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn of(bytes: &[u8]) -> Sums {
        Sums(
            (0..)
                .zip(
                    bytes
                        .chunks(PAGE_SIZE as usize)
                        .map(|page| Sum::of(&[page])),
                )
                .collect(),
        )
    }

    #[test]
    fn pages_add_up_to_the_crc_of_the_file() {
        let bytes: Vec<_> = (0..3 * PAGE_SIZE + 5).map(|at| (at % 251) as u8).collect();
        for size in [0, 1, 1 << 20, 3 << 20, bytes.len()] {
            assert_eq!(
                of(&bytes[..size]).total().0,
                Digest {
                    size: size as u64,
                    crc32c: crc32c::crc32c(&bytes[..size])
                }
            );
        }
    }

    #[test]
    fn blocks_with_their_own_crc_differ_by_the_hash_alone() {
        let [one, two] = [b"one", b"two"]
            .map(|block| of(&[&block[..], &crc32c::crc32c(block).to_le_bytes()].concat()).total());
        assert!(one.0 == two.0 && one.1 != two.1);
    }
}
