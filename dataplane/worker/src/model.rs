//! Recognizes the file of a model, and where its tensors start. Programs that only inspect a model read less than that.

use crate::{engine::Engine, leases::LeasedFile};
use forebay_cache::CachedFile;
use forebay_types::{FileRef, caching::Prefetch};
use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};
use tokio::sync::OnceCell;

/// Bytes that count as the header of any model, with what the kernel reads ahead of it.
pub(crate) const MIN_HEADER: u64 = 2 << 20;
/// The same for GGUF, whose header has the vocabulary and does not state its length.
const GGUF_HEADER: u64 = 32 << 20;
/// Longest header that safetensors allows, in bytes.
const MAX_SAFETENSORS_HEADER: u64 = 100_000_000;
/// Bytes that identify both formats.
const SIGNATURE: u64 = 10;

/// Where the header ends, if a file that starts with these bytes is a model.
fn header_end(start: &[u8], size: u64) -> Option<u64> {
    match start.split_first_chunk::<8>()? {
        ([b'G', b'G', b'U', b'F', ..], _) => Some(GGUF_HEADER),
        (length, b"{\"") => {
            let length = u64::from_le_bytes(*length);
            (length <= MAX_SAFETENSORS_HEADER.min(size)).then(|| length + MIN_HEADER)
        }
        _ => None,
    }
}

/// What the first bytes of an open file say.
#[derive(Default)]
pub(crate) struct Signature {
    /// A reader gets them before their page counts as cached.
    was_read: AtomicBool,
    tensors: OnceCell<Option<u64>>,
}

impl Signature {
    /// Notes that a range is in the cached file.
    pub(crate) fn note_read(&self, range: &Range<u64>) {
        if range.start == 0 && range.end >= SIGNATURE {
            self.was_read.store(true, Relaxed);
        }
    }
}

impl Engine {
    /// Where the tensors start, if a file is a model and no rule sets its `prefetch`. Without its first bytes, the suffix decides.
    pub(crate) async fn tensors_of(
        &self,
        file: &Arc<CachedFile>,
        leased: &LeasedFile,
    ) -> Option<u64> {
        let by_suffix =
            || (file.treatment().prefetch == Prefetch::AfterHeader).then_some(MIN_HEADER);
        let Signature { was_read, tensors } = &leased.signature;
        if !was_read.load(Relaxed) && !file.absent(0..SIGNATURE).is_empty() {
            return by_suffix();
        }
        let find = async || {
            let FileRef { mount, key, .. } = &*leased.file_ref;
            let settings = self.sources.view().settings.get(mount).cloned();
            let rule = settings.as_ref().and_then(|it| it.rule(key, file.size()));
            if rule.is_some_and(|rule| rule.prefetch.is_some()) {
                return None;
            }
            let start = self.filler.read_cached(file, 0..SIGNATURE).await;
            start
                .and_then(|start| header_end(&start, file.size()))
                .or_else(by_suffix)
        };
        *tensors.get_or_init(find).await
    }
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
