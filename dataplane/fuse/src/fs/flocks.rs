//! The locks of `flock(2)` in mounts that can be written.
//!
//! The kernel keeps locks by node id, and each version of a file has its own. A program that locks a file through a
//! descriptor for reading would not exclude a writer. So they are kept here, by serial number.

use super::{Failure, Fs, Result, draft_log::DraftLog};
use crate::inodes::{Backing, master_ino};
use forebay_proto::v1::FlockRow;
use forebay_types::{Attr, Ino};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use std::{collections::HashMap, time::Duration};
use tokio::{sync::Notify, time::timeout};

/// How long a non-blocking call waits anyway, because the kernel reports a `close` only after it has returned.
const GRACE: Duration = Duration::from_millis(20);

/// Node ids whose serial numbers are remembered.
const REMEMBERED: usize = 16_384;

pub(super) struct Flocks {
    /// By owner, each with the place of its row in the log.
    held: Mutex<HashMap<u64, (FlockRow, Option<u64>)>>,
    released: Notify,
    /// By node id. For a replaced inode, the masters answer with the file that has its name now, which may be another one.
    serials: Cache<Ino, Ino>,
}

impl Default for Flocks {
    fn default() -> Flocks {
        Flocks {
            held: Mutex::default(),
            released: Notify::new(),
            serials: Cache::new(REMEMBERED),
        }
    }
}

impl Flocks {
    /// Notes a file that a program may open.
    pub(super) fn looked_up(&self, file: &Attr) {
        self.serials.insert(file.ino, file.serial);
    }

    /// The locks that a predecessor has granted.
    pub(super) fn resume(log: &DraftLog) -> Flocks {
        let held = log.take_flocks().into_iter();
        Flocks {
            held: Mutex::new(
                held.map(|(at, lock)| (lock.owner, (lock, Some(at))))
                    .collect(),
            ),
            ..Flocks::default()
        }
    }
}

impl<B: Backing> Fs<B> {
    /// Locks a file for an open file description. As in Linux, a lock of the other kind is given up first. Fails with
    /// `EWOULDBLOCK` unless the caller `waits`.
    pub async fn flock(&self, ino: Ino, owner: u64, exclusive: bool, waits: bool) -> Result<()> {
        let held = self.flocks.held.lock().get(&owner).map(|(lock, _)| *lock);
        let file = match held {
            Some(held) if held.exclusive == exclusive => return Ok(()),
            Some(held) => held.file,
            None => self.serial(ino).await.0,
        };
        self.unlock(owner);
        let lock = FlockRow {
            file,
            owner,
            exclusive,
        };
        let locked = async {
            loop {
                let released = self.flocks.released.notified();
                if self.try_lock(lock) {
                    return;
                }
                released.await;
            }
        };
        if waits {
            locked.await;
            return Ok(());
        }
        let taken = |_| Failure::new(libc::EWOULDBLOCK, "another program has locked the file");
        timeout(GRACE, locked).await.map_err(taken)
    }

    /// A file that the masters have forgotten can still be locked.
    async fn serial(&self, ino: Ino) -> Ino {
        let written = self.drafts.get(ino).map(|draft| draft.attr().serial);
        if let Some(serial) = written.or_else(|| self.flocks.serials.get(&ino)) {
            return serial;
        }
        self.vfs
            .attr(master_ino(ino))
            .await
            .map_or(ino, |attr| attr.value.serial)
    }

    fn try_lock(&self, lock: FlockRow) -> bool {
        let mut held = self.flocks.held.lock();
        let excludes = |(other, _): &(FlockRow, _)| {
            other.file == lock.file
                && other.owner != lock.owner
                && (other.exclusive || lock.exclusive)
        };
        if held.values().any(excludes) {
            return false;
        }
        // Another thread may have locked the same description meanwhile.
        let at = held.get(&lock.owner).and_then(|(_, at)| *at);
        let at = self.draft_log.as_ref().map(|log| log.put_flock(at, lock));
        held.insert(lock.owner, (lock, at));
        true
    }

    /// Gives up the lock of an open file description, if it has one.
    pub fn unlock(&self, owner: u64) {
        let mut held = self.flocks.held.lock();
        let Some((_, at)) = held.remove(&owner) else {
            return;
        };
        if let Some((log, at)) = self.draft_log.as_ref().zip(at) {
            log.clear(at);
        }
        self.flocks.released.notify_waiters();
    }
}
