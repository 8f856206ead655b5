//! Reuses the memory of pages and parts. A new block of that size has to be zeroed, and costs hundreds of page faults.

use forebay_types::PAGE_SIZE;
use forebay_ufs::PART_SIZE;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};

/// Most bytes of idle buffers of one size.
const IDLE: u64 = PART_SIZE;

type Spares = Mutex<Vec<Vec<u8>>>;

#[derive(Default)]
pub(crate) struct Buffers {
    pages: Arc<Spares>,
    /// They live as long as any part is in memory.
    parts: Mutex<Weak<Spares>>,
}

/// Memory that may still have the bytes of another file: all of it has to be overwritten.
pub(crate) struct Buffer {
    pub(crate) bytes: Vec<u8>,
    spares: Option<Arc<Spares>>,
}

impl Buffers {
    /// A buffer of `length` bytes.
    pub(crate) fn take(&self, length: u64) -> Buffer {
        let spares = match length {
            PAGE_SIZE => Some(self.pages.clone()),
            PART_SIZE => {
                let mut known = self.parts.lock();
                let spares = known.upgrade().unwrap_or_default();
                *known = Arc::downgrade(&spares);
                Some(spares)
            }
            _ => None,
        };
        let reused = spares.as_ref().and_then(|spares| spares.lock().pop());
        let bytes = reused.unwrap_or_else(|| vec![0; length as usize]);
        Buffer { bytes, spares }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Some(mut spares) = self.spares.as_ref().map(|spares| spares.lock())
            && spares.len() * self.bytes.len() < IDLE as usize
        {
            spares.push(std::mem::take(&mut self.bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_is_reused_only_while_another_part_is_in_memory() {
        let buffers = Buffers::default();
        let (mut first, second) = (buffers.take(PART_SIZE), buffers.take(PART_SIZE));
        first.bytes[0] = 1;
        drop(first);
        assert_eq!(buffers.take(2).bytes, [0, 0]);
        assert_eq!(buffers.take(PART_SIZE).bytes[0], 1);
        drop(second);
        assert!(buffers.parts.lock().upgrade().is_none());
    }

    #[test]
    fn sixteen_pages_stay() {
        let buffers = Buffers::default();
        drop([PAGE_SIZE; 20].map(|length| buffers.take(length)));
        assert_eq!(buffers.pages.lock().len(), 16);
    }
}
