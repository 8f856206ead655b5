//! Says what is loaded of a file because of its format or a cache rule.
//!
//! Models are mapped into memory and read completely, in an order that no stream predicts. Programs that only inspect a model
//! stay within its header.

use super::FOOTER;
use crate::Guess;
use forebay_types::{
    PAGE_SIZE,
    caching::{Prefetch, Treatment},
};
use std::ops::Range;

/// A file is loaded completely only if it takes at most one part in this many of its tier.
const TIER_SHARE: u64 = 2;
/// Bytes that count as the header of any model, with what the kernel reads ahead of it.
pub const MIN_HEADER: u64 = 2 << 20;
/// Bytes that count as the header of a GGUF file, which has the vocabulary and does not state its length.
const GGUF_HEADER: u64 = 32 << 20;
/// Longest header that safetensors allows, in bytes.
const MAX_SAFETENSORS_HEADER: u64 = 100_000_000;
/// Bytes that identify both formats.
pub const SIGNATURE: u64 = 10;

/// Where the header ends, if a file that starts with these bytes is a model.
pub fn header_end(start: &[u8], size: u64) -> Option<u64> {
    match start.split_first_chunk::<8>()? {
        ([b'G', b'G', b'U', b'F', ..], _) => Some(GGUF_HEADER),
        (length, b"{\"") => {
            let length = u64::from_le_bytes(*length);
            (length <= MAX_SAFETENSORS_HEADER.min(size)).then(|| length + MIN_HEADER)
        }
        _ => None,
    }
}

pub(super) fn footer(size: u64) -> Range<u64> {
    size.saturating_sub(FOOTER)..size
}

/// What to load, in this order, while a file of `size` bytes is open. `reads_tensors`: it is a model, and a read has gone
/// beyond its header.
pub fn load(
    treatment: Treatment,
    size: u64,
    tier_size: u64,
    reads_tensors: bool,
) -> Option<(Guess, Vec<Range<u64>>)> {
    let is_wanted = treatment.prefetch == Prefetch::Whole || reads_tensors;
    let whole = (is_wanted && size <= tier_size / TIER_SHARE).then_some(0..size);
    let guess = whole.as_ref().map_or(Guess::Columns, |_| Guess::Whole);
    let footer = treatment.has_footer.then(|| footer(size));
    let bytes: Vec<_> = footer.into_iter().chain(whole).collect();
    (size > PAGE_SIZE && !bytes.is_empty()).then_some((guess, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn models_are_known_by_their_first_bytes() {
        let tensors = |length: u64| [&length.to_le_bytes()[..], b"{\""].concat();
        for (start, end) in [
            (b"GGUF\x03\0\0\0\0\0".to_vec(), Some(GGUF_HEADER)),
            (tensors(5 << 20), Some(7 << 20)),
            (tensors(u64::MAX), None),
            (b"[1, 2,  {\"".to_vec(), None),
            (b"GGUF".to_vec(), None),
        ] {
            assert_eq!(header_end(&start, 1 << 30), end, "{start:?}");
        }
    }
}
