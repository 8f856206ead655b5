use crate::{CachedFile, Store};
use std::sync::Arc;

/// Protects a file from being moved, evicted or freed (`free` waits for the last lease). Dropping
/// it never blocks on a disk.
///
/// A lease on an already dropped file has no effect: all pages are missing, and there can be no
/// writer.
pub struct Lease {
    store: Arc<Store>,
    file: Arc<CachedFile>,
    is_reader: bool,
}

impl Lease {
    pub(crate) fn new(store: Arc<Store>, file: Arc<CachedFile>) -> Lease {
        file.state.lock().leases += 1;
        Lease::adopt(store, file)
    }

    /// Wraps a lease that is already counted.
    pub(crate) fn adopt(store: Arc<Store>, file: Arc<CachedFile>) -> Lease {
        Lease {
            store,
            file,
            is_reader: false,
        }
    }

    /// Makes it the lease of an open file, which eviction may recall. That is a use, unless others have it open. A
    /// file that is not admitted is dropped after its last reader.
    pub fn open(&mut self) {
        let is_first = {
            let mut state = self.file.state.lock();
            state.readers += u32::from(!std::mem::replace(&mut self.is_reader, true));
            state.free_on_release |= !state.description.treatment.is_admitted && !state.pinned;
            state.readers == 1
        };
        if is_first {
            self.store.record_use(&self.file);
        }
    }

    pub fn file(&self) -> &Arc<CachedFile> {
        &self.file
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.store.release(&self.file, self.is_reader);
    }
}
