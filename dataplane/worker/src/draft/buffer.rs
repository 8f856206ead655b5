//! Reuses the memory of parts. The allocator returns blocks of that size to the kernel at once, so each new one would
//! cost thousands of page faults.

use forebay_ufs::PART_SIZE;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};

/// The memory of the last part that has ended. It lives as long as any other part is in memory.
type Spare = Mutex<Option<Vec<u8>>>;

/// A pool that keeps at most one idle buffer, in addition to the memory that [`Uploads::upload_room`](crate::upload::Uploads::upload_room) limits.
#[derive(Default)]
pub(crate) struct Buffers(Mutex<Weak<Spare>>);

/// Memory that may still have the bytes of another file: all of it has to be overwritten.
pub(crate) struct Buffer {
    pub(crate) bytes: Vec<u8>,
    spare: Option<Arc<Spare>>,
}

impl Buffers {
    /// A buffer of `length` bytes. Only those of [`PART_SIZE`] are reused.
    pub(crate) fn take(&self, length: u64) -> Buffer {
        let spare = (length == PART_SIZE).then(|| {
            let mut known = self.0.lock();
            let spare = known.upgrade().unwrap_or_default();
            *known = Arc::downgrade(&spare);
            spare
        });
        let reused = spare.as_ref().and_then(|spare| spare.lock().take());
        let bytes = reused.unwrap_or_else(|| vec![0; length as usize]);
        Buffer { bytes, spare }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Some(spare) = &self.spare {
            *spare.lock() = Some(std::mem::take(&mut self.bytes));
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
        assert!(buffers.0.lock().upgrade().is_none());
    }
}
