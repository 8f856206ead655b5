//! The memory for what the store knows about its files. It limits their number (`docs/internals/reading.md`).

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

/// Bytes of a 32-bit entry of a hash table, with the average room that stays free.
pub(crate) const HASH_SLOT: u64 = 8;

pub(crate) struct Budget {
    pub(crate) limit: u64,
    pub(crate) used: Arc<AtomicU64>,
}

/// Bytes of the budget, until it is dropped.
pub(crate) struct Charge {
    used: Arc<AtomicU64>,
    bytes: u64,
}

impl Budget {
    pub(crate) fn new(limit: u64) -> Budget {
        Budget {
            limit,
            used: Arc::default(),
        }
    }

    pub(crate) fn used(&self) -> u64 {
        self.used.load(Relaxed)
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.used() >= self.limit
    }

    /// One of no bytes yet.
    pub(crate) fn charge(&self) -> Charge {
        Charge {
            used: Arc::clone(&self.used),
            bytes: 0,
        }
    }
}

impl Charge {
    pub(crate) fn set(&mut self, bytes: u64) {
        if bytes != self.bytes {
            self.used.fetch_add(bytes.wrapping_sub(self.bytes), Relaxed);
            self.bytes = bytes;
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}
