//! The memory of queued writes: slots in a memory file, which a successor of this process can read.
//!
//! The file starts with the bytes of all slots, and ends with a header for each. A slot counts once its header is written.

use memmap2::{MmapMut, MmapOptions};
use parking_lot::{Condvar, Mutex};
use rustix::{
    fs::{FallocateFlags, fallocate},
    param::page_size,
};
use std::{
    fs::{File, Metadata},
    io,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    sync::{Arc, Weak},
    time::Duration,
};
use tokio::sync::Notify;

/// The number of slots in a new memory file, of which each thread that reads requests holds one, …
const SLOTS: u64 = 8;
/// … and the bytes of each: the largest request of the kernel.
pub(super) const SIZE: u64 = 1 << 20;
/// Bytes of all slots.
pub(super) const CAPACITY: u64 = SLOTS * SIZE;
/// Bytes of a header. They lie in one page, so a killed process has written all of them or none.
const HEADER: usize = 5 * size_of::<u64>();

/// Device and inode number of a content.
pub(super) type ContentId = (u64, u64);

pub(super) fn content_id(content: &Metadata) -> ContentId {
    (content.dev(), content.ino())
}

/// Where the bytes of a slot belong. All zeros in a free slot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Header {
    /// Later writes to the same content have higher numbers.
    pub(super) number: u64,
    pub(super) content: ContentId,
    pub(super) offset: u64,
    pub(super) length: u64,
}

impl Header {
    fn read(memory: &File, position: u64) -> io::Result<Header> {
        let mut fields = [[0; 8]; 5];
        memory.read_exact_at(fields.as_flattened_mut(), position)?;
        let [number, device, inode, offset, length] = fields.map(u64::from_ne_bytes);
        Ok(Header {
            number,
            content: (device, inode),
            offset,
            length: length.min(SIZE),
        })
    }

    fn write(self, memory: &File, position: u64) -> io::Result<()> {
        let (device, inode) = self.content;
        let fields = [self.number, device, inode, self.offset, self.length].map(u64::to_ne_bytes);
        memory.write_all_at(fields.as_flattened(), position)
    }
}

/// The slots of a mount.
#[derive(Debug)]
pub(super) struct Slots {
    memory: File,
    count: u64,
    free: Mutex<Vec<Free>>,
    /// Wakes threads that wait for a slot.
    has_free: Condvar,
    /// Notified when a slot becomes free.
    pub(super) freed: Notify,
}

#[derive(Debug)]
struct Free {
    index: u64,
    map: MmapMut,
    is_resident: bool,
}

/// A slot in use. Dropping it frees it, unless [`Slots`] was dropped first: it is then left to a successor.
#[derive(Debug)]
pub(super) struct Slot {
    slots: Weak<Slots>,
    index: u64,
    /// `None` only while it is dropped.
    map: Option<MmapMut>,
    /// Whether all of its pages are mapped.
    is_resident: bool,
    pub(super) header: Header,
}

impl Slots {
    /// Uses `memory`, which is empty or comes from a predecessor. Returns the slots that it left, oldest first.
    pub(super) fn open(memory: File) -> io::Result<(Arc<Slots>, Vec<Slot>)> {
        const STRIDE: u64 = SIZE + HEADER as u64;
        // A predecessor may have had another number.
        if memory.metadata()?.len() == 0 {
            memory.set_len(SLOTS * STRIDE)?;
        }
        let slots = Arc::new(Slots {
            count: memory.metadata()?.len() / STRIDE,
            memory,
            free: Mutex::default(),
            has_free: Condvar::new(),
            freed: Notify::new(),
        });
        let read = |index| {
            let header = Header::read(&slots.memory, slots.header_position(index))?;
            Ok((map(&slots.memory, index)?, header))
        };
        let all: Vec<_> = (0..slots.count).map(read).collect::<io::Result<_>>()?;
        let slot = |(index, (map, header))| Slot {
            slots: Arc::downgrade(&slots),
            index,
            map: Some(map),
            is_resident: false,
            header,
        };
        let mut left: Vec<Slot> = (0..).zip(all).map(slot).collect();
        left.retain(|slot| slot.header.length > 0);
        left.sort_by_key(|slot| slot.header.number);
        Ok((slots, left))
    }

    fn header_position(&self, index: u64) -> u64 {
        self.count * SIZE + index * HEADER as u64
    }

    /// A free slot with all pages mapped, if there is one within `patience`. It counts only after [`Slots::commit`].
    pub(super) fn take(self: &Arc<Slots>, patience: Duration) -> Option<Slot> {
        let mut free = self.free.lock();
        self.has_free
            .wait_while_for(&mut free, |free| free.is_empty(), patience);
        let mut slot = free.pop()?;
        drop(free);
        if !slot.is_resident {
            fault_in(&mut slot.map);
        }
        Some(Slot {
            slots: Arc::downgrade(self),
            index: slot.index,
            map: Some(slot.map),
            is_resident: true,
            header: Header::default(),
        })
    }

    /// Makes a slot visible to a successor.
    pub(super) fn commit(&self, slot: &mut Slot, header: Header) -> io::Result<()> {
        slot.header = header;
        header.write(&self.memory, self.header_position(slot.index))
    }

    /// Returns the memory of the free slots to the kernel.
    pub(super) fn shrink(&self) {
        let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        for slot in self.free.lock().iter_mut() {
            slot.is_resident = false;
            let _ = fallocate(&self.memory, punch, slot.index * SIZE, SIZE);
        }
    }
}

impl Slot {
    pub(super) fn memory(&self) -> &[u8] {
        self.map.as_deref().unwrap_or_default()
    }

    pub(super) fn memory_mut(&mut self) -> &mut [u8] {
        self.map.as_deref_mut().unwrap_or_default()
    }

    /// The data of its write.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.memory()[..self.header.length as usize]
    }

    /// The offset after the write.
    pub(super) fn end(&self) -> u64 {
        self.header.offset.saturating_add(self.header.length)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        if let (Some(slots), Some(map)) = (self.slots.upgrade(), self.map.take())
            // A header that is left over must not describe the bytes of another write.
            && Header::default().write(&slots.memory, slots.header_position(self.index)).is_ok()
        {
            slots.free.lock().push(Free {
                index: self.index,
                map,
                is_resident: self.is_resident,
            });
            slots.has_free.notify_one();
            slots.freed.notify_one();
        }
    }
}

/// Has the kernel map each page of `memory` for writing. Its content is lost.
pub(super) fn fault_in(memory: &mut [u8]) {
    // Not zero: the compiler knows that new memory has that already. Both ends, because `memory` may start within a page.
    for piece in memory.chunks_mut(page_size()) {
        (piece[0], piece[piece.len() - 1]) = (1, 1);
    }
}

#[expect(unsafe_code, reason = "mapping a file is unsafe")]
fn map(memory: &File, index: u64) -> io::Result<MmapMut> {
    let mut options = MmapOptions::new();
    options.offset(index * SIZE).len(SIZE as usize);
    // SAFETY: the file has no name and never shrinks, one process at a time uses it, and only free slots are punched.
    unsafe { options.map_mut(memory) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_finds_the_committed_slots_in_order_however_many_there_are() {
        let memory = tempfile::tempfile().unwrap();
        memory.set_len(4 * (SIZE + HEADER as u64)).unwrap();
        let (slots, left) = Slots::open(memory.try_clone().unwrap()).unwrap();
        assert!(left.is_empty());
        let write = |number, bytes: &[u8]| {
            let mut slot = slots.take(Duration::ZERO).unwrap();
            slot.memory_mut()[..bytes.len()].copy_from_slice(bytes);
            let header = Header {
                number,
                length: bytes.len() as u64,
                ..Header::default()
            };
            slots.commit(&mut slot, header).unwrap();
            slot
        };
        let applied = write(0, b"applied");
        let queued = [write(1, b"first"), write(2, b"second")];
        let uncommitted = slots.take(Duration::ZERO).unwrap();
        assert!(slots.take(Duration::ZERO).is_none());
        drop(applied);
        slots.shrink();
        drop((slots, queued, uncommitted));

        let (_slots, left) = Slots::open(memory).unwrap();
        let left: Vec<_> = left.iter().map(Slot::bytes).collect();
        assert_eq!(left, [&b"first"[..], b"second"]);
    }
}
