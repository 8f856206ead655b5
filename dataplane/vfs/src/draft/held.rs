//! The locks that a volume holds, and whether they still protect what it writes.

use forebay_client::{Error, LockSession, Result};
use forebay_types::{Code, Conflict, Ino, Lock, LockKind, LockSet, LockedFile};
use parking_lot::{Mutex, MutexGuard};

/// In place of the directory of a file that is locked on this node only.
pub(crate) const LOCAL: Ino = Ino(0);
/// The owner of a lost lock of which only the file is known.
pub(crate) const ANYBODY: u64 = 0;

/// A copy of the rows of a lock session.
pub(crate) struct Held {
    pub(crate) session: LockSession,
    table: Mutex<Table>,
}

struct Table {
    locks: LockSet,
    /// The epoch of the session in which they were granted.
    epoch: u64,
    /// The masters have removed these, but programs have not released them yet.
    lost: LockSet,
}

/// Whether a held lock has the owner, family and file of a request.
fn is_of(held: &Lock, request: &Lock) -> bool {
    let is_owner = (held.owner, held.family) == (request.owner, request.family);
    (is_owner || held.owner == ANYBODY) && held.file.is_same(&request.file)
}

pub(crate) fn lost_lock() -> Error {
    let text = "the masters have not confirmed the locks of this node in time: unlock the file, and lock it again";
    Error::new(Code::Internal, text)
}

impl Held {
    pub(crate) fn new(session: LockSession) -> Held {
        let table = Mutex::new(Table {
            locks: LockSet::default(),
            epoch: session.epoch(),
            lost: LockSet::default(),
        });
        Held { session, table }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        let (mut guard, epoch) = (self.table.lock(), self.session.epoch());
        let table = &mut *guard;
        if std::mem::replace(&mut table.epoch, epoch) != epoch {
            let is_remote = |lock: &Lock| lock.file.dir != LOCAL;
            table.lost.0.extend(table.locks.0.extract_if(.., is_remote));
        }
        guard
    }

    /// Fails while a lock on a file of the directory is lost, or may be. That covers a journal beside the file, too.
    pub(crate) fn check(&self, dir: Ino) -> Result<()> {
        let table = self.table();
        let has = |set: &LockSet| set.0.iter().any(|lock| lock.file.dir == dir);
        if has(&table.lost) || (has(&table.locks) && !self.session.holds(table.epoch)) {
            return Err(lost_lock());
        }
        Ok(())
    }

    pub(crate) fn has_any(&self) -> bool {
        let table = self.table();
        !(table.locks.0.is_empty() && table.lost.0.is_empty())
    }

    /// What the owner of a request holds on its file: valid locks, and lost ones.
    pub(crate) fn of(&self, request: &Lock) -> [Vec<Lock>; 2] {
        let table = self.table();
        [&table.locks, &table.lost].map(|set| {
            let own = set.0.iter().filter(|held| is_of(held, request));
            own.cloned().collect()
        })
    }

    /// All locks on a file, lost ones too.
    pub(crate) fn on(&self, file: &LockedFile) -> Vec<Lock> {
        let table = self.table();
        let all = table.locks.0.iter().chain(&table.lost.0);
        all.filter(|held| held.file.is_same(file))
            .cloned()
            .collect()
    }

    /// A lock of another owner in this volume that prevents a request. With `is_granted`, the request is recorded otherwise.
    pub(crate) fn conflict(&self, request: &Lock, is_granted: bool) -> Option<Conflict> {
        let mut table = self.table();
        let held = table.locks.conflicts(request, true).next();
        let conflict = held.map(|held| Conflict {
            kind: held.kind,
            range: held.range,
            pid: held.pid,
            is_local: true,
        });
        if conflict.is_none() && is_granted {
            table.locks.set(request);
        }
        conflict
    }

    /// Records what the masters have done in `epoch`.
    pub(crate) fn record(&self, request: &Lock, epoch: u64) {
        let mut table = self.table();
        if request.kind == LockKind::Unlock {
            table.locks.set(request);
            table.lost.set(request);
            let is_known = |lost: &Lock| lost.owner != ANYBODY || !is_of(lost, request);
            table.lost.0.retain(is_known);
        } else if epoch == table.epoch {
            table.locks.set(request);
        } else {
            table.lost.set(request);
        }
    }

    pub(crate) fn record_lost(&self, lock: &Lock) {
        self.table().lost.set(lock);
    }
}
