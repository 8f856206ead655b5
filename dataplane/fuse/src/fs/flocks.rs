//! The locks of `flock(2)` in writable mounts without cluster locks.
//!
//! The kernel keeps locks by node id, and a file gets another one when another node replaces it. So they are kept here, by
//! serial number.

use super::{
    draft_log::DraftLog,
    failure::{Failure, Result},
};
use forebay_proto::v1::FlockRow;
use forebay_types::Ino;
use parking_lot::Mutex;
use std::{collections::HashMap, time::Duration};
use tokio::{sync::Notify, time::timeout};

/// How long a non-blocking call waits anyway, because the kernel reports a `close` only after it has returned.
pub(super) const GRACE: Duration = Duration::from_millis(20);

pub(super) struct Flocks {
    /// By owner, each with the place of its row in the log.
    held: Mutex<HashMap<u64, (FlockRow, Option<u64>)>>,
    released: Notify,
}

pub(super) fn taken() -> Failure {
    Failure::new(libc::EWOULDBLOCK, "another program has locked the file")
}

impl Flocks {
    /// Starts with the locks that a predecessor has granted.
    pub(super) fn new(log: Option<&DraftLog>) -> Flocks {
        let held = log.into_iter().flat_map(DraftLog::take_flocks);
        let held = held.map(|(at, lock)| (lock.owner, (lock, Some(at))));
        Flocks {
            held: Mutex::new(held.collect()),
            released: Notify::new(),
        }
    }

    /// Locks the file with a serial number for an open file description. As in Linux, a lock of the other kind is given up
    /// first. Fails with `EWOULDBLOCK` unless the caller `waits`.
    pub(super) async fn lock(
        &self,
        log: Option<&DraftLog>,
        serial: impl Future<Output = Ino>,
        (owner, exclusive): (u64, bool),
        waits: bool,
    ) -> Result<()> {
        let held = self.held.lock().get(&owner).map(|(lock, _)| *lock);
        let file = match held {
            Some(held) if held.exclusive == exclusive => return Ok(()),
            Some(held) => held.file,
            None => serial.await.0,
        };
        self.unlock(log, owner);
        let lock = FlockRow {
            file,
            owner,
            exclusive,
        };
        let locked = async {
            loop {
                let released = self.released.notified();
                if self.try_lock(log, lock) {
                    return;
                }
                released.await;
            }
        };
        if waits {
            locked.await;
            return Ok(());
        }
        timeout(GRACE, locked).await.map_err(|_| taken())
    }

    fn try_lock(&self, log: Option<&DraftLog>, lock: FlockRow) -> bool {
        let mut held = self.held.lock();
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
        let at = log.map(|log| log.put_flock(at, lock));
        held.insert(lock.owner, (lock, at));
        true
    }

    /// Gives up the lock of an open file description, if it has one.
    pub(super) fn unlock(&self, log: Option<&DraftLog>, owner: u64) {
        let mut held = self.held.lock();
        let Some((_, at)) = held.remove(&owner) else {
            return;
        };
        if let Some((log, at)) = log.zip(at) {
            log.clear(at);
        }
        self.released.notify_waiters();
    }
}
