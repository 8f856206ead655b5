//! Decides when a write has to ask the worker for space first.
//!
//! On a disk, the worker sees to it that the tier's minimum stays free. In memory, it also allocates the pages: the kernel
//! charges a page to the process that touches it first, and this one serves every volume of the node.

use forebay_client::is_in_memory;
use std::{fs::File, ops::Range, os::unix::fs::MetadataExt as _};

/// Bytes of the smallest block of a disk, and of the smallest page.
const BLOCK: u64 = 4096;
/// Bytes that a file may take on a disk without asking. Small files stay fast, and can be written on a crowded disk.
const UNASKED: u64 = 4 << 20;
/// Bytes that are asked for beyond a write, on a disk …
const DISK_AHEAD: u64 = 64 << 20;
/// … and at most in memory.
const MEMORY_AHEAD: u64 = 16 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Room {
    /// So many more bytes may be written, anywhere.
    Disk(u64),
    /// These bytes are allocated. Others may be, too.
    Memory(Range<u64>),
}

impl Room {
    const ON_DISK: Room = Room::Disk(UNASKED);

    /// The room of a content about which nothing else is known.
    pub(super) fn of(content: &File) -> Room {
        if is_in_memory(content) {
            Room::Memory(0..dense_size(content))
        } else {
            Room::ON_DISK
        }
    }

    /// Counts a write. `false`: the worker has to be asked.
    pub(super) fn take(&mut self, write: &Range<u64>) -> bool {
        match self {
            Room::Disk(left) => {
                let blocks = write.end.div_ceil(BLOCK) - write.start / BLOCK;
                let after = left.checked_sub(blocks.saturating_mul(BLOCK));
                *left = after.unwrap_or(*left);
                after.is_some()
            }
            Room::Memory(known) => {
                write.is_empty() || (known.start <= write.start && write.end <= known.end)
            }
        }
    }

    /// Bytes to ask for beyond a write. In memory, only for a file that is written without gaps, in proportion to its size.
    pub(super) fn ahead_of(&self, write: &Range<u64>) -> u64 {
        match self {
            Room::Disk(_) => DISK_AHEAD,
            Room::Memory(known) if touch(known, write) => {
                ((write.end.max(known.end) - known.start) / 4).min(MEMORY_AHEAD)
            }
            Room::Memory(_) => 0,
        }
    }

    /// Records that the worker has granted a write, and `ahead` bytes beyond it.
    pub(super) fn grant(&mut self, write: &Range<u64>, ahead: u64) {
        match self {
            Room::Disk(left) => *left = ahead,
            Room::Memory(known) => {
                let end = write.end.saturating_add(ahead);
                let new = write.start..end.checked_next_multiple_of(BLOCK).unwrap_or(end);
                if touch(known, &new) {
                    *known = known.start.min(new.start)..known.end.max(new.end);
                } else if new.end - new.start >= known.end - known.start {
                    *known = new;
                }
            }
        }
    }

    /// Records that bytes at `offset` or later may have been freed. Returns whether a page was allocated beyond it.
    pub(super) fn discarded(&mut self, offset: u64) -> bool {
        let Room::Memory(known) = self else {
            return false;
        };
        let had_more = known.end.saturating_sub(offset) >= BLOCK;
        *known = known.start.min(offset)..known.end.min(offset);
        had_more
    }
}

/// The size of a content without holes; otherwise 0.
pub(super) fn dense_size(content: &File) -> u64 {
    let dense = content.metadata().ok();
    let dense = dense.filter(|file| file.blocks() * 512 >= file.len());
    dense.map_or(0, |file| file.len())
}

fn touch(one: &Range<u64>, other: &Range<u64>) -> bool {
    one.start <= other.end && other.start <= one.end
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How often the worker is asked, and the end of what it has granted.
    fn write(room: &mut Room, writes: impl Iterator<Item = Range<u64>>) -> (usize, u64) {
        let (mut asked, mut end) = (0, 0);
        for write in writes {
            if !room.take(&write) {
                let ahead = room.ahead_of(&write);
                room.grant(&write, ahead);
                (asked, end) = (asked + 1, write.end + ahead);
            }
        }
        (asked, end)
    }

    fn pieces(size: u64, piece: u64) -> impl Iterator<Item = Range<u64>> {
        (0..size / piece).map(move |n| n * piece..(n + 1) * piece)
    }

    #[test]
    fn a_disk_is_asked_rarely_and_counts_whole_blocks() {
        let asked =
            |writes: &mut dyn Iterator<Item = _>| write(&mut Room::ON_DISK.clone(), writes).0;
        assert_eq!(asked(&mut pieces(UNASKED, 1 << 20)), 0);
        assert_eq!(asked(&mut pieces(1 << 30, 1 << 20)), 16);
        assert_eq!(asked(&mut (0..2000).map(|n| n << 20..(n << 20) + 1)), 1);
    }

    #[test]
    fn memory_is_allocated_ahead_in_proportion_and_again_after_it_was_freed() {
        let mut room = Room::Memory(0..0);
        let (asked, end) = write(&mut room, pieces(32 << 20, BLOCK));
        assert!(asked < 50 && end <= 40 << 20, "{asked} {end}");
        assert!(room.take(&(5..1 << 20)));

        assert_eq!(
            write(&mut room, pieces(1, 1).map(|_| 1 << 40..(1 << 40) + 1)),
            (1, (1 << 40) + 1)
        );
        assert!(room.take(&(5..1 << 20)), "a stray write displaces nothing");
        assert!(room.discarded(100) && !room.discarded(100));
        assert!(room.take(&(0..100)) && !room.take(&(0..101)));
    }
}
