//! The requests that were read and not answered, in a memory file that the keeper holds. Kernels before
//! Linux 6.9 cannot repeat them for a successor.
//!
//! The file has slots of equal size, each with the start of a message, and its rest in the following pages. The first ones are
//! inboxes: they are mapped, and the kernel writes into them, so a request is never only in this process. One that has to wait is
//! copied to another slot before its inbox is used again. Nothing records an answer, because the kernel knows that.

use super::protocol::{
    reply::is_awaited,
    request::{self, LARGEST_WRITE, WRITE_HEAD},
};
use parking_lot::Mutex;
use rustix::{
    fs::{FallocateFlags, fallocate},
    mm::{MapFlags, ProtFlags, mmap, munmap},
};
use std::{collections::BTreeMap, fs::File, io, os::unix::fs::FileExt as _, ptr, slice, sync::Arc};

/// The most threads that may read requests.
pub(super) const INBOXES: u64 = 32;
/// Where the rest of a message starts in its slot. A multiple of all page sizes.
const REST: usize = 64 << 10;
const SLOT: usize = REST + LARGEST_WRITE as usize;

#[derive(Debug)]
pub(crate) struct RequestLog {
    file: File,
    slots: Mutex<Slots>,
}

#[derive(Debug)]
struct Slots {
    free: Vec<u64>,
    /// This one and all after it are free, too.
    next: u64,
}

/// A request in a slot, which is free again when this is dropped.
#[derive(Debug)]
pub(crate) struct Logged {
    log: Arc<RequestLog>,
    slot: u64,
    length: usize,
}

fn offset(slot: u64) -> u64 {
    slot * SLOT as u64
}

impl RequestLog {
    /// Returns the log, and the requests of a predecessor whose answers the kernel awaits, in the order in which they were made.
    pub(crate) fn open(file: File, device: &File) -> io::Result<(Arc<RequestLog>, Vec<Logged>)> {
        RequestLog::open_with(file, |unique| is_awaited(device, unique))
    }

    fn open_with(
        file: File,
        is_awaited: impl Fn(u64) -> io::Result<bool>,
    ) -> io::Result<(Arc<RequestLog>, Vec<Logged>)> {
        let next = file.metadata()?.len().div_ceil(SLOT as u64).max(INBOXES);
        file.set_len(offset(next))?;
        let mut awaited = BTreeMap::new();
        let mut free = Vec::new();
        // Backwards: a request that is also in an inbox has its own slot already.
        for slot in (0..next).rev() {
            let mut head = [0; WRITE_HEAD];
            file.read_exact_at(&mut head, offset(slot))?;
            match request::outline(&head) {
                Some((unique, length)) if !awaited.contains_key(&unique) && is_awaited(unique)? => {
                    awaited.insert(unique, (slot, length));
                }
                _ if slot >= INBOXES => free.push(slot),
                _ => {}
            }
        }
        let log = Arc::new(RequestLog {
            file,
            slots: Mutex::new(Slots { free, next }),
        });
        for (slot, length) in awaited.values_mut().filter(|(slot, _)| *slot < INBOXES) {
            let message = log.read(*slot, *length)?;
            let (head, rest) = message.split_at(WRITE_HEAD.min(*length));
            *slot = log.write(head, rest)?;
        }
        let logged = awaited.into_values().map(|(slot, length)| Logged {
            log: log.clone(),
            slot,
            length,
        });
        let logged = logged.collect();
        Ok((log, logged))
    }

    /// Keeps a request that has to wait.
    pub(crate) fn add(self: &Arc<Self>, head: &[u8], rest: &[u8]) -> io::Result<Logged> {
        Ok(Logged {
            slot: self.write(head, rest)?,
            log: self.clone(),
            length: head.len() + rest.len(),
        })
    }

    fn write(&self, head: &[u8], rest: &[u8]) -> io::Result<u64> {
        let slot = {
            let Slots { free, next } = &mut *self.slots.lock();
            free.pop()
                .unwrap_or_else(|| std::mem::replace(next, *next + 1))
        };
        // A kill can end a write between two pages. Until the head is replaced, the slot has an answered request.
        self.file.write_all_at(rest, offset(slot) + REST as u64)?;
        self.file.write_all_at(head, offset(slot))?;
        Ok(slot)
    }

    fn read(&self, slot: u64, length: usize) -> io::Result<Vec<u8>> {
        let mut message = vec![0; length];
        let (head, rest) = message.split_at_mut(WRITE_HEAD.min(length));
        self.file.read_exact_at(head, offset(slot))?;
        self.file.read_exact_at(rest, offset(slot) + REST as u64)?;
        Ok(message)
    }

    /// Calls `read` with the inbox of a thread: the memory for the start of a message, and that for its rest.
    #[expect(
        unsafe_code,
        reason = "the kernel must write into memory that outlives this process"
    )]
    pub(crate) fn with_inbox(
        &self,
        thread: u64,
        read: impl FnOnce(&mut [u8], &mut [u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        assert!(thread < INBOXES);
        let access = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: the kernel chooses an unused address. The file has that range and never shrinks, only this thread uses
        // the range once the log is open, and the slices end with the call of `read`.
        unsafe {
            let start = mmap(
                ptr::null_mut(),
                SLOT,
                access,
                MapFlags::SHARED,
                &self.file,
                offset(thread),
            )?;
            let (head, rest) = slice::from_raw_parts_mut(start.cast(), SLOT).split_at_mut(REST);
            let result = read(&mut head[..WRITE_HEAD], rest);
            munmap(start, SLOT)?;
            result
        }
    }
}

impl Logged {
    pub(crate) fn message(&self) -> io::Result<Vec<u8>> {
        self.log.read(self.slot, self.length)
    }
}

impl Drop for Logged {
    fn drop(&mut self) {
        if self.length > REST {
            // Otherwise the memory is reused with the slot.
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            let _ = fallocate(&self.log.file, flags, offset(self.slot), SLOT as u64);
        }
        self.log.slots.lock().free.push(self.slot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(unique: u64, length: u32) -> Vec<u8> {
        let mut bytes = [&length.to_ne_bytes()[..], &[1; 4], &unique.to_ne_bytes()].concat();
        bytes.resize(length as usize, unique as u8);
        bytes
    }

    fn deliver(log: &RequestLog, thread: u64, message: &[u8]) {
        let copy = |head: &mut [u8], rest: &mut [u8]| {
            head.iter_mut()
                .chain(rest)
                .zip(message)
                .for_each(|(to, from)| *to = *from);
            Ok(())
        };
        log.with_inbox(thread, copy).unwrap();
    }

    #[test]
    fn each_successor_gets_every_awaited_request_once() {
        let file = tempfile::tempfile().unwrap();
        let open =
            || RequestLog::open_with(file.try_clone().unwrap(), |unique| Ok(unique != 4)).unwrap();
        let [waiting, answered, in_both, unread] =
            [(2, 100), (4, 200), (6, LARGEST_WRITE + 80), (8, 56)]
                .map(|(unique, length)| message(unique, length));
        let (log, none) = open();
        assert!(none.is_empty());
        let _logged = [&in_both, &answered, &waiting]
            .map(|it| log.add(&it[..WRITE_HEAD], &it[WRITE_HEAD..]).unwrap());
        deliver(&log, 0, &unread);
        deliver(&log, 1, &in_both);
        let expected = [waiting, in_both, unread];
        for _ in 0..2 {
            let (log, left) = open();
            assert!(
                left.iter()
                    .map(|it| it.message().unwrap())
                    .eq(expected.clone())
            );
            deliver(&log, 0, &answered);
            // As after a kill.
            std::mem::forget(left);
        }
    }
}
