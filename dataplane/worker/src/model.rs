//! Reads the first bytes of an open file, which say whether it is a model.

use crate::{engine::Engine, leases::LeasedFile};
use forebay_ahead::bytes::whole::{MIN_HEADER, SIGNATURE, header_end};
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
