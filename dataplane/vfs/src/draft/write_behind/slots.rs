//! The memory of queued writes: slots in a memory file, which a successor of this process can read.
//!
//! The file starts with the bytes of all slots, and ends with a header for each. A slot counts once its header is written.

use memmap2::{MmapMut, MmapOptions};
use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, fallocate};
use std::{
    fs::{File, Metadata},
    io,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    sync::{Arc, Weak},
};

/// The number of slots, …
const SLOTS: u64 = 4;
/// … and the bytes of each: the largest request of the kernel.
const SIZE: u64 = 1 << 20;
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
    fn position(index: u64) -> u64 {
        CAPACITY + index * HEADER as u64
    }

    fn read(memory: &File, index: u64) -> io::Result<Header> {
        let mut fields = [[0; 8]; 5];
        memory.read_exact_at(fields.as_flattened_mut(), Header::position(index))?;
        let [number, device, inode, offset, length] = fields.map(u64::from_ne_bytes);
        Ok(Header {
            number,
            content: (device, inode),
            offset,
            length: length.min(SIZE),
        })
    }

    fn write(self, memory: &File, index: u64) -> io::Result<()> {
        let (device, inode) = self.content;
        let fields = [self.number, device, inode, self.offset, self.length].map(u64::to_ne_bytes);
        memory.write_all_at(fields.as_flattened(), Header::position(index))
    }
}

/// The slots of a mount.
#[derive(Debug)]
pub(super) struct Slots {
    memory: File,
    free: Mutex<Vec<(u64, MmapMut)>>,
}

/// A slot in use. Dropping it frees it, unless [`Slots`] was dropped first: it is then left to a successor.
#[derive(Debug)]
pub(super) struct Slot {
    slots: Weak<Slots>,
    index: u64,
    /// `None` only while it is dropped.
    map: Option<MmapMut>,
    pub(super) header: Header,
}

impl Slots {
    /// Uses `memory`, which is empty or comes from a predecessor. Returns the slots that it left, oldest first.
    pub(super) fn open(memory: File) -> io::Result<(Arc<Slots>, Vec<Slot>)> {
        memory.set_len(Header::position(SLOTS))?;
        let read = |index| Ok((map(&memory, index)?, Header::read(&memory, index)?));
        let all: Vec<_> = (0..SLOTS).map(read).collect::<io::Result<_>>()?;
        let free = Mutex::default();
        let slots = Arc::new(Slots { memory, free });
        let slot = |(index, (map, header))| Slot {
            slots: Arc::downgrade(&slots),
            index,
            map: Some(map),
            header,
        };
        let mut left: Vec<Slot> = (0..).zip(all).map(slot).collect();
        left.retain(|slot| slot.header.length > 0);
        left.sort_by_key(|slot| slot.header.number);
        Ok((slots, left))
    }

    /// Copies `bytes` to a free slot, if there is one and they fit. [`Slots::commit`] has to follow.
    pub(super) fn fill(self: &Arc<Slots>, bytes: &[u8]) -> Option<Slot> {
        if bytes.len() as u64 > SIZE {
            return None;
        }
        let (index, mut map) = self.free.lock().pop()?;
        map[..bytes.len()].copy_from_slice(bytes);
        Some(Slot {
            slots: Arc::downgrade(self),
            index,
            map: Some(map),
            header: Header::default(),
        })
    }

    /// Makes a slot visible to a successor.
    pub(super) fn commit(&self, slot: &mut Slot, header: Header) -> io::Result<()> {
        slot.header = header;
        header.write(&self.memory, slot.index)
    }

    /// Returns the memory of the free slots to the kernel.
    pub(super) fn shrink(&self) {
        let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        for (index, _) in self.free.lock().iter() {
            let _ = fallocate(&self.memory, punch, index * SIZE, SIZE);
        }
    }
}

impl Slot {
    pub(super) fn bytes(&self) -> &[u8] {
        let length = self.header.length as usize;
        self.map.as_ref().map_or(&[], |map| &map[..length])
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
            && Header::default().write(&slots.memory, self.index).is_ok()
        {
            slots.free.lock().push((self.index, map));
        }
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
    fn a_successor_finds_the_committed_slots_in_order() {
        let memory = tempfile::tempfile().unwrap();
        let (slots, left) = Slots::open(memory.try_clone().unwrap()).unwrap();
        assert!(left.is_empty());
        let write = |number, bytes: &[u8]| {
            let mut slot = slots.fill(bytes).unwrap();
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
        let uncommitted = slots.fill(b"half").unwrap();
        assert!(slots.fill(b"too many").is_none());
        drop(applied);
        slots.shrink();
        drop((slots, queued, uncommitted));

        let (_slots, left) = Slots::open(memory).unwrap();
        let left: Vec<_> = left.iter().map(Slot::bytes).collect();
        assert_eq!(left, [&b"first"[..], b"second"]);
    }
}
