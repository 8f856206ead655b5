//! Conversions of locks and claims.

use crate::{convert::status, v1};
use bytes::Bytes;
use forebay_types::{Code, Conflict, Ino, Lock, LockFamily, LockKind, LockRange, LockedFile, Name};
use tonic::Status;

impl From<&Lock> for v1::FileLock {
    fn from(lock: &Lock) -> v1::FileLock {
        v1::FileLock {
            owner: lock.owner,
            is_flock: lock.family == LockFamily::Flock,
            dir: lock.file.dir.0,
            name: lock.file.name.clone().into_bytes(),
            serial: lock.file.serial.0,
            first: lock.range.first(),
            last: lock.range.last(),
            kind: kind_to_wire(lock.kind),
            pid: lock.pid,
        }
    }
}

impl TryFrom<v1::FileLock> for Lock {
    type Error = Status;
    fn try_from(lock: v1::FileLock) -> Result<Lock, Status> {
        Ok(Lock {
            owner: lock.owner,
            family: if lock.is_flock {
                LockFamily::Flock
            } else {
                LockFamily::Posix
            },
            file: LockedFile {
                dir: Ino(lock.dir),
                name: name(&lock.name)?,
                serial: Ino(lock.serial),
            },
            range: range(lock.first, lock.last)?,
            kind: kind(lock.kind)?,
            pid: lock.pid,
        })
    }
}

impl From<Conflict> for v1::LockConflict {
    fn from(conflict: Conflict) -> v1::LockConflict {
        v1::LockConflict {
            kind: kind_to_wire(conflict.kind),
            first: conflict.range.first(),
            last: conflict.range.last(),
            pid: conflict.pid,
            is_local: conflict.is_local,
            is_yielding: conflict.is_yielding,
        }
    }
}

impl TryFrom<v1::LockConflict> for Conflict {
    type Error = Status;
    fn try_from(conflict: v1::LockConflict) -> Result<Conflict, Status> {
        Ok(Conflict {
            kind: kind(conflict.kind)?,
            range: range(conflict.first, conflict.last)?,
            pid: conflict.pid,
            is_local: conflict.is_local,
            is_yielding: conflict.is_yielding,
        })
    }
}

impl v1::ClaimedName {
    pub fn new(dir: Ino, name: &Name) -> v1::ClaimedName {
        let dir = dir.0;
        let name = name.clone().into_bytes();
        v1::ClaimedName { dir, name }
    }

    /// The directory and the name.
    pub fn read(&self) -> Result<(Ino, Name), Status> {
        Ok((Ino(self.dir), name(&self.name)?))
    }
}

fn kind_to_wire(kind: LockKind) -> i32 {
    i32::from(match kind {
        LockKind::Unlock => v1::FileLockKind::Unlock,
        LockKind::Shared => v1::FileLockKind::Shared,
        LockKind::Exclusive => v1::FileLockKind::Exclusive,
    })
}

fn kind(number: i32) -> Result<LockKind, Status> {
    match v1::FileLockKind::try_from(number) {
        Ok(v1::FileLockKind::Unlock) => Ok(LockKind::Unlock),
        Ok(v1::FileLockKind::Shared) => Ok(LockKind::Shared),
        Ok(v1::FileLockKind::Exclusive) => Ok(LockKind::Exclusive),
        Err(_) => Err(invalid(format!("unknown kind of lock {number}"))),
    }
}

fn range(first: u64, last: u64) -> Result<LockRange, Status> {
    LockRange::new(first, last)
        .ok_or_else(|| invalid(format!("a lock from byte {first} to {last} is empty")))
}

fn name(bytes: &[u8]) -> Result<Name, Status> {
    // A copy: rows stay in memory, and would keep the buffer of the whole request.
    Name::new(Bytes::copy_from_slice(bytes))
        .map_err(|error| invalid(format!("invalid name: {error}")))
}

fn invalid(text: String) -> Status {
    status(Code::InvalidArgument, text)
}
