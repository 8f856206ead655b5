//! The memory into which a write is received.

use super::slots::{SIZE, Slot, fault_in};
use std::ops::{Deref, DerefMut};

/// Memory for the bytes of one write. Once a write from it was queued, it is a slot, so that further ones need no copy.
///
/// Its pages are mapped in advance. A process that was killed cannot take a page fault any more, and if FUSE meets one while it
/// delivers a request, it fails the request with `EIO` instead of keeping it for a successor (decision 32).
#[derive(Debug)]
pub struct WriteBuffer(Memory);

#[derive(Debug)]
enum Memory {
    Private(Vec<u8>),
    Shared(Slot),
}

impl WriteBuffer {
    /// Bytes of each buffer.
    pub const SIZE: u32 = SIZE as u32;

    /// Maps the first `resident` bytes, at most [`WriteBuffer::SIZE`]. The rest takes no memory until it is used.
    pub fn new(resident: u32) -> WriteBuffer {
        let mut bytes = vec![0; SIZE as usize];
        fault_in(&mut bytes[..resident as usize]);
        WriteBuffer(Memory::Private(bytes))
    }

    /// The slot that has the first `length` bytes. If this is none yet, it moves to the one that `take` returns.
    pub(super) fn slot(
        &mut self,
        length: usize,
        take: impl FnOnce() -> Option<Slot>,
    ) -> Option<&mut Slot> {
        if let Memory::Private(bytes) = &self.0 {
            let mut slot = take()?;
            slot.memory_mut()[..length].copy_from_slice(&bytes[..length]);
            self.0 = Memory::Shared(slot);
        }
        match &mut self.0 {
            Memory::Shared(slot) => Some(slot),
            Memory::Private(_) => None,
        }
    }
}

impl Deref for WriteBuffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match &self.0 {
            Memory::Private(bytes) => bytes,
            Memory::Shared(slot) => slot.memory(),
        }
    }
}

impl DerefMut for WriteBuffer {
    fn deref_mut(&mut self) -> &mut [u8] {
        match &mut self.0 {
            Memory::Private(bytes) => bytes,
            Memory::Shared(slot) => slot.memory_mut(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::slots::Slots, *};
    use rustix::{
        fs::{MemfdFlags, memfd_create},
        param::page_size,
    };
    use std::{fs::File, os::unix::fs::FileExt as _, time::Duration};

    /// By bit 63 of the entries in `pagemap`.
    fn is_resident(memory: &[u8]) -> bool {
        let table = File::open("/proc/self/pagemap").unwrap();
        let pages = memory.iter().step_by(page_size()).chain(memory.last());
        pages.map(std::ptr::from_ref).all(|byte| {
            let mut entry = [0; 8];
            let position = byte.addr() / page_size() * entry.len();
            table.read_exact_at(&mut entry, position as u64).unwrap();
            u64::from_ne_bytes(entry) >> 63 == 1
        })
    }

    #[test]
    fn no_request_meets_a_page_that_is_not_mapped() {
        let memory = memfd_create("queue", MemfdFlags::CLOEXEC).unwrap();
        let (slots, _) = Slots::open(memory.into()).unwrap();
        // The second time, the slot has been returned to the kernel.
        for _ in 0..2 {
            let mut buffer = WriteBuffer::new(WriteBuffer::SIZE);
            assert!(is_resident(&buffer));
            buffer.slot(1, || slots.take(Duration::ZERO)).unwrap();
            assert!(is_resident(&buffer));
            drop(buffer);
            slots.shrink();
        }
    }
}
